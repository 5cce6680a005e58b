//! A connection for many concurrent calls. It uses little CPU time, because that would
//! reduce the measured throughput.

use crate::BenchError;
use bytes::{Bytes, BytesMut};
use driftless_api::client::Login;
use driftless_client::internal::Wire;
use driftless_client::{Connector, Endpoint, describe, root_cause};
use driftless_http2::grpc::{Encoding, MessageBuffer, MessageFormat, PREFIX_BYTES, put_prefix};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::uri::Scheme;
use http::{HeaderMap, HeaderValue, Request, Uri, header};
use prost::Message;
use std::cell::RefCell;
use std::future::poll_fn;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

/// The timeout of a request.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A client waits for this time after an error.
pub(super) const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);

pub(super) const RANGE: &str = "/etcdserverpb.KV/Range";

/// Large enough for every reply of a benchmark.
const WINDOW_BYTES: u32 = 16 << 20;

/// One TCP connection to a member. If it breaks, calls fail until [`Self::reconnect`] has
/// reconnected. It is used by one thread.
pub(super) struct Connection {
    endpoint: Endpoint,
    connector: Connector,
    requests: RefCell<SendRequest<Bytes>>,
    token: RefCell<Option<HeaderValue>>,
}

impl Connection {
    pub(super) async fn open(
        endpoint: &Endpoint,
        connector: &Connector,
    ) -> Result<Self, BenchError> {
        let unreachable = |reason| BenchError::Unreachable { endpoint: endpoint.clone(), reason };
        let requests = open(endpoint, connector, REQUEST_TIMEOUT).await.map_err(unreachable)?;
        let token = token(endpoint, connector, REQUEST_TIMEOUT).await.map_err(unreachable)?;
        let (requests, token) = (RefCell::new(requests), RefCell::new(token));
        Ok(Self { endpoint: endpoint.clone(), connector: connector.clone(), requests, token })
    }

    /// After `error`, reconnects if the connection is broken, and replaces a token that was refused.
    pub(super) async fn reconnect(&self, error: Code) {
        let within = REQUEST_TIMEOUT;
        // A token from before a change of the users is an invalid argument.
        if matches!(error, Code::Unauthenticated | Code::InvalidArgument)
            && let Ok(token) = token(&self.endpoint, &self.connector, within).await
        {
            self.token.replace(token);
        }
        let mut requests = self.requests.borrow().clone();
        if poll_fn(|context| requests.poll_ready(context)).await.is_ok() {
            return;
        }
        if let Ok(requests) = open(&self.endpoint, &self.connector, within).await {
            self.requests.replace(requests);
        }
    }

    /// Calls the unary method at `path`.
    pub(super) async fn call<A: Message + Default>(
        &self,
        path: &'static str,
        message: &impl Message,
    ) -> Result<A, Status> {
        let call = async {
            let mut responses = self.start(path, message, true).await?;
            match responses.next().await? {
                Some(response) if responses.next::<A>().await?.is_none() => Ok(response),
                _ => Err(internal("the reply does not have exactly one message")),
            }
        };
        let answer = timeout(REQUEST_TIMEOUT, call).await;
        answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
    }

    /// Starts a call with its first message, which may be the last one.
    pub(super) async fn start(
        &self,
        path: &'static str,
        message: &impl Message,
        is_last: bool,
    ) -> Result<Responses, Status> {
        let mut requests = self.requests.borrow().clone();
        poll_fn(|context| requests.poll_ready(context)).await.map_err(broken)?;
        let uses_tls = self.connector.uses_tls(&self.endpoint);
        let scheme = if uses_tls { Scheme::HTTPS } else { Scheme::HTTP };
        let uri = Uri::builder().scheme(scheme).authority(self.endpoint.as_str());
        let mut request = Request::post(uri.path_and_query(path).build().map_err(internal)?)
            .header(header::CONTENT_TYPE, "application/grpc")
            .header(header::TE, "trailers")
            .body(())
            .map_err(internal)?;
        if let Some(token) = &*self.token.borrow() {
            request.headers_mut().insert("token", token.clone());
        }
        let (response, mut body) = requests.send_request(request, false).map_err(broken)?;
        body.send_data(encode(message), is_last).map_err(broken)?;
        let (head, responses) = response.await.map_err(broken)?.into_parts();
        let buffer = MessageBuffer::new(MessageFormat::new(Encoding::Identity, i32::MAX as usize));
        Ok(Responses { _requests: body, headers: head.headers, body: responses, buffer })
    }
}

/// The responses of a call. It is cancelled when this is dropped.
pub(super) struct Responses {
    _requests: SendStream<Bytes>,
    headers: HeaderMap,
    body: RecvStream,
    buffer: MessageBuffer,
}

impl Responses {
    /// The next message. `None` after the last one of a successful call.
    pub(super) async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, Status> {
        loop {
            if let Some(message) = self.buffer.next_message().map_err(|it| internal(it.message))? {
                return A::decode(message).map(Some).map_err(internal);
            }
            let Some(piece) = self.body.data().await.transpose().map_err(broken)? else { break };
            self.body.flow_control().release_capacity(piece.len()).map_err(broken)?;
            self.buffer.push(piece);
        }
        let trailers = self.body.trailers().await.map_err(broken)?;
        status(trailers.as_ref().unwrap_or(&self.headers)).map(|()| None)
    }
}

/// A message in its gRPC frame.
fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + length);
    put_prefix(&mut frame, length);
    message.encode(&mut frame).expect("the buffer grows as needed");
    frame.freeze()
}

/// The token of the user, if there is one.
async fn token(
    endpoint: &Endpoint,
    connector: &Connector,
    within: Duration,
) -> Result<Option<HeaderValue>, String> {
    match connector.log_in(endpoint, within).await? {
        Login::Token(token) => Ok(HeaderValue::from_bytes(token.as_bytes()).ok()),
        Login::Anonymous => Ok(None),
        Login::Refused(status) => Err(describe(&status)),
    }
}

async fn open(
    endpoint: &Endpoint,
    connector: &Connector,
    within: Duration,
) -> Result<SendRequest<Bytes>, String> {
    let connecting = async {
        let stream = connector.open(endpoint).await.map_err(|error| root_cause(&error))?;
        let wire = Wire::new(stream);
        let (requests, connection) = h2::client::Builder::new()
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .enable_push(false)
            .handshake(wire.clone())
            .await
            .map_err(|error| root_cause(&error))?;
        // Each call that waits for a reply gets the error of the connection.
        tokio::task::spawn_local(async move {
            let _ = wire.drive(connection).await;
        });
        poll_fn(|context| requests.clone().poll_ready(context))
            .await
            .map_err(|e| root_cause(&e))?;
        Ok(requests)
    };
    match timeout(within, connecting).await {
        Ok(opened) => opened,
        Err(_) => Err(format!("no connection within {} s", within.as_secs_f64())),
    }
}

/// The gRPC status in the trailers, or in the headers if there is no message.
fn status(headers: &HeaderMap) -> Result<(), Status> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() == Code::Ok => Ok(()),
        Some(status) => Err(status),
        None => Err(internal("the reply has no gRPC status: is this an etcd endpoint?")),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "shaped for map_err")]
fn broken(error: h2::Error) -> Status {
    Status::unavailable(root_cause(&error))
}

#[expect(clippy::needless_pass_by_value, reason = "shaped for map_err")]
fn internal(reason: impl ToString) -> Status {
    Status::internal(reason.to_string())
}
