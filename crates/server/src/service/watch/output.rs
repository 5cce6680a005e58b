//! The responses of a stream on their way to the connection.
//!
//! Passing a message to the connection costs more than encoding a small one. So all responses that
//! are ready at the same time share a buffer, and are passed on together.

use crate::grpc::put_frame;
use crate::service::call::{Responses, wait_until_true};
use crate::status::{Code, Status};
use bytes::{Bytes, BytesMut};
use driftless_api as pb;
use tokio::sync::watch;

/// A buffer of this size is passed on before more responses are added.
const BUFFER_BYTES: usize = 64 << 10;

pub(super) const CANCELED: Status = Status::new(Code::Canceled, "etcdserver: watch canceled");

pub(super) struct Output {
    responses: Responses,
    stopping: watch::Receiver<bool>,
    buffer: BytesMut,
    has_waited: bool,
}

impl Output {
    pub(super) fn new(responses: Responses, stopping: watch::Receiver<bool>) -> Self {
        Self { responses, stopping, buffer: BytesMut::new(), has_waited: false }
    }

    /// Whether responses have had to wait for the client since the last call.
    pub(super) fn take_has_waited(&mut self) -> bool {
        std::mem::take(&mut self.has_waited)
    }

    /// Adds a response. `events` are encoded fields of it.
    pub(super) async fn push(
        &mut self,
        response: &pb::WatchResponse,
        events: &[Bytes],
    ) -> Result<(), Status> {
        // `events` is the last field of the message, so this is the usual encoding.
        put_frame(&mut self.buffer, response, events);
        if self.buffer.len() >= BUFFER_BYTES {
            return self.flush().await;
        }
        Ok(())
    }

    /// Passes all responses to the connection. Waits if the client is slow.
    pub(super) async fn flush(&mut self) -> Result<(), Status> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let frames = self.buffer.split().freeze();
        self.has_waited |= self.responses.capacity() == 0;
        tokio::select! {
            biased;
            sent = self.responses.send(frames) => sent.map_err(|_| CANCELED),
            () = wait_until_true(&mut self.stopping) => Err(Status::STOPPED),
        }
    }
}
