//! A connection for many concurrent unary calls. It uses little CPU time, because that would
//! reduce the measured throughput.

use bytes::{Buf as _, Bytes};
use driftless_api::client::Login;
use driftless_client::{Connector, Endpoint, describe, root_cause};
use driftless_server::Wire;
use driftless_server::grpc::{encode, unframe_unary};
use h2::client::SendRequest;
use http::uri::Scheme;
use http::{HeaderMap, HeaderValue, Request, Uri, header};
use prost::Message;
use std::cell::RefCell;
use std::future::poll_fn;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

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
        within: Duration,
    ) -> Result<Self, String> {
        let requests = RefCell::new(open(endpoint, connector, within).await?);
        let token = RefCell::new(token(endpoint, connector, within).await?);
        Ok(Self { endpoint: endpoint.clone(), connector: connector.clone(), requests, token })
    }

    /// After `error`, reconnects if the connection is broken, and replaces a token that was refused.
    pub(super) async fn reconnect(&self, error: Code, within: Duration) {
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

    /// Calls the method at `path`.
    pub(super) async fn call<A: Message + Default>(
        &self,
        path: &'static str,
        message: &impl Message,
    ) -> Result<A, Status> {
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
        body.send_data(encode(message), true).map_err(broken)?;

        let (head, mut body) = response.await.map_err(broken)?.into_parts();
        let mut frame = Bytes::new();
        while let Some(piece) = body.data().await {
            let piece = piece.map_err(broken)?;
            body.flow_control().release_capacity(piece.len()).map_err(broken)?;
            let length = frame.len() + piece.len();
            frame = frame.chain(piece).copy_to_bytes(length);
        }
        let trailers = body.trailers().await.map_err(broken)?;
        status(trailers.as_ref().unwrap_or(&head.headers))?;
        let message = unframe_unary(&frame).map_err(|status| internal(status.message))?;
        A::decode(frame.slice_ref(message)).map_err(internal)
    }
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
