//! A single HTTP/1 request on an open connection.

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Sends `request`, and returns the body of the response. There is no timeout.
///
/// Reading stops at the end of the body, or as soon as `is_complete` accepts the bytes received.
/// Returns `None` if the exchange fails, the status is not 200, or the body exceeds `body_bytes_max`.
pub async fn fetch_body(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Bytes>,
    body_bytes_max: usize,
    is_complete: impl Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    let handshake = http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.ok()?;
    let response = sender.send_request(request.map(Full::new));
    let body = async {
        let response = response.await.ok().filter(|it| it.status() == StatusCode::OK)?;
        let (mut frames, mut body) =
            (Limited::new(response.into_body(), body_bytes_max), Vec::new());
        while !is_complete(&body)
            && let Some(frame) = frames.frame().await
        {
            body.extend_from_slice(&frame.ok()?.into_data().unwrap_or_default());
        }
        Some(body)
    };
    // The body reports the end of the connection, after the data that has arrived.
    let connection = async {
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        body = body => body,
        never = connection => never,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    /// Fetches at most 4 bytes, up to a semicolon, from a server that sends `response`.
    async fn fetch(response: &'static str, closes: bool) -> Option<String> {
        let (client, mut server) = duplex(1024);
        tokio::spawn(async move {
            assert!(server.read(&mut [0; 1024]).await.unwrap() > 0);
            server.write_all(response.as_bytes()).await.unwrap();
            if !closes {
                std::future::pending::<()>().await;
            }
        });
        let body = fetch_body(client, Request::default(), 4, |body| body.ends_with(b";"));
        let body = tokio::time::timeout(Duration::from_secs(10), body).await.unwrap();
        body.map(|body| String::from_utf8(body).unwrap())
    }

    #[tokio::test]
    async fn every_kind_of_body_is_read() {
        for (response, closes) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nab", false),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n0\r\n\r\n",
                false,
            ),
            ("HTTP/1.0 200 OK\r\n\r\nab", true),
        ] {
            assert_eq!(fetch(response, closes).await.as_deref(), Some("ab"), "{response}");
        }
    }

    #[tokio::test]
    async fn a_complete_body_does_not_wait_for_the_end_of_the_connection() {
        assert_eq!(fetch("HTTP/1.0 200 OK\r\n\r\nab;", false).await.as_deref(), Some("ab;"));
    }

    #[tokio::test]
    async fn a_failed_exchange_has_no_body() {
        for response in [
            "",
            "not HTTP\r\n\r\n",
            "HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\nab",
            "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab",
            "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nabcde",
        ] {
            assert_eq!(fetch(response, true).await, None, "{response}");
        }
    }
}
