//! The algorithm: Raft as a state machine without I/O.
//!
//! The algorithm is one state machine, [`Raft`], with one entry point: [`Raft::step`] takes an
//! [`Input`] at a [`Moment`] and produces [`Effect`]s. It has no clock, no randomness of its own
//! and no I/O. It never sees a payload either: the safety of Raft depends only on the (term,
//! index) pairs in the logs. So the algorithm works on a [`LogTerms`] of these pairs, and the
//! driver moves the payloads.
//!
//! The *driver* is the program around the algorithm, which owns the disk, the network and the clock.
//! To replicate an application, use the crate `driftless`, which is a complete driver. Its tutorial
//! is `docs/library/guide.md` in the repository. To learn Raft, read `docs/learners/raft.md`.
//!
//! Later versions keep the items that `docs/library/capabilities.md` names. All other items may change in any version.
//!
//! # Example: an election
//!
//! ```
//! use driftless_raft::*;
//!
//! let membership = Membership::of([1, 2, 3].map(NodeId));
//! let config = Config { pre_vote: false, ..Config::new(NodeId(1)) };
//! let now = Moment { now: Time(0), random: 0 };
//! let mut member = Raft::new(config, Restored::of(membership), now)?;
//!
//! // Start an election, as after an election timeout. The candidate first writes its new term
//! // and its vote for itself.
//! let mut effects = Effects::new();
//! member.step(now, Input::Campaign, &mut effects);
//! let Some(Effect::Persist(claim)) =
//!     effects.list.iter().find(|effect| matches!(effect, Effect::Persist(_)))
//! else {
//!     panic!("a candidate writes its term and vote");
//! };
//! assert_eq!(claim.hard_state.voted_for, Some(NodeId(1)));
//! assert!(!effects.list.iter().any(|effect| matches!(effect, Effect::Send { .. })));
//!
//! // Once the record is durable, the candidate requests votes. One more vote is a majority.
//! let ticket = claim.ticket;
//! let mut effects = Effects::new();
//! member.step(now, Input::Persisted { ticket }, &mut effects);
//! let asked = effects.list.iter().filter(|effect| matches!(effect, Effect::Send { .. }));
//! assert_eq!(asked.count(), 2);
//! let message = Message::VoteReply { term: Term(1), vote_granted: true };
//! member.step(now, Input::Receive { from: NodeId(2), message }, &mut Effects::new());
//! assert_eq!(member.role(), Role::Leader);
//! # Ok::<(), RestartError>(())
//! ```
//!
//! # Items by task
//!
//! | task | begin with | related items |
//! |---|---|---|
//! | Start or restart a member | [`Raft::new`], [`Config`] | [`Restored`], [`RestartError`], [`NodeId`] |
//! | Drive a member | [`Raft::step`], [`Input`], [`Effect`] | [`Effects`], [`Moment`], [`Time`], [`Raft::deadline`] |
//! | Store the log | [`Persist`], [`Input::Persisted`] | [`HardState`], [`LogTerms`], [`Runs`], [`Source`], [`Ticket`] |
//! | Exchange messages | [`Message`], [`Effect::Send`] | [`Effect::SendEntries`], [`Input::Receive`], [`Round`] |
//! | Replicate commands | [`Input::Propose`], [`Effect::Apply`] | [`Position`], [`Term`], [`Index`], [`Refusal`] |
//! | Serve linearizable reads | [`Input::Read`], [`Effect::ReadReady`] | [`ReadId`], [`ReadRefusal`] |
//! | Change the members | [`Membership`], [`Change`] | [`ChangeRefusal`], [`Promotion`], [`NodeSet`], [`Zone`] |
//! | Transfer leadership | [`Input::TransferLeadership`] | [`TransferOutcome`], [`TransferRefusal`] |
//! | Compact the log and send snapshots | [`Input::Compacted`], [`Effect::SendSnapshot`] | [`Effect::Restore`], [`SnapshotOutcome`] |
//! | Observe a member | [`Raft::role`], [`Raft::followers`] | [`Role`], [`Progress`], [`Note`] |
//!
//! # A tour with the paper
//!
//! Open *In Search of an Understandable Consensus Algorithm (Extended Version)* at Figure 2.
//! Each numbered rule has an ID, is cited in the code as
//! `// Rule AE.3:`, and has a test named for it that fails when that line is
//! changed. `docs/learners/paper.md` lists all rules.
//!
//! | paper | code |
//! |---|---|
//! | Figure 2, persistent state | [`HardState`] and [`LogTerms`] |
//! | Figure 2, volatile state | `server_state.rs`, `roles/leader.rs`; [`Progress`] has `next_index` and `match_index` |
//! | Figure 2, AppendEntries RPC (§5.3) | `rpc/append_entries.rs`; [`Message::Append`] |
//! | Figure 2, RequestVote RPC (§5.2) | `rpc/request_vote.rs`; [`Message::RequestVote`] |
//! | "at least as up-to-date" (§5.4.1) | the order of [`Position`] |
//! | Figure 2, Rules for Servers | `roles/`, a file per role; `commit.rs` for §5.4.2, Figure 8 |
//! | Figure 4 | [`Role`]; only `RoleState::change_to` changes it |
//! | §5.3, Figure 7 | `roles/replicate.rs`: how a leader finds where two logs diverge |
//! | §6, joint consensus | [`change`], [`membership`], `roles/membership.rs` |
//! | Figure 13, InstallSnapshot RPC (§7) | `rpc/install_snapshot.rs`; the driver handles the chunks |
//! | §8, reads | `roles/read_index.rs` |
//!
//! A member is the state that all servers have (`ServerState`) and the state of its role. The role
//! is matched where an input arrives: in `raft.rs` and, for messages, in `rpc/mod.rs`. The rules
//! for leaders are methods of `Leader`, so no other role can run them.
//!
//! A file that goes beyond the paper says so in its first line, and cites Ongaro's thesis:
//! leadership transfer (§3.10, `roles/transfer.rs`), changes of membership (§4), snapshots and
//! followers that lag behind (§5, `roles/catch_up.rs`), reads and leases (§6.4,
//! `roles/read_index.rs`, `roles/lease.rs`), pre-vote (§9.6, `roles/pre_candidate.rs`,
//! `rpc/pre_vote.rs`), and parallel disk writes of the leader and its followers (§10.2.1). Two
//! features are in neither, but in other libraries: entries that are committed only when they are
//! stored in several zones (`zones.rs`), and quiescence (`roles/quiesce.rs`).
//!
//! Three things are not in the paper, and most bugs of other implementations are there:
//!
//! 1. *Disks are slow.* A step asks the driver to make a record durable ([`Effect::Persist`]), and
//!    continues at once. Messages that depend on the record (votes, acknowledgements, a
//!    candidate's requests for votes) wait in `outbox.rs` until [`Input::Persisted`]. No message
//!    is sent before the state that it depends on is durable.
//! 2. *Entries are large.* Where the paper sends entries, this crate permits the driver to send them
//!    ([`Effect::SendEntries`]), and the driver reports how many it sent ([`Input::Sent`]).
//! 3. *Received is not stored.* A successful append has two responses. `AppendHeard` is sent at
//!    once; leadership, reads and leases depend on it. `AppendStored` is sent when the entries are
//!    durable; commitment depends on it.
//!
//! The best introduction is a story: `tests/stories/election.txt`, then `figure_7.txt`,
//! `figure_8.txt`, `slow_disk.txt` and `joint.txt`. A story is a trace of a few members, printed by
//! the code itself, with the rule behind every decision ([`Note`]).
//!
//! The model checker, `crates/simulator/checker`, runs this code: it visits every state that a few members
//! can reach within bounds, and finds every rule that is broken on purpose
//! (`docs/contributors/verification.md`, `docs/contributors/faults.md`). It accesses private state
//! through `model_checking.rs`, which exists only with the feature `model-checking`.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod change;
mod commit;
mod context;
mod display;
pub mod effect;
pub mod input;
mod learner_rounds;
pub mod log_terms;
pub mod membership;
pub mod message;
#[cfg(feature = "model-checking")]
pub mod model_checking;
pub mod node_set;
pub mod note;
mod outbox;
pub mod progress;
mod raft;
mod rebase;
pub mod restart;
mod roles;
mod rpc;
pub mod runs;
mod server_state;
mod status;
#[cfg(test)]
mod testing;
pub mod types;
mod witnesses;
mod zones;

pub use change::{Change, ChangeRefusal};
pub use effect::{
    Effect, Effects, Persist, ReadRefusal, Refusal, Role, Source, TransferOutcome, TransferRefusal,
};
pub use input::{Input, SnapshotOutcome};
pub use learner_rounds::LearnerRounds;
pub use log_terms::{LogTerms, MembershipEntry};
pub use membership::Membership;
pub use message::{DelegateReport, Message};
pub use node_set::NodeSet;
pub use note::{Note, VoteRefusal};
pub use progress::Progress;
pub use raft::Raft;
pub use restart::{RestartError, Restored};
pub use runs::{Memberships, Runs, TermRange};
pub use types::{
    Config, GroupId, HardState, Index, Moment, NodeId, Position, Promotion, ReadId, Round, Term,
    Ticket, Time, Zone,
};
