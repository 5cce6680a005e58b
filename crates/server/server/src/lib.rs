//! Part of the server: the etcd v3 API, health checks and metrics, on `driftless-kv` and `driftless`.
//!
//! This crate is internal: its items may change in any version.
//!
//! [`serve_command`] is `driftless serve`: it reads a [`config::CommandLine`], and passes it to [`run`].
//!
//! # Code map
//!
//! The layers, from the outside: `edge` (connections, HTTP), `grpc` (frames, metadata) and `gateway`
//! (JSON), `service` (the RPCs), `convert` (message types), `backend` (the replicated store).
//!
//! In `edge/http2/`, one `Session` task owns each connection, with its socket and all its unary calls. In
//! `service/`, `LocalMember` is the member, `Services` a connection, and `Call` one call. Each service has
//! a folder with its state.
//!
//! | path | work |
//! |---|---|
//! | `config/` | reads the options |
//! | `takeover/` | runs first if the data directory is etcd's |
//! | `origin.rs` | determines the member's identity before the node starts |
//! | `serve.rs` | starts and stops the member |
//! | `metrics/` | counts calls, and reports the metrics |
//! | `diagnosis/` | measures the member's facts each second, and exchanges them through the leader, so a report never waits for another member |

#![forbid(unsafe_code)]

mod backend;
mod command;
pub mod config;
pub mod convert;
mod diagnosis;
mod discovery;
mod edge;
mod error;
mod gateway;
pub mod grpc;
mod logger;
mod metrics;
mod operator_hints;
mod origin;
mod serve;
pub mod service;
mod status;
mod system;
mod takeover;
mod version;
mod yielding;

pub use backend::{Backend, LeaderRequestHandler};
pub use command::{DATA_LOST, preflight_command, serve_command};
pub use config::variables::{CLIENT_VARIABLES, variable_warnings};
pub use edge::{
    ClientPort, ConnectionLimits, Encryption, HttpAccess, Listener, UnixSocket, serve_connections,
};
pub use error::{OriginError, ServeError};
pub use metrics::Metrics;
pub use serve::{run, serve};
pub use service::{AuthOptions, Identity, Limits, Services, TokenType, render_metrics};
pub use status::{Code, Status};
