//! Limits for the memory that requests to the leader use.

use bytes::Bytes;

/// The approximate memory that a request needs in addition to its payload.
const OVERHEAD_BYTES: usize = 256;

/// The memory that a request needs.
pub(crate) fn memory_of(request: &Bytes) -> usize {
    OVERHEAD_BYTES + request.len()
}

/// The memory in use, and its limit.
#[derive(Debug)]
pub(crate) struct ByteLimit {
    used: usize,
    max: usize,
}

impl ByteLimit {
    pub(crate) fn new(max: usize) -> Self {
        Self { used: 0, max }
    }

    /// Reserves `bytes` for a request. Returns false if this would exceed the limit. A single
    /// request is accepted whatever its size, so that none waits forever.
    pub(crate) fn reserve(&mut self, bytes: usize) -> bool {
        let fits = self.used == 0 || self.used.saturating_add(bytes) <= self.max;
        if fits {
            self.used += bytes;
        }
        fits
    }

    /// Releases `bytes` that were reserved.
    pub(crate) fn release(&mut self, bytes: usize) {
        self.used -= bytes;
    }
}
