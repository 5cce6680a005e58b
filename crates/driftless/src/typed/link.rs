//! The connection of a client to one member. Many requests wait on it at once.

use super::unavailable;
use super::wire::{self, Frame, FrameReader, Outbox, Request, WELCOME, Welcome};
use crate::ClusterId;
use crate::links::configure_socket;
use crate::net::address::Address;
use crate::net::resolve::connect;
use crate::net::security::{Connection, Security};
use bytes::{BufMut, Bytes};
use driftless_typed::CallError;
use driftless_typed::internal::{decode_tolerantly, value_in};
use parking_lot::Mutex;
use slab::Slab;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// An open connection. Dropping it closes the connection.
pub(super) struct Link {
    pub(super) address: String,
    /// The first welcome of the member.
    pub(super) welcome: Welcome,
    shared: Arc<Shared>,
    task: AbortHandle,
}

struct Shared {
    outbox: Outbox,
    /// The requests without a result, by their numbers. `None` once the connection has ended.
    waiting: Mutex<Option<Slab<oneshot::Sender<Bytes>>>>,
}

/// The addresses in the last welcome of any member.
pub(super) type Learnt = Arc<Mutex<Vec<(u64, String)>>>;

impl Link {
    /// Connects to a member and waits for its welcome.
    pub(super) async fn open(
        address: &Address<'_>,
        cluster: ClusterId,
        security: Option<&dyn Security>,
        learnt: Learnt,
    ) -> Result<Self, CallError> {
        let stream = connect(address.host).await.map_err(failure)?;
        configure_socket(&stream).map_err(failure)?;
        match Connection::open(stream, address, security).await.map_err(failure)? {
            Connection::Plain(stream) => Self::greet(stream, address, cluster, learnt).await,
            Connection::Secure(stream) => Self::greet(stream, address, cluster, learnt).await,
        }
    }

    async fn greet(
        stream: impl AsyncRead + AsyncWrite + Send + 'static,
        address: &Address<'_>,
        cluster: ClusterId,
        learnt: Learnt,
    ) -> Result<Self, CallError> {
        let (reader, mut writer) = tokio::io::split(stream);
        let (mut frames, outbox) = (FrameReader::new(reader), Outbox::default());
        outbox.push(WELCOME, |out| out.put_slice(&wire::hello(cluster.0)));
        outbox.flush(&mut writer).await.map_err(failure)?;
        let hint = "is it the port for clients, and do both sides use TLS or neither?";
        let welcome = match frames.next(1 << 20).await.map_err(failure) {
            Ok(Frame::Whole(WELCOME, result)) => learn(&result, &learnt)?,
            Ok(_) => return Err(CallError::Refused(format!("the answer is no welcome: {hint}"))),
            Err(CallError::Unavailable { why, .. }) => {
                return Err(unavailable(format!("{why} before a welcome: {hint}"), false));
            }
            Err(error) => return Err(error),
        };
        let shared = Arc::new(Shared { outbox, waiting: Mutex::new(Some(Slab::new())) });
        let ending = EndOnDrop(shared.clone());
        let task = tokio::spawn(async move {
            let shared = &ending.0;
            tokio::select! {
                () = shared.receive(&mut frames, &learnt) => {}
                _ = shared.outbox.write_to(&mut writer) => {}
            }
        });
        Ok(Self { address: address.text.to_owned(), welcome, shared, task: task.abort_handle() })
    }

    /// Sends a request, unless the connection has ended. The receiver fails if it ends afterwards.
    pub(super) fn send(
        &self,
        request: Request<'_>,
        patience: Duration,
    ) -> Option<oneshot::Receiver<Bytes>> {
        let (sender, result) = oneshot::channel();
        let number = self.shared.waiting.lock().as_mut()?.insert(sender);
        self.shared.outbox.push(number as u32, |out| request.put(patience, out));
        Some(result)
    }

    pub(super) fn is_open(&self) -> bool {
        self.shared.waiting.lock().is_some()
    }

    /// Ends the connection, and with it all requests that wait.
    pub(super) fn close(&self) {
        self.shared.waiting.lock().take();
        self.task.abort();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.close();
    }
}

impl Shared {
    async fn receive(&self, frames: &mut FrameReader<impl AsyncRead + Unpin>, learnt: &Learnt) {
        while let Ok(Frame::Whole(number, result)) = frames.next(wire::RESULT_BYTES_MAX).await {
            if number == WELCOME {
                let _ = learn(&result, learnt);
            } else if let Some(waiting) = self.waiting.lock().as_mut()
                && let Some(sender) = waiting.try_remove(number as usize)
            {
                // Its caller may have given up.
                let _ = sender.send(result);
            }
        }
    }
}

/// Ends the requests also if the runtime of the task is dropped.
struct EndOnDrop(Arc<Shared>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.waiting.lock().take();
    }
}

fn learn(result: &Bytes, learnt: &Learnt) -> Result<Welcome, CallError> {
    let welcome: Welcome = decode_tolerantly(&value_in(result)?)
        .map_err(|why| CallError::Refused(format!("its welcome cannot be decoded: {why}")))?;
    // A member that has just started may not know any yet.
    if !welcome.members.is_empty() {
        learnt.lock().clone_from(&welcome.members);
    }
    Ok(welcome)
}

fn failure(error: io::Error) -> CallError {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => {
            CallError::Refused(error.to_string())
        }
        _ => unavailable(error, false),
    }
}
