//! The parts of a running member, put together in one place: for members with a data directory,
//! and for those of a [`LocalCluster`](crate::LocalCluster).

use crate::clock::Clock;
use crate::consensus::Consensus;
use crate::consensus::views::views;
use crate::error::{NodeFailure, StartError};
use crate::handle::{Handle, Shared};
use crate::inbox::Inbox;
use crate::links::Dialler;
use crate::metrics::Counters;
use crate::storage::log_worker::LogWorker;
use crate::storage::snapshot_thread::SnapshotThread;
use driftless_node::log::{Identity, KnownPeer, Recovered};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Moment, NodeId};
use driftless_node::{Action, Node, NodeOptions};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// The state that the threads of a member share. It is created first.
pub(crate) struct Assembly {
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) counters: Arc<Counters>,
    clock: Clock,
    random: fastrand::Rng,
    /// The actions of the node before its first event.
    actions: Vec<Action>,
}

/// The content of the log when a member starts.
pub(crate) type Stored = (Identity, Recovered, BTreeMap<NodeId, KnownPeer>);

/// A member that is ready to run.
pub(crate) struct Assembled<M: StateMachine> {
    /// Runs the member.
    pub(crate) consensus: Consensus,
    /// The node's interface for the application.
    pub(crate) handle: Handle<M>,
    /// Notifies the handles when the member has ended, and of the reason.
    pub(crate) ended: watch::Sender<Option<Result<(), NodeFailure>>>,
}

impl Assembly {
    pub(crate) fn new(options: &NodeOptions) -> Result<Self, StartError> {
        let seed = getrandom::u64().map_err(|error| StartError::System(error.into()))?;
        Ok(Self {
            inbox: Arc::new(Inbox::new(options.pending_bytes_max)),
            counters: Arc::new(Counters::new(options.raft.heartbeat_interval_us)),
            clock: Clock::start(),
            random: fastrand::Rng::with_seed(seed),
            actions: Vec::new(),
        })
    }

    /// Opens the state machine, and creates the node from the stored state of the log and the state
    /// machine.
    pub(crate) fn node(
        &mut self,
        options: NodeOptions,
        (identity, recovered, known_peers): Stored,
        machine: &mut dyn driftless_node::Machine,
    ) -> Result<Node, StartError> {
        let durable = machine.open();
        if let Some(failure) = machine.condition().failure {
            return Err(StartError::StateMachine { why: failure.why });
        }
        let moment = Moment { now: self.clock.now(), random: self.random.u64(..) };
        let mut node = Node::new(options, identity, recovered, known_peers, &durable, moment)
            .map_err(StartError::Node)?;
        node.attach(machine, &mut self.actions);
        node.enable_comparisons(machine);
        Ok(node)
    }

    /// Connects the node and its state machine with the threads for log and snapshots.
    pub(crate) fn finish<M: StateMachine>(
        self,
        node: Node,
        machine: M,
        log: impl Into<LogWorker>,
        snapshots: SnapshotThread,
        dialler: Dialler,
    ) -> Assembled<M> {
        let Self { inbox, counters, clock, random, actions } = self;
        let reader = machine.reader();
        let (publishers, views) = views(&node);
        let consensus = Consensus::new(
            node,
            Box::new(machine),
            inbox.clone(),
            log,
            snapshots,
            clock,
            random,
            counters.clone(),
            publishers,
            dialler,
        )
        .beginning_with(actions);
        let (ended, ended_view) = watch::channel(None);
        let shared = Shared {
            inbox,
            clock,
            reader,
            views,
            counters,
            is_joining: false.into(),
            ended: ended_view,
        };
        Assembled { consensus, handle: Handle::new(shared), ended }
    }
}
