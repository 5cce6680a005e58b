//! Part of the library: one Raft member as deterministic code.
//!
//! This crate is internal: its items may change in any version.
//!
//! [`Node`] combines the Raft algorithm, the log, the state machine, client sessions, snapshots,
//! request forwarding and the peer handshake. It is driven by events: it takes an [`Event`] and
//! returns [`Action`]s. It uses no threads, sockets, clocks or files of its own, and never blocks.
//! The production runtime (`driftless`) and the simulator (`driftless-sim`) therefore run the same
//! code.
//!
//! # Code map
//!
//! `port/` has the events and the actions. Some actions are jobs, whose completion returns as an event. `node/` starts and
//! stops the node, passes each event on, and carries out the effects of the Raft algorithm.
//!
//! Each other subject has one folder. Most of its files own a part of the state, and do not know the `Node`. Its
//! `handlers` are the methods of `Node` that connect that state with the algorithm and the other subjects.
//!
//! | path | subject |
//! |---|---|
//! | `apply/` | the progress of applying entries, and the client sessions |
//! | `storage/` | the payloads in memory, the jobs of the log, and its free space |
//! | `peers/` | the links to peers, and their handshake |
//! | `requests/` | pending proposals, reads and requests to the leader |
//! | `membership/` | membership changes and leadership transfers |
//! | `leadership/` | when a leader hands over, and to which member; all but `apply_watch.rs` are handlers |
//! | `replication/` | when entries were sent to followers, and the commit notices that are held back |
//! | `snapshots/` | checkpoints and transfers of the state |
//! | `comparison/` | the comparison of the members' states (ADR 8) |
//! | `outcomes/` | the confirmation of each outcome by a majority (ADR 20) |
//! | `timekeeper.rs` | when a leader appends a tick of the agreed time (ADR 9) |
//!
//! The ADRs are in `docs/contributors/adr/`.

#![forbid(unsafe_code)]

mod apply;
mod comparison;
mod envelope;
pub mod health;
mod leadership;
mod membership;
mod node;
mod outcomes;
mod peers;
pub mod port;
mod replication;
mod requests;
mod retry;
mod snapshots;
mod storage;
mod timekeeper;

pub use apply::job::{ApplyJob, BatchOutcome};
pub use apply::portable::{ContinuedLog, PortableEntry};
pub use apply::replay::Replay;
pub use apply::restored_state::{
    RestoredState, add_removed, bootstrap_in, continued_state, restored_state, versions_in,
};
pub use comparison::{Comparison, ComparisonDone, ComparisonJob, Freeze};
pub use driftless_codec as codec;
pub use driftless_log as log;
pub use driftless_machine as machine;
pub use driftless_raft as raft;
pub use envelope::command_in;
pub use leadership::successors::Priority;
pub use membership::handlers::Readmission;
pub use node::shared::Memory;
pub use node::steps::StepBuffers;
pub use outcomes::Confirmation;
pub use peers::cluster::Lineage;
pub use port::*;
pub use snapshots::snapshot_port::{FirstState, SnapshotPort, read_sidecar};
pub use snapshots::task::{MachineAccess, SnapshotTask};
pub use storage::cache::CachedEntries;
pub use storage::log_port::run_log_jobs;
pub use storage::log_space::FullDisks;
pub use storage::log_space::record_bytes;
pub use storage::memory_log::MemoryLog;
pub use storage::payloads::Payloads;
pub use storage::recovery::cluster_after_recovery;
pub use storage::recovery::{NoSurvivor, Recovered, recovery};

use crate::comparison::handlers::choices::Choices;
use crate::leadership::Leadership;
use crate::leadership::apply_watch::SlowApply;
use crate::leadership::elections::Elections;
use crate::membership::Changes;
use crate::node::lifecycle::Lifecycle;
use crate::node::sharing::Sharing;
use crate::node::steps::Steps;
use apply::Applier;
use comparison::Comparer;
use comparison::replay_check::ReplayCheck;
use driftless_raft::Raft;
use outcomes::Confirmer;
use peers::Peers;
use replication::Replication;
use requests::Requests;
use snapshots::Snapshots;
use snapshots::turns::Turns;
use storage::Storage;
use timekeeper::Timekeeper;

/// Runs one member of one group. It is deterministic: its state depends only on the events.
#[derive(Debug)]
pub struct Node {
    options: NodeOptions,
    raft: Raft,
    steps: Steps,
    lifecycle: Lifecycle,
    peers: Peers,
    storage: Storage,
    replication: Replication,
    requests: Requests,
    changes: Changes,
    applier: Applier,
    snapshots: Snapshots,
    turns: Turns,
    comparer: Comparer,
    /// Set until the replay after the start has been judged.
    replay_check: Option<Box<ReplayCheck>>,
    outcomes: Confirmer,
    choices: Choices,
    timekeeper: Timekeeper,
    elections: Elections,
    leadership: Leadership,
    slow_apply: SlowApply,
    sharing: Sharing,
}
