//! Reads of many keys. They must not delay other requests, or heartbeats: they run on threads of
//! their own, a few at a time, and the memory for their responses is limited. These threads have a normal
//! priority: consensus would have to wait for one that is suspended while it holds the lock of the store.
//!
//! Pages and whole lists have separate threads and memory, so a page never waits for a large list.

use crate::service::admission::{Admission, Permit};
use crate::service::call::{Call, off_thread};
use crate::status::Status;
use bytes::Bytes;
use driftless_kv::{RangeRequest, Reader};
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

/// A page reads this many keys at most, where each 2 KiB count as one more.
const PAGE_KEYS_MAX: usize = 4096;

/// Responses up to this size are not counted, like those of short reads.
const UNCOUNTED_BYTES_MAX: usize = 256 << 10;

/// The memory for responses that clients have not received yet. A single response may be larger, and each
/// running read uses memory besides.
const PAGES_KIB: usize = 256 << 10;
const LISTS_KIB: usize = 512 << 10;

pub(super) struct LongReads {
    pages: Lane,
    lists: Lane,
}

/// The threads and the memory for the reads of one size.
pub(super) struct Lane {
    threads: Admission,
    memory_kib: Admission,
}

impl LongReads {
    pub(super) fn new() -> Self {
        Self { pages: Lane::new(PAGES_KIB), lists: Lane::new(LISTS_KIB) }
    }

    /// The lane for a call that reads these ranges.
    pub(super) fn lane<'r>(
        &self,
        store: &Reader,
        ranges: impl IntoIterator<Item = &'r RangeRequest>,
    ) -> &Lane {
        if store.reads_at_most(ranges, PAGE_KEYS_MAX) { &self.pages } else { &self.lists }
    }
}

impl Lane {
    fn new(memory_kib: usize) -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        let [threads, memory_kib] =
            [cores / 2, memory_kib].map(|it| Admission::new(it, Duration::ZERO));
        Self { threads, memory_kib }
    }

    /// Runs `read`, which returns a framed response, when it is its turn. If slow clients hold the memory for
    /// that response, it is dropped, and read again when there is enough. Other reads continue meanwhile.
    pub(super) async fn run(
        &self,
        call: Call,
        read: impl Fn() -> Result<Bytes, Status> + Send + Sync + 'static,
    ) -> Result<Bytes, Status> {
        let (read, mut reserved) = (Arc::new(read), None);
        loop {
            let (read, turn) = (Arc::clone(&read), self.threads.enter(1, call).await?);
            // The read continues if the client stops waiting, so it owns its permit.
            let frame = off_thread(move || (read(), turn)).await?.0?;
            if frame.len() <= UNCOUNTED_BYTES_MAX {
                return Ok(frame);
            }
            let kib = frame.len() >> 10;
            if let Some(memory) = reserved.or_else(|| self.memory_kib.try_enter(kib)) {
                return Ok(Bytes::from_owner(LargeFrame { frame, _memory: memory }));
            }
            drop(frame);
            reserved = Some(self.memory_kib.enter(kib, call).await?);
        }
    }
}

/// A response whose memory is counted until it is sent.
struct LargeFrame {
    frame: Bytes,
    _memory: Permit,
}

impl AsRef<[u8]> for LargeFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::admission::tests::call;
    use tokio::sync::mpsc::unbounded_channel;

    #[tokio::test]
    async fn unsent_responses_delay_only_other_large_ones() {
        let lane = Arc::new(Lane::new(1024));
        let (has_read, mut reads) = unbounded_channel();
        let large = move || {
            has_read.send(()).unwrap();
            Ok(Bytes::from(vec![0; 2 << 20]))
        };
        let patient = call(Duration::from_secs(60));
        let first = lane.run(patient, large.clone()).await.unwrap();
        let waiting = Arc::clone(&lane);
        let second = tokio::spawn(async move { waiting.run(patient, large).await });
        for _ in 0..2 {
            reads.recv().await;
        }
        let small = lane.run(patient, || Ok(Bytes::from_static(b"small"))).await;
        assert_eq!(small, Ok(Bytes::from_static(b"small")));
        assert!(!second.is_finished());
        drop(first);
        assert!(second.await.unwrap().is_ok());
    }
}
