//! The value file of the store, on the simulated disk of its member.
//!
//! A real process ends when a read fails, and the next one verifies all values. Here, a process reads from its own
//! copy of the file, as from the kernel's cache, and every start verifies. So a start finds any page that was lost.
//!
//! A real process also ends when a sync fails. Here, its machine loses power.

use driftless_kv::{Reader, Store, ValueStorage};
use driftless_node::log::memory::{MemoryDisk, MemoryFile};
use driftless_node::log::{Disk, DiskFile};
use driftless_sim::random::Random;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

const NAME: &str = "values";

/// A deliberate fault in the syncs of the value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncFault {
    /// A sync does nothing.
    Skipped,
    /// A sync takes effect only with the next one, so after the checkpoint that needs it.
    Late,
    /// The directory is not synced after the file is created.
    NameNotSynced,
}

/// Gives `store` a value file on `disk`.
pub(crate) fn attach(
    store: &Store,
    disk: &MemoryDisk,
    fault: Option<SyncFault>,
    random: &mut Random,
) {
    let cache = disk.contents(NAME).unwrap_or_default();
    let open = Mutex::new(OpenFile { file: None, cache, unwritten: Vec::new(), late: Vec::new() });
    let resident_bytes = *random.pick(&[0, 0, 1000, usize::MAX]).expect("not empty");
    store.keep_values_in(Arc::new(ValueFile { disk: disk.clone(), fault, open }), resident_bytes);
}

/// Does some of the work of the thread for values.
pub(crate) fn maintain(reader: &Reader, random: &mut Random) {
    for _ in 0..random.below(8) {
        reader.transfer_values();
    }
    if random.chance(1, 8) {
        reader.return_spare_pages();
    }
    if random.chance(1, 16) {
        // The store remembers a failure.
        let _ = reader.sync_values();
    }
}

struct ValueFile {
    disk: MemoryDisk,
    fault: Option<SyncFault>,
    open: Mutex<OpenFile>,
}

struct OpenFile {
    file: Option<MemoryFile>,
    cache: Vec<u8>,
    /// For [`SyncFault::Late`]: the writes since the last sync, and those before it.
    unwritten: Vec<Range<usize>>,
    late: Vec<Range<usize>>,
}

impl ValueFile {
    fn lock(&self) -> MutexGuard<'_, OpenFile> {
        self.open.lock().expect("a simulation has one thread")
    }

    fn open<'a>(&self, file: &'a mut Option<MemoryFile>) -> io::Result<&'a mut MemoryFile> {
        if let Some(file) = file {
            return Ok(file);
        }
        let opened = match self.disk.open(NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.disk.create(NAME),
            opened => opened,
        }?;
        if self.fault != Some(SyncFault::NameNotSynced) {
            self.disk.sync_directory("")?;
        }
        Ok(file.insert(opened))
    }

    fn try_sync(&self) -> io::Result<()> {
        let OpenFile { file, cache, unwritten, late } = &mut *self.lock();
        let file = self.open(file)?;
        for range in std::mem::replace(late, std::mem::take(unwritten)) {
            file.write_at(cache.get(range.clone()).unwrap_or_default(), range.start as u64)?;
        }
        if self.fault == Some(SyncFault::Skipped) { Ok(()) } else { file.sync() }
    }
}

impl ValueStorage for ValueFile {
    fn name(&self) -> String {
        NAME.into()
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.lock().cache.len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let open = self.lock();
        let bytes = open.cache.get(offset as usize..offset as usize + buffer.len());
        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let OpenFile { file, cache, unwritten, .. } = &mut *self.lock();
        let range = offset as usize..offset as usize + bytes.len();
        if self.fault == Some(SyncFault::Late) {
            unwritten.push(range.clone());
        } else {
            self.open(file)?.write_at(bytes, offset)?;
        }
        cache.resize(cache.len().max(range.end), 0);
        cache[range].copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.try_sync().inspect_err(|_| {
            // The power fails during the next call.
            self.disk.power_cut_after(0);
            let _ = self.disk.sync_directory("");
        })
    }

    fn discard(&self, range: Range<u64>) {
        // The simulated disk has no holes.
        let until = range.end.min(self.lock().cache.len() as u64);
        let _ = self.write_at(&vec![0; until.saturating_sub(range.start) as usize], range.start);
    }

    fn truncate(&self, length: u64) {
        let OpenFile { file, cache, .. } = &mut *self.lock();
        if self.open(file).and_then(|file| file.set_len(length)).is_ok() {
            cache.resize(length as usize, 0);
        }
    }

    fn request_transfer(&self) {}

    fn value_lost(&self, error: io::Error) -> ! {
        panic!("the store has overwritten a value that it needs: {error}")
    }

    fn is_suspect(&self) -> bool {
        true
    }

    fn clear_suspicion(&self) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_node::machine::internal::CheckpointFiles as _;
    use driftless_node::machine::{AppliedPosition, Batch, StateMachine as _};

    #[test]
    fn no_process_continues_after_a_failed_sync() {
        let (mut store, disk) = (Store::new(), MemoryDisk::new());
        attach(&store, &disk, None, &mut Random::new(0));
        let put =
            driftless_kv::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
        let commands = &[driftless_kv::Command::Put(put).encode()];
        let through = AppliedPosition { term: 1, index: 1 };
        store.apply(&Batch { through, ..Batch::new(commands) });

        // The first sync is that of the directory.
        disk.fail_syncs_after(1, 1);
        let mut checkpoint = store.freeze().content;
        assert!((0..10).any(|_| checkpoint.read_chunk(1000, &mut Vec::new()).is_err()));
        assert!(disk.is_off());
    }
}
