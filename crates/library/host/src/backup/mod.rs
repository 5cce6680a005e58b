//! Backups of all groups, and the start of a new cluster from them.
//!
//! | file | job |
//! |---|---|
//! | `file.rs` | the format |
//! | `online.rs` | makes a backup of running hosts |
//! | `offline.rs` | makes a backup of the data directories that have survived the loss of a majority |
//! | `restore.rs` | creates the data directory of a new host |
//!
//! So the recovery of a cluster is a restore. It leaves the old directories as they are, and the new hosts refuse the
//! old ones, as they refuse the hosts of any other bootstrap.

mod file;
mod offline;
mod online;
mod restore;

pub use file::{BackupFile, ReadSeek};
pub use offline::Salvage;
pub use online::{Backup, BackupRequest};
pub use restore::restore;
