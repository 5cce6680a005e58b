//! Requests that this member's application answers while this member leads.

pub use driftless_codec::frame::{LeaderReply, LeaderRequestRefusal};

use driftless_raft::{NodeId, Term};

/// Identifies a request that the application must answer. It cannot be copied, so that each request
/// gets one reply.
#[derive(Debug, PartialEq, Eq)]
pub struct ReplyTo {
    /// The member whose application has sent the request.
    pub(crate) member: NodeId,
    /// The number that this member has given to the request.
    pub(crate) number: u64,
    /// The term in which the request was passed to the application.
    pub(crate) term: Term,
    /// The memory that is reserved for the request.
    pub(crate) bytes: usize,
}
