//! A server for the etcd v3 API, health checks and metrics, based on `driftless-kv` and
//! `driftless`.
//!
//! The layers, from the outside: `edge` (connections, HTTP), [`grpc`] (frames, metadata,
//! methods) and `gateway` (JSON), [`service`] (the RPCs), [`convert`] (message types), [`Backend`]
//! (the replicated store).

#![forbid(unsafe_code)]

mod backend;
mod command;
pub mod config;
pub mod convert;
mod edge;
mod error;
mod former_names;
mod gateway;
pub mod grpc;
mod logger;
mod metrics;
mod operator_hints;
mod origin;
mod serve;
pub mod service;
mod status;
mod version;
mod yielding;

pub use backend::{Backend, LeaderRequestHandler};
pub use command::{DATA_LOST, WRONG_CONFIGURATION, serve_command};
#[doc(hidden)]
pub use driftless::RealDisk;
pub use driftless::{RecoverError, Recovered, recover};
pub use driftless_api as pb;
pub use driftless_etcd_files as etcd_files;
pub use driftless_tls as tls;
pub use edge::{
    ClientPort, ConnectionLimits, Encryption, HttpAccess, Listener, UnixSocket, Wire,
    serve_connections,
};
pub use error::{OriginError, ServeError};
pub use former_names::*;
pub use metrics::Metrics;
pub use serve::{run, serve};
pub use service::render_metrics;
pub use service::{
    AuthOptions, ETCD_VERSION, Identity, JwtKeys, Limits, ParentToken, Services, TokenType,
};
pub use status::{Code, Status};
