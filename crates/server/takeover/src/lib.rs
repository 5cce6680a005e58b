//! Part of the server: the protocol of the migration from etcd and of the rollback, without I/O or clocks.
//!
//! This crate is internal: its items may change in any version.
//!
//! The members of both programs form one Raft cluster, in which only members with the same program can
//! reach each other. A member keeps its term and its log when it changes the program. So an operator can
//! change programs at any time, and the side with a majority has every committed entry.
//!
//! | file | decides |
//! |---|---|
//! | `view/` | the election of the donor, whose log and keys begin a new cluster, and which cluster a member joins |
//! | `files.rs` | what a stopped member must remember, and how it is handed back |
//! | `history.rs` | whether two logs belong to one history |
//! | `remedy.rs` | what the operator must do while a member waits |
//!
//! `search/` explores all orders of these decisions beside a model of etcd. The reasons are in
//! docs/contributors/adr/server-0010-takeover.md.
//!
//! This package exists for the other packages of Driftless. Its items may change in any version.

#![forbid(unsafe_code)]

mod files;
mod guard;
mod history;
mod position;
mod remedy;
#[cfg(test)]
mod search;
mod view;

pub use files::{EtcdLog, Files, KeptLog, NodeLog, Promise, Rollback};
pub use history::{History, Mark, Successor, restored_cluster_id};
pub use position::Position;
pub use remedy::{Relation, Remedy};
pub use view::{Offer, Peer, Report, Stage, Step, View};
