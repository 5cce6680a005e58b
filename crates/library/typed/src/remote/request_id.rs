//! The IDs with which any client can repeat a command.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Identifies a command for `Client::call_once`. Store it as text or with serde.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct RequestId {
    pub(super) session: u64,
    pub(super) sequence: u64,
}

/// A text is not a [`RequestId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not a request ID: the cluster issues them, through `Client::request_id`")]
#[non_exhaustive]
pub struct InvalidRequestId;

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The part of fixed length comes last, so that a text that was cut off names no request.
        write!(f, "{:x}-{:016x}", self.sequence, self.session)
    }
}

impl FromStr for RequestId {
    type Err = InvalidRequestId;

    fn from_str(text: &str) -> Result<Self, InvalidRequestId> {
        let parts = text.trim().split_once('-').filter(|(_, session)| session.len() == 16);
        let (sequence, session) = parts.ok_or(InvalidRequestId)?;
        let number = |digits| u64::from_str_radix(digits, 16).map_err(|_| InvalidRequestId);
        Ok(Self { session: number(session)?, sequence: number(sequence)? })
    }
}

impl From<RequestId> for String {
    fn from(id: RequestId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for RequestId {
    type Error = InvalidRequestId;

    fn try_from(text: String) -> Result<Self, InvalidRequestId> {
        text.parse()
    }
}
