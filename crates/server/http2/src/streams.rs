//! The open streams of a connection, RFC 9113 section 5.1.

use crate::flow_control::{ReceiveWindow, SendWindow};
use crate::grpc::Status;
use bytes::Bytes;
use slab::Slab;
use std::collections::VecDeque;

/// Identifies an open stream. Keys are small numbers, reused after a stream is closed.
pub type StreamKey = usize;

/// How many streams that we reset are remembered. Frames that were already on their way to them are
/// ignored (section 5.1, "closed").
const RESET_REMEMBERED: usize = 1024;

/// A stream that either side has not finished.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) id: u32,
    /// Whether the request has not ended.
    pub(crate) is_receiving: bool,
    /// The number of missing bytes of a body with a `content-length`.
    pub(crate) body_left: Option<u64>,
    pub(crate) receive_window: ReceiveWindow,
    pub(crate) send_window: SendWindow,
    /// Data that waits for a flow-control window or for the output buffer.
    pub(crate) pending: VecDeque<Bytes>,
    /// How the response ends after the pending data, if that is known.
    pub(crate) end: Option<ResponseEnd>,
    /// Whether the stream is in the queue of those that can send.
    pub(crate) is_queued: bool,
    /// The number of calls of `Connection::check_unread` since the peer has last accepted data.
    pub(crate) checks_without_progress: u8,
}

/// How a response ends.
#[derive(Debug)]
pub enum ResponseEnd {
    /// With the last byte of its body.
    Body,
    /// With a gRPC status in the trailers.
    Status(Status),
}

/// All open streams, by key and by stream identifier.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    slots: Slab<Stream>,
    /// Sorted by identifier, which is the order in which they were opened.
    by_id: VecDeque<(u32, StreamKey)>,
    /// The newest streams that we reset.
    reset: VecDeque<u32>,
}

impl Streams {
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Adds a stream with a higher identifier than all others.
    pub(crate) fn insert(&mut self, stream: Stream) -> StreamKey {
        debug_assert!(self.by_id.back().is_none_or(|(id, _)| *id < stream.id));
        let id = stream.id;
        let key = self.slots.insert(stream);
        self.by_id.push_back((id, key));
        key
    }

    pub(crate) fn find(&self, id: u32) -> Option<StreamKey> {
        // Most bodies directly follow their headers.
        let newest = *self.by_id.back()?;
        if newest.0 == id {
            return Some(newest.1);
        }
        let at = self.by_id.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        Some(self.by_id[at].1)
    }

    pub(crate) fn get(&self, key: StreamKey) -> Option<&Stream> {
        self.slots.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: StreamKey) -> Option<&mut Stream> {
        self.slots.get_mut(key)
    }

    /// The memory of the streams, with their pending data.
    pub(crate) fn held_bytes(&self) -> usize {
        let pending = self.slots.iter().flat_map(|(_, stream)| &stream.pending);
        let pending: usize = pending.map(|bytes| size_of::<Bytes>() + bytes.len()).sum();
        self.slots.capacity() * size_of::<Stream>() + pending
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (StreamKey, &mut Stream)> {
        self.slots.iter_mut()
    }

    pub(crate) fn remove(&mut self, key: StreamKey) -> Option<Stream> {
        let stream = self.slots.try_remove(key)?;
        if let Ok(at) = self.by_id.binary_search_by_key(&stream.id, |(id, _)| *id) {
            self.by_id.remove(at);
        }
        Some(stream)
    }

    /// We reset a stream whose request had not ended: more frames may arrive for it.
    pub(crate) fn remember_reset(&mut self, id: u32) {
        if self.reset.len() == RESET_REMEMBERED {
            self.reset.pop_front();
        }
        self.reset.push_back(id);
    }

    /// Whether the peer may not know yet that this stream is closed.
    pub(crate) fn was_reset(&self, id: u32) -> bool {
        self.reset.contains(&id)
    }
}
