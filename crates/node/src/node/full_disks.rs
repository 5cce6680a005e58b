//! The behaviour of a member while disks are full. `storage/log_space.rs` explains the rules.

use crate::node::Node;
use crate::port::{Action, Report};
use crate::storage::log_space::{FreesSpace, FullDisks, entry_bytes};
use driftless_codec::Entry;
use driftless_codec::internal::PeerMessage;
use driftless_log::Room;
use driftless_raft::internal::woke_at;
use driftless_raft::{Index, Input, Message, Moment, NodeId, Role, Time};
use std::cmp::Reverse;

/// After this many election timeouts, the others have elected another leader, if they can.
const ELECTION_TIMEOUTS: u64 = 2;
/// A successor may need this many to store its own vote. A full member with a faster disk would otherwise win
/// the next term first, and hand over again.
const SUCCESSOR_TIMEOUTS: u64 = 5;

impl Node {
    /// Sets the function that recognises commands that free space, such as deletions. These
    /// commands are replicated while disks are nearly full. To be called before the first event.
    /// All members should use the same function.
    pub fn set_frees_space(&mut self, frees_space: FreesSpace) {
        self.storage.space.set_frees_space(frees_space);
    }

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
    pub(super) fn on_space_report(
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
    pub(super) fn snapshot_wanted(&mut self, actions: &mut Vec<Action>) {
        if self.snapshots.request_by_log() {
            self.advance_state_machine(actions);
        }
    }

    /// Whether only commands that free space are accepted: the disk of this leader is nearly full
    /// and no other member can take over, or so many disks are full that no quorum could store an
    /// entry.
    pub(super) fn is_out_of_space(&self, now: Time) -> bool {
        let space = &self.storage.space;
        let will_hand_over =
            || space.waits_for_hand_over(now) && self.transfer_target(now).is_some();
        !space.a_quorum_has_space(now, self.raft.membership())
            || space.is_low() && !will_hand_over()
    }

    /// Returns a member that can become the leader, if a quorum without this member has space for
    /// the entries.
    fn transfer_target(&self, now: Time) -> Option<NodeId> {
        let me = self.raft.id();
        let has_space = |id| id != me && self.storage.space.has_space_to_lead(now, id);
        let membership = self.raft.membership();
        let can_lead =
            |id: &NodeId| has_space(*id) && membership.may_lead(*id) && self.peers.reaches(*id);
        let voters =
            self.raft.followers().filter(|(id, _)| membership.voters.contains(id) && can_lead(id));
        // A member that hangs still has its connection, and may have the whole log.
        let timeout_us = self.options.raft.election_timeout_us;
        let (best, _) = voters.min_by_key(|(_, it)| {
            (now.since(it.heard_at()) / timeout_us, Reverse(it.match_index()))
        })?;
        membership.is_quorum(has_space).then_some(best)
    }

    /// Keeps the cluster available if some disks are full and others have space. Called with every
    /// batch of events.
    pub(super) fn manage_full_disks(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        if self.raft.role() != Role::Leader {
            if self.storage.space.was_handing_over(now) {
                self.yield_for(SUCCESSOR_TIMEOUTS, moment, actions);
            }
            if self.storage.space.not_leading(now) {
                self.allow_leading(moment, actions);
            }
            return;
        }
        if self.is_out_of_space(now) {
            self.report_refusal(now, actions);
        }
        self.hand_over_for_space(moment, actions);
        self.give_up_blocked_entries(moment, actions);
    }

    /// Reports to the followers that this leader refuses writes. They show it to their own
    /// operators, and learn it only from the leader.
    fn report_refusal(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.storage.space.is_report_due(now) {
            for &peer in self.peers.reached().keys() {
                self.peers.send_message(peer, &PeerMessage::DiskFull, actions);
            }
        }
    }

    fn hand_over_for_space(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        if self.storage.space.is_hand_over_due(now)
            && let Some(to) = self.transfer_target(now)
        {
            // After a quiescence, the target must answer first.
            self.end_quiescence(moment, actions);
            let is_recent = |at| now.since(at) < self.options.raft.election_timeout_us;
            let has_answered =
                self.raft.followers().any(|(id, it)| id == to && is_recent(it.heard_at()));
            if !has_answered && woke_at(&self.raft).is_some_and(is_recent) {
                return;
            }
            self.storage.space.begin_hand_over(now);
            actions.push(Action::Report(Report::HandsOverForSpace { to }));
            self.hand_over(moment, to, actions);
        }
    }

    /// This member is about to give up its leadership, if it has it. The algorithm would choose the successor without
    /// knowing which disks are full.
    pub(super) fn avoid_full_successors(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if !self.storage.space.full_peers(moment.now).is_empty()
            && let Some(to) = self.transfer_target(moment.now)
        {
            self.hand_over(moment, to, actions);
        }
    }

    fn hand_over(&mut self, moment: Moment, to: NodeId, actions: &mut Vec<Action>) {
        let deadline = moment.now.after(self.options.raft.election_timeout_us);
        self.step(moment, Input::TransferLeadership { to, deadline }, actions);
        // A refusal would otherwise answer the next request of an operator.
        self.changes.transfers.take_refusal();
    }

    /// Gives up leadership if entries have waited too long because no quorum has space for them.
    /// A new leader without these entries truncates them, and the members whose clients sent them
    /// propose them again.
    fn give_up_blocked_entries(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let (now, members, committed) =
            (moment.now, self.raft.membership(), self.raft.commit_index());
        let is_blocked = committed != self.raft.last().index
            && !self.storage.space.a_quorum_has_space(now, members);
        if self.storage.space.is_blocked_too_long(now, is_blocked.then_some(committed))
            && members.is_quorum(|id| id != self.raft.id() && self.peers.reaches(id))
        {
            self.yield_for(ELECTION_TIMEOUTS, moment, actions);
        }
    }

    /// Leaves the leadership to others for this many election timeouts.
    fn yield_for(&mut self, timeouts: u64, moment: Moment, actions: &mut Vec<Action>) {
        let pause_us = timeouts * self.options.raft.election_timeout_us;
        self.storage.space.yield_until(moment.now.after(pause_us));
        self.step(moment, Input::DiskStalled, actions);
    }

    /// Discards the entries of a received append that do not fit into this member's log, and
    /// reports the full disk. Without entries the append is a heartbeat, so the leader keeps its
    /// quorum. The leader sends the entries again when it learns that they are missing.
    ///
    /// A member whose disk is nearly full reports it before it discards anything. Entries that
    /// the leader has already sent still fit then, and deletions after them can be stored.
    pub(super) fn drop_unfitting(
        &mut self,
        now: Time,
        from: NodeId,
        message: &mut Message,
        entries: &mut Vec<Entry>,
        actions: &mut Vec<Action>,
    ) {
        let Message::Append { prev_log, runs, memberships, leader_commit, .. } = message else {
            return;
        };
        let first_missing = self.raft.log_terms().first_missing(runs);
        let held =
            first_missing.map_or(entries.len(), |first| (first.0 - prev_log.index.0 - 1) as usize);
        let fitting = held + self.storage.space.fitting(&entries[held..]);
        if self.storage.space.is_low()
            && (self.storage.space.is_report_due(now) || fitting < entries.len())
        {
            self.peers.send_message(from, &PeerMessage::DiskFull, actions);
        }
        if fitting == entries.len() {
            return;
        }
        self.claim_space_for(&entries[fitting..], actions);
        entries.truncate(fitting);
        let last = Index(prev_log.index.0 + fitting as u64);
        self.storage.space.dropped(now, last.next());
        runs.cut_after(last);
        memberships.cut_after(last);
        *leader_commit = (*leader_commit).min(last);
    }

    pub(super) fn claim_space_for(&mut self, entries: &[Entry], actions: &mut Vec<Action>) {
        let bytes = entries.iter().map(|entry| entry_bytes(entry.payload.len())).sum();
        if let Some(job) = self.storage.space.request_claim(bytes) {
            actions.push(Action::Log(job));
        }
    }
}
