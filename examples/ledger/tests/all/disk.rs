//! A file in memory for redb, which loses and tears unsynced writes in a power cut.

use driftless_sim::random::Random;
use redb::BackendError;
use std::io;
use std::sync::{Arc, Mutex};

/// A write is torn at multiples of this size.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Debug, Default)]
pub(crate) struct Disk(Arc<Mutex<File>>);

#[derive(Clone, Debug, Default)]
struct File {
    bytes: Vec<u8>,
    /// The writes that the last sync has made durable.
    synced: Vec<Overwritten>,
    unsynced: Vec<Overwritten>,
}

/// The offset of a write, and the bytes that were there before.
type Overwritten = (usize, Vec<u8>);

impl Disk {
    /// The files that the next process finds after a crash of this one. Later writes do not reach the copy.
    pub(crate) fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().unwrap().clone())))
    }

    /// The member knows of the last sync, so no power cut can happen in the middle of it.
    pub(crate) fn confirm_sync(&self) {
        self.0.lock().unwrap().synced.clear();
    }

    /// Undoes a part of the unsynced writes. Returns whether any data was lost.
    pub(crate) fn cut_power(&self, random: &mut Random) -> bool {
        let File { bytes, synced, unsynced } = &mut *self.0.lock().unwrap();
        let before = bytes.clone();
        // The simulator ends a process between two batches. To tear a commit too, half of the cuts
        // go back to the middle of the last sync.
        let undone = if random.chance(1, 2) {
            vec![(&*unsynced, 100), (&*synced, random.below(30))]
        } else {
            vec![(&*unsynced, random.below(101))]
        };
        for (writes, percent) in undone {
            for (offset, old) in writes.iter().rev() {
                let written = bytes.get_mut(*offset..).unwrap_or_default();
                for (sector, old) in written.chunks_mut(SECTOR_BYTES).zip(old.chunks(SECTOR_BYTES))
                {
                    if random.chance(percent, 100) {
                        sector[..old.len()].copy_from_slice(old);
                    }
                }
            }
        }
        synced.clear();
        unsynced.clear();
        *bytes != before
    }
}

impl redb::StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().unwrap().bytes.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let file = self.0.lock().unwrap();
        let bytes = file.bytes.get(offset as usize..offset as usize + out.len());
        out.copy_from_slice(bytes.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    /// The length is durable at once, so a later cut cannot go back to the sync before it.
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let File { bytes, synced, .. } = &mut *self.0.lock().unwrap();
        synced.clear();
        bytes.truncate(len as usize);
        bytes.append(&mut vec![0; len as usize - bytes.len()]);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let File { bytes, unsynced, .. } = &mut *self.0.lock().unwrap();
        let place = &mut bytes[offset as usize..][..data.len()];
        unsynced.push((offset as usize, place.to_vec()));
        place.copy_from_slice(data);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let File { synced, unsynced, .. } = &mut *self.0.lock().unwrap();
        *synced = std::mem::take(unsynced);
        Ok(())
    }
}
