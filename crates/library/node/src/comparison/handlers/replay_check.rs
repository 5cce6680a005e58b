//! The steps of the check of a replay that depend on the rest of the node. `comparison/replay_check.rs` explains it.

use crate::Node;
use crate::comparison::replay_check::{Next, ReplayCheck};
use crate::comparison::{ComparisonDone, ComparisonJob, Freeze};
use crate::port::{Action, Profile, Report};
use crate::storage::ReadPurpose;
use driftless_codec::Entry;
use driftless_machine::Snapshot;
use driftless_raft::Index;

impl Node {
    /// If the outcomes cover all changes, their hashes in the log judge the whole replay.
    pub(crate) fn begin_replay_check(&mut self, profile: Profile) {
        let last = self.raft.last().index;
        if self.options.checks_replay
            && !profile.hashes_changes
            && self.comparer.is_enabled()
            && !self.is_witness()
            && last > self.applier.applied().index
        {
            self.replay_check = Some(Box::new(ReplayCheck::new(last)));
        }
    }

    /// Whether a replay may have changed the state. A snapshot would make that permanent.
    pub(crate) fn has_unproven_replay(&self) -> bool {
        self.replay_check.is_some()
            || self.outcomes.ledger.awaits_record()
            || self.comparer.verdict().replay_mismatch.is_some()
    }

    /// Searches the log for its last comparison. Returns whether the replay must wait for that.
    pub(crate) fn search_before_replay(&mut self, actions: &mut Vec<Action>) -> bool {
        let Some(check) = &mut self.replay_check else { return false };
        let readable = self.storage.repair.readable(self.raft.durable_index());
        match check.next(self.applier.applied().index, readable) {
            Next::Read { first, last } => {
                let bytes_max = self.options.apply_bytes_max;
                actions.push(self.storage.read(ReadPurpose::Search, first, last, bytes_max));
                true
            }
            Next::Wait => true,
            Next::Apply => false,
            Next::End => {
                self.replay_check = None;
                self.judge_outcomes(actions);
                self.serve_reads(actions);
                false
            }
        }
    }

    pub(crate) fn on_read_to_search(&mut self, entries: &[Entry], actions: &mut Vec<Action>) {
        if let Some(check) = &mut self.replay_check {
            check.search(entries, self.raft.id(), self.raft.log_terms());
            self.outcomes.ledger.search(entries, self.raft.id());
        }
        self.advance_state_machine(actions);
    }

    /// Whether the replay waits for the digest of its state.
    pub(crate) fn is_at_replay_check(&self) -> bool {
        self.replay_check
            .as_ref()
            .is_some_and(|check| check.is_at_record(self.applier.applied().index))
    }

    pub(crate) fn freeze_for_replay_check(
        &mut self,
        freeze: impl FnOnce(Freeze) -> Option<Box<dyn Snapshot>>,
        actions: &mut Vec<Action>,
    ) -> Option<ComparisonJob> {
        if !self.replay_check.as_mut()?.begin_digest() {
            return None;
        }

        // The recorded digests are those of the versions that were agreed then.
        let at = self.applier.applied().index;
        let can_be_judged = self.has_agreed_versions() && self.tally().at == at;
        let frozen = if can_be_judged { freeze(Freeze::StateToCompare) } else { None };
        if frozen.is_none() {
            self.end_replay_check(actions);
        }
        Some(ComparisonJob::digest(at, frozen?))
    }

    pub(crate) fn judge_replay(&mut self, done: &ComparisonDone, actions: &mut Vec<Action>) {
        let (Some(check), Some((at, digest))) = (&self.replay_check, done.digest()) else { return };
        let (me, members) = (self.raft.id(), self.applier.members().membership());
        match digest {
            Ok(digest) if check.refutes(me, *digest, members, self.tally().agreed_at) => {
                self.refute_state(at, actions);
            }
            Ok(_) => {}
            Err(why) => actions.push(Action::Report(Report::DigestFailed(why.to_string()))),
        }
        self.end_replay_check(actions);
    }

    /// The state of this member at entry `at` contradicts that of a majority.
    pub(crate) fn refute_state(&mut self, at: Index, actions: &mut Vec<Action>) {
        if self.comparer.refute(at) {
            actions.push(Action::Report(Report::ReplayMismatch { at }));
        }
    }

    fn end_replay_check(&mut self, actions: &mut Vec<Action>) {
        self.replay_check = None;
        self.serve_reads(actions);
        self.advance_state_machine(actions);
    }
}
