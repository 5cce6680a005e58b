//! The connection between a client and a host of many groups (`docs/contributors/typed-format.md`).
//!
//! The client has a `Caller` for each group, and the host has a `Port` for each group. They use the
//! protocol of a single group, on a stream instead of a socket:
//!
//! ```text
//! Caller of group 1 ─┐                                  ┌─ Port of group 1
//!                    ├─ Multiplexer ═══════ Multiplexer ┤
//! Caller of group 2 ─┘  KnownHosts          Acceptor    └─ Port of group 2
//! ```

pub(crate) mod acceptor;
pub(crate) mod caller_cache;
pub(crate) mod connections;
pub(crate) mod known_hosts;
pub(crate) mod multiplexer;
pub(crate) mod routing;
