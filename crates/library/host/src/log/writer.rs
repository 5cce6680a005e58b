//! Makes the waiting records of all members durable, with one write and one sync.
//!
//! - A *record* has the term, the vote and the new entries of one member.
//! - A *ticket* is the number that a node gives to its record. Reporting the ticket tells the node that
//!   the record is durable.
//! - A *note* stores the known peers of a member, or removes the member from the log.

use super::peers::{KnownPeers, decode_peers, encode_peers};
use super::task::{LogReport, MemberResult};
use crate::files::GroupDisk;
use crate::metadata::Slot;
use driftless_node::codec::Entries;
use driftless_node::log::{
    AcknowledgedState, AppendError, KnownPeer, Notes, Record, Room, SharedLog, SnapshotMeta,
};
use driftless_node::raft::{HardState, Membership, NodeId, Position, Ticket};
use driftless_node::{LogDone, record_bytes};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The approximate maximum size of the records that share one write and one sync.
const WRITE_BYTES_MAX: u64 = 8 << 20;

/// The records and notes that wait for a write.
///
/// # Invariants
///
/// - The records of one member are written in the order of their arrival.
/// - A ticket is reported only after its record is synced.
/// - No note is written before the record that creates its member.
/// - The size of each record with a ticket is reported once, in [`LogReport::settled_bytes`].
#[derive(Default)]
pub(super) struct Writer {
    records: VecDeque<WaitingRecord>,
    /// The members whose known peers have changed. Each needs a note.
    changed_peers: BTreeMap<Slot, KnownPeers>,
    /// The members to remove from the log. Each needs a note.
    removed: BTreeSet<Slot>,
    /// Whether the last write has left something for which the disk had no space.
    is_full: bool,
    /// The size of the records since [`Writer::take_written_bytes`].
    written_bytes: u64,
}

struct WaitingRecord {
    /// `None` for the record that creates a member, because no node waits for it.
    ticket: Option<Ticket>,
    record: Record,
}

/// Whether a write includes the waiting notes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WithNotes {
    Yes,
    No,
}

/// A batch is written completely, or not at all.
enum Attempt {
    Durable,
    DiskFull { unwritten: Vec<WaitingRecord> },
}

impl Writer {
    pub(super) fn create(&mut self, slot: Slot, membership: Membership) {
        self.records
            .push_back(WaitingRecord { ticket: None, record: first_record(slot, membership) });
    }

    /// Queues a record of a node. The node names its group, but the log stores it under its slot.
    pub(super) fn append(&mut self, slot: Slot, ticket: Ticket, mut record: Record) {
        record.group = slot.in_log();
        self.records.push_back(WaitingRecord { ticket: Some(ticket), record });
    }

    /// Queues the removal of a member, and drops its waiting records.
    pub(super) fn remove(&mut self, slot: Slot, report: &mut LogReport) {
        for WaitingRecord { ticket, record } in &self.records {
            if record.group == slot.in_log() && ticket.is_some() {
                report.settled_bytes += record_bytes(record);
            }
        }
        self.records.retain(|waiting| waiting.record.group != slot.in_log());
        self.changed_peers.remove(&slot);
        self.removed.insert(slot);
    }

    /// Queues a note if the state that `peer` has acknowledged has changed. The other facts in `known`
    /// describe the disk of the peer's host, which the metadata group's node remembers for all members.
    pub(super) fn remember_peer(
        &mut self,
        log: &SharedLog<GroupDisk>,
        slot: Slot,
        peer: NodeId,
        known: KnownPeer,
    ) {
        assert_ne!(slot, Slot::METADATA, "the metadata group's peers are in a file");
        let mut peers = match self.changed_peers.get(&slot) {
            Some(unwritten) => unwritten.clone(),
            None => decode_peers(log.note(slot.in_log())),
        };
        let before = peers.remove(&peer).unwrap_or_default();
        if known.acknowledged == before.acknowledged {
            return;
        }
        if known.acknowledged != AcknowledgedState::default() {
            peers.insert(peer, known);
        }
        self.changed_peers.insert(slot, peers);
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.records.is_empty() || !self.changed_peers.is_empty() || !self.removed.is_empty()
    }

    pub(super) fn waiting_records(&self) -> usize {
        self.records.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// The size of the records that the members have written since the previous call.
    pub(super) fn take_written_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.written_bytes)
    }

    /// Writes and syncs the oldest records, and reports their tickets.
    pub(super) fn write(
        &mut self,
        log: &mut SharedLog<GroupDisk>,
        report: &mut LogReport,
    ) -> Result<(), AppendError> {
        assert!(self.has_writes(), "there is nothing to write");
        let batch = self.take_batch();
        let with_notes = if self.has_waiting_creation() { WithNotes::No } else { WithNotes::Yes };
        match self.write_batch(log, batch, with_notes, report)? {
            Attempt::Durable => self.is_full = false,
            Attempt::DiskFull { mut unwritten } => {
                unwritten.extend(self.records.drain(..));
                self.write_what_fits(log, unwritten, report)?;
                self.is_full = self.has_writes();
            }
        }
        Ok(())
    }

    fn take_batch(&mut self) -> Vec<WaitingRecord> {
        let mut count = 0;
        let mut bytes = 0;
        while count < self.records.len() && bytes < WRITE_BYTES_MAX {
            bytes += record_bytes(&self.records[count].record);
            count += 1;
        }
        self.records.drain(..count).collect()
    }

    /// Whether a waiting record creates a member. All notes wait for that record, because a note
    /// may belong to the new member.
    fn has_waiting_creation(&self) -> bool {
        self.records.iter().any(|waiting| waiting.ticket.is_none())
    }

    fn write_batch(
        &mut self,
        log: &mut SharedLog<GroupDisk>,
        batch: Vec<WaitingRecord>,
        with_notes: WithNotes,
        report: &mut LogReport,
    ) -> Result<Attempt, AppendError> {
        let notes = match with_notes {
            WithNotes::Yes => self.notes(),
            WithNotes::No => Notes::default(),
        };
        let tickets: Vec<Option<Ticket>> = batch.iter().map(|waiting| waiting.ticket).collect();
        let records: Vec<Record> = batch.into_iter().map(|waiting| waiting.record).collect();
        // This call writes and syncs. If it succeeds, the records are durable.
        let result = log.append(&records, &notes);

        let batch = std::iter::zip(tickets, records)
            .map(|(ticket, record)| WaitingRecord { ticket, record });
        match result {
            Ok(()) => {}
            Err(AppendError::Full { .. }) => {
                return Ok(Attempt::DiskFull { unwritten: batch.collect() });
            }
            Err(error) => return Err(error),
        }
        if with_notes == WithNotes::Yes {
            self.changed_peers.clear();
            self.removed.clear();
        }
        for written in batch {
            self.acknowledge(&written, report);
        }
        Ok(Attempt::Durable)
    }

    fn notes(&self) -> Notes {
        let mut notes = Notes::default();
        for (slot, peers) in &self.changed_peers {
            notes.set(slot.in_log(), &encode_peers(peers));
        }
        for slot in &self.removed {
            notes.remove(slot.in_log());
        }
        notes
    }

    fn acknowledge(&mut self, written: &WaitingRecord, report: &mut LogReport) {
        let Some(ticket) = written.ticket else { return };
        let bytes = record_bytes(&written.record);
        report.settled_bytes += bytes;
        self.written_bytes += bytes;

        let slot = Slot::from_log(written.record.group);
        // `Member::on_log_done` fills in `room`, because more records may be on their way to this thread.
        let done = LogDone::Appended { ticket, room: Room::default() };
        // A ticket also acknowledges the earlier records of its member, so it replaces their ticket.
        if report.done.last().is_some_and(|previous| previous.slot == slot) {
            report.done.pop();
        }
        report.done.push(MemberResult { slot, done });
    }

    /// Writes as much of `waiting` as a nearly full disk takes, and queues the rest again. The entries of
    /// one group must not keep another group from voting.
    fn write_what_fits(
        &mut self,
        log: &mut SharedLog<GroupDisk>,
        waiting: Vec<WaitingRecord>,
        report: &mut LogReport,
    ) -> Result<(), AppendError> {
        assert!(self.records.is_empty(), "older records would be queued behind newer records");

        // The log has a reserve for records without payloads. They go first, unless they would overtake
        // a record of their own member.
        let mut for_reserve = Vec::new();
        let mut rest = Vec::new();
        let mut with_payloads = BTreeSet::new();
        for next in waiting {
            if next.record.entries.payload_bytes() > 0 {
                with_payloads.insert(next.record.group);
            }
            if with_payloads.contains(&next.record.group) {
                rest.push(next);
            } else {
                for_reserve.push(next);
            }
        }
        let attempt = self.write_batch(log, for_reserve, WithNotes::No, report)?;
        if let Attempt::DiskFull { mut unwritten } = attempt {
            unwritten.append(&mut rest);
            rest = unwritten;
        }

        // The other records are tried one at a time. A record that does not fit blocks only its member.
        let mut blocked = BTreeSet::new();
        for next in rest {
            let group = next.record.group;
            if blocked.contains(&group) {
                self.records.push_back(next);
                continue;
            }
            let attempt = self.write_batch(log, vec![next], WithNotes::No, report)?;
            if let Attempt::DiskFull { unwritten } = attempt {
                blocked.insert(group);
                self.records.extend(unwritten);
            }
        }

        if !self.has_waiting_creation() {
            // Notes that do not fit keep waiting.
            self.write_batch(log, Vec::new(), WithNotes::Yes, report)?;
        }
        Ok(())
    }
}

/// The record that creates a member: position zero, with its initial membership.
pub(crate) fn first_record(slot: Slot, membership: Membership) -> Record {
    Record {
        group: slot.in_log(),
        hard_state: HardState::default(),
        truncate_from: None,
        snapshot: Some(Box::new(SnapshotMeta { last: Position::ZERO, membership })),
        entries: Entries::NONE,
    }
}
