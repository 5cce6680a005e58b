//! The messages of `v3electionpb`.

use super::{KeyValue, ResponseHeader};
use bytes::Bytes;

/// Waits until the client is the leader of an election.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct CampaignRequest {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The lease of the client. Its leadership ends with it. 0: a new lease of 60 seconds.
    #[prost(int64, tag = "2")]
    pub lease: i64,
    /// The value that others see while the client leads.
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

/// The response to a [`CampaignRequest`], when the client is the leader.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CampaignResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Identifies the leadership in later requests.
    #[prost(message, optional, tag = "2")]
    pub leader: Option<LeaderKey>,
}

/// Identifies a leadership.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaderKey {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The key that exists as long as the client leads.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The create revision of the key, which is higher for each later leader.
    #[prost(int64, tag = "3")]
    pub rev: i64,
    /// The lease of the leader.
    #[prost(int64, tag = "4")]
    pub lease: i64,
}

/// Requests the leader of an election.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaderRequest {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
}

/// The leader of an election.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaderResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The leader's key and value.
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
}

/// Ends a leadership.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ResignRequest {
    /// The leadership.
    #[prost(message, optional, tag = "1")]
    pub leader: Option<LeaderKey>,
}

/// The response to a [`ResignRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResignResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Changes the leader's value.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ProclaimRequest {
    /// The leadership.
    #[prost(message, optional, tag = "1")]
    pub leader: Option<LeaderKey>,
    /// The new value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The response to a [`ProclaimRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ProclaimResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}
