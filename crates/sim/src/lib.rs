//! The simulator: runs Raft clusters in virtual time, with faults, and replays each run from its seed.
//!
//! The unmodified node runs with the real log code on disks in memory, and with real frames on
//! simulated links. The seed determines everything, so each failure can be replayed exactly.
//!
//! ```
//! # #[path = "../tests/all/support/mod.rs"] mod registers;
//! # use registers::Clients;
//! use driftless_sim::{Scenario, World};
//!
//! // `Clients` is the workload of `examples/registers`.
//! let outcome = World::of_scenario(Scenario::draw(7), Clients::default()).run();
//! assert_eq!(outcome.failure, None);
//! println!("{:#}", outcome.report);
//! ```
//!
//! Each seed combines some of these faults, while an operator changes the membership:
//!
//! - **Processes** crash, pause, and lose power between any two disk operations.
//! - **Networks** are partitioned, break connections and lose packets. Links are narrow, and members far apart.
//! - **State machines** fail, or are blocked for seconds.
//! - **Snapshots** take so long that the members take turns.
//! - **Clocks** jump and drift.
//! - **Disks** are slow, stalled, full, corrupted, wiped or restored from an old copy. They fail to
//!   sync, or lose a write.
//!
//! After each step the simulator checks the invariants. At the end it lifts all faults. Then all
//! members must be running and have the same state, their data directories must verify, and the
//! history that the clients recorded must be linearizable. [`Property`] lists all checks.
//!
//! # Test a state machine
//!
//! - For a typed state machine, call [`simulate`]. It returns a [`SimulationError`] with the first
//!   seed that fails.
//! - For a state machine that works on bytes, implement [`Workload`]. It generates each [`Request`]
//!   of the clients, and names the sequential [`Model`](linearizable::Model) that their history is
//!   checked against. [`register::Registers`] is a model that fits many machines.
//! - For background work beside the machine, implement [`Workload::run_application`]. It receives a
//!   [`Host`], returns its requests as [`Ask`], and later gets an [`AskResult`] for each request.
//!
//! `examples/registers` is a complete example.
//!
//! # Run simulations
//!
//! - A [`Scenario`] contains the settings and the [faults](scenario::Fault) of a run. [`Scenario::draw`] derives
//!   them from a seed, and a test adds its own faults to [`Scenario::without_faults`].
//! - A [`World`] runs a single scenario, and returns an [`Outcome`].
//! - A [`Campaign`] runs many seeds on all cores, and reports its [`Progress`].
//!
//! # Investigate a failure
//!
//! - A [`Failure`] names the violated [`Property`] and its time.
//! - [`World::narrated`] passes on the event log, line by line.
//! - [`Scenario::with_faults`] keeps only some of the faults, to find those that the failure needs.
//!
//! # Check that a test can fail
//!
//! - A [`RunReport`] counts each [`Situation`] that occurred. A campaign of a thousand simulations
//!   fails if a required situation never occurred.
//! - It also counts each [`Allowance`], which is an exception to the progress that a run owes.
//! - [`Sabotage`](scenario::Sabotage) breaks the simulated environment on purpose, to show that the checks
//!   detect it.
//!
//! # Check the history of another system
//!
//! Record the operations of its clients in a [`History`](history::History), and pass the history to
//! [`linearizable::check`]. Neither needs a simulation.
//!
//! # Code map
//!
//! [`World`] takes the next event from the queue, and passes it to the part that handles it.
//! A process is either a single member or a host of many groups. Each folder uses only the
//! folders below it in this table.
//!
//! | folder | content |
//! |---|---|
//! | `majority/`, `outage/` | The checks under faults that last. |
//! | `checks/` | The last phases of a run, and the checks of the final state. |
//! | `faults/` | The injection of each fault, and its end. |
//! | `system/` | Delivers events to the processes, and passes on their actions. |
//! | `operator/` | Membership changes, joins, new addresses, the recovery from a lost quorum, and the groups of hosts. |
//! | `clients/` | All other requests, the checks of their answers, and the history. |
//! | `neighbours/`, `standalone/` | Separate runs with copies and empty members, and the processes that these runs and rehearsals use. |
//! | `progress/` | What a run owes, and its deadlines. |
//! | `cluster/` | The members with their processes, disks and links. |
//! | `invariants/` | The checks after each step, and the global state that they need. |
//! | `engine/` | Virtual time, the event queue, connections and the trace. |
//! | `scenario/` | The settings and faults that a seed determines in advance. |
//!
//! Disk work is executed at the end of its virtual time, so that a crash before then leaves it half
//! done.

#![forbid(unsafe_code)]

mod allowance;
mod application;
mod campaign;
mod checks;
mod clients;
mod cluster;
mod describe;
mod emitted;
mod engine;
mod erased;
mod faults;
pub mod history;
mod invariants;
pub mod linearizable;
mod majority;
mod neighbours;
mod observer;
mod operator;
mod outage;
mod progress;
mod property;
pub mod random;
pub mod register;
mod report;
pub mod scenario;
mod shrink;
mod simulation;
mod situation;
mod stall;
mod standalone;
mod system;
mod typed;
mod workload;
mod world;

pub use allowance::{Allowance, AllowanceKind};
pub use application::{AskResult, Host};
pub use campaign::{Campaign, Progress, Verdict};
pub use property::{Failure, Property};
pub use report::RunReport;
pub use scenario::Scenario;
pub use situation::Situation;
pub use stall::Stall;
pub use typed::{SimulationError, simulate};
pub use workload::{Ask, HistoryOf, Request, Workload};
pub use world::{Narrator, Outcome, World};

/// The types of a node that a [`Workload`] uses. The crate `driftless` has the same two modules.
pub mod node {
    pub use driftless_node::{machine, raft};
}

/// The items for the other packages of Driftless. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::campaign::WORLDS_TO_MEET_ALL;
    pub use crate::neighbours::run_with_neighbours;
    pub use crate::observer::{EventKind, MemberView, Observation, Observer, StepInput};
    pub use crate::scenario::defaults::DEFAULT_OPTIONS_SEEDS;
    pub use crate::shrink::{Shrunk, shrink};
    pub use crate::typed::{Unrelated, typed_world};
}
