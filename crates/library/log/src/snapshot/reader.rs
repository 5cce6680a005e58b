//! Reading any part of a snapshot. Each block is verified.

use super::format::{BLOCK, BLOCK_HEAD, END_BYTES, Header, Origin, parse_block_head};
use super::{FileName, SnapshotError};
use crate::api::SnapshotMeta;
use crate::disk::{Disk, DiskFile};
use crate::error::Damage;
use std::io;

/// The longest header, with the maximum number of voters.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// A complete snapshot, open for reading. [`io::Read`] starts at its beginning.
pub struct SnapshotReader<F> {
    file: F,
    name: FileName,
    header: Header,
    len: u64,
    /// The last block that was read, for reads of small pieces.
    block: Vec<u8>,
    block_number: Option<u64>,
    cursor: u64,
}

impl<F: DiskFile> SnapshotReader<F> {
    pub(crate) fn open<D: Disk<File = F>>(disk: &D, name: FileName) -> Result<Self, SnapshotError> {
        let file = disk.open(&name.name())?;
        let file_len = file.len()?;
        let mut beginning = vec![0; file_len.min(HEADER_BYTES_MAX) as usize];
        file.read_at(&mut beginning, 0)?;
        let header = Header::parse(&beginning, &name)?;
        let damage = |what| Damage { file: name.name(), offset: header.len as u64, what };
        let end_offset = file_len
            .checked_sub(END_BYTES as u64)
            .filter(|at| *at >= header.len as u64)
            .ok_or_else(|| damage("the file is truncated"))?;
        let mut end = [0; END_BYTES];
        file.read_at(&mut end, end_offset)?;
        let len = header
            .parse_end(&end)
            .filter(|total| header.end_offset(*total) == Some(end_offset))
            .ok_or_else(|| damage("the end of the file is damaged"))?;
        Ok(Self { file, name, header, len, block: Vec::new(), block_number: None, cursor: 0 })
    }

    /// Position and membership of the snapshot.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.header.meta
    }

    /// The member that encoded the snapshot; see
    /// [`SnapshotStore::begin`](super::SnapshotStore::begin). `None` for a checkpoint file.
    pub fn maker(&self) -> Option<u64> {
        match self.header.origin {
            Origin::Snapshot { maker } => Some(maker),
            Origin::Checkpoint { .. } => None,
        }
    }

    /// Whether it refers to other files of its member.
    pub fn is_checkpoint(&self) -> bool {
        self.maker().is_none()
    }

    /// The length in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the length is 0.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// At most `bytes_max` bytes from `offset` on; fewer only at the end.
    pub fn read_chunk_at(
        &mut self,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Vec<u8>, SnapshotError> {
        let length = self.len.saturating_sub(offset).min(bytes_max as u64) as usize;
        let mut chunk = Vec::with_capacity(length);
        while chunk.len() < length {
            let at = offset + chunk.len() as u64;
            let block = self.block(at / BLOCK as u64)?;
            let rest = &block[(at % BLOCK as u64) as usize..];
            chunk.extend_from_slice(&rest[..rest.len().min(length - chunk.len())]);
        }
        Ok(chunk)
    }

    /// Reads the whole snapshot. Returns an error if it is damaged.
    pub fn verify(&mut self) -> Result<(), SnapshotError> {
        for number in 0..self.len.div_ceil(BLOCK as u64) {
            self.block(number)?;
        }
        Ok(())
    }

    /// The payload of block `number`, which must start before the end.
    fn block(&mut self, number: u64) -> Result<&[u8], SnapshotError> {
        if self.block_number != Some(number) {
            self.block_number = None;
            let wanted = (self.len - number * BLOCK as u64).min(BLOCK as u64) as usize;
            self.block.resize(BLOCK_HEAD + wanted, 0);
            let offset = self.header.block_offset(number);
            self.file.read_at(&mut self.block, offset)?;
            let (head, payload) = self.block.split_at(BLOCK_HEAD);
            let (checksum, length) = parse_block_head(head.try_into().expect("a head"));
            if length != wanted || self.header.block_checksum(number, payload) != checksum {
                let what = "a block is damaged";
                return Err(Damage { file: self.name.name(), offset, what }.into());
            }
            self.block_number = Some(number);
        }
        Ok(&self.block[BLOCK_HEAD..])
    }
}

impl<F: DiskFile> io::Read for SnapshotReader<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() || self.cursor >= self.len {
            return Ok(0);
        }
        let cursor = self.cursor;
        let block = self.block(cursor / BLOCK as u64).map_err(|error| match error {
            SnapshotError::Io(error) => error,
            other => io::Error::new(io::ErrorKind::InvalidData, other),
        })?;
        let rest = &block[(cursor % BLOCK as u64) as usize..];
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        self.cursor += count as u64;
        Ok(count)
    }
}

impl<F> io::Seek for SnapshotReader<F> {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        let cursor = match to {
            io::SeekFrom::Start(offset) => Some(offset),
            io::SeekFrom::Current(distance) => self.cursor.checked_add_signed(distance),
            io::SeekFrom::End(distance) => self.len.checked_add_signed(distance),
        };
        self.cursor = cursor.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.cursor)
    }
}
