//! Deterministic simulation of Raft clusters, replayable from a seed. The unmodified node of
//! the product runs under virtual time, with the real log code on disks in memory and real
//! frames on simulated links. The simulator injects faults: power cuts between any two disk
//! operations, process crashes, pauses, network partitions, broken connections, packet loss,
//! clock jumps and drift, and disks that are slow, stalled, full, corrupted, wiped, restored from
//! an old copy, fail to sync or lose a write. Meanwhile an operator changes the membership. The seed
//! determines everything, so each failure can be replayed exactly. From
//! [`Plan::FIRST_DISTANT_SEED`] on, the members are far apart.
//!
//! After each step the simulator checks the invariants ([`Property`]). At the end it lifts all
//! faults; then all members must be running and have the same state, their data directories
//! must verify, and the history that the clients recorded must be [`linearizable`].
//!
//! # Testing your own state machine
//!
//! For a typed one, call [`simulate`]. Otherwise, implement [`Workload`] for the machine:
//! the requests of the clients, how to read its
//! replies, and the sequential [`Model`](linearizable::Model) that the history is checked
//! against ([`register::Registers`] fits many machines). Then
//!
//! ```no_run
//! # #[path = "../tests/all/support/mod.rs"] mod mine;
//! # use mine::{Clients, Machine};
//! use driftless_sim::{Campaign, Plan, World};
//!
//! // Two hundred simulations, on all cores.
//! let verdict = Campaign::new(0, 200).run::<Machine, _>(|_plan| Clients::default(), |_| {});
//! assert!(verdict.is_good(), "{:#?}", verdict.failures);
//!
//! // One of them, with a log of its events.
//! let log = Box::new(|line: &str| println!("{line}"));
//! World::new(Plan::draw(7), Clients::default()).narrated(log).run();
//! ```
//!
//! `examples/registers.rs` is a complete example in little more than a hundred lines.
//!
//! # Design
//!
//! A [`Plan`] contains everything that a seed determines in advance; its faults are a list that
//! [`shrink`](shrink::shrink) can shorten. A [`World`] is one simulation: it takes the next event
//! from a queue, passes it to its node, and executes the actions that the node returns. Disk work
//! is executed at the end of its virtual time, so that a crash before then leaves it half done. A
//! [`RunReport`] counts the situations that occurred; a [`Campaign`] of a thousand simulations fails
//! if a required situation never occurred. [`Sabotage`](plan::Sabotage) adds mutations, to show
//! that the checks detect them.

#![forbid(unsafe_code)]

pub mod campaign;
mod checks;
mod clients;
mod cluster;
mod engine;
mod faults;
mod former_names;
pub mod history;
mod invariants;
pub mod linearizable;
pub mod observer;
mod operator;
pub mod plan;
pub mod property;
pub mod random;
pub mod register;
pub mod report;
pub mod shrink;
mod typed;
pub mod workload;
pub mod world;

pub use campaign::{Campaign, Progress};
pub use clients::application::{AskResult, Host};
pub use driftless_node as node;
pub use observer::{Observation, Observer};
pub use plan::Plan;
pub use plan::distance::{Distance, PacketLoss};
pub use property::{Failure, Property};
pub use report::{RunReport, Situation};
pub use typed::{SimulationError, simulate};
pub use workload::{Ask, Request, Workload};
pub use world::{Outcome, World};

#[doc(hidden)]
#[deprecated(note = "renamed to `RunReport`")]
pub type Report = crate::RunReport;
