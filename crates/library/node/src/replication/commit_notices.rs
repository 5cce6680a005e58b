//! Holds back appends that only announce a commit index, while writes follow each other closely.
//!
//! Such a notice costs the leader a system call before it answers its client, and the follower a
//! wake-up. The next entries carry the same information. To the algorithm, a notice that is held
//! back is a late message, and one that is replaced is a lost message.

use driftless_raft::{Message, NodeId, Round, Term, Time};
use std::collections::BTreeMap;

/// A notice is sent after this time at the latest. Waiting for the next heartbeat would gain little throughput, even
/// with a thousand busy groups, and would delay the subscribers at followers.
const HOLD_US: u64 = 3_000;
/// Notices are held back after this many in a row were followed by entries within `FOLLOWED_US`.
const STREAK_MIN: u32 = 8;
const FOLLOWED_US: u64 = 1_000;
/// For this long after a forwarded command, clients of the follower may wait for its notices.
const FORWARDED_US: u64 = 1_000_000;

/// The notices for all followers.
#[derive(Debug, Default)]
pub(crate) struct CommitNotices {
    followers: BTreeMap<NodeId, Follower>,
    /// When the oldest held notice is due. It may have been replaced since.
    deadline: Option<Time>,
}

#[derive(Debug, Default)]
struct Follower {
    /// The round of the last append. An append with a new round needs a response.
    round: Option<(Term, Round)>,
    /// The time of the first notice after the last entries.
    noticed_at: Option<Time>,
    streak: u32,
    forwarded_at: Option<Time>,
    held: Option<Message>,
}

impl CommitNotices {
    /// The algorithm sends `message`. Returns the messages to send now, in order.
    pub(crate) fn send(&mut self, to: NodeId, message: Message, now: Time) -> [Option<Message>; 2] {
        let Some(follower) = self.followers.get_mut(&to) else { return [None, Some(message)] };
        let Message::Append { term, round, .. } = message else {
            // For example a read index, which the follower must apply.
            return [follower.held.take(), Some(message)];
        };
        follower.held = None;
        if follower.round.replace((term, round)) != Some((term, round)) {
            self.drop_unused_deadline();
            return [None, Some(message)];
        }
        let due = follower.noticed_at.get_or_insert(now).after(HOLD_US);
        let has_clients = follower.forwarded_at.is_some_and(|at| now.since(at) < FORWARDED_US);
        if follower.streak < STREAK_MIN || has_clients || due <= now {
            return [None, Some(message)];
        }
        follower.held = Some(message);
        self.deadline = Some(self.deadline.map_or(due, |other| other.min(due)));
        [None, None]
    }

    /// Entries were sent with the current commit index. They replace a held notice.
    pub(crate) fn entries_sent(&mut self, to: NodeId, term: Term, round: Round, now: Time) {
        let follower = self.followers.entry(to).or_default();
        follower.round = Some((term, round));
        if let Some(at) = follower.noticed_at.take() {
            let is_close = now.since(at) <= FOLLOWED_US;
            follower.streak = if is_close { follower.streak.saturating_add(1) } else { 0 };
        }
        follower.held = None;
        self.drop_unused_deadline();
    }

    fn drop_unused_deadline(&mut self) {
        if self.deadline.is_some() && self.followers.values().all(|other| other.held.is_none()) {
            self.deadline = None;
        }
    }

    /// A follower has forwarded requests of its clients.
    pub(crate) fn forwarded(&mut self, from: NodeId, now: Time) {
        self.followers.entry(from).or_default().forwarded_at = Some(now);
    }

    /// When to call [`CommitNotices::take_all`].
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    /// Takes the held notices.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = (NodeId, Message)> {
        self.deadline = None;
        self.followers.iter_mut().filter_map(|(to, follower)| Some((*to, follower.held.take()?)))
    }
}
