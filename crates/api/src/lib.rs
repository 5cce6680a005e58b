//! The messages of the etcd v3 API.
//!
//! Package, service, message and field numbers are etcd's public ones (`etcdserverpb`, `mvccpb`,
//! `v3lockpb`, `v3electionpb`) and those of `grpc.health.v1`. The types are written by hand, for the reasons in
//! `docs/contributors/adr/server-0001-messages-by-hand.md`. Byte fields are [`bytes::Bytes`], so
//! decoded requests share the buffer in which they arrived.

mod auth;
mod cluster;
mod election;
mod health;
mod kv;
mod lease;
mod load;
mod lock;
mod maintenance;
mod standby;
mod versions;
mod watch;

pub mod client;

pub use auth::*;
pub use cluster::*;
pub use election::*;
pub use health::*;
pub use kv::*;
pub use lease::*;
pub use load::*;
pub use lock::*;
pub use maintenance::*;
pub use standby::*;
pub use versions::*;
pub use watch::*;
