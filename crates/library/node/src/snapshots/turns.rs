//! Decides when it is this member's turn to save a snapshot.
//!
//! All members apply the same entries, so their snapshots become due together, and would slow down
//! every quorum. So each voter tells the others while it waits or saves. It begins when a quorum
//! remains without it and without the voters that are ahead of it. No leader is needed, and a member
//! that is silent delays no other. Only latency depends on this: the snapshots may overlap.

use driftless_codec::SnapshotClaim;
use driftless_raft::{Config, NodeId, NodeSet, Time};
use std::collections::BTreeMap;

/// A member waits for at most this time.
const WAIT_US_MAX: u64 = 300_000_000;
/// A member repeats its claim this many times within an election timeout. Without that, it expires.
const REPEATS: u64 = 4;

/// The claims of this member and of its peers.
#[derive(Debug)]
pub(crate) struct Turns {
    me: NodeId,
    heartbeat_interval_us: u64,
    election_timeout_us: u64,
    own: SnapshotClaim,
    /// When this member made its claim, and when it repeats it.
    since: Time,
    repeat_at: Time,
    /// Whether this member may begin the snapshot for which it waits.
    is_granted: bool,
    /// Whether its last or its current snapshot has taken longer than the agreement on a turn.
    was_slow: bool,
    /// Whether the peers know of the claim.
    is_announced: bool,
    /// The claims of the peers, and when they expire.
    peers: BTreeMap<NodeId, (SnapshotClaim, Time)>,
}

/// How many voters may save at the same time. If this is 0, every snapshot slows down the quorum.
pub(crate) fn places(voters: &NodeSet) -> usize {
    voters.len().saturating_sub(1) / 2
}

impl Turns {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            me: config.id,
            heartbeat_interval_us: config.heartbeat_interval_us,
            election_timeout_us: config.election_timeout_us,
            own: SnapshotClaim::None,
            since: Time(0),
            repeat_at: Time(0),
            is_granted: false,
            was_slow: false,
            is_announced: false,
            peers: BTreeMap::new(),
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.own == SnapshotClaim::None
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.own, SnapshotClaim::Waiting(_))
    }

    pub(crate) fn is_granted(&self) -> bool {
        self.is_granted
    }

    pub(crate) fn was_slow(&self) -> bool {
        self.was_slow
    }

    pub(crate) fn received(&mut self, now: Time, peer: NodeId, claim: SnapshotClaim) {
        self.peers.retain(|_, (_, until)| now < *until);
        self.peers.insert(peer, (claim, now.after(self.election_timeout_us)));
    }

    /// Sets the state of this member. Returns whether its turn begins now.
    pub(crate) fn update(&mut self, now: Time, own: SnapshotClaim, voters: &NodeSet) -> bool {
        let lasted_us = now.since(self.since);
        // The peers must learn of a first snapshot that is slow, and the next one may follow it at once.
        self.was_slow |=
            self.own == SnapshotClaim::Saving && lasted_us > self.heartbeat_interval_us;
        if own != self.own {
            if self.own == SnapshotClaim::Saving {
                self.was_slow = lasted_us > self.heartbeat_interval_us;
            }
            (self.own, self.since, self.repeat_at, self.is_granted) = (own, now, now, false);
            return false;
        }
        // A peer that has begun to wait at the same time needs a moment to say so.
        if !self.is_waiting() || self.is_granted || lasted_us < self.heartbeat_interval_us {
            return false;
        }
        let ahead = self.peers.iter().filter(|&(&id, &(claim, until))| {
            now < until && voters.contains(&id) && (claim, id) < (own, self.me)
        });
        self.is_granted = ahead.count() < places(voters) || lasted_us >= WAIT_US_MAX;
        if self.is_granted {
            self.repeat_at = now;
        }
        self.is_granted
    }

    /// The claim to send to the voters now. A member that takes no turns makes none.
    pub(crate) fn take_announcement(
        &mut self,
        now: Time,
        takes_turns: bool,
    ) -> Option<SnapshotClaim> {
        let claim = match self.own {
            _ if !takes_turns => SnapshotClaim::None,
            _ if self.is_granted => SnapshotClaim::Saving,
            own => own,
        };
        if now < self.repeat_at || claim == SnapshotClaim::None && !self.is_announced {
            return None;
        }
        self.is_announced = claim != SnapshotClaim::None;
        self.repeat_at = now.after(self.election_timeout_us / REPEATS);
        Some(claim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_raft::Index;

    const SECOND_US: u64 = 1_000_000;

    /// After how many seconds a member has its turn, if a peer says that it saves until `saves_until`.
    fn wait_seconds(saves_until: u64) -> Option<u64> {
        let voters = NodeSet::from_iter([1, 2, 3].map(NodeId));
        let mut turns = Turns::new(&Config::new(NodeId(1)));
        (0..1_000).find(|&second| {
            let now = Time(second * SECOND_US);
            if second <= saves_until {
                turns.received(now, NodeId(2), SnapshotClaim::Saving);
            }
            turns.update(now, SnapshotClaim::Waiting(Index(0)), &voters)
        })
    }

    #[test]
    fn a_first_snapshot_counts_as_slow_before_it_ends() {
        let voters = NodeSet::from_iter([1, 2, 3].map(NodeId));
        let mut turns = Turns::new(&Config::new(NodeId(1)));
        let is_slow = [0, 1, SECOND_US].map(|now| {
            turns.update(Time(now), SnapshotClaim::Saving, &voters);
            turns.was_slow()
        });
        assert_eq!(is_slow, [false, false, true]);
    }

    #[test]
    fn a_peer_delays_a_turn_until_it_is_silent_and_for_five_minutes_at_most() {
        assert_eq!([10, u64::MAX].map(wait_seconds), [Some(11), Some(300)]);
    }
}
