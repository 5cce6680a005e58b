//! Runs the log tasks of all members. The thread of the real log and the simulator use the same code.
//!
//! The waiting records of all members share one write and one sync. The other tasks are done between two
//! such writes, in portions, so that a member that reads much delays no commit for long.

use crate::cleaner::Cleaner;
use crate::directory::Slot;
use crate::files::GroupDisk;
use bytes::{Buf, BufMut};
use driftless_node::codec::Entries;
use driftless_node::internal::record_bytes;
use driftless_node::log::internal::{Compaction, Notes, SharedLog};
use driftless_node::log::{
    AcknowledgedState, AppendError, Identity, KnownPeer, Opened, Record, Recovered, Room,
    SnapshotMeta,
};
use driftless_node::raft::{HardState, Index, Membership, NodeId, Position, Term, Ticket};
use driftless_node::{LogDone, LogJob, run_log_jobs};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The approximate maximum size of the records that share one write and one sync.
const WRITE_BYTES_MAX: u64 = 8 << 20;
/// The limits of one portion of the other work.
pub(crate) const PORTION_TASKS: usize = 256;
pub(crate) const PORTION_BYTES: usize = 1 << 20;

/// A task for the log.
#[derive(Debug)]
pub enum LogTask {
    /// Adds a member with this initial membership.
    Create(Slot, Membership),
    /// A job of a member.
    Job(Slot, LogJob),
    /// Removes a member with all of its records. No task of it follows.
    Remove(Slot),
    /// Works on freeing the oldest segment, and reports the members that prevent it.
    Clean,
    /// A reported member cannot take a snapshot. It does not read the entries up to this index.
    Rewrite(Slot, Index),
}

/// The results of one run.
#[derive(Debug, Default)]
pub struct LogReport {
    /// The results for the members.
    pub done: Vec<(Slot, LogDone)>,
    /// The size of the records that do not need claimed space any more.
    pub(crate) settled_bytes: u64,
    pub(crate) room: Room,
    /// Whether [`LogTask::Clean`] has work.
    pub(crate) is_oversized: bool,
    /// After [`LogTask::Clean`]: the members that must release their entries up to an index.
    pub(crate) pins: Option<Vec<(Slot, Index)>>,
    /// A member that can neither take a snapshot nor have its entries written again.
    pub(crate) stuck: Option<Slot>,
    pub(crate) failure: Option<String>,
}

/// When to call [`LogPort::run`] again, unless there are new tasks before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextRun {
    /// There is more work.
    Now,
    /// Tasks wait for disk space.
    Later,
    /// Call [`LogPort::idle`] instead.
    Idle,
}

/// The content of the log at its start.
#[derive(Debug)]
pub struct Stored {
    /// The identity of the data directory.
    pub identity: Identity,
    /// The members, each with the peers that it knows.
    pub members: BTreeMap<Slot, (Recovered, KnownPeers)>,
}

pub(crate) type KnownPeers = BTreeMap<NodeId, KnownPeer>;

/// The log of a host, and the tasks that it has not done yet.
pub struct LogPort {
    log: SharedLog<GroupDisk>,
    /// Records in order, with their tickets.
    records: VecDeque<(Option<Ticket>, Record)>,
    peers: BTreeMap<Slot, KnownPeers>,
    removed: BTreeSet<Slot>,
    others: VecDeque<LogTask>,
    /// How many of `others` came before all waiting records, or before those that found no space.
    due: usize,
    /// After this many records, that many further tasks are due, even if more records wait by then.
    next_due: (usize, usize),
    /// Tasks that found no space.
    postponed: Vec<LogTask>,
    cleaner: Cleaner,
    has_just_written: bool,
    is_full: bool,
    /// Whether the disk was nearly full and the log oversized, in the last report.
    reported: (bool, bool),
}

impl LogPort {
    /// Takes over an open log.
    pub fn new(Opened { log, identity, groups }: Opened<GroupDisk>) -> (Self, Stored) {
        let log = SharedLog { inner: log };
        let member = |recovered: Recovered| {
            let slot = Slot(recovered.group.0);
            let peers = match slot {
                Slot::DIRECTORY => log.inner.known_peers().clone(),
                _ => decode_peers(log.note(recovered.group)),
            };
            (slot, (recovered, peers))
        };
        let members = groups.into_iter().map(member).collect();
        let (records, peers, removed, others, postponed, cleaner) = Default::default();
        let (due, next_due, has_just_written, is_full, reported) = Default::default();
        let port = Self {
            log,
            records,
            peers,
            removed,
            others,
            due,
            next_due,
            postponed,
            cleaner,
            has_just_written,
            is_full,
            reported,
        };
        (port, Stored { identity, members })
    }

    /// Takes `tasks`, and does one write or one portion of the other tasks.
    pub fn run(&mut self, tasks: &mut Vec<LogTask>) -> (LogReport, NextRun) {
        let mut report = LogReport::default();
        for task in std::mem::take(&mut self.postponed).into_iter().rev() {
            self.others.push_front(task);
            self.due += 1;
        }
        tasks.drain(..).for_each(|task| self.add(task, &mut report));
        let writes = self.has_writes() && !(self.has_just_written && self.due > 0);
        self.has_just_written = writes;
        let result = if writes {
            self.write(&mut report)
        } else {
            self.due = if self.has_writes() { self.due } else { self.others.len() };
            self.run_portion(&mut report)
        };
        let next = match () {
            () if result.is_err() => NextRun::Idle,
            () if !self.others.is_empty() || self.has_writes() && !self.is_full => NextRun::Now,
            () if self.has_writes() || !self.postponed.is_empty() => NextRun::Later,
            () => NextRun::Idle,
        };
        (self.complete(report, result), next)
    }

    /// Does a part of the work of an idle log. Returns a report if there is news, and whether there is
    /// more work.
    pub fn idle(&mut self) -> (Option<LogReport>, bool) {
        let more = self.log.inner.idle().and_then(|()| self.log.inner.prepare_spare());
        let (has_more, before) = (matches!(more, Ok(true)), self.reported);
        let report = self.complete(LogReport::default(), more.map(drop));
        ((report.failure.is_some() || self.reported != before).then_some(report), has_more)
    }

    /// The size of the segments that hold records.
    pub fn used_bytes(&self) -> u64 {
        self.log.inner.used_bytes()
    }

    fn complete(&mut self, mut report: LogReport, result: Result<(), AppendError>) -> LogReport {
        let (room, wants_snapshot) = self.log.inner.room_and_wants_snapshot();
        let low_space = room.low_space || report.room.low_space || self.is_full;
        report.room = Room { low_space, ..room };
        report.is_oversized = self.log.is_oversized(low_space || wants_snapshot);
        report.failure = report.failure.or(result.err().map(|error| error.to_string()));
        self.reported = (low_space, report.is_oversized);
        report
    }

    fn add(&mut self, task: LogTask, report: &mut LogReport) {
        match task {
            LogTask::Create(slot, membership) => {
                let record = Record {
                    group: slot.in_log(),
                    hard_state: HardState::default(),
                    truncate_from: None,
                    snapshot: Some(Box::new(SnapshotMeta { last: Position::ZERO, membership })),
                    entries: Entries::NONE,
                };
                self.records.push_back((None, record));
            }
            LogTask::Job(slot, LogJob::Append { ticket, record }) => {
                self.records.push_back((Some(ticket), Record { group: slot.in_log(), ..record }));
            }
            LogTask::Job(slot, LogJob::RememberPeer { peer, known }) if slot != Slot::DIRECTORY => {
                self.remember(slot, peer, known);
            }
            LogTask::Remove(slot) => {
                self.records.retain(|(ticket, record)| {
                    let stays = record.group != slot.in_log();
                    report.settled_bytes +=
                        if stays || ticket.is_none() { 0 } else { record_bytes(record) };
                    stays
                });
                self.peers.remove(&slot);
                self.removed.insert(slot);
            }
            task => self.others.push_back(task),
        }
    }

    /// The directory's node remembers the disks of the other hosts. The other members only add what
    /// their peers have acknowledged.
    fn remember(&mut self, slot: Slot, peer: NodeId, known: KnownPeer) {
        let stored = || decode_peers(self.log.note(slot.in_log()));
        let mut peers = self.peers.get(&slot).cloned().unwrap_or_else(stored);
        let before = peers.remove(&peer).unwrap_or_default();
        if known.acknowledged != before.acknowledged {
            peers.extend(
                (known.acknowledged != AcknowledgedState::default()).then_some((peer, known)),
            );
            self.peers.insert(slot, peers);
        }
    }

    fn has_writes(&self) -> bool {
        !self.records.is_empty() || !self.peers.is_empty() || !self.removed.is_empty()
    }

    fn write(&mut self, report: &mut LogReport) -> Result<(), AppendError> {
        let mut bytes = 0;
        let fits = |(_, record): &&(_, Record)| {
            let fits = bytes < WRITE_BYTES_MAX;
            bytes += record_bytes(record);
            fits
        };
        let count = self.records.iter().take_while(fits).count();
        if self.next_due.0 == 0 {
            self.next_due = (self.records.len(), self.others.len() - self.due);
        }
        let batch: Vec<_> = self.records.drain(..count).collect();
        let unwritten = self.write_batch(batch, self.can_write_notes(), report)?;
        self.is_full = unwritten.is_some();
        if let Some(mut waiting) = unwritten {
            waiting.extend(self.records.drain(..));
            self.write_what_fits(waiting, report)?;
        }
        self.next_due.0 = self.next_due.0.saturating_sub(count);
        if self.is_full || self.records.is_empty() {
            (self.due, self.next_due) = (self.others.len(), (0, 0));
        } else if self.next_due.0 == 0 {
            self.due += self.next_due.1;
        }
        Ok(())
    }

    /// A note must not precede the record that creates its member.
    fn can_write_notes(&self) -> bool {
        self.records.iter().all(|(ticket, _)| ticket.is_some())
    }

    /// Writes all of `batch`, or returns it because the disk is full.
    #[expect(clippy::type_complexity, reason = "it returns its argument")]
    fn write_batch(
        &mut self,
        batch: Vec<(Option<Ticket>, Record)>,
        with_notes: bool,
        report: &mut LogReport,
    ) -> Result<Option<Vec<(Option<Ticket>, Record)>>, AppendError> {
        let mut notes = Notes::default();
        if with_notes {
            self.peers.iter().for_each(|(slot, it)| notes.set(slot.in_log(), &encode_peers(it)));
            self.removed.iter().for_each(|slot| notes.remove(slot.in_log()));
        }
        let (tickets, records): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        match self.log.append(&records, &notes) {
            Err(AppendError::Full { .. }) => {
                return Ok(Some(tickets.into_iter().zip(records).collect()));
            }
            written => written?,
        }
        if with_notes {
            self.peers.clear();
            self.removed.clear();
        }
        for (ticket, record) in tickets.into_iter().zip(&records) {
            let Some(ticket) = ticket else { continue };
            let bytes = record_bytes(record);
            report.settled_bytes += bytes;
            self.cleaner.written_bytes += bytes;
            let done = (Slot(record.group.0), LogDone::Appended { ticket, room: Room::default() });
            match report.done.last_mut() {
                Some(last) if last.0 == done.0 => *last = done,
                _ => report.done.push(done),
            }
        }
        Ok(None)
    }

    /// Writes the records without payloads, for which the log has a reserve, and then the others one by
    /// one. The records of each member stay in order.
    fn write_what_fits(
        &mut self,
        waiting: Vec<(Option<Ticket>, Record)>,
        report: &mut LogReport,
    ) -> Result<(), AppendError> {
        let mut with_payloads = BTreeSet::new();
        let (empty, mut rest): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|(_, record)| {
            with_payloads.extend((record.entries.payload_bytes() > 0).then_some(record.group));
            !with_payloads.contains(&record.group)
        });
        if let Some(mut unwritten) = self.write_batch(empty, false, report)? {
            unwritten.append(&mut rest);
            rest = unwritten;
        }
        let mut blocked = BTreeSet::new();
        for next in rest {
            let (group, next) = (next.1.group, vec![next]);
            let is_blocked = blocked.contains(&group);
            let unwritten =
                if is_blocked { Some(next) } else { self.write_batch(next, false, report)? };
            blocked.extend(unwritten.is_some().then_some(group));
            self.records.extend(unwritten.into_iter().flatten());
        }
        if self.can_write_notes() {
            self.write_batch(Vec::new(), true, report)?;
        }
        self.is_full = self.has_writes();
        Ok(())
    }

    fn run_portion(&mut self, report: &mut LogReport) -> Result<(), AppendError> {
        let (mut compactions, mut bytes, mut cleans) = (Vec::new(), 0, false);
        for _ in 0..self.due.min(PORTION_TASKS) {
            let Some(task) = self.others.pop_front() else { break };
            self.due -= 1;
            match task {
                LogTask::Clean => cleans = true,
                LogTask::Rewrite(slot, released) => {
                    self.log.release(slot.in_log(), released);
                    self.cleaner.without_snapshot.insert(slot);
                }
                LogTask::Job(slot, LogJob::Compact { snapshot, through }) => {
                    let exists = self.log.inner.span(slot.in_log()).is_some();
                    compactions.extend(exists.then_some((slot, snapshot, through)));
                }
                LogTask::Job(slot, job) => bytes += self.run_job(slot, job, report),
                LogTask::Create(..) | LogTask::Remove(_) => unreachable!("they are writes"),
            }
            if bytes > PORTION_BYTES {
                break;
            }
        }
        self.compact(compactions, report)?;
        if cleans {
            self.cleaner.run(&mut self.log, report)?;
            self.others.extend(report.pins.is_none().then_some(LogTask::Clean));
        }
        Ok(())
    }

    /// Returns the size of the entries that the job has read.
    fn run_job(&mut self, slot: Slot, job: LogJob, report: &mut LogReport) -> usize {
        let (mut jobs, mut results, mut bytes) = (VecDeque::from([job]), Vec::new(), 0);
        run_log_jobs(&mut self.log.inner, slot.in_log(), &mut jobs, &mut results);
        self.postponed.extend(jobs.into_iter().map(|job| LogTask::Job(slot, job)));
        for done in results {
            match &done {
                LogDone::Failed(why) => report.failure = Some(why.clone()),
                LogDone::Room(room) => report.room.low_space |= room.low_space,
                LogDone::Read { entries: Ok(entries), .. } => {
                    bytes += entries.iter().map(|entry| entry.payload.len()).sum::<usize>();
                }
                // An earlier job for this peer is outdated.
                LogDone::PeerRemembered { peer: done, .. } => self.postponed.retain(|task| {
                    !matches!(task, LogTask::Job(_, LogJob::RememberPeer { peer, .. }) if peer == done)
                }),
                _ => {}
            }
            report.done.push((slot, done));
        }
        bytes
    }

    fn compact(
        &mut self,
        all: Vec<(Slot, SnapshotMeta, Position)>,
        report: &mut LogReport,
    ) -> Result<(), AppendError> {
        if all.is_empty() {
            return Ok(());
        }
        let of_log = |(slot, snapshot, through): &(Slot, SnapshotMeta, Position)| Compaction {
            group: slot.in_log(),
            snapshot: snapshot.clone(),
            through: *through,
        };
        match self.log.compact(&all.iter().map(of_log).collect::<Vec<_>>()) {
            Ok(()) => report.done.extend(
                all.iter().map(|(slot, it, _)| (*slot, LogDone::Compacted { snapshot: it.last })),
            ),
            Err(AppendError::Full { .. }) => {
                let again = |(slot, snapshot, through)| {
                    LogTask::Job(slot, LogJob::Compact { snapshot, through })
                };
                self.postponed.extend(all.into_iter().map(again));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn encode_peers(peers: &KnownPeers) -> Vec<u8> {
    let mut out = Vec::new();
    for (id, &KnownPeer { incarnation, boots, nonce, boot_digest, acknowledged }) in peers {
        let AcknowledgedState { term, stored, committed } = acknowledged;
        let words = [id.0, incarnation, boots, nonce, boot_digest, term.0, stored.0, committed.0];
        for word in words {
            out.put_u64_le(word);
        }
    }
    out
}

fn decode_peers(note: &[u8]) -> KnownPeers {
    let peer = |mut row: &[u8]| {
        let [id, incarnation, boots, nonce, boot_digest, term, stored, committed] =
            std::array::from_fn(|_| row.get_u64_le());
        let (term, stored, committed) = (Term(term), Index(stored), Index(committed));
        let acknowledged = AcknowledgedState { term, stored, committed };
        (NodeId(id), KnownPeer { incarnation, boots, nonce, boot_digest, acknowledged })
    };
    note.chunks_exact(64).map(peer).collect()
}
