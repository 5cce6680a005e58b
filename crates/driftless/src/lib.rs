//! Replicates a state machine with Raft: the result is a durable, linearizable service.
//!
//! This crate runs a [`driftless_node::Node`] with threads, sockets, files and a clock. It
//! makes no decisions itself. Implement [`StateMachine`](machine::StateMachine), start each
//! member with a
//! [`Builder`], and use the cluster through any member's [`Handle`].
//!
//! ```no_run
//! # use driftless::machine::StateMachine;
//! # async fn example(machine: impl StateMachine) -> Result<(), Box<dyn std::error::Error>> {
//! use driftless::{Builder, NodeId};
//! use std::time::Duration;
//!
//! let running = Builder::new(NodeId(1), "my-cluster", "./data-1", machine)
//!     .member(NodeId(1), "10.0.0.1:7000")
//!     .member(NodeId(2), "10.0.0.2:7000")
//!     .member(NodeId(3), "10.0.0.3:7000")
//!     .start()?;
//! let handle = running.handle();
//! let deadline = tokio::time::Instant::now() + Duration::from_secs(5);
//! let applied = handle.propose("a command".into(), deadline).await?;
//! handle.read_barrier(deadline).await?;
//! let _fresh = handle.reader();
//! # Ok(()) }
//! ```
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

pub use builder::Builder;
pub use bytes::Bytes;
pub use cluster_id::ClusterId;
pub use driftless_node::StartError as NodeStartError;
pub use driftless_node::codec::frame::HelloRefusal;
pub use driftless_node::codec::{Version, Versions};
pub use driftless_node::log::{OpenError, Options as LogOptions};
pub use driftless_node::raft::{NodeId, Position, Role, Zone};
pub use driftless_node::{
    Comparison, FrameFault, FullDisks, LinkId, Member, MemberChange, MemberKind, Members,
    NoSurvivor, NodeOptions, Recovered, Report, RequestError, SettingError, StartMode, Status,
    StopReason, VersionStatus, machine, raft,
};
#[cfg(feature = "tls")]
pub use driftless_tls::{LoadError, Tls, TlsOptions};
pub use error::{NodeFailure, StartError};
#[doc(hidden)]
pub use former_names::*;
pub use handle::{Applied, Handle};
pub use inbox::RequestHandler;
pub use local::LocalCluster;
pub use metrics::{Histogram, Metrics, PeerMetrics};
#[doc(hidden)]
pub use net::failure_log::FailureLog;
#[doc(hidden)]
pub use net::listen::Binder;
#[cfg(feature = "tls")]
pub use net::lookup::lookup_with_tls;
pub use net::lookup::{Found, LookupError, lookup};
#[doc(hidden)]
pub use net::unix_socket::bind_unix;
pub use operations::join::JoinError;
pub use operations::leadership::Follower;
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

/// The log target of changes of the leader.
pub const LEADERSHIP_LOG_TARGET: &str = "driftless::leadership";

/// Compiles and runs the examples in the manual.
#[cfg(doctest)]
mod manual {
    #[doc = include_str!("../../../README.md")]
    struct Readme;
    #[doc = include_str!("../../../docs/library/guide.md")]
    struct Library;
    #[doc = include_str!("../../../docs/library/operating.md")]
    struct Operating;
}
