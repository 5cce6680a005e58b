//! Part of the library: the state that the groups of one process share. All items of this package are
//! internal, and may change in any version. Applications use `driftless::Host`.
//!
//! A `HostCore` has a [`Node`](driftless_node::Node) for each of its members. Like a node, it takes
//! events and returns actions, and has no threads, sockets or clocks. So the simulator runs it too.
//!
//! All hosts are members of one further group, the *directory*, which records where each group has its
//! members. The links of the directory's node are the connections between the hosts. The other nodes
//! get *channels* on these connections, and use them as their links.
//!
//! # Code map
//!
//! | path | job |
//! |---|---|
//! | `port.rs` | the events and the actions |
//! | `core.rs` | passes events to the members, and wakes them |
//! | `placement.rs` | starts and erases members, as the directory says |
//! | `directory/` | the state machine of the directory |
//! | `member/` | one member: its node and its actions, its channels, its jobs, and its duties as a leader |
//! | `shared.rs` | the resources that all members use: disk space, memory and bandwidth |
//! | `connections.rs` | the connections, and the heartbeats between hosts |
//! | `schedule.rs` | the timers of the members, and the order in which they wake after a failure |
//! | `log_port.rs`, `job.rs` | the work of the log's thread, and of the other threads |
//! | `cleaner.rs` | frees the oldest segment of the log |
//! | `files.rs`, `machine.rs` | the disk and the state machines, without their types |
//!
//! `docs/contributors/adr/0013-many-groups.md` has the reasons.

#![forbid(unsafe_code)]

mod connections;
mod core;
mod directory;
mod files;
mod job;
mod log;
mod machine;
mod member;
mod placement;
mod port;
mod schedule;
mod shared;

/// The items for the other packages of Driftless. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::core::HostCore;
    pub use crate::directory::{
        Command, DIRECTORY, Directory, GroupRecord, HOST_ID_MAX, Placement, Reply, Slot, State,
        host_of,
    };
    pub use crate::files::{Files, GroupDisk};
    pub use crate::job::{Job, JobDone, JobKind};
    pub use crate::log::{LogPort, LogReport, LogTask, NextRun, Stored};
    pub use crate::machine::{Machine, erased};
    pub use crate::port::{Factory, HostAction, HostEvent, MemberEvent, Settings};
}
