//! Part of the server: the data directory, the value file and the initial cluster of a member.
//!
//! This crate is internal: its items may change in any version.
//!
//! `driftless-server` starts a member from these, and `driftless-backup` creates them for a restore.
//! Programs use those two packages, which re-export the types that they need.
//!
//! `data_dir/` owns the layout of the data directory, and `value_file/` stores evicted values.

#![forbid(unsafe_code)]

mod config_error;
pub mod data_dir;
pub mod handshake;
mod initial_cluster;
mod read_only;
pub mod stopped;
mod url;
pub mod value_file;

pub use config_error::ConfigError;
pub use initial_cluster::{InitialCluster, InitialMember};
pub use initial_cluster::{member_id, zone};
pub use read_only::{VerifyError, verify_log};
pub use url::elements;
pub use url::{Endpoint, Url};

pub use driftless_url::{canonical, ip_address, share_address, socket_addresses, socket_name};
