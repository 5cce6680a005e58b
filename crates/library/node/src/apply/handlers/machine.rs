//! Tells the node about its state machine.

use crate::Node;
use crate::port::machine::{Condition, Machine};
use crate::port::{Action, Report, StopReason};
use driftless_machine::Failure;
use driftless_raft::Index;
use std::time::Duration;

impl Node {
    /// Adapts the node to `machine`, which is open. To be called before the first event.
    pub fn attach(&mut self, machine: &dyn Machine, actions: &mut Vec<Action>) {
        assert!(!self.lifecycle.has_started(), "the first hello already announces the version");

        let profile = machine.profile();
        self.changes.versions.set_machine_version(profile.newest_version);
        self.changes.versions.migrator.digest = profile.digest_of_migrations;
        self.peers.set_machine_version(profile.newest_version);
        self.storage.space.set_frees_space(profile.frees_space);
        self.applier.ticks.allows_later = profile.takes_later_ticks;

        self.outcomes.adapt_to(&profile);
        self.note_confirmation();

        let mut condition = machine.condition();
        self.outcomes_replaced(condition.unconfirmed_state.take(), actions);
        if let Some(command) = &condition.initial_command {
            let bytes_max = self.command_bytes_max();
            if command.len() > bytes_max {
                let report = Report::InitialStateNotLogged { bytes: command.len(), bytes_max };
                actions.push(Action::Report(report));
            } else {
                self.requests.proposals.begin_with(command.clone());
            }
        }
        if let Err(failure) = self.note_condition(condition, actions) {
            actions.push(stop_at(self.applier.applied().index.next(), failure));
            self.stop(actions);
        }
    }

    /// Notes the timers and the size of a state that has changed. After a failure, the caller must stop the node.
    pub(crate) fn note_condition(
        &mut self,
        condition: Condition,
        actions: &mut Vec<Action>,
    ) -> Result<(), Failure> {
        self.timekeeper.observe(condition.time_since, condition.next_timer);
        self.snapshots.set_state_bytes(condition.snapshot_bytes);
        if condition.initial_command.is_none() {
            self.requests.proposals.end_initial();
        }
        if self.changes.versions.migrator.observe(condition.migrations) {
            self.changes.versions.has_advanced();
            actions.push(Action::UpgradeChanged);
        }
        condition.failure.map_or(Ok(()), Err)
    }

    /// The entry with a command of the batch that is being applied; without a command, its first entry.
    pub fn entries_of_batch(&self) -> impl Fn(Option<usize>) -> Index + Send + use<> {
        let entries = self.applier.batch_entries();
        move |command| entries.of(command)
    }

    /// Sets the time since 1970 for the ticks that the next [`Node::flush`] appends.
    pub fn set_wall_clock(&mut self, since_epoch: Duration) {
        self.timekeeper.set_wall_clock(since_epoch);
    }
}

/// The state machine has failed on `entry`.
pub(crate) fn stop_at(entry: Index, failure: Failure) -> Action {
    Action::Stop(StopReason::MachineFailed { entry, why: failure.why })
}
