//! [`Error`]: why an operation of the client failed.

use crate::status::describe;
use crate::{Endpoint, NoAnswer, are_all_refused};
use driftless_tls::LoadError;
use std::fmt::Write as _;
use std::io;
use tonic::Status;

/// Why an operation failed. `operation` is the name that the caller gave it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages show what the fields are")]
pub enum Error {
    /// A member refused the request, and did not execute it.
    #[error("{operation}: {endpoint} refused: {}", describe(status))]
    Refused { operation: String, endpoint: Endpoint, status: Box<Status> },
    /// No member answered. A write was not executed. `tried` has the reason for each member.
    #[error("{operation}: no member answered\n{}", reasons(operation, tried))]
    Unreachable { operation: String, tried: Vec<(Endpoint, NoAnswer)> },
    /// A write was sent, and its result is unknown.
    #[error(
        "{operation}: {endpoint} did not confirm the request: {}\n\
         It may or may not have been executed. Check that before you repeat it.",
        describe(status)
    )]
    Unconfirmed { operation: String, endpoint: Endpoint, status: Box<Status> },
    /// The member on which the operation depends is gone.
    #[error("{operation}: {endpoint} has stopped, or has lost its leader")]
    MemberLost { operation: String, endpoint: Endpoint },
    /// A member canceled a watch.
    #[error("{operation}: {endpoint} refused: {reason}")]
    WatchCanceled { operation: String, endpoint: Endpoint, reason: String },
    /// The endpoints belong to different clusters.
    #[error("{operation}: {endpoint} belongs to cluster {found:x}, and not to {expected:x}")]
    OtherCluster { operation: String, endpoint: Endpoint, found: u64, expected: u64 },
    /// The lease of a session has ended, or may have.
    #[error("the lease has ended, because it could not be renewed in time")]
    LeaseEnded,
    /// The certificates cannot be loaded.
    #[error(transparent)]
    Certificates(Box<LoadError>),
    /// The thread that reloads the certificates cannot be started.
    #[error("cannot watch the certificates: {0}")]
    CertificateWatch(io::Error),
}

impl Error {
    /// Whether the cluster gave no answer, so that a later attempt may succeed. Repeat a write only if
    /// it is idempotent, or the error is [`Error::Unreachable`].
    pub fn is_unanswered(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::Unconfirmed { .. } | Self::MemberLost { .. }
        )
    }

    /// The member at `endpoint` has answered with the error `status`.
    pub fn refused(operation: &str, endpoint: &Endpoint, status: Status) -> Self {
        let (operation, endpoint) = (operation.to_owned(), endpoint.clone());
        Self::Refused { operation, endpoint, status: Box::new(status) }
    }

    /// None of the members in `tried` has answered.
    pub fn unreachable(operation: &str, tried: Vec<(&Endpoint, NoAnswer)>) -> Self {
        let tried = tried.into_iter().map(|(endpoint, reason)| (endpoint.clone(), reason));
        Self::Unreachable { operation: operation.to_owned(), tried: tried.collect() }
    }
}

/// The reason of each member, and the remedy.
fn reasons(operation: &str, tried: &[(Endpoint, NoAnswer)]) -> String {
    let mut text = String::new();
    for (endpoint, reason) in tried {
        writeln!(text, "  {endpoint}: {reason}").expect("writing to a String");
    }
    if are_all_refused(tried) {
        text.push_str("Is the cluster running? --endpoints selects its members.");
    // Otherwise a member has said why it does not serve. Its status has no code for that, only this prefix.
    } else if !tried.iter().any(|(_, reason)| reason.to_string().contains("driftless: ")) {
        text.push_str("Is a majority of the members up, and reachable from here?");
        if operation != "status" {
            text.push_str(" `driftless status` shows their state.");
        }
    }
    text
}
