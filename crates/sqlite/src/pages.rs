//! Copies a database page by page, while commands go on. The copy keeps row IDs, sequences, triggers and the indexes of
//! virtual tables, and is itself a database.
//!
//! SQLite's own backup needs a further file as its destination. So the pages come straight from the database and its WAL,
//! by <https://sqlite.org/fileformat2.html>. An open read transaction keeps SQLite from changing those that it sees.

use crate::views::View;
use crate::wal::Frames;
use driftless_machine::Snapshot;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

const WAL_HEADER_BYTES: u64 = 32;
/// The header of a frame begins with the number of its page.
const FRAME_HEADER_BYTES: u64 = 24;
/// The page with this byte is never used, and Windows does not let it be read.
const LOCK_BYTE: u64 = 1 << 30;
/// These bytes of the first page are 2 in a database with a WAL, and otherwise 1.
const JOURNAL_MODE_BYTES: std::ops::Range<usize> = 18..20;

pub(crate) struct Pages {
    view: View,
    wal: File,
    page_bytes: u64,
    count: u64,
    /// The frames of the view that have not been scanned yet.
    unscanned_frames: std::ops::Range<u64>,
    /// For each page in the WAL, the offset of its newest content.
    in_wal: BTreeMap<u64, u64>,
    /// Pages are counted from 1.
    next: u64,
}

impl Pages {
    /// `frames` must have been counted after `view` began, and before the next commit.
    pub(crate) fn of(view: View, frames: Frames) -> crate::error::Result<Self> {
        let pragma =
            |name| view.sql().own(|it| it.pragma_query_value(None, name, |row| row.get(0)));
        let (page_bytes, count) = (pragma("page_size")?, pragma("page_count")?);
        if frames.written == u64::MAX {
            return Err("another process uses the database".into());
        }

        // If all frames are moved, the next commit may overwrite them. Otherwise, the view prevents that.
        let unscanned_frames = 0..if frames.moved == frames.written { 0 } else { frames.written };
        let wal = File::open(view.files().wal())?;
        Ok(Self {
            view,
            wal,
            page_bytes,
            count,
            unscanned_frames,
            in_wal: BTreeMap::new(),
            next: 1,
        })
    }

    fn scan_wal(&mut self) -> io::Result<()> {
        for frame in &mut self.unscanned_frames {
            let offset = WAL_HEADER_BYTES + frame * (FRAME_HEADER_BYTES + self.page_bytes);
            let mut page = [0; 4];
            self.wal.seek(SeekFrom::Start(offset))?;
            self.wal.read_exact(&mut page)?;
            self.in_wal.insert(u32::from_be_bytes(page).into(), offset + FRAME_HEADER_BYTES);
        }
        Ok(())
    }

    /// Appends the pages from `next` up to `until` as the database has them. Those that it lacks are zeros.
    fn read_database(&self, until: u64, out: &mut Vec<u8>) -> io::Result<()> {
        let (from_byte, bytes) =
            ((self.next - 1) * self.page_bytes, (until - self.next) * self.page_bytes);
        let end = out.len() + bytes as usize;
        if from_byte != LOCK_BYTE {
            // Only the thread for snapshots uses the position in this file.
            let mut database = self.view.database();
            database.seek(SeekFrom::Start(from_byte))?;
            database.take(bytes).read_to_end(out)?;
        }
        out.resize(end, 0);
        Ok(())
    }
}

impl Snapshot for Pages {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        self.scan_wal()?;

        // The lock page is a chunk of its own.
        let lock_page = LOCK_BYTE / self.page_bytes + 1;
        let limit = [lock_page, lock_page + 1]
            .into_iter()
            .find(|page| *page > self.next)
            .unwrap_or(u64::MAX);
        let wanted = (bytes_max as u64 / self.page_bytes).max(1);
        let until = self.next.saturating_add(wanted).min(limit).min(self.count + 1);

        let start = out.len();
        self.read_database(until, out)?;
        let chunk = &mut out[start..];
        for (page, offset) in self.in_wal.range(self.next..until) {
            let place = ((page - self.next) * self.page_bytes) as usize;
            self.wal.seek(SeekFrom::Start(*offset))?;
            self.wal.read_exact(&mut chunk[place..][..self.page_bytes as usize])?;
        }

        // Without a WAL, SQLite opens the copy on a read-only disk too.
        if self.next == 1 {
            chunk[JOURNAL_MODE_BYTES].fill(1);
        }
        self.next = until;
        Ok(())
    }
}
