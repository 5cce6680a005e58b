//! The responses of a stream on their way to the connection.
//!
//! Passing a message to the connection costs more than encoding a small one. So all responses that
//! are ready at the same time share a buffer, and are passed on together. Large events are not
//! copied into it: all streams pass on the same bytes.

use super::event::response_bytes;
use super::shared_bytes::SHARED_BYTES_MIN;
use crate::grpc::put_frame;
use crate::service::budget::Holder;
use crate::service::call::{Responses, wait_until_true};
use crate::status::{Code, Status};
use bytes::{Bytes, BytesMut};
use driftless_api as pb;
use driftless_http2::grpc::put_prefix;
use prost::Message as _;
use std::sync::Arc;
use tokio::sync::watch;

/// A buffer of this size is passed on before more responses are added.
const BUFFER_BYTES: usize = 64 << 10;

pub(super) const CANCELED: Status = Status::new(Code::Canceled, "etcdserver: watch canceled");

/// Smaller buffers do not count in the budget. Only a few wait for each stream.
const COUNTED_BYTES_MIN: usize = 4 << 10;

/// The connection of a stream.
pub(in crate::service) struct Recipient {
    pub(in crate::service) responses: Responses,
    pub(in crate::service) holder: Arc<Holder>,
    /// Whether it accepts a message in several pieces.
    pub(in crate::service) accepts_pieces: bool,
}

pub(super) struct Output {
    recipient: Recipient,
    stopping: watch::Receiver<bool>,
    buffer: BytesMut,
    has_waited: bool,
}

impl Output {
    pub(super) fn new(recipient: Recipient, stopping: watch::Receiver<bool>) -> Self {
        Self { recipient, stopping, buffer: BytesMut::new(), has_waited: false }
    }

    /// Whether responses have had to wait for the client since the last call.
    pub(super) fn take_has_waited(&mut self) -> bool {
        std::mem::take(&mut self.has_waited)
    }

    /// Whether the budget allows a response of this size now.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.recipient.holder.has_room(bytes)
    }

    pub(super) async fn wait_for_room(&mut self, bytes: usize) -> Result<(), Status> {
        self.flush().await?;
        tokio::select! {
            () = self.recipient.holder.wait_for_room(bytes) => Ok(()),
            () = wait_until_true(&mut self.stopping) => Err(Status::STOPPED),
        }
    }

    /// Adds a response. `events` are encoded fields of it.
    pub(super) async fn push(
        &mut self,
        response: &pb::WatchResponse,
        events: &[Bytes],
    ) -> Result<(), Status> {
        // `events` is the last field of the message, so this is the usual encoding.
        let is_large = events.iter().map(Bytes::len).sum::<usize>() >= SHARED_BYTES_MIN;
        if is_large && self.recipient.accepts_pieces {
            return Box::pin(self.push_pieces(response, events)).await;
        }
        put_frame(&mut self.buffer, response, events);
        if self.buffer.len() >= BUFFER_BYTES {
            return self.flush().await;
        }
        Ok(())
    }

    /// A stop does not interrupt this, because the client would get half a message.
    async fn push_pieces(
        &mut self,
        response: &pb::WatchResponse,
        events: &[Bytes],
    ) -> Result<(), Status> {
        put_prefix(&mut self.buffer, response_bytes(response, events));
        response.encode(&mut self.buffer).expect("BytesMut grows");
        let sizes = events.iter().map(Bytes::len);
        let mut to_copy: usize = sizes.filter(|size| *size < SHARED_BYTES_MIN).sum();
        for event in events {
            let is_shared = event.len() >= SHARED_BYTES_MIN;
            if !self.buffer.is_empty() && (is_shared || self.buffer.len() >= BUFFER_BYTES) {
                let buffer = self.take_buffer();
                self.send_piece(buffer).await?;
            }
            if is_shared {
                self.send_piece(event.clone()).await?;
            } else {
                if self.buffer.len() + event.len() > self.buffer.capacity() {
                    self.buffer.reserve(to_copy.min(BUFFER_BYTES + SHARED_BYTES_MIN));
                }
                self.buffer.extend_from_slice(event);
                to_copy -= event.len();
            }
        }
        if self.buffer.is_empty() {
            return Ok(());
        }
        let rest = self.take_buffer();
        self.send_piece(rest).await
    }

    async fn send_piece(&mut self, piece: Bytes) -> Result<(), Status> {
        self.has_waited |= self.recipient.responses.capacity() == 0;
        self.recipient.responses.send(piece).await.map_err(|_| CANCELED)
    }

    fn take_buffer(&mut self) -> Bytes {
        if self.buffer.len() < COUNTED_BYTES_MIN {
            return self.buffer.split().freeze();
        }
        // An idle stream must not keep the memory of its largest response.
        self.recipient.holder.hold(std::mem::take(&mut self.buffer).freeze())
    }

    /// Passes all responses to the connection. Waits if the client is slow.
    pub(super) async fn flush(&mut self) -> Result<(), Status> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let frames = self.take_buffer();
        self.has_waited |= self.recipient.responses.capacity() == 0;
        tokio::select! {
            biased;
            sent = self.recipient.responses.send(frames) => sent.map_err(|_| CANCELED),
            () = wait_until_true(&mut self.stopping) => Err(Status::STOPPED),
        }
    }
}
