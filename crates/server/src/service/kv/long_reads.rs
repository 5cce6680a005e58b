//! Reads of many keys. They must not delay other requests, or heartbeats: they run on threads of
//! their own, a few at a time, and the memory for their responses is limited. These threads have a normal
//! priority: consensus would have to wait for one that is suspended while it holds the lock of the store.

use crate::metrics::{Phase, Waiting};
use crate::service::call::{Call, off_thread};
use crate::status::Status;
use bytes::Bytes;
use driftless::RequestError;
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// The memory for large responses that clients have not received yet. A single response may be
/// larger, and each running read uses memory besides.
const RESPONSES_KIB: usize = 512 << 10;

/// How long a read waits for its turn if the client has set no deadline.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct LongReads {
    running: Arc<Semaphore>,
    responses_kib: Arc<Semaphore>,
}

impl LongReads {
    pub(super) fn new() -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        Self {
            running: Arc::new(Semaphore::new((cores / 2).max(1))),
            responses_kib: Arc::new(Semaphore::new(RESPONSES_KIB)),
        }
    }

    /// Runs `read`, which returns a framed response, when it is its turn.
    pub(super) async fn run(
        &self,
        call: Call,
        read: impl FnOnce() -> Result<Bytes, Status> + Send + 'static,
    ) -> Result<Bytes, Status> {
        let late = |_| call.refusal(RequestError::TimedOut);
        let deadline = call.client_deadline.unwrap_or_else(|| Instant::now() + QUEUE_TIMEOUT);
        let turn = Arc::clone(&self.running).acquire_owned();
        let waiting = Waiting::begin(Phase::Queue);
        let turn = timeout_at(deadline, turn).await.map_err(late)?;
        drop(waiting);
        // The read continues if the client stops waiting, so it owns its permit.
        let (frame, _turn) = off_thread(move || (read(), turn)).await?;
        let frame = frame?;
        let kib = u32::try_from(frame.len() >> 10).unwrap_or(u32::MAX).min(RESPONSES_KIB as u32);
        let memory = Arc::clone(&self.responses_kib).acquire_many_owned(kib);
        let _waiting = Waiting::begin(Phase::Queue);
        let memory = timeout_at(deadline, memory).await.map_err(late)?;
        let memory = memory.map_err(|_| Status::STOPPED)?;
        Ok(Bytes::from_owner(LargeFrame { frame, _memory: memory }))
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
    use std::time::Duration;

    fn call(timeout: Duration) -> Call {
        let metadata = CallMetadata { timeout: Some(timeout), ..CallMetadata::default() };
        Call::new(&metadata, &Limits::default())
    }

    #[tokio::test]
    async fn unsent_responses_block_further_large_reads() {
        let reads = LongReads::new();
        let large = || Ok(Bytes::from(vec![0; RESPONSES_KIB << 10]));
        let patient = call(Duration::from_secs(60));
        let first = reads.run(patient, large).await.unwrap();
        let refused = reads.run(call(Duration::from_millis(50)), large).await;
        assert_eq!(refused, Err(Status::DEADLINE_EXCEEDED));
        // Small ones still have space, and the turn was returned.
        let small = reads.run(patient, || Ok(Bytes::from_static(b"small"))).await;
        assert_eq!(small, Ok(Bytes::from_static(b"small")));
        drop(first);
        assert!(reads.run(patient, large).await.is_ok());
    }
}
