//! Runs the lessor of this member while it is the leader and there are leases.
//!
//! The decisions are in [`Lessor`]. This module gives it the time, the changes of the store and the
//! renewals, and proposes its commands.

use super::Leases;
use super::leader_requests::LeaseQuery;
use crate::backend::Backend;
use crate::service::member::LocalMember;
use driftless::Status as NodeStatus;
use driftless_kv::lease::{
    LeaseChanges, LeaseCommand, Lessor, LessorOptions, NumberedCommand, Renewal,
};
use driftless_kv::{Command, Reader, Reply, Response};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// The maximum drift of a member's clock, in millionths.
const DRIFT_PPM: u32 = 1_000;
/// The minimum time for clients to renew their leases after a change of leader.
const GRACE_MIN: Duration = Duration::from_secs(2);
/// The pause before another attempt to take over.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The answer for a lease that does not exist.
const NOT_FOUND: i64 = -1;

/// The lessor of this member, if it is running, and what it needs.
pub(crate) struct LeaseManager {
    /// The origin of its times.
    began: Instant,
    /// Notified when the lessor may have something to do.
    wake: Arc<Notify>,
    active: Mutex<Option<ActiveLessor>>,
    /// Notifies renewals that wait for a command.
    progress: watch::Sender<()>,
}

struct ActiveLessor {
    lessor: Lessor,
    changes: LeaseChanges,
}

impl ActiveLessor {
    fn follow_changes(&mut self, now_ms: u64) {
        for change in self.changes.take() {
            self.lessor.on_change(change, now_ms);
        }
    }
}

/// The result of one attempt to answer a [`LeaseQuery`].
enum Attempt {
    Done(Vec<i64>),
    /// It depends on a command.
    Pending,
    /// Another lessor has taken over.
    Replaced,
}

impl LeaseManager {
    pub(crate) fn new(reader: &Reader) -> Self {
        let wake = Arc::new(Notify::new());
        let notifier = Arc::clone(&wake);
        reader.on_leases(Box::new(move || notifier.notify_one()));
        let progress = watch::Sender::new(());
        Self { began: Instant::now(), wake, active: Mutex::new(None), progress }
    }

    fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// The next command with whether it needs a read barrier, and the time of the next poll.
    fn poll(&self) -> (Option<(NumberedCommand, bool)>, Instant) {
        let mut active = self.active.lock();
        let now_ms = self.now_ms();
        let Some(active) = &mut *active else { return (None, Instant::now()) };
        active.follow_changes(now_ms);
        let command = active.lessor.poll(now_ms).map(|command| {
            let needs_barrier = active.lessor.needs_barrier(command.number);
            (command, needs_barrier)
        });
        (command, self.began + Duration::from_millis(active.lessor.next_poll_ms()))
    }

    fn completed(&self, number: u64, is_applied: bool) {
        let mut active = self.active.lock();
        let now_ms = self.now_ms();
        if let Some(active) = &mut *active {
            active.follow_changes(now_ms);
            active.lessor.completed(number, is_applied, now_ms);
        }
        self.progress.send_replace(());
    }

    fn end(&self) {
        *self.active.lock() = None;
        self.progress.send_replace(());
    }

    /// Extends leases without confirming it. Returns false if this depends on a command.
    fn extend(&self, ids: &[i64], from_ms: u64) -> bool {
        let mut active = self.active.lock();
        let Some(active) = &mut *active else { return true };
        let mut is_pending = false;
        for id in ids {
            is_pending |= active.lessor.renew(*id, from_ms) == Renewal::Pending;
        }
        if is_pending {
            self.wake.notify_one();
        }
        !is_pending
    }

    /// Answers a query after a read barrier that began after `from_ms`. Leases are renewed from then
    /// on.
    fn attempt(&self, reader: &Reader, query: &LeaseQuery, from_ms: u64) -> Attempt {
        let mut active = self.active.lock();
        let now_ms = self.now_ms();
        let Some(active) = &mut *active else {
            // Without leases, there is no lessor.
            let exists = query.ids.iter().any(|id| reader.lease(*id).is_some());
            let missing = vec![NOT_FOUND; query.ids.len()];
            return if exists { Attempt::Pending } else { Attempt::Done(missing) };
        };
        active.follow_changes(now_ms);
        // See `Lessor::renew` for why this check is sufficient.
        if reader.lessor_term() != active.lessor.term() {
            return Attempt::Replaced;
        }
        let mut is_pending = false;
        let mut answer = |id: &i64| {
            if !query.renew {
                return active.lessor.remaining_s(*id, now_ms).unwrap_or(NOT_FOUND);
            }
            match active.lessor.renew(*id, from_ms) {
                Renewal::NotFound => NOT_FOUND,
                Renewal::Renewed { ttl } => ttl,
                Renewal::Pending => {
                    is_pending = true;
                    NOT_FOUND
                }
            }
        };
        let seconds = query.ids.iter().map(&mut answer).collect();
        if is_pending {
            self.wake.notify_one();
            return Attempt::Pending;
        }
        Attempt::Done(seconds)
    }
}

impl<B: Backend> Leases<B> {
    /// Background work: ends leases that are not renewed, while this member is the leader. Returns
    /// when the node has stopped.
    pub(crate) async fn manage_leases(&self) {
        let manager = &self.manager;
        let mut status = self.member.backend().watch_status();
        loop {
            // Renewals that wait for a lessor check whether this member still leads.
            manager.end();
            status.borrow_and_update();
            let term = self.leading_term().filter(|_| self.needs_lessor());
            if let Some(term) = term
                && self.take_over(term).await
            {
                self.run_lessor(term, &mut status).await;
                continue;
            }
            tokio::select! {
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = manager.wake.notified(), if term.is_none() => {}
                () = sleep(RETRY_PAUSE), if term.is_some() => {}
            }
        }
    }

    /// The source of a standby cluster decides when its leases end.
    fn needs_lessor(&self) -> bool {
        self.member.backend().reader().has_leases() && !self.member.is_standby()
    }

    /// The current term, if this member believes to be the leader.
    fn leading_term(&self) -> Option<u64> {
        let status = self.member.backend().status();
        (status.leader == Some(status.node_id)).then_some(status.term.0)
    }

    /// Starts the lessor. Returns false if another one has taken over, or if this could not be
    /// determined.
    async fn take_over(&self, term: u64) -> bool {
        let manager = &self.manager;
        if propose_for_lessor(&self.member, LeaseCommand::TakeOver { term }).await != Some(true) {
            return false;
        }
        let Some(managed) = self.member.backend().reader().manage_leases(term) else {
            return false;
        };
        let grace = GRACE_MIN.max(self.member.limits().election_timeout * 3 / 2);
        let options = LessorOptions { grace_ms: grace.as_millis() as u64, drift_ppm: DRIFT_PPM };
        let mut active = manager.active.lock();
        let lessor =
            Lessor::new(term, &managed.leases, managed.clock_ms, manager.now_ms(), options);
        *active = Some(ActiveLessor { lessor, changes: managed.changes });
        drop(active);
        manager.progress.send_replace(());
        true
    }

    /// Proposes the commands of the lessor until this member no longer leads in `term`.
    async fn run_lessor(&self, term: u64, status: &mut watch::Receiver<NodeStatus>) {
        let manager = &self.manager;
        let mut proposed = JoinSet::new();
        while self.leading_term() == Some(term) {
            let (command, next_poll) = manager.poll();
            if let Some((NumberedCommand { number, command }, needs_barrier)) = command {
                let member = Arc::clone(&self.member);
                proposed.spawn(async move {
                    if needs_barrier && !has_majority(&member, term).await {
                        return (number, None);
                    }
                    (number, propose_for_lessor(&member, command).await)
                });
                continue;
            }
            let next_poll = async {
                if next_poll <= Instant::now() {
                    yield_now().await;
                } else {
                    sleep_until(next_poll).await;
                }
            };
            tokio::select! {
                Some(result) = proposed.join_next() => match result {
                    Ok((number, result)) if result != Some(false) => {
                        manager.completed(number, result == Some(true));
                    }
                    // Another lessor has taken over.
                    _ => return,
                },
                () = next_poll => {}
                () = manager.wake.notified() => {}
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Answers a query as the leader. `None` if this member is not the leader, or if there is no
    /// answer in time.
    pub(super) async fn query_own_lessor(
        &self,
        query: &LeaseQuery,
        deadline: Instant,
    ) -> Option<Vec<i64>> {
        let manager = &self.manager;
        let mut progress = manager.progress.subscribe();
        loop {
            progress.borrow_and_update();
            self.leading_term()?;
            // The leases must not expire while the renewals wait for a command or are confirmed. Each
            // attempt renews them again, so that the TTL in the answer does not include that time.
            let from_ms = manager.now_ms();
            if !query.renew || manager.extend(&query.ids, from_ms) {
                self.member.backend().read_barrier(deadline).await.ok()?;
                match manager.attempt(self.member.backend().reader(), query, from_ms) {
                    Attempt::Done(seconds) => {
                        if query.renew {
                            let renewed = seconds.iter().filter(|ttl| **ttl != NOT_FOUND).count();
                            self.member.metrics().leases_renewed.fetch_add(renewed as u64, Relaxed);
                        }
                        return Some(seconds);
                    }
                    Attempt::Replaced => return None,
                    Attempt::Pending => {}
                }
            }
            timeout_at(deadline, progress.changed()).await.ok()?.ok()?;
        }
    }
}

/// Whether a read barrier passes in this term. It may also wait through an outage for the next leader.
async fn has_majority(member: &LocalMember<impl Backend>, term: u64) -> bool {
    let deadline = Instant::now() + member.limits().request_timeout;
    member.backend().read_barrier(deadline).await.is_ok() && member.backend().term().0 == term
}

/// Whether the command had an effect. `None` if its result is unknown.
async fn propose_for_lessor(
    member: &LocalMember<impl Backend>,
    command: LeaseCommand,
) -> Option<bool> {
    let deadline = Instant::now() + member.limits().request_timeout;
    let command = Command::Lease(command).encode();
    let applied = member.backend().propose(command, deadline).await.ok()?;
    match Reply::decode(&applied.reply) {
        Ok(Reply(Ok(Response::Lessor { in_effect }))) => Some(in_effect),
        _ => None,
    }
}
