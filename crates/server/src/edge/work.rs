//! A complete request of an HTTP/2 connection, and its response.

use super::page::{AllowedOrigin, Page};
use super::{calls, operator};
use crate::backend::Backend;
use crate::grpc::{AuthToken, Method};
use crate::metrics::CallTimer;
use crate::service::{Call, Services};
use crate::status::Status;
use bytes::Bytes;
use driftless_http2::grpc::{Encoding, UnaryBody};

/// A complete request.
pub(super) enum Work {
    /// A unary call and its message.
    Unary(Box<UnaryCall>, Bytes),
    /// A request for a page for operators; `is_read` for GET and HEAD.
    Page { is_read: bool, path: Box<str>, origin: AllowedOrigin, sees_load: bool },
    /// A request whose response is known.
    Known(Page),
}

/// A unary call. The response is compressed like the request.
pub(super) struct UnaryCall {
    pub(super) method: Method,
    pub(super) call: Call,
    pub(super) token: Option<AuthToken>,
    pub(super) timer: CallTimer,
    pub(super) encoding: Encoding,
    pub(super) body: UnaryBody,
}

/// The response to a request.
pub(super) enum Answer {
    /// A framed message, with the status OK.
    Message(Bytes),
    /// A framed message, with the status OK, for a client that compresses its messages.
    Compressed(Bytes),
    /// An error.
    Refused(Status),
    /// A response that is not gRPC.
    Page(Page),
}

pub(super) async fn answer<B: Backend>(services: Services<B>, work: Work) -> Answer {
    match work {
        Work::Unary(mut unary, message) => {
            let UnaryCall { method, call, token, timer, encoding, .. } = &mut *unary;
            match calls::unary(&services, *method, message, *call, token.take(), timer).await {
                Ok(frame) if *encoding == Encoding::Gzip => {
                    match Box::pin(calls::compress(frame)).await {
                        Ok(frame) => Answer::Compressed(timer.until_sent(frame)),
                        Err(status) => Answer::Refused(status),
                    }
                }
                Ok(frame) => Answer::Message(timer.until_sent(frame)),
                Err(status) => Answer::Refused(status),
            }
        }
        // Boxed, because the future of every call would otherwise be as large as this one.
        Work::Page { is_read, path, origin, sees_load } => {
            let page = Box::pin(operator::page(&services, is_read, &path, sees_load)).await;
            Answer::Page(Page { origin, ..page })
        }
        Work::Known(page) => Answer::Page(page),
    }
}
