//! The steps of a comparison that depend on the rest of the node. `comparison/mod.rs` explains them.

pub(crate) mod choices;
pub(crate) mod replay_check;

use crate::Node;
use crate::apply::answers::data_voters;
use crate::apply::tally::Tally;
use crate::comparison::dispute::ConnectedVoter;
use crate::comparison::{
    AsideCause, Comparison, ComparisonConditions, ComparisonDone, ComparisonJob, Freeze,
};
use crate::port::machine::Machine;
use crate::port::{Action, RequestError};
use driftless_codec::{EntryKind, Version};
use driftless_machine::Snapshot;
use driftless_raft::{Index, Moment, NodeId, Role, Time};

impl Node {
    /// Lets this member take part in comparisons, if its state machine offers them. It asks for one
    /// at its start, and `compare_every_us` after each. To be called before the first event. Afterwards,
    /// call [`Node::freeze_for_comparison`] after each [`Node::flush`].
    pub fn enable_comparisons(&mut self, machine: &mut dyn Machine) {
        let interval_us = self.options.compare_every_us;
        self.comparer.schedule.interval_us = machine.state_to_compare().map(|_| interval_us);
        if self.comparer.is_enabled() {
            self.applier.program = Some(machine.profile().newest_version);
        }
        self.note_confirmation();
        self.begin_replay_check(machine.profile());
    }

    /// The results of comparing the members' states.
    pub fn comparison(&self) -> &Comparison {
        self.comparer.verdict()
    }

    /// Returns a job if the state must be frozen now, which `freeze` does. No entries are applied before that. Pass the
    /// result to [`Node::comparison_done`].
    pub fn freeze_for_comparison(
        &mut self,
        moment: Moment,
        freeze: impl FnOnce(Freeze) -> Option<Box<dyn Snapshot>>,
        actions: &mut Vec<Action>,
    ) -> Option<ComparisonJob> {
        if !self.is_paused_for_comparison()
            || self.applier.is_busy()
            || self.snapshots.loads.is_running()
            || self.lifecycle.has_stopped()
        {
            return None;
        }
        if self.is_at_replay_check() {
            return self.freeze_for_replay_check(freeze, actions);
        }
        let applied = self.applier.applied().index;
        if self.has_new_verdict() {
            self.comparer.set_aside(AsideCause::Verdict);
            self.storage.repair.discard_state(applied);
        } else if self.must_save_before_copy() {
            self.comparer.set_aside(AsideCause::Copy);
        }
        let is_comparable = self.has_agreed_versions();
        let job = self.comparer.freeze(moment.now, self.raft.id(), applied, is_comparable, freeze);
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
        if self.is_at_replay_check() {
            return self.judge_replay(&done, actions);
        }
        let was_setting_aside = self.comparer.is_setting_aside();
        if let Some(intervals) = self.comparer.job_done(moment.now, done, busy_us, actions) {
            let delay_us = intervals * self.options.raft.heartbeat_interval_us;
            self.storage.repair.defer_request(moment.now, delay_us);
        }
        if was_setting_aside && !self.comparer.is_setting_aside() {
            self.request_refused_chunk(actions);
            self.advance_state_machine(actions);
        }
    }

    /// Whether a state would win the current comparison if copies counted separately, but does not.
    pub fn has_majority_of_copies(&self) -> bool {
        self.tally().has_majority_of_copies(self.applier.members().membership())
    }

    pub(crate) fn tally(&self) -> &Tally {
        self.applier.members().tally()
    }

    /// Whether the state of `member` differs from that of the majority, as far as the log shows.
    pub(crate) fn differs(&self, member: NodeId) -> bool {
        self.tally().differing.contains_key(&member)
    }

    /// Whether this member refuses requests because its state differs. Before its session is open,
    /// it may only be replaying an old verdict.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.differs(self.raft.id()) && self.requests.proposals.session().is_some()
            || self.comparer.verdict().has_other_history
    }

    /// Why the state of this member must not answer a read or a command, if it must not.
    pub(crate) fn refusal_of_state(&self) -> Option<RequestError> {
        let verdict = self.comparer.verdict();
        if self.differs(self.raft.id()) || verdict.has_other_history {
            Some(RequestError::Corrupt)
        } else if verdict.replay_mismatch.is_some() {
            Some(RequestError::ReplayMismatch)
        } else {
            verdict.needs_choice.then_some(RequestError::Undecided)
        }
    }

    /// Whether this process does not know yet if its state may answer.
    pub(crate) fn awaits_verdict(&self) -> bool {
        self.replay_check.is_some() || self.tally().is_undecided && !self.comparer.knows_dispute()
    }

    /// Whether snapshots of this member would spread a state that differs.
    pub(crate) fn has_differing_state(&self) -> bool {
        let is_replaced = self.comparer.has_recovered() && !self.storage.repair.lacks_snapshot();
        self.differs(self.raft.id()) && !is_replaced || self.comparer.verdict().has_other_history
    }

    /// Whether a snapshot of this member would replace the state of `receiver` because of a dispute, or during one.
    pub(crate) fn is_disputed_for(&self, receiver: NodeId) -> bool {
        self.tally().is_undecided || self.differs(receiver)
    }

    /// Returns whether a received chunk must wait until the state that it replaces is in a file.
    pub(crate) fn delay_disputed_copy(&mut self) -> bool {
        let has_state = self.raft.last().index > Index(0) && !self.storage.repair.lacks_snapshot();
        has_state && self.comparer.disputed_copy.delay_chunk(self.applier.applied().index)
    }

    /// Whether such a chunk waits, and the state has all entries that this member can apply.
    fn must_save_before_copy(&self) -> bool {
        let last = self.storage.repair.readable(self.applier.last_allowed());
        self.comparer.has_waiting_copy()
            && self.applier.applied().index >= last
            && !self.snapshots.loads.is_pending()
            && !self.storage.repair.lacks_snapshot()
    }

    /// Whether the state machine must stay as it is, until it is frozen or set aside.
    pub(crate) fn is_paused_for_comparison(&self) -> bool {
        let at = self.tally().at;
        let must_join = at == self.applier.applied().index
            && at > Index(0)
            && !self.comparer.has_joined(at)
            && self.takes_part_in_comparisons();
        must_join
            || self.has_new_verdict()
            || self.must_save_before_copy()
            || self.comparer.is_setting_aside()
            || self.is_at_replay_check()
    }

    /// Whether the state that this member has now was found to differ, and its recovery has not begun.
    fn has_new_verdict(&self) -> bool {
        let found_at = self.tally().differing.get(&self.raft.id()).copied();
        found_at.is_some_and(|at| self.comparer.has_joined(at))
            && !self.storage.repair.lacks_snapshot()
    }

    /// Programs of different versions may encode one state differently, so only those of the agreed
    /// versions take part. An upgraded member still answers during a dispute, or if it is refuted, so that its state is replaced.
    /// A member without a session is still replaying old comparisons.
    pub(crate) fn takes_part_in_comparisons(&self) -> bool {
        let verdict = self.comparer.verdict();
        self.comparer.is_enabled()
            && (self.has_agreed_versions()
                || verdict.needs_choice
                || verdict.replay_mismatch.is_some())
            && self.requests.proposals.session().is_some()
            && !self.is_witness()
            && !self.storage.repair.lacks_snapshot()
    }

    /// Whether this program has the agreed versions, and these have comparisons.
    pub(crate) fn has_agreed_versions(&self) -> bool {
        let versions = self.version_status();
        versions.agreed.protocol >= Version::COMPARISON && versions.agreed == versions.supported
    }

    /// The data voters whose digests this member waits for.
    pub(crate) fn connected_voters(&self) -> Vec<ConnectedVoter> {
        let connected = |&id: &NodeId| {
            let versions = if id == self.raft.id() {
                self.version_status().supported
            } else {
                self.peers.versions_of(id)?
            };
            Some(ConnectedVoter { id, has_agreed_versions: versions == self.agreed_versions() })
        };
        data_voters(self.applier.members().membership()).filter_map(connected).collect()
    }

    /// When the next entry of a comparison is due.
    pub(crate) fn comparison_deadline(&self) -> Option<Time> {
        let can_propose = self.takes_part_in_comparisons() && self.raft.leader().is_some();
        if !can_propose {
            return None;
        }

        let is_open = self.tally().is_undecided
            || self.tally().has_unjudged_void()
            || self.comparer.verdict().replay_mismatch.is_some()
            || !self.choices.is_empty();
        let follows = self.raft.role() != Role::Leader;
        self.comparer.deadline(&ComparisonConditions {
            is_corrupt: self.differs(self.raft.id()),
            is_awaited: is_open && !self.comparer.has_joined(self.tally().at),
            is_low_on_space: self.storage.space.is_low(),
            follower_delay_us: follows.then_some(self.options.raft.election_timeout_us),
        })
    }

    /// Reports a new verdict, and proposes the entry that is due.
    pub(crate) fn advance_comparison(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.requests.proposals.session().is_some() {
            self.update_verdict(actions);
        }
        self.advance_choices(moment, actions);

        if self.comparison_deadline().is_none_or(|deadline| moment.now < deadline) {
            return;
        }
        let retry_at = moment.now.after(self.options.raft.election_timeout_us);
        let entry = self.comparer.next_entry(self.raft.id(), self.applier.members(), retry_at);
        self.propose_own(moment, EntryKind::Noop, &[entry.encode()], actions);
    }

    fn update_verdict(&mut self, actions: &mut Vec<Action>) {
        let members = self.applier.members();
        self.comparer.update_verdict(self.raft.id(), members, actions);

        // A new connection can change the dispute too.
        let is_first = !self.comparer.knows_dispute();
        if is_first || self.tally().is_undecided || self.comparer.verdict().needs_choice {
            let (connected, takes_part) =
                (self.connected_voters(), self.takes_part_in_comparisons());
            self.comparer.update_dispute(members, &connected, takes_part, actions);
            if takes_part && !self.takes_part_in_comparisons() {
                // The state machine may be waiting to be frozen.
                self.advance_state_machine(actions);
            }
        }
        if is_first {
            self.serve_reads(actions);
        }
    }
}
