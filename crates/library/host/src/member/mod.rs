//! One member on a host. It provides an ordinary [`Node`] with the same resources as in a single group:
//! links, a log, a state machine and a timer.
//!
//! | file | job |
//! |---|---|
//! | `events.rs` | turns requests, frames and results into events of the node |
//! | `turn.rs` | runs the node, and finds the time of its next turn |
//! | `actions.rs` | executes the actions of the node |
//! | `channels.rs` | its links |
//! | `jobs.rs` | lends its state machine and its snapshots to other threads |
//! | `exports.rs` | passes its state to a backup, or begins with an export |
//! | `duties.rs`, `next_duty.rs` | as the leader: keeps the group and the metadata group in agreement |
//! | `balance.rs` | as the leader: hands over to the preferred voter |

mod actions;
mod balance;
mod channels;
mod duties;
mod events;
mod exports;
mod jobs;
mod next_duty;
mod turn;

use crate::files::Files;
use crate::metadata::{METADATA_GROUP, Slot};
use crate::report::{Integrity, LogFacts, MemberReport, MemberState, Running};
use crate::schedule::Alarm;
use crate::shared::Shared;
use balance::Balancer;
use channels::Channels;
use driftless_node::Machine;
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_node::{Action, Event, LinkId, Memory, Node};
use duties::Duties;
use exports::Exports;
use jobs::Jobs;
use std::collections::VecDeque;

/// # Invariants
///
/// - `events` and `actions` are empty at the end of a turn, because another member gets these buffers.
/// - `counted_memory` is this member's part of the host's memory budget.
/// - A stopped member has no channels, counts no memory, and never runs again.
/// - The metadata group's member uses the connections instead of channels, and counts no memory.
pub(crate) struct Member {
    group: GroupId,
    slot: Slot,
    node: Node,
    phase: Phase,
    has_open_turn: bool,
    pub(crate) alarm: Alarm,
    /// The events that the node has not handled yet.
    events: VecDeque<Event>,
    /// The actions of the node that are not executed yet.
    actions: Vec<Action>,

    channels: Channels,
    jobs: Jobs,
    /// Whether a job applies entries.
    is_applying: bool,
    exports: Exports,
    duties: Duties,
    balancer: Balancer,

    counted_memory: Memory,
    /// Whether the node was last told that the disk is nearly full.
    knows_low_space: bool,
    /// The number of the host's pauses that the node knows of.
    known_pauses: u64,
    /// The number of applied batches with commands since the group was idle.
    batches_since_idle: u32,
    /// While there is no leader but a quorum is connected: when this member may start an election.
    campaign_at: Option<Time>,
}

#[derive(PartialEq, Eq)]
enum Phase {
    /// The member has had no turn yet.
    New,
    Running,
    /// The text has the reason.
    Stopped(Box<str>),
}

impl Member {
    /// `machine` is open.
    pub(crate) fn new(
        group: GroupId,
        slot: Slot,
        mut node: Node,
        mut machine: Box<dyn Machine>,
        files: &Files,
    ) -> Self {
        if group != METADATA_GROUP {
            node.begin_sharing();
            node.set_preference(balance::preference);
        }
        // These actions wait for the first turn.
        let mut actions = Vec::new();
        node.attach(machine.as_ref(), &mut actions);
        node.enable_comparisons(machine.as_mut());
        Self {
            group,
            slot,
            node,
            phase: Phase::New,
            has_open_turn: false,
            alarm: Alarm::default(),
            events: VecDeque::new(),
            actions,
            channels: Channels::new(group),
            jobs: Jobs::new(slot, machine, files.port(slot, group)),
            is_applying: false,
            exports: Exports::default(),
            duties: Duties::new(group),
            balancer: Balancer::new(group),
            counted_memory: Memory::default(),
            knows_low_space: false,
            known_pauses: 0,
            batches_since_idle: 0,
            campaign_at: None,
        }
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    /// `None` while the member starts.
    pub(crate) fn report(&self, shared: &Shared) -> Option<MemberReport> {
        let state = match &self.phase {
            Phase::New => return None,
            Phase::Running => MemberState::Running(self.describe(shared)),
            Phase::Stopped(why) => MemberState::stopped(why),
        };
        Some(MemberReport { group: self.group, id: self.node.raft().id(), state })
    }

    /// An idle node learns of a lost connection or a full disk only in its next turn, so these facts are the host's.
    fn describe(&self, shared: &Shared) -> Running {
        let raft = self.node.raft();
        let is_connected = |peer: NodeId| {
            self.node.reached().contains_key(&peer)
                && (self.is_metadata_group() || self.channels.is_open_to(peer, shared))
        };
        let integrity = if self.node.is_damaged() {
            Integrity::Damaged
        } else if self.node.awaits_readmission() {
            Integrity::NewDisk
        } else {
            Integrity::Intact
        };
        Running {
            term: raft.term(),
            leader: raft.leader().filter(|leader| *leader == raft.id() || is_connected(*leader)),
            unreached: raft
                .membership()
                .every_voter()
                .filter(|id| *id != raft.id() && !is_connected(*id))
                .collect(),
            applied: self.node.applied_position().index,
            is_low_on_space: shared.space.free().low_space,
            log: LogFacts::of(raft.log_terms(), raft.commit_index(), integrity),
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    pub(crate) fn has_stopped(&self) -> bool {
        matches!(self.phase, Phase::Stopped(_))
    }

    pub(crate) fn has_open_turn(&self) -> bool {
        self.has_open_turn
    }

    /// Whether the node wants a link to a peer on `host`.
    pub(crate) fn dials(&self, host: NodeId) -> bool {
        self.channels.dials(host)
    }

    pub(crate) fn has_channel_on(&self, connection: LinkId) -> bool {
        self.channels.uses(connection)
    }

    /// The slot of the member, if a job applies its entries.
    pub(crate) fn applying_in(&self) -> Option<Slot> {
        self.is_applying.then_some(self.slot)
    }

    /// Whether a job for the snapshots runs.
    pub(crate) fn uses_files(&self) -> bool {
        self.jobs.uses_files()
    }

    /// Whether the member waits for [`Member::on_left_backlog`], to hand over its leadership.
    pub(crate) fn wants_to_balance(&self) -> bool {
        self.balancer.is_due() && !self.has_stopped()
    }

    fn is_metadata_group(&self) -> bool {
        self.group == METADATA_GROUP
    }
}
