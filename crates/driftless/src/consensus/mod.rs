//! The loop of the consensus thread: the task that owns a node, its state machine and its links.
//!
//! In each turn, it waits for a message, lets all other ready tasks run, takes all messages,
//! passes them to the node, lets the node handle them as one batch, and executes its actions.
//! The log and the peers get their work first; commands are applied while they work.

mod application;
mod apply_thread;
pub(crate) mod deadline_timer;
pub(crate) mod front;
pub(crate) mod leadership;
mod machine_place;
pub(crate) mod report_logger;
pub(crate) mod snapshot_demands;
pub(crate) mod views;
pub(crate) mod wait_history;

use crate::aborting;
use crate::clock::{Clock, Reading};
use crate::consensus::apply_thread::{ApplyThread, ApplyWork};
use crate::consensus::deadline_timer::DeadlineTimer;
use crate::consensus::front::Front;
use crate::consensus::machine_place::MachinePlace;
use crate::consensus::report_logger::{ReportLogger, log_pause};
use crate::consensus::views::StatusPublishers;
use crate::consensus::wait_history::TurnTimes;
use crate::inbox::answers::Answers;
use crate::inbox::{
    ApplicationInbox, ApplicationMessage, CloseInbox, Inbox, LinkMessage, Message, PeerLink,
};
use crate::links::Dialler;
use crate::metrics::{Counters, add};
use crate::storage::log_worker::LogWorker;
use crate::storage::snapshot_thread::{SnapshotThread, SnapshotWork};
use driftless_node::Node;
use driftless_node::raft::{Moment, Time};
use driftless_node::{
    Action, ApplyJob, Event, LinkId, LogDone, LogJob, Report, SnapshotDone, SnapshotJob, StopReason,
};
use driftless_node::{Machine, MachineAccess};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::time::timeout;

/// How long a failed node waits for its disk before it reports the failure.
pub(crate) const FAILED_DISK_TIMEOUT: Duration = Duration::from_secs(10);

/// After applying for this long, sockets and timers are served before the rest is applied.
const APPLY_TIME_MAX: Duration = Duration::from_millis(2);

/// The state of a consensus thread.
pub(crate) struct Consensus {
    node: Node,
    machine: MachinePlace,
    inbox: Arc<Inbox>,
    log: LogWorker,
    snapshots: SnapshotThread,
    clock: Clock,
    random: fastrand::Rng,
    counters: Arc<Counters>,
    front: Front,
    timer: DeadlineTimer,
    dialler: Dialler,

    links: BTreeMap<LinkId, Arc<dyn PeerLink>>,
    /// Links with frames that were queued in this turn.
    unflushed: Vec<LinkId>,
    answers: Answers,
    /// Commands to apply and snapshot jobs, in order, to execute after the turn's writes.
    deferred: VecDeque<Action>,
    report_logger: ReportLogger,
    turn_began: Time,
    turn_times: TurnTimes,

    // Buffers that are reused.
    batch: Vec<Message>,
    actions: Vec<Action>,
    log_jobs: Vec<LogJob>,
    log_done: Vec<LogDone>,
}

/// The result of the consensus thread's task.
pub(crate) type Ended = Result<(), StopReason>;

/// Whether to continue after a turn.
enum Turn {
    Continue,
    Stop(Ended),
}

impl Consensus {
    #[expect(clippy::too_many_arguments, reason = "one owner of everything, made in one place")]
    pub(crate) fn new(
        node: Node,
        machine: Box<dyn Machine>,
        inbox: Arc<Inbox>,
        log: impl Into<LogWorker>,
        snapshots: SnapshotThread,
        clock: Clock,
        random: fastrand::Rng,
        counters: Arc<Counters>,
        publishers: StatusPublishers,
        dialler: Dialler,
    ) -> Self {
        Self {
            node,
            machine: MachinePlace { here: Some(machine), apply_thread: None, is_freezing: false },
            front: Front::new(inbox.clone(), counters.clone(), publishers),
            inbox,
            log: log.into(),
            snapshots,
            clock,
            random,
            counters,
            timer: DeadlineTimer::new(clock),
            dialler,
            links: BTreeMap::new(),
            unflushed: Vec::new(),
            answers: Answers::default(),
            deferred: VecDeque::new(),
            report_logger: ReportLogger::default(),
            turn_began: Time(0),
            turn_times: TurnTimes { due: Instant::now(), applying: Duration::ZERO },
            batch: Vec::new(),
            actions: Vec::new(),
            log_jobs: Vec::new(),
            log_done: Vec::new(),
        }
    }

    /// Sets the actions that the node has returned before its first event.
    pub(crate) fn beginning_with(self, actions: Vec<Action>) -> Self {
        Self { actions, ..self }
    }

    /// Sets the logger for the node's reports.
    pub(crate) fn log_reports_with(self, report_logger: ReportLogger) -> Self {
        Self { report_logger, ..self }
    }

    /// Runs the node until it is stopped or stops by itself.
    pub(crate) async fn run(mut self) -> Ended {
        let closing = CloseInbox(self.inbox.clone());
        // A new node may already have actions, such as loading its snapshot.
        let mut turn = self.finish_turn();
        let ended = loop {
            match turn {
                Turn::Continue => {}
                Turn::Stop(ended) => break ended,
            }
            self.wait_for_work().await;
            yield_to_other_tasks().await;
            turn = self.turn();
        };

        if let Err(reason) = &ended {
            let id = self.front.publishers.status.borrow().node_id;
            match reason {
                StopReason::Removed => log::info!("member {id} stops: {reason}"),
                _ => log::error!("member {id} stops: {reason}"),
            }
        }

        // No request may arrive after the waiting ones have been answered.
        drop(closing);
        self.front.end(&mut self.answers);
        for link in self.links.values() {
            link.close();
        }

        let Self { log, snapshots, machine: MachinePlace { apply_thread, .. }, .. } = self;
        let threads_end = async {
            if let Some(thread) = apply_thread {
                thread.finish().await;
            }
            snapshots.finish().await;
            log.finish().await;
        };
        if ended.is_ok() {
            threads_end.await;
        } else if timeout(FAILED_DISK_TIMEOUT, threads_end).await.is_err() {
            // A supervisor must learn of the failure now, even if the disk never responds.
            log::error!("the disk does not respond; stopping without it");
        }
        ended
    }

    async fn wait_for_work(&mut self) {
        if !self.deferred.is_empty() && !self.machine.is_freezing || !self.log_done.is_empty() {
            return;
        }
        let deadline = self.node.deadline();
        // Deferred reads are taken with the confirmation, or at the deadline.
        self.inbox.defer_reads(deadline.is_some() && self.node.is_confirming_reads());
        poll_fn(|context| {
            // Poll both, so that each of them has the waker.
            let inbox = self.inbox.poll_waiting(context);
            let wake = self.timer.poll(deadline, context);
            if inbox.is_ready() || wake.is_ready() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn turn(&mut self) -> Turn {
        let mut batch = std::mem::take(&mut self.batch);
        let messages_due_at = self.inbox.take(&mut batch);
        if !batch.is_empty() {
            self.counters.messages_per_turn.add(batch.len() as u64);
        }

        // Read the clock after the messages were sent, so that a lease that has expired
        // meanwhile is not used.
        let now = self.clock.read();
        self.record_turn_start(now, messages_due_at);

        let mut stop = false;
        for message in batch.drain(..) {
            stop |= self.handle_message(now, message);
        }
        self.batch = batch;
        if stop {
            return Turn::Stop(Ok(()));
        }

        // The messages come before the timers, because a waiting heartbeat prevents an election.
        self.wake_node_if_due();
        self.finish_turn()
    }

    /// Records for the metrics and the server log how late this turn begins.
    fn record_turn_start(&mut self, now: Reading, messages_due_at: Option<Instant>) {
        self.turn_began = now.time;
        let late = self.inbox.overdue_by(now.time);
        log_pause(late, || self.node.status().node_id);

        let timer_due_at = now.instant.checked_sub(late).unwrap_or(now.instant);
        let due = messages_due_at.map_or(timer_due_at, |at| at.min(timer_due_at));
        self.turn_times = TurnTimes { due, applying: Duration::ZERO };
    }

    fn wake_node_if_due(&mut self) {
        let now = self.clock.now();
        let Some(deadline) = self.node.deadline().filter(|deadline| *deadline <= now) else {
            return;
        };

        self.counters.timer_delay_us.add(now.since(deadline));
        if let Some(due) = self.node.raft().next_heartbeat().filter(|due| *due <= now) {
            self.counters.heartbeat_began(now.since(due), self.node.raft().followers().count());
        }
        self.handle_event(now, Event::Wake);
    }

    /// Passes one message to the node. Returns whether it asks to stop.
    fn handle_message(&mut self, now: Reading, message: Message) -> bool {
        match message {
            Message::Event(event) => {
                match &*event {
                    Event::Applied(_) => self.machine.take_back(),
                    Event::Snapshot(done) => {
                        if matches!(done, SnapshotDone::Loaded { .. }) {
                            self.machine.here = self.snapshots.take_machine();
                        }
                        self.front.snapshot_done(done);
                    }
                    _ => {}
                }
                self.handle_event(now.time, *event);
            }
            Message::Application(message) => return self.handle_application_message(now, message),
            Message::Link(message) => self.handle_link_message(now.time, message),
            Message::Compared { done, busy } => {
                let moment = self.moment(now.time);
                self.node.comparison_done(
                    moment,
                    *done,
                    busy.as_micros() as u64,
                    &mut self.actions,
                );
            }
            Message::Frozen => self.machine.take_back(),
            Message::Panicked(thread) => panic!("{thread} panicked: this node must stop"),
        }
        false
    }

    /// Returns whether the message asks to stop.
    fn handle_application_message(&mut self, now: Reading, message: ApplicationMessage) -> bool {
        match message {
            ApplicationMessage::Request(request) => {
                let request = self.front.admit(now, request);
                self.handle_event(now.time, Event::Client(request));
            }
            ApplicationMessage::Handler(handler, runtime) => {
                self.front.register_handler(handler, runtime);
            }
            ApplicationMessage::LeaderReply { to, reply } => {
                self.handle_event(now.time, Event::LeaderReply { to, reply: *reply });
            }
            ApplicationMessage::Snapshot(reply) => {
                let least = self.node.demand_snapshot(&mut self.actions);
                self.front.snapshot_demands.add(least, reply);
            }
            ApplicationMessage::NewFile(reply) => {
                let least = self.node.demand_file(&mut self.actions);
                self.front.file_demands.add(least, reply);
            }
            ApplicationMessage::RenewCheckpoint => self.node.renew_checkpoint(&mut self.actions),
            ApplicationMessage::OpenSnapshot(reply) => {
                self.snapshots.submit(SnapshotWork::Open(reply));
            }
            ApplicationMessage::Stop => return true,
        }
        false
    }

    fn handle_link_message(&mut self, now: Time, message: LinkMessage) {
        let event = match message {
            LinkMessage::Accepted(link) => {
                let id = link.id();
                self.links.insert(id, link);
                Event::Accepted { link: id }
            }
            LinkMessage::Connected { link, peer } => {
                let id = link.id();
                self.links.insert(id, link);
                Event::Connected { link: id, peer }
            }
            LinkMessage::Frame { link, frame } => Event::Frame { link, frame },
            LinkMessage::Closed(link) => {
                self.links.remove(&link);
                Event::Closed { link }
            }
        };
        self.handle_event(now, event);
    }

    fn handle_event(&mut self, now: Time, event: Event) {
        let moment = self.moment(now);
        self.node.handle(moment, event, &mut self.actions);
    }

    fn moment(&mut self, now: Time) -> Moment {
        Moment { now, random: self.random.u64(..) }
    }

    /// Lets the node handle the batch, and executes its actions. The results of the log and of the state machine
    /// are further events, so this repeats until none is left, or `APPLY_TIME_MAX` has passed.
    fn finish_turn(&mut self) -> Turn {
        let began = Instant::now();
        let stop = loop {
            self.flush_node();
            let stop = self.execute_actions();
            // Disk and peers come first, because they work while this thread applies entries.
            self.flush_outputs();
            if stop.is_some() || began.elapsed() > APPLY_TIME_MAX {
                break stop;
            }

            if self.log_done.is_empty() {
                if self.machine.is_freezing {
                    break None;
                }
                let Some(action) = self.deferred.pop_front() else { break None };
                self.run_deferred(action);
            }
        };

        self.publish();
        stop.map_or(Turn::Continue, |reason| Turn::Stop(Err(reason)))
    }

    /// Passes the results of the log to the node, and ends its batch of events.
    fn flush_node(&mut self) {
        let now = self.clock.now();
        let mut log_done = std::mem::take(&mut self.log_done);
        for done in log_done.drain(..) {
            self.handle_event(now, Event::Log(done));
        }
        self.log_done = log_done;

        let moment = self.moment(now);
        self.node.set_wall_clock(UNIX_EPOCH.elapsed().unwrap_or_default());
        self.node.flush(moment, &mut self.actions);
        let machine = &mut self.machine;
        if machine.here.is_some()
            && let Some(job) =
                self.node.freeze_for_comparison(moment, |it| machine.freeze(it), &mut self.actions)
        {
            self.snapshots.submit(SnapshotWork::Compare(job));
        }
    }

    /// Returns the reason if an action stops the node.
    fn execute_actions(&mut self) -> Option<StopReason> {
        let mut stop = None;
        let mut actions = std::mem::take(&mut self.actions);
        for action in actions.drain(..) {
            self.execute(action, &mut stop);
        }
        self.actions = actions;
        stop
    }

    /// Sends what the actions have queued to the log, the peers and the clients.
    fn flush_outputs(&mut self) {
        self.log.submit(&mut self.log_jobs, &mut self.log_done);
        for link in self.unflushed.drain(..) {
            if let Some(link) = self.links.get(&link) {
                link.flush();
            }
        }
        self.answers.flush();
    }

    fn execute(&mut self, action: Action, stop: &mut Option<StopReason>) {
        match action {
            Action::Log(job) => self.log_jobs.push(job),
            Action::Apply(_) | Action::Snapshot(_) => self.deferred.push_back(action),
            Action::Write { link, frame } => {
                if let Some(open) = self.links.get(&link) {
                    open.queue(frame);
                    if !self.unflushed.contains(&link) {
                        self.unflushed.push(link);
                    }
                }
            }
            Action::Close { link } => {
                if let Some(open) = self.links.get(&link) {
                    open.flush();
                    open.close();
                }
            }
            Action::Dial { peer, address } => self.dialler.dial(peer, address),
            Action::LookUp { own, address } => self.dialler.look_up(own, address),
            Action::HangUp { peer } => {
                self.dialler.hang_up(peer);
                self.counters.forget_peer(peer);
            }
            Action::Report(report) => {
                let status = self.node.status();
                let from = match &report {
                    Report::BadFrame { link, .. } => self.links.get(link),
                    _ => None,
                };
                self.counters.reported(&report);
                self.report_logger.report(
                    &status,
                    &report,
                    from.map(|link| link.remote_address()).as_deref(),
                );
            }
            Action::Stop(reason) => *stop = Some(reason),
            action => self.front.execute(action, Some(&self.node), &mut self.answers),
        }
    }

    /// Applies commands, or submits a snapshot job.
    fn run_deferred(&mut self, action: Action) {
        match action {
            Action::Apply(job) => self.apply(job),
            Action::Snapshot(job) => self.submit_snapshot_job(job),
            _ => unreachable!("only commands to apply and snapshot jobs are in the list"),
        }
    }

    fn submit_snapshot_job(&mut self, job: SnapshotJob) {
        add(&self.counters.snapshots_begun, job.saves_state().into());
        let task = Box::new(job.begin(&mut self.machine));
        let machine = task.loads().map(|_| self.machine.lend());
        self.snapshots.submit(SnapshotWork::Task { task, machine });
    }

    /// Applies commands now, or on another thread if they could take long.
    fn apply(&mut self, job: Box<ApplyJob>) {
        add(&self.counters.applied, job.commands.len() as u64);
        let began = self.clock.now();
        let job = match job.try_run(self.machine.machine()) {
            Ok(outcome) => {
                let now = self.clock.now();
                self.turn_times.applying += Duration::from_micros(now.since(began));
                return self.handle_event(now, Event::Applied(outcome));
            }
            Err(declined) => declined,
        };

        add(&self.counters.long_batches, 1);
        if self.machine.apply_thread.is_none() {
            let name = format!("apply-{}", self.node.status().node_id);
            let started = ApplyThread::start(name, self.inbox.clone());
            let warn = |error| log::warn!("cannot start a thread for long batches: {error}");
            self.machine.apply_thread = started.map_err(warn).ok();
        }
        if let Err(work) = self.machine.submit(self.detach(job)) {
            let outcome = work(self.machine.machine());
            self.handle_event(self.clock.now(), Event::Applied(outcome));
        }
    }

    /// Prepares a batch for another thread.
    fn detach(&self, job: Box<ApplyJob>) -> ApplyWork {
        if cfg!(panic = "abort") {
            let entries = self.node.entries_of_batch();
            return Box::new(|machine| aborting::naming_entry(entries, || job.run(machine)));
        }
        Box::new(|machine| job.run(machine))
    }

    fn publish(&mut self) {
        self.front.publishers.waits.record(self.turn_times, Instant::now(), self.node.waits());
        // A timer that this turn has enabled may have expired long ago, such as the heartbeat for a
        // first follower. That is no delay.
        self.inbox.set_deadline(self.node.deadline().map(|due| due.max(self.turn_began)));
        self.front.publish(&self.node, self.clock.now());
    }
}

/// Lets all ready tasks run first, so that a burst becomes one batch. (tokio's `yield_now`
/// would also make a system call each time.)
pub(crate) async fn yield_to_other_tasks() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests;
