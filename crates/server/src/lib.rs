//! A server for the etcd v3 API, health checks and metrics, based on `driftless-kv` and `driftless`.
//!
//! To embed a member, read its options with [`config::CommandLine`], and pass them to [`run`] or
//! [`serve()`]. [`serve_command`] does both, like `driftless serve`.
//!
//! The layers, from the outside: `edge` (connections, HTTP), `grpc` (frames, metadata) and `gateway`
//! (JSON), `service` (the RPCs), `convert` (message types), `backend` (the replicated store).

#![forbid(unsafe_code)]

mod backend;
mod command;
pub mod config;
#[doc(hidden)]
pub mod convert;
mod diagnosis;
mod discovery;
mod edge;
mod error;
mod former_names;
mod gateway;
#[doc(hidden)]
pub mod grpc;
mod logger;
mod metrics;
mod operator_hints;
mod origin;
mod serve;
#[doc(hidden)]
pub mod service;
mod status;
mod takeover;
mod version;
mod yielding;

pub use command::{DATA_LOST, WRONG_CONFIGURATION, preflight_command, serve_command};
pub use driftless::{RecoverError, Recovered, recover};
pub use error::{OriginError, ServeError};
pub use former_names::*;
pub use serve::{run, serve};
pub use version::ETCD_VERSION;
