//! The data directory as each member sees it: with only its own snapshots.
//!
//! The snapshots of all members are in one folder. An index in memory replaces its listing, which
//! would take longer than writing a small snapshot.

mod any_disk;
mod names;
#[cfg(test)]
mod tests;

use crate::metadata::Slot;
use any_disk::{AnyDisk, AnyFile};
use driftless_node::SnapshotPort;
use driftless_node::log::{Disk, SnapshotStore};
use driftless_node::raft::GroupId;
use names::SnapshotNames;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const SNAPSHOTS: &str = "snapshots";

/// The data directory of a host. Clones share it.
#[derive(Clone)]
pub struct Files {
    inner: Arc<Indexed<dyn AnyDisk>>,
}

struct Indexed<D: ?Sized> {
    /// Equals the listing of the folder, because all changes pass through a [`GroupDisk`].
    names: Mutex<SnapshotNames>,
    disk: D,
}

/// The data directory as one member sees it, or as the log does.
#[derive(Clone)]
pub struct GroupDisk {
    files: Files,
    user: User,
}

#[derive(Clone, Copy)]
enum User {
    /// The log lists snapshots to estimate the space that will be free soon. So it sees only those that
    /// are about to be replaced or completed.
    Log,
    Member {
        slot: Slot,
        group: GroupId,
    },
}

impl Files {
    /// Reads the names of the snapshots on `disk`.
    pub fn open<D: Disk + Clone + Sync>(disk: D) -> io::Result<Self> {
        SnapshotStore::open(disk.clone())?;
        let mut names = SnapshotNames::default();
        for name in Disk::list(&disk, SNAPSHOTS)? {
            names.insert(&name);
        }
        Ok(Self { inner: Arc::new(Indexed { names: Mutex::new(names), disk }) })
    }

    /// The disk for the log.
    pub fn for_log(&self) -> GroupDisk {
        GroupDisk { files: self.clone(), user: User::Log }
    }

    /// The snapshots of one member.
    pub(crate) fn port(&self, slot: Slot, group: GroupId) -> SnapshotPort<GroupDisk> {
        let disk = GroupDisk { files: self.clone(), user: User::Member { slot, group } };
        SnapshotPort::new(SnapshotStore::opened(disk), slot.in_log())
    }

    /// The members that have snapshots.
    pub(crate) fn slots(&self) -> Vec<Slot> {
        self.names().slots()
    }

    /// Removes the snapshots of a member. Files that remain are removed after the next start.
    pub(crate) fn erase(&self, slot: Slot) {
        let names = self.names().of(slot);
        for name in names {
            let _ = Disk::remove(&self.for_log(), &format!("{SNAPSHOTS}/{name}"));
        }
    }

    fn names(&self) -> MutexGuard<'_, SnapshotNames> {
        self.inner.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl GroupDisk {
    /// The beginning of the names of a member's files beside the log.
    fn prefix(&self) -> String {
        match self.user {
            User::Log => String::new(),
            User::Member { group, .. } => format!("group-{}-", group.0),
        }
    }

    /// A snapshot needs no prefix, because its name contains the slot.
    fn path(&self, name: &str) -> String {
        if name.contains('/') { name.to_owned() } else { self.prefix() + name }
    }
}

impl Disk for GroupDisk {
    type File = AnyFile;

    fn open(&self, name: &str) -> io::Result<AnyFile> {
        self.files.inner.disk.open(&self.path(name))
    }

    fn create(&self, name: &str) -> io::Result<AnyFile> {
        let file = self.files.inner.disk.create(&self.path(name))?;
        self.files.names().insert(name);
        Ok(file)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        if directory != SNAPSHOTS {
            let names = self.files.inner.disk.list(directory)?;
            let prefix = self.prefix();
            let own = names.iter().filter_map(|name| name.strip_prefix(&prefix));
            return Ok(own.map(str::to_owned).collect());
        }
        Ok(match self.user {
            User::Log => self.files.names().of_changing_members(),
            User::Member { slot, .. } => self.files.names().of(slot),
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.inner.disk.rename(&self.path(from), &self.path(to))?;
        let mut names = self.files.names();
        names.remove(from);
        names.insert(to);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let removed = self.files.inner.disk.remove(&self.path(name));
        let is_gone = match &removed {
            Ok(()) => true,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if is_gone {
            self.files.names().remove(name);
        }
        removed
    }

    fn sync_directory(&self, directory: &str) -> io::Result<()> {
        self.files.inner.disk.sync_directory(directory)
    }

    fn available(&self) -> io::Result<u64> {
        self.files.inner.disk.available()
    }

    fn available_for_snapshots(&self) -> Option<u64> {
        self.files.inner.disk.available_for_snapshots()
    }
}
