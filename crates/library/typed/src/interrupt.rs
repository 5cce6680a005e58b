//! Ends a read whose result nobody waits for any more.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

#[expect(clippy::disallowed_types, reason = "only queries and metrics use it, never `apply`")]
pub(crate) type Stopwatch = std::time::Instant;

thread_local!(static OF_THREAD: RefCell<Option<Interrupt>> = const { RefCell::new(None) });

/// The signal for one read, with the instant from which it is raised. Its clones share it.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<OnceLock<Stopwatch>>);

impl Interrupt {
    /// Asks the read to end.
    pub fn raise(&self) {
        self.raise_in(Duration::ZERO);
    }

    /// Only the first call has an effect.
    pub(crate) fn raise_in(&self, delay: Duration) {
        self.0.get_or_init(|| Stopwatch::now() + delay);
    }

    /// Whether the read should end.
    pub fn is_raised(&self) -> bool {
        self.raised_for().is_some()
    }

    pub(crate) fn raised_for(&self) -> Option<Duration> {
        self.0.get().and_then(|from| Stopwatch::now().checked_duration_since(*from))
    }

    /// Lets [`is_interrupted`] follow this signal on this thread, until the result is dropped.
    pub(crate) fn attach(&self) -> Attached {
        Attached(OF_THREAD.replace(Some(self.clone())))
    }
}

/// Restores the previous signal of its thread, also after a panic.
pub(crate) struct Attached(Option<Interrupt>);

impl Drop for Attached {
    fn drop(&mut self) {
        OF_THREAD.set(self.0.take());
    }
}

/// Whether the read on this thread should end. It is never true in a command.
pub fn is_interrupted() -> bool {
    OF_THREAD.with_borrow(|interrupt| interrupt.as_ref().is_some_and(Interrupt::is_raised))
}
