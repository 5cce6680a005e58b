//! Calls between a connection and the services.

use super::body::{BodyReader, BodyWriter, Pieces as _, request_body};
use crate::backend::Backend;
use crate::grpc::{AuthToken, Method, PREFIX_BYTES};
use crate::metrics::{CallTimer, StreamMeter};
use crate::service::budget::{Budget, Kind};
use crate::service::{Call, Reply, Requests, Services, off_thread};
use crate::status::{Code, Status};
use crate::yielding::yielding_to_consensus;
use bytes::{Bytes, BytesMut};
use driftless_http2::grpc::{Encoding, MessageBuffer, MessageFormat, compress_frame};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use tokio::sync::{mpsc, oneshot};

/// How many framed messages of a stream may wait for a slow client.
const STREAM_QUEUE: usize = 4;

/// Larger messages are converted on another thread, so that the connections of this one do not wait.
pub(super) const LONG_BYTES: usize = 64 << 10;

/// Executes a unary call.
pub(super) async fn unary<B: Backend>(
    services: &Services<B>,
    method: Method,
    message: Bytes,
    call: Call,
    token: Option<AuthToken>,
    timer: &mut CallTimer,
) -> Result<Reply, Status> {
    timer.received(&message);
    let mut end = EndTimer { services, timer, code: Code::Canceled };
    let mut answer = pin!(services.reply(method, message, call, token));
    let answer = poll_fn(|context| end.timer.around_poll(|| answer.as_mut().poll(context))).await;
    match &answer {
        Ok(reply) => end.timer.sent(reply.bytes()),
        Err(status) => end.timer.count_error(Some(status)),
    }
    end.code = answer.as_ref().map_or_else(|status| status.code, |_| Code::Ok);
    answer
}

/// The kind whose shortage ends a stalled streaming call. Renewals and health checks hold little.
pub(super) fn droppable_for(method: Method) -> Option<Kind> {
    use Method::{Observe, RangeStream, Snapshot, Watch};
    matches!(method, Watch | Observe | RangeStream | Snapshot).then_some(Kind::Stream)
}

/// Ends the timer of a call, also if the client cancels the call.
struct EndTimer<'a, B: Backend> {
    services: &'a Services<B>,
    timer: &'a mut CallTimer,
    code: Code,
}

impl<B: Backend> Drop for EndTimer<'_, B> {
    fn drop(&mut self) {
        if self.code == Code::Canceled {
            self.timer.count_error(None);
        }
        self.services.end_timer(self.timer, self.code);
    }
}

/// Compresses the response of a unary call. The original stays until that is sent, and counts for both.
pub(super) async fn compress(frame: Bytes) -> Result<Bytes, Status> {
    let is_long = frame.len() > LONG_BYTES;
    let compress = move || keeping(compress_frame(frame.clone()), frame);
    if is_long { off_thread(compress).await } else { Ok(compress()) }
}

/// Returns a buffer with these bytes that owns `kept`, until the last clone of the buffer is dropped.
pub(super) fn keeping(bytes: Bytes, kept: impl Send + 'static) -> Bytes {
    struct Both<T>(Bytes, T);
    impl<T> AsRef<[u8]> for Both<T> {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }
    Bytes::from_owner(Both(bytes, kept))
}

/// The messages in a buffer, each in its frame. Responses of a stream that are ready at the same time
/// share a buffer.
pub(super) fn split_frames(mut buffer: Bytes) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || {
        let &[_, length @ ..] = buffer.first_chunk::<PREFIX_BYTES>()?;
        let end = PREFIX_BYTES.saturating_add(u32::from_be_bytes(length) as usize);
        Some(buffer.split_to(end.min(buffer.len())))
    })
}

/// Compresses each message in a buffer.
fn compress_each(buffer: Bytes) -> Bytes {
    let mut compressed = BytesMut::new();
    for frame in split_frames(buffer) {
        compressed.extend_from_slice(&compress_frame(frame));
    }
    compressed.freeze()
}

/// The connection's side of a streaming call. The call is a task of its own, which is cancelled when
/// this is dropped.
pub(super) struct StreamCall {
    requests: BodyWriter,
    frames: mpsc::Receiver<Bytes>,
    ended: oneshot::Receiver<Status>,
    /// How the messages of the response are compressed.
    encoding: Encoding,
    meter: Arc<StreamMeter>,
    /// Counts the responses, unless the service does.
    budget: Option<Arc<Budget>>,
    /// The bytes of the current message that have not been passed on.
    missing_bytes: usize,
    /// The bytes of the request that have not become messages.
    unprocessed: Arc<AtomicUsize>,
}

/// The next part of the response of a streaming call.
pub(super) enum StreamPart {
    /// Framed messages. The first and the last one may be incomplete.
    Frames(Bytes),
    /// The end of the response.
    End(Status),
    /// A read has ended within a message. Clients would report a status there as a damaged message.
    Broken,
}

impl StreamCall {
    /// Starts the call. As in etcd, the messages of the response are compressed like those of the
    /// request.
    pub(super) fn start<B: Backend>(
        services: Services<B>,
        method: Method,
        call: Call,
        token: Option<AuthToken>,
        format: MessageFormat,
    ) -> Self {
        let (responses, frames) = mpsc::channel(STREAM_QUEUE);
        let (mut end, ended) = oneshot::channel();
        let (writer, body) = request_body();
        let encoding = format.encoding();
        let mut timer = services.begin_timer(std::time::Instant::now(), method, token.as_ref());
        let meter = timer.stream_meter();
        let unprocessed = Arc::new(AtomicUsize::new(0));
        let requests = FramedRequests {
            body,
            buffer: MessageBuffer::new(format),
            meter: Arc::clone(&meter),
            unprocessed: Arc::clone(&unprocessed),
        };
        let is_counted = matches!(method, Method::Watch | Method::RangeStream | Method::Snapshot)
            && encoding != Encoding::Gzip;
        let budget = (!is_counted).then(|| Arc::clone(services.budget()));
        let services = if is_counted { services.accepting_pieces() } else { services };
        tokio::spawn(async move {
            let stream = pin!(services.stream(method, requests, responses, call, token));
            let status = tokio::select! {
                biased;
                result = yielding_to_consensus(services.backend(), stream) => {
                    result.err().unwrap_or(Status::new(Code::Ok, ""))
                }
                // The call may wait for a leader, and its memory counts only while its stream is open.
                () = end.closed() => return,
            };
            services.end_timer(&mut timer, status.code);
            let _ = end.send(status);
        });
        Self {
            requests: writer,
            frames,
            ended,
            encoding,
            meter,
            budget,
            missing_bytes: 0,
            unprocessed,
        }
    }

    /// Adds data from the client.
    pub(super) fn push(&mut self, bytes: &[u8], is_ended: bool) {
        self.unprocessed.fetch_add(bytes.len(), Relaxed);
        self.requests.push(bytes, is_ended);
    }

    pub(super) fn unprocessed_bytes(&self) -> usize {
        self.unprocessed.load(Relaxed)
    }

    /// The bytes of messages in the next part of the response. A prefix is never split.
    fn message_bytes(&mut self, frames: &[u8]) -> usize {
        let (mut at, mut bytes) = (self.missing_bytes, frames.len());
        while let Some(&[_, length @ ..]) =
            frames.get(at..).and_then(<[u8]>::first_chunk::<PREFIX_BYTES>)
        {
            at += PREFIX_BYTES + u32::from_be_bytes(length) as usize;
            bytes -= PREFIX_BYTES;
        }
        self.missing_bytes = at.saturating_sub(frames.len());
        bytes
    }

    /// How many bytes the call has read since the last time.
    pub(super) fn take_read_bytes(&mut self) -> usize {
        self.requests.take_read_bytes()
    }

    /// The next part of the response. Also wakes the task when the call has read data.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<StreamPart> {
        self.requests.wake_on_read(context);
        if let Some(frames) = std::task::ready!(self.frames.poll_recv(context)) {
            let bytes = self.message_bytes(&frames);
            let messages = (frames.len() - bytes) / PREFIX_BYTES;
            self.meter.sent_piece(messages as u64, bytes as u64);
            let is_compressed = self.encoding == Encoding::Gzip;
            let frames = if is_compressed { compress_each(frames) } else { frames };
            return Poll::Ready(StreamPart::Frames(match &self.budget {
                Some(budget) => budget.hold(Kind::Stream, frames),
                None => frames,
            }));
        }
        let ended = std::task::ready!(Pin::new(&mut self.ended).poll(context));
        if self.missing_bytes > 0 {
            return Poll::Ready(StreamPart::Broken);
        }
        let unknown = Status::new(Code::Unknown, "the call ended without a status");
        Poll::Ready(StreamPart::End(ended.unwrap_or(unknown)))
    }
}

/// The messages in the body of a streaming call.
struct FramedRequests {
    body: BodyReader,
    buffer: MessageBuffer,
    unprocessed: Arc<AtomicUsize>,
    meter: Arc<StreamMeter>,
}

impl Requests for FramedRequests {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.buffer.next_message()? {
                self.meter.received(&message);
                // A compressed message had fewer bytes.
                let processed =
                    |bytes: usize| Some(bytes.saturating_sub(PREFIX_BYTES + message.len()));
                let _ = self.unprocessed.try_update(Relaxed, Relaxed, processed);
                return Ok(Some(message));
            }
            match self.body.next_piece().await? {
                Some(piece) => self.buffer.push(piece),
                None if self.buffer.is_mid_message() => {
                    return Err(Status::new(Code::Internal, "the stream ended within a message"));
                }
                None => return Ok(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_http2::grpc::put_prefix;

    fn frame(message: &[u8]) -> Bytes {
        let mut frame = BytesMut::new();
        put_prefix(&mut frame, message.len());
        frame.extend_from_slice(message);
        frame.freeze()
    }

    #[test]
    fn messages_that_share_a_buffer_are_compressed_separately() {
        let messages = [vec![b'a'; 10_000], b"short".to_vec(), Vec::new(), vec![b'b'; 10_000]];
        let buffer: Vec<u8> = messages.iter().flat_map(|message| frame(message)).collect();
        let compressed = compress_each(buffer.into());
        assert!(compressed.len() < 1_000, "{} bytes", compressed.len());
        let mut received = MessageBuffer::new(MessageFormat::new(Encoding::Gzip, 10_000));
        received.push(compressed);
        for message in messages {
            assert_eq!(received.next_message(), Ok(Some(message.into())));
        }
        assert_eq!(received.next_message(), Ok(None));
    }

    #[tokio::test]
    async fn a_response_exists_until_its_compressed_form_is_sent() {
        let owner = Arc::new(frame(&vec![b'a'; 2 * LONG_BYTES]));
        let response = Bytes::from_owner(SharedFrame(Arc::clone(&owner)));
        let compressed = compress(response).await.unwrap();
        assert!(compressed.len() < LONG_BYTES && Arc::strong_count(&owner) == 2);
        drop(compressed);
        assert_eq!(Arc::strong_count(&owner), 1);
    }

    struct SharedFrame(Arc<Bytes>);

    impl AsRef<[u8]> for SharedFrame {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }
}
