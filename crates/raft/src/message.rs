//! Messages between members. The payloads of entries travel with [`Message::Append`], but the
//! algorithm never sees them.

use crate::membership::Membership;
use crate::runs::{Memberships, Runs};
use crate::types::{Index, NodeId, Position, ReadId, Round, Term};
use alloc::boxed::Box;

/// A message between two members of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// PreVote RPC (thesis §9.6): asks whether the receiver would vote for the sender in
    /// `term`. Changes neither the term nor the vote of a member.
    PreVote {
        /// The term of the election that the sender would start.
        term: Term,
        /// The last entry of the sender's log.
        last_log: Position,
    },
    /// The response to `PreVote`. If it is granted, it contains the requested term; if not, the
    /// current term of the responding member.
    PreVoteReply {
        /// See above.
        term: Term,
        /// Whether the member would vote for the sender of the `PreVote`.
        granted: bool,
    },
    /// RequestVote RPC (Figure 2).
    RequestVote {
        /// The candidate's term.
        term: Term,
        /// The last entry of the candidate's log.
        last_log: Position,
        /// Whether the leader of the previous term asked for this election, to transfer its
        /// leadership. Then a member may vote although it has a current leader (thesis §4.2.3).
        transfer: bool,
    },
    /// The response to `RequestVote`.
    VoteReply {
        /// The voter's current term.
        term: Term,
        /// Whether the candidate received the vote.
        vote_granted: bool,
    },
    /// AppendEntries RPC (Figure 2). Without entries, it is a heartbeat.
    Append {
        /// The leader's term.
        term: Term,
        /// The position before the new entries.
        prev_log: Position,
        /// The new entries, contiguous from `prev_log.index + 1`.
        runs: Runs,
        /// The memberships among the new entries.
        memberships: Memberships,
        /// The leader's commit index.
        leader_commit: Index,
        /// The round that this message belongs to.
        round: Round,
    },
    /// The first response to `Append`: the follower accepts the sender as its leader, and has
    /// received `round`. Sent at once. Reads and check-quorum depend on it.
    AppendHeard {
        /// The follower's current term.
        term: Term,
        /// The round of the append.
        round: Round,
    },
    /// The second response to `Append`: the follower's log matches the leader's up to `last`,
    /// and is durable up to there. Sent when this is true. Commitment depends on it.
    AppendStored {
        /// The follower's current term.
        term: Term,
        /// `prev_log.index` plus the number of entries of the append.
        last: Index,
    },
    /// The response to an `Append` that failed: the follower's log does not contain `prev_log`,
    /// or the term of the leader has passed.
    AppendRejected {
        /// The follower's current term.
        term: Term,
        /// The round of the append.
        round: Round,
        /// The `prev_log` of the append.
        prev_log: Position,
        /// Where the leader should try next: the last position of the follower's log that may
        /// match, at or below `prev_log` (§5.3, skipping whole terms).
        hint: Position,
    },
    /// InstallSnapshot RPC (Figure 13), after its last chunk: the driver has received the whole
    /// snapshot, and it is durable on this member.
    InstallSnapshot {
        /// The term of `leader`.
        term: Term,
        /// The leader on whose behalf the snapshot was sent, which may be the sender itself.
        leader: NodeId,
        /// The last entry that the snapshot covers.
        last: Position,
        /// The membership as of `last`.
        membership: Box<Membership>,
    },
    /// Asks a follower to send its newest snapshot to `to` on the leader's behalf. (For this
    /// message and the next two, see `rpc/delegate_snapshot.rs`.)
    DelegateSnapshot {
        /// The leader's term.
        term: Term,
        /// The member that needs a snapshot.
        to: NodeId,
        /// The snapshot must cover at least this index, because the leader's log begins after
        /// it.
        least: Index,
        /// Where an earlier transfer by the same follower was interrupted: the snapshot, and
        /// how many of its bytes the receiver has. Zero if there was none.
        resume: (Position, u64),
    },
    /// Cancels a `DelegateSnapshot`.
    RecallSnapshot {
        /// The leader's term.
        term: Term,
        /// The member that receives the snapshot.
        to: NodeId,
    },
    /// The progress or the result of a `DelegateSnapshot`.
    DelegateReport {
        /// The current term of the member that sends the snapshot.
        term: Term,
        /// The member that receives the snapshot.
        to: NodeId,
        /// The progress or the result.
        report: DelegateReport,
    },
    /// Asks the receiver to start an election at once, because the leader transfers its
    /// leadership (thesis §3.10).
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
    /// Announces that the cluster is idle: the leader sends no more heartbeats until the next
    /// request (`roles/quiesce.rs`).
    Quiesce {
        /// The leader's term.
        term: Term,
    },
    /// A follower asks the leader for a read index (thesis §6.4).
    Read {
        /// Identifies the read on the follower.
        id: ReadId,
    },
    /// The response to `Read`.
    ReadReply {
        /// Identifies the read on the follower.
        id: ReadId,
        /// The index that the follower must have applied to serve the read. `None` if this
        /// member is not the leader, or could not confirm that it is.
        index: Option<Index>,
    },
}

/// The state of a snapshot transfer that a follower carries out on the leader's behalf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DelegateReport {
    /// The receiver has durably stored a part of the snapshot.
    Progress {
        /// The snapshot, identified by the last entry that it covers.
        snapshot: Position,
        /// The number of bytes that the receiver has.
        received: u64,
    },
    /// The transfer has ended.
    Ended(SnapshotOutcome),
}

/// How a snapshot transfer ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SnapshotOutcome {
    /// The follower has durably received all chunks.
    Delivered,
    /// The transfer was interrupted. The algorithm decides when to retry.
    Failed,
}
