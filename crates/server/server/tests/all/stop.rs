//! The effect of a server stop on its clients.

use crate::support::{Server, range_request, start_with};
use driftless_server::{ConnectionLimits, Limits};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Idle clients must not delay a stop for nearly as long.
const GRACE: Duration = Duration::from_secs(600);

/// An HTTP/2 client's preface and its empty settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// The server's acknowledgment of the settings.
const SETTINGS_TAKEN: &[u8] = b"\0\0\0\x04\x01\0\0\0\0";

/// A connection on which the server has already answered.
async fn connect(server: &Server, greeting: &[u8], answer: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(greeting).await.unwrap();
    let mut read = Vec::new();
    while !read.windows(answer.len()).any(|bytes| bytes == answer) {
        assert!(stream.read_buf(&mut read).await.unwrap() > 0, "{read:?}");
    }
    stream
}

#[tokio::test]
async fn a_stop_does_not_wait_for_idle_clients() {
    let connections = ConnectionLimits { grace: GRACE, ..ConnectionLimits::default() };
    let server = start_with(Limits::default(), connections).await;
    // None of them sends data, answers a PING or closes its connection.
    let _unused = TcpStream::connect(server.address).await.unwrap();
    let _http2 = connect(&server, PREFACE, SETTINGS_TAKEN).await;
    let request = b"GET /version HTTP/1.1\r\nhost: localhost\r\n\r\n";
    let _http1 = connect(&server, request, b"etcdserver").await;
    server.kv().range(range_request("k", "")).await.unwrap();

    server.services.stop();
    server.stop.send_replace(true);
    let ended = timeout(Duration::from_secs(60), server.connections_end()).await;
    assert!(ended.is_ok(), "an idle client delays the stop");
}
