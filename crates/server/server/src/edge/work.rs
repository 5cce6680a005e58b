//! A complete request of an HTTP/2 connection, and its response.

use super::page::{AllowedOrigin, Page};
use super::{calls, operator};
use crate::backend::Backend;
use crate::grpc::{AuthToken, Method};
use crate::metrics::{CallTimer, Unsent};
use crate::service::budget::{Budget, Kind};
use crate::service::{Call, RangeBody, Reply, Services};
use crate::status::Status;
use bytes::Bytes;
use driftless_http2::grpc::{Encoding, UnaryBody};
use std::sync::Arc;

/// A compressed message must be complete before it is sent, so a larger range is not compressed.
const COMPRESSED_RANGE_BYTES_MAX: usize = 16 << 20;

/// A complete request.
pub(super) enum Work {
    /// A unary call and its message.
    Unary(Box<UnaryCall>, Bytes),
    /// A request for a page for operators; `is_read` for GET and HEAD.
    Page { is_read: bool, path: Box<str>, origin: AllowedOrigin, sees_load: bool },
    /// A request whose response is known.
    Known(Page),
    /// The client has room for the next part of a range.
    NextPart(Sending),
}

/// A range that is being sent.
pub(super) struct Sending {
    range: Box<RangeBody>,
    unsent: Option<Box<Unsent>>,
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
    /// A framed message, with the status OK. The connection may drop it if its client stalls while the kind
    /// is full.
    Message { frame: Bytes, encoding: Encoding, droppable_for: Option<Kind> },
    /// A range whose parts follow.
    Range(Sending),
    /// The next part of a range, and the range unless it has ended.
    Part(Bytes, Option<Sending>),
    /// A range cannot be completed.
    Broken,
    /// An error.
    Refused(Status),
    /// A response that is not gRPC.
    Page(Page),
}

pub(super) async fn answer<B: Backend>(services: Services<B>, work: Work) -> Answer {
    match work {
        Work::Unary(mut unary, message) => {
            let UnaryCall { method, call, token, timer, encoding, .. } = &mut *unary;
            let called = calls::unary(&services, *method, message, *call, token.take(), timer);
            let mut reply = called.await;
            if *encoding == Encoding::Gzip
                && let Ok(plain) = reply
            {
                reply = Box::pin(compress(plain, services.budget())).await;
            }
            let (frame, droppable_for) = match reply {
                Ok(Reply::Kept(frame)) => (frame, None),
                Ok(Reply::Read(frame, kind)) => (frame, Some(kind)),
                Ok(Reply::Range(range)) => {
                    return Answer::Range(Sending { range, unsent: timer.until_sent() });
                }
                Err(status) => return Answer::Refused(status),
            };
            let frame = match timer.until_sent() {
                Some(unsent) => calls::keeping(frame, unsent),
                None => frame,
            };
            Answer::Message { frame, encoding: *encoding, droppable_for }
        }
        Work::NextPart(mut sending) => match Box::pin(sending.range.next_part()).await {
            Ok(part) => Answer::Part(part, (!sending.range.has_ended()).then_some(sending)),
            Err(status) => {
                if let Some(unsent) = &mut sending.unsent {
                    unsent.fail(status.code);
                }
                Answer::Broken
            }
        },
        // Boxed, because the future of every call would otherwise be as large as this one.
        Work::Page { is_read, path, origin, sees_load } => {
            let page = Box::pin(operator::page(&services, is_read, &path, sees_load)).await;
            Answer::Page(Page { origin, ..page })
        }
        Work::Known(page) => Answer::Page(page),
    }
}

/// A range stays as it is if it is large, or if responses hold much memory already.
async fn compress(reply: Reply, budget: &Arc<Budget>) -> Result<Reply, Status> {
    Ok(match reply {
        Reply::Kept(frame) => Reply::Kept(calls::compress(frame).await?),
        Reply::Read(frame, kind) => Reply::Read(calls::compress(frame).await?, kind),
        Reply::Range(range) => {
            if range.bytes() > COMPRESSED_RANGE_BYTES_MAX || !budget.is_nearly_empty() {
                return Ok(Reply::Range(range));
            }
            let charge = budget.charge(Kind::Stream, 2 * range.bytes());
            let frame = calls::compress(range.into_frame().await?).await?;
            Reply::Kept(calls::keeping(frame, charge))
        }
    })
}
