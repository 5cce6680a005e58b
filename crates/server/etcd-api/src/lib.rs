//! Part of the server: the messages, [client stubs](client) and [table of calls](method) of the etcd v3 API.
//!
//! This crate is internal: its items may change in any version.
//!
//! Services, messages and field numbers are etcd's public ones (`etcdserverpb`, `mvccpb`, `authpb`,
//! `v3lockpb`, `v3electionpb`) and those of `grpc.health.v1`. Fields above 1000 and the service
//! `driftless.Maintenance` are additions. Byte fields are [`bytes::Bytes`], so decoded messages share
//! the buffer in which they arrived.
//!
//! `api.schema` states each message and call once. `cargo xtask api --write` generates `src/generated/`
//! from it.

mod call;
mod channel;
pub mod descriptor;
#[rustfmt::skip]
mod generated;
pub mod method;

pub mod error_texts;
pub mod escape;
#[cfg(feature = "store")]
pub mod store;

pub use generated::client;
pub use generated::messages::*;
pub use generated::{field, json};

/// From the four fields in their order. `driftless::VersionStatus` converts in this way, so neither
/// package depends on the other.
impl<T: Into<[u32; 4]>> From<T> for MemberVersions {
    fn from(versions: T) -> Self {
        let [protocol_agreed, protocol_supported, store_agreed, store_supported] = versions.into();
        Self { protocol_agreed, protocol_supported, store_agreed, store_supported }
    }
}
