//! The connections to the peer port that carry no frames: [inquiries](crate::net::inquiry), and HTTP requests for an
//! application that answers them. Each connection gets one response.

use super::{LinkContext, LinkEnd};
use crate::net::inquiry;
use crate::net::security::Connection;
use std::io;
use std::pin::Pin;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::time::timeout;

/// Returns the complete response to a request line.
pub(crate) type HttpHandler =
    Box<dyn Fn(String) -> Pin<Box<dyn Future<Output = String> + Send>> + Send + Sync>;

/// How requests begin. As the length of a first frame, each of these is too large.
const METHODS: [&[u8; 4]; 7] = [b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC"];
const LINE_BYTES_MAX: u64 = 8 << 10;
const REQUEST_BYTES_MAX: u64 = 1 << 20;

/// Answers the connection if it begins with such a request, which ends it. Otherwise returns the
/// bytes that were read, which are less than the header of a frame.
pub(super) async fn answer_if_request(
    context: &LinkContext,
    connection: &mut Connection,
) -> Result<Vec<u8>, LinkEnd> {
    if context.http.is_none() && context.inquiries.get().is_none() {
        return Ok(Vec::new());
    }
    let answered = async {
        match connection {
            Connection::Plain(stream) => answer(stream, context).await,
            Connection::Secure(stream) => answer(stream, context).await,
        }
    };
    match timeout(context.limits.handshake_max, answered).await {
        Ok(Ok(Some(first))) => Ok(first.to_vec()),
        Ok(Ok(None)) => Err(LinkEnd::ByNode),
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            Err(LinkEnd::Refused(error.to_string()))
        }
        Ok(Err(error)) => Err(LinkEnd::Socket(error.kind())),
        Err(_) => Err(LinkEnd::HandshakeTimeout),
    }
}

async fn answer(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    context: &LinkContext,
) -> io::Result<Option<[u8; 4]>> {
    let mut first = [0; 4];
    stream.read_exact(&mut first).await?;
    if let Some(handler) = context.inquiries.get().filter(|_| first == inquiry::MAGIC) {
        inquiry::answer(&mut stream, handler).await?;
        return Ok(None);
    }
    let Some(handler) = context.http.as_ref().filter(|_| METHODS.contains(&&first)) else {
        return Ok(Some(first));
    };
    let mut line = first.to_vec();
    BufReader::new((&mut stream).take(LINE_BYTES_MAX)).read_until(b'\n', &mut line).await?;
    let response = handler(String::from_utf8_lossy(&line).into_owned()).await;
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing a socket with unread data resets the connection, which can discard the response.
    tokio::io::copy(&mut stream.take(REQUEST_BYTES_MAX), &mut tokio::io::sink()).await?;
    Ok(None)
}
