//! Applies committed entries to the state machine, and returns its replies to clients.

pub(crate) mod machine;

use crate::Node;
use crate::apply::handlers::machine::stop_at;
use crate::apply::job::BatchOutcome;
use crate::apply::sessions::{AdmittedCommand, CommandOutcome};
use crate::apply::{Prepared, SessionEvent};
use crate::envelope::SessionId;
use crate::port::{Action, Report, RequestError, SnapshotJob, StopReason};
use crate::requests::{refuse, refuse_all};
use crate::storage::ReadPurpose;
use driftless_codec::Entry;
use driftless_raft::{Index, Position};
use std::vec::IntoIter;

impl Node {
    /// Loads a snapshot, saves a snapshot and applies entries, as far as possible now.
    pub(crate) fn advance_state_machine(&mut self, actions: &mut Vec<Action>) {
        if self.applier.is_busy()
            || self.snapshots.loads.is_running()
            || !self.lifecycle.has_started()
            || self.is_paused_for_comparison()
        {
            return;
        }

        // A snapshot that waits replaces the state, so no other work on that state is useful.
        if let Some(meta) = self.snapshots.loads.take_waiting() {
            if !self.is_worth_loading(meta.last.index) {
                self.advance_state_machine(actions);
                return;
            }
            self.snapshots.loads.begin(meta.clone());
            actions.push(Action::Snapshot(SnapshotJob::Load { meta }));
            return;
        }
        if self.storage.repair.lacks_snapshot() || self.search_before_replay(actions) {
            return;
        }

        // A snapshot freezes the state between two batches, so it precedes the next batch.
        if self.is_witness() {
            self.compact_as_witness(actions);
        } else if let Some(reason) = self.reason_to_save_now()
            && self.knows_members()
        {
            self.save_state(reason, actions);
        }
        if !self.lifecycle.has_drained() {
            self.apply_next_batch(actions);
        }
    }

    /// Applies the next committed entries if they are in memory, and otherwise reads them from the log.
    fn apply_next_batch(&mut self, actions: &mut Vec<Action>) {
        let Some((first, last)) = self.applier.next() else { return };
        let last = self.storage.repair.readable(last);
        if last < first {
            // The next entry is damaged, and must be repaired first.
            return;
        }

        let bytes_max = self.options.apply_bytes_max;
        if let Some(entries) = self.applier.take_read_ahead(first) {
            self.apply_read(entries, actions);
        } else if let Some(entries) = self.storage.payloads.range(first, last, bytes_max) {
            let session = self.requests.proposals.session();
            let prepared = self.applier.prepare(entries.iter(), entries.count(), session);
            self.apply(prepared, actions);
        } else {
            self.read_to_apply(first, last, actions);
        }
    }

    /// Whether a snapshot up to `last` is newer than the state, or as new as a state that is lost.
    pub(crate) fn is_worth_loading(&self, last: Index) -> bool {
        let applied = self.applier.applied().index;
        last > applied || last == applied && self.storage.repair.lacks_snapshot()
    }

    fn read_to_apply(&mut self, first: Index, last: Index, actions: &mut Vec<Action>) {
        self.applier.begin_reading();
        let bytes_max = self.options.apply_bytes_max;
        actions.push(self.storage.read(ReadPurpose::Apply { first }, first, last, bytes_max));
    }

    /// Reads the entries after the current batch while the state machine applies it, if they are
    /// needed and not in memory.
    fn read_next_batch(&mut self, actions: &mut Vec<Action>) {
        let Some((first, last)) = self.applier.after_batch() else { return };
        let last = self.storage.repair.readable(last);
        if first <= last && self.storage.payloads.range(first, last, 0).is_none() {
            self.read_to_apply(first, last, actions);
        }
    }

    /// Applies one batch of the entries that were read from the log, and keeps the rest for the
    /// next batch.
    pub(crate) fn apply_read(&mut self, mut entries: IntoIter<Entry>, actions: &mut Vec<Action>) {
        if self.applier.is_busy()
            || self.is_paused_for_comparison()
            || self.storage.repair.lacks_snapshot()
            || self.lifecycle.has_drained()
        {
            self.applier.keep_read_ahead(entries);
            return;
        }
        let read = entries.as_slice();
        let session = self.requests.proposals.session();
        let prepared = self.applier.prepare(read.iter(), read.len(), session);
        entries.by_ref().take(prepared.entries as usize).for_each(drop);
        self.applier.keep_read_ahead(entries);
        self.apply(prepared, actions);
        self.read_next_batch(actions);
    }

    /// Whether the log contains the membership as of the last applied entry. A snapshot cannot be
    /// taken without it.
    ///
    /// After a snapshot from the leader, the log begins after the last applied entry, until the
    /// state machine has loaded the snapshot. The log of a joining member contains no membership
    /// before the first entry that names the members.
    fn knows_members(&self) -> bool {
        let log_terms = self.raft.log_terms();
        self.applier.applied().index >= log_terms.base().index
            && !log_terms.membership_at(self.applier.applied().index).voters.is_empty()
    }

    fn apply(&mut self, prepared: Prepared, actions: &mut Vec<Action>) {
        let Prepared {
            through,
            entries,
            bytes,
            commands,
            admitted,
            session_events,
            changes_members,
            has_comparison,
            outcome_entry,
            placeholder,
        } = prepared;
        if entries == 0 {
            return;
        }

        // Only witnesses receive such entries, possibly before they know that they are witnesses.
        self.lifecycle.joins_as_witness |= placeholder.is_some() && self.may_be_witness();
        if let Some(placeholder) = placeholder
            && !self.is_witness()
        {
            actions.push(Action::Stop(StopReason::WithoutData(placeholder)));
            return;
        }
        if self.changes.versions.is_too_old(self.agreed_versions(), actions) {
            return;
        }

        if changes_members {
            self.members_changed(actions);
        }
        if has_comparison || changes_members {
            self.comparer.mark_outdated();
        }
        if let Some(entry) = outcome_entry.filter(|_| !self.is_witness()) {
            self.on_outcome_entry(entry, actions);
        }
        self.snapshots.count(entries, bytes);
        for event in session_events {
            match event {
                SessionEvent::Opened(id, open) => self.requests.proposals.opened(id, open),
                SessionEvent::Duplicate(AdmittedCommand {
                    position, session, sequence, ..
                }) => {
                    self.answer_from_table(session, sequence, position, actions);
                }
                SessionEvent::Rejected(session, sequence) => {
                    self.requests.proposals.rejected(session, sequence);
                }
            }
        }

        if self.is_witness() {
            // A witness does not use its state machine.
            self.applier.advance_to(through);
            self.after_batch(actions);
            return;
        }

        if self.applier.changes_state(&commands) {
            self.lifecycle.last_change = Some(through.index);
        }
        if self.comparer.is_enabled() {
            self.applier.add_source(self.raft.id(), through.index);
        }
        self.applier.begin_batch(through, admitted, commands);
        if self.applier.is_migrating() {
            actions.push(Action::UpgradeChanged);
        }
        actions.extend(self.apply_action());
    }

    /// An applied entry or a snapshot has changed members, addresses or agreed versions.
    pub(crate) fn members_changed(&mut self, actions: &mut Vec<Action>) {
        self.peers.mark_due();
        self.changes.mark_due();
        self.changes.versions.mark_due();
        self.note_confirmation();
        if let Some(members) = self.applier.take_changed_membership() {
            actions.push(Action::Report(Report::Members(members)));
        }
        actions.push(Action::MembersChanged);
    }

    /// The size of the replies after which a state machine may end a batch early.
    fn reply_bytes_max(&self) -> usize {
        self.options.apply_bytes_max.max(1).try_into().unwrap_or(usize::MAX)
    }

    /// The action that applies the outstanding batch, or its rest.
    fn apply_action(&self) -> Option<Action> {
        let own_session = self.requests.proposals.session();
        self.applier.job(own_session, self.reply_bytes_max()).map(Action::Apply)
    }

    /// The state machine has applied the outstanding batch, or its first commands.
    pub(crate) fn applied(&mut self, outcome: BatchOutcome, actions: &mut Vec<Action>) {
        let BatchOutcome { replies, mut condition } = outcome;
        let state = condition.unconfirmed_state.take();
        if self.applier.is_migrating() {
            actions.push(Action::UpgradeChanged);
        }
        if let Err(failure) = self.note_condition(condition, actions) {
            let entry = self.applier.batch_entries().of(failure.command);
            return actions.push(stop_at(entry, failure));
        }
        self.add_outcomes(&replies.digests);

        let (through, admitted) = match self.applier.settle(&replies.bytes, self.reply_bytes_max())
        {
            Ok(Some(batch)) => batch,
            Ok(None) => return,
            Err(reason) => return actions.push(Action::Stop(reason)),
        };

        let fresh = admitted.iter().filter(|admitted| admitted.is_fresh);
        for (admitted, reply) in fresh.zip(replies.bytes) {
            if let Some(caller) =
                self.requests.proposals.applied(admitted.session, admitted.sequence)
            {
                self.answer_when_confirmed(caller, admitted.position, reply, actions);
            }
        }

        if let Some(rest) = self.apply_action() {
            self.hold_state(state);
            actions.push(rest);
        } else {
            self.applier.advance_to(through);
            self.hold_state(state);
            self.after_batch(actions);
        }
    }

    fn after_batch(&mut self, actions: &mut Vec<Action>) {
        let through = self.applier.applied();
        self.judge_outcomes(actions);
        if !self.changes.is_idle() {
            self.changes.mark_due();
        }
        self.storage.payloads.mark_applied(through.index);
        self.storage.payloads.evict(through.index.min(self.raft.durable_index()));
        self.serve_reads(actions);
        self.advance_state_machine(actions);
    }

    /// Answers the commands of this member that were in entries which a snapshot has replaced.
    pub(crate) fn answer_from_sessions(&mut self, actions: &mut Vec<Action>) {
        let Some(session) = self.requests.proposals.session() else {
            // The request for a session may have been among these entries.
            return self.requests.proposals.requeue_all();
        };
        let position = self.applier.applied();
        if self.applier.sessions().is_open(session) {
            for sequence in self.requests.proposals.unanswered() {
                self.answer_from_table(session, sequence, position, actions);
            }
            self.requests.proposals.requeue_all();
        } else {
            // An entry that the snapshot covers has closed the session, and the record of its
            // applied commands was deleted with it. If the commands were sent again in another
            // session, they could be applied twice.
            let unknown = self.requests.proposals.session_lost();
            refuse_all(unknown, actions);
        }
    }

    /// Answers a request of this member if the session table shows that it was applied.
    fn answer_from_table(
        &mut self,
        session: SessionId,
        sequence: u64,
        position: Position,
        actions: &mut Vec<Action>,
    ) {
        let reply = match self.applier.sessions().outcome(session, sequence) {
            CommandOutcome::NotApplied => return,
            CommandOutcome::Reply(reply) => Some(reply),
            CommandOutcome::ReplyLost => None,
        };
        let Some(caller) = self.requests.proposals.applied(session, sequence) else { return };
        match reply {
            Some(reply) => self.answer_when_confirmed(caller, position, reply, actions),
            None => refuse(caller.token, RequestError::ReplyLost, actions),
        }
    }
}
