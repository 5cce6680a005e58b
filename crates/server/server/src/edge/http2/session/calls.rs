//! The calls of a session, from their requests to their responses.

use super::Session;
use super::fast_path::is_short;
use crate::backend::Backend;
use crate::edge::calls::{LONG_BYTES, StreamCall, StreamPart, droppable_for};
use crate::edge::http2::head::{CallHead, Path};
use crate::edge::http2::slot::CallState;
use crate::edge::work::{Answer, Sending, UnaryCall, Work};
use crate::grpc::{self, Kind};
use crate::service::{Call, Services, budget};
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_http2::grpc::{Encoding, MessageFormat, UnaryBody};
use driftless_http2::hpack::ResponseField;
use driftless_http2::{HttpMethod, RequestHead, ResponseEnd, StreamKey};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// How much larger a window is than the message that it is for, so that a longer body is detected.
const WINDOW_MARGIN: usize = 16 << 10;

impl<B, Io, A, F> Session<B, Io, A, F>
where
    B: Backend,
    Io: AsyncRead + AsyncWrite + Unpin,
    A: Fn(Services<B>, Work) -> F,
    F: Future<Output = Answer>,
{
    /// The headers of a request have arrived.
    pub(super) fn start_call(
        &mut self,
        key: StreamKey,
        head: RequestHead<CallHead>,
        is_ended: bool,
    ) {
        self.slots[key].droppable_for = None;
        if head.fields.is_from_gateway {
            // As in etcd: the certificate is that of the gateway, not of its clients.
            self.services = self.services.without_certificate_user();
        }
        if !head.is_grpc || self.limits.operator_only {
            self.mark_expensive(key);
            return self.start_plain_request(key, head, is_ended);
        }
        let method = match head.fields.path {
            Path::Method(method) => method,
            Path::Other(path) => {
                let status = Status::with(Code::Unimplemented, grpc::unknown_method(&path));
                return self.connection.respond_with_status(key, &status.into());
            }
        };
        if head.method != HttpMethod::Post {
            let status = Status::new(Code::Unimplemented, "gRPC calls are made with POST");
            return self.connection.respond_with_status(key, &status.into());
        }
        let mut metadata = head.fields.metadata;
        let token = metadata.token.take();
        let now = tokio::time::Instant::now();
        let call = Call::started_at(now, &metadata, self.services.limits());
        let format =
            MessageFormat::new(head.encoding, self.services.auth().message_bytes_max(method));
        self.slots[key].is_short = true;
        if !is_short(method) || head.encoding != Encoding::Identity {
            self.mark_expensive(key);
        }
        match method.kind() {
            Kind::Unary => {
                let timer = self.services.begin_timer(now.into_std(), method, token.as_ref());
                let (encoding, body) = (head.encoding, UnaryBody::new(format));
                let receiving = UnaryCall { method, call, token, timer, encoding, body };
                self.slots[key].state = CallState::Receiving(Box::new(receiving));
                if is_ended {
                    self.receive_data(key, &[], true);
                }
            }
            Kind::ServerStream | Kind::ClientStream | Kind::Bidirectional => {
                self.start_grpc_response(key, head.encoding);
                let services = self.services.clone();
                let mut call = StreamCall::start(services, method, call, token, format);
                if is_ended {
                    call.push(&[], true);
                }
                self.slots[key].state = CallState::Streaming { call };
                self.slots[key].droppable_for = droppable_for(method);
                self.poll_call(key);
            }
        }
    }

    /// Keeps the connection off the fast path while this call is open or recent.
    fn mark_expensive(&mut self, key: StreamKey) {
        (self.slots[key].is_short, self.short_calls) = (false, 0);
    }

    /// Part of the body of a request has arrived.
    pub(super) fn receive_data(&mut self, key: StreamKey, bytes: &[u8], is_ended: bool) {
        match &mut self.slots[key].state {
            CallState::Receiving(receiving) => match receiving.body.push(bytes, is_ended) {
                Ok(None) => {
                    if let Some(missing) = receiving.body.missing_bytes() {
                        self.request_window(key, missing);
                    }
                }
                Ok(Some(message)) => self.run_unary(key, message),
                Err(status) => {
                    receiving.timer.end(status.code);
                    self.drop_call(key);
                    self.connection.respond_with_status(key, &status);
                }
            },
            CallState::Streaming { call } => call.push(bytes, is_ended),
            CallState::Gateway(call) => call.body.push(bytes, is_ended),
            CallState::Waiting { .. } if is_ended => self.run_waiting(key),
            // Nothing needs the data.
            CallState::Idle
            | CallState::Waiting { .. }
            | CallState::Running { .. }
            | CallState::Sending(_) => {
                self.connection.release(key, bytes.len());
            }
        }
    }

    /// A request needs `missing` more bytes. If its window is too small, it gets a larger one as soon
    /// as the budget allows it.
    fn request_window(&mut self, key: StreamKey, missing: usize) {
        let window = self.connection.receive_window(key);
        let increment = (missing + WINDOW_MARGIN).saturating_sub(window);
        if increment > 0 {
            self.window_budget.request(key, increment);
            self.grant_windows();
        }
    }

    fn grant_windows(&mut self) {
        // While memory is short, each connection sends one large request at a time.
        while (self.window_budget.is_unused()
            || !self.services.budget().is_full(budget::Kind::Request))
            && let Some((key, bytes)) = self.window_budget.grant_next()
        {
            self.slots[key].granted = bytes;
            self.connection.grow_receive_window(key, bytes);
        }
    }

    /// A request was processed or dropped: others may have its part of the budget.
    fn release_window(&mut self, key: StreamKey) {
        self.release_request(key);
        let granted = std::mem::take(&mut self.slots[key].granted);
        if granted > 0 {
            self.window_budget.release(granted);
            self.grant_windows();
        }
    }

    fn run_unary(&mut self, key: StreamKey, message: Bytes) {
        let CallState::Receiving(receiving) =
            std::mem::replace(&mut self.slots[key].state, CallState::Idle)
        else {
            return;
        };
        if self.slots[key].is_short && message.len() <= LONG_BYTES {
            self.short_calls = self.short_calls.saturating_add(1);
        } else {
            self.mark_expensive(key);
        }
        self.run(key, false, Work::Unary(receiving, message));
    }

    fn run_waiting(&mut self, key: StreamKey) {
        if let CallState::Waiting { is_head, work } =
            std::mem::replace(&mut self.slots[key].state, CallState::Idle)
        {
            self.run(key, is_head, *work);
        }
    }

    /// Creates the future of a call, and polls it.
    pub(super) fn run(&mut self, key: StreamKey, is_head: bool, work: Work) {
        let future = (self.answer)(self.services.clone(), work);
        let slot = &mut self.slots[key];
        match &mut slot.future {
            Some(place) => place.as_mut().set(Some(future)),
            none => *none = Some(Box::pin(Some(future))),
        }
        slot.state = CallState::Running { is_head };
        if self.must_leave_fast_path() {
            self.slots[key].waker.wake_by_ref();
        } else {
            self.poll_call(key);
        }
    }

    /// Continues a call. It may have ended since it was woken.
    pub(super) fn poll_call(&mut self, key: StreamKey) {
        let Some(slot) = self.slots.get_mut(key) else { return };
        slot.call_waker.reset();
        let mut context = Context::from_waker(&slot.waker);
        match &mut slot.state {
            CallState::Idle | CallState::Receiving(_) | CallState::Waiting { .. } => {}
            CallState::Running { is_head } => {
                let Some(place) = &mut slot.future else { return };
                let Some(future) = place.as_mut().as_pin_mut() else { return };
                let Poll::Ready(answer) = future.poll(&mut context) else { return };
                place.as_mut().set(None);
                let is_head = *is_head;
                slot.state = CallState::Idle;
                self.release_window(key);
                self.send_answer(key, is_head, answer);
            }
            CallState::Sending(_) => {
                if self.connection.is_writable(key)
                    && let CallState::Sending(sending) =
                        std::mem::replace(&mut slot.state, CallState::Idle)
                {
                    self.run(key, false, Work::NextPart(sending));
                }
            }
            CallState::Streaming { call } => {
                let read_bytes = call.take_read_bytes();
                self.connection.release(key, read_bytes);
                while self.connection.is_writable(key) {
                    match call.poll_next(&mut context) {
                        Poll::Pending => return,
                        Poll::Ready(StreamPart::Frames(frames)) => {
                            slot.spent = Duration::ZERO;
                            self.connection.send_data(key, frames);
                        }
                        Poll::Ready(StreamPart::End(status)) => {
                            self.drop_call(key);
                            let end = ResponseEnd::Status(status.into());
                            return self.connection.end_response(key, end);
                        }
                        Poll::Ready(StreamPart::Broken) => return self.refuse(key),
                    }
                }
                self.holdings.is_waiting = true;
            }
            CallState::Gateway(_) => self.poll_gateway(key),
        }
    }

    fn send_answer(&mut self, key: StreamKey, is_head: bool, answer: Answer) {
        let ok = || ResponseEnd::Status(Status::new(Code::Ok, "").into());
        match answer {
            Answer::Message { frame, encoding, droppable_for } => {
                self.slots[key].droppable_for = droppable_for;
                self.holdings.is_waiting |= droppable_for.is_some();
                if frame.len() > LONG_BYTES {
                    self.mark_expensive(key);
                }
                if encoding == Encoding::Identity {
                    return self.connection.respond(key, frame);
                }
                self.start_grpc_response(key, encoding);
                self.connection.send_data(key, frame);
                self.connection.end_response(key, ok());
            }
            Answer::Range(sending) => {
                self.mark_expensive(key);
                self.start_grpc_response(key, Encoding::Identity);
                self.continue_range(key, sending);
            }
            Answer::Part(part, rest) => {
                self.connection.send_data(key, part);
                match rest {
                    Some(sending) => self.continue_range(key, sending),
                    None => self.connection.end_response(key, ok()),
                }
            }
            Answer::Broken => self.refuse(key),
            Answer::Refused(status) => self.connection.respond_with_status(key, &status.into()),
            Answer::Page(mut page) => {
                page.text = self.services.budget().hold(budget::Kind::Stream, page.text);
                self.slots[key].droppable_for = Some(budget::Kind::Stream);
                self.holdings.is_waiting = true;
                self.send_page(key, is_head, page);
            }
        }
    }

    /// The next part is read in a later turn, or when the client has taken the last one.
    fn continue_range(&mut self, key: StreamKey, sending: Sending) {
        self.slots[key].state = CallState::Sending(sending);
        if self.connection.is_writable(key) {
            self.slots[key].waker.wake_by_ref();
        }
    }

    /// Begins the response of a gRPC call whose messages may have this encoding.
    fn start_grpc_response(&mut self, key: StreamKey, encoding: Encoding) {
        if encoding == Encoding::Gzip {
            let encoding = ResponseField::Other("grpc-encoding", b"gzip");
            let fields = [ResponseField::Status(200), ResponseField::GrpcContentType, encoding];
            self.connection.start_response(key, &fields);
        } else {
            self.connection.start_grpc_response(key);
        }
    }

    /// Drops a call whose stream is closed, or that is complete.
    pub(super) fn drop_call(&mut self, key: StreamKey) {
        let Some(slot) = self.slots.get_mut(key) else { return };
        if let Some(place) = &mut slot.future {
            place.as_mut().set(None);
        }
        slot.state = CallState::Idle;
        self.window_budget.cancel(key);
        self.release_window(key);
    }
}
