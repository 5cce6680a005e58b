//! Requests over HTTP/1.1: pages for operators, and the JSON gateway.

use super::access::Sender;
use super::body::Pieces;
use super::gateway::{self, GatewayRequest, Part};
use super::limits::ConnectionLimits;
use super::memory::{HTTP1_BYTES, idle_bytes};
use super::operator;
use super::page::{JSON, Page};
use super::socket::OutputProgress;
use super::target::Target;
use crate::backend::Backend;
use crate::grpc::CallMetadata;
use crate::service::Services;
use crate::service::auth::Account;
use crate::service::budget::{Budget, CHECK_INTERVAL, Kind, STALLED_CHECKS};
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_http2::HttpMethod;
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{Method, Request, Response, StatusCode};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc;

/// The body of a response: a page, or texts that are sent as they come.
type ResponseBody = Either<Full<Bytes>, Texts>;

/// Set while the connection sends the response of a read: see [`Part::Text`].
pub(super) type DroppableFor = Arc<Mutex<Option<Kind>>>;

const BROKEN: Status =
    Status::new(Code::Unavailable, "the response was not completed: repeat the read");

/// Responds to a request. `is_encrypted`: the client uses TLS.
pub(super) async fn respond<B: Backend>(
    services: Services<B>,
    account: &Account,
    limits: &ConnectionLimits,
    is_encrypted: bool,
    droppable_for: &DroppableFor,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    *droppable_for.lock() = None;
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
    let mut metadata = CallMetadata::default();
    let mut sender = Sender::default();
    for (name, value) in &head.headers {
        if !sender.heed(name.as_str().as_bytes(), value.as_bytes()) {
            metadata.heed(name.as_str().as_bytes(), value.as_bytes());
        }
    }
    // With TLS, a browser accepts only the names in the certificate.
    let unverified_host = (!is_encrypted).then_some(host.unwrap_or_default());
    let may_be_rebound = unverified_host.is_some_and(|it| limits.http.may_be_rebound(&sender, it));
    let (target, origin) = if limits.operator_only {
        (Target::Operator, None)
    } else if let Some(host) = unverified_host
        && let Some(page) =
            limits.http.refused_host(host).or_else(|| limits.http.refused_name(&sender, host))
    {
        (Target::Known(page), None)
    } else if let Some(page) = limits.http.refused_origin(&sender, host) {
        (Target::Known(page), None)
    } else {
        let origin = limits.http.allowed_origin(sender.origin.as_deref());
        (limits.http.target(method, path), origin)
    };
    let page = match target {
        Target::Operator => {
            let is_read = matches!(method, HttpMethod::Get | HttpMethod::Head);
            let sees_load = !limits.operator_only
                && !may_be_rebound
                && services.may_see_load(metadata.token.as_ref());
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
                Some(Part::Text(text, kind)) => {
                    *droppable_for.lock() = kind;
                    let head = Page { status: 200, content_type: JSON, origin, ..Page::default() };
                    let texts = Texts { first: Some(text), rest: parts };
                    return Ok(response(&head, Either::Right(texts)));
                }
                Some(Part::Broken) => gateway::error_page(&BROKEN),
                None => gateway::error_page(&Status::STOPPED),
            }
        }
    };
    let page = Page { origin, ..page };
    let text = page.text.clone();
    account.set(idle_bytes(is_encrypted) + HTTP1_BYTES + text.len());
    Ok(response(&page, Either::Left(Full::new(text))))
}

/// Returns when the client has stalled in the response of a read, and the budget needs that memory.
pub(super) async fn stalled(
    budget: &Budget,
    output: &OutputProgress,
    droppable_for: &DroppableFor,
) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if output.check() >= STALLED_CHECKS
            && droppable_for.lock().is_some_and(|kind| budget.is_needed(kind))
        {
            return;
        }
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

/// The texts of a response.
pub(super) struct Texts {
    first: Option<Bytes>,
    rest: mpsc::Receiver<Part>,
}

impl Body for Texts {
    type Data = Bytes;
    /// It closes the connection before the end of the body.
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(text) = self.first.take() {
            return Poll::Ready(Some(Ok(Frame::data(text))));
        }
        Poll::Ready(match ready!(self.rest.poll_recv(context)) {
            Some(Part::Text(text, _)) => Some(Ok(Frame::data(text))),
            Some(Part::Broken) => Some(Err(BROKEN)),
            // A page is never sent after a text.
            Some(Part::Page(_)) | None => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_stalled_read_is_ended_and_only_if_memory_is_short() {
        let read = Some(Kind::Stream);
        for (held, droppable_for, pause_checks, is_closed) in [
            (1 << 30, read, 12, true),
            (1 << 30, read, 9, false),
            (1 << 30, None, 100, false),
            (1 << 20, read, 100, false),
        ] {
            let (budget, output) = (Arc::new(Budget::default()), OutputProgress::default());
            let _responses = [(); 4].map(|()| budget.charge(Kind::Stream, held));
            let client = async {
                for _ in 0..5 {
                    output.note_write(false);
                    output.note_write(true);
                    tokio::time::sleep(CHECK_INTERVAL * pause_checks).await;
                }
            };
            let droppable_for = Arc::new(Mutex::new(droppable_for));
            tokio::select! {
                () = stalled(&budget, &output, &droppable_for) => assert!(is_closed),
                () = client => assert!(!is_closed),
            }
        }
    }
}
