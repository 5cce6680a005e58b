//! Reads of many keys. They must not delay other requests, or heartbeats: they run on threads of
//! their own, a few at a time, and the memory for their responses is limited. These threads have a normal
//! priority: consensus would have to wait for one that is suspended while it holds the lock of the store.

use crate::service::admission::{Admission, ConnectionId, until};
use crate::service::call::Call;
use crate::status::Status;
use bytes::Bytes;
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Responses up to this size are not counted, like those of short reads.
const UNCOUNTED_BYTES_MAX: usize = 256 << 10;

/// The memory for responses that clients have not received yet. A single response may be larger, and each
/// running read uses memory besides.
const MEMORY_KIB: usize = 768 << 10;

pub(super) struct LongReads {
    threads: Admission,
    memory_kib: Arc<Semaphore>,
}

impl LongReads {
    pub(super) fn new() -> Self {
        let half = (available_parallelism().map_or(1, NonZero::get) / 2).max(1);
        let memory_kib = Arc::new(Semaphore::new(MEMORY_KIB));
        Self { threads: Admission::new(2 * half, half), memory_kib }
    }

    /// Runs `read`, which returns a framed response, when it is its turn. If slow clients hold the memory for
    /// that response, it is dropped, and read again when there is enough. Other reads continue meanwhile.
    pub(super) async fn run(
        &self,
        connection: ConnectionId,
        call: Call,
        read: impl Fn() -> Result<Bytes, Status> + Send + Sync + 'static,
    ) -> Result<Bytes, Status> {
        let (read, mut reserved) = (Arc::new(read), None);
        loop {
            let read = Arc::clone(&read);
            let frame =
                self.threads.run(connection, call.client_deadline, move || read()).await??;
            if frame.len() <= UNCOUNTED_BYTES_MAX {
                return Ok(frame);
            }
            let kib = (frame.len() >> 10).min(MEMORY_KIB) as u32;
            let memory = || Arc::clone(&self.memory_kib);
            if let Some(memory) = reserved.or_else(|| memory().try_acquire_many_owned(kib).ok()) {
                return Ok(Bytes::from_owner(LargeFrame { frame, _memory: memory }));
            }
            drop(frame);
            reserved = until(call.client_deadline, memory().acquire_many_owned(kib)).await?.ok();
        }
    }
}

/// A response whose memory is counted until it is sent.
struct LargeFrame {
    frame: Bytes,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for LargeFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::CallMetadata;
    use crate::service::limits::Limits;
    use tokio::sync::mpsc::unbounded_channel;

    #[tokio::test]
    async fn unsent_responses_delay_only_other_large_ones() {
        let memory_kib = Arc::new(Semaphore::new(2 << 10));
        let lane = Arc::new(LongReads { memory_kib, ..LongReads::new() });
        let connection = ConnectionId::unique();
        let (has_read, mut reads) = unbounded_channel();
        let large = move || {
            has_read.send(()).unwrap();
            Ok(Bytes::from(vec![0; 2 << 20]))
        };
        let patient = Call::new(&CallMetadata::default(), &Limits::default());
        let first = lane.run(connection, patient, large.clone()).await.unwrap();
        let waiting = Arc::clone(&lane);
        let second = tokio::spawn(async move { waiting.run(connection, patient, large).await });
        for _ in 0..2 {
            reads.recv().await;
        }
        let small = lane.run(connection, patient, || Ok(Bytes::from_static(b"small"))).await;
        assert_eq!(small, Ok(Bytes::from_static(b"small")));
        assert!(!second.is_finished());
        drop(first);
        assert!(second.await.unwrap().is_ok());
    }
}
