//! The resources that all members use: disk space, memory and the bandwidth of the connections.

use crate::connections::Connections;
use crate::directory::{Command, Directory, Slot};
use crate::port::{HostAction, Settings};
use driftless_node::internal::Memory;
use driftless_node::log::Room;
use driftless_node::raft::{GroupId, Moment, NodeId, Time};
use driftless_node::{Action, Event, LinkId, LogJob, SnapshotJob};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// No data is read for a host while this many chunks are on their way to it. Commits of other groups wait
/// behind them.
const UNACKNOWLEDGED_CHUNKS_MAX: u64 = 8;
/// The most reads for one host that are in progress.
const READING_MAX: usize = 16;

/// The part of the host that its members can use.
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) directory: Directory,
    /// The peer addresses of the hosts.
    pub(crate) addresses: BTreeMap<NodeId, String>,
    pub(crate) connections: Connections,
    pub(crate) space: Space,
    /// The memory that all members use together.
    pub(crate) memory: Memory,
    pub(crate) transfers: Transfers,
    pub(crate) now: Time,
    /// How often the process has been paused.
    pub(crate) pauses: u64,
    pub(crate) wall_clock: Duration,
    pub(crate) random: u64,
    pub(crate) actions: Vec<HostAction>,
    /// Requests of leaders to the directory: a command, or else a read barrier.
    pub(crate) to_directory: Vec<(GroupId, Option<Command>)>,
    /// The connections that the directory's node has closed.
    pub(crate) closed: Vec<LinkId>,
    /// Empty buffers, which members borrow for a turn.
    pub(crate) buffers: Vec<(Vec<Action>, VecDeque<Event>)>,
}

impl Shared {
    /// The current time, with a new random number.
    pub(crate) fn moment(&mut self) -> Moment {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        Moment { now: self.now, random: mix(self.random) }
    }

    /// The address of a host. A channel finds its host by the member's ID, so any text serves a node.
    pub(crate) fn address(&self, host: NodeId) -> String {
        self.addresses.get(&host).map_or("unknown", |it| it).to_owned()
    }

    /// The memory that no member uses. A member may use as much as remains free. So one group gets half
    /// of the budget at most, and however many groups are stuck, some memory is left for the others.
    pub(crate) fn free_memory(&self) -> Memory {
        let options = &self.settings.options;
        Memory {
            pending: options.pending_bytes_max.saturating_sub(self.memory.pending),
            cached: options.cache_bytes_max.saturating_sub(self.memory.cached),
        }
    }

    /// A member now uses `now`, and has used `before`.
    pub(crate) fn count_memory(&mut self, before: Memory, now: Memory) {
        self.memory.pending = self.memory.pending - before.pending + now.pending;
        self.memory.cached = self.memory.cached - before.cached + now.cached;
    }

    /// Takes a read for which its connection has room. With `is_tick`, a connection that commands keep
    /// busy gets one too.
    pub(crate) fn next_transfer(&mut self, is_tick: bool) -> Option<(Slot, NodeId, Read)> {
        let bytes_max =
            UNACKNOWLEDGED_CHUNKS_MAX * self.settings.options.snapshot_chunk_bytes as u64;
        self.transfers.0.iter_mut().find_map(|(&(host, _), queue)| {
            let is_busy = || self.connections.unacknowledged_bytes(host) > bytes_max;
            let has_room = !queue.waiting.is_empty()
                && queue.reading.len() < READING_MAX
                && (is_tick && queue.reading.is_empty() || !is_busy());
            let (slot, read) = has_room.then(|| queue.waiting.pop_front())??;
            queue.reading.push(slot);
            Some((slot, host, read))
        })
    }
}

/// Mixes all bits (the last step of SplitMix64).
pub(crate) fn mix(word: u64) -> u64 {
    let word = (word ^ word >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ word >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ word >> 31
}

/// The space that the log has claimed. A member gets what the waiting records of all members leave.
#[derive(Debug, Default)]
pub(crate) struct Space {
    pub(crate) reported: Room,
    pub(crate) waiting_bytes: u64,
}

impl Space {
    pub(crate) fn room(&self) -> Room {
        let claimed_bytes = self.reported.claimed_bytes.saturating_sub(self.waiting_bytes);
        Room { claimed_bytes, ..self.reported }
    }
}

/// Data to read for a member on another host that is behind.
pub(crate) enum Read {
    Entries(LogJob),
    Chunk(SnapshotJob),
}

/// Reads of snapshots can wait long for their threads, so those of the log have another queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Log,
    Snapshot,
}

impl Read {
    pub(crate) fn source(&self) -> Source {
        if matches!(self, Self::Entries(_)) { Source::Log } else { Source::Snapshot }
    }
}

/// The reads for each host. They take turns, because thousands of members may be behind at once.
#[derive(Default)]
pub(crate) struct Transfers(BTreeMap<(NodeId, Source), Queue>);

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(Slot, Read)>,
    reading: Vec<Slot>,
}

impl Transfers {
    pub(crate) fn add(&mut self, host: NodeId, slot: Slot, read: Read) {
        self.0.entry((host, read.source())).or_default().waiting.push_back((slot, read));
    }

    /// A read of the member for `host` has ended.
    pub(crate) fn done(&mut self, host: NodeId, source: Source, slot: Slot) {
        if let Some(Queue { reading, .. }) = self.0.get_mut(&(host, source))
            && let Some(at) = reading.iter().position(|it| *it == slot)
        {
            reading.swap_remove(at);
        }
    }

    /// The member has stopped.
    pub(crate) fn forget(&mut self, slot: Slot) {
        self.0.values_mut().for_each(|queue| queue.reading.retain(|it| *it != slot));
    }
}
