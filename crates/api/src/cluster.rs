//! The messages of `etcdserverpb.Cluster`.

use super::ResponseHeader;

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Member {
    /// The member ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The URLs for other members.
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    /// The URLs for clients. Empty until the member has started once.
    #[prost(string, repeated, tag = "4")]
    pub client_urls: Vec<String>,
    /// Whether it was added as a learner and has not been promoted.
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
    /// The current [`MemberRole`]. etcd has no such field: its voters vote from the start, and
    /// a member that lost its disk cannot return.
    #[prost(enumeration = "MemberRole", tag = "1001")]
    pub role: i32,
}

/// The current role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum MemberRole {
    /// Unknown: etcd does not report it.
    Unknown = 0,
    /// It votes.
    Voter = 1,
    /// It does not vote: it was added as a learner, or has not caught up yet.
    Learner = 2,
    /// It votes and stores no data.
    Witness = 3,
}

/// Requests the list of members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberListRequest {
    /// Whether the list must be linearizable, and not only what this member knows.
    #[prost(bool, tag = "1")]
    pub linearizable: bool,
}

/// The answer to a [`MemberListRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberListResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The members.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Adds a member.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberAddRequest {
    /// The URLs for other members.
    #[prost(string, repeated, tag = "1")]
    pub peer_urls: Vec<String>,
    /// Whether to add a learner.
    #[prost(bool, tag = "2")]
    pub is_learner: bool,
    /// Whether to add a witness. etcd has no such field and ignores it, so it would add a
    /// voter.
    #[prost(bool, tag = "1001")]
    pub is_witness: bool,
    /// The name of a witness, which cannot publish it itself. etcd has no such field: its
    /// members publish their names when they start.
    #[prost(string, tag = "1002")]
    pub name: String,
}

/// The answer to a [`MemberAddRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberAddResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The new member, with its ID.
    #[prost(message, optional, tag = "2")]
    pub member: Option<Member>,
    /// All members, after the change.
    #[prost(message, repeated, tag = "3")]
    pub members: Vec<Member>,
}

/// Removes a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberRemoveRequest {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// The answer to a [`MemberRemoveRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberRemoveResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// All members, after the change.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Changes the peer URLs of a member.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberUpdateRequest {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The new URLs.
    #[prost(string, repeated, tag = "2")]
    pub peer_urls: Vec<String>,
}

/// The answer to a [`MemberUpdateRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberUpdateResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// All members, after the change.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Promotes a learner.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberPromoteRequest {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// The answer to a [`MemberPromoteRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberPromoteResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// All members, after the change.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}
