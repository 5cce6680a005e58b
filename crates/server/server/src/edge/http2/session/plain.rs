//! The requests of a session that are not gRPC: JSON and pages for operators.

use super::Session;
use crate::backend::Backend;
use crate::edge::body::request_body;
use crate::edge::gateway::{self, GatewayRequest, Part};
use crate::edge::http2::head::{CallHead, Path};
use crate::edge::http2::slot::{CallState, GatewayCall};
use crate::edge::page::{JSON, Page};
use crate::edge::target::Target;
use crate::edge::work::{Answer, Work};
use crate::service::Services;
use crate::status::Status;
use driftless_http2::hpack::ResponseField;
use driftless_http2::{Connection, HttpMethod, RequestHead, ResponseEnd, StreamKey};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};

impl<B, Io, A, F> Session<B, Io, A, F>
where
    B: Backend,
    Io: AsyncRead + AsyncWrite + Unpin,
    A: Fn(Services<B>, Work) -> F,
    F: Future<Output = Answer>,
{
    /// The headers of a request that is not gRPC have arrived.
    pub(super) fn start_plain_request(
        &mut self,
        key: StreamKey,
        head: RequestHead<CallHead>,
        is_ended: bool,
    ) {
        let CallHead { path, metadata, sender, .. } = head.fields;
        let path = match path {
            Path::Method(method) => format!("/{}/{}", method.service(), method.name()).into(),
            Path::Other(path) => path,
        };
        // Without TLS, browsers use only HTTP/1.1, so the host name needs no check here.
        let (target, origin) = if self.limits.operator_only {
            (Target::Operator, None)
        } else if let Some(page) = self.limits.http.refused_origin(&sender, None) {
            (Target::Known(page), None)
        } else {
            let access = &self.limits.http;
            (access.target(head.method, &path), access.allowed_origin(sender.origin.as_deref()))
        };
        let is_head = head.method == HttpMethod::Head;
        let work = match target {
            Target::Gateway(route) => {
                let content_length = head.content_length;
                let request = GatewayRequest { route, metadata, content_length };
                let (body, reader) = request_body();
                if is_ended {
                    body.push(&[], true);
                }
                let parts = gateway::start(&self.services, &self.limits, request, reader);
                let call = GatewayCall { body, parts, origin, has_begun: false };
                self.slots[key].state = CallState::Gateway(Box::new(call));
                return self.poll_call(key);
            }
            Target::Operator => {
                let is_read = is_head || head.method == HttpMethod::Get;
                let sees_load = !self.limits.operator_only
                    && self.services.may_see_load(metadata.token.as_ref());
                Work::Page { is_read, path, origin, sees_load }
            }
            Target::Known(page) => Work::Known(Page { origin, ..page }),
        };
        if is_ended {
            return self.run(key, is_head, work);
        }
        self.slots[key].state = CallState::Waiting { is_head, work: Box::new(work) };
    }

    /// Continues a call through the JSON gateway.
    pub(super) fn poll_gateway(&mut self, key: StreamKey) {
        self.holdings.is_waiting = true;
        let slot = &mut self.slots[key];
        let mut context = Context::from_waker(&slot.waker);
        let CallState::Gateway(call) = &mut slot.state else { return };
        call.body.wake_on_read(&context);
        self.connection.release(key, call.body.take_read_bytes());
        while self.connection.is_writable(key) {
            let Poll::Ready(part) = call.parts.poll_recv(&mut context) else { return };
            let page = match part {
                Some(Part::Text(text, droppable_for)) => {
                    slot.droppable_for = droppable_for;
                    slot.spent = std::time::Duration::ZERO;
                    if !std::mem::replace(&mut call.has_begun, true) {
                        let origin = call.origin.take();
                        let page =
                            Page { status: 200, content_type: JSON, origin, ..Page::default() };
                        put_head(&mut self.connection, key, &page, None);
                    }
                    self.connection.send_data(key, text);
                    continue;
                }
                Some(Part::Broken) => return self.refuse(key),
                // A page is never sent after a text.
                Some(Part::Page(_)) | None if call.has_begun => None,
                Some(Part::Page(page)) => Some(page),
                None => Some(gateway::error_page(&Status::STOPPED)),
            };
            let origin = call.origin.take();
            self.drop_call(key);
            return match page {
                Some(page) => self.send_page(key, false, Page { origin, ..page }),
                None => self.connection.end_response(key, ResponseEnd::Body),
            };
        }
    }

    /// Sends a response in plain HTTP, for HEAD without its body.
    pub(super) fn send_page(&mut self, key: StreamKey, is_head: bool, page: Page) {
        put_head(&mut self.connection, key, &page, Some(page.text.len()));
        if !is_head {
            self.connection.send_data(key, page.text);
        }
        self.connection.end_response(key, ResponseEnd::Body);
    }
}

/// Sends the headers of a response in plain HTTP.
fn put_head(
    connection: &mut Connection<CallHead>,
    key: StreamKey,
    page: &Page,
    length: Option<usize>,
) {
    let length = length.map(|length| length.to_string());
    let mut fields = vec![ResponseField::Status(page.status)];
    fields.extend(page.fields().into_iter().map(|(name, value)| ResponseField::Other(name, value)));
    if let Some(length) = &length {
        fields.push(ResponseField::Other("content-length", length.as_bytes()));
    }
    connection.start_response(key, &fields);
}
