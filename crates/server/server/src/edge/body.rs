//! The body of a request, which the connection writes while the call reads it.

use crate::status::{Code, Status};
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The body of a request, as a call reads it.
pub(super) trait Pieces: Send + 'static {
    /// The next piece; `None` at the end.
    fn next_piece(&mut self) -> impl Future<Output = Result<Option<Bytes>, Status>> + Send;
}

/// The connection's side. If it is dropped before the body has ended, the call gets an error.
pub(super) struct BodyWriter(Arc<Mutex<Body>>);

/// The call's side.
pub(super) struct BodyReader(Arc<Mutex<Body>>);

#[derive(Default)]
struct Body {
    unread: BytesMut,
    /// Bytes that the call has read and that were not released to the client yet.
    read_bytes: usize,
    /// How the body ended, if it has.
    end: Option<BodyEnd>,
    reader: Option<Waker>,
    connection: Option<Waker>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BodyEnd {
    Whole,
    Broken,
}

/// Both sides of an empty body.
pub(super) fn request_body() -> (BodyWriter, BodyReader) {
    let body = Arc::new(Mutex::new(Body::default()));
    (BodyWriter(Arc::clone(&body)), BodyReader(body))
}

impl BodyWriter {
    /// Adds data from the client.
    pub(super) fn push(&self, bytes: &[u8], is_ended: bool) {
        let mut body = self.0.lock();
        body.unread.extend_from_slice(bytes);
        if is_ended {
            body.end = Some(BodyEnd::Whole);
        }
        body.wake_reader();
    }

    /// How many bytes the call has read since the last time.
    pub(super) fn take_read_bytes(&self) -> usize {
        std::mem::take(&mut self.0.lock().read_bytes)
    }

    /// Wakes the current task when the call has read data.
    pub(super) fn wake_on_read(&self, context: &Context<'_>) {
        let mut body = self.0.lock();
        if !body.connection.as_ref().is_some_and(|known| known.will_wake(context.waker())) {
            body.connection = Some(context.waker().clone());
        }
    }
}

impl Drop for BodyWriter {
    fn drop(&mut self) {
        let mut body = self.0.lock();
        body.end.get_or_insert(BodyEnd::Broken);
        body.wake_reader();
    }
}

impl Pieces for BodyReader {
    /// Returns all data that have arrived.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, Status> {
        poll_fn(|context| self.0.lock().poll_piece(context)).await
    }
}

impl Body {
    fn wake_reader(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        if !self.unread.is_empty() {
            let piece = self.unread.split().freeze();
            self.read_bytes += piece.len();
            if let Some(connection) = &self.connection {
                connection.wake_by_ref();
            }
            return Poll::Ready(Ok(Some(piece)));
        }
        match self.end {
            Some(BodyEnd::Whole) => Poll::Ready(Ok(None)),
            Some(BodyEnd::Broken) => {
                Poll::Ready(Err(Status::new(Code::Canceled, "context canceled")))
            }
            None => {
                self.reader = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}
