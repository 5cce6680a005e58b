//! The code that follows from the schema.
// Generated from `crates/server/etcd-api/api.schema` by `cargo xtask api --write`. Do not edit.

pub mod client;
pub mod field;
pub mod json;
pub(crate) mod messages;
pub(crate) mod method;
