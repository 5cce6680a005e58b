//! Requests over HTTP/1.1: pages for operators, and the JSON gateway.

use super::body::Pieces;
use super::gateway::{self, GatewayRequest, Part};
use super::limits::ConnectionLimits;
use super::memory::{HTTP1_BYTES, idle_bytes};
use super::operator;
use super::page::{JSON, Page};
use super::target::Target;
use crate::backend::Backend;
use crate::grpc::CallMetadata;
use crate::service::Services;
use crate::service::auth::Account;
use crate::service::budget::{CHECK_INTERVAL, Holder, STALLED_CHECKS};
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_http2::HttpMethod;
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{Method, Request, Response, StatusCode};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc;

/// The body of a response: a page, or the lines of a stream.
type ResponseBody = Either<Full<Bytes>, Lines>;

/// Responds to a request. `is_encrypted`: the client uses TLS.
pub(super) async fn respond<B: Backend>(
    services: Services<B>,
    account: &Account,
    limits: &ConnectionLimits,
    is_encrypted: bool,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let (head, body) = request.into_parts();
    let method = match head.method {
        Method::GET => HttpMethod::Get,
        Method::HEAD => HttpMethod::Head,
        Method::POST => HttpMethod::Post,
        Method::OPTIONS => HttpMethod::Options,
        _ => HttpMethod::Other,
    };
    let path = head.uri.path_and_query().map_or("", |path| path.as_str());
    let text = |name| head.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let host = head.uri.authority().map(Authority::as_str).or_else(|| text(header::HOST));
    let (target, origin) = if limits.operator_only {
        (Target::Operator, None)
    } else if !is_encrypted && let Some(page) = limits.http.refused_host(host.unwrap_or_default()) {
        (Target::Known(page), None)
    } else {
        let origin = limits.http.allowed_origin(text(header::ORIGIN));
        (limits.http.target(method, path), origin)
    };
    let mut metadata = CallMetadata::default();
    for (name, value) in &head.headers {
        metadata.heed(name.as_str().as_bytes(), value.as_bytes());
    }
    let page = match target {
        Target::Operator => {
            let is_read = matches!(method, HttpMethod::Get | HttpMethod::Head);
            let sees_load = !limits.operator_only && services.may_see_load(metadata.token.as_ref());
            operator::page(&services, is_read, path, sees_load).await
        }
        Target::Known(page) => page,
        Target::Gateway(route) => {
            services.exempt_user(account, metadata.token.as_ref());
            let content_length = body.size_hint().exact();
            let request = GatewayRequest { route, metadata, content_length };
            let mut parts = gateway::start(&services, limits, request, body);
            match parts.recv().await {
                Some(Part::Page(page)) => page,
                Some(Part::Line(line)) => {
                    let head = Page { status: 200, content_type: JSON, origin, ..Page::default() };
                    let lines = Lines { first: Some(line), rest: parts };
                    return Ok(response(&head, Either::Right(lines)));
                }
                None => gateway::error_page(&Status::STOPPED),
            }
        }
    };
    let page = Page { origin, ..page };
    let text = page.text.clone();
    account.set(idle_bytes(is_encrypted) + HTTP1_BYTES + text.len());
    Ok(response(&page, Either::Left(Full::new(text))))
}

/// Returns when the client does not read, and the budget needs the memory of its response.
pub(super) async fn must_give_back(holder: &Holder, sent_bytes: &AtomicUsize) {
    let (mut owed_bytes, mut checks) = (0, 0_u8);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_stalled = sent_bytes.swap(0, Relaxed) < owed_bytes;
        checks = if is_stalled { checks.saturating_add(1) } else { 0 };
        let bytes = holder.response_bytes();
        if holder.must_give_back(bytes) && checks >= STALLED_CHECKS {
            return;
        }
        owed_bytes = bytes.min(holder.read_bytes_min());
    }
}

fn response(page: &Page, body: ResponseBody) -> Response<ResponseBody> {
    let mut response = Response::new(body);
    *response.status_mut() =
        StatusCode::from_u16(page.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    for (name, value) in page.fields() {
        if let Ok(value) = HeaderValue::from_bytes(value) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

impl Pieces for Incoming {
    async fn next_piece(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            match self.frame().await {
                None => return Ok(None),
                Some(Err(_)) => return Err(Status::new(Code::Canceled, "context canceled")),
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
            }
        }
    }
}

/// The responses of a stream.
pub(super) struct Lines {
    first: Option<Bytes>,
    rest: mpsc::Receiver<Part>,
}

impl Body for Lines {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if let Some(line) = self.first.take() {
            return Poll::Ready(Some(Ok(Frame::data(line))));
        }
        Poll::Ready(match ready!(self.rest.poll_recv(context)) {
            Some(Part::Line(line)) => Some(Ok(Frame::data(line))),
            // A page is never sent after a line.
            Some(Part::Page(_)) | None => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::budget::Budget;
    use crate::service::budget::PROGRESS_BYTES;
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_closed_only_if_it_is_stalled_and_memory_is_short() {
        for (held, sent, is_closed) in
            [(1 << 30, 1, true), (1 << 30, PROGRESS_BYTES, false), (1 << 20, 0, false)]
        {
            let (holder, sent_bytes) = (Arc::new(Budget::default()).holder(), AtomicUsize::new(0));
            let _response = holder.hold(vec![0; held].into());
            let read = async {
                for _ in 0..20 {
                    sent_bytes.fetch_add(sent, Relaxed);
                    tokio::time::sleep(CHECK_INTERVAL / 2).await;
                }
            };
            tokio::select! {
                () = must_give_back(&holder, &sent_bytes) => assert!(is_closed),
                () = read => assert!(!is_closed),
            }
        }
    }
}
