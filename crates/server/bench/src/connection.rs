//! A connection for many concurrent calls. It uses little CPU time, because that would
//! reduce the measured throughput.

use crate::BenchError;
use bytes::{Bytes, BytesMut};
use driftless_etcd_api::client::Login;
use driftless_etcd_client::{Connector, Endpoint, Wire, describe, root_cause};
use driftless_http2::grpc::{Encoding, MessageBuffer, MessageFormat, PREFIX_BYTES, put_prefix};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::uri::Scheme;
use http::{HeaderMap, HeaderValue, Request, Uri, header};
use prost::Message;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tonic::{Code, Status};

/// The timeout of a request.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A client waits for this time after an error.
pub(super) const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);

pub(super) const RANGE: &str = "/etcdserverpb.KV/Range";

/// Large enough for every reply of a benchmark.
const WINDOW_BYTES: u32 = 16 << 20;

/// One TCP connection to a member. If it breaks, the calls in progress fail, and later ones connect
/// again. It is used by one thread.
pub(super) struct Connection {
    /// The member that is connected, and then those to which the connection fails over.
    endpoints: RefCell<VecDeque<Endpoint>>,
    connector: Connector,
    requests: RefCell<SendRequest<Bytes>>,
    /// Held by the call that connects again.
    connecting: Mutex<()>,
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
        Ok(Self {
            endpoints: RefCell::new([endpoint.clone()].into()),
            connector: connector.clone(),
            requests: RefCell::new(requests),
            connecting: Mutex::new(()),
            token: RefCell::new(token),
        })
    }

    /// If the connection breaks, it tries these members in turn.
    pub(super) fn fail_over_to(&self, others: impl Iterator<Item = Endpoint>) {
        self.endpoints.borrow_mut().extend(others);
    }

    /// After `error`, replaces a token that was refused.
    pub(super) async fn log_in_again(&self, error: Code) {
        let endpoint = self.endpoints.borrow()[0].clone();
        // A token from before a change of the users is an invalid argument.
        if matches!(error, Code::Unauthenticated | Code::InvalidArgument)
            && let Ok(token) = token(&endpoint, &self.connector, REQUEST_TIMEOUT).await
        {
            self.token.replace(token);
        }
    }

    /// The connection, unless it is broken.
    async fn ready(&self) -> Option<SendRequest<Bytes>> {
        let mut requests = self.requests.borrow().clone();
        poll_fn(|context| requests.poll_ready(context)).await.ok().map(|()| requests)
    }

    /// Replaces the broken connection with one to the next member, unless another call has done so.
    async fn reconnect(&self) -> Result<SendRequest<Bytes>, Status> {
        let _connecting = self.connecting.lock().await;
        if let Some(requests) = self.ready().await {
            return Ok(requests);
        }
        self.endpoints.borrow_mut().rotate_left(1);
        let endpoint = self.endpoints.borrow()[0].clone();
        let opened = open(&endpoint, &self.connector, REQUEST_TIMEOUT).await;
        let requests = opened.map_err(Status::unavailable)?;
        self.requests.replace(requests.clone());
        Ok(requests)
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
        let mut requests = match self.ready().await {
            Some(requests) => requests,
            None => Box::pin(self.reconnect()).await?,
        };
        let uri = {
            let endpoint = &self.endpoints.borrow()[0];
            let uses_tls = self.connector.uses_tls(endpoint);
            let scheme = if uses_tls { Scheme::HTTPS } else { Scheme::HTTP };
            Uri::builder().scheme(scheme).authority(endpoint.as_str())
        };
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
    match connector.log_in(endpoint, within).await.map_err(|reason| reason.to_string())? {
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
