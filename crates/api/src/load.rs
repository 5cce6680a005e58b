//! The messages of `driftless.Maintenance`. etcd has no such service.

use super::ResponseHeader;
use bytes::Bytes;

/// Requests the heaviest clients and key prefixes of the last minute.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LoadRequest {}

/// The response to a [`LoadRequest`]: the load of one member, the heaviest first.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LoadResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The load of each client: the common name in its certificate, or its IP address.
    #[prost(message, repeated, tag = "2")]
    pub clients: Vec<LoadRow>,
    /// The load of each key prefix.
    #[prost(message, repeated, tag = "3")]
    pub prefixes: Vec<LoadRow>,
}

/// The load of a client or a key prefix.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LoadRow {
    /// The client or the prefix.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The number of requests.
    #[prost(uint64, tag = "2")]
    pub requests: u64,
    /// Bytes of requests and responses.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// The sum of the durations of the requests, in microseconds.
    #[prost(uint64, tag = "4")]
    pub time_us: u64,
}
