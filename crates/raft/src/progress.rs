//! The progress of a follower as its leader sees it ("volatile state on leaders", Figure 2), and
//! the flow control for it (thesis §10.2).

use crate::learner_rounds::LearnerRounds;
use crate::types::{Index, NodeId, Position, Round, Time};
use alloc::collections::VecDeque;

/// Exceeds every limit on missed heartbeats (`witnesses.rs`).
pub(crate) const OUT_OF_SYNC: u32 = u32::MAX;

/// The state of a follower, as known to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Progress {
    /// The next entry to send to the follower. Above `match_index`, and at most one past the
    /// end of the leader's log.
    pub(crate) next_index: Index,
    /// The highest entry known to be durable on the follower. Never decreases within a term.
    pub(crate) match_index: Index,
    /// How the leader sends entries to the follower.
    pub(crate) flow: Flow,
    /// Whether a `SendEntries` permission is unanswered.
    pub(crate) permission: Permission,
    /// The newest round that must be sent to the follower: every heartbeat, and the read rounds
    /// that need its response.
    pub(crate) round_due: Round,
    /// The newest round that was sent to the follower.
    pub(crate) round_sent: Round,
    /// The newest round that the follower answered.
    pub(crate) round_heard: Round,
    /// The newest read round that the follower did not answer in time.
    pub(crate) round_missed: Round,
    /// When the round in `round_heard` was sent, or slightly earlier.
    pub(crate) heard_at: Time,
    /// When the follower's last answer to a new round or to new entries arrived. On a
    /// narrow or lossy link, answers can be older than an election timeout, so a lease must not rely on this.
    pub(crate) active_at: Time,
    /// The number of heartbeats since the follower last stored new entries or had the whole
    /// log. Counted only if there are witnesses (`witnesses.rs`).
    pub(crate) heartbeats_missed: u32,
    /// The highest commit index that was sent to the follower.
    pub(crate) commit_sent: Index,
    /// While the follower needs a snapshot: which one it is receiving, and how many bytes it
    /// has.
    pub(crate) partial: Option<(Position, u64)>,
    /// The number of entries by which the follower fell behind while it received a snapshot, as
    /// far as it has not caught up since.
    pub(crate) snapshot_lag: u64,
    /// The only member that may send the follower a snapshot: the one that began to, as long as
    /// it makes progress, and then the leader itself. `None` if no member has begun to since
    /// the follower last kept up, or if the leader has nothing to send.
    pub(crate) snapshot_sender: Option<NodeId>,
    /// The member that was asked last to send a snapshot, since the follower last kept up.
    pub(crate) last_delegate: Option<NodeId>,
    /// For a learner: how closely it follows the committed entries.
    pub(crate) rounds: LearnerRounds,
}

/// How a leader sends entries to a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Flow {
    /// It is not known up to where the logs match. One message is sent at a time.
    Probe {
        /// Whether a message was sent. The next one waits for the response.
        sent: bool,
    },
    /// The logs match up to `next_index - 1`, unless a message was lost. Many messages are sent
    /// at a time.
    Replicate(Window),
    /// The follower needs compacted entries.
    Snapshot(Delivery),
}

/// The messages that were sent but not acknowledged yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Window {
    /// The last entry and the bytes of each message, oldest first.
    messages: VecDeque<(Index, u64)>,
    bytes: u64,
}

/// The state of a snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Delivery {
    /// The transfer begins when the follower answers a round after this round. So no snapshot is
    /// sent to a follower that is down, and a failed transfer is not retried immediately.
    AwaitAnswerAfter(Round),
    /// The `snapshot_sender` was asked to send the snapshot.
    UnderWay {
        /// When the follower last received a part of it, or when the transfer began.
        moved_at: Time,
        /// Whether the follower has received a part of it since the transfer began.
        moved: bool,
    },
}

/// Whether the driver may be reading entries for this follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Permission {
    /// No permission is unanswered.
    None,
    /// A permission for the entries from `next_index` on is unanswered.
    Valid,
    /// A permission is unanswered, but `next_index` has changed since. The answer will be
    /// ignored.
    Void,
}

impl Window {
    /// The number of bytes that were sent but not acknowledged yet.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The number of messages with entries that were sent but not acknowledged yet.
    pub fn messages(&self) -> usize {
        self.messages.len()
    }

    pub(crate) fn add(&mut self, last: Index, bytes: u64) {
        self.messages.push_back((last, bytes));
        self.bytes += bytes;
    }

    fn acknowledge(&mut self, through: Index) {
        while let Some(&(last, bytes)) = self.messages.front() {
            if last > through {
                break;
            }
            self.messages.pop_front();
            self.bytes -= bytes;
        }
    }
}

impl Progress {
    /// The initial state of a follower, where `last_index` is the end of the leader's log. The
    /// follower is sent a message at once, even between two heartbeats.
    pub(crate) fn new(last_index: Index, now: Time) -> Self {
        Self {
            // Rule ST.2: initialize next_index to the index after the leader's last entry, and
            // match_index to 0.
            next_index: last_index.next(),
            match_index: Index(0),
            flow: Flow::Probe { sent: false },
            permission: Permission::None,
            round_due: Round(1),
            round_sent: Round(0),
            round_heard: Round(0),
            round_missed: Round(0),
            heard_at: now,
            active_at: now,
            heartbeats_missed: 0,
            commit_sent: Index(0),
            partial: None,
            snapshot_lag: 0,
            snapshot_sender: None,
            last_delegate: None,
            rounds: LearnerRounds::default(),
        }
    }

    /// The next entry to send to the follower.
    pub fn next_index(&self) -> Index {
        self.next_index
    }

    /// The highest entry known to be durable on the follower.
    pub fn match_index(&self) -> Index {
        self.match_index
    }

    /// How the leader sends entries to the follower.
    pub fn flow(&self) -> &Flow {
        &self.flow
    }

    /// When the newest round that the follower answered was sent, or slightly earlier.
    pub fn heard_at(&self) -> Time {
        self.heard_at
    }

    /// While a snapshot is being sent: which one, and how many bytes the follower has.
    pub fn snapshot_received(&self) -> Option<(Position, u64)> {
        self.partial
    }

    /// The member that sends the follower a snapshot, if a snapshot is being sent.
    pub fn snapshot_sender(&self) -> Option<NodeId> {
        self.snapshot_sender.filter(|_| matches!(self.flow, Flow::Snapshot(_)))
    }

    /// The follower's log matches the leader's up to `last`, and is durable up to there.
    pub(crate) fn stored(&mut self, last: Index) {
        // Rule SL.5: if an append succeeds, update match_index and next_index for the follower.
        self.match_index = self.match_index.max(last);
        let agrees = match &mut self.flow {
            Flow::Replicate(window) => {
                window.acknowledge(last);
                true
            }
            Flow::Probe { .. } => last.next() >= self.next_index,
            Flow::Snapshot(_) => false,
        };
        if last.next() > self.next_index {
            self.next_index = last.next();
            self.void_permission();
        }
        if agrees && !matches!(self.flow, Flow::Replicate(_)) {
            self.flow = Flow::Replicate(Window::default());
            (self.snapshot_sender, self.last_delegate) = (None, None);
        }
    }

    /// Sends one message from `next_index` on, then waits for the response.
    pub(crate) fn probe_from(&mut self, next_index: Index) {
        self.next_index = next_index;
        self.flow = Flow::Probe { sent: false };
        self.partial = None;
        self.void_permission();
    }

    /// Messages in flight may be lost. Sends no more entries until the follower answers a
    /// heartbeat, which shows whether it has the entries before `next_index`.
    pub(crate) fn pause(&mut self) {
        if !matches!(self.flow, Flow::Snapshot(_)) {
            self.flow = Flow::Probe { sent: true };
        }
        self.void_permission();
    }

    /// Whether to begin a snapshot transfer to the follower now.
    pub(crate) fn awaits_snapshot(&self) -> bool {
        matches!(self.flow, Flow::Snapshot(Delivery::AwaitAnswerAfter(after))
            if self.round_heard > after)
    }

    /// The part of a snapshot that the follower has, if that snapshot covers `least`.
    pub(crate) fn resumable(&self, least: Index) -> Option<(Position, u64)> {
        self.partial.filter(|(snapshot, _)| snapshot.index >= least)
    }

    /// Whether `sender` is sending the follower a snapshot.
    pub(crate) fn is_sent_by(&self, sender: NodeId) -> bool {
        matches!(self.flow, Flow::Snapshot(Delivery::UnderWay { .. }))
            && self.snapshot_sender == Some(sender)
    }

    /// The follower needs a snapshot. The transfer begins once the follower answers a round
    /// after `round`.
    pub(crate) fn need_snapshot(&mut self, round: Round) {
        self.flow = Flow::Snapshot(Delivery::AwaitAnswerAfter(round));
        self.void_permission();
    }

    /// The snapshot transfer has failed. The same sender continues only if it made progress.
    /// Otherwise the leader, `me`, takes over.
    pub(crate) fn snapshot_failed(&mut self, me: NodeId, round: Round) {
        if !matches!(self.flow, Flow::Snapshot(Delivery::UnderWay { moved: true, .. })) {
            self.snapshot_sender = Some(me);
        }
        self.need_snapshot(round);
    }

    /// The number of bytes that may be sent now. `None` if nothing may be sent.
    pub(crate) fn bytes_free(&self, inflight_bytes_max: u64, messages_max: usize) -> Option<u64> {
        if self.permission != Permission::None {
            return None;
        }
        match &self.flow {
            Flow::Probe { sent } => (!sent).then_some(inflight_bytes_max),
            Flow::Replicate(window) => {
                let free = inflight_bytes_max.saturating_sub(window.bytes);
                (free > 0 && window.messages.len() < messages_max).then_some(free)
            }
            Flow::Snapshot(_) => None,
        }
    }

    fn void_permission(&mut self) {
        if self.permission == Permission::Valid {
            self.permission = Permission::Void;
        }
    }
}
