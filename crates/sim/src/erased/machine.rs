//! A state machine and its reader, without their types.

use bytes::Bytes;
use driftless_node::machine::ExportedState;
use driftless_node::machine::{
    Batch, CheckpointFiles, Durable, Failure, ReplyDigest, RestoreError, Snapshot, StateMachine,
    SyncJob, Tick,
};
use std::any::Any;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A state machine of any type.
pub(crate) struct AnyMachine {
    inner: Box<dyn Downcast>,
    /// [`StateMachine::frees_space`] of the hidden type. That function has no `self`, so it cannot be forwarded.
    pub(crate) frees_space: fn(&Bytes) -> bool,
}

impl AnyMachine {
    pub(super) fn new<M: StateMachine>(inner: M) -> Self {
        Self { inner: Box::new(WithAnyReader { inner }), frees_space: M::frees_space }
    }

    pub(crate) fn downcast<M: StateMachine>(&mut self) -> &mut M {
        self.inner.as_any().downcast_mut().expect("a simulation has one type of machine")
    }
}

/// The reader of an [`AnyMachine`].
#[derive(Clone)]
pub(crate) struct AnyReader(Arc<dyn Any + Send + Sync>);

impl AnyReader {
    pub(crate) fn downcast<R: Any>(&self) -> &R {
        self.0.downcast_ref().expect("a simulation has one type of reader")
    }
}

trait Downcast: StateMachine<Reader = AnyReader> {
    fn as_any(&mut self) -> &mut dyn Any;
}

/// Gives all machines the same type of reader, which a trait object needs.
struct WithAnyReader<M> {
    inner: M,
}

impl<M: StateMachine> Downcast for WithAnyReader<M> {
    fn as_any(&mut self) -> &mut dyn Any {
        &mut self.inner
    }
}

/// Implements all of [`StateMachine`] but its reader with the field `inner`.
macro_rules! forward_to_inner {
    () => {
        fn use_directory(&mut self, directory: &Path) {
            self.inner.use_directory(directory);
        }

        fn sync_job(&mut self) -> Option<SyncJob> {
            self.inner.sync_job()
        }

        fn check_database(&self, file: &Path) -> Result<(), String> {
            self.inner.check_database(file)
        }

        fn open(&mut self) -> Durable {
            self.inner.open()
        }

        fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
            self.inner.apply(batch)
        }

        fn try_apply(&mut self, batch: &Batch<'_>) -> Option<Vec<Bytes>> {
            self.inner.try_apply(batch)
        }

        fn snapshot(&mut self) -> Box<dyn Snapshot> {
            self.inner.snapshot()
        }

        fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
            self.inner.state_to_compare()
        }

        fn reply_digests(&self, out: &mut Vec<ReplyDigest>) {
            self.inner.reply_digests(out);
        }

        fn newest_version(&self) -> u32 {
            self.inner.newest_version()
        }

        fn use_version(&mut self, version: u32) {
            self.inner.use_version(version);
        }

        fn use_protocol(&mut self, protocol: u16) {
            self.inner.use_protocol(protocol);
        }

        fn time_since(&self) -> Option<u32> {
            self.inner.time_since()
        }

        fn use_tick(&mut self, tick: Tick) {
            self.inner.use_tick(tick);
        }

        fn takes_later_ticks(&self) -> bool {
            self.inner.takes_later_ticks()
        }

        fn use_later_ticks(&mut self, ticks: Vec<(usize, Tick)>) {
            self.inner.use_later_ticks(ticks);
        }

        fn next_timer(&self) -> Option<Duration> {
            self.inner.next_timer()
        }

        fn failure(&self) -> Option<Failure> {
            self.inner.failure()
        }

        fn use_reply_limit(&mut self, bytes_max: usize) {
            self.inner.use_reply_limit(bytes_max);
        }

        fn use_awaited(&mut self, commands: Vec<usize>) {
            self.inner.use_awaited(commands);
        }

        fn enable_checks(&mut self) {
            self.inner.enable_checks();
        }

        fn initial_command(&self) -> Option<Bytes> {
            self.inner.initial_command()
        }

        fn snapshot_bytes(&self) -> u64 {
            self.inner.snapshot_bytes()
        }

        fn needs_verified_snapshot(&self) -> bool {
            self.inner.needs_verified_snapshot()
        }

        fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
            self.inner.restore(snapshot)
        }

        fn checkpoint_files(&mut self) -> Option<&mut dyn CheckpointFiles> {
            self.inner.checkpoint_files()
        }

        fn frees_space(_: &Bytes) -> bool {
            unreachable!("nodes get the field `frees_space` instead")
        }

        fn metrics(_: &AnyReader) -> Vec<(&'static str, &'static str, f64)> {
            unreachable!("a simulation has no metrics")
        }

        fn warning(_: &AnyReader) -> Option<String> {
            unreachable!("a simulation has no verdict")
        }

        fn export(_: &AnyReader) -> std::io::Result<Option<ExportedState>> {
            unreachable!("a simulation has no handles")
        }

        fn needs_directory() -> bool {
            unreachable!("a simulation has no builder")
        }

        fn takes_any_bytes() -> bool {
            unreachable!("a simulation has no handles")
        }
    };
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the machine")]
impl StateMachine for AnyMachine {
    type Reader = AnyReader;

    fn reader(&self) -> AnyReader {
        self.inner.reader()
    }

    forward_to_inner!();
}

impl<M: StateMachine> StateMachine for WithAnyReader<M> {
    type Reader = AnyReader;

    fn reader(&self) -> AnyReader {
        AnyReader(Arc::new(self.inner.reader()))
    }

    forward_to_inner!();
}
