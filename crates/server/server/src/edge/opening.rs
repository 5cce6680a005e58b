//! The beginning of a connection: the TLS handshake, and the version of HTTP.

use super::http2::close;
use super::memory::TLS_BYTES;
use super::socket::{Encryption, Socket};
use crate::service::auth::Account;
use driftless::internal::FailureLog;
use driftless_tls::{Stream, Tls, TlsFailure, TlsStream, in_turns};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use tokio::time::sleep;

/// The beginning of the HTTP/2 preface. No HTTP/1.1 method begins like this.
const HTTP2_FIRST_WORD: &[u8; 3] = b"PRI";

/// The first byte of a TLS handshake. No HTTP request begins like this.
const TLS_FIRST_BYTE: u8 = 0x16;

/// The name of HTTP/2 in the TLS handshake.
const HTTP2: &[u8] = b"h2";

/// The response to a request without TLS at a port that requires it.
const TLS_REQUIRED: &[u8] = b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\
                              Content-Type: text/plain\r\nContent-Length: 38\r\n\r\n\
                              this port requires TLS: use https://\r\n";

/// A connection that can be served.
pub(super) struct Opened {
    pub(super) stream: Stream<Socket>,
    /// The address of the client, unless it uses a Unix socket.
    pub(super) address: Option<SocketAddr>,
    pub(super) is_http2: bool,
}

/// The protocol of the first bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DetectedProtocol {
    Tls,
    Http1,
    Http2,
}

/// Waits for the first bytes, and runs the TLS handshake if there is one. `None` if the connection
/// cannot be served; the reason is logged if it is not simply closed.
pub(super) async fn open(
    mut socket: Socket,
    encryption: &Encryption,
    account: &Account,
    failures: &FailureLog,
) -> Option<Opened> {
    let address = socket.address();
    let from = address.map_or_else(
        || "a client at a Unix socket".to_owned(),
        |address| format!("the client {}", address.ip()),
    );
    match (detect_protocol(&socket).await?, encryption) {
        (DetectedProtocol::Tls, Encryption::Required(tls) | Encryption::Optional(tls)) => {
            match accept(socket, tls, account).await {
                Ok(opened) => opened,
                Err(TlsFailure::Closed | TlsFailure::Socket(_)) => None,
                Err(failure) => {
                    failures.log(format!("refused {from}: {failure}"));
                    None
                }
            }
        }
        (DetectedProtocol::Tls, Encryption::None) => {
            failures.log(format!(
                "refused {from}: it uses TLS, and this port does not. The client must use http://, \
                 or the URL in --listen-client-urls must begin with https://"
            ));
            None
        }
        (protocol, Encryption::Required(_)) => {
            failures.log(format!(
                "refused {from}: it does not use TLS, which this port requires. The client must use \
                 https://"
            ));
            if protocol == DetectedProtocol::Http1 {
                // The client may have disconnected.
                let _ = socket.write_all(TLS_REQUIRED).await;
                close(socket).await;
            }
            None
        }
        (protocol, Encryption::None | Encryption::Optional(_)) => {
            let is_http2 = protocol == DetectedProtocol::Http2;
            Some(Opened { stream: Stream::Plain(socket), address, is_http2 })
        }
    }
}

async fn accept(
    socket: Socket,
    tls: &Tls,
    account: &Account,
) -> Result<Option<Opened>, TlsFailure> {
    let address = socket.address();
    let handshake = async {
        // A client that waits for its turn holds nothing yet.
        account.add(TLS_BYTES);
        tls.accept(socket, address.map(|address| address.ip())).await
    };
    let mut stream = Box::new(in_turns(handshake).await?);
    let Some(is_http2) = is_http2(&mut stream).await? else { return Ok(None) };
    Ok(Some(Opened { stream: Stream::Tls(stream), address, is_http2 }))
}

/// Whether the client uses HTTP/2; `None` if it has closed the connection. The first bytes stay in
/// the stream.
async fn is_http2(stream: &mut TlsStream<Socket>) -> Result<Option<bool>, TlsFailure> {
    let word = stream.fill_buf().await?;
    Ok(match word.len() {
        0 => None,
        // A client that sends so little at once has negotiated the version.
        1..3 => Some(stream.get_ref().1.alpn_protocol() == Some(HTTP2)),
        _ => Some(word.starts_with(HTTP2_FIRST_WORD)),
    })
}

/// The protocol of a client without removing its first bytes from the socket; `None` if it has closed
/// the connection.
async fn detect_protocol(stream: &Socket) -> Option<DetectedProtocol> {
    let mut word = [0; HTTP2_FIRST_WORD.len()];
    let mut pause = Duration::from_millis(5);
    loop {
        match stream.peek(&mut word).await {
            Ok(0) | Err(_) => return None,
            Ok(_) if word[0] == TLS_FIRST_BYTE => return Some(DetectedProtocol::Tls),
            Ok(length) => {
                if word[..length] != HTTP2_FIRST_WORD[..length] {
                    return Some(DetectedProtocol::Http1);
                }
                if length == word.len() {
                    return Some(DetectedProtocol::Http2);
                }
                // The rest has not arrived yet. Each pause is longer, because it may never arrive.
                sleep(pause).await;
                pause *= 2;
            }
        }
    }
}
