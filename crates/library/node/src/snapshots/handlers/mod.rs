//! Saving and loading snapshots. The node's part of Figure 13 is in `sending.rs` and `receiving.rs`, and
//! `compaction.rs` removes the entries that a snapshot covers.

mod compaction;
mod receiving;
mod sending;
pub(crate) mod turns;

use crate::Node;
use crate::apply::applied_members::AppliedMembers;
use crate::apply::handlers::machine::stop_at;
use crate::apply::sessions::Sessions;
use crate::apply::sidecar;
use crate::node::start::FOREIGN_STATE;
use crate::port::machine::{Condition, Machine};
use crate::port::{
    Action, Keeping, Report, SavedState, SnapshotDone, SnapshotFailure, SnapshotJob, StartError,
    StopReason, Unused,
};
use crate::snapshots::due::Reason;
use bytes::Bytes;
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Moment, Position, Time};

impl Node {
    /// Keeps the state in the cheapest way that `machine` supports, instead of in whole files. To be called before the
    /// first event.
    pub fn enable_checkpoints(&mut self, machine: &mut dyn Machine) -> Result<(), StartError> {
        let keeping = Keeping::best_for(machine);
        if keeping == Keeping::SyncedDisk {
            if self.is_witness() {
                return Ok(());
            }
            if self.lifecycle.replaces_foreign_state {
                // That state has no other copy.
                return Err(FOREIGN_STATE);
            }
        }
        self.snapshots.keep_as(keeping, self.applier.applied().index);
        Ok(())
    }

    /// Takes a checkpoint or opens a transfer, at the last applied entry.
    pub(crate) fn save_state(&mut self, reason: Reason, actions: &mut Vec<Action>) {
        assert!(!self.applier.is_busy(), "the state is frozen between two batches");
        assert!(!self.has_unproven_replay(), "a checkpoint would make a wrong replay permanent");

        let last = self.applier.applied();
        let membership = self.raft.log_terms().membership_at(last.index).clone();
        let state = SavedState {
            meta: SnapshotMeta { last, membership },
            sidecar: self.applier.sidecar(),
            maker: self.peers.incarnation(),
            keeping: self.snapshots.keeping(),
        };

        self.snapshots.begin_saving(reason);
        actions.push(Action::Snapshot(if self.snapshots.is_opening_transfer() {
            SnapshotJob::OpenTransfer(state)
        } else {
            SnapshotJob::Checkpoint(state)
        }));
    }

    /// Writes all applied entries to a new file as soon as possible, even if a snapshot or a checkpoint covers them.
    /// Returns the last of them. The result is a [`SnapshotDone::Saved`].
    pub fn demand_file(&mut self, actions: &mut Vec<Action>) -> Index {
        let least = self.applier.applied().index;
        if !self.lifecycle.has_stopped() {
            self.snapshots.demand_file(least);
            self.advance_state_machine(actions);
        }
        least
    }

    /// Writes a further checkpoint file soon, so that the state machine can free the data of the newest one. It has no
    /// effect on a member without such files.
    pub fn renew_checkpoint(&mut self, actions: &mut Vec<Action>) {
        if !self.lifecycle.has_stopped() {
            self.renew_checkpoint_later();
            self.advance_state_machine(actions);
        }
    }

    /// Like [`Node::renew_checkpoint`], but only when the state machine gets other work.
    pub fn renew_checkpoint_later(&mut self) {
        self.snapshots.request_by_machine();
    }

    /// Takes a snapshot as soon as possible, unless the newest one covers all applied entries.
    /// Returns the last of them. [`Status::snapshot`](crate::Status) shows when it is covered.
    pub fn demand_snapshot(&mut self, actions: &mut Vec<Action>) -> Index {
        let least = self.applier.applied().index;
        if !self.lifecycle.has_stopped() {
            self.snapshots.demand(least);
            self.advance_state_machine(actions);
        }
        least
    }

    pub(crate) fn snapshot_done(
        &mut self,
        moment: Moment,
        done: SnapshotDone,
        actions: &mut Vec<Action>,
    ) {
        match done {
            SnapshotDone::Saved { result, is_whole } => {
                self.state_saved(moment, result, is_whole, actions);
            }
            SnapshotDone::Loaded { result, condition } => {
                self.loaded(moment, result, condition, actions);
            }
            SnapshotDone::Chunk { to, result } => self.chunk_read(moment, to, result, actions),
            SnapshotDone::Written { meta, received, done } => {
                self.chunk_written(moment, &meta, received, done, actions);
            }
            SnapshotDone::WriteFailed(failure) => {
                // The sender gets no answer, and the leader tries again.
                self.snapshots.end_writing();
                self.snapshots.chunk_failed(moment.now.after(self.options.raft.snapshot_stall_us));
                actions.push(Action::Report(Report::SnapshotFailed(failure.to_string())));
                self.request_refused_chunk(actions);
            }
        }
    }

    /// A job that saves the state has ended.
    fn state_saved(
        &mut self,
        moment: Moment,
        result: Result<SnapshotMeta, SnapshotFailure>,
        is_whole: bool,
        actions: &mut Vec<Action>,
    ) {
        if is_whole && let Ok(meta) = &result {
            self.snapshots.whole_state_saved(meta.last);
        }
        match result {
            Ok(meta) if self.snapshots.is_opening_transfer() => {
                self.snapshots.transfer_opened(moment.now, meta.last);
            }
            Ok(meta) => self.checkpoint_saved(moment, meta, actions),
            Err(failure @ SnapshotFailure::Sync(_)) => {
                let entry = self.applier.applied().index;
                let why = failure.to_string();
                return actions.push(Action::Stop(StopReason::MachineFailed { entry, why }));
            }
            Err(failure) => self.saving_failed(moment.now, &failure, actions),
        }

        // This work has waited for the job.
        if is_whole {
            self.begin_waiting_transfers(moment, actions);
        }
        self.remove_unused_copies(moment.now, actions);
        self.request_refused_chunk(actions);
        if self.snapshots.is_awaited() || self.snapshots.keeping() != Keeping::WholeFiles {
            self.advance_state_machine(actions);
        }
    }

    /// The log durably refers to the snapshot or the checkpoint at `last`, so older snapshots can be removed. (There
    /// may already be a newer one that the log does not refer to yet.)
    pub(crate) fn snapshot_logged(&mut self, now: Time, last: Position, actions: &mut Vec<Action>) {
        actions.push(Action::Snapshot(SnapshotJob::Discard(Unused::Before(last))));
        self.remove_unused_copies(now, actions);
    }

    /// Removes the copy if no follower needs it.
    pub(crate) fn remove_unused_copies(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.snapshots.take_removal(now) {
            actions.push(Action::Snapshot(SnapshotJob::Discard(Unused::Copy)));
            if !self.snapshots.is_sending() {
                actions.push(Action::Snapshot(SnapshotJob::Discard(Unused::OpenFiles)));
            }
        }
    }

    fn saving_failed(&mut self, now: Time, failure: &SnapshotFailure, actions: &mut Vec<Action>) {
        self.snapshots.failed(now, &self.options, self.storage.space.is_low());
        actions.push(Action::Report(Report::SnapshotFailed(failure.to_string())));

        // A renewal frees space, but it needs some first.
        if self.snapshots.is_renewal_wanted() {
            actions.extend(self.storage.space.request_shrinking().map(Action::Log));
        }
    }

    /// A checkpoint is durable, so the log can be compacted.
    fn checkpoint_saved(&mut self, moment: Moment, meta: SnapshotMeta, actions: &mut Vec<Action>) {
        let is_early = self.snapshots.saving() == Some(Reason::ReceivedFile);
        let frees_space = self.snapshots.checkpoint_saved(moment.now, self.storage.space.is_low());
        let previous = self.snapshots.newest().map_or(Index(0), |newest| newest.last.index);
        let last = meta.last;
        if previous > last.index {
            return; // A newer snapshot from a leader was installed meanwhile.
        }

        actions.push(Action::Report(Report::SnapshotSaved { last }));
        self.snapshots.set_newest(meta);
        let previous = match self.snapshots.keeping() {
            Keeping::ValueFile => self.snapshots.checkpoint_file_saved(last.index, &self.options),
            // After a restart, a follower that is a little behind must not need a copy.
            _ if is_early || previous == last.index => Index(0),
            _ => previous,
        };
        self.compact_after_snapshot(moment, previous, last.index, frees_space, actions);
    }

    /// A snapshot has replaced the log of a witness, which has nothing to load.
    pub(crate) fn witness_restored(&mut self, meta: SnapshotMeta, actions: &mut Vec<Action>) {
        self.applier.restored_as_witness(&meta);
        self.storage.payloads.mark_applied(meta.last.index);
        self.snapshots.set_newest(meta);
        self.members_changed(actions);
    }

    /// Loading a snapshot into the state machine is done.
    fn loaded(
        &mut self,
        moment: Moment,
        result: Result<Bytes, SnapshotFailure>,
        mut condition: Condition,
        actions: &mut Vec<Action>,
    ) {
        assert!(!self.applier.is_busy(), "no batch is applied during a load");
        let meta = self.snapshots.loads.end();
        let state = condition.unconfirmed_state.take();
        if let Err(failure) = self.note_condition(condition, actions) {
            return actions.push(stop_at(meta.last.index, failure));
        }

        if matches!(result, Err(SnapshotFailure::Missing)) && self.may_be_witness() {
            // A data member has the snapshot on disk before its log refers to it. So this member
            // received the snapshot as a witness, and the process stopped before the log said
            // that it is one.
            self.lifecycle.joins_as_witness = true;
            self.witness_restored(meta, actions);
            self.advance_state_machine(actions);
            return;
        }

        let (sessions, members) = match result.and_then(|sidecar| decode_sidecar(&sidecar)) {
            Ok(own) => own,
            Err(failure) => return self.load_failed(moment, meta.last.index, &failure, actions),
        };

        let last = meta.last;
        self.applier.restored(last, sessions, members);
        self.storage.payloads.mark_applied(last.index);
        if !self.snapshots.covers(last.index) {
            self.snapshots.set_newest(meta);
        }
        actions.push(Action::Report(Report::SnapshotInstalled { last }));
        // The log may not refer to an adopted snapshot yet. Its compaction removes the older ones.
        if self.snapshots.loads.is_in_log(last) {
            self.snapshot_logged(moment.now, last, actions);
        }

        self.on_snapshot_replaced(actions);
        self.members_changed(actions);
        self.outcomes_replaced(state, actions);
        self.answer_from_sessions(actions);
        self.serve_reads(actions);
        self.advance_state_machine(actions);
    }

    /// The state up to `last` must come from another member, if there is one.
    fn load_failed(
        &mut self,
        moment: Moment,
        last: Index,
        failure: &SnapshotFailure,
        actions: &mut Vec<Action>,
    ) {
        let why = match failure {
            SnapshotFailure::Missing if self.snapshots.keeping() == Keeping::SyncedDisk => {
                "the state machine has lost data that it had synced".into()
            }
            SnapshotFailure::Missing => {
                "there is no such snapshot, or another program has kept the state in a database"
                    .into()
            }
            failure => failure.to_string(),
        };

        let is_replaceable = self.begin_snapshot_repair(moment, last);
        actions.push(if is_replaceable {
            Action::Report(Report::SnapshotLost(why))
        } else {
            Action::Stop(StopReason::SnapshotUnusable(why))
        });
    }
}

/// The node's own part of a snapshot that the state machine has loaded.
fn decode_sidecar(bytes: &Bytes) -> Result<(Sessions, AppliedMembers), SnapshotFailure> {
    let decoded = sidecar::decode(bytes).map_err(SnapshotFailure::BadSidecar)?;
    let (sessions, mut members) = decoded.ok_or(SnapshotFailure::NoSidecar)?;
    members.take_owner();
    Ok((sessions, members))
}
