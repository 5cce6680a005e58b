//! An observer, and the state of the simulation that was last reported to it.

use crate::engine::clock::Clock;
use crate::engine::network::{Network, Process};
use crate::observer::Observer;
use driftless_node::raft::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// An observer, and what it knows.
pub(super) struct Observing<'a> {
    pub(super) observer: &'a mut dyn Observer,
    /// The frames that no node has processed: in flight, or waiting for a paused process.
    pub(super) frames: BTreeMap<u64, Option<Process>>,
    /// The frame that a node is about to process.
    pub(super) arriving: Option<u64>,
    pub(super) members: BTreeMap<NodeId, OuterState>,
    pub(super) cut: Vec<(NodeId, NodeId)>,
}

/// The part of a member's state that changes without its node.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct OuterState {
    pub(super) process: Option<Process>,
    pub(super) is_paused: bool,
    pub(super) is_removed: bool,
    pub(super) has_lost_data: bool,
    pub(super) disk_slowness: u64,
    pub(super) clock: Clock,
}

impl<'a> Observing<'a> {
    pub(super) fn new(observer: &'a mut dyn Observer) -> Self {
        Self {
            observer,
            frames: BTreeMap::new(),
            arriving: None,
            members: BTreeMap::new(),
            cut: Vec::new(),
        }
    }

    /// The frames that are neither in flight nor waiting for a running process any more.
    pub(super) fn take_lost_frames(
        &mut self,
        network: &Network,
        is_running: impl Fn(Process) -> bool,
    ) -> Vec<u64> {
        let waiting = self.frames.values().flatten();
        let is_complete = waiting.clone().all(|process| is_running(*process))
            && network.in_flight().count() + waiting.count() == self.frames.len();
        if is_complete {
            return Vec::new();
        }
        let in_flight: BTreeSet<u64> = network.in_flight().collect();
        let is_lost = |number: u64, waits_for: &Option<Process>| match waits_for {
            Some(process) => !is_running(*process),
            None => !in_flight.contains(&number),
        };
        let mut lost = Vec::new();
        self.frames.retain(|number, waits_for| {
            let is_kept = !is_lost(*number, waits_for);
            lost.extend((!is_kept).then_some(*number));
            is_kept
        });
        lost
    }
}
