//! The client port: connections, HTTP and gRPC calls.
//!
//! gRPC calls use our own HTTP/2 ([`http2`]). HTTP/1.1, which serves JSON and pages for operators, is
//! `hyper`'s. [`Services`] receive complete messages and do not depend on the transport.

mod access;
mod body;
mod calls;
mod gateway;
mod http1;
mod http2;
mod listen;
mod memory;
mod opening;
mod operator;
mod page;
mod runtimes;
mod socket;
mod wire;

pub use access::HttpAccess;
pub(crate) use listen::serve_connections_on;
pub use listen::{ConnectionLimits, serve_connections};
pub(crate) use runtimes::{FastPath, Runtimes};
pub use socket::{ClientPort, Encryption, Listener, UnixSocket};
pub use wire::Wire;

use crate::backend::Backend;
use crate::grpc::{AuthToken, Method};
use crate::metrics::CallTimer;
use crate::service::{Call, Services};
use crate::status::Status;
use bytes::Bytes;
use driftless_http2::grpc::{Encoding, UnaryBody};
use page::{AllowedOrigin, Page};

/// A complete request.
enum Work {
    /// A unary call and its message.
    Unary(Box<UnaryCall>, Bytes),
    /// A request for a page for operators; `is_read` for GET and HEAD.
    Page { is_read: bool, path: Box<str>, origin: AllowedOrigin },
    /// A request whose response is known.
    Known(Page),
}

/// A unary call. The response is compressed like the request.
struct UnaryCall {
    method: Method,
    call: Call,
    token: Option<AuthToken>,
    timer: CallTimer,
    encoding: Encoding,
    body: UnaryBody,
}

/// The response to a request.
enum Answer {
    /// A framed message, with the status OK.
    Message(Bytes),
    /// The same to a client that compresses its messages.
    Compressed(Bytes),
    /// An error.
    Refused(Status),
    /// A response that is not gRPC.
    Page(Page),
}

async fn answer<B: Backend>(services: Services<B>, work: Work) -> Answer {
    match work {
        Work::Unary(mut unary, message) => {
            let UnaryCall { method, call, token, timer, encoding, .. } = &mut *unary;
            match calls::unary(&services, *method, message, (*call, token.take()), timer).await {
                Ok(frame) if *encoding == Encoding::Gzip => {
                    match Box::pin(calls::compress(frame)).await {
                        Ok(frame) => Answer::Compressed(frame),
                        Err(status) => Answer::Refused(status),
                    }
                }
                Ok(frame) => Answer::Message(frame),
                Err(status) => Answer::Refused(status),
            }
        }
        // Boxed, because the future of every call would otherwise be as large as this one.
        Work::Page { is_read, path, origin } => {
            let page = Box::pin(operator::page(&services, is_read, &path)).await;
            Answer::Page(Page { origin, ..page })
        }
        Work::Known(page) => Answer::Page(page),
    }
}
