//! Converts a [snapshot](crate::snapshot) to a [checkpoint](crate::checkpoint) while it arrives, so that its values are
//! written only once.
//!
//! The values go to free pages of the value file, and the state of the store stays as it is. Settled and log blocks
//! become segment blocks, and all others are copied. The load of the checkpoint checks their content.

use crate::checkpoint::Hold;
use crate::restore::blocks::Blocks;
use crate::snapshot::{LOG, MAGIC, SEGMENT, SETTLED, START_BYTES, put_block};
use crate::store::arena::{Kind, NewSegment};
use crate::store::record::Record;
use crate::store::value::Value;
use crate::value_file::{Extent, ValueFile};
use driftless_machine::RestoreError;
use driftless_machine::internal::{Checkpoint, Conversion, Converter};
use std::io;
use std::sync::Arc;

/// The most bytes that wait for a sync. So a slow disk slows the transfer down, instead of stalling its last chunk.
const UNSYNCED_BYTES_MAX: usize = 32 << 20;

pub(crate) struct SnapshotConverter {
    pub(crate) file: Arc<ValueFile>,
    pub(crate) segment_bytes: usize,
}

impl Converter for SnapshotConverter {
    fn begin(&self) -> Box<dyn Conversion> {
        self.file.forget_abandoned();
        let output = Output {
            file: Arc::clone(&self.file),
            segment: NewSegment::new(self.segment_bytes),
            extents: Vec::new(),
            content: Vec::new(),
            blocks: 0,
            unsynced_bytes: 0,
        };
        Box::new(SnapshotConversion { blocks: Blocks::new(), unread: Vec::new(), output })
    }
}

struct SnapshotConversion {
    blocks: Blocks,
    /// The beginning of the next block.
    unread: Vec<u8>,
    output: Output,
}

/// The checkpoint so far. If it is dropped, its pages are free again.
struct Output {
    file: Arc<ValueFile>,
    segment: NewSegment,
    extents: Vec<Arc<Extent>>,
    content: Vec<u8>,
    blocks: u64,
    unsynced_bytes: usize,
}

impl Conversion for SnapshotConversion {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.unread.extend_from_slice(bytes);
        let mut rest = &self.unread[..];
        if self.blocks.offset() == 0 {
            if rest.len() < START_BYTES {
                return Ok(());
            }
            let version = self.blocks.start(&mut rest).map_err(io::Error::other)?;
            self.output.content = [&MAGIC[..], &version.to_le_bytes()].concat();
        }

        while Blocks::is_complete(rest) {
            let kind = self.blocks.next(&mut rest).map_err(io::Error::other)?;
            match kind {
                SETTLED => self.output.add_records(Kind::Settled, &self.blocks)?,
                LOG => self.output.add_records(Kind::Log, &self.blocks)?,
                SEGMENT => return Err(damaged(&self.blocks, "it refers to another file")),
                _ => {
                    self.output.close_segment()?;
                    self.output.add_block(kind, self.blocks.payload());
                }
            }
        }
        self.unread.drain(..self.unread.len() - rest.len());
        Ok(())
    }

    fn finish(self: Box<Self>) -> io::Result<Checkpoint> {
        let Output { file, segment, extents, content, .. } = self.output;
        if !self.unread.is_empty() || !segment.is_empty() {
            return Err(damaged(&self.blocks, "the snapshot ends too early"));
        }

        file.sync()?;
        Ok(Checkpoint {
            content: Box::new(io::Cursor::new(content)),
            copy_bytes: self.blocks.offset(),
            release: Hold::new(&file, extents).into_release(),
        })
    }
}

impl Output {
    /// Adds the records of the last block.
    fn add_records(&mut self, kind: Kind, blocks: &Blocks) -> io::Result<()> {
        let mut rest = blocks.payload();
        while !rest.is_empty() {
            let (record, size) =
                Record::decode(rest).ok_or_else(|| damaged(blocks, "a record is invalid"))?;
            if !self.segment.has_space(kind, size) {
                self.close_segment()?;
            }

            let (head, value) = rest[..size].split_at(size - record.value.map_or(0, Value::len));
            self.segment.push(kind, head, value);
            rest = &rest[size..];
        }
        Ok(())
    }

    fn close_segment(&mut self) -> io::Result<()> {
        if self.segment.is_empty() {
            return Ok(());
        }

        let extent = self.file.write_converted(self.segment.values())?;
        self.unsynced_bytes += self.segment.values().len();
        let block = self.segment.take_encoded(&extent);
        self.add_block(SEGMENT, &block);
        self.extents.push(extent);

        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.unsynced_bytes = 0;
            self.file.sync()?;
        }
        // The thread for values syncs while the next bytes arrive.
        self.file.storage.request_transfer();
        Ok(())
    }

    fn add_block(&mut self, kind: u8, payload: &[u8]) {
        put_block(&mut self.content, self.blocks, kind, payload);
        self.blocks += 1;
    }
}

fn damaged(blocks: &Blocks, what: &'static str) -> io::Error {
    io::Error::other::<RestoreError>(blocks.damaged(what))
}
