//! [`StoppedMember`]: the log and the store of a member that does not run.

use crate::value_file::{self, Verification};
use driftless::internal::RealDisk;
use driftless::raft::{HardState, Index, Membership, Position};
use driftless::{Members, OpenError};
use driftless_kv::{Command, Reader, Store};
use driftless_node::codec::Entry;
use driftless_node::log::{Identity, Log, Opened, Options, Recovered, SnapshotStore};
use driftless_node::machine::StateMachine as _;
use driftless_node::{Replay, SnapshotPort, command_in};
use std::path::Path;

/// The size of the values that stay in memory, and of the entries that are read at once.
const RESIDENT_BYTES_MAX: usize = 8 << 20;
const READ_BYTES_MAX: u64 = 1 << 20;

/// Why the state of a stopped member cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum StoppedError {
    /// The directory cannot be opened.
    #[error("{0}")]
    Open(#[from] OpenError),
    /// The log or the snapshot is damaged.
    #[error("{0}")]
    Damaged(String),
}

/// A member whose directory is locked, and whose entries are applied on demand.
pub struct StoppedMember {
    log: Log<RealDisk>,
    identity: Identity,
    found: Recovered,
    replay: Replay,
    store: Store,
    /// It keeps the value file open for the store.
    _snapshots: SnapshotPort<RealDisk>,
}

impl StoppedMember {
    /// Opens the log in `files`, and loads its snapshot. The values of later entries go to free pages of the value file.
    pub fn open(files: &Path) -> Result<Self, StoppedError> {
        Self::open_with(files, Verification::IfSuspect)
    }

    /// Like [`Self::open`], for a caller that reads all values. It fails if one is damaged, whereas a later read would end
    /// the process.
    pub fn open_and_verify(files: &Path) -> Result<Self, StoppedError> {
        Self::open_with(files, Verification::Always)
    }

    fn open_with(files: &Path, verification: Verification) -> Result<Self, StoppedError> {
        if !RealDisk::is_at(files) {
            return Err(OpenError::NotFound.into());
        }
        let disk = RealDisk::open(files)?;
        let Opened { log, identity, groups } = Log::open(disk.clone(), None, Options::default())?;
        let found = groups.into_iter().next().ok_or(OpenError::NotFound)?;
        if let Some(position) = found.damaged.first() {
            return Err(damaged(format!("entry {position} is damaged")));
        }
        let mut store = Store::new();
        store
            .keep_values_in(value_file::of_stopped_member(files, verification), RESIDENT_BYTES_MAX);
        let snapshots = SnapshotStore::open(disk).map_err(OpenError::Io)?;
        let mut snapshots = SnapshotPort::new(snapshots, found.group);
        let mut sidecar = driftless::Bytes::new();
        // A witness has no file for its snapshot.
        let has_file = !found.membership.is_witness(identity.node_id);
        if let Some(meta) =
            found.snapshot.as_ref().filter(|it| has_file && it.last > Position::ZERO)
        {
            sidecar = snapshots.load(meta, &mut store).map_err(|why| damaged(why.to_string()))?;
        }
        let replay = Replay::new(&found, &sidecar).ok_or(damaged("the snapshot is invalid"))?;
        Ok(Self { log, identity, found, replay, store, _snapshots: snapshots })
    }

    /// The owner of the directory.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The term and the vote.
    pub fn hard_state(&self) -> HardState {
        self.found.hard_state
    }

    /// The last entry of the log.
    pub fn last(&self) -> Position {
        self.found.trail.last()
    }

    /// The membership at the end of the log.
    pub fn last_membership(&self) -> &Membership {
        &self.found.membership
    }

    /// Applies the entries that this member knows to be committed.
    pub fn apply_committed(&mut self) -> Result<(), StoppedError> {
        // The commit index is written with the next record, so it lacks the last entries even after
        // a normal stop. The only voter commits all of its log.
        let known = self.found.hard_state.commit_index;
        let is_alone = self.found.membership.is_quorum(|id| id == self.identity.node_id);
        let last = if is_alone { self.last().index } else { known };
        while self.applied().index < last {
            let entries = self.read(last)?;
            self.apply(&entries)?;
        }
        Ok(())
    }

    /// The next entries up to `last`, at least one.
    pub fn read(&self, last: Index) -> Result<Vec<Entry>, StoppedError> {
        let first = self.applied().index.next();
        self.log.read(self.found.group, first, last, READ_BYTES_MAX).map_err(damaged)
    }

    /// Applies the next entries.
    pub fn apply(&mut self, entries: &[Entry]) -> Result<(), StoppedError> {
        self.replay.apply(entries, &mut self.store).map_err(damaged)?;
        let reader = self.store.reader();
        while reader.sweep() | reader.transfer_values() {}
        Ok(())
    }

    /// The command in an entry. It has no effect if it repeats an earlier one.
    pub fn command_in(entry: &Entry) -> Option<Command> {
        Command::decode_with_caller(&command_in(entry)?).ok().map(|(command, _)| command)
    }

    /// The last applied entry.
    pub fn applied(&self) -> Position {
        self.replay.applied()
    }

    /// The store as of that entry.
    pub fn reader(&self) -> Reader {
        self.store.reader()
    }

    /// The membership as of that entry.
    pub fn membership(&self) -> &Membership {
        self.replay.membership()
    }

    /// The members as of that entry.
    pub fn members(&self) -> Members {
        let mut members = self.replay.members();
        for (id, member) in members.members.iter_mut().filter(|(_, it)| it.address.is_none()) {
            member.address = self.identity.cluster.addresses.get(id).cloned();
        }
        members
    }

    /// Whether a comparison has shown that its state differs from that of the other members.
    pub fn differs(&self) -> bool {
        self.replay.differs(self.identity.node_id)
    }
}

fn damaged(why: impl std::fmt::Display) -> StoppedError {
    StoppedError::Damaged(why.to_string())
}
