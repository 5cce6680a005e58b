//! Linearizable reads of this member's clients (thesis §6.4): the index that each read must see,
//! and whether the state machine has applied it.

use crate::port::{RequestError, RequestToken};
use driftless_raft::{Index, ReadId, Time};
use std::collections::VecDeque;

/// The maximum number of unanswered reads. Without a leader no read is answered, while callers
/// may give up and retry.
const WAITING_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug)]
struct WaitingRead {
    token: RequestToken,
    deadline: Time,
}

/// A batch keeps its ID and its reads when it is requested again. So the confirmation of an earlier request is valid
/// too, and a slow link delays reads instead of failing them.
#[derive(Debug)]
struct Requested {
    id: ReadId,
    repeat_at: Time,
    reads: Vec<WaitingRead>,
}

/// Reads are confirmed in batches. Reads that arrive while a batch is being confirmed form the
/// next one.
#[derive(Debug)]
pub(crate) struct Reads {
    next_id: u64,
    /// A batch without an answer is requested again after this time.
    retry_after_us: u64,
    /// The number of unanswered reads, in all stages.
    unanswered: usize,
    waiting: Vec<WaitingRead>,
    requested: Option<Requested>,
    /// Confirmed reads that wait until the state machine has applied the index.
    confirmed: VecDeque<(Index, Vec<WaitingRead>)>,
    /// The number of reads that were confirmed by a lease, without any message.
    by_lease: u64,
    /// The last confirmed batch, and its size.
    confirmed_last: Option<(ReadId, u64)>,
}

impl Reads {
    /// `first_id` is random, so that the IDs of an earlier boot are not reused.
    pub(crate) fn new(first_id: u64, retry_after_us: u64) -> Self {
        Self {
            next_id: first_id,
            retry_after_us,
            unanswered: 0,
            waiting: Vec::new(),
            requested: None,
            confirmed: VecDeque::new(),
            by_lease: 0,
            confirmed_last: None,
        }
    }

    pub(crate) fn submit(
        &mut self,
        token: RequestToken,
        deadline: Time,
    ) -> Result<(), RequestError> {
        if self.unanswered == WAITING_MAX {
            return Err(RequestError::Busy);
        }
        self.unanswered += 1;
        self.waiting.push(WaitingRead { token, deadline });
        Ok(())
    }

    /// Returns the next batch to request from the algorithm, if there is one.
    pub(crate) fn next_batch(&mut self, now: Time) -> Option<ReadId> {
        let repeat_at = now.after(self.retry_after_us);
        if let Some(batch) = &mut self.requested {
            if now < batch.repeat_at {
                return None;
            }
            batch.repeat_at = repeat_at;
            return Some(batch.id);
        }
        if self.waiting.is_empty() {
            return None;
        }
        let id = ReadId(self.next_id);
        self.next_id = self.next_id.wrapping_add(1);
        self.requested =
            Some(Requested { id, repeat_at, reads: std::mem::take(&mut self.waiting) });
        Some(id)
    }

    /// Whether a batch is being confirmed.
    pub(crate) fn is_confirming(&self) -> bool {
        self.requested.is_some()
    }

    /// Whether a confirmed batch waits for entries to be applied.
    pub(crate) fn waits_for_entries(&self) -> bool {
        !self.confirmed.is_empty()
    }

    /// The latest deadline in the requested batch.
    pub(crate) fn requested_until(&self) -> Time {
        let requested = self.requested.iter().flat_map(|batch| &batch.reads);
        requested.map(|waiting| waiting.deadline).max().unwrap_or_default()
    }

    /// The batch is confirmed, and must see `index`.
    pub(crate) fn confirmed(&mut self, id: ReadId, index: Index) {
        if let Some(batch) = self.requested.take_if(|batch| batch.id == id) {
            self.confirmed_last = Some((id, batch.reads.len() as u64));
            self.confirmed.push_back((index, batch.reads));
        }
    }

    /// The number of reads that a lease has confirmed.
    pub(crate) fn by_lease(&self) -> u64 {
        self.by_lease
    }

    /// The algorithm held a lease when this batch was requested. If it confirmed the batch
    /// immediately, it did so by the lease.
    pub(crate) fn count_by_lease(&mut self, id: ReadId) {
        if let Some((_, reads)) = self.confirmed_last.take_if(|(last, _)| *last == id) {
            self.by_lease += reads;
        }
    }

    /// The batch was refused. It is requested again at `retry_at`.
    pub(crate) fn refused(&mut self, id: ReadId, retry_at: Time) {
        if let Some(batch) = self.requested.as_mut().filter(|batch| batch.id == id) {
            batch.repeat_at = batch.repeat_at.min(retry_at);
        }
    }

    /// The leader or the link has changed, so the requested batch may never be answered. Its
    /// reads wait for the next batch.
    pub(crate) fn abandon(&mut self) {
        if let Some(batch) = self.requested.take() {
            self.waiting.splice(0..0, batch.reads);
        }
    }

    /// Returns the reads that can be served after entries up to `applied` were applied.
    pub(crate) fn ready(&mut self, applied: Index) -> Vec<RequestToken> {
        let mut ready = Vec::new();
        if self.confirmed.is_empty() {
            return ready;
        }
        self.confirmed.retain_mut(|(index, batch)| {
            let serve = *index <= applied;
            if serve {
                ready.extend(batch.iter().map(|waiting| waiting.token));
            }
            !serve
        });
        self.unanswered -= ready.len();
        ready
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.requested.is_none() && self.confirmed.is_empty()
    }

    /// Removes the reads whose deadline has passed, and returns their errors.
    pub(crate) fn expire(
        &mut self,
        now: Time,
        error: RequestError,
    ) -> Vec<(RequestToken, RequestError)> {
        let mut answers = Vec::new();
        let mut check = |batch: &mut Vec<WaitingRead>| {
            batch.retain(|waiting| {
                let late = waiting.deadline <= now;
                if late {
                    answers.push((waiting.token, error));
                }
                !late
            });
        };
        check(&mut self.waiting);
        if let Some(batch) = &mut self.requested {
            check(&mut batch.reads);
        }
        self.requested.take_if(|batch| batch.reads.is_empty());
        for (_, batch) in &mut self.confirmed {
            check(batch);
        }
        self.unanswered -= answers.len();
        answers
    }

    /// Answers all reads with `error`.
    pub(crate) fn stop(&mut self, error: RequestError) -> Vec<(RequestToken, RequestError)> {
        self.expire(Time(u64::MAX), error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_wait_until_they_are_confirmed_and_applied() {
        let mut reads = Reads::new(u64::MAX, 1_000);
        reads.submit(RequestToken(1), Time(50)).expect("it is accepted");
        reads.submit(RequestToken(2), Time(90)).expect("it is accepted");
        let first = reads.next_batch(Time(0)).expect("two reads wait");
        reads.submit(RequestToken(3), Time(90)).expect("it is accepted");
        assert_eq!(reads.next_batch(Time(1)), None, "one batch at a time");
        assert!(reads.is_confirming());
        reads.confirmed(ReadId(12345), Index(1));
        assert!(
            reads.ready(Index(9)).is_empty(),
            "the confirmation of an unknown batch is ignored"
        );
        reads.confirmed(first, Index(7));
        assert!(!reads.is_confirming());
        assert!(reads.ready(Index(6)).is_empty());
        assert_eq!(reads.expire(Time(50), RequestError::TimedOut).len(), 1);
        assert_eq!(reads.ready(Index(7)), [RequestToken(2)]);

        let second = reads.next_batch(Time(51)).expect("one read waits");
        assert_ne!(first, second);
        reads.refused(second, Time(60));
        assert_eq!(reads.next_batch(Time(59)), None);
        assert_eq!(reads.next_batch(Time(60)), Some(second), "the same reads keep their ID");
        reads.abandon();
        let third = reads.next_batch(Time(60)).expect("requested again");
        assert_ne!(second, third, "later reads may have joined the batch");
        reads.confirmed(second, Index(1));
        assert!(
            reads.ready(Index(9)).is_empty(),
            "the confirmation of an earlier batch is ignored"
        );
        reads.count_by_lease(third);
        assert_eq!(reads.by_lease, 0, "it is not confirmed yet");
        reads.confirmed(third, Index(9));
        reads.count_by_lease(third);
        assert_eq!(reads.by_lease, 1);
        assert_eq!(reads.ready(Index(9)), [RequestToken(3)]);
        assert!(reads.is_idle());
    }

    #[test]
    fn too_many_reads_are_refused() {
        let mut reads = Reads::new(1, 1_000);
        let mut submit = |n| reads.submit(RequestToken(n), Time(50));
        let taken = (0..).map_while(|n| submit(n).ok()).count();
        assert_eq!((taken, submit(0)), (WAITING_MAX, Err(RequestError::Busy)));
        assert!(reads.next_batch(Time(0)).is_some());
        assert_eq!(
            reads.submit(RequestToken(1), Time(50)),
            Err(RequestError::Busy),
            "they are still unanswered"
        );
    }
}
