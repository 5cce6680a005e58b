//! The commands of the lessor: when the next one is due, what it contains, and what its result changes.

use super::{Content, InFlight, Lessor, Managed, Record, STALL_MS};
use crate::lease::command::{Checkpoint, Expire, GrantId};
use std::collections::BTreeMap;

/// Expiries are collected for this time, and recorded with one command.
const RECORD_INTERVAL_MS: u64 = 1_000;
/// While expiries are recorded, the lease clock is replicated at least this often. A new leader continues
/// from the last value, so a recorded lease gains at most this time by an election.
const CLOCK_INTERVAL_MS: u64 = 4_000;
/// The time between two checkpoints under load. Renewals that need one share it.
pub(super) const CHECKPOINT_INTERVAL_MS: u64 = 100;
/// After this time without renewals that need a checkpoint, the next ones do not wait for each other.
pub(super) const CHECKPOINT_CREDIT_MS: u64 = 500;
/// The minimum time between two checkpoints, because the lease clock must advance. It is sufficient if
/// more renewals wait than a checkpoint can contain.
const CHECKPOINT_PAUSE_MS: u64 = 1;

/// The limits of a command, so that each delays other requests by less than a millisecond.
const RECORDS_MAX: usize = 2_000;
pub(super) const EXPIRED_MAX: usize = 500;
const KEYS_MAX: u64 = 500;

/// The time between two commands that end leases, so that other requests are executed in between. At this
/// rate, 100,000 leases or keys take less than half a second, however long the disks take for one command.
pub(super) const EXPIRE_INTERVAL_MS: u64 = 2;
/// If the lessor is called late, it makes up for this time.
pub(super) const EXPIRE_CREDIT_MS: u64 = 4;
/// The bounds of [`Lessor::in_flight_max`].
pub(super) const IN_FLIGHT_RANGE: (usize, usize) = (4, 32);
/// If a command takes twice as long as the fastest one and this time, the members are busy.
const QUEUEING_MS: u64 = 5;

impl Lessor {
    /// When the next command is due. After a stall, the results of the earlier ones must be known first.
    pub(super) fn next_command_ms(&self) -> u64 {
        let oldest = self.in_flight.values().next();
        if oldest.is_some_and(|oldest| self.called_at_ms > oldest.proposed_at_ms + STALL_MS) {
            return u64::MAX;
        }
        self.next_checkpoint_ms().min(self.next_expire_ms()).max(self.retry_at_ms)
    }

    pub(super) fn next_checkpoint_ms(&self) -> u64 {
        let is_checkpoint = |command: &InFlight| matches!(command.content, Content::Checkpoint(_));
        if self.in_flight.values().any(is_checkpoint) {
            return u64::MAX;
        }
        let at_ms = self.checkpoint_at_ms;
        let next_ms = if self.to_release.len() >= RECORDS_MAX {
            0
        } else if !self.to_release.is_empty() {
            self.release_pace.next_ms()
        } else if self.to_record.len() >= RECORDS_MAX {
            at_ms + CHECKPOINT_INTERVAL_MS
        } else if !self.to_record.is_empty() {
            at_ms + RECORD_INTERVAL_MS
        } else if let Some(since_ms) = self.failing_since_ms {
            // Only a command that is applied starts the lease clock again.
            since_ms + STALL_MS
        } else if self.recorded > 0 {
            // More often at first, so that leases also end if no leader stays for long.
            at_ms + (at_ms - self.began_at_ms).clamp(RECORD_INTERVAL_MS, CLOCK_INTERVAL_MS)
        } else {
            u64::MAX
        };
        next_ms.max(at_ms + CHECKPOINT_PAUSE_MS)
    }

    fn next_expire_ms(&self) -> u64 {
        if self.due.is_empty() || self.in_flight.len() >= self.in_flight_max {
            return u64::MAX;
        }
        self.expire_pace.next_ms()
    }

    /// Checkpoints have increasing clocks, so that one that arrives late cannot undo another.
    pub(super) fn checkpoint(&mut self, now_ms: u64) -> Checkpoint {
        let clock_ms = self.clock_ms.max(self.checkpoint_clock_ms + 1);
        self.checkpoint_at_ms = now_ms;
        self.checkpoint_clock_ms = clock_ms;
        if !self.to_release.is_empty() {
            self.release_pace.advance(now_ms);
        }
        let mut records = Vec::new();
        while records.len() < RECORDS_MAX
            && let Some(id) = self.to_release.pop_first()
        {
            if let Some(lease) = self.leases.get(&id)
                && lease.record == Record::Removing
            {
                records.push((lease.grant(id), None));
            }
        }
        while records.len() < RECORDS_MAX
            && let Some(id) = self.to_record.pop_first()
        {
            let Some(lease) = self.leases.get_mut(&id) else { continue };
            match lease.record {
                Record::Wanted => {
                    lease.record = Record::Written;
                    self.recorded += 1;
                }
                // An earlier checkpoint may have failed.
                Record::Written => {}
                // It was renewed since.
                Record::Absent | Record::Removing => continue,
            }
            records.push((lease.grant(id), Some(lease.deadline_ms)));
        }
        Checkpoint { term: self.term, clock_ms, records }
    }

    pub(super) fn expire(&mut self, now_ms: u64) -> Option<Expire> {
        let mut leases = Vec::new();
        while leases.len() < self.leases_per_command
            && let Some(id) = self.due.pop_front()
        {
            let Some(lease) = self.leases.get_mut(&id) else { continue };
            if lease.is_expiring || lease.deadline_ms <= self.clock_ms {
                lease.is_expiring = true;
                leases.push(lease.grant(id));
            }
        }
        if leases.is_empty() {
            return None;
        }
        self.expire_pace.advance(now_ms);
        Some(Expire { term: self.term, keys_max: KEYS_MAX, leases })
    }

    pub(super) fn on_expire(&mut self, mut leases: Vec<GrantId>, is_applied: bool) {
        let named = leases.len();
        // These were left out because of their keys, or the command failed. They are the first to end next.
        leases.retain(|grant| has(&self.leases, *grant));
        for grant in leases.iter().rev() {
            self.due.push_front(grant.id);
        }
        if !leases.is_empty() && is_applied {
            self.leases_per_command = (named - leases.len()).max(1);
        } else if is_applied && named >= self.leases_per_command {
            self.leases_per_command = (named * 2).min(EXPIRED_MAX);
        }
    }

    /// A command that ends leases has taken this time.
    pub(super) fn adapt_in_flight_max(&mut self, took_ms: u64) {
        self.fastest_ms = self.fastest_ms.min(took_ms);
        let (least, most) = IN_FLIGHT_RANGE;
        self.in_flight_max = if took_ms <= self.fastest_ms * 2 + QUEUEING_MS {
            (self.in_flight_max + 2).min(most)
        } else {
            (self.in_flight_max - 1).max(least)
        };
    }

    pub(super) fn on_checkpoint(&mut self, grant: GrantId, is_recorded: bool, is_applied: bool) {
        if !has(&self.leases, grant) {
            return;
        }
        match (is_recorded, is_applied) {
            (true, true) => {}
            (true, false) => drop(self.to_record.insert(grant.id)),
            (false, false) => drop(self.to_release.insert(grant.id)),
            (false, true) => {
                if let Some(lease) = self.leases.get_mut(&grant.id)
                    && lease.record == Record::Removing
                {
                    lease.record = Record::Absent;
                    self.recorded -= 1;
                    self.schedule(grant.id);
                }
            }
        }
    }
}

fn has(leases: &BTreeMap<i64, Managed>, grant: GrantId) -> bool {
    leases.get(&grant.id).is_some_and(|lease| lease.number == grant.number)
}
