//! The messages for a standby cluster. etcd has no such call.

use super::ResponseHeader;
use bytes::Bytes;

/// Changes a standby cluster, or returns its state.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct StandbyRequest {
    /// A `StandbyCommand` of `driftless-kv`, as `Command::encode` returns it. Empty: only the state
    /// is returned.
    #[prost(bytes = "bytes", tag = "1")]
    pub command: Bytes,
}

/// The response to a [`StandbyRequest`]: the state of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StandbyResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether the cluster is a standby. Otherwise it accepts writes.
    #[prost(bool, tag = "2")]
    pub is_standby: bool,
    /// The ID of the source cluster.
    #[prost(uint64, tag = "3")]
    pub source: u64,
    /// Whether a part of the snapshot is missing.
    #[prost(bool, tag = "4")]
    pub is_loading: bool,
    /// The last complete revision.
    #[prost(int64, tag = "5")]
    pub revision: i64,
    /// The number of changes of the next revision that the cluster has.
    #[prost(uint64, tag = "6")]
    pub events: u64,
}
