//! Requests of one connection that run together: a part of a pipeline, or a transaction.
//!
//! They stay in RESP, and so do their replies. The library then encodes one string for each batch.

use crate::reply::Protocol;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Requests that run without others between them.
#[derive(Debug, Serialize, Deserialize)]
pub struct Batch {
    /// Arrays in RESP.
    pub requests: Bytes,
    /// The form of the replies.
    pub protocol: Protocol,
    /// The watched keys of database 0, if the requests are a transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<Vec<Watched>>,
}

/// A key, and the [revision](super::Store::revision) at which a client began to watch it.
pub type Watched = (Bytes, u64);

/// The settings of its connection that a batch of version 1 needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The database that is selected at its start.
    pub database: u8,
    /// The watched keys of other databases than 0.
    pub watched: Vec<(u8, Watched)>,
    /// The reply to each `PUBLISH`: the number of its subscribers at the member of the connection.
    pub receivers: Vec<usize>,
}

/// The replies in RESP, and the number of bytes at the end of the requests that were not run.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Replies(pub Bytes, pub usize);
