//! The one budget for the memory that clients hold: requests, unread responses, and watch events.
//!
//! Bytes count once, for as long as they exist: a [`Charge`] goes with them. Below [`LIMIT_BYTES`] nothing
//! else happens. Above it:
//!
//! - A connection gets further responses only as fast as it reads them ([`Holder::has_room`]).
//! - Of the connections that do not read, those that hold the most lose it ([`Holder::must_give_back`]).
//!
//! Finding them takes a few seconds. Meanwhile, large reads of all clients wait at [`CEILING_BYTES`], and
//! while they do, a client that reads slowly counts as one that does not read.

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

const LIMIT_BYTES: usize = 256 << 20;
const CEILING_BYTES: usize = 512 << 20;

/// The unread responses that are allowed even at the ceiling. Otherwise, requests that wait for room for
/// their responses could fill the budget for good.
const RESPONSES_AT_CEILING_BYTES: usize = 32 << 20;

/// The bytes that each connection may add while the budget is exhausted, so that clients that read are
/// served.
const OVERDRAFT_BYTES: usize = 256 << 10;

/// The share of a connection in the queue of Raft, which has 64 MiB by default.
pub(crate) const WRITES_BYTES: usize = 8 << 20;

/// A response of up to this size does not wait at the ceiling.
pub(crate) const SMALL_BYTES: usize = 64 << 10;

/// A client is stalled if it has moved less than [`PROGRESS_BYTES`] in each of two such intervals.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const PROGRESS_BYTES: usize = 16 << 10;
/// The least progress while other clients wait at the ceiling.
const URGENT_PROGRESS_BYTES: usize = 1 << 20;
pub(crate) const STALLED_CHECKS: u8 = 2;

/// The budget of a member.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    used: AtomicUsize,
    /// The part of `used` that responses hold.
    responses: AtomicUsize,
    holders_opened: AtomicU64,
    /// The bytes and the number of each holder for whose client something waited at its last check.
    reports: Mutex<BTreeSet<(usize, u64)>>,
    freed: Notify,
    /// Each call that waits at the ceiling has a clone.
    waiting_at_ceiling: Arc<()>,
}

/// The part of one connection, or of the events that all share.
#[derive(Debug)]
pub(crate) struct Holder {
    budget: Arc<Budget>,
    number: u64,
    response_bytes: AtomicUsize,
    /// The part of them that was added while the budget was exhausted.
    overdraft: AtomicUsize,
    /// Its entry in [`Budget::reports`]; 0: none.
    reported: AtomicUsize,
    checks_in_the_way: AtomicUsize,
    /// The queues of the calls that wait for room.
    pub(crate) waiting_calls: tokio::sync::Mutex<()>,
    pub(crate) waiting_reads: tokio::sync::Mutex<()>,
    /// The places for long requests in JSON. Flow control limits those in gRPC.
    pub(crate) long_json_requests: Arc<Semaphore>,
    /// See [`WRITES_BYTES`].
    pub(crate) writes: Arc<Semaphore>,
}

/// Bytes that count until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    holder: Arc<Holder>,
    bytes: usize,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A request, or an event that watchers share.
    Other,
    Response,
    /// A response that was added while the budget was exhausted.
    Overdraft,
}

/// A buffer with its charge.
#[derive(Debug)]
pub(crate) struct Held {
    bytes: Bytes,
    _charge: Charge,
}

impl Budget {
    pub(crate) fn used_bytes(&self) -> usize {
        self.used.load(SeqCst)
    }

    pub(crate) fn holder(self: &Arc<Self>) -> Arc<Holder> {
        Arc::new(Holder {
            budget: Arc::clone(self),
            number: self.holders_opened.fetch_add(1, SeqCst),
            response_bytes: AtomicUsize::new(0),
            overdraft: AtomicUsize::new(0),
            reported: AtomicUsize::new(0),
            checks_in_the_way: AtomicUsize::new(0),
            waiting_calls: tokio::sync::Mutex::default(),
            waiting_reads: tokio::sync::Mutex::default(),
            long_json_requests: Arc::new(Semaphore::new(4)),
            writes: Arc::new(Semaphore::new(WRITES_BYTES)),
        })
    }
}

impl Holder {
    /// A further holder in this budget.
    pub(crate) fn another(&self) -> Arc<Self> {
        self.budget.holder()
    }

    pub(crate) fn response_bytes(&self) -> usize {
        self.response_bytes.load(SeqCst)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.budget.used.load(SeqCst) > LIMIT_BYTES
    }

    pub(crate) fn is_at_ceiling(&self) -> bool {
        self.budget.used.load(SeqCst) > CEILING_BYTES
    }

    /// Whether a response of this size may be added now.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        !self.is_exhausted()
            || self.overdraft.load(SeqCst) < OVERDRAFT_BYTES
                && (bytes <= SMALL_BYTES
                    || !self.is_at_ceiling()
                    || self.budget.responses.load(SeqCst) <= RESPONSES_AT_CEILING_BYTES)
    }

    pub(crate) async fn wait_for_room(&self, bytes: usize) {
        loop {
            let freed = self.budget.freed.notified();
            if self.has_room(bytes) {
                return;
            }
            let is_at_ceiling = self.has_room(0);
            let _waiting = is_at_ceiling.then(|| Arc::clone(&self.budget.waiting_at_ceiling));
            freed.await;
        }
    }

    /// How much a client must read in each [`CHECK_INTERVAL`] now.
    pub(crate) fn read_bytes_min(&self) -> usize {
        let is_urgent = Arc::strong_count(&self.budget.waiting_at_ceiling) > 1;
        if is_urgent { URGENT_PROGRESS_BYTES } else { PROGRESS_BYTES }
    }

    /// Counts a response until its last clone is dropped.
    pub(crate) fn hold(self: &Arc<Self>, response: Bytes) -> Bytes {
        let kind = if self.is_exhausted() { Kind::Overdraft } else { Kind::Response };
        let charge = self.add(response.len(), kind);
        Bytes::from_owner(Held { bytes: response, _charge: charge })
    }

    /// Counts memory that does not delay the calls of this holder.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.add(bytes, Kind::Other)
    }

    fn add(self: &Arc<Self>, bytes: usize, kind: Kind) -> Charge {
        self.budget.used.fetch_add(bytes, SeqCst);
        if kind != Kind::Other {
            self.budget.responses.fetch_add(bytes, SeqCst);
            self.response_bytes.fetch_add(bytes, SeqCst);
        }
        if kind == Kind::Overdraft {
            self.overdraft.fetch_add(bytes, SeqCst);
        }
        Charge { holder: Arc::clone(self), bytes, kind }
    }

    /// To be called after each [`CHECK_INTERVAL`], with the bytes that wait for the client. Returns whether
    /// what is stalled of them must be dropped.
    pub(crate) fn must_give_back(&self, bytes: usize) -> bool {
        if self.is_in_the_way(bytes) {
            // Meanwhile, the others report what they hold now.
            self.checks_in_the_way.fetch_add(1, SeqCst) >= STALLED_CHECKS.into()
        } else {
            self.checks_in_the_way.store(0, SeqCst);
            false
        }
    }

    /// Whether the budget would be exhausted even without those that hold more, or this holder's own calls wait.
    fn is_in_the_way(&self, bytes: usize) -> bool {
        let before = self.reported.swap(bytes, SeqCst);
        if before == 0 && bytes == 0 {
            return false;
        }
        let mut reports = self.budget.reports.lock();
        reports.remove(&(before, self.number));
        if bytes == 0 {
            return false;
        }
        reports.insert((bytes, self.number));
        let excess = self.budget.used.load(SeqCst).saturating_sub(LIMIT_BYTES);
        let mut larger = reports.range((bytes, self.number + 1)..).rev();
        let rest = larger.try_fold(excess, |rest, (bytes, _)| rest.checked_sub(*bytes));
        rest.is_some_and(|rest| rest > 0) || !self.has_room(0)
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.is_in_the_way(0);
    }
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn keep_with(self, bytes: Bytes) -> Held {
        Held { bytes, _charge: self }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let Holder { budget, response_bytes, overdraft, .. } = &*self.holder;
        // Subtracts this charge, and returns whether the counter has fallen to one of the levels.
        let falls_to = |counter: &AtomicUsize, levels: &[usize]| {
            let before = counter.fetch_sub(self.bytes, SeqCst);
            levels.iter().any(|&level| before > level && before - self.bytes <= level)
        };
        let mut has_made_room = falls_to(&budget.used, &[LIMIT_BYTES, CEILING_BYTES]);
        if self.kind != Kind::Other {
            response_bytes.fetch_sub(self.bytes, SeqCst);
            has_made_room |= falls_to(&budget.responses, &[RESPONSES_AT_CEILING_BYTES]);
        }
        if self.kind == Kind::Overdraft {
            has_made_room |= falls_to(overdraft, &[OVERDRAFT_BYTES - 1]);
        }
        if has_made_room {
            budget.freed.notify_waiters();
        }
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn above_the_limit_a_connection_gets_responses_as_fast_as_it_reads() {
        let budget = Arc::new(Budget::default());
        let [hog, slow, other] = [(); 3].map(|()| budget.holder());
        let response = || Bytes::from(vec![0; OVERDRAFT_BYTES]);
        let _earlier = slow.hold(response());
        let _all = hog.charge(LIMIT_BYTES);
        assert!(slow.has_room(usize::MAX));
        let unread = slow.hold(response());
        assert!(!slow.has_room(0) && other.has_room(usize::MAX));
        tokio::join!(biased; slow.wait_for_room(0), async { drop(unread) });

        let _requests = hog.charge(CEILING_BYTES);
        assert!(other.has_room(usize::MAX), "requests alone do not keep their responses waiting");
        let more = hog.hold(vec![0; RESPONSES_AT_CEILING_BYTES].into());
        assert!(other.has_room(SMALL_BYTES) && !other.has_room(SMALL_BYTES + 1));
        assert_eq!(hog.read_bytes_min(), PROGRESS_BYTES);
        tokio::join!(biased; other.wait_for_room(usize::MAX), async {
            assert_eq!(hog.read_bytes_min(), URGENT_PROGRESS_BYTES);
            drop(more);
        });
        assert_eq!(hog.read_bytes_min(), PROGRESS_BYTES);
    }

    #[test]
    fn only_the_largest_holders_give_back() {
        let budget = Arc::new(Budget::default());
        let holders = [(); 4].map(|()| budget.holder());
        let waiting = [10, 30, 0, 20];
        let check = || [0, 1, 2, 3].map(|n| holders[n].must_give_back(waiting[n]));
        let _all = holders[2].charge(LIMIT_BYTES);
        assert_eq!(check(), [false; 4]);
        let _more = holders[2].charge(30);
        assert_eq!(
            [check(), check(), check()],
            [[false; 4], [false; 4], [false, true, false, false]]
        );
        let _one_more = holders[2].charge(1);
        assert_eq!([check(), check(), check()][2], [false, true, false, true]);
        drop(holders);
        assert_eq!(budget.reports.lock().len(), 0);
    }
}
