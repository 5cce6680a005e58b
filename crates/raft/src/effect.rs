//! The effects of a step: what the driver must do.

use crate::change::ChangeRefusal;
use crate::membership::Membership;
use crate::message::Message;
use crate::note::Note;
pub use crate::note::TransferRefusal;
use crate::runs::{Memberships, Runs};
use crate::types::{HardState, Index, NodeId, Position, ReadId, Round, Term, Ticket};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// The effects of a step, in order.
///
/// The driver owns this buffer and can reuse it: steps append to it and do not allocate a new buffer.
/// A driver that can complete an effect at once may call the next step before it executes the
/// remaining effects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Effects {
    /// In the order in which the driver must execute them.
    pub list: Vec<Effect>,
    /// The reasons for the member's decisions. Not recorded if `None`, which costs nothing.
    pub notes: Option<Vec<Note>>,
}

impl Effects {
    /// An empty buffer.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty buffer that also records the reasons for decisions.
    pub fn with_notes() -> Self {
        Self { list: Vec::new(), notes: Some(Vec::new()) }
    }

    /// Appends an effect.
    pub fn push(&mut self, effect: Effect) {
        self.list.push(effect);
    }
}

/// An action that the driver must execute.
///
/// # Examples
///
/// A member answers a proposal with an effect. This follower knows no leader, and refuses.
///
/// ```
/// use driftless_raft::*;
///
/// let moment = Moment { now: Time(0), random: 0 };
/// let restored = Restored::of(Membership::of([1, 2, 3].map(NodeId)));
/// let mut member = Raft::new(Config::new(NodeId(1)), restored, moment)?;
///
/// let mut effects = Effects::new();
/// member.step(moment, Input::Propose { count: 1 }, &mut effects);
/// assert_eq!(effects.list, [Effect::Refuse { reason: Refusal::NotLeader { leader: None } }]);
/// # Ok::<(), RestartError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Make this record durable, in the order of the tickets, then report `Persisted`. The
    /// algorithm holds back all messages that depend on the record until then.
    Persist(Persist),
    /// Send this message. It may be lost.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Permits the driver to send the entries after `prev` up to `last_max`, at most `bytes_max`
    /// bytes of them (but at least one entry), as one [`Message::Append`] with these headers.
    /// The driver answers with `Sent` or `Unreadable`. There is at most one unanswered permission
    /// per follower.
    SendEntries {
        /// The follower.
        to: NodeId,
        /// The leader's term.
        term: Term,
        /// The position before the first entry to send.
        prev: Position,
        /// The last entry that may be sent.
        last_max: Index,
        /// The maximum number of bytes to send.
        bytes_max: u64,
        /// The leader's commit index.
        leader_commit: Index,
        /// The round that the message belongs to.
        round: Round,
        /// Whether the follower is a witness. Witnesses are sent entries without payloads,
        /// except for memberships.
        witness: bool,
    },
    /// The follower needs compacted entries. Send it the newest snapshot, if that covers
    /// `least`, then report `SnapshotSent`. On a follower, this effect is a request of the
    /// leader to send the snapshot on its behalf.
    SendSnapshot {
        /// The follower.
        to: NodeId,
        /// The leader's term.
        term: Term,
        /// The leader on whose behalf the snapshot is sent, which may be this member.
        leader: NodeId,
        /// The snapshot must cover at least this index, because the leader's log begins after
        /// it.
        least: Index,
        /// Where an earlier transfer was interrupted: the snapshot, and how many of its bytes
        /// the follower has. Resume that snapshot if it still exists, even if there is a newer
        /// one.
        resume: Option<(Position, u64)>,
        /// Whether the follower is a witness. It needs only the `InstallSnapshot` message.
        witness: bool,
    },
    /// Stop sending a snapshot, and send no more reports about it.
    StopSnapshot {
        /// The follower.
        to: NodeId,
        /// The term of the `SendSnapshot`.
        term: Term,
    },
    /// The proposal is accepted. Its entries are at `first`, `first + 1`, …, all in
    /// `first.term`. A `Persist` with these entries follows in this step.
    Accept {
        /// The position of the first entry.
        first: Position,
        /// The number of entries.
        count: u64,
    },
    /// The proposal is refused. Nothing was appended.
    Refuse {
        /// The reason.
        reason: Refusal,
    },
    /// The change of membership is accepted. Its entry is at `at`, and `membership` is in
    /// effect from now on. A `Persist` with the entry follows in this step.
    AcceptChange {
        /// The position of the entry.
        at: Position,
        /// The new membership. It is joint if more than one voter is added or removed.
        membership: Box<Membership>,
    },
    /// The change of membership is refused. Nothing was appended.
    RefuseChange {
        /// The reason.
        reason: ChangeRefusal,
    },
    /// Another membership is in effect, because an entry was appended or truncated, or a
    /// snapshot was installed. The driver may connect to its members, and disconnect from others.
    MembershipChanged {
        /// The membership that is in effect now.
        membership: Box<Membership>,
    },
    /// The transfer of leadership is refused. Nothing has changed.
    RefuseTransfer {
        /// The reason.
        reason: TransferRefusal,
    },
    /// A transfer of leadership has ended. This can also be a transfer that the leader started
    /// by itself, because its disk stalled.
    TransferEnded {
        /// The transfer target.
        to: NodeId,
        /// How the transfer ended.
        outcome: TransferOutcome,
    },
    /// Apply the entries up to `through`, in order. They are committed, and durable on this
    /// member.
    Apply {
        /// The last entry to apply, inclusive.
        through: Index,
    },
    /// The snapshot at `snapshot` has replaced the log, durably. Load it into the state machine
    /// before you apply more entries.
    Restore {
        /// The last entry that the snapshot covers.
        snapshot: Position,
    },
    /// The read may be served once `index` is applied.
    ReadReady {
        /// The read.
        id: ReadId,
        /// The index that must be applied first.
        index: Index,
    },
    /// The read was not confirmed. A retry may succeed.
    ReadRefused {
        /// The read.
        id: ReadId,
        /// The reason.
        reason: ReadRefusal,
    },
    /// The role, the term or the known leader has changed.
    RoleChanged {
        /// The current role.
        role: Role,
        /// The current term.
        term: Term,
        /// The leader of this term, if known.
        leader: Option<NodeId>,
    },
}

/// An atomic record: after a crash, either all of it is on disk or nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Persist {
    /// Identifies the record in [`Input::Persisted`](crate::Input::Persisted).
    pub ticket: Ticket,
    /// Term, vote and commit index as of this record.
    pub hard_state: HardState,
    /// Truncate the log from this entry on, before you append the new entries.
    pub truncate_from: Option<Index>,
    /// The appended entries, which may be of several terms.
    pub runs: Runs,
    /// The memberships among these entries.
    pub memberships: Memberships,
    /// Where the payloads of the entries come from.
    pub source: Source,
}

/// Where the payloads of a [`Persist`] come from.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Source {
    /// There are none: only the term or the vote changed.
    HardState,
    /// The proposal that was accepted in this step.
    Proposal,
    /// The no-op entry that a new leader appends to commit an entry of its term (§8). It has no
    /// payload.
    Noop,
    /// The membership entry in `memberships`. Its payload is the encoded membership.
    Membership,
    /// The append that was received in this step.
    Append {
        /// The leader that sent it.
        from: NodeId,
    },
    /// The snapshot that was reported in this step. It replaces the log up to `last`, or the
    /// whole log if `truncate_from` is set.
    Snapshot {
        /// The last entry that the snapshot covers: the new base of the log.
        last: Position,
        /// The membership as of `last`.
        membership: Box<Membership>,
    },
}

/// The role of a member (Figure 4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// Responds to leaders and candidates.
    Follower,
    /// The member asks the voters whether it could win an election (thesis §9.6).
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// Accepts commands and replicates its log.
    Leader,
}

/// Why a proposal was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Refusal {
    /// This member is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Leadership is being transferred to another member. Retry there, or here soon.
    Transferring {
        /// The transfer target.
        to: NodeId,
    },
}

/// How a transfer of leadership ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransferOutcome {
    /// This member is no longer the leader. `RoleChanged` reports the new leader when it is
    /// known.
    SteppedDown,
    /// The deadline passed, and this member is still the leader.
    TimedOut,
}

/// Why a read was not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ReadRefusal {
    /// No leader is known, or the leader refused the read.
    NoLeader,
    /// The read was not confirmed before its deadline.
    TimedOut,
    /// This member lost its leadership before a quorum confirmed the read.
    LeadershipLost,
}
