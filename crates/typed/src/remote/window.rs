//! How many requests may be unanswered on one connection.
//!
//! The size of a reply is known only after its command was applied, and it must be delivered then. So the
//! window begins small, and expects replies to be as large as the recent ones.

const REQUESTS_AT_FIRST: usize = 64;
const REQUESTS_MAX: usize = 4_096;
/// The most bytes of unanswered requests and of their expected results.
const BYTES_MAX: usize = 16 << 20;

/// The unanswered requests of a connection.
#[derive(Debug, Default)]
pub(super) struct Window {
    requests: usize,
    request_bytes: usize,
    results: usize,
    expected_result_bytes: usize,
}

impl Window {
    /// Whether one more request fits, besides `other_bytes`.
    pub(super) fn has_room(&self, other_bytes: usize) -> bool {
        let expected = self.requests.saturating_mul(self.expected_result_bytes);
        self.requests < REQUESTS_MAX.min(REQUESTS_AT_FIRST.saturating_add(self.results))
            && expected.saturating_add(self.request_bytes + other_bytes) < BYTES_MAX
    }

    pub(super) fn add(&mut self, request_bytes: usize) {
        self.requests += 1;
        self.request_bytes += request_bytes;
    }

    pub(super) fn remove(&mut self, request_bytes: usize, result_bytes: usize) {
        self.requests -= 1;
        self.request_bytes -= request_bytes;
        self.results = self.results.saturating_add(1);
        let fading = self.expected_result_bytes - self.expected_result_bytes / 64;
        self.expected_result_bytes = fading.max(result_bytes);
    }
}
