//! Whether clients are served: the outcomes of their calls, without their own mistakes.

use crate::grpc::Method;
use crate::status::{Code, Status};
use driftless_diagnosis::Service;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The services that are counted.
pub(crate) const SERVICES: [Service; 3] = [Service::Reads, Service::Writes, Service::Logins];

/// A client that gives up sooner may simply have a short timeout.
const GIVING_UP_MIN: Duration = Duration::from_millis(900);

/// The number of all outcomes of a service, and of its failures.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) all: u64,
    pub(crate) failed: u64,
}

/// The outcomes that the counters of calls miss: only rare events.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    /// By the positions in [`SERVICES`].
    failed: [AtomicU64; SERVICES.len()],
    /// Transactions that only read.
    pub(crate) reading_txns: AtomicU64,
}

impl Outcomes {
    /// Counts a call that has ended with this error, or that its client has cancelled.
    pub(crate) fn add_error(&self, method: Method, status: Option<&Status>, took: Duration) {
        use Method::{Authenticate, DeleteRange, LeaseGrant, LeaseRevoke, Put, Range, Txn};
        let service = match method {
            Range => Service::Reads,
            Put | DeleteRange | Txn | LeaseGrant | LeaseRevoke => Service::Writes,
            Authenticate => Service::Logins,
            _ => return,
        };
        let is_failure = match status {
            None | Some(Status { code: Code::DeadlineExceeded, .. }) => took >= GIVING_UP_MIN,
            Some(status) if *status == Status::WITNESS => false,
            Some(Status { code: Code::Unavailable | Code::DataLoss, .. }) => true,
            Some(status) => [Status::NO_SPACE, Status::TOO_MANY_REQUESTS].contains(status),
        };
        if is_failure {
            self.failed[service as usize].fetch_add(1, Relaxed);
        }
    }

    /// The tallies of [`SERVICES`], given the numbers of all reads, writes and logins.
    pub(super) fn tallies(&self, all: [u64; SERVICES.len()]) -> [Tally; SERVICES.len()] {
        std::array::from_fn(|n| Tally { all: all[n], failed: self.failed[n].load(Relaxed) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_of_clients_are_no_failures() {
        let fails = |status: Option<Status>, ms| {
            let outcomes = Outcomes::default();
            outcomes.add_error(Method::Authenticate, status.as_ref(), Duration::from_millis(ms));
            outcomes.tallies([0; 3])[Service::Logins as usize].failed == 1
        };
        for status in
            [Status::AUTH_FAILED, Status::COMPACTED, Status::REQUEST_TOO_LARGE, Status::STANDBY]
        {
            assert!(!fails(Some(status), 5_000));
        }
        assert!(!fails(None, 10) && !fails(Some(Status::DEADLINE_EXCEEDED), 10));
        assert!(fails(None, 2_000) && fails(Some(Status::TOO_MANY_REQUESTS), 0));
        assert!(fails(Some(Status::TIMED_OUT), 0) && fails(Some(Status::NO_SPACE), 0));
    }
}
