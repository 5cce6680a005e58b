//! Frees the oldest segment of an oversized log. The members with entries there *pin* it.
//!
//! 1. The cleaner asks each member with many entries to release them. The member takes a snapshot, or
//!    answers with `LogTask::Rewrite` if it cannot.
//! 2. When only small members and those without a snapshot are left, the cleaner writes their entries
//!    again at the end of the log. An earlier rewrite would take space, and free none.
//! 3. The segment is recycled.

use super::task::{LogReport, Release};
use crate::files::GroupDisk;
use crate::metadata::Slot;
use driftless_node::log::{AppendError, Copier, Notes, Pin, SharedLog};
use driftless_node::raft::Index;
use std::collections::BTreeSet;

/// The most members whose entries are rewritten in one run, during which commits wait.
const BATCH_MEMBERS_MAX: usize = 1024;
/// A run also ends when its entries exceed this size.
const BATCH_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Cleaner {
    /// The members that cannot take a snapshot, so that their entries are rewritten at any size. This
    /// holds only for the current oldest segment: for a later segment, a member is asked again.
    without_snapshot: BTreeSet<Slot>,
    copier: Copier,
}

pub(super) enum Progress {
    /// The cleaner needs another run.
    Continues,
    /// The cleaner waits for these members. There are none if the log is small enough.
    Ended { releases: Vec<Release> },
}

impl Cleaner {
    /// The member has answered that it cannot take a snapshot.
    pub(super) fn allow_rewrite(&mut self, slot: Slot) {
        self.without_snapshot.insert(slot);
    }

    /// Does one batch of the work. The members have written `written_bytes` since the previous run.
    pub(super) fn run(
        &mut self,
        log: &mut SharedLog<GroupDisk>,
        written_bytes: u64,
        report: &mut LogReport,
    ) -> Result<Progress, AppendError> {
        let has_copied = self.copier.proceed(log, written_bytes)?;
        if has_copied {
            return Ok(Progress::Continues);
        }
        let (free_space, wants_snapshot) = log.inner.room_and_wants_snapshot();
        log.recycle()?;
        let is_oversized = log.is_oversized(free_space.low_space || wants_snapshot);
        let pins = if is_oversized { log.pins() } else { Vec::new() };
        let still_pins =
            |slot: &Slot| pins.binary_search_by_key(&slot.in_log(), |pin| pin.group).is_ok();
        self.without_snapshot.retain(still_pins);

        let releases: Vec<Release> =
            pins.iter().filter(|pin| !self.may_rewrite(pin)).map(release_of).collect();
        if pins.is_empty() || !releases.is_empty() {
            return Ok(Progress::Ended { releases });
        }
        self.rewrite(log, &pins, report)
    }

    fn may_rewrite(&self, pin: &Pin) -> bool {
        let lacks_snapshot = self.without_snapshot.contains(&Slot::from_log(pin.group));
        // A rewrite drops the entries that the snapshot covers, so the node must not read them any more.
        !pin.retains_entries && (pin.is_small || lacks_snapshot)
    }

    /// Rewrites the entries of the first members, up to a member that is so large that it needs a copy.
    fn rewrite(
        &mut self,
        log: &mut SharedLog<GroupDisk>,
        pins: &[Pin],
        report: &mut LogReport,
    ) -> Result<Progress, AppendError> {
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut releases = Vec::new();
        for pin in pins.iter().take(BATCH_MEMBERS_MAX) {
            if let Some(record) = log.rewrite_record(pin.group) {
                bytes += record.entries.payload_bytes();
                records.push(record);
            } else if self.copier.begin(log, pin.group) {
                break;
            } else {
                // An entry is damaged, or a copy does not fit. Only a snapshot helps.
                let release = release_of(pin);
                if report.stuck.is_none() && self.without_snapshot.contains(&release.slot) {
                    report.stuck = Some(release.slot);
                }
                releases.push(release);
            }
            if bytes > BATCH_BYTES_MAX {
                break;
            }
        }
        match log.append(&records, &Notes::default()) {
            Ok(()) => {}
            // Snapshots may need less space.
            Err(AppendError::Full { .. }) => {
                return Ok(Progress::Ended { releases: pins.iter().map(release_of).collect() });
            }
            Err(error) => return Err(error),
        }
        for record in &records {
            // An old record with covered entries would still pin the segment.
            log.release(record.group, Index(u64::MAX));
            self.without_snapshot.remove(&Slot::from_log(record.group));
        }
        Ok(if releases.is_empty() { Progress::Continues } else { Progress::Ended { releases } })
    }
}

fn release_of(pin: &Pin) -> Release {
    Release { slot: Slot::from_log(pin.group), through: pin.through }
}
