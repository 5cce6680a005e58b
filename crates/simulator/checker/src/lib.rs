//! Part of the simulator: a model checker for the Raft algorithm.
//!
//! This crate is internal: its items may change in any version.
//!
//! The checker visits every state that a small cluster can reach within given bounds, and checks the
//! invariants. The lesson "Watch Raft decide" uses it too, so that a visitor can break a rule.
//!
//! It runs the algorithm's own code, [`driftless_raft`], not a model of it. Messages arrive in any
//! order or never, writes become durable late, and members crash at any moment. The search is
//! breadth first, so it reports a shortest run.
//! `docs/contributors/adr/0005-the-model-checker-runs-the-real-code.md` lists its reductions and
//! limits.
//!
//! # A mutation, and the run that shows it
//!
//! A [`Mutation`] is the algorithm with one rule broken. Each has a scene in which it is found:
//!
//! ```
//! use driftless_checker::{Invariant, Limits, Mutation, replay, search};
//!
//! let scene = Mutation::VotesTwice.scene();
//! let report = search(&scene, Limits::states(100_000));
//! let counterexample = report.counterexample.expect("two votes in a term are found");
//! assert_eq!(counterexample.violation.invariant, Invariant::HardStateMonotonic);
//! // The run as text, with the decisions of each member and their reasons.
//! println!("{}", counterexample.narration());
//! // The run can be replayed. Without the mutation, no invariant is violated.
//! assert!(replay(&counterexample.story(), scene.rules()).is_err());
//! assert!(search(&scene.with_mutation(None), Limits::NONE).exhausted);
//! ```
//!
//! # A scene of your own
//!
//! A scene is a [`State`]: members, [`Bounds`] for the actions, and [`Rules`]. Some invariants fail
//! before data is lost. To find a run that loses data, check only the others:
//!
//! ```
//! use driftless_checker::{Bounds, Invariant, Limits, Mutation, Rules, State, search};
//!
//! let mutation = Some(Mutation::AcknowledgesVolatile);
//! let rules = Rules { mutation, only: Invariant::DATA_LOSS.to_vec(), ..Rules::default() };
//! let bounds = Bounds { term_max: 2, elections: 1, crashes: 1, ..Bounds::NOTHING };
//!
//! let scene = State::with_leader(3, 0, Bounds { proposals: 1, ..bounds }, rules);
//! let counterexample = search(&scene, Limits::NONE).counterexample.expect("an entry is lost");
//! assert!(Invariant::DATA_LOSS.contains(&counterexample.violation.invariant));
//! ```
//!
//! # Targets
//!
//! The library uses no threads, files or clocks, and compiles for `wasm32-unknown-unknown`.
//! Where panics unwind, a panic of the algorithm is reported as a violation; elsewhere it ends
//! the program.
//!
//! # Code map
//!
//! `state.rs` has a state of the cluster, and `transition.rs` computes the states that follow from it.
//! `search.rs` and `deep.rs` contain the two searches, and `invariants.rs` the invariants. `mutation.rs`
//! lists the rules that can be broken on purpose. `profile.rs` configures and drives the members as a node does.

mod action;
mod bounds;
mod cache;
mod coverage;
mod deep;
mod driver;
mod enabled;
mod envelope;
mod fingerprint;
mod frontier;
mod history;
mod ignored;
mod invariants;
mod member;
mod mutation;
mod profile;
mod replay;
mod rules;
mod scenes;
mod search;
mod setup;
pub mod situations;
mod state;
mod story;
#[cfg(test)]
mod suites;
mod symmetry;
mod transition;
mod violation;

pub use action::Action;
pub use bounds::Bounds;
pub use coverage::Coverage;
pub use deep::search_deep;
pub use envelope::Envelope;
pub use mutation::{Mutation, step};
pub use replay::{ReplayError, replay};
pub use rules::{ClockStep, Rules};
pub use search::{Counterexample, Limits, SearchReport, Step, search};
pub use setup::disk;
pub use state::State;
pub use violation::{Invariant, Violation};
