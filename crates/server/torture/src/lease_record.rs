//! The results of the clients with leases.

use crate::error::Error;
use std::time::Duration;
use tokio::time::Instant;

/// The results of all clients with leases.
#[derive(Default)]
pub(crate) struct LeaseRecord {
    pub(crate) renewals: u64,
    expired: u64,
    /// How long after its last renewal and its TTL the latest key disappeared.
    latest: Duration,
    early: Option<String>,
}

impl LeaseRecord {
    /// At `seen_at`, a client learned that the key of its lease had disappeared. The lease was
    /// granted until `held_until` or longer.
    pub(crate) fn ended(&mut self, lease: i64, held_until: Instant, seen_at: Instant) {
        let early = held_until.saturating_duration_since(seen_at);
        if early.is_zero() {
            self.expired += 1;
            self.latest = self.latest.max(seen_at - held_until);
        } else {
            self.early.get_or_insert(format!(
                "lease {lease:x} ended {} ms before its TTL had passed",
                early.as_millis()
            ));
        }
    }

    /// Fails if a lease ended too early.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.early.as_ref().map_or(Ok(()), |early| Err(Error::check(early)))
    }

    pub(crate) fn summary(&self) -> String {
        let Self { renewals, expired, latest, .. } = self;
        format!(
            "{renewals} renewals of leases; {expired} leases expired, none early, the latest after \
             {:.1} s more, including faults",
            latest.as_secs_f64()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::LeaseRecord;
    use std::time::Duration;
    use tokio::time::Instant;

    #[test]
    fn a_lease_that_ends_early_is_detected() {
        let held_until = Instant::now() + Duration::from_secs(5);
        let mut record = LeaseRecord::default();
        record.ended(1, held_until, held_until);
        record.ended(2, held_until, held_until + Duration::from_secs(1));
        assert!(record.check().is_ok());
        assert_eq!((record.expired, record.latest), (2, Duration::from_secs(1)));
        record.ended(3, held_until, held_until - Duration::from_millis(20));
        assert!(record.check().is_err());
    }
}
