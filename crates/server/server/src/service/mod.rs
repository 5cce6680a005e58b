//! The implementation of each RPC, independent of HTTP and gRPC framing.
//!
//! There are three lifetimes. `member/` has what the whole member shares, and each service owns its state
//! in a folder above it. [`Services`] is the handle of one connection. A call is its [`Call`], and a
//! `store` argument: the reader of the store with the rights of its user. Only `dispatch.rs` creates that
//! argument, after its checks.

mod admission;
pub(crate) mod auth;
pub(crate) mod budget;
mod call;
mod cluster;
mod connection;
mod dispatch;
mod health;
mod kv;
mod lease;
mod limits;
mod lock;
mod maintenance;
mod member;
mod reply;
mod tokens;
mod watch;

pub(crate) use crate::version::ETCD_VERSION;
pub(crate) use call::off_thread;
pub use call::{Call, Requests, Responses};
pub use connection::Services;
pub use connection::render_metrics;
pub(crate) use kv::range_body::RangeBody;
pub use limits::{AuthOptions, Limits};
pub use member::Identity;
pub(crate) use member::{LocalMember, urls_of};
pub(crate) use reply::Reply;
pub(crate) use tokens::JwtKeys;
pub(crate) use tokens::ParentToken;
pub use tokens::TokenType;
