//! A Redis for locks and counters whose answers are true. The README is its manual.
//!
//! [`Store`] is the replicated state, and `commands` has what clients can do with it. [`server`] reads
//! requests from connections, and passes them to the store through the library. Its clients wait for
//! lists and messages through the events of the library.

mod commands;
mod glob;
mod number;
mod reply;
pub mod request;
pub mod server;
mod store;

pub use reply::Protocol;
pub use store::{Batch, Command, Event, Replies, Scope, Store, Watched};
