//! Part of the server: HTTP/2 and gRPC framing, without I/O.
//!
//! This crate is internal: its items may change in any version.
//!
//! [`Connection`] is the server side of an HTTP/2 connection as a state machine: input becomes events,
//! responses become output. It knows no socket, runtime or clock. [`grpc`] parses and writes the
//! framing of gRPC.
//!
//! It implements the parts of RFC 9113 that a gRPC server needs. Not supported are server push, priorities and
//! CONNECT.
//!
//! ```
//! use driftless_http2::{Connection, Event, Limits, RequestFields};
//! use std::time::Instant;
//!
//! #[derive(Default)]
//! struct Path(String);
//!
//! impl RequestFields for Path {
//!     fn set_path(&mut self, path: &str) {
//!         self.0 = path.to_owned();
//!     }
//!     fn add(&mut self, _name: &[u8], _value: &[u8]) {}
//! }
//!
//! let mut connection = Connection::<Path>::new(Limits { streams_max: 100, header_bytes_max: 16 << 10 });
//!
//! // The input from a client: the preface, its settings, and `GET /hello`.
//! let mut input: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\
//!     \0\0\0\x04\0\0\0\0\0\
//!     \0\0\x0a\x01\x05\0\0\0\x01\x82\x86\x04\x06/hello";
//! while let Some(event) = connection.next_event(&mut input, Instant::now()).unwrap() {
//!     if let Event::Request { key, head, .. } = event {
//!         assert_eq!(head.fields.0, "/hello");
//!         connection.respond(key, "\0\0\0\0\x02hi".into());
//!     }
//! }
//!
//! // The output for the socket.
//! connection.fill_output();
//! let output = connection.output().len();
//! connection.advance_output(output);
//! assert_eq!(connection.open_streams(), 0);
//! ```
//!
//! # Code map
//!
//! `connection.rs` has the state of a connection. `receive.rs` processes received frames, and `send.rs`
//! writes frames.

#![forbid(unsafe_code)]

mod abuse_limit;
mod connection;
mod flow_control;
mod frame;
pub mod grpc;
pub mod hpack;
mod output;
mod receive;
mod request;
mod send;
mod streams;
#[cfg(test)]
mod tests;
mod wake;
mod window_budget;

pub use connection::{Connection, ConnectionError, Event, Limits};
pub use frame::ErrorCode;
pub use request::{HttpMethod, RequestFields, RequestHead};
pub use streams::{ResponseEnd, StreamKey};
pub use wake::{CallWaker, WokenCalls};
pub use window_budget::WindowBudget;
