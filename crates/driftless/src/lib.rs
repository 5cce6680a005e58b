//! The library: a struct and one function become a replicated, durable, linearizable service, with
//! Raft.
//!
//! # A first program
//!
//! A service needs six names. The library handles encoding, snapshots, locking and retries.
//!
//! | name | purpose |
//! |---|---|
//! | [`App`] | The trait of your state. Every member calls its `apply` with the same commands in the same order. |
//! | [`Context`] | Gives `apply` the time, timers and random numbers. |
//! | [`Typed`] | Turns an `App` into the state machine that a member runs. |
//! | [`Builder`] | Starts a member, with its data directory and its peers. |
//! | [`NodeId`] | The number of a member. |
//! | [`Client`] | Sends commands from any process, and fails over between members. |
//!
//! This queue begins with its `Default`. To try it in one process, [`LocalCluster`] takes the place of
//! the last three names:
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
//! **The tutorial**, `docs/library/guide.md` in the repository, builds this queue into a service of
//! three processes.
//!
//! # `Running`, `Handle` or `Host`?
//!
//! | | [`Running`] | [`Handle`] | [`Host`] |
//! |---|---|---|---|
//! | is | a started member | access to one member in this process | a process with members of many groups |
//! | comes from | [`Builder::start`] | [`Running::handle`], [`Host::group`] | [`Builder::start_host`] |
//! | use it to | get the member's handle and addresses | write, read, subscribe and change members | create, move and delete groups |
//! | is `Clone` | no | yes | yes |
//! | `stop` stops | the member | the member | all of its members |
//! | wait for its end with | [`wait`](Running::wait) | [`ended`](Handle::ended) | [`wait`](Host::wait) |
//!
//! Dropping these values stops nothing. Other processes use a [`Client`], or a [`HostClient`] for hosts.
//!
//! # Further items by topic
//!
//! ## Writing a service
//!
//! | task | begin with | related items |
//! |---|---|---|
//! | Write and read in a member's process | [`Handle::call`], [`Handle::read`] | [`Reader`], [`Bytes`] |
//! | Read from another process | [`Queries`] | [`ClientPort`] |
//! | Retry a failed call | [`CallError`] | [`RequestId`] |
//! | Use time and timers | [`Context`] | [`TimerId`], [`AgreedTime`] |
//! | Wait for a job, a lock or a change | [`Events`] | [`Subscription`], [`Notice`] |
//! | Run work on the leader | [`Handle::while_leading`], [`Handle::ask_leader`] | [`RequestHandler`] |
//! | Test it | [`LocalCluster`] | `driftless_sim::simulate` adds crashes, partitions and bad disks |
//!
//! ## Operating a cluster
//!
//! | task | begin with | related items |
//! |---|---|---|
//! | Configure a member | [`Builder`] | [`ClusterId`], [`NodeOptions`], [`LogOptions`], [`Zone`] |
//! | Learn why a member has failed | [`StartError`], [`NodeFailure`] | [`SettingError`], [`OpenError`], [`StopReason`] |
//! | Add and remove members | [`Builder::join_through`], [`Handle::leave`] | [`Members`], [`MemberChange`], [`JoinError`] |
//! | Monitor a member | [`Handle::status`], [`Handle::prometheus`] | [`Status`], [`Metrics`], [`Follower`], [`Report`], [`Election`], [`FullDisks`], [`Comparison`], [`Confirmation`] |
//! | Back up and restore | [`Handle::export`], [`Builder::start_from`] | [`restore_member`], [`SnapshotError`] |
//! | Recover from a lost majority | [`recover`] | [`Recovered`], [`RecoverError`] |
//! | Upgrade one member at a time | [`App::VERSION`], [`App::since`] | [`Versions`], [`VersionStatus`] |
//!
//! ## Shards and lower layers
//!
//! | task | begin with | related items |
//! |---|---|---|
//! | Split a service into many groups | [`Host`], [`Groups`] | [`HostClient`], [`GroupId`], [`GroupError`], [`Health`], [`MovePlan`], [`LocalHosts`] |
//! | Use your own encoding or disk | [`StateMachine`](machine::StateMachine), [`Handle::propose`] | [`Applied`], [`RequestError`] |
//! | Use only the algorithm | the crate `driftless_raft`, which is `raft` here | [`Position`], [`Role`] |
//!
//! `docs/library/operating.md` describes how to operate a cluster, and `docs/library/bytes.md` how
//! to write a `StateMachine`.
//!
//! # Threads
//!
//! Each member has a *consensus thread* (one tokio task on it owns the node, the state machine and
//! the links), a thread for the log and a thread for snapshot files. Each of them takes everything
//! that is waiting as one batch. So a slow disk or network causes larger batches, and no message
//! waits for a batch to fill. A further thread answers the command `driftless app`, on a Unix socket
//! in the data directory.
//!
//! # Operating systems
//!
//! Linux is for production. macOS and Windows are for development, and Windows has no Unix sockets.
//! `docs/operators/systems.md` has the differences.
//!
//! # Encryption
//!
//! With the feature `tls`, `Builder::tls` encrypts and authenticates the connections between
//! members. It also covers the client port, unless `ClientPort::tls` gives that its own certificates.
//! If the members demand certificates, the port needs its own, so that no client can join as a member.
//!
//! # Log messages
//!
//! The library uses the [`log`](https://docs.rs/log) facade. Messages about changes of the leader
//! have the target [`LEADERSHIP_LOG_TARGET`], so that an application can replace them by its own.

#![forbid(unsafe_code)]

mod aborting;
mod admin;
mod assembly;
mod builder;
mod clock;
mod cluster_id;
mod consensus;
mod error;
mod handle;
mod host;
mod inbox;
mod links;
mod local;
mod metrics;
mod net;
mod operations;
mod running;
mod storage;
mod system;
mod typed;

pub use builder::Builder;
pub use bytes::Bytes;
pub use cluster_id::ClusterId;
pub use consensus::leadership::Follower;
#[doc(inline)]
pub use driftless_host::Health;
pub use driftless_host::MovePlan;
pub use driftless_node::StartError as NodeStartError;
pub use driftless_node::codec::{Version, Versions};
pub use driftless_node::log::{OpenError, Options as LogOptions};
pub use driftless_node::raft::{GroupId, NodeId, Position, Role, Zone};
pub use driftless_node::{
    Comparison, Confirmation, Election, FullDisks, Member, MemberChange, MemberKind, Members,
    NoSurvivor, NodeOptions, Recovered, Report, RequestError, SettingError, StartMode, Status,
    StopReason, Upgrade, UpgradeWait, VersionStatus, machine, raft,
};
#[cfg(feature = "tls")]
pub use driftless_tls::{LoadError, Tls, TlsOptions};
pub use driftless_typed::{
    AgreedTime, App, Backend, BackendEvents, BackendQueries, BackendTypes, CallError, Context,
    Events, InvalidRequestId, Queries, Reader, RequestId, Tester, TimerId, Typed,
};
pub use error::{NodeFailure, StartError};
pub use handle::{Applied, Handle};
pub use host::{GroupError, Groups, Host, HostClient, LocalHosts};
pub use inbox::RequestHandler;
pub use local::LocalCluster;
pub use metrics::{Histogram, Metrics, PeerMetrics};
pub use net::lookup::LookupError;
pub use operations::join::JoinError;
pub use operations::readiness::NotReady;
pub use operations::snapshots::SnapshotError;
pub use running::Running;
pub use storage::export_file::ExportFileError;
pub use storage::recover::{RecoverError, recover, recover_by_force};
pub use storage::restore::{RestoreMemberError, restore_member};
pub use typed::client::Client;
pub use typed::options::ClientPort;
pub use typed::subscription::{Notice, Subscription};

/// The items for the other packages of Driftless. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::admin::client::{Exported, ask, export};
    pub use crate::admin::marks::{mark_as_replacement, mark_for_restore};
    pub use crate::admin::protocol::{AdminError, Request};
    pub use crate::consensus::wait_history::{WaitHistory, WaitTimes};
    pub use crate::host::recover_hosts;
    pub use crate::links::contact::{DialFailure, LinkRefusal, PeerContact};
    pub use crate::metrics::Product;
    pub use crate::metrics::text::MetricsText;
    pub use crate::net::failure_log::FailureLog;
    pub use crate::net::listen::Binder;
    #[cfg(feature = "tls")]
    pub use crate::net::lookup::lookup_with_tls;
    pub use crate::net::lookup::{LookupResult, lookup};
    pub use crate::operations::choice::despite_difference;
    pub use crate::storage::disk::create_directory;
    pub use crate::storage::disk::{RealDisk, RealFile};
    pub use crate::storage::owner_of;
    #[cfg(feature = "tls")]
    pub use crate::storage::recover::check_cluster_is_lost;
    pub use crate::storage::recover::has_moved;
    pub use crate::storage::restore::Restoring;
    pub use crate::storage::second_cluster::keep_cluster;
    pub use crate::storage::whole_file::{destination, install_backup, kept_notice, write_durably};
    pub use crate::system::bind_unix;
    pub use driftless_node::FirstState;
    pub use driftless_node::Wait;
    pub use driftless_node::codec::frame::HelloRefusal;
    pub use driftless_node::{FrameFault, LinkId};
}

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
    #[doc = include_str!("../../../docs/library/groups.md")]
    struct Groups;
}

/// Runs the examples of re-exported types, whose own crates cannot start a cluster.
#[cfg(doctest)]
mod examples {
    #[doc = include_str!("../../library/typed/src/examples/app.md")]
    struct App;
    #[doc = include_str!("../../library/typed/src/examples/context.md")]
    struct Context;
    #[doc = include_str!("../../library/typed/src/examples/typed.md")]
    struct Typed;
    #[doc = include_str!("../../library/typed/src/examples/queries.md")]
    struct Queries;
    #[doc = include_str!("../../library/machine/src/examples/state_machine.md")]
    struct StateMachine;
}
