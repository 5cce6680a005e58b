//! The thread of a host's log. Tasks that arrive during a sync form the next batch.

use super::pool::Alive;
use crate::inbox::{Inbox, Message, PanicGuard};
use crate::metrics::Counters;
use crate::storage::log_thread::IDLE_AFTER;
use crate::storage::{FULL_DISK_RETRY, IDLE_CHECK_INTERVAL};
use driftless_host::internal::{HostEvent, IdleRun, LogPort, LogReport, LogRun, LogTask, NextRun};
use driftless_node::LogDone;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// Starts the thread. It ends after the last task, once the sender is dropped.
pub(super) fn start(
    name: String,
    log: LogPort,
    (inbox, counters): (Arc<Inbox>, Arc<Counters>),
    alive: Alive,
) -> io::Result<mpsc::Sender<Vec<LogTask>>> {
    let (sender, batches) = mpsc::channel();
    std::thread::Builder::new().name(name).spawn(move || {
        // Dropped last, after the log and its lock of the directory.
        let _alive = alive;
        let _guard = PanicGuard { inbox: inbox.clone(), thread: "the log's thread" };
        run(log, &batches, &counters, |report| {
            inbox.push(Message::Host(Box::new(HostEvent::Log(report))));
        });
    })?;
    Ok(sender)
}

fn run(
    mut log: LogPort,
    batches: &mpsc::Receiver<Vec<LogTask>>,
    counters: &Counters,
    send: impl Fn(LogReport),
) {
    let (mut next, mut wait) = (NextRun::Now, Duration::ZERO);
    loop {
        let mut tasks = match batches.recv_timeout(wait) {
            Ok(tasks) => tasks,
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) if next == NextRun::Idle => {
                let IdleRun { report, has_more } = log.idle();
                report.into_iter().for_each(&send);
                wait = if has_more { Duration::ZERO } else { IDLE_CHECK_INTERVAL };
                continue;
            }
            Err(RecvTimeoutError::Timeout) => Vec::new(),
        };
        tasks.extend(batches.try_iter().flatten());
        let (began, report);
        (began, LogRun { report, next }) = (Instant::now(), log.run(&mut tasks));
        let records = report
            .done
            .iter()
            .filter(|result| matches!(result.done, LogDone::Appended { .. }))
            .count();
        if records > 0 {
            counters.records_per_turn.add(records as u64);
            counters.committed(began.elapsed());
        }
        send(report);
        wait = match next {
            NextRun::Now => Duration::ZERO,
            NextRun::Later => FULL_DISK_RETRY,
            NextRun::Idle => IDLE_AFTER,
        };
    }
}
