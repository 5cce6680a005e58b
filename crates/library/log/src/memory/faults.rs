//! The faults of the simulated disk, and how often each occurred.

use super::MemoryDisk;
use std::io;

/// Counts of events on a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Calls that reached the disk.
    pub operations: u64,
    /// Successful syncs of files.
    pub syncs: u64,
    /// Syncs that failed by injection.
    pub failed_syncs: u64,
    /// Writes that failed by injection.
    pub failed_writes: u64,
    /// Writes that were reported as successful but never happened.
    pub lost_writes: u64,
    /// Writes that went to a wrong offset.
    pub misdirected_writes: u64,
    /// Writes refused because the disk was full.
    pub full: u64,
    /// Bytes with flipped bits.
    pub flipped_bytes: u64,
    /// Power failures that lost or tore a write.
    pub power_cuts: u64,
}

#[derive(Clone, Default)]
pub(super) struct Faults {
    pub(super) limit_bytes: Option<u64>,
    sync_failures: u64,
    syncs_before_failures: u64,
    write_error: Option<(io::ErrorKind, usize)>,
    lost_writes: u64,
    misdirected_by: Option<usize>,
    power_cut_after: Option<u64>,
    power: Power,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Power {
    #[default]
    On,
    /// The power failed during the current call.
    JustCut,
    Off,
}

impl Faults {
    pub(super) fn take_sync_failure(&mut self, counters: &mut Counters) -> io::Result<()> {
        if self.sync_failures == 0 {
            return Ok(());
        }
        if self.syncs_before_failures > 0 {
            self.syncs_before_failures -= 1;
            return Ok(());
        }
        self.sync_failures -= 1;
        counters.failed_syncs += 1;
        Err(io::Error::other("input/output error (injected)"))
    }

    pub(super) fn take_write_error(
        &mut self,
        counters: &mut Counters,
    ) -> Option<(io::ErrorKind, usize)> {
        let error = self.write_error.take();
        counters.failed_writes += u64::from(error.is_some());
        error
    }

    pub(super) fn take_lost_write(&mut self, counters: &mut Counters) -> bool {
        let is_lost = self.lost_writes > 0;
        self.lost_writes -= u64::from(is_lost);
        counters.lost_writes += u64::from(is_lost);
        is_lost
    }

    pub(super) fn take_misdirected_write(&mut self, counters: &mut Counters) -> Option<usize> {
        let by = self.misdirected_by.take();
        counters.misdirected_writes += u64::from(by.is_some());
        by
    }

    pub(super) fn restore_power(&mut self) {
        self.power = Power::On;
        self.power_cut_after = None;
    }

    /// Counts a call. Fails it if the power is off or fails now.
    pub(super) fn begin_operation(&mut self, counters: &mut Counters) -> io::Result<()> {
        if self.power == Power::JustCut {
            self.power = Power::Off;
        }
        self.check_power()?;
        counters.operations += 1;
        match &mut self.power_cut_after {
            Some(0) => {
                self.power = Power::JustCut;
                self.check_power()
            }
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    pub(super) fn check_power(&self) -> io::Result<()> {
        if self.power == Power::On {
            Ok(())
        } else {
            Err(io::Error::other("the power is off (injected)"))
        }
    }

    pub(super) fn power_just_cut(&self) -> bool {
        self.power == Power::JustCut
    }
}

impl MemoryDisk {
    /// Makes the next `count` syncs fail, of files or directories. The changes are lost in a
    /// power failure, even if a later sync succeeds.
    pub fn fail_syncs(&self, count: u64) {
        self.fail_syncs_after(0, count);
    }

    /// Makes `count` syncs fail, after `before` more successful syncs.
    pub fn fail_syncs_after(&self, before: u64, count: u64) {
        let faults = &mut self.lock().faults;
        (faults.syncs_before_failures, faults.sync_failures) = (before, count);
    }

    /// Limits the total size of all files.
    pub fn limit_bytes(&self, limit: Option<u64>) {
        self.lock().faults.limit_bytes = limit;
    }

    /// Makes the next write fail after `percent` of its bytes.
    pub fn fail_next_write(&self, kind: io::ErrorKind, percent: usize) {
        self.lock().faults.write_error = Some((kind, percent.min(100)));
    }

    /// The next `count` writes are reported as successful but never happen.
    pub fn lose_writes(&self, count: u64) {
        self.lock().faults.lost_writes = count;
    }

    /// The next write goes to an offset that is too high by this many bytes, in the same file.
    pub fn misdirect_next_write(&self, by: usize) {
        self.lock().faults.misdirected_by = Some(by);
    }

    /// Flips bits of a stored byte. Returns false if there is no such byte.
    pub fn flip_byte(&self, name: &str, offset: u64, mask: u8) -> bool {
        let mut state = self.lock();
        let Some(id) = state.live.get(name).copied() else { return false };
        let Some(file) = state.files.get_mut(&id) else { return false };
        let at = offset as usize;
        let Some(byte) = file.current.get_mut(at) else { return false };
        *byte ^= mask;
        if let Some(byte) = file.durable.get_mut(at) {
            *byte ^= mask;
        }
        state.counters.flipped_bytes += 1;
        true
    }

    /// Makes the power fail after `operations` more calls. The next call fails, although a write
    /// may be partly done, and so do all later calls until [`MemoryDisk::crash`].
    pub fn power_cut_after(&self, operations: u64) {
        self.lock().faults.power_cut_after = Some(operations);
    }

    /// Whether the power is off.
    pub fn is_off(&self) -> bool {
        self.lock().faults.check_power().is_err()
    }

    /// The events so far.
    pub fn counters(&self) -> Counters {
        self.lock().counters
    }
}
