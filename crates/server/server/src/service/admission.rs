//! The queue for work that needs a thread for a long time: long reads, hashes of the store, and password
//! hashes.
//!
//! It predicts nothing, and refuses nothing. Work leaves the queue when it gets a thread, when its
//! deadline passes, or when its client has gone. [`Lines`] decides the order, without I/O.

use crate::metrics::{Phase, Waiting};
use crate::status::Status;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// Identifies a client connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnectionId(u64);

impl ConnectionId {
    pub(super) fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Relaxed))
    }
}

/// Returns whether it was wasted: it has run, but its client no longer waited for the result.
type Job = Box<dyn FnOnce() -> bool + Send>;

#[derive(Clone)]
pub(super) struct Admission(Arc<Mutex<Lines<Job>>>);

impl Admission {
    /// A queue for `threads`, of which one connection may use `threads_each`.
    pub(super) fn new(threads: usize, threads_each: usize) -> Self {
        Self(Arc::new(Mutex::new(Lines::new(threads, threads_each))))
    }

    /// The queue for reads of many keys. Its threads have a normal priority: consensus would have to wait
    /// for a thread that is suspended while it holds the lock of the store.
    pub(super) fn for_long_reads() -> Self {
        let half = (std::thread::available_parallelism().map_or(1, usize::from) / 2).max(1);
        Self::new(2 * half, half)
    }

    /// Runs `work` on another thread when it is its turn. Work that has begun runs to its end.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        connection: ConnectionId,
        deadline: Option<Instant>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        self.run_while_wanted(connection, deadline, |_| Some(work())).await
    }

    /// Like [`Self::run`], for work that asks whether its result is still wanted, and else returns `None`.
    pub(super) async fn run_while_wanted<T: Send + 'static>(
        &self,
        connection: ConnectionId,
        deadline: Option<Instant>,
        work: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
    ) -> Result<T, Status> {
        let (begin, begun) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let job = Box::new(move || {
            let is_late = deadline.is_some_and(|deadline| deadline <= Instant::now());
            !is_late
                && begin.send(()).is_ok()
                && work(&|| !end.is_closed()).is_none_or(|result| end.send(result).is_err())
        });
        let (ticket, next) = {
            let (mut lines, now) = (self.0.lock(), Instant::now());
            (lines.push(connection, job, now), lines.start(now))
        };
        let _place = Place { lines: &self.0, connection, ticket };
        if let Some(first) = next {
            let lines = Arc::clone(&self.0);
            tokio::task::spawn_blocking(move || run_jobs(&lines, first));
        }
        let result = until(deadline, async {
            let waiting = Waiting::begin(Phase::Queue);
            begun.await?;
            drop(waiting);
            ended.await
        });
        result.await?.map_err(|_| match deadline {
            Some(deadline) if deadline <= Instant::now() => Status::DEADLINE_EXCEEDED,
            _ => Status::STOPPED,
        })
    }
}

/// Waits for `future`, but not beyond the deadline.
pub(crate) async fn until<T>(
    deadline: Option<Instant>,
    future: impl Future<Output = T>,
) -> Result<T, Status> {
    match deadline {
        Some(deadline) => timeout_at(deadline, future).await.map_err(|_| Status::DEADLINE_EXCEEDED),
        None => Ok(future.await),
    }
}

/// Runs jobs until none may start.
fn run_jobs(lines: &Mutex<Lines<Job>>, first: (Turn, Job)) {
    let mut next = Some(first);
    while let Some((turn, job)) = next {
        // A panic fails its call, and must not cost the queue a thread.
        let was_wasted = catch_unwind(AssertUnwindSafe(job)).unwrap_or(false);
        let (mut lines, now) = (lines.lock(), Instant::now());
        lines.finish(turn, was_wasted, now);
        next = lines.start(now);
    }
}

/// Removes a job that still waits when it is dropped.
struct Place<'a> {
    lines: &'a Mutex<Lines<Job>>,
    connection: ConnectionId,
    ticket: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        // The request in the job is freed after the lock.
        let _job = self.lines.lock().remove(self.connection, self.ticket);
    }
}

/// The waiting jobs of each connection. They start in the order of arrival, with two exceptions.
///
/// - Connections share time, not turns. After a job of one second, while five connections had jobs, the
///   next job of that connection counts as arriving five seconds later. It still gets an idle thread.
/// - Under overload, the oldest job starts just before its deadline, so no job would succeed. Therefore the
///   newest job starts after a wasted one. This never happens twice in a row.
struct Lines<J> {
    free_threads: usize,
    threads_each: usize,
    by_connection: BTreeMap<ConnectionId, Line<J>>,
    last_ticket: u64,
    newest_is_next: bool,
}

struct Line<J> {
    /// The jobs and their times of arrival, by ticket.
    waiting: BTreeMap<u64, (Instant, J)>,
    running: usize,
    /// The jobs count as arriving no earlier than this.
    not_before: Instant,
}

/// A job that runs.
#[derive(Clone, Copy)]
struct Turn {
    connection: ConnectionId,
    since: Instant,
    was_newest: bool,
}

impl<J> Lines<J> {
    fn new(threads: usize, threads_each: usize) -> Self {
        let by_connection = BTreeMap::new();
        Self {
            free_threads: threads,
            threads_each,
            by_connection,
            last_ticket: 0,
            newest_is_next: false,
        }
    }

    /// Adds a job, and returns its ticket.
    fn push(&mut self, connection: ConnectionId, job: J, now: Instant) -> u64 {
        self.last_ticket += 1;
        let empty = Line { waiting: BTreeMap::new(), running: 0, not_before: now };
        self.by_connection
            .entry(connection)
            .or_insert(empty)
            .waiting
            .insert(self.last_ticket, (now, job));
        self.last_ticket
    }

    fn remove(&mut self, connection: ConnectionId, ticket: u64) -> Option<J> {
        Some(self.by_connection.get_mut(&connection)?.waiting.remove(&ticket)?.1)
    }

    /// Takes the next job, if one may start.
    fn start(&mut self, now: Instant) -> Option<(Turn, J)> {
        let free_threads = self.free_threads.checked_sub(1)?;
        let was_newest = std::mem::take(&mut self.newest_is_next);
        let open = self.by_connection.iter().filter(|(_, line)| line.running < self.threads_each);
        let ranked = open.filter_map(|(&connection, line)| {
            let rank = if was_newest {
                (line.not_before.max(now), u64::MAX - line.waiting.last_key_value()?.0)
            } else {
                let (&ticket, &(arrival, _)) = line.waiting.first_key_value()?;
                (line.not_before.max(arrival), ticket)
            };
            Some((rank, connection))
        });
        let (_, connection) = ranked.min()?;
        let line = self.by_connection.get_mut(&connection)?;
        let (_, (_, job)) =
            if was_newest { line.waiting.pop_last() } else { line.waiting.pop_first() }?;
        line.running += 1;
        self.free_threads = free_threads;
        Some((Turn { connection, since: now, was_newest }, job))
    }

    fn finish(&mut self, turn: Turn, was_wasted: bool, now: Instant) {
        let is_busy = |line: &Line<J>| line.running > 0 || !line.waiting.is_empty();
        self.by_connection.retain(|_, line| is_busy(line) || line.not_before > now);
        let busy = self.by_connection.values().filter(|line| is_busy(line)).count() as u32;
        let line =
            self.by_connection.get_mut(&turn.connection).expect("a line with a running job stays");
        line.running -= 1;
        line.not_before = line.not_before.max(turn.since + (now - turn.since) * busy);
        self.free_threads += 1;
        self.newest_is_next = was_wasted && !turn.was_newest;
    }
}

#[cfg(test)]
mod tests;
