//! The serving side of a connection to the admin socket.

use super::Outcome;
use super::protocol::AdminError::{self, Negative, Refused, Unavailable};
use super::protocol::{DENIED, GREETING, Head, LINE_BYTES_MAX, Request};
use crate::storage::export_file::Export;
use crate::system::{UnixStream, is_of_owner_or_root};
use driftless_node::RequestError;
use std::io::{self, Read};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// How long a client may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a client may take to read a chunk. During an export, it syncs its file in between.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
const CHUNK_BYTES: u64 = 256 << 10;

/// A member or a host, as operators see it.
pub(crate) trait Service: Send + Sync {
    fn execute<'a>(&'a self, request: Request<'a>) -> Executing<'a>;

    /// The reply to a removal, if `word` names this process. The process stops before the request has ended.
    fn own_removal(&self, word: &str) -> Option<String>;
}

pub(crate) type Executing<'a> =
    Pin<Box<dyn Future<Output = Result<Reply, AdminError>> + Send + 'a>>;

/// The file of a backup in parts. It is complete after an empty part.
pub(crate) type BackupParts = mpsc::Receiver<Result<Vec<u8>, String>>;

pub(crate) enum Reply {
    Text(String),
    Export(Export),
    Backup(BackupParts),
}

/// Waits until the process has stopped. Returns whether it was removed from its cluster.
pub(super) async fn stopped(mut stopping: watch::Receiver<Outcome>) -> bool {
    let outcome = stopping.wait_for(Option::is_some).await;
    outcome.is_ok_and(|it| matches!(&*it, Some(Err(failure)) if failure.is_removal()))
}

/// Answers the request on `stream`. An error only ends this connection.
pub(super) async fn serve(
    service: Arc<dyn Service>,
    stopping: watch::Receiver<Outcome>,
    mut stream: UnixStream,
) -> io::Result<()> {
    // The mode of the socket file is not enough, because it can be changed.
    if !is_of_owner_or_root(&stream)? {
        return send(&mut stream, format!("{DENIED}\n").as_bytes()).await;
    }
    send(&mut stream, format!("{GREETING}\n").as_bytes()).await?;
    let mut line = Vec::new();
    let mut reader = BufReader::new((&mut stream).take(LINE_BYTES_MAX));
    tokio::select! {
        read = timeout(REQUEST_TIMEOUT, reader.read_until(b'\n', &mut line)) => read??,
        _ = stopped(stopping.clone()) => return Ok(()),
    };
    let Some(request) =
        str::from_utf8(&line).ok().and_then(|line| Request::parse(line.strip_suffix('\n')?))
    else {
        return send_text(
            &mut stream,
            Head::Refused,
            "the member does not know this request: upgrade it",
        )
        .await;
    };
    let own_removal =
        if let Request::Remove(word) = request { service.own_removal(word) } else { None };
    let reply = tokio::select! {
        biased;
        reply = service.execute(request) => reply,
        is_removed = stopped(stopping) => match own_removal {
            Some(text) if is_removed => Ok(Reply::Text(text)),
            _ => Err(RequestError::Stopped.into()),
        },
        _ = stream.read_u8() => return Ok(()),
    };
    match reply {
        Ok(Reply::Export(export)) => send_export(&mut stream, export).await,
        Ok(Reply::Backup(parts)) => send_backup(&mut stream, parts).await,
        Ok(Reply::Text(text)) => send_text(&mut stream, Head::Done, &text).await,
        Err(Negative(text)) => send_text(&mut stream, Head::Negative, &text).await,
        Err(Refused(text)) => send_text(&mut stream, Head::Refused, &text).await,
        Err(Unavailable(text)) => send_text(&mut stream, Head::Unavailable, &text).await,
    }
}

async fn send_text(stream: &mut UnixStream, head: Head, text: &str) -> io::Result<()> {
    send(stream, format!("{head}\n").as_bytes()).await?;
    send_chunk(stream, text.as_bytes()).await?;
    send_chunk(stream, &[]).await
}

async fn send_backup(stream: &mut UnixStream, mut parts: BackupParts) -> io::Result<()> {
    send(stream, format!("{}\n", Head::Backup).as_bytes()).await?;
    while let Some(part) = parts.recv().await {
        send_chunk(stream, part.as_deref().unwrap_or_default()).await?;
        match part {
            Ok(part) if part.is_empty() => return send_text(stream, Head::Done, "complete").await,
            Ok(_) => {}
            Err(why) => return send_text(stream, Head::Unavailable, &why).await,
        }
    }
    Ok(())
}

/// Sends the state. The client writes the file, so the member opens no path that a client names.
async fn send_export(stream: &mut UnixStream, export: Export) -> io::Result<()> {
    let Export { last, agreed, bootstrap, state } = export;
    send(stream, format!("{}\n", Head::Export(last, agreed)).as_bytes()).await?;
    send_state(stream, state).await?;

    // A command that does not know this line has ended before it.
    let _ = send(stream, format!("{}\n", bootstrap.0).as_bytes()).await;
    Ok(())
}

async fn send_state(stream: &mut UnixStream, mut state: Box<dyn Read + Send>) -> io::Result<()> {
    loop {
        let read = move || {
            let mut chunk = Vec::new();
            state.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk).map(|_| (state, chunk))
        };
        let warn = |error: &io::Error| log::warn!("an export cannot read the snapshot: {error}");
        let chunk;
        (state, chunk) = spawn_blocking(read).await?.inspect_err(warn)?;
        send_chunk(stream, &chunk).await?;
        if chunk.is_empty() {
            return Ok(());
        }
    }
}

async fn send_chunk(stream: &mut UnixStream, chunk: &[u8]) -> io::Result<()> {
    send(stream, &[&(chunk.len() as u32).to_le_bytes(), chunk].concat()).await
}

async fn send(stream: &mut UnixStream, bytes: &[u8]) -> io::Result<()> {
    timeout(WRITE_TIMEOUT, stream.write_all(bytes)).await?
}
