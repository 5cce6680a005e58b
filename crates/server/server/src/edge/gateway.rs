//! The JSON gateway: etcd's API as `POST /v3/...`.
//!
//! Each request becomes the message that a gRPC client would send, and goes to the same services. The
//! responses of a stream are lines, each with one JSON object. A large response of a unary call is converted
//! piece by piece, as the client reads it.

use super::body::Pieces;
use super::calls::{self, LONG_BYTES, split_frames};
use super::limits::ConnectionLimits;
use super::memory::INPUT_FACTOR;
use super::page::{JSON, Page};
use crate::backend::Backend;
use crate::gateway::{Documents, JsonWriter, Message, Route, find_route, to_json, to_protobuf};
use crate::grpc::{CallMetadata, Kind, OVERHEAD_BYTES_MAX, PREFIX_BYTES};
use crate::metrics::StreamMeter;
use crate::service::budget::{self, Budget, Charge, Holder, UNCOUNTED_BYTES};
use crate::service::{Call, Reply, Requests, Services, off_thread};
use crate::status::{Code, Status};
use bytes::{Buf as _, Bytes, BytesMut};
use driftless_http2::HttpMethod;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, timeout, timeout_at};

/// How many buffers of a stream may wait to be converted.
const QUEUE: usize = 4;

/// How much of a large response is converted at once.
const PIECE_BYTES: usize = 32 << 10;

/// How long the rest of a refused request is read.
const LINGER: Duration = Duration::from_millis(500);

/// How much of a request must arrive before its timeout starts again.
const PROGRESS_BYTES: usize = 64 << 10;

const METHOD_NOT_ALLOWED: Status = Status::new(Code::Unimplemented, "Method Not Allowed");
const NOT_FOUND: Status = Status::new(Code::NotFound, "Not Found");
const NOT_AN_OBJECT: Status = Status::new(Code::InvalidArgument, "a request must be a JSON object");
const INCOMPLETE: Status =
    Status::new(Code::InvalidArgument, "the request ended within a JSON object");
const TOO_SLOW: Status = Status::new(Code::DeadlineExceeded, "the request did not arrive in time");
const NO_MEMORY: Status =
    Status::new(Code::Unavailable, "the member has no memory for this request: repeat it");
const MALFORMED_RESPONSE: Status =
    Status::new(Code::Internal, "the response cannot be converted to JSON");

/// A request to the gateway, without its body.
pub(super) struct GatewayRequest {
    pub(super) route: Route,
    pub(super) metadata: CallMetadata,
    /// The length of the body, if it is known.
    pub(super) content_length: Option<u64>,
}

/// A part of a response.
pub(super) enum Part {
    /// The whole response.
    Page(Page),
    /// The next text of a response with the status 200. The connection may drop the response if its client
    /// stalls while this kind is full.
    Text(Bytes, Option<budget::Kind>),
    /// The response of a read cannot be completed.
    Broken,
}

/// The method at a path of the gateway.
pub(super) fn find_call(method: HttpMethod, path: &str) -> Result<Route, Status> {
    let route = find_route(path).ok_or(NOT_FOUND)?;
    if method == HttpMethod::Post { Ok(route) } else { Err(METHOD_NOT_ALLOWED) }
}

/// Starts a call. It ends when the returned receiver is dropped.
pub(super) fn start<B: Backend>(
    services: &Services<B>,
    limits: &ConnectionLimits,
    request: GatewayRequest,
    body: impl Pieces,
) -> mpsc::Receiver<Part> {
    let services = services.without_certificate_user();
    let (parts, response) = mpsc::channel(1);
    let GatewayRequest { route, metadata, content_length } = request;
    let message_bytes_max = services.auth().message_bytes_max(route.method);
    let mut body = JsonBody {
        body,
        documents: Documents::default(),
        message: route.request,
        is_stream: route.method.kind() == Kind::Bidirectional,
        is_read: false,
        content_length,
        message_bytes_max,
        message_bytes: 0,
        progress_timeout: limits.first_word,
        due: None,
        holder: Arc::clone(services.holder()),
        place: None,
        long_message: None,
        meter: None,
    };
    tokio::spawn(async move {
        if route.method.kind() != Kind::Unary {
            return tokio::select! {
                () = stream(&services, route, metadata, body, &parts) => {}
                // The client has disconnected.
                () = parts.closed() => {}
            };
        }
        let answered = tokio::select! {
            answered = unary(&services, route, metadata, &mut body, &parts) => answered,
            () = parts.closed() => return,
        };
        if let Err(status) = answered {
            let _ = parts.send(Part::Page(error_page(&status))).await;
        }
        body.discard_rest().await;
    });
    response
}

/// Fails only before the response has begun.
async fn unary<B: Backend>(
    services: &Services<B>,
    route: Route,
    mut metadata: CallMetadata,
    body: &mut JsonBody<impl Pieces>,
    parts: &mpsc::Sender<Part>,
) -> Result<(), Status> {
    let begun = std::time::Instant::now();
    let message = body.only_message().await?;
    let token = metadata.token.take();
    let call = Call::new(&metadata, services.limits());
    let mut timer = services.begin_timer(begun, route.method, token.as_ref());
    let reply = calls::unary(services, route.method, message, call, token, &mut timer).await?;
    body.long_message = None;
    body.place = None;
    let mut unsent = timer.until_sent();
    drop(timer);
    if reply.bytes() <= UNCOUNTED_BYTES {
        let text = response_text(route.response, reply.into_frame().await?, ["", ""]).await?;
        let page = Page { status: 200, content_type: JSON, text, ..Page::default() };
        let _ = parts.send(Part::Page(page)).await;
    } else if let Err(status) =
        send_in_pieces(route.response, reply, services.budget(), parts).await
    {
        if let Some(unsent) = &mut unsent {
            unsent.fail(status.code);
        }
        let _ = parts.send(Part::Broken).await;
    }
    Ok(())
}

/// Converts each piece of a response when the connection has room for it.
async fn send_in_pieces(
    message: &'static Message,
    reply: Reply,
    budget: &Arc<Budget>,
    parts: &mpsc::Sender<Part>,
) -> Result<(), Status> {
    let (mut text, droppable_for) = (String::new(), reply.droppable_for());
    let mut writer = JsonWriter::begin(message, reply.bytes() - PREFIX_BYTES, &mut text);
    let (mut rest, mut range) = match reply {
        Reply::Kept(frame) | Reply::Read(frame, _) => (frame, None),
        Reply::Range(mut range) => (range.next_part().await?, Some(range)),
    };
    rest.advance(PREFIX_BYTES);
    while let Ok(room) = parts.reserve().await {
        let piece = match &mut range {
            Some(range) if rest.is_empty() && !range.has_ended() => range.next_part().await?,
            _ if rest.is_empty() => break,
            _ => rest.split_to(rest.len().min(PIECE_BYTES)),
        };
        if rest.is_empty() {
            // An empty slice would keep the memory of its buffer.
            rest = Bytes::new();
        }
        text.reserve(piece.len() * 3 / 2);
        writer.write(&piece, &mut text).map_err(|_| MALFORMED_RESPONSE)?;
        let text = budget.hold(budget::Kind::Stream, std::mem::take(&mut text).into());
        room.send(Part::Text(text, droppable_for));
    }
    Ok(())
}

async fn stream<B: Backend>(
    services: &Services<B>,
    route: Route,
    mut metadata: CallMetadata,
    mut body: JsonBody<impl Pieces>,
    parts: &mpsc::Sender<Part>,
) {
    let token = metadata.token.take();
    let call = Call::new(&metadata, services.limits());
    let (responses, mut frames) = mpsc::channel(QUEUE);
    let mut timer = services.begin_timer(std::time::Instant::now(), route.method, token.as_ref());
    let meter = timer.stream_meter();
    body.meter = Some(Arc::clone(&meter));
    let serve = async {
        let result = services.stream(route.method, body, responses, call, token).await;
        let code = result.as_ref().err().map_or(Code::Ok, |status| status.code);
        services.end_timer(&mut timer, code);
        result
    };
    let droppable_for = calls::droppable_for(route.method);
    let forward = async move {
        let mut has_begun = false;
        while let Some(buffer) = frames.recv().await {
            // Each response is a chunk of its own, because some clients decode each chunk as one object.
            for frame in split_frames(buffer) {
                meter.sent(&frame);
                // If the client has gone, the whole call ends.
                let Ok(room) = parts.reserve().await else { return Ok(has_begun) };
                let text = response_text(route.response, frame, ["{\"result\":", "}\n"]).await?;
                room.send(Part::Text(
                    services.budget().hold(budget::Kind::Stream, text),
                    droppable_for,
                ));
                has_begun = true;
            }
        }
        Ok::<bool, Status>(has_begun)
    };
    let (result, forwarded) = tokio::join!(serve, forward);
    let (has_begun, result) = match forwarded {
        Ok(has_begun) => (has_begun, result),
        Err(status) => (true, Err(status)),
    };
    let text = match &result {
        Ok(()) => String::new(),
        Err(status) => format!("{{\"error\":{}}}\n", error_text(status)),
    };
    if !has_begun {
        let status = http_status(result.err().map_or(Code::Ok, |status| status.code));
        let page = Page { status, content_type: JSON, text: text.into(), ..Page::default() };
        let _ = parts.send(Part::Page(page)).await;
    } else if !text.is_empty() {
        let _ = parts.send(Part::Text(text.into(), droppable_for)).await;
    }
}

/// A framed response as JSON, between two texts.
async fn response_text(
    message: &'static Message,
    frame: Bytes,
    [before, after]: [&'static str; 2],
) -> Result<Bytes, Status> {
    let is_long = frame.len() > LONG_BYTES;
    let convert = move || {
        let mut text = String::with_capacity(2 * frame.len());
        text.push_str(before);
        let converted = to_json(message, &frame[PREFIX_BYTES..], &mut text);
        converted.map_err(|_| MALFORMED_RESPONSE)?;
        text.push_str(after);
        Ok(text.into())
    };
    if is_long { off_thread(convert).await? } else { convert() }
}

/// The response to a failed request.
pub(super) fn error_page(status: &Status) -> Page {
    let text = error_text(status).into();
    Page { status: http_status(status.code), content_type: JSON, text, ..Page::default() }
}

fn error_text(status: &Status) -> String {
    let message = serde_json::Value::from(&*status.message);
    format!("{{\"code\":{},\"message\":{message}}}", status.code as u8)
}

/// The HTTP status for a gRPC status, by the mapping in `google/rpc/code.proto`.
fn http_status(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::ResourceExhausted => 429,
        Code::Canceled => 499,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    }
}

/// The messages in the body of a request.
struct JsonBody<P> {
    body: P,
    documents: Documents,
    /// The type of the messages.
    message: &'static Message,
    /// Whether the body may contain any number of messages.
    is_stream: bool,
    /// Whether the only message was read.
    is_read: bool,
    content_length: Option<u64>,
    /// The maximum size of an encoded message.
    message_bytes_max: usize,
    /// The size of the part of the body that belongs to the current message.
    message_bytes: usize,
    /// How long the client may take for [`PROGRESS_BYTES`] of a message.
    progress_timeout: Duration,
    due: Option<Instant>,
    holder: Arc<Holder>,
    /// See [`Holder::long_json_request`].
    place: Option<OwnedSemaphorePermit>,
    /// Counts the current message, if it is longer than [`LONG_BYTES`].
    long_message: Option<Charge>,
    /// Counts the messages of a stream.
    meter: Option<Arc<StreamMeter>>,
}

impl<P: Pieces> JsonBody<P> {
    /// The message of a request that has only one. As in etcd, an empty body is an empty message, and
    /// anything after the first object is ignored.
    async fn only_message(&mut self) -> Result<Bytes, Status> {
        if self.content_length.is_some_and(|length| length > self.json_bytes_max() as u64) {
            return Err(self.too_large());
        }
        let (message, bytes_max) = (self.message, self.message_bytes_max);
        let encoded = match self.next_json().await? {
            Some(json) if json.len() > LONG_BYTES => {
                off_thread(move || encode(message, &json, bytes_max)).await??
            }
            Some(json) => encode(message, &json, bytes_max)?,
            None => Bytes::new(),
        };
        // Some clients send the whole body before they read a response.
        while self.next_piece().await?.is_some() {}
        Ok(encoded)
    }

    /// Reads the rest of a refused request for a moment: a client that is still sending would not
    /// receive the response if the connection was closed at once.
    async fn discard_rest(&mut self) {
        let rest = async { while let Ok(Some(_)) = self.body.next_piece().await {} };
        let _ = timeout(LINGER, rest).await;
    }

    /// The next object; `None` at the end of the body. If this is cancelled, nothing is lost.
    async fn next_json(&mut self) -> Result<Option<BytesMut>, Status> {
        loop {
            if let Some(json) = self.documents.next_document().map_err(|_| NOT_AN_OBJECT)? {
                self.message_bytes = self.documents.len();
                return Ok(Some(json));
            }
            if self.documents.len() > LONG_BYTES {
                self.count_long_message()?;
            }
            match self.next_piece().await? {
                Some(piece) => self.documents.push(&piece),
                None if self.documents.is_mid_document() => return Err(INCOMPLETE),
                None => return Ok(None),
            }
        }
    }

    /// Counts the received part of a long message. Flow control does not limit these, unlike those in gRPC.
    fn count_long_message(&mut self) -> Result<(), Status> {
        let Holder { budget, long_json_request, .. } = &*self.holder;
        if budget.has_too_many_requests() && self.place.is_none() {
            let place = Arc::clone(long_json_request).try_acquire_owned();
            self.place = Some(place.map_err(|_| NO_MEMORY)?);
        }
        let bytes = INPUT_FACTOR * self.documents.len();
        self.long_message = Some(budget.charge(budget::Kind::Request, bytes));
        Ok(())
    }

    /// The next piece of the body. While a message is incomplete, the client has to make progress.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, Status> {
        let piece = if self.is_stream && !self.documents.is_mid_document() {
            self.due = None;
            self.body.next_piece().await?
        } else {
            let due = *self.due.get_or_insert_with(|| Instant::now() + self.progress_timeout);
            timeout_at(due, self.body.next_piece()).await.map_err(|_| TOO_SLOW)??
        };
        let length = piece.as_ref().map_or(0, Bytes::len);
        let steps = |bytes: usize| bytes / PROGRESS_BYTES;
        if steps(self.message_bytes) != steps(self.message_bytes + length) {
            self.due = None;
        }
        self.message_bytes += length;
        if self.message_bytes > self.json_bytes_max() { Err(self.too_large()) } else { Ok(piece) }
    }

    /// The maximum size of a message as JSON, which is larger because of base64 and the names.
    fn json_bytes_max(&self) -> usize {
        self.message_bytes_max.saturating_mul(2)
    }

    fn too_large(&self) -> Status {
        let max = self.json_bytes_max();
        // Calls that need no user have a smaller limit, without an option.
        let has_option = self.message_bytes_max >= OVERHEAD_BYTES_MAX;
        let remedy = if has_option { ", see --max-request-bytes" } else { "" };
        let text = format!("the request is larger than {max} bytes{remedy}");
        Status::with(Code::ResourceExhausted, text)
    }
}

impl<P: Pieces> Requests for JsonBody<P> {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let message = if self.is_stream {
            // Not on another thread: a service may cancel this and call it again.
            let json = self.next_json().await?;
            self.long_message = None;
            self.place = None;
            json.map(|json| encode(self.message, &json, self.message_bytes_max)).transpose()?
        } else if std::mem::replace(&mut self.is_read, true) {
            None
        } else {
            Some(self.only_message().await?)
        };
        if let (Some(message), Some(meter)) = (&message, &self.meter) {
            meter.received(message);
        }
        Ok(message)
    }
}

/// Converts a request to the message that a gRPC client would send.
fn encode(message: &'static Message, json: &[u8], bytes_max: usize) -> Result<Bytes, Status> {
    let encoded = to_protobuf(message, json)
        .map_err(|error| Status::with(Code::InvalidArgument, format!("invalid JSON: {error}")))?;
    if encoded.len() > bytes_max {
        // The text of gRPC servers.
        let length = encoded.len();
        let text = format!("grpc: received message larger than max ({length} vs. {bytes_max})");
        return Err(Status::with(Code::ResourceExhausted, text));
    }
    Ok(encoded.into())
}
