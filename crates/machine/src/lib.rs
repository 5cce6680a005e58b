//! Part of the library: the trait of a deterministic state machine, which users implement.
//!
//! This crate is internal. Applications use its items as `driftless::machine`.
//!
//! The trait supports state machines with their own disk. A state machine in memory returns
//! `Durable::default()` from [`StateMachine::open`], and is restored from the newest snapshot
//! and the log.

#![forbid(unsafe_code)]

mod checkpoint;

#[doc(hidden)]
pub use checkpoint::{Checkpoint, CheckpointFiles, Conversion, Converter, Forkable, Release};

use bytes::Bytes;
use std::path::Path;
use std::time::Duration;

/// A longer reply is not stored for retries. A retry then learns only that its command was applied.
pub const KEPT_REPLY_BYTES_MAX: usize = 64 << 10;

/// The position of a log entry that a state machine has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppliedPosition {
    /// The entry's term.
    pub term: u64,
    /// The entry's index; 0 is before the first.
    pub index: u64,
}

/// The state that a state machine has on its own disk.
#[derive(Clone, Debug, Default)]
pub struct Durable {
    /// The last entry whose effect is durable.
    pub position: AppliedPosition,
    /// The node's state at that position, from the last batch ([`Batch::sidecar`]). Empty for
    /// a state machine without a disk.
    pub sidecar: Bytes,
}

/// Commands to apply together, in log order.
pub struct Batch<'a> {
    /// The last log entry that this batch covers.
    pub through: AppliedPosition,
    /// The commands, oldest first.
    pub commands: &'a [Bytes],
    /// Returns the node's state after this batch, given the replies to `commands`. (It contains
    /// replies, so that a retried command gets the same reply.) A state machine with a disk must
    /// write it atomically with the batch. A state machine in memory does not call this function,
    /// which then costs nothing.
    pub sidecar: &'a dyn Fn(&[Bytes]) -> Bytes,
}

/// An entry of the log that advances the agreed time: see [`StateMachine::time_since`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tick {
    /// The time since the previous tick, by monotonic clocks. It is too short rather than too long.
    pub passed: Duration,
    /// The wall clock of the leader, since 1970. It may be wrong, and go back.
    pub since_epoch: Duration,
    /// A random number. It is not secret.
    pub random: u64,
}

impl Tick {
    /// A command reached the leader less than this long after the tick before it.
    pub const RESOLUTION: Duration = Duration::from_millis(1);
}

/// Why a state machine cannot continue: see [`StateMachine::failure`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The command of the batch that has failed, counted from 0. `None`: a tick or a snapshot.
    pub command: Option<usize>,
    /// The cause and the remedy.
    pub why: String,
}

/// A hash of one reply: see [`StateMachine::reply_digests`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyDigest {
    /// The command of the batch, counted from 0.
    pub command: usize,
    /// The hash.
    pub digest: u64,
}

/// Why a snapshot could not be restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The data is not a valid snapshot of this state machine.
    #[error("the snapshot is damaged at byte {offset}: {what}")]
    Damaged {
        /// How many bytes were read before the damage was detected.
        offset: u64,
        /// A description of the damage.
        what: &'static str,
    },
    /// A newer version of this state machine wrote the snapshot.
    #[error(
        "the snapshot has format {found}, but this version reads formats up to {known}: \
         use a newer version"
    )]
    NewerVersion {
        /// The format of the snapshot.
        found: u32,
        /// The newest format that this program can read.
        known: u32,
    },
    /// A read failed.
    #[error("the snapshot could not be read: {0}")]
    Io(std::io::Error),
}

impl From<std::io::Error> for RestoreError {
    fn from(error: std::io::Error) -> Self {
        Self::Io(error)
    }
}

/// A snapshot that is being written. The state is frozen; it is read in chunks, from any
/// thread, while the state machine applies more commands.
pub trait Snapshot: Send {
    /// Appends the next bytes to `out`, about `bytes_max` of them. Appends nothing after the
    /// end.
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> std::io::Result<()>;
}

/// For a state that is small enough to be encoded at once.
impl Snapshot for std::io::Cursor<Vec<u8>> {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> std::io::Result<()> {
        use std::io::Read;
        self.take(bytes_max as u64).read_to_end(out).map(drop)
    }
}

/// See [`StateMachine::export`].
#[doc(hidden)]
#[derive(Debug)]
pub struct ExportedState {
    /// The position of its last batch. It is zero if no batch has followed a snapshot.
    pub position: AppliedPosition,
    /// The bytes for [`StateMachine::restore`].
    pub content: std::fs::File,
}

/// Makes the batches of a state machine durable, on any thread: see [`StateMachine::sync_job`].
pub type SyncJob = Box<dyn FnOnce() -> std::io::Result<()> + Send>;

/// A deterministic state machine: the same commands in the same order must give the same state
/// and the same replies on every member.
///
/// Only the commands may influence it. Do not use clocks, random numbers or iteration in hash
/// order.
///
// The example needs a cluster, so `driftless` runs it.
#[cfg_attr(not(doctest), doc = include_str!("examples/state_machine.md"))]
pub trait StateMachine: Send + 'static {
    /// Reads the state from any thread while commands are applied.
    type Reader: Clone + Send + Sync + 'static;

    /// Offers a folder in the member's data directory for the files of the state machine, before
    /// [`StateMachine::open`]. It may not exist yet. Hosts and `LocalCluster` offer none.
    fn use_directory(&mut self, directory: &Path) {
        let _ = directory;
    }

    /// Returns the state that is on disk. Called once, before any command.
    fn open(&mut self) -> Durable;

    /// Applies the commands and returns one reply for each, in order. An invalid command needs
    /// a reply too. A state machine with a disk must write the batch and its sidecar
    /// atomically, and batches in order. Its disk may lag behind the log, which is then
    /// applied again from that position. After a power cut, its disk must have the complete state
    /// after some batch.
    ///
    /// By default, this runs on the member's own thread. A batch that takes longer than an election
    /// timeout then costs the member its leadership: see [`StateMachine::try_apply`].
    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes>;

    /// Applies the batch like [`StateMachine::apply`], unless that could take long. Then it changes
    /// nothing and returns `None`, and the member calls `apply` on another thread. That costs two
    /// wake-ups, but heartbeats and replication continue meanwhile.
    ///
    /// The decision need not be deterministic. By default, all batches are accepted.
    fn try_apply(&mut self, batch: &Batch<'_>) -> Option<Vec<Bytes>> {
        Some(self.apply(batch))
    }

    /// Returns a handle for reads.
    fn reader(&self) -> Self::Reader;

    /// Freezes the current state in O(1). It is read later, on another thread, while more
    /// commands are applied. Once [`StateMachine::try_apply`] has declined a batch, this call does not
    /// delay heartbeats either, except on a host.
    fn snapshot(&mut self) -> Box<dyn Snapshot>;

    /// Lets a state machine with a disk store its data once. The job runs while further batches are
    /// applied. When it succeeds, the batches before this call must survive a power cut. This call must
    /// not wait, and must return a job always or never.
    ///
    /// The member then shortens its log after such a job, and calls [`StateMachine::snapshot`] only for
    /// a follower or an export. By default, and on hosts, it keeps a snapshot beside the state machine.
    fn sync_job(&mut self) -> Option<SyncJob> {
        None
    }

    /// Checks that [`StateMachine::restore`] accepts the content of `file`, an SQLite database from which
    /// a new cluster shall start. The error says why it does not.
    fn check_database(&self, file: &Path) -> Result<(), String> {
        let _ = file;
        Err("this state machine does not keep its state in SQLite".into())
    }

    /// Freezes the state like [`StateMachine::snapshot`], so that the members can compare it. Equal
    /// states must give equal bytes on all members with the same
    /// [`newest_version`](StateMachine::newest_version). If snapshots do, return
    /// `Some(self.snapshot())`. A checksum that `apply` keeps up to date works too.
    ///
    /// A read of these bytes may fail with [`Interrupted`](std::io::ErrorKind::Interrupted) after work
    /// that has given none. The member repeats it after a pause.
    ///
    /// A member whose bytes differ from those of the majority refuses requests, and restores the
    /// snapshot of another member. By default, nothing is compared.
    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        None
    }

    /// Appends hashes of the replies of the last batch to `out`, in their order. If the members' hashes differ, they
    /// [compare their states](StateMachine::state_to_compare) within seconds. By default, there are none.
    fn reply_digests(&self, out: &mut Vec<ReplyDigest>) {
        let _ = out;
    }

    /// Whether a command frees space, such as a deletion. When disks are nearly full, only
    /// these commands are accepted; the log keeps some space for them. All members should
    /// return the same.
    fn frees_space(command: &Bytes) -> bool
    where
        Self: Sized,
    {
        let _ = command;
        false
    }

    /// The newest version of the commands and their effects that this program supports; 0
    /// initially.
    ///
    /// During a rolling upgrade, members run two versions of the program. Increase this number
    /// with every change of the commands or of their effects. Propose new commands only after
    /// the members have agreed on the version (see [`StateMachine::use_version`]).
    fn newest_version(&self) -> u32 {
        0
    }

    /// From the next command on, `version` is in effect, at the same log position on every
    /// member. All members support it. Called before each batch. It never decreases.
    ///
    /// If a command has another effect since some version, store this number and use it in
    /// [`StateMachine::apply`]. Never use [`StateMachine::newest_version`] there.
    fn use_version(&mut self, version: u32) {
        let _ = version;
    }

    /// The version from which this state machine uses agreed time, if it does. Once the members have
    /// agreed on that version, the leader appends a [`Tick`] before commands and for timers.
    ///
    /// A program that begins to use time needs a new [version](StateMachine::newest_version) for it.
    fn time_since(&self) -> Option<u32> {
        None
    }

    /// The next batch begins with `tick`, and may have no commands. Keep it, and let
    /// [`StateMachine::apply`] advance the time and fire timers: a batch that was declined is
    /// announced again. The sum of the ticks is a part of the state.
    fn use_tick(&mut self, tick: Tick) {
        let _ = tick;
    }

    /// Whether the state machine implements [`StateMachine::use_later_ticks`]. Otherwise, each tick begins a batch.
    fn takes_later_ticks(&self) -> bool {
        false
    }

    /// The next batch has these ticks after its first entry, each with the number of commands before it. A batch
    /// that ends early must not apply the ticks after its last applied command. For a failure in one of these ticks,
    /// [`Failure::command`] is the number of commands plus the index of the tick.
    fn use_later_ticks(&mut self, ticks: Vec<(usize, Tick)>) {
        let _ = ticks;
    }

    /// How long after the last applied tick the next timer is due. The leader appends a tick then.
    fn next_timer(&self) -> Option<Duration> {
        None
    }

    /// Why `open`, `apply` or `restore` has failed, if this program cannot continue. The member then
    /// stops and names the entry. It uses no reply of that batch, and takes no snapshot.
    fn failure(&self) -> Option<Failure> {
        None
    }

    /// Allows the next call of [`StateMachine::apply`] to end early, after the command with which its
    /// replies reach `bytes_max` in total. The member passes the other commands in a further call. A
    /// state machine in memory can thus limit the memory of large replies. One with a disk must not.
    fn use_reply_limit(&mut self, bytes_max: usize) {
        let _ = bytes_max;
    }

    /// Only these commands of the next batch, in ascending order, have their callers at this member. Of the other
    /// replies, the member keeps those up to [`KEPT_REPLY_BYTES_MAX`] for retries, and drops the longer ones. So any
    /// bytes of a greater length can stand for a long reply that no caller awaits.
    fn use_awaited(&mut self, commands: Vec<usize>) {
        let _ = commands;
    }

    /// The member runs in a test, so the state machine may make slow checks. It reports their findings
    /// as a [`failure`](StateMachine::failure). `LocalCluster` calls this before [`StateMachine::open`].
    fn enable_checks(&mut self) {}

    /// The name, the help text and the value of each metric that `Handle::prometheus` adds to those of
    /// the member. A name that ends in `_total` is a counter, and any other a gauge. It must not wait.
    fn metrics(reader: &Self::Reader) -> Vec<(&'static str, &'static str, f64)>
    where
        Self: Sized,
    {
        let _ = reader;
        Vec::new()
    }

    /// A command that must precede all others, until the initial command of some member was
    /// applied. The member proposes it, and its own commands and reads wait until this returns
    /// `None`.
    fn initial_command(&self) -> Option<Bytes> {
        None
    }

    /// Whether the application may propose any bytes. Otherwise, a wrapper encodes and checks commands.
    fn takes_any_bytes() -> bool
    where
        Self: Sized,
    {
        true
    }

    /// The approximate size of a snapshot of the current state. With it, the member takes the snapshots of
    /// a large state less often than its options say, so that they stay in proportion to the log. It is
    /// called after every batch, and must not wait.
    fn snapshot_bytes(&self) -> u64 {
        0
    }

    /// Whether the member must verify a whole snapshot before it calls [`StateMachine::restore`].
    /// Otherwise, the snapshot is read only once, and the read of a damaged part fails. Return false
    /// only if `restore` reads to the end, and changes nothing if a read fails.
    fn needs_verified_snapshot(&self) -> bool {
        true
    }

    /// Replaces the state with that of a snapshot, atomically, even if the process crashes.
    ///
    /// A state machine with a disk learns its new position only from the next batch. If it is opened
    /// before then, let it return `Durable::default()` and have the empty state, as `examples/ledger`
    /// does. It must tell such a state from data that it has not written itself, and never erase that.
    fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError>;

    /// Whether the state machine keeps its files where [`StateMachine::use_directory`] says. A host then refuses it.
    fn needs_directory() -> bool
    where
        Self: Sized,
    {
        false
    }

    /// Like [`StateMachine::use_version`], for the version of the protocol between the members.
    #[doc(hidden)]
    fn use_protocol(&mut self, protocol: u16) {
        let _ = protocol;
    }

    /// A trouble of this member that the verdict shows, although the member serves. It must not wait.
    #[doc(hidden)]
    fn warning(reader: &Self::Reader) -> Option<String>
    where
        Self: Sized,
    {
        let _ = reader;
        None
    }

    /// The content of an export, if it is not that of a snapshot. This may take long.
    #[doc(hidden)]
    fn export(reader: &Self::Reader) -> std::io::Result<Option<ExportedState>>
    where
        Self: Sized,
    {
        let _ = reader;
        Ok(None)
    }

    /// Lets the server's store keep its values out of its snapshots. It must return the same kind each time.
    #[doc(hidden)]
    fn checkpoint_files(&mut self) -> Option<&mut dyn CheckpointFiles> {
        None
    }
}
