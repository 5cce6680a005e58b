//! Part of the server: backups in etcd's format, and migration between etcd and Driftless.
//!
//! This crate is internal: its items may change in any version.
//!
//! - [`save_snapshot`] saves the state of a running cluster, and a [`BackupDaemon`] records all its
//!   changes in a [continuous backup](continuous).
//! - [`Backup`] is the content of a snapshot file, of the data directory of a stopped etcd, or of a
//!   moment in a continuous backup. [`Backup::create_member`] creates the data directory of a member
//!   that starts with this content.
//! - [`follow()`] keeps a standby cluster identical to a running etcd, until clients switch to it.
//!
//! # Code map
//!
//! `snapshot_stream.rs` writes the snapshots that `Maintenance.Snapshot` sends. `database.rs` reads a
//! database, `build_store.rs` builds the store from it, and `replay.rs` applies etcd's log. During a takeover,
//! `database_values.rs` leaves the values in the database. `auth.rs` converts
//! users and roles, and `supplement.rs` has the state for which etcd's format has no place.
//!
//! `continuous/` has the files of continuous backups, and `daemon/` records them. `follow/` copies a
//! running cluster. `hand_back/` translates a member's log for etcd.

#![forbid(unsafe_code)]

mod auth;
mod build_store;
mod content;
pub mod continuous;
mod copy_error;
mod create;
mod daemon;
mod database;
mod database_values;
mod download;
mod error;
mod etcd_member;
mod export;
mod follow;
pub mod hand_back;
mod read_source;
mod replay;
mod replay_members;
pub mod snapshot_stream;
mod superseding;
mod supplement;
#[cfg(test)]
mod tests;

pub use content::Backup;
pub use copy_error::CopyError;
pub use create::NewCluster;
pub use daemon::{BackupDaemon, BackupEvent};
pub use download::{SavedSnapshot, save_snapshot};
pub use driftless_server_data::data_dir::RestoreTarget;
pub use error::BackupError;
pub use etcd_member::EtcdMember;
pub use follow::{FollowEvent, FollowWarning, Switch, follow};
pub use read_source::LoadOptions;

/// The long operations return boxed futures, so that this package compiles them, and not the caller.
type BoxedFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + 'a>>;
