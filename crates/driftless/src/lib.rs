//! A struct and one function become a replicated, durable, linearizable service, with Raft.
//!
//! The struct is the state. A cluster begins with its `Default`, and every member calls [`App::apply`]
//! with the same commands in the same order.
//! Encoding, snapshots, locking and retries are the library's business.
//!
//! ```
//! use driftless::{App, Context, LocalCluster, Typed};
//! use serde::{Deserialize, Serialize};
//! use std::{collections::VecDeque, time::Duration};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Queue {
//!     jobs: VecDeque<String>,
//! }
//!
//! #[derive(Serialize, Deserialize)]
//! enum Command {
//!     Push(String),
//!     PushLater(Duration, String),
//!     Pop,
//! }
//!
//! impl App for Queue {
//!     type Command = Command;
//!     type Reply = Option<String>;
//!
//!     fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Option<String> {
//!         match command {
//!             Command::Push(job) => self.jobs.push_back(job),
//!             Command::PushLater(delay, job) => _ = context.after(delay, Command::Push(job)),
//!             Command::Pop => return self.jobs.pop_front(),
//!         }
//!         None
//!     }
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // Three members in this process, for tests.
//!     let cluster = LocalCluster::start(3, |_| Typed::<Queue>::new())?;
//!     let queue = cluster.leader().await;
//!     queue.call(Command::Push("report".into())).await?;
//!     assert_eq!(queue.read(|queue| queue.jobs.len()).await?, 1);
//!     Ok(())
//! }
//! ```
//!
//! The tutorial, `docs/library/guide.md` in the repository, continues from here:
//!
//! | next | see |
//! |---|---|
//! | time, timers and random numbers | [`Context`] |
//! | members with disks and sockets | [`Builder`], [`Handle`] |
//! | clients in other processes | [`Builder::listen_for_clients`], [`Client`], [`Queries`] |
//! | waiting for a job, a lock or a change | [`Events`], [`Subscription`] |
//! | tests with crashes and power cuts | `driftless_sim::simulate` |
//! | a rolling upgrade | [`App::VERSION`], [`App::since`] |
//! | your own encoding or disk | [`StateMachine`](machine::StateMachine) |
//!
//! # Threads
//!
//! Each member has a *consensus thread* (one tokio task on it owns the node, the state machine and
//! the links), a thread for the log and a thread for snapshot files. Each of them takes everything
//! that is waiting as one batch. So a slow disk or network causes larger batches, and no message
//! waits for a batch to fill.
//!
//! [`LocalCluster`] is a cluster in memory, within one process, for your tests.
//!
//! # Encryption
//!
//! With the feature `tls`, `Builder::tls` encrypts and authenticates the connections between
//! members.
//!
//! # Log messages
//!
//! The library uses the [`log`](https://docs.rs/log) facade. Messages about changes of the leader
//! have the target [`LEADERSHIP_LOG_TARGET`], so that an application can replace them by its own.

#![forbid(unsafe_code)]

mod aborting;
mod assembly;
mod builder;
mod clock;
mod cluster_id;
mod consensus;
mod error;
mod former_names;
mod handle;
mod inbox;
mod links;
mod local;
mod metrics;
mod net;
mod operations;
mod running;
mod storage;
mod typed;

pub use builder::Builder;
pub use bytes::Bytes;
pub use cluster_id::ClusterId;
pub use consensus::leadership::Follower;
#[doc(hidden)]
pub use consensus::wait_history::{WaitHistory, WaitTimes};
pub use driftless_node::StartError as NodeStartError;
#[doc(hidden)]
pub use driftless_node::Wait;
pub use driftless_node::codec::frame::HelloRefusal;
pub use driftless_node::codec::{Version, Versions};
pub use driftless_node::log::{OpenError, Options as LogOptions};
pub use driftless_node::raft::{NodeId, Position, Role, Zone};
pub use driftless_node::{
    Comparison, Election, FrameFault, FullDisks, LinkId, Member, MemberChange, MemberKind, Members,
    NoSurvivor, NodeOptions, Recovered, Report, RequestError, SettingError, StartMode, Status,
    StopReason, VersionStatus, machine, raft,
};
#[cfg(feature = "tls")]
pub use driftless_tls::{LoadError, Tls, TlsOptions};
pub use driftless_typed::{
    App, CallError, Context, Events, InvalidRequestId, Queries, Reader, RequestId, TimerId, Typed,
};
pub use error::{NodeFailure, StartError};
#[doc(hidden)]
pub use former_names::*;
pub use handle::{Applied, Handle};
pub use inbox::RequestHandler;
#[doc(hidden)]
pub use links::contact::{DialFailure, PeerContact};
pub use local::LocalCluster;
pub use metrics::{Histogram, Metrics, PeerMetrics};
#[doc(hidden)]
pub use net::failure_log::FailureLog;
#[doc(hidden)]
pub use net::listen::Binder;
#[cfg(feature = "tls")]
pub use net::lookup::lookup_with_tls;
pub use net::lookup::{LookupError, LookupResult, lookup};
#[doc(hidden)]
pub use net::unix_socket::bind_unix;
pub use operations::join::JoinError;
pub use operations::snapshots::SnapshotError;
pub use running::Running;
#[doc(hidden)]
pub use storage::disk::{RealDisk, RealFile};
pub use storage::export_file::ExportFileError;
#[doc(hidden)]
pub use storage::owner_of;
pub use storage::recover::{RecoverError, recover};
#[doc(hidden)]
pub use storage::restore::Restoring;
pub use storage::restore::{RestoreMemberError, restore_member};
pub use typed::client::Client;
pub use typed::options::ClientPort;
pub use typed::subscription::{Notice, Subscription};

/// The log target of changes of the leader.
pub const LEADERSHIP_LOG_TARGET: &str = "driftless::leadership";

/// Compiles and runs the examples in the manual.
#[cfg(doctest)]
mod manual {
    #[doc = include_str!("../../../README.md")]
    struct Readme;
    #[doc = include_str!("../../../docs/library/bytes.md")]
    struct Bytes;
    #[doc = include_str!("../../../docs/library/operating.md")]
    struct Operating;
}
