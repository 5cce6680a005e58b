//! Unmodified members and hosts outside of the simulated cluster, whose invariants assume one process for each ID
//! and one history. Each does the work of its disk and its state machine itself, and needs only a network.

mod host;
mod member;
mod opaque;

pub(crate) use host::StandaloneHost;
pub(crate) use member::StandaloneMember;

use crate::property::{Breach, Property};
use driftless_host::{HostAction, HostEvent};
use driftless_node::log::Options;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::raft::{Moment, Time};
use driftless_node::{Node, NodeOptions};
use std::fmt::Display;

/// A running process. A single member uses the events and actions of a host too.
pub(crate) trait Standalone {
    /// Queues an event for the next turn.
    fn receive(&mut self, event: HostEvent);
    /// The time of the next turn.
    fn due_at(&self) -> Time;
    /// Does the work that is due, and returns the actions for the network and the application.
    fn turn(&mut self, now: Time) -> Vec<HostAction>;
    /// The node of the main group.
    fn node(&self) -> &Node;
}

/// The settings of a process.
pub(crate) struct Launch {
    /// It must have a log.
    pub(crate) disk: MemoryDisk,
    pub(crate) log_options: Options,
    pub(crate) options: NodeOptions,
    pub(crate) adds_itself: bool,
    /// The duration of each batch of the log.
    pub(crate) sync_us: u64,
    pub(crate) moment: Moment,
}

pub(crate) fn failed(error: impl Display) -> Breach {
    Breach::new(Property::Starts, format!("a rehearsal fails: {error}"))
}

/// The files of `disk` after a power cut, on a disk without faults.
pub(crate) fn copy_of(disk: &MemoryDisk, seed: u64) -> MemoryDisk {
    let crashed = disk.fork();
    crashed.crash(seed);
    let copy = MemoryDisk::new();
    for name in crashed.names() {
        copy.put(&name, &crashed.contents(&name).expect("the file is listed"));
    }
    copy
}
