//! Part of the server: the data directory, the value file and the initial cluster of a member.
//!
//! `driftless-server` starts a member from these, and `driftless-backup` creates them for a restore.
//! Programs use those two packages, which re-export the types that they need.
//!
//! `data_dir/` owns the layout of the data directory, and `value_file/` stores evicted values.

#![forbid(unsafe_code)]

mod config_error;
#[doc(hidden)]
pub mod data_dir;
#[doc(hidden)]
pub mod handshake;
mod initial_cluster;
mod read_only;
#[doc(hidden)]
pub mod stopped;
mod url;
#[doc(hidden)]
pub mod value_file;

pub use config_error::ConfigError;
pub use initial_cluster::{InitialCluster, InitialMember};
#[doc(hidden)]
pub use initial_cluster::{member_id, zone};
#[doc(hidden)]
pub use read_only::{VerifyError, verify_log};
#[doc(hidden)]
pub use url::elements;
pub use url::{Endpoint, Url};

#[doc(hidden)]
pub use driftless_url::{canonical, ip_address, share_address, socket_addresses, socket_name};
