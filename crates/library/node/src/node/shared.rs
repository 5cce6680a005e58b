//! A node that shares its log, its connections and its memory with the nodes of other groups.

use super::steps::StepBuffers;
use crate::Node;
use crate::leadership::successors::{Preference, Priority};
use crate::node::sharing::Sharing;
use crate::port::{Action, LinkId, Report, StopReason};
use crate::storage::commit_records::CommitRecords;
use driftless_codec::{ApplyProbe, PeerFrame};
use driftless_raft::{Index, Input, Membership, Moment, NodeId, Promotion, Time, Zone};
use std::collections::BTreeSet;

/// Memory for entries, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// Commands and entries that are not applied yet.
    pub pending: usize,
    /// Applied entries that are kept for followers.
    pub cached: usize,
}

impl Node {
    /// The size of the entries that may wait at this leader.
    pub(crate) fn pending_bytes_max(&self) -> usize {
        self.sharing.pending_bytes_max().unwrap_or(self.options.pending_bytes_max)
    }

    /// The link to `peer` has opened or closed. A leader that has quiesced without a peer must now reach it.
    pub(crate) fn report_connected(
        &mut self,
        moment: Moment,
        peer: NodeId,
        actions: &mut Vec<Action>,
    ) {
        if !self.sharing.is_alone() {
            let reached = self.peers.reached().keys().copied().collect();
            self.inform(Input::Connected(reached));
            // The leader does not notice a link between two followers, so they must expect no heartbeat.
            if self.raft.leader().is_some_and(|leader| leader == peer || leader == self.raft.id()) {
                self.end_quiescence(moment, actions);
            }
        }
    }
}

// The operations that a host of many groups needs.
impl Node {
    /// Makes an idle group cost nothing: it quiesces while members are down, and compares its states
    /// only after commands. To be called before the first event.
    pub fn begin_sharing(&mut self) {
        // The metadata group keeps a host with a lost disk away.
        self.lifecycle.listens_until = None;
        self.peers.has_begun_alone = false;
        self.sharing = Sharing::OnHost {
            pending_bytes_max: self.options.pending_bytes_max,
            was_paused: false,
            has_waiting_handshake: false,
        };
        self.comparer.schedule.follow_commands();
        self.peers.leave_copies_to_host();
        self.inform(Input::Connected([].into()));
    }

    /// Sets the order of the voters that have the same election rank.
    pub fn set_preference(&mut self, preference: Preference) {
        self.leadership.preference = Some(preference);
    }

    /// How much the voter `id` is wanted as the leader, if it is fit.
    pub fn priority_of(&self, id: NodeId) -> Priority {
        self.priority(id)
    }

    /// Makes the node apply only the entries that it would apply again after a restart, even without a leader. To be
    /// called before the first flush.
    pub fn record_commits(&mut self) {
        self.storage.commit_records = Some(Box::new(CommitRecords::new(self.raft.commit_index())));
    }

    /// Writes the commit index if the log has an older one. Otherwise only the next entries would carry it.
    pub fn write_commit_index(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let is_outdated = self.storage.written_commit_index < self.raft.commit_index();
        // An only voter elects itself after a restart. The reserve of a full disk is for votes.
        if is_outdated
            && !self.raft.membership().is_quorum(|id| id == self.raft.id())
            && !self.storage.space.is_low()
            && !self.is_damaged()
            && !self.lifecycle.has_stopped()
        {
            self.inform(Input::WriteHardState);
            self.step(moment, Input::Wake, actions);
        }
    }

    /// Whether the log or the state of this member needs a repair from its peers.
    pub fn is_damaged(&self) -> bool {
        !self.storage.repair.is_done() || self.is_corrupt()
    }

    /// Whether this member has a new disk, and its log has not re-admitted it yet.
    pub fn awaits_readmission(&self) -> bool {
        let disk = self.peers.identity();
        disk.replacement
            && self.raft.membership().readmitted.get(&disk.node_id) != Some(&disk.incarnation)
    }

    /// Exchanges the memory for the steps of the algorithm.
    pub fn swap_buffers(&mut self, buffers: &mut StepBuffers) {
        self.steps.swap_buffers(buffers);
    }

    /// Drops the applied entries from memory, unless this member leads and a follower lacks them.
    pub fn evict_replicated(&mut self) {
        let cache = &mut self.storage.payloads.cache;
        if cache.applied_bytes() > 0 {
            let own = self.applier.applied().index.min(self.raft.durable_index());
            let stored = self.raft.followers().map(|(_, progress)| progress.match_index());
            cache.evict_down_to(0, stored.fold(own, Index::min));
        }
    }

    /// Whether a handshake of this node waits for the disk.
    pub fn has_waiting_handshake(&self) -> bool {
        self.peers.identities.has_unpersisted()
    }

    /// Sets whether the connection to another host waits for the disk.
    pub fn set_waiting_handshake_of_host(&mut self, is_waiting: bool) {
        self.sharing.set_waiting_handshake(is_waiting);
    }

    /// The process was paused since the last event of this node.
    pub fn host_was_paused(&mut self) {
        self.sharing.note_pause();
    }

    /// The state machine has applied commands.
    pub fn commands_applied(&mut self, moment: Moment) {
        self.comparer.schedule.commands_applied(moment);
    }

    /// Sets how much of the log's claimed space no group has used yet.
    pub fn set_unused_space(&mut self, bytes: u64) {
        self.storage.space.set_unused(bytes);
    }

    /// The memory in use.
    pub fn memory(&self) -> Memory {
        let (requests, cache) = (&self.requests, &self.storage.payloads.cache);
        let waiting = requests.proposals.bytes() + requests.forwarded.bytes();
        Memory { pending: waiting + cache.unapplied_bytes(), cached: cache.applied_bytes() }
    }

    /// Sets the limits of the memory, and evicts entries from the cache accordingly.
    pub fn limit_memory(&mut self, limit: Memory) {
        self.sharing.limit_pending(limit.pending);
        let through = self.applier.applied().index.min(self.raft.durable_index());
        let cache = &mut self.storage.payloads.cache;
        cache.bytes_max = limit.cached;
        cache.evict(through);
        if limit.cached == 0 {
            cache.shrink();
        }
    }

    /// The peer at the other end of `link`, once the handshake is complete.
    pub fn peer_on(&self, link: LinkId) -> Option<NodeId> {
        self.peers.sender(link).or_else(|| self.peers.receiver(link))
    }

    /// The peer for which [`LogJob::Read`](crate::LogJob::Read) with this ID reads, if it is for one.
    pub fn receiver_of_read(&self, id: u64) -> Option<NodeId> {
        self.storage.receiver_of(id)
    }

    /// Whether requests wait for their answers.
    pub fn has_requests(&self) -> bool {
        !self.requests.is_idle()
            || self.outcomes.held.has_replies()
            || !self.changes.is_idle()
            || !self.choices.is_empty()
    }

    /// Whether this member knows a leader, and has applied the log up to its own start.
    pub fn is_current(&self) -> bool {
        let has_session = self.requests.proposals.session().is_some() || self.is_witness();
        has_session && self.raft.leader().is_some()
    }

    /// The applied membership, and the members that were removed.
    pub fn applied_members(&self) -> (&Membership, &BTreeSet<NodeId>) {
        (self.applier.members().membership(), self.applier.members().removed())
    }

    /// Works towards a log without the entries up to `through`. Returns false if no snapshot can
    /// cover them now.
    pub fn release_log(
        &mut self,
        moment: Moment,
        through: Index,
        actions: &mut Vec<Action>,
    ) -> bool {
        if self.snapshots.is_saving() || self.snapshots.loads.is_pending() {
            return true;
        }
        let covered = self.snapshots.to_send().map_or(Index(0), |newest| newest.last.index);
        if covered >= through && self.raft.log_terms().base().index < through {
            self.compact(moment, through, actions);
            return true;
        }
        let can_save = covered < through
            && self.applier.applied().index >= through
            && !self.snapshots.is_paused()
            && !self.slow_apply.is_slow(moment.now)
            && !self.has_unproven_replay()
            && !self.storage.repair.lacks_snapshot()
            && !self.is_witness();
        if can_save {
            self.demand_snapshot(actions);
        } else {
            self.compact_covered(moment, actions);
        }
        can_save
    }

    /// As leader: whether `member` applies the entries soon after this member. Each call also asks it, for a later call.
    pub fn probe_member(&mut self, now: Time, member: NodeId, actions: &mut Vec<Action>) -> bool {
        let Some(&connected_at) = self.peers.reached().get(&member) else { return false };
        let trial = self.changes.probation.trial(now, &self.raft, member, connected_at);
        // The batch that has added the member may still be running.
        let newest = self.applier.applied().index.max(self.raft.log_terms().membership_index());
        let question = ApplyProbe::Question(trial.rounds.target(newest));
        self.peers.send(member, &PeerFrame::ApplyProbe(question), actions);
        trial.rounds.is_close_behind()
    }

    /// A move promotes its learners itself, so it suspends [`Promotion::All`].
    pub fn set_moving(&mut self, is_moving: bool) {
        if self.options.raft.promotion == Promotion::All {
            let promotion = if is_moving { Promotion::Readmitted } else { Promotion::All };
            self.inform(Input::Promotion(promotion));
        }
    }

    /// The newest snapshot cannot be read, for this reason. The node saves another one.
    pub fn replace_snapshot(&mut self, why: String, actions: &mut Vec<Action>) {
        if !self.lifecycle.has_stopped()
            && !self.is_witness()
            && self.snapshots.newest().is_some()
            && self.snapshots.lose_newest()
        {
            actions.push(Action::Report(Report::SnapshotLost(why)));
            self.advance_state_machine(actions);
        }
    }

    /// The zone of this member, or of a peer that has connected since this member's start.
    pub fn zone_of(&self, id: NodeId) -> Option<Zone> {
        if id == self.raft.id() {
            Some(self.options.raft.zone)
        } else {
            self.peers.setup_of(id).map(|setup| setup.zone)
        }
    }

    /// Whether a peer belongs to a cluster with the same name that was restored or bootstrapped separately.
    pub fn has_met_other_bootstrap(&self) -> bool {
        self.peers.has_met_other_bootstrap()
    }

    /// Whether the addresses of a quorum of the members belong to one other cluster.
    pub fn is_outvoted(&self) -> bool {
        self.peers.is_outvoted(self.raft.membership())
    }

    /// Stops the node, and answers all waiting requests.
    pub fn stop_for(&mut self, reason: Option<StopReason>, actions: &mut Vec<Action>) {
        if !self.lifecycle.has_stopped() {
            actions.extend(reason.map(Action::Stop));
            self.stop(actions);
        }
    }
}
