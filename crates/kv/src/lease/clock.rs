//! The estimate of the lease clock between two log entries.

/// The lease clock, as a member estimates it: the last replicated value, and the time that has
/// passed on the member's own clock since it was applied. While a member is down, its estimate
/// does not advance.
///
/// A new leader of release 0.1.3 or earlier begins with this estimate. That ends no lease before its
/// TTL has passed, but it counts an outage as time. So the server now begins with the replicated value.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaseClock {
    replicated_ms: u64,
    /// The member's own time when it applied that value.
    applied_at_ms: u64,
}

impl LeaseClock {
    /// The replicated value after a batch of commands, at the member's time `now_ms`.
    pub fn observe(&mut self, replicated_ms: u64, now_ms: u64) {
        if self.replicated_ms != replicated_ms {
            *self = Self { replicated_ms, applied_at_ms: now_ms };
        }
    }

    /// The estimate at the member's time `now_ms`.
    pub fn at(&self, now_ms: u64) -> u64 {
        self.replicated_ms.saturating_add(now_ms.saturating_sub(self.applied_at_ms))
    }
}
