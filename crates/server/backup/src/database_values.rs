//! [`DatabaseValues`]: values that a store evicts without writing them, because etcd's database has them.
//!
//! A takeover pauses the cluster while it loads that database. A copy of the values in a temporary file would take
//! longer than all the rest of the load.

use crate::BackupError;
use driftless_kv::{StoredValues, ValueSource};
use rustix::fs::{Mode, OFlags, openat};
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// Values that are at most this far apart in the database are read together.
const GAP_BYTES_MAX: u64 = 1 << 10;
/// An empty file beside a database in which a value has changed. The database has no checksums, so the next
/// process would accept that value.
const DAMAGE_MARK: &str = "db.damaged";
const DAMAGE: &str = "a value in etcd's database has changed on the disk: migrate the other members, and \
    replace this one. If it is the only member, restore a backup, or delete db.damaged to accept the damage";

/// Fails if a takeover has found that the database in the folder `snap` is damaged.
pub(crate) fn check_no_damage_is_known(snap: &Path) -> Result<(), BackupError> {
    let mark = snap.join(DAMAGE_MARK);
    if mark.exists() {
        return Err(BackupError::Unsupported(format!("{} shows that {DAMAGE}", mark.display())));
    }
    Ok(())
}

/// The source of a builder that gets all of its values from one database. The database must not change afterwards.
pub(crate) struct DatabaseValues {
    file: Arc<File>,
    /// The folder of the database. A takeover moves it.
    folder: Arc<File>,
    /// The offset and the length of each value that is not evicted yet. A builder evicts them in this order.
    resident: Mutex<VecDeque<(u64, usize)>>,
}

impl DatabaseValues {
    pub(crate) fn new(file: Arc<File>, folder: Arc<File>) -> Self {
        Self { file, folder, resident: Mutex::default() }
    }

    /// Notes the place of the builder's next value.
    pub(crate) fn push(&self, offset: u64, length: usize) {
        self.resident.lock().expect("no thread has panicked").push_back((offset, length));
    }
}

impl ValueSource for DatabaseValues {
    fn evict(&self, values: &[u8]) -> Arc<dyn StoredValues> {
        let mut resident = self.resident.lock().expect("no thread has panicked");
        let (mut places, mut from) = (Vec::new(), 0);
        while from < values.len() {
            let (offset, length) = resident.pop_front().expect("each value was pushed");
            let checksum = crc32c::crc32c(&values[from..from + length]);
            let narrow = |bytes| u32::try_from(bytes).expect("bbolt has lengths of 32 bits");
            places.push(Place { offset, from: narrow(from), length: narrow(length), checksum });
            from += length;
        }
        let (file, folder) = (Arc::clone(&self.file), Arc::clone(&self.folder));
        Arc::new(Evicted { file, folder, places: places.into() })
    }
}

/// The values of one eviction.
struct Evicted {
    file: Arc<File>,
    folder: Arc<File>,
    places: Box<[Place]>,
}

/// One value: its offset in the database, and its position among the values of its eviction.
struct Place {
    offset: u64,
    from: u32,
    length: u32,
    checksum: u32,
}

impl Place {
    fn in_file(&self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.length)
    }

    fn in_eviction(&self) -> Range<usize> {
        self.from as usize..self.from as usize + self.length as usize
    }

    fn is_followed_by(&self, next: &Self) -> bool {
        next.offset.checked_sub(self.in_file().end).is_some_and(|gap| gap <= GAP_BYTES_MAX)
    }
}

impl Evicted {
    fn try_read(&self, range: Range<usize>) -> io::Result<Vec<u8>> {
        let from = self.places.partition_point(|place| place.in_eviction().end <= range.start);
        let until = self.places.partition_point(|place| place.in_eviction().start < range.end);
        let (mut values, mut bytes) = (Vec::with_capacity(range.len()), Vec::new());
        for run in self.places[from..until].chunk_by(Place::is_followed_by) {
            let offset = run[0].offset;
            bytes.resize((run[run.len() - 1].in_file().end - offset) as usize, 0);
            self.file.read_exact_at(&mut bytes, offset)?;

            for place in run {
                let value = &bytes[(place.offset - offset) as usize..][..place.length as usize];
                if crc32c::crc32c(value) != place.checksum {
                    return Err(io::ErrorKind::InvalidData.into());
                }
                let within = |at: usize| at.saturating_sub(place.from as usize).min(value.len());
                values.extend_from_slice(&value[within(range.start)..within(range.end)]);
            }
        }
        Ok(values)
    }

    fn mark_as_damaged(&self) -> io::Result<()> {
        let flags = OFlags::CREATE | OFlags::WRONLY | OFlags::CLOEXEC;
        File::from(openat(&self.folder, DAMAGE_MARK, flags, Mode::RUSR | Mode::WUSR)?)
            .sync_all()?;
        self.folder.sync_all()
    }

    /// Ends the process with one of the server's exit codes: 1 allows a restart, and 2 does not.
    fn stop(&self, error: &io::Error) -> ! {
        if error.kind() != io::ErrorKind::InvalidData {
            log::error!(
                "this member stops, because it cannot read a value from etcd's database: {error}. \
                 Check the disk of the data directory, and restart the member"
            );
            std::process::exit(1)
        }

        let marked = self.mark_as_damaged();
        log::error!("this member stops, because {DAMAGE}");
        if let Err(error) = marked {
            log::error!("do not start this member again: it cannot create {DAMAGE_MARK}: {error}");
        }
        std::process::exit(2)
    }
}

impl StoredValues for Evicted {
    fn read(&self, range: Range<usize>) -> Vec<u8> {
        self.try_read(range).unwrap_or_else(|error| self.stop(&error))
    }

    fn read_if_cached(&self, _: Range<usize>) -> Option<Vec<u8>> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_has_changed_in_the_database_is_not_returned() {
        let file = Arc::new(tempfile::tempfile().unwrap());
        file.write_all_at(b"..first...second", 0).unwrap();
        let place = |offset, from, value: &[u8]| Place {
            offset,
            from,
            length: value.len() as u32,
            checksum: crc32c::crc32c(value),
        };
        let places = [place(2, 0, b"first"), place(10, 5, b"second")].into();
        let evicted = Evicted { file: Arc::clone(&file), folder: Arc::clone(&file), places };
        assert_eq!(evicted.try_read(3..8).unwrap(), b"stsec");

        file.write_all_at(b"D", 15).unwrap();
        assert_eq!(evicted.try_read(0..5).unwrap(), b"first");
        assert_eq!(evicted.try_read(3..8).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
