//! The budget for the memory that clients hold: requests, unread responses, and watch events.
//!
//! Bytes count once, for as long as they exist: a [`Charge`] goes with them. Each [`Kind`] is restrained only
//! for its own memory, so unread lists delay no write, and large responses delay no small one.

use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::{Mutex, Notify, Semaphore};

/// The limit for requests, and also that for all responses together.
const LIMIT_BYTES: usize = 256 << 20;

/// The memory that each kind of response may hold while all responses exceed their limit.
const SHARE_BYTES: usize = 32 << 20;

/// The most that one response counts in this share. So no single client uses it up.
pub(crate) const SHARE_OF_ONE_BYTES: usize = SHARE_BYTES / 4;

/// A response of up to this size does not count, and never waits.
pub(crate) const UNCOUNTED_BYTES: usize = 16 << 10;

/// The largest responses of [`Size::Small`] and [`Size::Medium`].
pub(crate) const SMALL_BYTES: usize = 256 << 10;
pub(crate) const MEDIUM_BYTES: usize = 4 << 20;

/// The share of a connection in the queue of Raft, which has 64 MiB by default.
pub(crate) const WRITES_BYTES: usize = 8 << 20;

/// How often a connection looks for requests and responses that do not move.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A request or a response is stalled if no byte of it has moved at this many checks in a row.
pub(crate) const STALLED_CHECKS: u8 = 10;

/// The use of memory. Each variant describes the rule that applies while it [is full](Budget::is_full).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Each connection sends one large request at a time, and stalled requests are refused.
    Request,
    /// Watch events and the parts of ranges. Each call keeps fewer or smaller ones, and only a large revision
    /// waits. Stalled streaming calls are ended.
    Stream,
    /// The whole response of a call that has changed nothing. Further ones wait, and stalled ones are
    /// dropped for them.
    Read(Size),
    /// The response of an executed write. Further writes wait before they are proposed.
    Write(Size),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Size {
    Small,
    Medium,
    Large,
}

const KINDS: usize = 8;

/// The budget of a member.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    response_bytes: AtomicUsize,
    /// The bytes of the requests, and the used share of each other kind.
    by_kind: [AtomicUsize; KINDS],
    queues: Queues,
    freed: Notify,
}

/// The calls that wait for room, in the order of their arrival.
type Queues = [Mutex<()>; KINDS];

/// The access of one connection to the budget.
#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) budget: Arc<Budget>,
    /// Only the first call of each of these is in the budget's queue, so connections take turns.
    queues: Queues,
    /// The place of the only long JSON request that may grow while there are too many requests.
    pub(crate) long_json_request: Arc<Semaphore>,
    /// See [`WRITES_BYTES`].
    pub(crate) writes: Arc<Semaphore>,
}

/// Bytes that count until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    budget: Arc<Budget>,
    kind: Kind,
    bytes: usize,
}

/// A buffer with its charge.
#[derive(Debug)]
pub(crate) struct Held {
    bytes: Bytes,
    _charge: Charge,
}

impl Kind {
    fn number(self) -> usize {
        match self {
            Self::Request => 0,
            Self::Stream => 1,
            Self::Read(size) => 2 + size as usize,
            Self::Write(size) => 5 + size as usize,
        }
    }
}

impl Size {
    pub(crate) fn of(bytes: usize) -> Self {
        match bytes {
            _ if bytes <= SMALL_BYTES => Self::Small,
            _ if bytes <= MEDIUM_BYTES => Self::Medium,
            _ => Self::Large,
        }
    }
}

impl Budget {
    pub(crate) fn used_bytes(&self) -> usize {
        self.response_bytes.load(SeqCst) + self.counted(Kind::Request)
    }

    fn counted(&self, kind: Kind) -> usize {
        self.by_kind[kind.number()].load(SeqCst)
    }

    pub(crate) fn is_full(&self, kind: Kind) -> bool {
        match kind {
            Kind::Request => self.counted(kind) > LIMIT_BYTES,
            _ => {
                self.response_bytes.load(SeqCst) > LIMIT_BYTES && self.counted(kind) >= SHARE_BYTES
            }
        }
    }

    /// Whether the stalled responses of this kind must be ended. Ending a read gains nothing while no call waits.
    pub(crate) fn is_needed(&self, kind: Kind) -> bool {
        let is_awaited = || self.queues.iter().any(|queue| queue.try_lock().is_err());
        self.is_full(kind) && (kind == Kind::Stream || is_awaited())
    }

    /// Whether responses hold less than a quarter of their limit.
    pub(crate) fn is_nearly_empty(&self) -> bool {
        self.response_bytes.load(SeqCst) < LIMIT_BYTES / 4
    }

    /// Whether requests hold twice their limit. Flow control cannot delay the beginning of a request.
    pub(crate) fn has_too_many_requests(&self) -> bool {
        self.counted(Kind::Request) > 2 * LIMIT_BYTES
    }

    pub(crate) fn charge(self: &Arc<Self>, kind: Kind, bytes: usize) -> Charge {
        let charge = Charge { budget: Arc::clone(self), kind, bytes };
        self.by_kind[kind.number()].fetch_add(charge.counted(), SeqCst);
        if kind != Kind::Request {
            self.response_bytes.fetch_add(bytes, SeqCst);
        }
        charge
    }

    /// Counts a response until its last clone is dropped.
    pub(crate) fn hold(self: &Arc<Self>, kind: Kind, response: Bytes) -> Bytes {
        if response.len() <= UNCOUNTED_BYTES {
            return response;
        }
        Bytes::from_owner(self.charge(kind, response.len()).keep_with(response))
    }
}

impl Holder {
    pub(crate) fn new(budget: Arc<Budget>) -> Self {
        Self {
            budget,
            queues: Queues::default(),
            long_json_request: Arc::new(Semaphore::new(1)),
            writes: Arc::new(Semaphore::new(WRITES_BYTES)),
        }
    }

    /// Waits until this kind has room, and takes `bytes` of it for a response that is still to be built.
    pub(crate) async fn reserve(&self, kind: Kind, bytes: usize) -> Charge {
        let _first_of_connection = self.queues[kind.number()].lock().await;
        let _first_of_all = self.budget.queues[kind.number()].lock().await;
        loop {
            let freed = self.budget.freed.notified();
            if !self.budget.is_full(kind) {
                return self.budget.charge(kind, bytes);
            }
            freed.await;
        }
    }
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn keep_with(self, bytes: Bytes) -> Held {
        Held { bytes, _charge: self }
    }

    fn counted(&self) -> usize {
        if self.kind == Kind::Request { self.bytes } else { self.bytes.min(SHARE_OF_ONE_BYTES) }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let Budget { response_bytes, by_kind, freed, .. } = &*self.budget;
        let of_kind = by_kind[self.kind.number()].fetch_sub(self.counted(), SeqCst);
        if self.kind == Kind::Request {
            return;
        }
        let of_all = response_bytes.fetch_sub(self.bytes, SeqCst);
        if of_all > LIMIT_BYTES && of_all - self.bytes <= LIMIT_BYTES
            || of_kind >= SHARE_BYTES && of_kind - self.counted() < SHARE_BYTES
        {
            freed.notify_waiters();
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

    const LISTS: Kind = Kind::Read(Size::Large);

    #[test]
    fn no_single_response_and_no_other_kind_makes_a_kind_full() {
        let budget = Arc::new(Budget::default());
        let sizes = [Size::Small, Size::Medium, Size::Large];
        let kinds =
            [&[Kind::Request, Kind::Stream][..], &sizes.map(Kind::Read), &sizes.map(Kind::Write)];
        let kinds = kinds.concat();
        let full =
            || kinds.iter().copied().filter(|kind| budget.is_full(*kind)).collect::<Vec<_>>();
        for &kind in &kinds[1..] {
            let _three = [(); 3].map(|()| budget.charge(kind, 10 * LIMIT_BYTES));
            assert_eq!(full(), []);
            let _fourth = budget.charge(kind, SHARE_OF_ONE_BYTES);
            assert_eq!(full(), [kind]);
        }
        let _requests = budget.charge(Kind::Request, LIMIT_BYTES + 1);
        let _lists = [(); 8].map(|()| budget.charge(LISTS, LIMIT_BYTES / 8));
        assert_eq!(full(), [Kind::Request]);
    }

    #[tokio::test]
    async fn a_response_waits_for_its_own_kind_or_for_the_whole_budget() {
        let budget = Arc::new(Budget::default());
        let holder = Holder::new(Arc::clone(&budget));
        for frees_own_kind in [true, false] {
            let mut own = Vec::from([(); 4].map(|()| budget.charge(LISTS, SHARE_OF_ONE_BYTES)));
            let mut other = vec![budget.charge(Kind::Stream, LIMIT_BYTES)];
            assert!(!budget.is_needed(LISTS));
            let free = async {
                assert!(budget.is_needed(LISTS));
                drop(if frees_own_kind { own.pop() } else { other.pop() });
            };
            tokio::join!(biased; holder.reserve(LISTS, 1), free);
        }
        assert_eq!(budget.used_bytes(), 0);
    }
}
