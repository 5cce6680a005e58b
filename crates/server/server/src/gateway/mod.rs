//! The messages of etcd's API in JSON, as its gateway reads and writes them.
//!
//! `driftless-etcd-api` has a table of the fields of each message. From these tables, requests are
//! converted to the protobuf messages that gRPC clients send ([`to_protobuf`]), and responses to JSON
//! ([`to_json`]), so a service needs no code for JSON.
//! The HTTP part is `edge/gateway.rs`.

mod documents;
mod from_json;
mod numbers;
mod routes;
#[cfg(test)]
mod tests;
mod to_json;

pub(crate) use documents::Documents;
pub(crate) use driftless_etcd_api::descriptor::Message;
pub(crate) use from_json::to_protobuf;
pub(crate) use routes::{Route, find as find_route};
pub(crate) use to_json::{JsonWriter, to_json};
