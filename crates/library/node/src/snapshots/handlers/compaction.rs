//! Removing the entries that a snapshot covers from the log (§7).

use crate::Node;
use crate::port::{Action, LogJob};
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Input, Moment, Time};

impl Node {
    /// The snapshot up to `last` has replaced the one up to `previous`. `frees_space`: it was taken to free disk space.
    pub(super) fn compact_after_snapshot(
        &mut self,
        moment: Moment,
        previous: Index,
        last: Index,
        frees_space: bool,
        actions: &mut Vec<Action>,
    ) {
        // Entries from before the previous snapshot are not retained: they may be large, and only the
        // entries between two snapshots are limited in size.
        let retained = if frees_space { 0 } else { self.options.retained_entries };
        let mut through = Index(last.0.saturating_sub(retained)).max(previous);

        if !self.storage.space.is_low() {
            through = through.min(self.last_unneeded_by_followers(moment.now, frees_space));
        }
        self.compact(moment, through, actions);
    }

    /// The later entries are kept for followers that answer and are not far behind. They would otherwise need a snapshot.
    fn last_unneeded_by_followers(&self, now: Time, frees_space: bool) -> Index {
        let unneeded = self.raft.log_needed_from(now).previous();
        if !frees_space {
            return unneeded;
        }

        // A transfer of a snapshot can need any number of entries.
        let last = self.raft.log_terms().last().index;
        unneeded.max(Index(last.0.saturating_sub(self.raft.config().catch_up_entries_max)))
    }

    /// Removes the log up to `through`, which the newest snapshot covers.
    pub(crate) fn compact(&mut self, moment: Moment, through: Index, actions: &mut Vec<Action>) {
        let Some(snapshot) = self.snapshots.newest().cloned() else { return };
        let log_terms = self.raft.log_terms();
        let through = log_terms.position_at(through).unwrap_or(log_terms.base());
        // Also if no entry is removed, because a restart begins at the snapshot that the log names.
        actions.push(Action::Log(LogJob::Compact { snapshot, through }));
        self.step(moment, Input::Compacted { through }, actions);
    }

    /// A witness does not need the entries that it has applied.
    pub(crate) fn compact_as_witness(&mut self, actions: &mut Vec<Action>) {
        if !self.snapshots.due_as_witness(&self.options, self.storage.space.is_low()) {
            return;
        }

        let last = self.applier.applied();
        let membership = self.raft.log_terms().membership_at(last.index).clone();
        let snapshot = SnapshotMeta { last, membership };
        self.snapshots.checkpoint_as_witness(snapshot.clone());

        actions.push(Action::Log(LogJob::Compact { snapshot, through: last }));
        self.steps.then(Input::Compacted { through: last });
    }

    /// The disk has become nearly full. Removes the entries that were kept for followers that
    /// lag. The next snapshot, which is due sooner now, removes others.
    pub(crate) fn save_space(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        self.compact_covered(moment, actions);
        self.advance_state_machine(actions);
    }

    /// Removes all entries that the newest snapshot covers.
    pub(crate) fn compact_covered(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let covered = self.snapshots.to_send().map(|newest| newest.last.index);
        if let Some(covered) = covered
            && covered > self.raft.log_terms().base().index
            && !self.snapshots.loads.is_pending()
        {
            self.compact(moment, covered, actions);
        }
    }
}
