//! Addresses, sockets and their encryption.

pub(crate) mod address;
pub(crate) mod failure_log;
pub(crate) mod former_members;
pub(crate) mod inquiry;
pub(crate) mod listen;
pub(crate) mod lookup;
pub(crate) mod resolve;
pub(crate) mod security;
#[cfg(feature = "tls")]
mod tls;
pub(crate) mod unix_socket;
