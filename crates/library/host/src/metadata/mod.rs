//! The metadata group: a group of all hosts, whose state says which groups exist and where their members are.
//!
//! A host creates a member only if the metadata group has *placed* it there, and erases it only after the
//! metadata group has dropped it for good. So no member begins twice with an empty log, no group is
//! bootstrapped twice, and a deleted group never returns.

mod command;
mod encoding;
mod ids;
mod state;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use driftless_node::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless_node::raft::GroupId;
use std::collections::BTreeSet;
use std::io::{Cursor, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use command::{Command, Reply, VERSION};
pub use ids::{HOST_ID_MAX, METADATA_GROUP, Slot, host_of};
pub(crate) use state::ANY_EXPORT;
pub use state::{GroupRecord, Move, Placement, Recoveries, State};

/// The state machine of the metadata group, which is also its own reader.
#[derive(Clone, Debug, Default)]
pub struct Metadata(Arc<Mutex<Replica>>);

#[derive(Debug, Default)]
struct Replica {
    state: State,
    /// The groups that may have changed since the host last looked.
    changed: BTreeSet<GroupId>,
}

impl Metadata {
    /// Reads the state, as of the last entry that this host has applied.
    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.lock().state)
    }

    /// The groups that may have changed since the previous call.
    pub(crate) fn take_changed(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.lock().changed)
    }

    fn lock(&self) -> MutexGuard<'_, Replica> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Replica {
    fn apply(&mut self, command: &Bytes) -> Reply {
        let Ok(command) = Command::decode(command) else { return Reply::Unknown };
        if let Some(group) = command.group() {
            self.changed.insert(group);
        }
        match self.state.apply(command) {
            Ok(()) => Reply::Done,
            Err(refusal) => refusal,
        }
    }
}

impl StateMachine for Metadata {
    type Reader = Self;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let mut replica = self.lock();
        let mut replies = Vec::with_capacity(batch.commands.len());
        for command in batch.commands {
            replies.push(replica.apply(command).encode());
        }
        replies
    }

    fn reader(&self) -> Self {
        self.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Cursor::new(self.read(State::encode)))
    }

    fn newest_version(&self) -> u32 {
        VERSION
    }

    fn frees_space(command: &Bytes) -> bool {
        // A move is the way to empty a full disk.
        !matches!(Command::decode(command), Ok(Command::Create(..) | Command::Import(..)))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let state = State::decode(bytes.into())?;
        let mut replica = self.lock();
        let before = std::mem::replace(&mut replica.state, state);
        let Replica { state, changed } = &mut *replica;
        changed.extend(before.groups.keys().chain(state.groups.keys()));
        Ok(())
    }
}
