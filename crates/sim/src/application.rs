//! The input of the application on a member: background work of a workload, which runs beside the state
//! machine with the member's own clock.

use bytes::Bytes;
use driftless_node::raft::NodeId;

/// The information that the application on a member has when it runs. This type is unrelated to
/// `driftless::Host`, the process with many groups.
#[derive(Debug)]
pub struct Host<'a, R> {
    /// The member.
    pub member: NodeId,
    /// The number of its process. A new process has lost the memory of the previous process.
    pub run: u64,
    /// The time on the member's clock, in microseconds.
    pub now_us: u64,
    /// The time of the simulation, for checks only: a real application does not know it.
    pub world_us: u64,
    /// The current term, if the member is a leader or a deposed leader that has not detected it
    /// yet.
    pub leading_term: Option<u64>,
    /// Reads the state machine.
    pub reader: &'a R,
    /// The results of earlier requests, by their numbers.
    pub results: Vec<(u64, AskResult)>,
}

/// The result of a request of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AskResult {
    /// The command was applied, with this reply.
    Applied(Bytes),
    /// The state machine contains everything that was acknowledged before the request.
    ReadReady,
    /// The request was refused, or its result is unknown.
    Failed,
}
