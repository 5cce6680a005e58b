//! The calls of the parent process, which runs this member and needs no user.
//!
//! `driftless up` must know the leader and the members also while authentication is enabled. It sends each
//! member a random token over the pipe that is the member's standard input, where no other process can
//! read it.

use crate::grpc::{AuthToken, Method};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use std::sync::{Arc, OnceLock};

/// The token of the parent process, which may arrive after the start. Clones share it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParentToken(Arc<OnceLock<AuthToken>>);

impl ParentToken {
    /// Sets the token. Only the first one counts, and an empty one does not.
    pub fn set(&self, token: &str) {
        if !token.is_empty() {
            let _ = self.0.set(AuthToken::parse(token.as_bytes()));
        }
    }

    /// Whether the parent process makes this call. It may not read or write keys.
    pub(crate) fn allows(&self, method: Method, token: &AuthToken) -> bool {
        matches!(method, Method::Status | Method::MemberList | Method::MoveLeader)
            && self.0.get().is_some_and(|own| {
                verify_slices_are_equal(own.as_str().as_bytes(), token.as_str().as_bytes()).is_ok()
            })
    }
}
