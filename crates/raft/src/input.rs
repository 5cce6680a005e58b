//! The inputs of a member.

use crate::change::Change;
use crate::message::Message;
pub use crate::message::SnapshotOutcome;
use crate::types::{Index, NodeId, Position, Promotion, ReadId, Term, Ticket, Time, Zone};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// An event that the driver reports to a member. The driver reports them one by one.
///
/// # Examples
///
/// The passing of time is an input too. A follower that hears from no leader begins a pre-vote.
///
/// ```
/// use driftless_raft::*;
///
/// let moment = Moment { now: Time(0), random: 0 };
/// let restored = Restored::of(Membership::of([1, 2, 3].map(NodeId)));
/// let mut member = Raft::new(Config::new(NodeId(1)), restored, moment)?;
///
/// let now = member.deadline().expect("a follower has an election timeout");
/// member.step(Moment { now, random: 0 }, Input::Wake, &mut Effects::new());
/// assert_eq!(member.role(), Role::PreCandidate);
/// # Ok::<(), RestartError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// [`Raft::deadline`](crate::Raft::deadline) has passed. Early or unnecessary calls are
    /// harmless.
    Wake,
    /// A message arrived.
    Receive {
        /// The sender, as identified by the handshake of the connection.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// Append `count` entries for clients, at least one. Answered in the same step by `Accept`
    /// or `Refuse`.
    Propose {
        /// The number of entries.
        count: u64,
    },
    /// Change the membership. Answered in the same step by `AcceptChange` or `RefuseChange`.
    /// The change is complete when its last entry is committed. For a joint membership, this is
    /// the entry that ends it.
    ChangeMembership {
        /// The changes, which are made as one.
        changes: Vec<Change>,
        /// Make the change even if the new voters that are known to be up are not a quorum, or
        /// if a learner to promote has not caught up.
        forced: bool,
    },
    /// As leader: promote these learners as soon as they have caught up, in addition to those of
    /// [`Config::promotion`](crate::Config::promotion). The list replaces the previous list, and is
    /// discarded when this leadership ends. Other members ignore it.
    PromoteWhenReady {
        /// The learners.
        learners: Vec<NodeId>,
    },
    /// Transfer leadership to `to`. Answered by `RefuseTransfer` in this step or by
    /// `TransferEnded` later. The leader refuses commands until then.
    TransferLeadership {
        /// The transfer target.
        to: NodeId,
        /// When to abort the transfer.
        deadline: Time,
    },
    /// A disk write has taken longer than the driver tolerates. A leader transfers leadership to
    /// a member that can take over. Other members do not start elections.
    DiskStalled,
    /// The disk responds again.
    DiskRecovered,
    /// The process or its clock was suspended for longer than the bound on clock drift allows.
    /// Or the clock jumped ahead, which the process cannot distinguish from a suspension.
    /// Report this before all other inputs that arrived meanwhile.
    Paused,
    /// `peer` has reported how long it supports no other candidate after it hears from a leader
    /// ([`Config::promise_us`](crate::Config::promise_us)). With leases, report this before all
    /// other messages that arrive from the peer over the same connection. The peer counts
    /// towards a lease only if this time is at least the election timeout of this member.
    Promises {
        /// The peer.
        peer: NodeId,
        /// In microseconds of real time. Zero if the peer makes no promise.
        promise_us: u64,
    },
    /// `peer` has reported the zone in which it stores entries. If entries must be stored in
    /// several zones ([`Config::commit_zones_min`](crate::Config::commit_zones_min)), report
    /// this before all other messages that arrive from the peer over the same connection.
    Located {
        /// The peer.
        peer: NodeId,
        /// The zone. `None` if the peer lost its disk and has not been re-admitted yet.
        zone: Option<Zone>,
    },
    /// Determine the read index of a linearizable read, or of a batch of reads. Answered later
    /// by `ReadReady` or `ReadRefused`.
    Read {
        /// Identifies the read in the answer. Use an ID again only to repeat the same reads, because the answer to
        /// the earlier attempt may still arrive.
        id: ReadId,
        /// When the caller stops waiting.
        deadline: Time,
    },
    /// All records up to and including this ticket are durable.
    Persisted {
        /// The ticket of a `Persist` effect.
        ticket: Ticket,
    },
    /// The driver has used a `SendEntries` permission.
    Sent {
        /// The follower.
        to: NodeId,
        /// The term of the permission. Reports of an older term are ignored.
        term: Term,
        /// The last entry that was sent.
        last: Index,
        /// The number of bytes that were sent.
        bytes: u64,
    },
    /// The driver could not use a `SendEntries` permission, for example because the entries were
    /// truncated or compacted, or the follower is unreachable.
    Unreadable {
        /// The follower.
        to: NodeId,
        /// The term of the permission. Reports of an older term are ignored.
        term: Term,
    },
    /// A follower has durably received a part of a snapshot that this member sends.
    SnapshotProgress {
        /// The follower.
        to: NodeId,
        /// The term of the `SendSnapshot`. Reports of an older term are ignored.
        term: Term,
        /// The snapshot, identified by the last entry that it covers.
        snapshot: Position,
        /// The number of its bytes that the follower has.
        received: u64,
    },
    /// A `SendSnapshot` has ended. (`AppendStored` reports that the follower has *installed*
    /// the snapshot.)
    SnapshotSent {
        /// The follower.
        to: NodeId,
        /// The term of the `SendSnapshot`. Reports of an older term are ignored.
        term: Term,
        /// How it ended.
        outcome: SnapshotOutcome,
    },
    /// A snapshot up to `through` is durable on this member, so the log up to there can be
    /// compacted. Followers that need older entries are sent the snapshot.
    Compacted {
        /// The last entry that the snapshot covers.
        through: Position,
    },
    /// The connection to `peer` was lost. Without quiescence, this input only speeds up recovery:
    /// a follower that loses its leader need not wait for the election timeout, and a leader probes
    /// the follower again.
    Disconnected {
        /// The peer.
        peer: NodeId,
    },
    /// The driver has forwarded a client's request to the leader, or handles one itself as the
    /// leader. If the cluster was quiesced
    /// ([`Config::quiesce_after_us`](crate::Config::quiesce_after_us)), this member expects or
    /// sends heartbeats again.
    Forwarded,
    /// Start an election now, as if the election timeout had passed.
    Campaign,

    // The remaining inputs only inform the member.
    /// The peers that the driver can send to. A leader quiesces without the others, so the driver must end the
    /// quiescence when it reaches one of them.
    Connected(BTreeSet<NodeId>),
    /// The peers whose programs are too old to apply the log. They are about to stop, so only a forced change
    /// promotes them.
    TooOld(BTreeSet<NodeId>),
    /// The learners that a leader promotes by itself.
    Promotion(Promotion),
    /// The order in which this leader prefers its successors, if it steps down without a named target.
    Successors(Vec<NodeId>),
    /// This leader steps down with the next [`Wake`](Self::Wake). It may be elected again.
    Resign,
    /// The driver uses TCP, which doubles its pause after each lost packet. A connection can therefore be silent for
    /// twice as long as packets were lost, and a leader waits for a second election timeout unless it has ended.
    AllowForRetransmissions,
    /// The next step writes a record, which contains the commit index.
    WriteHardState,
}

impl Input {
    /// Whether the step with this input has no effects, and changes only what later steps decide.
    pub fn only_informs(&self) -> bool {
        matches!(
            self,
            Self::Connected(_)
                | Self::TooOld(_)
                | Self::Promotion(_)
                | Self::Successors(_)
                | Self::Resign
                | Self::AllowForRetransmissions
                | Self::WriteHardState
        )
    }
}
