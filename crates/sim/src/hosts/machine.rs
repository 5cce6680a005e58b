//! The state machine of the simulated groups: a few registers.

use bytes::{Buf, BufMut, Bytes};
use driftless_node::machine::{Batch, Durable, Failure, RestoreError, Snapshot, StateMachine};
use driftless_node::raft::GroupId;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Cursor, Read};
use std::sync::{Arc, Mutex};

pub(super) const KEYS: u64 = 3;

/// The number of applied commands, and the registers.
pub(super) type State = [u64; 1 + KEYS as usize];

/// The commands that the members of all groups have applied.
#[derive(Debug, Default)]
pub(super) struct Journal {
    applied: BTreeMap<GroupId, Vec<u64>>,
    values: BTreeSet<u64>,
    pub(super) violation: Option<String>,
    /// The next member that applies commands of this group fails.
    pub(super) failing: Option<GroupId>,
}

pub(super) struct Registers {
    group: GroupId,
    state: Arc<Mutex<State>>,
    journal: Arc<Mutex<Journal>>,
    has_failed: bool,
}

/// A command that swaps a register's value for `value`, which no other command has.
pub(super) fn command(group: GroupId, key: u64, value: u64, padding: usize) -> Bytes {
    let mut command = Vec::new();
    for word in [group.0, key, value] {
        command.put_u64_le(word);
    }
    command.put_bytes(0, padding);
    command.into()
}

impl Registers {
    pub(super) fn new(group: GroupId, journal: Arc<Mutex<Journal>>) -> Self {
        Self { group, state: Arc::default(), journal, has_failed: false }
    }
}

impl StateMachine for Registers {
    type Reader = Arc<Mutex<State>>;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let (mut state, mut journal) =
            (self.state.lock().expect("no panic"), self.journal.lock().expect("no panic"));
        self.has_failed |= journal.failing.take_if(|group| *group == self.group).is_some();
        let Journal { applied, values, violation, .. } = &mut *journal;
        let applied = applied.entry(self.group).or_default();
        let mut apply = |mut command: &[u8]| {
            let [group, key, value] = std::array::from_fn(|_| command.get_u64_le());
            if state[0] == applied.len() as u64 && values.insert(value) {
                applied.push(value);
            }
            if group != self.group.0 || applied.get(state[0] as usize) != Some(&value) {
                let (own, number) = (self.group.0, state[0]);
                *violation = Some(format!(
                    "group {own} applies {value} of group {group} as its command {number}"
                ));
            }
            state[0] += 1;
            Bytes::copy_from_slice(
                &std::mem::replace(&mut state[1 + key as usize], value).to_le_bytes(),
            )
        };
        batch.commands.iter().map(|command| apply(command)).collect()
    }

    fn reader(&self) -> Self::Reader {
        self.state.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        let state = *self.state.lock().expect("no panic");
        // Several chunks.
        Box::new(Cursor::new(state.map(u64::to_le_bytes).concat().repeat(20)))
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.snapshot())
    }

    fn frees_space(command: &Bytes) -> bool {
        command[8] == 0
    }

    fn failure(&self) -> Option<Failure> {
        self.has_failed.then(|| Failure { command: None, why: "injected".into() })
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = [0; size_of::<State>()];
        snapshot.read_exact(&mut bytes)?;
        let mut words = &bytes[..];
        *self.state.lock().expect("no panic") = std::array::from_fn(|_| words.get_u64_le());
        Ok(())
    }
}
