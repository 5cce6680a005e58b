//! Client connections: their lifetime and their transports.

use crate::support::{start, start_with};
use driftless_harness::with_stretched_times_async;
use driftless_server::{ConnectionLimits, Limits, Listener, UnixSocket, serve_connections};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::Semaphore;
use tonic::Code;

/// A monitoring system keeps its connection open and sends a request twice a minute or less
/// often.
#[test]
fn a_connection_stays_open_between_requests() {
    with_stretched_times_async(async |stretch| {
        let limits = ConnectionLimits {
            first_word: Duration::from_millis(100) * stretch,
            ..ConnectionLimits::default()
        };
        let server = start_with(Limits::default(), limits).await;
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        for _ in 0..2 {
            stream.write_all(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
            let mut answer = Vec::new();
            while !answer.ends_with(b"\r\n\r\nok\n") {
                assert_ne!(
                    stream.read_buf(&mut answer).await.unwrap(),
                    0,
                    "the connection was closed"
                );
            }
            tokio::time::sleep(Duration::from_millis(300) * stretch).await;
        }
    });
}

#[tokio::test]
async fn a_unix_socket_serves_pages_and_calls() {
    let server = start().await;
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("client.sock");
    // A stale socket file, as after a crash.
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let socket = UnixSocket::bind(&path).unwrap();
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let slots = Arc::new(Semaphore::new(10));
    let listener = Listener::Unix(socket);
    let limits = ConnectionLimits::default();
    let serving = serve_connections(listener, server.services.clone(), limits, slots, stopped);
    let serving = tokio::spawn(serving);
    let mut stream = UnixStream::connect(&path).await.unwrap();
    stream.write_all(b"GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with("ok\n"), "{answer}");
    let stream = UnixStream::connect(&path).await.unwrap();
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::get("http://x/livez").body(()).unwrap();
    let (answer, _) = client.ready().await.unwrap().send_request(request, true).unwrap();
    assert_eq!(answer.await.unwrap().status(), 200);
    stop.send_replace(true);
    serving.await.unwrap();
    assert!(!path.exists());
}

/// Clients with a configured user and password then continue without them.
#[tokio::test]
async fn authenticate_reports_that_authentication_is_not_enabled() {
    let server = start().await;
    let mut client = tonic::client::Grpc::new(server.channel.clone());
    client.ready().await.unwrap();
    let path = http::uri::PathAndQuery::from_static("/etcdserverpb.Auth/Authenticate");
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let refused = client.unary(tonic::Request::new(()), path, codec).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert_eq!(refused.message(), "etcdserver: authentication is not enabled");
}
