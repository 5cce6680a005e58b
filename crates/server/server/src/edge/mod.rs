//! The client port: connections, HTTP and gRPC calls.
//!
//! gRPC calls use our own HTTP/2 ([`http2`]). HTTP/1.1, which serves JSON and pages for operators, is
//! `hyper`'s. [`Services`](crate::Services) receive complete messages and do not depend on the transport.

mod access;
mod body;
mod calls;
mod gateway;
mod http1;
mod http2;
mod limits;
mod listen;
mod memory;
mod opening;
mod operator;
mod page;
mod runtimes;
mod socket;
mod status_page;
mod target;
mod work;

pub use access::HttpAccess;
pub use limits::ConnectionLimits;
pub use listen::serve_connections;
pub(crate) use listen::serve_connections_on;
pub(crate) use runtimes::{FastPath, Runtimes};
pub(crate) use socket::Socket;
pub use socket::{ClientPort, Encryption, Listener, UnixSocket};
