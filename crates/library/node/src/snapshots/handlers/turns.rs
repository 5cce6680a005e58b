//! Delays a snapshot while other voters save theirs. `snapshots/turns.rs` decides for how long.

use crate::Node;
use crate::port::Action;
use crate::snapshots::due::Reason;
use crate::snapshots::turns::places;
use driftless_codec::{PeerFrame, SnapshotClaim};
use driftless_raft::{Index, Time};

impl Node {
    /// Whether the member is saving a snapshot.
    pub fn is_saving_snapshot(&self) -> bool {
        self.snapshots.is_saving()
    }

    /// The reason to save the state now, unless it must wait for the check of a replay or for this member's turn.
    pub(crate) fn reason_to_save_now(&self) -> Option<Reason> {
        let reason = self.snapshots.due(&self.options, self.storage.space.is_low())?;
        let waits_for_turn = reason.can_wait() && self.takes_turns() && !self.turns.is_granted();
        if waits_for_turn || self.has_unproven_replay() { None } else { Some(reason) }
    }

    /// A turn is not worth its delay for a quick snapshot, or if no quorum gains from it.
    fn takes_turns(&self) -> bool {
        let voters = &self.raft.membership().voters;
        (self.snapshots.is_large() || self.turns.was_slow())
            && places(voters) > 0
            && voters.contains(&self.raft.id())
    }

    /// Tells the voters whether this member waits or saves, and begins its snapshot in its turn.
    pub(crate) fn take_snapshot_turns(&mut self, now: Time, actions: &mut Vec<Action>) {
        let claim = if self.snapshots.is_saving() {
            SnapshotClaim::Saving
        } else if self.takes_turns()
            && self.snapshots.due(&self.options, false).is_some()
            && !self.storage.repair.lacks_snapshot()
            && !self.has_unproven_replay()
        {
            SnapshotClaim::Waiting(
                self.snapshots.newest().map_or(Index(0), |newest| newest.last.index),
            )
        } else {
            SnapshotClaim::None
        };
        let has_waited = self.turns.is_waiting();
        let is_granted = self.turns.update(now, claim, &self.raft.membership().voters);
        if let Some(claim) = self.turns.take_announcement(now, self.takes_turns()) {
            let me = self.raft.id();
            for &voter in self.raft.membership().voters.iter().filter(|id| **id != me) {
                self.peers.send(voter, &PeerFrame::SnapshotClaim(claim), actions);
            }
        }
        // A change of members can end the wait without a turn.
        if is_granted || has_waited && claim == SnapshotClaim::None {
            self.advance_state_machine(actions);
        }
    }
}
