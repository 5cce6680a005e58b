//! The steps of a comparison that depend on the rest of the node. `comparison/mod.rs` explains them.

use crate::apply::tally::Tally;
use crate::comparison::{Comparison, ComparisonConditions, ComparisonDone, ComparisonJob};
use crate::node::Node;
use crate::port::Action;
use driftless_codec::{EntryKind, Version};
use driftless_machine::StateMachine;
use driftless_raft::{Index, Moment, NodeId, Role, Time};

impl Node {
    /// Lets this member take part in comparisons, if its state machine offers them. It asks for one
    /// at its start, and `compare_every_us` after each. To be called before the first event. Afterwards,
    /// call [`Node::freeze_for_comparison`] after each [`Node::flush`].
    pub fn enable_comparisons(&mut self, machine: &mut impl StateMachine) {
        let interval_us = self.options.compare_every_us;
        self.comparer.set_interval(machine.state_to_compare().map(|_| interval_us));
    }

    /// The results of comparing the members' states.
    pub fn comparison(&self) -> &Comparison {
        self.comparer.verdict()
    }

    /// Returns a job if the state must be frozen now. No entries are applied before that. Pass the
    /// result to [`Node::comparison_done`].
    pub fn freeze_for_comparison(
        &mut self,
        moment: Moment,
        machine: &mut impl StateMachine,
        actions: &mut Vec<Action>,
    ) -> Option<ComparisonJob> {
        if !self.is_paused_for_comparison()
            || self.applier.is_busy()
            || self.snapshots.is_loading()
            || self.lifecycle.has_stopped()
        {
            return None;
        }
        let applied = self.applier.applied().index;
        if self.has_new_verdict() {
            self.comparer.set_aside();
            self.storage.repair.discard_state(applied);
        }
        let job = self.comparer.freeze(moment.now, applied, machine);
        if !self.comparer.is_recovering() {
            self.advance_state_machine(actions);
        }
        job
    }

    /// Handles the result of a job, on which the environment has worked for `busy_us`. Call
    /// [`Node::flush`] afterwards.
    pub fn comparison_done(
        &mut self,
        moment: Moment,
        done: ComparisonDone,
        busy_us: u64,
        actions: &mut Vec<Action>,
    ) {
        let (now, me) = (moment.now, self.raft.id());
        if let Some(intervals) = self.comparer.job_done(now, me, done, busy_us, actions) {
            self.storage
                .repair
                .defer_request(now, intervals * self.options.raft.heartbeat_interval_us);
            self.advance_state_machine(actions);
        }
    }

    fn tally(&self) -> &Tally {
        self.applier.members().tally()
    }

    /// Whether the state of `member` differs from that of the majority, as far as the log shows.
    pub(super) fn differs(&self, member: NodeId) -> bool {
        self.tally().differing.contains_key(&member)
    }

    /// Whether this member refuses requests because its state differs. Before its session is open,
    /// it may only be replaying an old verdict.
    pub(super) fn is_corrupt(&self) -> bool {
        self.differs(self.raft.id()) && self.requests.proposals.session().is_some()
    }

    /// Whether snapshots of this member would spread a state that differs.
    pub(super) fn has_differing_state(&self) -> bool {
        let is_replaced = self.comparer.has_recovered() && !self.storage.repair.lacks_snapshot();
        self.differs(self.raft.id()) && !is_replaced
    }

    /// Whether the state machine must stay as it is, until it is frozen or set aside.
    pub(super) fn is_paused_for_comparison(&self) -> bool {
        let at = self.tally().at;
        let must_join = at == self.applier.applied().index
            && at > Index(0)
            && !self.comparer.has_joined(at)
            && self.takes_part_in_comparisons();
        must_join || self.has_new_verdict() || self.comparer.is_setting_aside()
    }

    /// Whether the state that this member has now was found to differ, and its recovery has not begun.
    fn has_new_verdict(&self) -> bool {
        let found_at = self.tally().differing.get(&self.raft.id()).copied();
        found_at.is_some_and(|at| self.comparer.has_joined(at))
            && !self.storage.repair.lacks_snapshot()
    }

    /// Programs of different versions may encode one state differently, so only those of the agreed
    /// versions take part. A member without a session is still replaying old comparisons.
    fn takes_part_in_comparisons(&self) -> bool {
        let versions = self.version_status();
        self.comparer.is_enabled()
            && versions.agreed.protocol >= Version::COMPARISON
            && versions.agreed == versions.supported
            && self.requests.proposals.session().is_some()
            && !self.is_witness()
            && !self.storage.repair.lacks_snapshot()
    }

    /// When [`Node::advance_comparison`] has work.
    pub(super) fn comparison_deadline(&self) -> Option<Time> {
        let can_propose = self.takes_part_in_comparisons() && self.raft.leader().is_some();
        let follows = self.raft.role() != Role::Leader;
        self.comparer.deadline(can_propose.then(|| ComparisonConditions {
            is_corrupt: self.is_corrupt(),
            is_low_on_space: self.storage.space.is_low(),
            follower_delay_us: follows.then_some(self.options.raft.election_timeout_us),
        }))
    }

    /// Reports a new verdict, and proposes the entry that is due.
    pub(super) fn advance_comparison(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.requests.proposals.session().is_some() {
            self.comparer.update_verdict(self.raft.id(), self.applier.members(), actions);
        }
        if self.comparison_deadline().is_none_or(|deadline| moment.now < deadline) {
            return;
        }
        let retry_at = moment.now.after(self.options.raft.election_timeout_us);
        if let Some(entry) = self.comparer.next_entry(self.applier.members().tally(), retry_at) {
            self.propose_own(moment, EntryKind::Noop, &[entry.encode()], actions);
        }
    }
}
