//! Limits how often the lessor proposes commands of one kind.

/// Allows one command per interval on average. Commands that were possible but not needed, or for which
/// the lessor was called too late, can follow each other without a pause, up to a limit.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_field_names, reason = "the names end with their unit")]
pub(super) struct Pace {
    interval_ms: u64,
    /// The time for which missed commands are made up.
    credit_ms: u64,
    next_ms: u64,
}

impl Pace {
    pub(super) fn new(interval_ms: u64, credit_ms: u64) -> Self {
        Self { interval_ms, credit_ms, next_ms: 0 }
    }

    /// When the next command is allowed.
    pub(super) fn next_ms(&self) -> u64 {
        self.next_ms
    }

    /// A command is proposed.
    pub(super) fn advance(&mut self, now_ms: u64) {
        let next_ms = self.next_ms + self.interval_ms;
        let earliest_ms = now_ms.saturating_sub(self.credit_ms);
        self.next_ms = next_ms.clamp(earliest_ms, now_ms + self.interval_ms);
    }

    /// Commands are needed from now on. Those of the time before are not made up.
    pub(super) fn begin(&mut self, now_ms: u64) {
        self.next_ms = self.next_ms.max(now_ms);
    }
}
