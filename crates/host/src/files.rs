//! The data directory as each member sees it: with only its own snapshots.
//!
//! The snapshots of all members are in one folder. An index in memory replaces its listing, which
//! would take longer than writing a small snapshot.

use crate::directory::Slot;
use driftless_node::SnapshotPort;
use driftless_node::log::internal::{opened_store, snapshot_file};
use driftless_node::log::{Disk, DiskFile, SnapshotStore};
use driftless_node::raft::GroupId;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const SNAPSHOTS: &str = "snapshots";

/// The data directory of a host. Clones share it.
#[derive(Clone)]
pub struct Files(Arc<Indexed<dyn AnyDisk>>);

struct Indexed<D: ?Sized> {
    index: Mutex<Index>,
    disk: D,
}

#[derive(Default)]
struct Index {
    /// The names in the folder of the snapshots.
    names: BTreeMap<Slot, BTreeSet<String>>,
    /// The members with an incomplete snapshot, or with more than one snapshot.
    changing: BTreeSet<Slot>,
}

/// The files of one member, or those of the log.
#[derive(Clone)]
pub struct GroupDisk {
    files: Files,
    /// `None`: the log, which lists only the snapshots that are about to be replaced or completed.
    member: Option<(Slot, GroupId)>,
}

impl Files {
    /// Reads the names of the snapshots on `disk`.
    pub fn open<D: Disk + Clone + Sync>(disk: D) -> io::Result<Self> {
        SnapshotStore::open(disk.clone())?;
        let mut index = Index::default();
        Disk::list(&disk, SNAPSHOTS)?.iter().for_each(|name| index.set(name, true));
        Ok(Self(Arc::new(Indexed { index: Mutex::new(index), disk })))
    }

    /// The disk for the log.
    pub fn for_log(&self) -> GroupDisk {
        GroupDisk { files: self.clone(), member: None }
    }

    pub(crate) fn port(&self, slot: Slot, group: GroupId) -> SnapshotPort<GroupDisk> {
        let disk = GroupDisk { files: self.clone(), member: Some((slot, group)) };
        SnapshotPort::new(opened_store(disk), slot.in_log())
    }

    /// The members that have snapshots.
    pub(crate) fn slots(&self) -> Vec<Slot> {
        self.index().names.keys().copied().collect()
    }

    /// Removes the snapshots of a member. Files that remain are removed after the next start.
    pub(crate) fn erase(&self, slot: Slot) {
        let names = self.index().names.get(&slot).cloned().unwrap_or_default();
        for name in names {
            let _ = Disk::remove(&self.for_log(), &format!("{SNAPSHOTS}/{name}"));
        }
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.0.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index {
    fn set(&mut self, path: &str, exists: bool) {
        let Some(file) = snapshot_file(path) else { return };
        let (slot, name) = (Slot(file.group.0), path.rsplit('/').next().unwrap_or(path));
        let names = self.names.entry(slot).or_default();
        if exists {
            names.insert(name.to_owned());
        } else {
            names.remove(name);
        }
        let is_part = |name: &String| snapshot_file(name).is_some_and(|file| file.is_part);
        if names.len() > 1 || names.iter().any(is_part) {
            self.changing.insert(slot);
        } else {
            self.changing.remove(&slot);
        }
        if names.is_empty() {
            self.names.remove(&slot);
        }
    }
}

impl GroupDisk {
    /// The beginning of the names of a member's files beside the log.
    fn prefix(&self) -> String {
        self.member.map_or_else(String::new, |(_, group)| format!("group-{}-", group.0))
    }

    fn path(&self, name: &str) -> String {
        if name.contains('/') { name.to_owned() } else { self.prefix() + name }
    }
}

impl Disk for GroupDisk {
    type File = AnyFile;

    fn open(&self, name: &str) -> io::Result<AnyFile> {
        self.files.0.disk.open(&self.path(name))
    }

    fn create(&self, name: &str) -> io::Result<AnyFile> {
        let file = self.files.0.disk.create(&self.path(name))?;
        self.files.index().set(name, true);
        Ok(file)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        if directory != SNAPSHOTS {
            let (names, prefix) = (self.files.0.disk.list(directory)?, self.prefix());
            return Ok(names
                .iter()
                .filter_map(|it| Some(it.strip_prefix(&prefix)?.into()))
                .collect());
        }
        let index = self.files.index();
        let of = |slot: &Slot| index.names.get(slot).into_iter().flatten().cloned();
        Ok(match &self.member {
            Some((slot, _)) => of(slot).collect(),
            None => index.changing.iter().flat_map(of).collect(),
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.0.disk.rename(&self.path(from), &self.path(to))?;
        let mut index = self.files.index();
        index.set(from, false);
        index.set(to, true);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let removed = self.files.0.disk.remove(&self.path(name));
        if removed.as_ref().err().is_none_or(|error| error.kind() == io::ErrorKind::NotFound) {
            self.files.index().set(name, false);
        }
        removed
    }

    fn sync_directory(&self, directory: &str) -> io::Result<()> {
        self.files.0.disk.sync_directory(directory)
    }

    fn available(&self) -> io::Result<u64> {
        self.files.0.disk.available()
    }

    fn available_for_snapshots(&self) -> Option<u64> {
        self.files.0.disk.available_for_snapshots()
    }
}

/// A [`Disk`] without its type, so that this package is compiled once, and optimised.
trait AnyDisk: Send + Sync {
    fn open(&self, name: &str) -> io::Result<AnyFile>;
    fn create(&self, name: &str) -> io::Result<AnyFile>;
    fn list(&self, directory: &str) -> io::Result<Vec<String>>;
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    fn sync_directory(&self, directory: &str) -> io::Result<()>;
    fn available(&self) -> io::Result<u64>;
    fn available_for_snapshots(&self) -> Option<u64>;
}

impl<D: Disk + Sync> AnyDisk for D {
    fn open(&self, name: &str) -> io::Result<AnyFile> {
        Ok(AnyFile(Box::new(Disk::open(self, name)?)))
    }

    fn create(&self, name: &str) -> io::Result<AnyFile> {
        Ok(AnyFile(Box::new(Disk::create(self, name)?)))
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        Disk::list(self, directory)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Disk::rename(self, from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Disk::remove(self, name)
    }

    fn sync_directory(&self, directory: &str) -> io::Result<()> {
        Disk::sync_directory(self, directory)
    }

    fn available(&self) -> io::Result<u64> {
        Disk::available(self)
    }

    fn available_for_snapshots(&self) -> Option<u64> {
        Disk::available_for_snapshots(self)
    }
}

/// A file of a [`GroupDisk`].
pub struct AnyFile(Box<dyn DiskFile>);

impl DiskFile for AnyFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn drop_cache(&self, offset: u64) {
        self.0.drop_cache(offset);
    }
}
