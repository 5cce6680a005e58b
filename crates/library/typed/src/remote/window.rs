//! How many requests may be unanswered on one connection.
//!
//! The size of a reply is known only after its command was applied, and it must be delivered then. So the
//! window begins small, grows only as far as it is used, and expects replies to be as large as the recent ones.

const REQUESTS_AT_FIRST: usize = 64;
const REQUESTS_MAX: usize = 1_024;
/// The most bytes of unanswered requests and of their expected results.
const BYTES_MAX: usize = 16 << 20;

/// The unanswered requests of a connection.
#[derive(Debug, Default)]
pub(super) struct Window {
    requests: usize,
    request_bytes: usize,
    /// The most requests since there was none.
    peak: usize,
    growth: usize,
    pub(super) expected_result_bytes: usize,
}

impl Window {
    /// Whether one more request fits, besides `other_bytes`.
    pub(super) fn has_room(&self, other_bytes: usize) -> bool {
        let expected = self.requests.saturating_mul(self.expected_result_bytes);
        self.requests < REQUESTS_MAX.min(REQUESTS_AT_FIRST + self.growth)
            && expected.saturating_add(self.request_bytes + other_bytes) < BYTES_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests == 0
    }

    pub(super) fn add(&mut self, request_bytes: usize) {
        self.peak = if self.requests == 0 { 1 } else { self.peak.max(self.requests + 1) };
        self.requests += 1;
        self.request_bytes += request_bytes;
    }

    pub(super) fn remove(&mut self, request_bytes: usize, result_bytes: usize) {
        self.requests -= 1;
        self.request_bytes -= request_bytes;
        self.growth = (self.growth + 1).min(2 * self.peak);
        let fading = self.expected_result_bytes - self.expected_result_bytes / 64;
        self.expected_result_bytes = fading.max(result_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills the window, and answers all requests. Returns their number.
    fn round(window: &mut Window, calls: usize, result_bytes: usize) -> usize {
        while window.requests < calls && window.has_room(0) {
            window.add(10);
        }
        let requests = window.requests;
        (0..requests).for_each(|_| window.remove(10, result_bytes));
        requests
    }

    #[test]
    fn only_bursts_of_small_results_open_the_window() {
        let window = &mut Window::default();
        assert_eq!([(); 6].map(|()| round(window, 5_000, 1)), [64, 128, 256, 512, 1_024, 1_024]);
        assert!((0..5_000).all(|_| round(window, 1, 1) == 1));
        assert_eq!([(); 2].map(|()| round(window, 5_000, 1 << 20)), [66, 16]);
    }
}
