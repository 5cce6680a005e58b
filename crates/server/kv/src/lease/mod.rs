//! Leases: a client renews its lease regularly; if it stops, the keys that are attached to the
//! lease are deleted.
//!
//! The replicated state is the `table`: the leases, and a *lease clock* that advances only
//! with log entries. The leader decides when leases end: its [`Lessor`] gets the time and the
//! renewals, and returns the commands to propose. It uses no clock itself.
//!
//! # Renewals without log entries
//!
//! A renewal usually changes only the lessor of the leader. A new leader does not know it, so it
//! grants a lease its full TTL again. That is never too early, but it could be a whole TTL too
//! late. So the expiry of a lease that was not renewed for five minutes is *recorded* in the
//! table ([`Checkpoint`]), and a new leader continues from there. The next renewal of that lease
//! must first remove the record, which takes a log entry that many leases share.
//!
//! # Outages
//!
//! The lease clock counts only the time in which a lessor worked. A new leader continues from the
//! replicated value, because it cannot know whether clients could renew since then. A lessor stops
//! the clock while its process is suspended, and while its commands take a second longer than usual.
//!
//! # Leases that end together
//!
//! A command ends a limited number of leases and keys, and others are executed before the next one. The
//! lessor does not wait for its result: on a slow disk, several commands share a sync. Once the end of a
//! lease was proposed, the lease cannot be renewed any more. Its end is proposed again if the command did
//! not get to it, or if the result is unknown.
//!
//! # Changes of leader
//!
//! A new leader first proposes [`LeaseCommand::TakeOver`] with its term. From that entry on, the
//! commands of earlier lessors have no effect, whenever they arrive.
//!
//! A renewal that arrives at time `t` is acknowledged only if no later term has taken over in a
//! state that includes everything committed before `t`, and if the lease has no record. So a new
//! leader takes over after `t`, finds no record, and ends the lease no earlier than its TTL after
//! that.

mod changes;
mod command;
mod lessor;
mod pace;
mod queues;
mod shared_map;
pub(crate) mod table;

pub(crate) use changes::ChangeQueue;
pub(crate) use changes::LeaseHook;
pub use changes::{LeaseChange, LeaseChanges, LeaseState, ManagedLeases};
pub use command::{Checkpoint, Expire, GrantId, LeaseCommand, TTL_MAX};
pub use lessor::{Lessor, LessorOptions, NumberedCommand, Renewal};
pub use table::LeaseCounts;

pub use queues::name as name_in_queue;
