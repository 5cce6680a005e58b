//! The responses of a stream on their way to the connection.
//!
//! Passing a message to the connection costs more than encoding a small one. So all responses that
//! are ready at the same time share a buffer, and are passed on together. Large events are not
//! copied into it: all streams pass on the same bytes.

use super::event::response_bytes;
use super::shared_bytes::SHARED_BYTES_MIN;
use crate::grpc::put_frame;
use crate::service::budget::{Charge, Kind, SHARE_OF_ONE_BYTES};
use crate::service::call::{Recipient, wait_until_true};
use crate::status::{Code, Status};
use bytes::{Bytes, BytesMut};
use driftless_etcd_api as pb;
use driftless_http2::grpc::put_prefix;
use prost::Message as _;
use tokio::sync::watch;

/// A buffer of this size is passed on before more responses are added.
const BUFFER_BYTES: usize = 64 << 10;

pub(super) const CANCELED: Status = Status::new(Code::Canceled, "etcdserver: watch canceled");

/// The memory of a smaller buffer is used again.
const REUSED_BYTES_MAX: usize = 4 << 10;

pub(super) struct Output {
    recipient: Recipient,
    stopping: watch::Receiver<bool>,
    buffer: BytesMut,
}

impl Output {
    pub(super) fn new(recipient: Recipient, stopping: watch::Receiver<bool>) -> Self {
        Self { recipient, stopping, buffer: BytesMut::new() }
    }

    /// Takes a place for a response that a single revision has made large, unless memory is short.
    pub(super) fn try_reserve(&self) -> Option<Charge> {
        let budget = &self.recipient.holder.budget;
        (!budget.is_full(Kind::Stream)).then(|| budget.charge(Kind::Stream, SHARE_OF_ONE_BYTES))
    }

    /// Waits for such a place.
    pub(super) async fn reserve(&mut self) -> Result<Charge, Status> {
        self.flush().await?;
        tokio::select! {
            place = self.recipient.holder.reserve(Kind::Stream, SHARE_OF_ONE_BYTES) => Ok(place),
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
                send(&self.recipient, buffer).await?;
            }
            if is_shared {
                send(&self.recipient, event.clone()).await?;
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
        send(&self.recipient, rest).await
    }

    fn take_buffer(&mut self) -> Bytes {
        if self.buffer.len() < REUSED_BYTES_MAX {
            return self.buffer.split().freeze();
        }
        // An idle stream must not keep the memory of its largest response.
        self.recipient.holder.budget.hold(Kind::Stream, std::mem::take(&mut self.buffer).freeze())
    }

    /// Passes all responses to the connection. Waits if the client is slow.
    pub(super) async fn flush(&mut self) -> Result<(), Status> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let frames = self.take_buffer();
        tokio::select! {
            biased;
            sent = send(&self.recipient, frames) => sent,
            () = wait_until_true(&mut self.stopping) => Err(Status::STOPPED),
        }
    }
}

/// Passes bytes to the connection. Waits if the client is slow.
async fn send(recipient: &Recipient, bytes: Bytes) -> Result<(), Status> {
    let Recipient { responses, holder, .. } = recipient;
    // While memory is short, only one buffer waits for each client.
    let places = if holder.budget.is_full(Kind::Stream) { responses.max_capacity() } else { 1 };
    let mut room = responses.reserve_many(places).await.map_err(|_| CANCELED)?;
    room.next().expect("a place was reserved").send(bytes);
    Ok(())
}
