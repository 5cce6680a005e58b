//! Part of the library: the state that the groups of one process share. Applications use `driftless::Host`.
//!
//! This crate is internal: its items may change in any version.
//!
//! A *host* is a process with members of many groups. Its `HostCore` has a [`Node`](driftless_node::Node)
//! for each of its members. Like a node, it takes events and returns actions, and has no threads, sockets
//! or clocks. So the simulator runs it too.
//!
//! All hosts are members of one further group, the *metadata group*, which records where each group has its
//! members. The links of the metadata group's node are the connections between the hosts. The other nodes
//! get *channels* on these connections, and use them as their links.
//!
//! # The path of a command
//!
//! | read | for this step at the leader |
//! |---|---|
//! | 1. `port.rs`, `core/mod.rs` | `HostCore::handle` gets the command as a `HostEvent`. |
//! | 2. `core/turns.rs`, `member/events.rs` | The group's member begins a *turn*, and passes the command to its node. |
//! | 3. `member/turn.rs` | `HostCore::flush` ends the turn. The node makes a record and frames of its commands. |
//! | 4. `member/actions.rs` | The record becomes a `LogTask`. The frames go to the followers, whose hosts store the entries likewise. |
//! | 5. `log/port.rs`, `log/writer.rs` | The log's thread writes the records of all groups with one sync. The command is now durable on this host. |
//! | 6. `core/log_reports.rs`, `core/frames.rs` | The log reports the sync to the node, and the followers acknowledge the entries. With a quorum, the command is committed. |
//! | 7. `job.rs`, `core/job_results.rs` | Another thread applies the command, and the node answers. |
//!
//! # Code map
//!
//! | path | job |
//! |---|---|
//! | `port.rs` | the events and the actions |
//! | `core/` | passes events to the members, and follows the metadata group |
//! | `member/` | one member: its node, its channels, its jobs, and its duties as a leader |
//! | `log/` | the work of the log's thread |
//! | `job.rs` | the work of the other threads |
//! | `metadata/` | the state machine of the metadata group |
//! | `placement.rs` | starts and erases members |
//! | `schedule.rs` | the timers of the members, and the order in which they wake after a failure |
//! | `shared.rs` | the part of the host that members use |
//! | `connections.rs` | the connections, and the heartbeats between hosts |
//! | `budgets.rs`, `catch_up.rs` | divide memory, disk space and bandwidth among the members |
//! | `files/`, `machine.rs` | the disk and the state machines, without their types |
//! | `calls/`, `report.rs` | the requests between hosts, and their reports about members |
//! | `survey/` | the health of all groups, and the decisions of drains, rebalancing, new groups and recoveries |
//! | `backup/` | backups, restores, and the recovery of a whole cluster |
//! | `survivor.rs`, `spread.rs` | choose the log from which a group continues, and the hosts of a group |
//! | `panics.rs`, `random.rs`, `summary.rs`, `wire.rs` | the panics of applications, random numbers, and helpers for texts and encodings |
//!
//! `docs/contributors/adr/0013-many-groups.md` has the reasons.

#![forbid(unsafe_code)]

mod backup;
mod budgets;
mod calls;
mod catch_up;
mod connections;
mod core;
mod files;
mod job;
mod log;
mod member;
mod metadata;
mod panics;
mod placement;
mod port;
mod random;
mod report;
mod schedule;
mod shared;
mod spread;
mod summary;
mod survey;
mod survivor;
mod wire;

pub use backup::{Backup, BackupFile, BackupRequest, ReadSeek, Salvage, restore};
pub use calls::{HostRequest, HostResponse};
pub use core::HostCore;
pub use files::{Files, GroupDisk};
pub use job::{Job, JobDone, JobKind};
pub use log::{
    IdleRun, LogPort, LogReport, LogRun, LogTask, MemberResult, NextRun, Stored, StoredMember,
};
pub use metadata::{
    Command, GroupRecord, HOST_ID_MAX, METADATA_GROUP, Metadata, Move, Placement, Recoveries,
    Reply, Slot, State, VERSION, host_of,
};
pub use port::{Factory, HostAction, HostEvent, Import, MemberEvent, Settings, WAKING_MAX};
pub use report::{HostReport, MachineRange};
pub use summary::{name_hosts, summarise};
pub use survey::{Health, MovePlan, Moves, NewGroups, RecoveryPlan, Survey};
pub use survivor::Survivor;
