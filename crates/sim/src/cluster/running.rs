//! A running process. Its timer, pauses and links are the same for a single member and for a host.

use crate::cluster::host::SimHost;
use crate::cluster::single::SingleMember;
use crate::engine::clock::WorldTime;
use crate::engine::event::ToProcess;
use crate::engine::network::{ConnectionId, PeerAddress, Process};
use driftless_host::METADATA_GROUP;
use driftless_node::raft::{NodeId, Time};
use driftless_node::{LinkId, Node};
use std::collections::{BTreeMap, VecDeque};

/// A process of a member.
pub(crate) struct Running {
    pub(crate) process: Process,
    pub(crate) program: Program,
    pub(crate) paused: bool,
    /// Clock and timer at the time of the suspend, if the machine is suspended.
    pub(crate) suspended: Option<Suspended>,
    /// When it was started or last resumed.
    pub(crate) responsive_since: WorldTime,
    /// Events that arrived while it was paused.
    pub(crate) delayed: VecDeque<ToProcess>,
    pub(crate) flush_scheduled: bool,
    pub(crate) wake_at: Option<WorldTime>,
    pub(crate) links: BTreeMap<LinkId, ConnectionId>,
    pub(crate) next_link: u64,
    /// The peers that the process wants connections to, and their addresses.
    pub(crate) dials: BTreeMap<NodeId, DialTarget>,
}

/// The code that a process runs. All processes of a cluster run the same kind.
pub(crate) enum Program {
    Single(Box<SingleMember>),
    Host(Box<SimHost>),
}

/// Clock and timer of a suspended machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suspended {
    /// The time on its clock.
    pub(crate) clock: Time,
    /// Time until the timer fires.
    pub(crate) timer_us: Option<u64>,
}

/// The address of a peer that a member dials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DialTarget {
    /// Tried in this order.
    pub(crate) at: Vec<PeerAddress>,
    /// Identifies the call: a call that was ended is not repeated.
    pub(crate) number: u64,
}

impl Running {
    pub(super) fn new(process: Process, program: Program, now: WorldTime) -> Self {
        Self {
            process,
            program,
            paused: false,
            suspended: None,
            responsive_since: now,
            delayed: VecDeque::new(),
            flush_scheduled: false,
            wake_at: None,
            links: BTreeMap::new(),
            next_link: 0,
            dials: BTreeMap::new(),
        }
    }

    /// Its node of the main group.
    pub(crate) fn node(&self) -> &Node {
        match &self.program {
            Program::Single(single) => &single.node,
            Program::Host(host) => {
                host.core.node(METADATA_GROUP).expect("a host is in the metadata group")
            }
        }
    }

    pub(crate) fn is_low_on_space(&self) -> bool {
        match &self.program {
            Program::Single(single) => single.node.status().low_space,
            Program::Host(host) => host.core.is_low_on_space(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match &self.program {
            Program::Single(single) => single.node.deadline(),
            Program::Host(host) => Some(host.core.deadline()),
        }
    }

    pub(crate) fn has_disk_work(&self) -> bool {
        match &self.program {
            Program::Single(single) => single.has_disk_work(),
            Program::Host(host) => host.is_log_busy,
        }
    }

    /// Does the disk work that is in progress when the process ends. No node learns its result.
    pub(super) fn finish_disk_work(&mut self) {
        match &mut self.program {
            Program::Single(single) => {
                single.run_log_batch(&mut Vec::new());
                single.run_snapshot_job();
            }
            Program::Host(host) => {
                host.log.run(&mut host.log_tasks);
            }
        }
    }

    pub(crate) fn as_single(&self) -> Option<&SingleMember> {
        match &self.program {
            Program::Single(single) => Some(single),
            Program::Host(_) => None,
        }
    }

    pub(crate) fn as_single_mut(&mut self) -> Option<&mut SingleMember> {
        match &mut self.program {
            Program::Single(single) => Some(single),
            Program::Host(_) => None,
        }
    }

    pub(crate) fn as_host(&self) -> Option<&SimHost> {
        match &self.program {
            Program::Single(_) => None,
            Program::Host(host) => Some(host),
        }
    }

    pub(crate) fn as_host_mut(&mut self) -> Option<&mut SimHost> {
        match &mut self.program {
            Program::Single(_) => None,
            Program::Host(host) => Some(host),
        }
    }
}
