//! Flow-control windows for large requests.
//!
//! Every stream begins with a small window. A larger request gets the rest of its window in one
//! piece, when the budget of the connection allows it: the first request always, later ones in
//! their order. So every request is received in the end and their memory is limited. Flow control
//! (RFC 9113 section 5.2) delays the senders.

use crate::streams::StreamKey;
use std::collections::VecDeque;

/// The limit for all large requests of a connection, unless a single one is larger.
const BUDGET_BYTES: usize = 64 << 20;

/// Decides when each large request gets its window.
#[derive(Debug, Default)]
pub struct WindowBudget {
    granted: usize,
    waiting: VecDeque<(StreamKey, usize)>,
}

impl WindowBudget {
    /// A request needs a window that is larger by `bytes`.
    pub fn request(&mut self, key: StreamKey, bytes: usize) {
        self.waiting.push_back((key, bytes));
    }

    /// The next stream whose window is to be enlarged, and by how much. Call this until it returns
    /// `None`, after each [`Self::request`] and [`Self::release`].
    pub fn grant_next(&mut self) -> Option<(StreamKey, usize)> {
        let &(key, bytes) = self.waiting.front()?;
        if self.granted > 0 && self.granted.saturating_add(bytes) > BUDGET_BYTES {
            return None;
        }
        self.waiting.pop_front();
        self.granted = self.granted.saturating_add(bytes);
        Some((key, bytes))
    }

    /// Whether no request has a larger window now.
    pub fn is_unused(&self) -> bool {
        self.granted == 0
    }

    /// A request that was granted `bytes` has ended.
    pub fn release(&mut self, bytes: usize) {
        self.granted = self.granted.saturating_sub(bytes);
    }

    /// A request that may still wait has ended.
    pub fn cancel(&mut self, key: StreamKey) {
        self.waiting.retain(|(waiting, _)| *waiting != key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_requests_wait_for_the_budget_and_a_single_one_may_exceed_it() {
        let mut budget = WindowBudget::default();
        let (half, more) = (BUDGET_BYTES / 2, 3 * BUDGET_BYTES);
        for (key, bytes) in [(1, half), (2, half), (3, more), (4, 1), (5, 1)] {
            budget.request(key, bytes);
        }
        assert_eq!(budget.grant_next(), Some((1, half)));
        assert_eq!(budget.grant_next(), Some((2, half)));
        assert_eq!(budget.grant_next(), None);
        budget.release(half);
        assert_eq!(budget.grant_next(), None, "the next request needs all of the budget");
        budget.release(half);
        assert_eq!(budget.grant_next(), Some((3, more)));
        assert_eq!(budget.grant_next(), None);
        budget.cancel(4);
        budget.release(more);
        assert_eq!(budget.grant_next(), Some((5, 1)));
        assert_eq!(budget.grant_next(), None);
    }
}
