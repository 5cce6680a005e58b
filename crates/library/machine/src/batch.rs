//! The input of [`StateMachine::apply`](crate::StateMachine::apply).

use crate::outcomes::OutcomeDigest;
use bytes::Bytes;
use std::time::Duration;

/// Commands to apply together, in log order.
///
/// In a test, write `Batch::new(&commands)`, or `Batch { through, ..Batch::new(&commands) }`. Later releases may add fields.
#[derive(Clone, Copy)]
pub struct Batch<'a> {
    /// The last log entry that this batch covers.
    pub through: AppliedPosition,
    /// The commands, oldest first. There may be none.
    pub commands: &'a [Bytes],
    /// The version and the time of these commands.
    pub context: &'a BatchContext,
    /// Returns the node's state after this batch, given the replies to `commands`. (It contains
    /// replies, so that a retried command gets the same reply.) A state machine with a disk must
    /// write it atomically with the batch. A state machine in memory does not call this function,
    /// which then costs nothing.
    pub sidecar: &'a dyn Fn(&[Bytes]) -> Bytes,
    /// Like `sidecar`, but the result also has the hashes of the outcomes, so that they survive a restart.
    #[doc(hidden)]
    pub sidecar_with_outcomes: &'a dyn Fn(&[Bytes], &[OutcomeDigest]) -> Bytes,
}

impl<'a> Batch<'a> {
    /// A batch for a test: at version 0, without a position, a tick or a sidecar.
    pub fn new(commands: &'a [Bytes]) -> Self {
        static CONTEXT: BatchContext = BatchContext::FIRST;
        Self {
            through: AppliedPosition::default(),
            commands,
            context: &CONTEXT,
            sidecar: &|_| Bytes::new(),
            sidecar_with_outcomes: &|_, _| Bytes::new(),
        }
    }
}

/// All input of a batch besides its commands.
///
/// In a test, write `BatchContext { version: 1, ..BatchContext::default() }`. Later releases may add fields.
#[derive(Clone, Debug)]
pub struct BatchContext {
    /// The version that all members support. It changes at the same log position on every member, and never decreases.
    ///
    /// If a command has another effect since some version, decide by this number, and never by
    /// [`newest_version`](crate::StateMachine::newest_version).
    pub version: u32,
    /// The agreed time advances by this tick before the first command. The sum of the ticks is a part of the state.
    pub tick: Option<Tick>,

    /// The version of the protocol between the members. It is agreed like `version`.
    #[doc(hidden)]
    pub protocol: u16,
    /// The ticks after the first entry, each with the number of commands before it. Only a machine that
    /// `takes_later_ticks` gets any. If the batch ends early, it must not apply those after its last applied command.
    #[doc(hidden)]
    pub later_ticks: Vec<(usize, Tick)>,
    /// A machine in memory may end the batch after the command with which its replies reach this size. The member
    /// passes the other commands in a further batch.
    #[doc(hidden)]
    pub reply_bytes_max: usize,
    /// The commands whose callers wait at this member, in ascending order; `None` for all. If another reply is longer
    /// than `KEPT_REPLY_BYTES_MAX`, the member drops it, so any bytes of such a length can stand for it.
    #[doc(hidden)]
    pub awaited: Option<Vec<usize>>,
    /// Whether some earlier outcomes will never be confirmed. The machine must forget its stored replies and events.
    #[doc(hidden)]
    pub discards_outcomes: bool,
    /// The batch begins with this attempt at a migration: see `Migrations::next`.
    #[doc(hidden)]
    pub migration: Option<Bytes>,
}

impl BatchContext {
    const FIRST: Self = Self {
        version: 0,
        tick: None,
        protocol: 0,
        later_ticks: Vec::new(),
        reply_bytes_max: usize::MAX,
        awaited: None,
        discards_outcomes: false,
        migration: None,
    };

    /// Whether the time advances anywhere in the batch.
    #[doc(hidden)]
    pub fn has_ticks(&self) -> bool {
        self.tick.is_some() || !self.later_ticks.is_empty()
    }
}

impl Default for BatchContext {
    fn default() -> Self {
        Self::FIRST
    }
}

/// The position of a log entry that a state machine has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppliedPosition {
    /// The entry's term.
    pub term: u64,
    /// The entry's index; 0 is before the first.
    pub index: u64,
}

/// An entry of the log that advances the agreed time: see [`time_since`](crate::StateMachine::time_since).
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
