//! The behaviour of a member while disks are full. `storage/log_space.rs` explains the rules.

use crate::Node;
use crate::port::{Action, Report};
use crate::storage::log_space::{FullDisks, entry_bytes};
use driftless_codec::{Entry, PeerFrame};
use driftless_log::Room;
use driftless_raft::{Message, Moment, NodeId, Role, Time};

impl Node {
    /// The disks that are nearly full, as far as this member knows.
    pub fn full_disks(&self, now: Time) -> FullDisks {
        let mut members = self.storage.space.full_peers(now);
        let refuses_writes = match self.raft.leader() {
            Some(leader) if leader == self.raft.id() => self.is_out_of_space(now),
            Some(leader) => {
                members.contains(&leader) || self.storage.space.lags(now, self.raft.last().index)
            }
            None => false,
        };
        if self.storage.space.is_low() {
            members.insert(self.raft.id());
        }
        FullDisks { members, refuses_writes }
    }

    /// The log reports its free space.
    pub(crate) fn on_space_report(
        &mut self,
        moment: Moment,
        space: Room,
        actions: &mut Vec<Action>,
    ) {
        let was_low = self.storage.space.is_low();
        self.snapshots.set_low_space(space.low_space);
        self.storage.space.update(space);
        if space.low_space != was_low {
            actions.push(Action::Report(Report::DiskSpace { is_low: space.low_space }));
        }
        if space.low_space && !was_low {
            self.save_space(moment, actions);
        }
    }

    /// The log needs a snapshot, to shrink before the disk is full.
    pub(crate) fn snapshot_wanted(&mut self, actions: &mut Vec<Action>) {
        if self.snapshots.request_by_log() {
            self.advance_state_machine(actions);
        }
    }

    /// Whether only commands that free space are accepted: the disk of this leader is nearly full
    /// and no other member can take over, or so many disks are full that no quorum could store an
    /// entry.
    pub(crate) fn is_out_of_space(&self, now: Time) -> bool {
        let space = &self.storage.space;
        !space.a_quorum_has_space(now, self.raft.membership())
            || space.is_low() && !self.expects_hand_over(now)
    }

    /// Reports to the followers if this leader refuses writes. They show it to their own
    /// operators, and learn it only from the leader.
    pub(crate) fn report_refusal(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.raft.role() == Role::Leader
            && self.is_out_of_space(now)
            && self.storage.space.is_report_due(now, self.raft.term())
        {
            for &peer in self.peers.reached().keys() {
                self.peers.send(peer, &PeerFrame::DiskFull, actions);
            }
        }
    }

    /// Discards the entries of a received append that do not fit into this member's log, and
    /// reports the full disk. Without entries the append is a heartbeat, so the leader keeps its
    /// quorum. The leader sends the entries again when it learns that they are missing.
    ///
    /// A member whose disk is nearly full reports it before it discards anything. Entries that
    /// the leader has already sent still fit then, and deletions after them can be stored.
    pub(crate) fn drop_unfitting(
        &mut self,
        now: Time,
        from: NodeId,
        message: &mut Message,
        entries: &mut Vec<Entry>,
        actions: &mut Vec<Action>,
    ) {
        let Message::Append { term, .. } = *message else { return };
        let held = self.held_entries(message, entries);
        let fitting = held + self.storage.space.fitting(&entries[held..]);
        if self.storage.space.is_low()
            && (self.storage.space.is_report_due(now, term) || fitting < entries.len())
        {
            self.peers.send(from, &PeerFrame::DiskFull, actions);
        }
        if fitting == entries.len() {
            return;
        }
        self.claim_space_for(&entries[fitting..], actions);
        self.storage.space.dropped(now, entries[fitting].position.index);
        Self::shorten_append(message, entries, fitting);
    }

    pub(crate) fn claim_space_for(&mut self, entries: &[Entry], actions: &mut Vec<Action>) {
        let bytes = entries.iter().map(|entry| entry_bytes(entry.payload.len())).sum();
        if let Some(job) = self.storage.space.request_claim(bytes) {
            actions.push(Action::Log(job));
        }
    }
}
