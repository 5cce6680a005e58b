//! The internal interface of `Typed` and the server's store to the node. It may change in any version.

mod checkpoint;

pub use crate::outcomes::{OutcomeDigest, UnconfirmedState};
pub use checkpoint::{Checkpoint, CheckpointFiles, Conversion, Converter, Forkable, Release};

use crate::StateMachine;
use crate::batch::{AppliedPosition, Batch};
use bytes::Bytes;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A longer reply is not stored for retries. A retry then learns only that its command was applied.
pub const KEPT_REPLY_BYTES_MAX: usize = 64 << 10;

/// The further abilities of a state machine. The default has those of a machine that a user writes.
#[expect(clippy::struct_excessive_bools, reason = "the abilities are independent")]
pub struct Abilities<M: StateMachine> {
    /// Applies a batch, and hashes its outcomes.
    pub apply: fn(&mut M, &Batch<'_>) -> Replies,
    /// Whether a batch may continue beyond a tick. Otherwise, each tick begins a batch. For a failure in a later tick,
    /// `Failure::command` is the number of commands plus the index of the tick.
    pub takes_later_ticks: bool,
    /// Whether the application may propose any bytes. Otherwise, a wrapper encodes and checks commands.
    pub takes_any_bytes: bool,
    /// A command that must precede all others, until the initial command of some member was applied. The member proposes
    /// it, and its own commands and reads wait until this returns `None`.
    pub initial_command: fn(&M) -> Option<Bytes>,
    /// The member runs in a test, so the state machine may make slow checks. It reports their findings as a failure.
    pub enable_checks: fn(&mut M),

    /// Whether replies wait until a majority has the same outcome.
    pub confirms_outcomes: bool,
    /// Whether the outcomes cover each change of the state, and not only the replies and the events.
    pub hashes_changes: bool,
    /// The current state, if it shows no events and no results of queries until it is confirmed.
    pub unconfirmed_state: fn(&M) -> Option<Box<dyn UnconfirmedState>>,

    /// Whether the state machine keeps its files where `use_directory` says. A host then refuses it.
    pub needs_directory: bool,
    /// Whether the member must verify a whole snapshot before `restore`. Otherwise, the snapshot is read only once. Then
    /// `restore` must read to the end, and change nothing if a read fails.
    pub needs_verified_snapshot: bool,
    /// Whether the state machine tells a failed fsync from other errors of its sync job, and then refuses further syncs.
    pub may_repeat_sync: bool,
    /// Lets the server's store keep its values out of its snapshots. It returns them always or never.
    pub checkpoint_files: fn(&mut M) -> Option<&mut dyn CheckpointFiles>,
    /// Checks that `restore` accepts the content of an SQLite database, from which a new cluster shall start.
    pub check_database: fn(&Path) -> io::Result<()>,
    /// The content of an export, if it is not that of a snapshot. This may take long.
    pub export: fn(&M::Reader) -> io::Result<Option<ExportedState>>,

    /// A hash of all migrations of this program, if a new version needs a migration, which can fail.
    pub digest_of_migrations: fn(&M) -> Option<u64>,
    /// The migrations of the current state of such a machine, once it has begun. The `Arc` stays the same until they change.
    pub migrations: fn(&M) -> Option<Arc<Migrations>>,
    /// Runs the migrations that this program has beyond the agreed version, on a copy of the state. This may take long.
    pub try_migrations: fn(&M::Reader) -> io::Result<Trial>,

    /// The metrics that `Handle::prometheus` adds to those of the member. It must not wait.
    pub metrics: fn(&M::Reader) -> Vec<Metric>,
    /// A trouble of this member that the verdict shows, although the member serves. It must not wait.
    pub warning: fn(&M::Reader) -> Option<String>,
}

impl<M: StateMachine> Default for Abilities<M> {
    fn default() -> Self {
        Self {
            apply: |machine, batch| {
                let replies = machine.apply(batch);
                Replies::hashed_by(machine, replies)
            },
            takes_later_ticks: false,
            takes_any_bytes: true,
            initial_command: |_| None,
            enable_checks: |_| {},
            confirms_outcomes: false,
            hashes_changes: false,
            unconfirmed_state: |_| None,
            needs_directory: false,
            needs_verified_snapshot: true,
            may_repeat_sync: false,
            checkpoint_files: |_| None,
            check_database: |_| {
                Err(io::Error::other("this state machine does not keep its state in SQLite"))
            },
            export: |_| Ok(None),
            digest_of_migrations: |_| None,
            migrations: |_| None,
            try_migrations: |_| Ok(Trial::default()),
            metrics: |_| Vec::new(),
            warning: |_| None,
        }
    }
}

/// The name, the help text and the value of a metric. A name that ends in `_total` is a counter, and any other a gauge.
pub type Metric = (&'static str, &'static str, f64);

/// The replies to a batch.
#[derive(Debug, Default)]
pub struct Replies {
    /// One for each command, in order; or fewer, if the batch has ended early.
    pub bytes: Vec<Bytes>,
    /// The hashes of the outcomes, in the order of the log.
    pub digests: Vec<OutcomeDigest>,
}

impl Replies {
    /// Adds the hashes of [`StateMachine::reply_digest`].
    pub fn hashed_by(machine: &impl StateMachine, bytes: Vec<Bytes>) -> Self {
        let mut digests = Vec::new();
        for (command, reply) in bytes.iter().enumerate() {
            if let Some(digest) = machine.reply_digest(reply) {
                digests.push(OutcomeDigest { command: Some(command), changes: 0, reply: digest });
            }
        }
        Self { bytes, digests }
    }
}

/// See [`Abilities::export`].
#[derive(Debug)]
pub struct ExportedState {
    /// The position of its last batch. It is zero if no batch has followed a snapshot.
    pub position: AppliedPosition,
    /// The bytes for [`StateMachine::restore`].
    pub content: std::fs::File,
}

/// See [`Abilities::migrations`].
#[derive(Debug, Default)]
pub struct Migrations {
    /// The version to which the state is migrated. The members agree on it afterwards.
    pub version: u32,
    /// The number of attempts to leave that version that have failed.
    pub failed_attempts: u64,
    /// Why the last of them has failed, if it had the migrations of this program.
    pub failure: Option<String>,
    /// The next attempt, for the log, if this program is newer than the state. A repeated attempt has no effect.
    pub next: Option<Bytes>,
}

/// See [`Abilities::try_migrations`].
#[derive(Debug, Default)]
pub struct Trial {
    /// The version and the duration of each migration that has succeeded.
    pub succeeded: Vec<(u32, Duration)>,
    /// Why the next one has failed.
    pub failure: Option<String>,
}
