//! Applies committed entries to the state machine, and returns its replies to clients.

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::{Admission, AdmittedCommand, Outcome, Sessions};
use crate::apply::sidecar;
use crate::comparison::tally::ComparisonEntry;
use crate::envelope::{Envelope, OpenSession, SessionId};
use crate::node::Node;
use crate::node::clients::refuse_all;
use crate::port::{
    Action, Answer, ApplyJob, LogJob, Report, RequestError, SnapshotJob, StopReason,
};
use crate::replication::ReadPurpose;
use crate::storage::cache::entry_cost;
use bytes::Bytes;
use driftless_codec::{Entry, EntryKind, Founders, PeerAddress, Version, Versions};
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Membership, Position};
use std::vec::IntoIter;

/// The effect of an entry on client sessions, if the state machine is not involved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SessionEvent {
    /// A session was opened.
    Opened(SessionId, OpenSession),
    /// The command was applied before, or occurs earlier in the same batch.
    Duplicate(AdmittedCommand),
    /// The command's session is closed, so the command is never applied.
    Rejected(SessionId, u64),
}

/// The progress of applying entries.
#[derive(Debug)]
pub(crate) struct Applier {
    /// The last applied entry.
    pub(crate) applied: Position,
    /// The last entry that may be applied, according to the Raft algorithm.
    pub(crate) target: Index,
    /// The batch that the state machine is applying.
    pub(crate) outstanding: Option<(Position, Vec<AdmittedCommand>)>,
    /// Whether entries are being read back from the log.
    pub(crate) reading: bool,
    /// The last reported membership.
    reported_members: Membership,
    /// Entries that were read from the log and follow the last batch. A batch may be short, and
    /// reading the same entries again for every batch would take quadratic time.
    read_ahead: IntoIter<Entry>,
}

/// A batch of contiguous entries, prepared for the state machine.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    /// The last entry.
    pub(crate) through: Position,
    /// The number of entries. `bytes` is their size.
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    pub(crate) commands: Vec<Bytes>,
    pub(crate) admitted: Vec<AdmittedCommand>,
    pub(crate) session_events: Vec<SessionEvent>,
    /// Whether members, addresses or agreed versions have changed.
    pub(crate) members: bool,
    /// Whether there is a step of a comparison among the entries.
    pub(crate) comparison: bool,
    /// The first entry that arrived without its data. Only witnesses may receive such entries.
    pub(crate) placeholder: Option<Position>,
}

/// Applies an entry about members, addresses or versions. Returns whether it has changed anything.
/// (An entry that does not decode has no effect. No node writes such entries.)
fn apply_member_entry(entry: &Entry, applied_members: &mut AppliedMembers) -> bool {
    let before = applied_members.clone();
    match entry.kind {
        EntryKind::Membership => {
            if let Some(entry) = entry.membership() {
                applied_members.apply_membership(entry.membership);
            }
        }
        EntryKind::Versions => {
            if let Ok(versions) = Versions::decode(&entry.payload) {
                applied_members.agree(versions);
            }
        }
        EntryKind::Founders => {
            if let Ok(founders) = Founders::decode(&entry.payload) {
                applied_members.apply_founders(entry.position.index, founders);
            }
        }
        _ => {
            if let Ok(address) = PeerAddress::decode(&entry.payload) {
                applied_members.apply_address(entry.position.index, address);
            }
        }
    }
    *applied_members != before
}

/// Whether the client sessions of a member end with its removal. The first release keeps them, and
/// all members must have the same sessions.
fn ends_sessions(applied_members: &AppliedMembers) -> bool {
    applied_members.agreed().protocol >= Version::AGREEMENT
}

impl Applier {
    pub(crate) fn new(applied: Position, members: Membership) -> Self {
        Self {
            applied,
            reported_members: members,
            target: applied.index,
            outstanding: None,
            reading: false,
            read_ahead: IntoIter::default(),
        }
    }

    /// The first and last index to apply next; `None` if there is nothing to apply or applying must
    /// wait.
    pub(crate) fn next(&self) -> Option<(Index, Index)> {
        let waits = self.outstanding.is_some() || self.reading || self.target <= self.applied.index;
        if waits { None } else { Some((self.applied.index.next(), self.target)) }
    }

    /// The last entry that is applied or being applied.
    fn last_begun(&self) -> Index {
        self.outstanding.as_ref().map_or(self.applied.index, |(through, _)| through.index)
    }

    /// Whether entries that were read from the log, beginning with entry `first`, can still be used.
    pub(crate) fn continues_with(&self, first: Index) -> bool {
        self.last_begun().next() == first
    }

    /// A snapshot up to `last` has replaced the state.
    pub(crate) fn restored(&mut self, last: Position) {
        self.applied = last;
        self.target = self.target.max(last.index);
    }

    /// Takes the entries that were read ahead, if they begin with entry `first`.
    fn take_read_ahead(&mut self, first: Index) -> Option<IntoIter<Entry>> {
        let entries = std::mem::take(&mut self.read_ahead);
        let is_next = entries.as_slice().first().is_some_and(|entry| entry.position.index == first);
        is_next.then_some(entries)
    }

    /// Prepares a batch from `entries`, which follow the last applied entry, and checks their
    /// commands against the client sessions. `count` is the number of entries.
    pub(crate) fn prepare<'a>(
        &self,
        entries: impl Iterator<Item = &'a Entry>,
        count: usize,
        sessions: &mut Sessions,
        applied_members: &mut AppliedMembers,
    ) -> Prepared {
        let mut prepared = Prepared {
            through: self.applied,
            commands: Vec::with_capacity(count),
            admitted: Vec::with_capacity(count),
            ..Prepared::default()
        };
        for entry in entries {
            // An entry that opens or ends sessions must begin a batch: see `sessions.rs`. So must
            // an agreement on versions, because the state machine uses one version for all commands
            // of a batch.
            let begins_batch = matches!(
                entry.kind,
                EntryKind::Session | EntryKind::Membership | EntryKind::Versions
            );
            if begins_batch && prepared.entries > 0 {
                break;
            }
            let next = prepared.through.index.next();
            assert_eq!(entry.position.index, next, "entries are applied in log order");
            prepared.through = entry.position;
            prepared.entries += 1;
            prepared.bytes += entry_cost(entry) as u64;
            match entry.kind {
                EntryKind::Noop => {
                    let Some(step) = ComparisonEntry::decode(&entry.payload) else { continue };
                    applied_members.apply_comparison(entry.position.index, step);
                    prepared.comparison = true;
                    // The state is frozen right after this entry.
                    if applied_members.tally.at == entry.position.index {
                        break;
                    }
                }
                EntryKind::Placeholder => {
                    prepared.placeholder = prepared.placeholder.or(Some(entry.position));
                }
                EntryKind::Membership | EntryKind::Versions => {
                    prepared.members |= apply_member_entry(entry, applied_members);
                    if ends_sessions(applied_members) {
                        sessions.close_removed(applied_members.removed());
                    }
                }
                EntryKind::PeerAddress | EntryKind::Founders => {
                    prepared.members |= apply_member_entry(entry, applied_members);
                }
                EntryKind::Session => {
                    // An entry that does not decode has no effect. No node writes such entries.
                    if let Ok(open) = OpenSession::decode(&entry.payload)
                        && !(ends_sessions(applied_members)
                            && applied_members.is_removed(open.node))
                    {
                        let id = sessions.open(entry.position.index.0, open);
                        prepared.session_events.push(SessionEvent::Opened(id, open));
                    }
                }
                EntryKind::Command => {
                    let Ok(envelope) = Envelope::decode(&entry.payload) else { continue };
                    match sessions.admit(entry.position, &envelope) {
                        Admission::Fresh(admitted) => {
                            prepared.commands.push(envelope.command);
                            prepared.admitted.push(admitted);
                        }
                        Admission::Duplicate(admitted) => {
                            prepared.admitted.push(admitted);
                            prepared.session_events.push(SessionEvent::Duplicate(admitted));
                        }
                        Admission::NoSession => {
                            let Envelope { session, sequence, .. } = envelope;
                            prepared.session_events.push(SessionEvent::Rejected(session, sequence));
                        }
                    }
                }
            }
        }
        prepared
    }
}

impl Node {
    /// Loads a snapshot, saves a snapshot and applies entries, as far as possible now.
    pub(crate) fn pump(&mut self, actions: &mut Vec<Action>) {
        if self.applier.outstanding.is_some()
            || self.snapshots.loading.is_some()
            || !self.lifecycle.has_started()
            || self.is_paused_for_comparison()
        {
            return;
        }
        if let Some(meta) = self.snapshots.to_load.take() {
            if !self.is_worth_loading(meta.last.index) {
                self.pump(actions);
                return;
            }
            self.snapshots.loading = Some(meta.clone());
            actions.push(Action::Snapshot(SnapshotJob::Load { meta }));
            return;
        }
        if self.repair.lacks_snapshot() {
            return;
        }
        if self.is_witness() {
            self.compact_as_witness(actions);
        } else if self.snapshots.due(&self.options, self.space.is_low()) && self.knows_members() {
            self.snapshots.begin_saving();
            let last = self.applier.applied;
            let membership = self.raft.log_terms().membership_at(last.index).clone();
            let meta = SnapshotMeta { last, membership };
            let sidecar = sidecar::encode(&self.sessions, &self.applied_members);
            let maker = self.links.incarnation();
            actions.push(Action::Snapshot(SnapshotJob::Save { meta, sidecar, maker }));
        }
        let Some((first, last)) = self.applier.next() else { return };
        let last = self.repair.readable(last);
        if last < first {
            return;
        }
        let bytes_max = self.options.apply_bytes_max;
        if let Some(entries) = self.applier.take_read_ahead(first) {
            self.apply_read(entries, actions);
        } else if let Some(entries) = self.payloads.range(first, last, bytes_max) {
            let (count, entries) = (entries.count(), entries.iter());
            let prepared =
                self.applier.prepare(entries, count, &mut self.sessions, &mut self.applied_members);
            self.apply(prepared, actions);
        } else {
            self.read_to_apply(first, last, actions);
        }
    }

    /// Whether a snapshot up to `last` is newer than the state, or as new as a state that is lost.
    pub(crate) fn is_worth_loading(&self, last: Index) -> bool {
        let applied = self.applier.applied.index;
        last > applied || last == applied && self.repair.lacks_snapshot()
    }

    fn read_to_apply(&mut self, first: Index, last: Index, actions: &mut Vec<Action>) {
        self.applier.reading = true;
        let id = self.replication.begin_read(ReadPurpose::Apply { first });
        let bytes_max = self.options.apply_bytes_max;
        actions.push(Action::Log(LogJob::Read { id, first, last, bytes_max }));
    }

    /// Reads the entries after the current batch while the state machine applies it, if they are
    /// needed and not in memory.
    fn read_next_batch(&mut self, actions: &mut Vec<Action>) {
        let first = self.applier.last_begun().next();
        let last = self.repair.readable(self.applier.target);
        if self.applier.outstanding.is_some()
            && self.applier.read_ahead.as_slice().is_empty()
            && first <= last
            && self.payloads.range(first, last, 0).is_none()
        {
            self.read_to_apply(first, last, actions);
        }
    }

    /// Applies one batch of the entries that were read from the log, and keeps the rest for the
    /// next batch.
    pub(crate) fn apply_read(&mut self, mut entries: IntoIter<Entry>, actions: &mut Vec<Action>) {
        if self.applier.outstanding.is_some()
            || self.is_paused_for_comparison()
            || self.repair.lacks_snapshot()
        {
            self.applier.read_ahead = entries;
            return;
        }
        let read = entries.as_slice();
        let (sessions, members) = (&mut self.sessions, &mut self.applied_members);
        let prepared = self.applier.prepare(read.iter(), read.len(), sessions, members);
        entries.by_ref().take(prepared.entries as usize).for_each(drop);
        self.applier.read_ahead = entries;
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
        self.applier.applied.index >= log_terms.base().index
            && !log_terms.membership_at(self.applier.applied.index).voters.is_empty()
    }

    fn apply(&mut self, prepared: Prepared, actions: &mut Vec<Action>) {
        let Prepared {
            through,
            entries,
            bytes,
            commands,
            admitted,
            session_events,
            members,
            comparison,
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
        if self.is_too_old(actions) {
            return;
        }
        if members {
            self.members_changed(actions);
        }
        self.comparer.is_outdated |= comparison || members;
        self.snapshots.count(entries, bytes);
        for event in session_events {
            match event {
                SessionEvent::Opened(id, open) => self.proposals.opened(id, open),
                SessionEvent::Duplicate(AdmittedCommand {
                    position, session, sequence, ..
                }) => {
                    self.answer_from_table(session, sequence, position, actions);
                }
                SessionEvent::Rejected(session, sequence) => {
                    self.proposals.rejected(session, sequence);
                }
            }
        }
        if self.is_witness() {
            // A witness does not use its state machine.
            self.applied_through(through, actions);
            return;
        }
        self.applier.outstanding = Some((through, admitted));
        actions.push(Action::Apply(ApplyJob { through, commands }));
    }

    /// An applied entry or a snapshot has changed members, addresses or agreed versions.
    pub(crate) fn members_changed(&mut self, actions: &mut Vec<Action>) {
        self.links.due = true;
        self.changes.due = true;
        self.versions.due = true;
        let members = self.applied_members.membership();
        if self.applier.reported_members != *members {
            self.applier.reported_members.clone_from(members);
            actions.push(Action::Report(Report::Members(members.clone())));
        }
        actions.push(Action::MembersChanged);
    }

    pub(crate) fn applied(&mut self, replies: &[Bytes], actions: &mut Vec<Action>) {
        let Some((through, admitted)) = self.applier.outstanding.take() else { return };
        let commands = admitted.iter().filter(|admitted| admitted.is_fresh).count();
        if commands != replies.len() {
            // The replies cannot be matched to the commands.
            let reason = StopReason::WrongReplies { commands, replies: replies.len() };
            actions.push(Action::Stop(reason));
            return;
        }
        self.sessions.settle(&admitted, replies);
        let differs = self.differs(self.raft.id());
        let mut fresh = admitted.iter().filter(|admitted| admitted.is_fresh);
        for (admitted, reply) in fresh.by_ref().zip(replies) {
            if let Some(token) = self.proposals.applied(admitted.session, admitted.sequence) {
                let answer = if differs {
                    Answer::Refused(RequestError::ReplyLost)
                } else {
                    Answer::Applied { position: admitted.position, reply: reply.clone() }
                };
                actions.push(Action::Answer { token, answer });
            }
        }
        self.applied_through(through, actions);
    }

    fn applied_through(&mut self, through: Position, actions: &mut Vec<Action>) {
        self.applier.applied = through;
        self.changes.due |= !self.changes.is_idle();
        self.payloads.mark_applied(through.index);
        self.payloads.evict(through.index.min(self.raft.durable_index()));
        self.serve_reads(actions);
        self.pump(actions);
    }

    /// Answers the commands of this member that were in entries which a snapshot has replaced.
    pub(crate) fn answer_from_sessions(&mut self, actions: &mut Vec<Action>) {
        let Some(session) = self.proposals.session() else { return };
        let position = self.applier.applied;
        if self.sessions.is_open(session) {
            for sequence in self.proposals.unanswered() {
                self.answer_from_table(session, sequence, position, actions);
            }
            self.proposals.requeue_all();
        } else {
            // An entry that the snapshot covers has closed the session, and the record of its
            // applied commands was deleted with it. If the commands were sent again in another
            // session, they could be applied twice.
            let unknown = self.proposals.session_lost();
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
        let answer = match self.sessions.outcome(session, sequence) {
            Outcome::NotApplied => return,
            Outcome::Reply(reply) => Answer::Applied { position, reply },
            Outcome::ReplyLost => Answer::Refused(RequestError::ReplyLost),
        };
        if let Some(token) = self.proposals.applied(session, sequence) {
            actions.push(Action::Answer { token, answer });
        }
    }
}
