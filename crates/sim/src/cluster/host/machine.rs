//! The state machine of a hosted member. A host owns its machines and hides their types, so the simulator
//! gives it a wrapper through which the checks still see the machine and its batches.

use crate::erased::AnyMachine;
use crate::random::hash_bytes;
use bytes::Bytes;
use driftless_host::{Machine, erased_with};
use driftless_node::machine::{
    Batch, Durable, Failure, ReplyDigest, RestoreError, Snapshot, StateMachine, Tick,
};
use driftless_node::raft::Index;
use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The reason with which a machine fails on purpose.
pub(crate) const INJECTED_FAILURE: &str = "the simulator has made it fail";

/// The machine that the factory of a host returns next. A factory must be `Send`, so it cannot call the
/// workload.
pub(super) type NextMachine = Arc<Mutex<Option<SharedMachine>>>;

/// A state machine whose clones share it. It is its own reader.
#[derive(Clone)]
pub(crate) struct SharedMachine(Arc<Mutex<Inspected>>);

pub(crate) struct Inspected {
    pub(crate) machine: AnyMachine,
    /// Whether it reports a failure after its next batch.
    pub(crate) fails: bool,
    /// An upgraded program has one more version, which behaves like the one before it.
    is_upgraded: bool,
    /// The batch that was applied last, until it is checked.
    pub(super) unchecked: Option<AppliedBatch>,
}

pub(super) struct AppliedBatch {
    /// The hashes of the commands.
    pub(super) commands: Vec<u64>,
    /// The last entry, unless the batch has ended early.
    pub(super) through: Option<Index>,
}

impl SharedMachine {
    pub(super) fn new(machine: AnyMachine, is_upgraded: bool) -> Self {
        Self(Arc::new(Mutex::new(Inspected {
            machine,
            fails: false,
            is_upgraded,
            unchecked: None,
        })))
    }

    /// The machine as a host takes it.
    pub(super) fn for_host(self) -> Box<dyn Machine> {
        let frees_space = self.lock().machine.frees_space;
        erased_with(self, frees_space)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inspected> {
        // The host reports a panic of the machine.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StateMachine for SharedMachine {
    type Reader = Self;

    fn reader(&self) -> Self {
        self.clone()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let mut inspected = self.lock();
        let replies = inspected.machine.apply(batch);
        let applied = batch.commands.iter().take(replies.len());
        let is_complete = replies.len() == batch.commands.len();
        inspected.unchecked = Some(AppliedBatch {
            commands: applied.map(|command| hash_bytes(command)).collect(),
            through: is_complete.then_some(Index(batch.through.index)),
        });
        replies
    }

    fn failure(&self) -> Option<Failure> {
        let inspected = self.lock();
        let injected = || Failure { command: None, why: INJECTED_FAILURE.into() };
        inspected.machine.failure().or_else(|| inspected.fails.then(injected))
    }

    fn open(&mut self) -> Durable {
        self.lock().machine.open()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.lock().machine.snapshot()
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        self.lock().machine.state_to_compare()
    }

    fn reply_digests(&self, out: &mut Vec<ReplyDigest>) {
        self.lock().machine.reply_digests(out);
    }

    fn newest_version(&self) -> u32 {
        let inspected = self.lock();
        inspected.machine.newest_version() + u32::from(inspected.is_upgraded)
    }

    fn use_version(&mut self, version: u32) {
        let machine = &mut self.lock().machine;
        machine.use_version(version.min(machine.newest_version()));
    }

    fn use_protocol(&mut self, protocol: u16) {
        self.lock().machine.use_protocol(protocol);
    }

    fn time_since(&self) -> Option<u32> {
        self.lock().machine.time_since()
    }

    fn use_tick(&mut self, tick: Tick) {
        self.lock().machine.use_tick(tick);
    }

    fn takes_later_ticks(&self) -> bool {
        self.lock().machine.takes_later_ticks()
    }

    fn use_later_ticks(&mut self, ticks: Vec<(usize, Tick)>) {
        self.lock().machine.use_later_ticks(ticks);
    }

    fn next_timer(&self) -> Option<Duration> {
        self.lock().machine.next_timer()
    }

    fn use_reply_limit(&mut self, bytes_max: usize) {
        self.lock().machine.use_reply_limit(bytes_max);
    }

    fn use_awaited(&mut self, commands: Vec<usize>) {
        self.lock().machine.use_awaited(commands);
    }

    fn initial_command(&self) -> Option<Bytes> {
        self.lock().machine.initial_command()
    }

    fn snapshot_bytes(&self) -> u64 {
        self.lock().machine.snapshot_bytes()
    }

    fn needs_verified_snapshot(&self) -> bool {
        self.lock().machine.needs_verified_snapshot()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        self.lock().machine.restore(snapshot)
    }
}
