//! The part of the host that a member can use during its turn.
//!
//! A member never calls the host or another member. It leaves its outputs in the queues of [`Shared`],
//! and the host empties them.

use crate::budgets::{MemoryBudget, SpaceBudget};
use crate::calls::{CallId, HostResponse};
use crate::catch_up::{CatchUp, Read};
use crate::connections::Connections;
use crate::metadata::{Command, Metadata};
use crate::port::{HostAction, Settings};
use crate::random::Random;
use driftless_node::raft::{GroupId, Moment, NodeId, Time};
use driftless_node::{Action, Answer, Event, LinkId, Memory, RequestToken, StepBuffers};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The tokens from here on belong to requests of the host itself, and not of an application.
pub(crate) const OWN_TOKENS: u64 = 1 << 62;

pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) metadata: Metadata,
    /// The peer addresses of the hosts.
    pub(crate) addresses: BTreeMap<NodeId, String>,

    /// The time of the newest input. It never decreases.
    pub(crate) now: Time,
    /// The time since 1970.
    pub(crate) wall_clock: Duration,
    /// How often the process has been paused. A member compares it in its next turn, so a pause wakes no group.
    pub(crate) pauses: u64,
    /// Whether the connection to another host waits for the disk. The member of the metadata group sets this.
    pub(crate) has_waiting_handshake: bool,
    /// Set while another cluster seems to have replaced that of this host (`core/reconcile.rs`).
    pub(crate) is_superseded: bool,
    random: Random,

    pub(crate) connections: Connections,
    pub(crate) space: SpaceBudget,
    pub(crate) memory: MemoryBudget,
    pub(crate) catch_up: CatchUp,
    /// Members borrow these for a turn, so that thousands of idle members hold no buffers.
    pub(crate) buffers: Buffers,

    /// The output of the host's next flush.
    pub(crate) actions: Vec<HostAction>,
    /// The requests that the metadata group's node has not received yet.
    pub(crate) to_metadata: Vec<MetadataRequest>,
    /// Its answers to such requests.
    pub(crate) from_metadata: Vec<MetadataAnswer>,
    /// The connections that the metadata group's node wants closed.
    pub(crate) links_to_close: Vec<LinkId>,
    /// The responses to hosts that are not sent yet.
    pub(crate) responses: Vec<(CallId, HostResponse)>,
}

/// Empty queues for the inputs and outputs of a node.
#[derive(Default)]
pub(crate) struct Buffers {
    pub(crate) events: VecDeque<Event>,
    pub(crate) actions: Vec<Action>,
    pub(crate) steps: StepBuffers,
}

pub(crate) struct MetadataRequest {
    pub(crate) from: Requester,
    pub(crate) operation: Operation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requester {
    /// The host itself, which starts or registers.
    Host,
    /// The host's member of this group, which does a duty as the leader.
    Leader(GroupId),
}

pub(crate) enum Operation {
    Propose(Command),
    /// Waits until this host's copy of the metadata is current.
    ReadBarrier,
}

pub(crate) struct MetadataAnswer {
    pub(crate) token: RequestToken,
    pub(crate) answer: Answer,
}

impl Shared {
    pub(crate) fn new(settings: Settings, moment: Moment) -> Self {
        let options = &settings.options;
        let chunk_bytes = options.snapshot_chunk_bytes as u64;
        let memory_limit =
            Memory { pending: options.pending_bytes_max, cached: options.cache_bytes_max };
        Self {
            metadata: Metadata::default(),
            addresses: options.addresses.clone(),
            now: moment.now,
            wall_clock: Duration::ZERO,
            pauses: 0,
            has_waiting_handshake: false,
            is_superseded: false,
            random: Random::new(moment.random),
            connections: Connections::new(options.raft.election_timeout_us, chunk_bytes),
            space: SpaceBudget::default(),
            memory: MemoryBudget::new(memory_limit),
            catch_up: CatchUp::new(chunk_bytes),
            buffers: Buffers::default(),
            actions: Vec::new(),
            to_metadata: Vec::new(),
            from_metadata: Vec::new(),
            links_to_close: Vec::new(),
            responses: Vec::new(),
            settings,
        }
    }

    /// The current time, with a new random number.
    pub(crate) fn moment(&mut self) -> Moment {
        Moment { now: self.now, random: self.random.next_u64() }
    }

    pub(crate) fn election_timeout_us(&self) -> u64 {
        self.settings.options.raft.election_timeout_us
    }

    /// The interval of the heartbeats between hosts.
    pub(crate) fn heartbeat_interval_us(&self) -> u64 {
        self.settings.options.raft.heartbeat_interval_us
    }

    /// The address of a host. A node needs one for each peer, but a placeholder is enough: a channel finds
    /// its host by the peer's ID.
    pub(crate) fn address(&self, host: NodeId) -> String {
        self.addresses.get(&host).map_or("unknown", String::as_str).to_owned()
    }

    pub(crate) fn refuse(&mut self, call: CallId, why: impl Into<String>) {
        self.responses.push((call, HostResponse::Failed(why.into())));
    }

    pub(crate) fn ask_metadata(&mut self, from: Requester, operation: Operation) {
        self.to_metadata.push(MetadataRequest { from, operation });
    }

    /// Takes a read whose data the connection to its receiver can take now.
    pub(crate) fn next_catch_up_read(&mut self, is_tick: bool) -> Option<Read> {
        self.catch_up.start_next(is_tick, |host| self.connections.unacknowledged_bytes(host))
    }
}
