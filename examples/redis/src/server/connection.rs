//! The bytes of one connection: requests in, replies out.

use super::session::{Session, WRITE_BYTES};
use crate::request::Parser;
use bytes::BytesMut;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, sink};
use tokio::time::timeout;

const READ_BYTES: usize = 16 << 10;
/// The requests that a client may send while it does not read its replies.
const UNREAD_BYTES_MAX: usize = 256 << 20;
/// How long a client has to read its replies, once the member takes no more of its requests.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves a client until one side ends the connection.
pub(super) async fn run(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    mut session: Session<'_>,
) -> io::Result<()> {
    let (mut parser, mut input) = (Parser::default(), BytesMut::new());
    let mut needs_input = true;
    while !session.is_ended() {
        if needs_input || session.is_blocked() {
            // The end of the connection comes first, so that no element is popped for a client that is gone.
            tokio::select! {
                biased;
                bytes = read(stream, &mut input) => if bytes? == 0 || input.len() > UNREAD_BYTES_MAX {
                    return Ok(());
                },
                () = session.wait() => {}
            }
        }
        needs_input = false;
        while session.is_ready() && session.output.len() < WRITE_BYTES && !needs_input {
            match parser.next(&mut input, session.limits()) {
                Ok(Some(request)) => session.take(request).await,
                Ok(None) => needs_input = true,
                Err(error) => session.refuse(error),
            }
        }
        session.advance().await;
        needs_input &= session.is_idle();
        let unread_max = if session.is_authenticated() { UNREAD_BYTES_MAX } else { 0 };
        let unread = input.len();
        let closing = async {
            let why = session.subscriber.closed().await;
            tokio::time::sleep(LINGER_TIMEOUT).await;
            log::warn!("closing the connection of a subscriber, because {why}");
        };
        tokio::select! {
            biased;
            written = write(stream, &session.output, &mut input, unread_max) => written?,
            () = closing => return Ok(()),
        }
        needs_input &= input.len() == unread;
        session.output.clear();
        session.output.shrink_to(2 * WRITE_BYTES);
    }
    // Closing a socket with unread input resets it, and the client could lose the last replies.
    timeout(WRITE_TIMEOUT, stream.shutdown()).await??;
    timeout(LINGER_TIMEOUT, tokio::io::copy(stream, &mut sink())).await?.map(drop)
}

async fn read(stream: &mut (impl AsyncRead + Unpin), input: &mut BytesMut) -> io::Result<usize> {
    // An idle connection does not keep the memory of a large request.
    if input.is_empty() && input.try_reclaim(16 * READ_BYTES) {
        *input = BytesMut::new();
    }
    input.reserve(READ_BYTES);
    stream.read_buf(input).await
}

/// Many clients send a whole pipeline before they read. So this reads while it cannot write.
async fn write(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    output: &[u8],
    input: &mut BytesMut,
    unread_max: usize,
) -> io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let writing = async {
        writer.write_all(output).await?;
        writer.flush().await
    };
    let reading = async {
        while input.len() < unread_max {
            if read(&mut reader, input).await? == 0 {
                return std::future::pending().await;
            }
        }
        tokio::time::sleep(WRITE_TIMEOUT).await;
        log::warn!("closing the connection of a client that does not read its replies");
        Err(io::ErrorKind::TimedOut.into())
    };
    tokio::select! {
        biased;
        written = writing => written,
        failed = reading => failed,
    }
}
