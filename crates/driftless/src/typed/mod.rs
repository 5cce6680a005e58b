//! Typed state machines in a running member: calls in its own process, and the sockets of clients in
//! others. The decisions of both are made in `driftless-typed`, which has no I/O.

pub(crate) mod background;
mod calls;
pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod listener;
pub(crate) mod local;
pub(crate) mod options;
pub(crate) mod port;
mod relay;
pub(crate) mod service;
pub(crate) mod subscription;
