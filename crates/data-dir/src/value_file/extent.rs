//! The values of one write in the file. Their checksums stay in memory, and every read is verified.

use super::{OpenFile, system};
use driftless_kv::StoredValues;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// The number of bytes that share a checksum.
const BLOCK_BYTES: usize = 512;

/// A range of the file. It is released when this is dropped.
pub(super) struct Extent {
    open: Arc<OpenFile>,
    allocated: Range<u64>,
    length: usize,
    checksums: Box<[u32]>,
}

impl Extent {
    pub(super) fn new(open: Arc<OpenFile>, allocated: Range<u64>, values: &[u8]) -> Self {
        let checksums = values.chunks(BLOCK_BYTES).map(crc32c::crc32c).collect();
        Self { open, allocated, length: values.len(), checksums }
    }

    pub(super) fn try_read(&self, range: Range<usize>) -> io::Result<Vec<u8>> {
        self.read_with(range, |blocks, offset| self.open.file.read_exact_at(blocks, offset))
    }

    fn read_with(
        &self,
        range: Range<usize>,
        read: impl FnOnce(&mut [u8], u64) -> io::Result<()>,
    ) -> io::Result<Vec<u8>> {
        let first = range.start / BLOCK_BYTES;
        let from = first * BLOCK_BYTES;
        let until = range.end.next_multiple_of(BLOCK_BYTES);
        // A large `vec![0; _]` would cost a fault for each page.
        let mut blocks = Vec::with_capacity(until - from);
        blocks.resize(until.min(self.length) - from, 0);
        read(&mut blocks, self.allocated.start + from as u64)?;
        let mut pairs = blocks.chunks(BLOCK_BYTES).zip(&self.checksums[first..]);
        if pairs.any(|(block, checksum)| crc32c::crc32c(block) != *checksum) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "its checksum does not match"));
        }
        blocks.truncate(range.end - from);
        blocks.drain(..range.start - from);
        Ok(blocks)
    }
}

impl StoredValues for Extent {
    fn read(&self, range: Range<usize>) -> Vec<u8> {
        self.try_read(range).unwrap_or_else(|error| {
            // A command may be half applied, so no other thread may continue either.
            log::error!(
                "this member stops, because it cannot read a value from its temporary file: \
                 {error}. Check the disk of the data directory. A restart recovers all values from \
                 the snapshot and the log"
            );
            std::process::exit(1)
        })
    }

    fn read_if_cached(&self, range: Range<usize>) -> Option<Vec<u8>> {
        let read = |blocks: &mut [u8], offset| system::read_cached(&self.open.file, blocks, offset);
        self.read_with(range, read).ok()
    }
}

impl Drop for Extent {
    fn drop(&mut self) {
        self.open.released.lock().push(self.allocated.clone());
    }
}
