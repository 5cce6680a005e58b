//! Writing a snapshot, block by block.

use super::format::{BLOCK, BLOCK_HEAD, Header, Origin, parse_block_head};
use super::{DIRECTORY, FileName, SnapshotError};
use crate::api::SnapshotMeta;
use crate::disk::{Disk, DiskFile};
use driftless_raft::Position;
use std::io;

/// Sync after this many blocks (1 MiB). With a single sync at the end, the disk would get a
/// gigabyte at once, and the log's next sync would wait behind it for half a second.
const BLOCKS_PER_SYNC: u64 = (1 << 20) / BLOCK as u64;
/// The number of blocks between syncs while no request waits for the log (32 MiB).
const BLOCKS_PER_RARE_SYNC: u64 = 32 * BLOCKS_PER_SYNC;

/// A snapshot that is being written. If it is dropped before [`finish`](Self::finish), the
/// incomplete file stays and can be resumed.
pub struct SnapshotWriter<D: Disk> {
    disk: D,
    file: D::File,
    /// The name of the complete file.
    name: FileName,
    header: Header,
    /// The number of complete blocks written.
    blocks: u64,
    blocks_per_sync: u64,
    /// The current block, including its head.
    block: Vec<u8>,
}

impl<D: Disk> SnapshotWriter<D> {
    pub(super) fn begin(
        disk: D,
        name: FileName,
        meta: &SnapshotMeta,
        origin: Origin,
    ) -> Result<Self, SnapshotError> {
        let mut file = disk.create(&name.name_of_part())?;
        let (header, bytes) = Header::encode(name.group, meta, origin);
        file.write_at(&bytes, 0)?;
        Ok(Self::new(disk, file, name, header))
    }

    fn new(disk: D, file: D::File, name: FileName, header: Header) -> Self {
        let blocks_per_sync = BLOCKS_PER_SYNC;
        Self { disk, file, name, header, blocks: 0, blocks_per_sync, block: empty_block() }
    }

    /// Writes faster, at the cost of other users of the disk. For a member that cannot serve before
    /// the snapshot is complete.
    pub fn sync_rarely(&mut self) {
        self.blocks_per_sync = BLOCKS_PER_RARE_SYNC;
    }

    pub(super) fn resume(
        disk: D,
        name: FileName,
        meta: &SnapshotMeta,
        maker: u64,
    ) -> Result<Option<Self>, SnapshotError> {
        let file = match disk.open(&name.name_of_part()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        let (header, bytes) = Header::encode(name.group, meta, Origin::Snapshot { maker });
        let mut found = vec![0; bytes.len()];
        match file.read_at(&mut found, 0) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            other => other?,
        }
        if found != bytes {
            return Ok(None);
        }
        let mut writer = Self::new(disk, file, name, header);
        while writer.holds_whole_block()? {
            writer.blocks += 1;
        }
        writer.block = empty_block();
        Ok(Some(writer))
    }

    fn holds_whole_block(&mut self) -> io::Result<bool> {
        self.block.resize(BLOCK_HEAD + BLOCK, 0);
        match self.file.read_at(&mut self.block, self.header.block_offset(self.blocks)) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
            other => other?,
        }
        let (head, payload) = self.block.split_at(BLOCK_HEAD);
        let (checksum, length) = parse_block_head(head.try_into().expect("a head"));
        Ok(length == BLOCK && self.header.block_checksum(self.blocks, payload) == checksum)
    }

    /// The last entry that the snapshot covers.
    pub fn last(&self) -> Position {
        self.header.meta.last
    }

    /// Bytes received so far: the offset of the next chunk.
    pub fn received(&self) -> u64 {
        self.blocks * BLOCK as u64 + (self.block.len() - BLOCK_HEAD) as u64
    }

    /// Adds the next bytes. After an error the writer cannot be used any more; the file may be
    /// resumed, if it still exists.
    pub fn write_chunk(&mut self, mut chunk: &[u8]) -> Result<(), SnapshotError> {
        while !chunk.is_empty() {
            let room = BLOCK_HEAD + BLOCK - self.block.len();
            let (now, later) = chunk.split_at(room.min(chunk.len()));
            self.block.extend_from_slice(now);
            chunk = later;
            if self.block.len() == BLOCK_HEAD + BLOCK {
                self.write_block()?;
                self.blocks += 1;
                self.block.truncate(BLOCK_HEAD);
                if self.blocks.is_multiple_of(self.blocks_per_sync) {
                    self.sync()?;
                } else if self.blocks.is_multiple_of(BLOCKS_PER_SYNC) {
                    // The disk writes these blocks while the next ones arrive, which shortens the sync.
                    self.file.drop_cache(self.header.block_offset(self.blocks - BLOCKS_PER_SYNC));
                }
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync().inspect_err(|_| {
            // The kernel treats the pages as clean now. If the file were resumed, the snapshot
            // would seem to be durable although these pages are not.
            let _ = self.disk.remove(&self.name.name_of_part());
        })
    }

    /// Syncs the file and renames it. From then on the snapshot is complete.
    pub fn finish(mut self) -> Result<(), SnapshotError> {
        let total = self.received();
        if self.block.len() > BLOCK_HEAD {
            self.write_block()?;
        }
        let end = self.header.end_offset(total).expect("the blocks have been written");
        self.file.write_at(&self.header.encode_end(total), end)?;
        // An earlier, longer attempt may have left data after the end.
        self.file.set_len(end + super::format::END_BYTES as u64)?;
        self.sync()?;
        self.disk.rename(&self.name.name_of_part(), &self.name.name())?;
        Ok(self.disk.sync_directory(DIRECTORY)?)
    }

    /// Removes the incomplete file.
    pub fn abandon(self) -> Result<(), SnapshotError> {
        drop(self.file);
        Ok(self.disk.remove(&self.name.name_of_part())?)
    }

    fn write_block(&mut self) -> io::Result<()> {
        let payload = &self.block[BLOCK_HEAD..];
        let checksum = self.header.block_checksum(self.blocks, payload);
        let length = payload.len() as u32;
        self.block[..4].copy_from_slice(&checksum.to_le_bytes());
        self.block[4..BLOCK_HEAD].copy_from_slice(&length.to_le_bytes());
        self.file.write_at(&self.block, self.header.block_offset(self.blocks))
    }
}

fn empty_block() -> Vec<u8> {
    let mut block = Vec::with_capacity(BLOCK_HEAD + BLOCK);
    block.resize(BLOCK_HEAD, 0);
    block
}
