//! A value file in memory, which knows what a power cut would leave.

use crate::random::Random;
use driftless_kv::{Store, ValueStorage};
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

#[derive(Default)]
pub struct Disk {
    pub content: Mutex<Vec<u8>>,
    synced: Mutex<Vec<u8>>,
    pub reads: AtomicUsize,
    /// The offsets that were announced, and the number of reads that began at another one.
    prefetched: Mutex<BTreeSet<u64>>,
    pub unannounced_reads: AtomicUsize,
    pub written_bytes: AtomicUsize,
    pub requests: AtomicUsize,
    pub is_full: AtomicBool,
    pub is_uncached: AtomicBool,
    pub is_suspect: AtomicBool,
    pub fails_sync: AtomicBool,
}

impl Disk {
    /// A store on this disk that keeps `resident_bytes` of values in memory.
    pub fn store(self: &Arc<Self>, segment_bytes: usize, resident_bytes: usize) -> Store {
        let store = Store::with_segment_bytes(segment_bytes);
        store.keep_values_in(Arc::<Self>::clone(self), resident_bytes);
        store
    }

    pub fn file_bytes(&self) -> usize {
        self.content.lock().unwrap().len()
    }

    /// The disk after a power cut: any of the bytes that were changed since the last sync have survived.
    pub fn after_power_cut(&self, random: &mut Random) -> Arc<Self> {
        let (content, synced) = (self.content.lock().unwrap(), self.synced.lock().unwrap());
        let (mut left, other) = if random.one_in(2) {
            (content.clone(), &*synced)
        } else {
            (synced.clone(), &*content)
        };
        for (byte, other) in left.iter_mut().zip(other).filter(|(byte, other)| **byte != **other) {
            *byte = random.pick(&[*byte, *other]);
        }
        Arc::new(Self { content: left.clone().into(), synced: left.into(), ..Self::default() })
    }
}

impl ValueStorage for Disk {
    fn name(&self) -> String {
        "values".into()
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.file_bytes() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.reads.fetch_add(1, Relaxed);
        let is_announced = self.prefetched.lock().unwrap().contains(&offset);
        self.unannounced_reads.fetch_add(usize::from(!is_announced), Relaxed);
        let content = self.content.lock().unwrap();
        let bytes = content.get(offset as usize..offset as usize + buffer.len());
        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if self.is_uncached.load(Relaxed) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.read_at(buffer, offset)
    }

    fn prefetch(&self, range: Range<u64>) {
        self.prefetched.lock().unwrap().extend(range);
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if self.is_full.load(Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.written_bytes.fetch_add(bytes.len(), Relaxed);
        let (mut content, until) = (self.content.lock().unwrap(), offset as usize + bytes.len());
        let length = content.len().max(until);
        content.resize(length, 0);
        content[offset as usize..until].copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        if self.fails_sync.swap(false, Relaxed) {
            return Err(io::Error::other("the sync fails"));
        }
        self.synced.lock().unwrap().clone_from(&self.content.lock().unwrap());
        Ok(())
    }

    fn discard(&self, range: Range<u64>) {
        let mut content = self.content.lock().unwrap();
        content
            .iter_mut()
            .take(range.end as usize)
            .skip(range.start as usize)
            .for_each(|it| *it = 0);
    }

    fn truncate(&self, length: u64) {
        self.content.lock().unwrap().resize(length as usize, 0);
    }

    fn request_transfer(&self) {
        self.requests.fetch_add(1, Relaxed);
    }

    fn value_lost(&self, error: io::Error) -> ! {
        panic!("a value is lost: {error}")
    }

    fn is_suspect(&self) -> bool {
        self.is_suspect.load(Relaxed)
    }

    fn clear_suspicion(&self) {
        self.is_suspect.store(false, Relaxed);
    }
}
