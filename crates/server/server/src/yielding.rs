//! Threads that work for clients give up their core while a timer of consensus is due.
//!
//! If all cores are busy, the kernel lets such a thread finish its time slice, which ends at a tick
//! of up to 10 ms. A lower priority would prevent that too, but could suspend a thread that holds the
//! lock of the store.

use crate::backend::Backend;
use std::future::poll_fn;
use std::pin::Pin;

/// Gives up the core if a timer is due. To be called without a lock.
pub(crate) fn yield_to_consensus(backend: &impl Backend) {
    if backend.wake_if_due() {
        std::thread::yield_now();
    }
}

/// Runs `task`, and does the same before each poll.
pub(crate) fn yielding_to_consensus<F: Future>(
    backend: &impl Backend,
    mut task: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        yield_to_consensus(backend);
        task.as_mut().poll(context)
    })
}
