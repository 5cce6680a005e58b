//! The progress of applying entries, and the node's own part of the replicated state: the client
//! sessions and the members.

pub(crate) mod answers;
pub(crate) mod applied_members;
mod batch_ticks;
pub(crate) mod handlers;
pub(crate) mod history;
pub(crate) mod job;
pub(crate) mod migration_entry;
pub(crate) mod owner;
pub(crate) mod portable;
pub(crate) mod replay;
pub(crate) mod restored_state;
pub(crate) mod sessions;
pub(crate) mod sidecar;
pub(crate) mod tally;

use crate::apply::applied_members::AppliedMembers;
use crate::apply::batch_ticks::BatchTicks;
use crate::apply::history::{History, OutcomeEntry, Restart};
use crate::apply::job::{ApplyJob, BatchEntries, PendingSidecar};
use crate::apply::migration_entry::migration_in;
use crate::apply::sessions::{Admission, AdmittedCommand, Sessions};
use crate::apply::tally::ComparisonEntry;
use crate::envelope::{Envelope, OpenSession, SessionId};
use crate::port::StopReason;
use crate::storage::cache::entry_cost;
use crate::timekeeper::tick_in;
use bytes::Bytes;
use driftless_codec::{Entry, EntryKind, Founders, PeerAddress, Version, Versions};
use driftless_log::SnapshotMeta;
use driftless_machine::BatchContext;
use driftless_raft::{Index, Membership, NodeId, Position};
use std::sync::Arc;
use std::vec::IntoIter;

/// The progress of applying entries.
#[derive(Debug)]
pub(crate) struct Applier {
    /// The last applied entry.
    applied: Position,
    /// The last entry that may be applied, according to the Raft algorithm.
    target: Index,
    /// The batch that the state machine is applying.
    outstanding: Option<Outstanding>,
    /// The ticks of the last prepared batch.
    pub(crate) ticks: BatchTicks,
    /// Whether entries are being read back from the log.
    reading: bool,
    /// The last reported membership.
    reported_members: Membership,
    /// Entries that were read from the log and follow the last batch. A batch may be short, and
    /// reading the same entries again for every batch would take quadratic time.
    read_ahead: IntoIter<Entry>,
    /// These two are shared with the thread that applies a batch, during which they do not change.
    sessions: Arc<Sessions>,
    members: Arc<AppliedMembers>,
    /// The text for the sidecars of batches: see `owner.rs`.
    pub(crate) owner: Option<Arc<str>>,
    /// The version of the state machine, if the members compare its outcomes.
    pub(crate) program: Option<u32>,
    /// Whether the prepared batch discards the unconfirmed outcomes before it.
    discards_outcomes: bool,
    /// The attempt at a migration with which the prepared batch begins.
    migration: Option<Bytes>,
}

/// The part of a batch that has no replies yet.
#[derive(Debug)]
struct Outstanding {
    through: Position,
    admitted: Vec<AdmittedCommand>,
    commands: Vec<Bytes>,
}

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
    pub(crate) changes_members: bool,
    /// Whether there is a step of a comparison among the entries.
    pub(crate) has_comparison: bool,
    /// The first entry, if it is about the outcomes.
    pub(crate) outcome_entry: Option<OutcomeEntry>,
    /// The first entry that arrived without its data. Only witnesses may receive such entries.
    pub(crate) placeholder: Option<Position>,
}

impl Applier {
    pub(crate) fn new(applied: Position, sessions: Sessions, members: AppliedMembers) -> Self {
        Self {
            applied,
            reported_members: members.membership().clone(),
            sessions: sessions.into(),
            members: members.into(),
            owner: None,
            program: None,
            discards_outcomes: false,
            migration: None,
            target: applied.index,
            outstanding: None,
            ticks: BatchTicks::default(),
            reading: false,
            read_ahead: IntoIter::default(),
        }
    }

    /// The last applied entry.
    pub(crate) fn applied(&self) -> Position {
        self.applied
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    pub(crate) fn members(&self) -> &AppliedMembers {
        &self.members
    }

    /// The sessions and the members, for a snapshot.
    pub(crate) fn sidecar(&self) -> Bytes {
        sidecar::encode(&self.sessions, &self.members)
    }

    /// Whether the state machine is applying a batch.
    pub(crate) fn is_busy(&self) -> bool {
        self.outstanding.is_some()
    }

    /// Whether the current batch begins with a migration.
    pub(crate) fn is_migrating(&self) -> bool {
        self.is_busy() && self.migration.is_some()
    }

    /// Whether the prepared batch, which has these commands, has any input for the state machine.
    pub(crate) fn changes_state(&self, commands: &[Bytes]) -> bool {
        !commands.is_empty() || !self.ticks.is_empty() || self.migration.is_some()
    }

    /// The entries of the current batch.
    pub(crate) fn batch_entries(&self) -> BatchEntries {
        let admitted = self.outstanding.as_ref().map_or(&[][..], |it| &it.admitted);
        BatchEntries::new(self.applied.index.next(), admitted, self.ticks.later_entries())
    }

    /// Whether the outcomes of the current batch are hashed.
    pub(crate) fn hashes_outcomes(&self) -> bool {
        self.program.is_some() && self.members.agreed().protocol >= Version::RELEASE_0_3
    }

    pub(crate) fn history(&self) -> &History {
        &self.members.history
    }

    pub(crate) fn history_mut(&mut self) -> &mut History {
        &mut Arc::make_mut(&mut self.members).history
    }

    /// The Raft algorithm allows to apply the entries up to `last`.
    pub(crate) fn allow(&mut self, last: Index) {
        self.target = self.target.max(last);
    }

    /// The last entry that may be applied.
    pub(crate) fn last_allowed(&self) -> Index {
        self.target
    }

    /// The first and last index to apply next; `None` if there is nothing to apply or applying must
    /// wait.
    pub(crate) fn next(&self) -> Option<(Index, Index)> {
        let waits = self.outstanding.is_some() || self.reading || self.target <= self.applied.index;
        if waits { None } else { Some((self.applied.index.next(), self.target)) }
    }

    /// The last entry that is applied or being applied.
    pub(crate) fn last_begun(&self) -> Index {
        self.outstanding.as_ref().map_or(self.applied.index, |it| it.through.index)
    }

    /// The first and last index of the entries after the current batch, unless they were read ahead.
    pub(crate) fn after_batch(&self) -> Option<(Index, Index)> {
        let is_needed = self.is_busy() && self.read_ahead.as_slice().is_empty();
        is_needed.then(|| (self.last_begun().next(), self.target))
    }

    /// Entries are being read back from the log.
    pub(crate) fn begin_reading(&mut self) {
        self.reading = true;
    }

    /// The read of the entries from `first` on is done. Returns whether they can still be used.
    pub(crate) fn end_reading(&mut self, first: Index) -> bool {
        self.reading = false;
        self.last_begun().next() == first
    }

    /// Keeps entries that were read from the log for the next batch.
    pub(crate) fn keep_read_ahead(&mut self, entries: IntoIter<Entry>) {
        self.read_ahead = entries;
    }

    /// See [`AppliedMembers::add_source`].
    pub(crate) fn add_source(&mut self, me: NodeId, last: Index) {
        Arc::make_mut(&mut self.members).add_source(me, last);
    }

    /// The state machine begins a batch that ends at `through`.
    pub(crate) fn begin_batch(
        &mut self,
        through: Position,
        admitted: Vec<AdmittedCommand>,
        commands: Vec<Bytes>,
    ) {
        assert!(self.outstanding.is_none(), "the state machine applies one batch at a time");
        assert!(through.index > self.applied.index, "a batch has an entry that is not applied");
        let fresh = admitted.iter().filter(|it| it.is_fresh).count();
        assert_eq!(fresh, commands.len(), "each reply will belong to one admitted command");

        self.outstanding = Some(Outstanding { through, admitted, commands });
    }

    /// The commands of the current batch that are not applied yet. The callers at this member use `own_session`.
    pub(crate) fn job(
        &self,
        own_session: Option<SessionId>,
        reply_bytes_max: usize,
    ) -> Option<Box<ApplyJob>> {
        let Outstanding { through, admitted, commands } = self.outstanding.as_ref()?;

        let fresh = admitted.iter().filter(|it| it.is_fresh).enumerate();
        let awaited = fresh.filter(|(_, it)| Some(it.session) == own_session);
        let agreed = self.members.agreed();
        let context = BatchContext {
            version: agreed.machine,
            tick: self.ticks.first(),
            protocol: agreed.protocol.0,
            later_ticks: self.ticks.later(),
            reply_bytes_max,
            awaited: Some(awaited.map(|(number, _)| number).collect()),
            discards_outcomes: self.discards_outcomes,
            migration: self.migration.clone(),
        };

        let sidecar = PendingSidecar {
            sessions: self.sessions.clone(),
            admitted: admitted.clone(),
            members: self.members.clone(),
            owner: self.owner.clone(),
            first: self.applied.index.next(),
            later_ticks: self.ticks.later_entries().collect(),
            hashes_outcomes: self.hashes_outcomes(),
        };
        Some(Box::new(ApplyJob { through: *through, commands: commands.clone(), context, sidecar }))
    }

    /// The state machine has returned `replies`, for all commands or until they had `bytes_max`. Stores
    /// them in the sessions, and returns the last entry of the batch and the commands of these replies.
    pub(crate) fn settle(
        &mut self,
        replies: &[Bytes],
        bytes_max: usize,
    ) -> Result<Option<(Position, Vec<AdmittedCommand>)>, StopReason> {
        let Some(Outstanding { through, mut admitted, mut commands }) = self.outstanding.take()
        else {
            return Ok(None);
        };

        self.migration = None;

        // Only the limit of the replies may end a batch early. Its rest then becomes the outstanding batch.
        if commands.len() != replies.len() {
            let is_at_limit = replies.iter().map(Bytes::len).sum::<usize>() >= bytes_max;
            let mut fresh = admitted.iter().enumerate().filter(|(_, it)| it.is_fresh);
            let Some((next, _)) = fresh.nth(replies.len()).filter(|_| is_at_limit) else {
                // The replies cannot be matched to the commands.
                let (commands, replies) = (commands.len(), replies.len());
                return Err(StopReason::WrongReplies { commands, replies });
            };
            self.begin_batch(through, admitted.split_off(next), commands.split_off(replies.len()));
            self.ticks.skip(replies.len());
            self.discards_outcomes = false;
        }

        Arc::make_mut(&mut self.sessions).settle(&admitted, replies);
        Ok(Some((through, admitted)))
    }

    /// The entries up to `last` are applied.
    pub(crate) fn advance_to(&mut self, last: Position) {
        assert!(last.index > self.applied.index, "no entry is applied twice");
        self.applied = last;
    }

    /// The membership, if it has changed since the last call.
    pub(crate) fn take_changed_membership(&mut self) -> Option<Membership> {
        let membership = self.members.membership();
        (self.reported_members != *membership).then(|| {
            self.reported_members.clone_from(membership);
            membership.clone()
        })
    }

    /// A snapshot has replaced the log of a witness, which receives only its membership.
    pub(crate) fn restored_as_witness(&mut self, meta: &SnapshotMeta) {
        Arc::make_mut(&mut self.members).jump_to(meta.membership.clone());
        // A batch from before this member knew its role may still run. Its end must not take `applied` back.
        self.outstanding = None;
        self.applied = meta.last;
        self.allow(meta.last.index);
    }

    /// A snapshot up to `last` has replaced the state.
    pub(crate) fn restored(&mut self, last: Position, sessions: Sessions, members: AppliedMembers) {
        (self.applied, self.sessions, self.members) = (last, sessions.into(), members.into());
        self.allow(last.index);
    }

    /// Takes the entries that were read ahead, if they begin with entry `first`.
    pub(crate) fn take_read_ahead(&mut self, first: Index) -> Option<IntoIter<Entry>> {
        let entries = std::mem::take(&mut self.read_ahead);
        let is_next = entries.as_slice().first().is_some_and(|entry| entry.position.index == first);
        is_next.then_some(entries)
    }

    /// Prepares a batch from `entries`, which follow the last applied entry, and checks their
    /// commands against the client sessions. `count` is the number of entries. The callers
    /// at this member use `own_session`.
    pub(crate) fn prepare<'a>(
        &mut self,
        entries: impl Iterator<Item = &'a Entry>,
        count: usize,
        own_session: Option<SessionId>,
    ) -> Prepared {
        let (sessions, applied_members) =
            (Arc::make_mut(&mut self.sessions), Arc::make_mut(&mut self.members));
        let mut prepared = Prepared {
            through: self.applied,
            commands: Vec::with_capacity(count),
            admitted: Vec::with_capacity(count),
            ..Prepared::default()
        };
        let mut has_own_command = false;
        for entry in entries {
            let tick = tick_in(entry);
            if prepared.entries == 0 {
                self.ticks.begin(tick);
                prepared.outcome_entry = OutcomeEntry::of(entry);
                self.migration = migration_in(entry);
            } else if let Some(tick) = tick {
                // A caller does not wait for commands that have arrived later than its own.
                if has_own_command || !self.ticks.has_room() {
                    break;
                }
                self.ticks.add(tick, entry.position.index, prepared.commands.len());
            } else if begins_batch(entry) {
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
                    prepared.has_comparison = true;
                    // The state is frozen right after this entry.
                    if applied_members.tally().at == entry.position.index {
                        break;
                    }
                }
                EntryKind::Placeholder => {
                    prepared.placeholder = prepared.placeholder.or(Some(entry.position));
                }
                EntryKind::Membership | EntryKind::Versions => {
                    prepared.changes_members |= apply_member_entry(entry, applied_members);
                    if ends_sessions(applied_members) {
                        sessions.close_removed(applied_members.removed());
                    }
                }
                EntryKind::PeerAddress | EntryKind::Founders => {
                    prepared.changes_members |= apply_member_entry(entry, applied_members);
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
                    has_own_command |= Some(envelope.session) == own_session;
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
        self.prepare_history(&prepared);
        prepared
    }

    /// Applies the first entry of a batch if that is about the outcomes, and notes the program that applies the others.
    fn prepare_history(&mut self, prepared: &Prepared) {
        let entry = prepared.outcome_entry;
        self.discards_outcomes =
            matches!(entry, Some(OutcomeEntry::Restart(Restart { discards: true, .. })));
        if self.discards_outcomes {
            Arc::make_mut(&mut self.sessions).discard_replies();
        }

        let program = self.program;
        if let Some(entry) = entry {
            let index = self.applied.index.next();
            self.history_mut().apply(index, entry, program);
        }
        if self.changes_state(&prepared.commands)
            && self.members.agreed().protocol >= Version::RELEASE_0_3
        {
            self.history_mut().use_program(program);
        }
    }
}

/// An entry that opens or ends sessions must begin a batch: see `sessions.rs`. So must an agreement on versions or a migration,
/// because the state machine uses one version for all commands of a batch. An entry about the outcomes needs all earlier ones.
fn begins_batch(entry: &Entry) -> bool {
    matches!(entry.kind, EntryKind::Session | EntryKind::Membership | EntryKind::Versions)
        || OutcomeEntry::of(entry).is_some()
        || migration_in(entry).is_some()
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
