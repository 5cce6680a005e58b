//! Which commands may enter the log: those that every member can apply.

use crate::backend_types::BackendTypes;
use crate::encoding::{decode_command, encode_and_decode_request, fingerprint};
use crate::entry::{Entry, Origin};
use crate::error::CallError;
use crate::panics::refusing_panics;
use bytes::Bytes;
use driftless_node::codec::{Version, Versions};
use std::time::Duration;

/// How long a command waits for the members to agree on the versions that it needs.
pub const AGREEMENT_WAIT: Duration = Duration::from_secs(1);

/// A command that is not invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admitted {
    entry: Bytes,
    /// For a request with an ID: the entry that also has the fingerprint of the command.
    entry_with_fingerprint: Option<Bytes>,
    /// The version of the application that has added the command.
    needs: u32,
}

/// Checks an encoded command with the code of the application.
pub fn admit<A: BackendTypes>(
    command: &[u8],
    origin: Option<Origin>,
) -> Result<Admitted, CallError> {
    refusing_panics(|| check::<A>(&decode_command(command)?, command, origin))
}

/// Encodes and checks a command of the member's own process.
pub fn admit_own<A: BackendTypes>(command: &A::Command) -> Result<Admitted, CallError> {
    let mut encoded = Vec::with_capacity(128);
    refusing_panics(|| {
        check::<A>(&encode_and_decode_request(command, &mut encoded)?, &encoded, None)
    })
}

fn check<A: BackendTypes>(
    decoded: &A::Command,
    command: &[u8],
    origin: Option<Origin>,
) -> Result<Admitted, CallError> {
    (A::RULES.check)(decoded).map_err(CallError::Invalid)?;
    // The leader calls it when its disk is full, and cannot refuse a command for a panic then.
    (A::RULES.frees_space)(decoded);

    let entry = |fingerprint| {
        Entry::Command { writer: A::RULES.version, origin, fingerprint, command }.encode()
    };
    // A client numbers its plain calls itself, and confirms their replies.
    let has_id = origin.is_some_and(|origin| origin.done_below == 0);
    let hash = has_id
        .then(|| fingerprint(decoded))
        .transpose()
        .map_err(|why| CallError::Invalid(why.0))?;
    Ok(Admitted {
        entry: entry(None),
        entry_with_fingerprint: hash.map(|hash| entry(Some(hash))),
        needs: (A::RULES.since)(decoded),
    })
}

impl Admitted {
    /// The entry for the command, if the members have agreed on versions that know the command.
    /// After an error, the caller catches up with a read, and tries again for [`AGREEMENT_WAIT`].
    pub fn entry(&self, agreed: Versions) -> Result<Bytes, CallError> {
        if self.needs > agreed.machine {
            return Err(CallError::NotAgreed { needed: self.needs, agreed: agreed.machine });
        }
        let newer = self.entry_with_fingerprint.as_ref().filter(|_| !self.prefers_newer(agreed));
        Ok(newer.unwrap_or(&self.entry).clone())
    }

    /// Whether a newer protocol than `agreed` would give a safer entry. The caller then catches up with a read first.
    pub fn prefers_newer(&self, agreed: Versions) -> bool {
        self.entry_with_fingerprint.is_some() && agreed.protocol < Version::RELEASE_0_3
    }
}
