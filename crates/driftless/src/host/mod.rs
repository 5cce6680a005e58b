//! A host of many groups: its threads and sockets. Its decisions are made in `driftless-host`, and those
//! about the streams of clients in `driftless-typed`.
//!
//! The **metadata group** is a Raft group with a member on every host. Its state says which hosts have a member
//! of each other group, and every host starts and erases its members accordingly.
//!
//! `ARCHITECTURE.md` lists the threads.
//!
//! # The path of a command
//!
//! | read | for this step |
//! |---|---|
//! | `groups.rs`, `assembly.rs` | The application names its state machines, and the threads start. |
//! | `changes.rs`, `handle.rs` | It creates a group, and gets the handle of the local member. |
//! | `member.rs`, `inbox.rs` | The handle puts the command into the member's inbox, which wakes the host. |
//! | `consensus/` | The consensus thread passes it to the `HostCore`, and executes the resulting actions. |
//! | `workers.rs`, `log_thread.rs` | The log makes it durable, and a pool applies it once it is committed. |
//!
//! The command of another process reaches the member's inbox through `client.rs`, `streams.rs`,
//! `client_port.rs` and `group_service.rs`.
//!
//! `admin.rs` passes the commands of an operator to `health.rs`, `maintenance.rs`, `placement.rs`, `backup.rs` and `recovery.rs`.

mod admin;
mod assembly;
mod backup;
mod certificates;
mod changes;
mod client;
mod client_port;
mod consensus;
mod error;
mod group_service;
mod groups;
mod handle;
mod health;
mod import;
mod inbox;
mod local;
mod log_thread;
mod maintenance;
mod member;
mod member_handle;
mod metadata;
mod placement;
mod pool;
mod progress;
mod recovery;
mod streams;
mod tables;
mod tasks;
mod thread_tracker;
mod view;
mod workers;

pub(crate) use assembly::{HostNetwork, HostParts, HostStorage, assemble};
pub use client::HostClient;
pub use error::GroupError;
pub use groups::Groups;
pub use handle::Host;
pub use local::LocalHosts;
pub(crate) use log_thread::default_log_options;
pub use recovery::recover_hosts;
