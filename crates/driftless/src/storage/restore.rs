//! Creates the data directory of a member from a backup.

use crate::cluster_id::{ClusterId, GROUP};
use crate::storage::disk::{
    ADMIN_SOCKET, INTENT_PREFIX, LOCK, RESTORING, RealDisk, SNAPSHOTS, START_FROM,
};
use driftless_node::codec::{Version, Versions};
use driftless_node::log::{Disk, Identity, Log, OpenError, Opened, Options, SnapshotStore};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Membership, NodeId, Position};
use driftless_node::{FirstState, RestoredState, SnapshotPort, restored_state};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Why a data directory was not created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreMemberError {
    /// The directory exists and is not empty.
    #[error("the data directory {} is not empty: choose another one", .0.display())]
    NotEmpty(PathBuf),
    /// The members do not include this member.
    #[error("member {0} is not among the given members")]
    NotAMember(NodeId),
    /// Creating the log failed.
    #[error("{}: {error}", directory.display())]
    Open {
        /// The directory.
        directory: PathBuf,
        /// The cause.
        error: OpenError,
    },
    /// A write failed.
    #[error("cannot write to {}: {error}", directory.display())]
    Write {
        /// The directory.
        directory: PathBuf,
        /// The cause.
        error: io::Error,
    },
}

/// Creates the data directory of one member of a new cluster, whose state machine starts with the state
/// of `machine`. Call it for each member, with the same state and the same members with their peer
/// addresses. Then start them with [`Builder`](crate::Builder) as members with data.
///
/// `checksum` is a checksum of the state. Members that were restored with different checksums
/// refuse each other.
///
/// The directory must not exist, or be empty. No member starts in it before it is complete. If the
/// call is interrupted, repeat it.
pub fn restore_member<M: StateMachine>(
    directory: impl AsRef<Path>,
    cluster: impl Into<ClusterId>,
    node_id: NodeId,
    members: &BTreeMap<NodeId, String>,
    machine: &mut M,
    checksum: u64,
) -> Result<(), RestoreMemberError> {
    let mut restoring = Restoring::begin(directory.as_ref())?;
    let voters = Membership::of(members.keys().copied());
    let mut frozen = machine.snapshot();
    let first = FirstState::Snapshot(frozen.as_mut());
    restoring.complete(cluster.into(), node_id, voters, members, first, checksum)
}

/// A directory that is being restored. It is emptied again if this is dropped before it is complete.
pub struct Restoring {
    disk: RealDisk,
    existed: bool,
    /// Whether the directory had the mark before. It then keeps it.
    was_interrupted: bool,
    is_complete: bool,
    /// The log continues after this position.
    last: Position,
    agreed: Versions,
    removed: Vec<NodeId>,
}

impl Restoring {
    /// Locks the directory and marks it as incomplete.
    pub fn begin(directory: &Path) -> Result<Self, RestoreMemberError> {
        let failed = |error| RestoreMemberError::Write { directory: directory.to_owned(), error };
        let existed = directory.try_exists().map_err(failed)?;
        let is_interrupted = Self::is_incomplete(directory);
        if existed && !is_interrupted && !files_in(directory).map_err(failed)?.is_empty() {
            return Err(RestoreMemberError::NotEmpty(directory.to_owned()));
        }
        let disk = RealDisk::open_to_restore(directory)
            .map_err(|error| RestoreMemberError::Open { directory: directory.to_owned(), error })?;
        let restoring = Self {
            disk,
            existed,
            was_interrupted: is_interrupted,
            is_complete: false,
            last: Position::ZERO,
            agreed: Versions::default(),
            removed: Vec::new(),
        };
        restoring.remove_files().map_err(failed)?;
        Ok(restoring)
    }

    /// Whether a restore into this directory was begun and not completed.
    pub fn is_incomplete(directory: &Path) -> bool {
        directory.join(RESTORING).exists()
    }

    /// Lets terms and indexes continue after those of another cluster, whose clients need all features
    /// at once. So the members need not agree on versions: those with an older program are refused.
    pub fn continue_after(&mut self, last: Position, machine: u32) {
        (self.last, self.agreed) = (last, Versions { protocol: Version::NEWEST, machine });
    }

    /// Keeps out the members that the other cluster has removed.
    pub fn keep_removed(&mut self, removed: Vec<NodeId>) {
        self.removed = removed;
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        self.disk.path()
    }

    /// Writes the data as described for [`restore_member`], and removes the mark.
    pub fn complete(
        &mut self,
        cluster: ClusterId,
        node_id: NodeId,
        membership: Membership,
        members: &BTreeMap<NodeId, String>,
        first: FirstState<'_>,
        checksum: u64,
    ) -> Result<(), RestoreMemberError> {
        let mut state =
            restored_state(self.last, self.agreed, GROUP, membership, members, checksum);
        driftless_node::add_removed(&mut state, &self.removed);
        self.complete_with(cluster, node_id, state, first)
    }

    /// Completes the restore with the node's part of the state and the frozen part of the state
    /// machine.
    pub(crate) fn complete_with(
        &mut self,
        cluster: ClusterId,
        node_id: NodeId,
        state: RestoredState,
        first: FirstState<'_>,
    ) -> Result<(), RestoreMemberError> {
        if !state.cluster.addresses.contains_key(&node_id) {
            return Err(RestoreMemberError::NotAMember(node_id));
        }
        create(&self.disk, cluster, node_id, state, first).map_err(|error| {
            RestoreMemberError::Open { directory: self.path().to_owned(), error }
        })?;
        self.is_complete = true;
        Ok(())
    }

    /// Lets `write` create the files, and then removes the mark.
    pub(crate) fn complete_by(
        &mut self,
        write: impl FnOnce(&RealDisk) -> io::Result<()>,
    ) -> Result<(), RestoreMemberError> {
        write(&self.disk)
            .and_then(|()| self.disk.remove(RESTORING))
            .and_then(|()| self.disk.sync_directory(""))
            .map_err(|error| RestoreMemberError::Write {
                directory: self.path().to_owned(),
                error,
            })?;
        self.is_complete = true;
        Ok(())
    }

    fn remove_files(&self) -> io::Result<()> {
        files_in(self.path())?.iter().try_for_each(fs::remove_file)
    }
}

impl Drop for Restoring {
    fn drop(&mut self) {
        // The data is useless, and the disk may be full.
        if !self.is_complete && self.remove_files().is_ok() {
            if self.was_interrupted {
                return;
            }
            let _ = fs::remove_dir(self.path().join(SNAPSHOTS));
            let _ = self.disk.remove(RESTORING).and_then(|()| self.disk.remove(LOCK));
            if !self.existed {
                let _ = fs::remove_dir(self.path());
            }
        }
    }
}

/// The content of a directory, without what a new one may contain.
pub(crate) fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        match entry.file_name().to_str() {
            Some(ADMIN_SOCKET | LOCK | RESTORING | START_FROM | "lost+found") => {}
            Some(name) if name.starts_with(INTENT_PREFIX) => {}
            Some(SNAPSHOTS) => files.extend(files_in(&entry.path())?),
            _ => files.push(entry.path()),
        }
    }
    Ok(files)
}

/// Writes the files of a member, and then removes the mark.
fn create(
    disk: &(impl Disk + Clone),
    cluster: ClusterId,
    node_id: NodeId,
    state: RestoredState,
    first: FirstState<'_>,
) -> Result<(), OpenError> {
    let random = || getrandom::u64().map_err(io::Error::from);
    let identity = Identity::new(cluster.0, node_id, random()?);
    let options = Options { drawn: random()?, ..Options::default() };
    let groups = [(GROUP, state.meta.membership.clone())];
    let Opened { mut log, .. } = Log::create(disk.clone(), &identity, &groups, options)?;
    let mut snapshots = SnapshotPort::new(SnapshotStore::open(disk.clone())?, GROUP);
    let saved = snapshots.save_first(&state.meta, &state.sidecar, identity.incarnation, first);
    saved.map_err(io::Error::other)?;
    log.append(&[state.record]).map_err(io::Error::other)?;
    log.write_cluster(state.cluster)?;
    log.idle().map_err(io::Error::other)?;
    drop(log);
    disk.remove(RESTORING)?;
    Ok(disk.sync_directory("")?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_node::log::memory::MemoryDisk;

    static STATE: [u8; 200_000] = [7; 200_000];

    /// Creates a member on a disk with a fault. Returns whether that has succeeded.
    fn create_with(fault: impl Fn(&MemoryDisk)) -> bool {
        let disk = MemoryDisk::new();
        disk.put(RESTORING, b"");
        fault(&disk);
        let (id, agreed) = (NodeId(1), Versions::default());
        let addresses = [(id, "127.0.0.1:1".to_owned())].into();
        let state =
            restored_state(Position::ZERO, agreed, GROUP, Membership::of([id]), &addresses, 0);
        let last = state.meta.last;
        let mut frozen = io::Cursor::new(STATE.to_vec());
        let created = create(&disk, ClusterId(1), id, state, FirstState::Snapshot(&mut frozen));
        for seed in 0..2 {
            let disk = disk.fork();
            disk.crash(seed);
            if disk.contents(RESTORING).is_some() {
                assert!(created.is_err());
                continue;
            }
            let opened = Log::open(disk.clone(), None, Options::default()).unwrap();
            assert_eq!(opened.groups[0].snapshot.as_ref().unwrap().last, last);
            let mut snapshot = SnapshotStore::open(disk).unwrap().read(GROUP, last).unwrap();
            assert!(snapshot.read_chunk_at(0, usize::MAX).unwrap().ends_with(&STATE));
        }
        created.is_ok()
    }

    #[test]
    #[ignore = "long: .ci/run runs it"]
    fn after_a_power_failure_or_a_full_disk_the_member_is_whole_or_marked_as_incomplete() {
        let calls = (0..10_000).find(|calls| create_with(|disk| disk.power_cut_after(*calls)));
        let sizes = (0..1_000).map(|step| step * step * 500);
        let writes =
            sizes.take_while(|it| !create_with(|disk| disk.limit_bytes(Some(*it)))).count();
        assert!(calls > Some(20) && (20..1_000).contains(&writes), "{calls:?} {writes}");
    }
}
