//! Saving and loading snapshots. The node's part of Figure 13 is in `sending.rs` and `receiving.rs`, and
//! `compaction.rs` removes the entries that a snapshot covers.

mod compaction;
mod receiving;
mod sending;

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::Sessions;
use crate::apply::sidecar;
use crate::node::Node;
use crate::node::start::FOREIGN_STATE;
use crate::port::{Action, Report, SnapshotDone, SnapshotJob, StartError, StopReason};
use crate::snapshots::{CheckpointKind, Saving};
use bytes::Bytes;
use driftless_log::SnapshotMeta;
use driftless_machine::StateMachine;
use driftless_raft::{Index, Moment, Position, Time};

impl Node {
    /// Lets checkpoints replace the snapshots, if `machine` has its own disk. To be called before the first event.
    pub fn enable_checkpoints(
        &mut self,
        machine: &mut impl StateMachine,
    ) -> Result<(), StartError> {
        if machine.checkpoint_files().is_some() {
            self.snapshots.use_checkpoint_files();
        }
        if machine.sync_job().is_none() || self.is_witness() {
            return Ok(());
        }
        if self.lifecycle.replaces_foreign_state {
            // That state has no other copy.
            return Err(FOREIGN_STATE);
        }
        self.snapshots.use_syncs(self.applier.applied().index);
        Ok(())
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

    pub(super) fn snapshot_done(
        &mut self,
        moment: Moment,
        done: SnapshotDone,
        actions: &mut Vec<Action>,
    ) {
        match done {
            SnapshotDone::Saved { result } => {
                let is_copy = self.snapshots.saving() == Some(Saving::Copy);
                if let Ok(meta) = &result {
                    self.snapshots.file_saved(moment.now, meta.last);
                }
                // The log does not refer to a copy.
                if result.is_err() || !is_copy {
                    self.saved(moment, result, actions);
                }
                self.begin_waiting_transfers(moment, actions);
                self.continue_after_saving(moment.now, actions);
            }
            SnapshotDone::Synced { result } => {
                self.saved(moment, result, actions);
                self.continue_after_saving(moment.now, actions);
            }
            SnapshotDone::Loaded { result } => self.loaded(moment, result, actions),
            SnapshotDone::Chunk { to, result } => self.chunk_read(moment, to, result, actions),
            SnapshotDone::Written { meta, received, done } => {
                self.chunk_written(moment, &meta, received, done, actions);
            }
            SnapshotDone::WriteFailed { error, .. } => {
                // The sender gets no answer, and the leader tries again.
                self.snapshots.end_writing();
                self.snapshots.chunk_failed(moment.now.after(self.options.raft.snapshot_stall_us));
                actions.push(Action::Report(Report::SnapshotFailed(error)));
                self.request_refused_chunk(actions);
            }
        }
    }

    /// Does the work that has waited while the state was being saved.
    fn continue_after_saving(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.remove_unused_copies(now, actions);
        self.request_refused_chunk(actions);
        if self.snapshots.is_awaited() || self.snapshots.checkpoint_kind().is_some() {
            self.advance_state_machine(actions);
        }
    }

    /// The log durably refers to the snapshot or the checkpoint at `last`, so older snapshots can be removed. (There
    /// may already be a newer one that the log does not refer to yet.)
    pub(super) fn snapshot_logged(&mut self, now: Time, last: Position, actions: &mut Vec<Action>) {
        actions.push(Action::Snapshot(SnapshotJob::RemoveOlder { keep: last }));
        self.remove_unused_copies(now, actions);
    }

    /// With checkpoints: removes the copy if no follower needs it.
    pub(super) fn remove_unused_copies(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.snapshots.take_removal(now) {
            actions.push(Action::Snapshot(SnapshotJob::RemoveCopy));
            if !self.snapshots.is_sending() {
                actions.push(Action::Snapshot(SnapshotJob::EndTransfers));
            }
        }
    }

    /// Saving a snapshot or a checkpoint is done. If it is durable, the log can be compacted.
    fn saved(
        &mut self,
        moment: Moment,
        result: Result<SnapshotMeta, String>,
        actions: &mut Vec<Action>,
    ) {
        let meta = match result {
            Ok(meta) => meta,
            Err(why) => {
                self.snapshots.failed(moment.now, &self.options, self.storage.space.is_low());
                actions.push(Action::Report(Report::SnapshotFailed(why)));
                if self.snapshots.is_renewal_wanted() {
                    actions.extend(self.storage.space.request_shrinking().map(Action::Log));
                }
                return;
            }
        };

        let is_early = self.snapshots.saving() == Some(Saving::EarlyCheckpoint);
        let frees_space = self.snapshots.saved_for_space(moment.now, self.storage.space.is_low());
        let previous = self.snapshots.newest().map_or(Index(0), |newest| newest.last.index);
        let last = meta.last;
        if previous > last.index {
            return; // A newer snapshot from a leader was installed meanwhile.
        }

        actions.push(Action::Report(Report::SnapshotSaved { last }));
        self.snapshots.set_newest(meta);
        let previous = match self.snapshots.checkpoint_kind() {
            Some(CheckpointKind::File) => {
                self.snapshots.checkpoint_file_saved(last.index, &self.options)
            }
            // After a restart, a follower that is a little behind must not need a copy.
            _ if is_early || previous == last.index => Index(0),
            _ => previous,
        };
        self.compact_after_snapshot(moment, previous, last.index, frees_space, actions);
    }

    /// A snapshot has replaced the log of a witness, which has nothing to load.
    pub(super) fn witness_restored(&mut self, meta: SnapshotMeta, actions: &mut Vec<Action>) {
        self.applier.restored_as_witness(&meta);
        self.storage.payloads.mark_applied(meta.last.index);
        self.snapshots.set_newest(meta);
        self.members_changed(actions);
    }

    /// Loading a snapshot into the state machine is done.
    fn loaded(
        &mut self,
        moment: Moment,
        result: Result<Option<Bytes>, String>,
        actions: &mut Vec<Action>,
    ) {
        let Some(meta) = self.snapshots.end_loading() else { return };
        if result == Ok(None) && self.may_be_witness() {
            // A data member has the snapshot on disk before its log refers to it. So this member
            // received the snapshot as a witness, and the process stopped before the log said
            // that it is one.
            self.lifecycle.joins_as_witness = true;
            self.witness_restored(meta, actions);
            self.advance_state_machine(actions);
            return;
        }

        let missing = if self.snapshots.checkpoint_kind() == Some(CheckpointKind::Sync) {
            "the state machine has lost data that it had synced"
        } else {
            "there is no such snapshot, or another program has kept the state in a database"
        };
        let result = result.and_then(|sidecar| decode_sidecar(&sidecar.ok_or(missing)?));
        let (sessions, members) = match result {
            Ok(own) => own,
            Err(why) => {
                let is_replaceable = self.begin_snapshot_repair(moment, meta.last.index);
                actions.push(if is_replaceable {
                    Action::Report(Report::SnapshotLost(why))
                } else {
                    Action::Stop(StopReason::SnapshotUnusable(why))
                });
                return;
            }
        };

        let last = meta.last;
        self.applier.restored(last, sessions, members);
        self.storage.payloads.mark_applied(last.index);
        if !self.snapshots.covers(last.index) {
            self.snapshots.set_newest(meta);
        }
        actions.push(Action::Report(Report::SnapshotInstalled { last }));
        // The log may not refer to an adopted snapshot yet. Its compaction removes the older ones.
        if self.snapshots.is_restored(last) {
            self.snapshot_logged(moment.now, last, actions);
        }

        self.on_snapshot_replaced(actions);
        self.members_changed(actions);
        self.answer_from_sessions(actions);
        self.serve_reads(actions);
        self.advance_state_machine(actions);
    }
}

/// The node's own part of a snapshot that the state machine has loaded.
fn decode_sidecar(bytes: &Bytes) -> Result<(Sessions, AppliedMembers), String> {
    let decoded = sidecar::decode(bytes).map_err(|error| format!("bad sidecar: {error}"))?;
    let (sessions, mut members) = decoded.ok_or("its sidecar is empty")?;
    members.take_owner();
    Ok((sessions, members))
}
