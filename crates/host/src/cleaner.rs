//! Frees the oldest segment of an oversized log. Its members take a snapshot, or their entries are written
//! again. Entries are rewritten only once no other member keeps their segment, because the space would be
//! wasted otherwise.

use crate::directory::Slot;
use crate::files::GroupDisk;
use crate::log_port::{LogReport, PORTION_BYTES, PORTION_TASKS};
use driftless_node::log::AppendError;
use driftless_node::log::internal::{Copier, Notes, Pin, SharedLog};
use driftless_node::raft::Index;
use std::collections::BTreeSet;

#[derive(Default)]
pub(crate) struct Cleaner {
    /// The members whose entries are rewritten at any size.
    pub(crate) without_snapshot: BTreeSet<Slot>,
    /// The size of the records that the members have written since the last run.
    pub(crate) written_bytes: u64,
    copier: Copier,
}

impl Cleaner {
    /// Does one portion of the work. Unless more follows, it reports the members that must release entries.
    pub(crate) fn run(
        &mut self,
        log: &mut SharedLog<GroupDisk>,
        report: &mut LogReport,
    ) -> Result<(), AppendError> {
        if self.copier.proceed(log, std::mem::take(&mut self.written_bytes))? {
            return Ok(());
        }
        let (room, wants_snapshot) = log.inner.room_and_wants_snapshot();
        log.recycle()?;
        let is_oversized = log.is_oversized(room.low_space || wants_snapshot);
        let pins = if is_oversized { log.pins() } else { Vec::new() };
        let still_pins = |slot: &Slot| pins.binary_search_by_key(&slot.0, |it| it.group.0).is_ok();
        self.without_snapshot.retain(still_pins);
        let must_release = |pin: &&Pin| {
            pin.retains_entries
                || !pin.is_small && !self.without_snapshot.contains(&Slot(pin.group.0))
        };
        let mut releasing: Vec<Pin> = pins.iter().filter(must_release).copied().collect();
        if releasing.is_empty() && !pins.is_empty() {
            releasing = self.rewrite(log, &pins, report)?;
            if releasing.is_empty() {
                return Ok(());
            }
        }
        report.pins = Some(releasing.iter().map(|pin| (Slot(pin.group.0), pin.through)).collect());
        Ok(())
    }

    /// Rewrites the entries of the first members, or begins to. Returns those for which it cannot.
    fn rewrite(
        &mut self,
        log: &mut SharedLog<GroupDisk>,
        pins: &[Pin],
        report: &mut LogReport,
    ) -> Result<Vec<Pin>, AppendError> {
        let (mut records, mut bytes, mut releasing) = (Vec::new(), 0, Vec::new());
        for pin in pins.iter().take(4 * PORTION_TASKS) {
            let slot = Slot(pin.group.0);
            if let Some(record) = log.rewrite_record(pin.group) {
                bytes += record.entries.payload_bytes();
                records.push(record);
            } else if self.copier.begin(log, pin.group) {
                break;
            } else {
                report.stuck = report.stuck.or(self.without_snapshot.get(&slot).copied());
                releasing.push(*pin);
            }
            if bytes > PORTION_BYTES {
                break;
            }
        }
        match log.append(&records, &Notes::default()) {
            // Snapshots may need less space.
            Err(AppendError::Full { .. }) => return Ok(pins.to_vec()),
            written => written?,
        }
        for record in &records {
            log.release(record.group, Index(u64::MAX));
            self.without_snapshot.remove(&Slot(record.group.0));
        }
        Ok(releasing)
    }
}
