//! The loop of a host's consensus thread: the task that owns the nodes of all groups, and the connections.
//!
//! Each member has an inbox of its own for its handles. The first message in it puts the member's group
//! into the inbox of the host, so an idle group costs no work.

use super::View;
use super::groups::{HandleParts, Kinds};
use super::pool::{PoolOwner, Work};
use crate::clock::{Clock, Reading};
use crate::consensus::deadline_timer::DeadlineTimer;
use crate::consensus::front::Front;
use crate::consensus::report_logger::{ReportLogger, log_pause};
use crate::consensus::views::views;
use crate::consensus::{CloseInbox, Ended, yield_to_other_tasks};
use crate::error::NodeFailure;
use crate::handle::Handle;
use crate::inbox::answers::Answers;
use crate::inbox::{Inbox, Message, PeerLink};
use crate::links::{Dialler, LinkContext};
use crate::metrics::{Counters, add};
use crate::storage::open_newest;
use crate::storage::snapshot_thread::CancelOnDrop;
use driftless_host::internal::{
    DIRECTORY, Directory, HostAction, HostCore, HostEvent, Job, JobKind, LogTask, MemberEvent,
};
use driftless_node::raft::{GroupId, NodeId};
use driftless_node::{Action, Event, LinkId, Node, Report, StopReason};
use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::sync::watch;

type EndSender = watch::Sender<Option<Result<(), NodeFailure>>>;

/// The other threads of a host. They end when this value is dropped.
pub(super) struct Threads {
    pub(super) log: mpsc::Sender<Vec<LogTask>>,
    pub(super) apply: PoolOwner,
    pub(super) files: PoolOwner,
    pub(super) _cancel: CancelOnDrop,
}

pub(super) struct HostConsensus {
    core: HostCore,
    id: NodeId,
    inbox: Arc<Inbox>,
    counters: Arc<Counters>,
    clock: Clock,
    threads: Threads,
    kinds: Arc<Kinds>,
    pending_bytes_max: usize,
    view: watch::Sender<View>,
    /// The members that run, with the directory's.
    members: HashMap<GroupId, Box<RunningMember>>,
    dialler: Dialler,
    links: BTreeMap<LinkId, Arc<dyn PeerLink>>,
    answers: Answers,
    report_logger: ReportLogger,
    // Buffers that are reused.
    messages: Vec<Message>,
    actions: Vec<HostAction>,
}

struct RunningMember {
    front: Front,
    inbox: CloseInbox,
    waker: Waker,
    /// `None` for the directory's member, which ends with the host.
    ended: Option<EndSender>,
}

/// Tells the host that the inbox of a group has messages.
struct GroupWaker(GroupId, Weak<Inbox>);

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        self.1.upgrade().inspect(|host| host.push(Message::Ready(self.0)));
    }
}

impl HostConsensus {
    /// Also returns the handle of the directory, and the sender that ends it.
    pub(super) fn new(
        core: HostCore,
        links: &Arc<LinkContext>,
        (kinds, pending_bytes_max): (Arc<Kinds>, usize),
        threads: Threads,
        clock: Clock,
        view: watch::Sender<View>,
    ) -> (Self, Handle<Directory>, EndSender) {
        let reader = Box::new(core.directory().clone());
        let mut this = Self {
            id: core.node(DIRECTORY).expect("a host has a directory").raft().id(),
            core,
            inbox: links.inbox.clone(),
            counters: links.counters.clone(),
            clock,
            threads,
            kinds,
            pending_bytes_max,
            view,
            members: HashMap::new(),
            dialler: Dialler::new(links.clone()),
            links: BTreeMap::new(),
            answers: Answers::default(),
            report_logger: ReportLogger::default(),
            messages: Vec::new(),
            actions: Vec::new(),
        };
        let directory = this.add_member(DIRECTORY, reader).expect("it has a node").into_handle();
        let ended = this.members.get_mut(&DIRECTORY).and_then(|member| member.ended.take());
        (this, directory, ended.expect("it was added"))
    }

    /// Runs the host until it is stopped or stops by itself.
    pub(super) async fn run(mut self) -> Ended {
        let _closing = CloseInbox(self.inbox.clone());
        let (mut timer, mut batch) = (DeadlineTimer::new(self.clock), Vec::new());
        let ended = loop {
            if let Some(reason) = self.finish_turn() {
                let level = if reason == StopReason::Removed {
                    log::Level::Info
                } else {
                    log::Level::Error
                };
                log::log!(level, "host {} stops: {reason}", self.id);
                break Err(reason);
            }
            let deadline = self.core.deadline();
            let began = self.clock.now();
            poll_fn(|context| {
                // Poll both, so that each of them has the waker.
                let (inbox, wake) =
                    (self.inbox.poll_waiting(context), timer.poll(Some(deadline), context));
                if inbox.is_ready() || wake.is_ready() { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            // A busy host must let the runtime poll its sockets too.
            if self.clock.now() == began || deadline <= began {
                tokio::task::yield_now().await;
            } else {
                yield_to_other_tasks().await;
            }
            self.inbox.take(&mut batch);
            let now = self.clock.read();
            log_pause(Duration::from_micros(now.time.since(deadline.max(began))), || self.id);
            if batch.drain(..).any(|message| self.handle_message(now, message)) {
                break Ok(());
            }
        };
        for group in self.members.keys().copied().collect::<Vec<_>>() {
            self.end_member(group, ended.clone());
        }
        self.links.values().for_each(|link| link.close());
        ended
    }

    /// Returns whether the message asks to stop.
    fn handle_message(&mut self, now: Reading, message: Message) -> bool {
        let event = match message {
            Message::Ready(group) => return self.take_requests(group),
            Message::Host(event) => *event,
            Message::Opened(opened) => {
                self.links.insert(opened.0.id(), opened.0);
                return self.handle_message(now, Message::event(opened.1));
            }
            Message::Event(event) => match *event {
                Event::Accepted { link } => HostEvent::Accepted(link),
                Event::Connected { link, peer } => HostEvent::Connected(link, peer),
                Event::Frame { link, frame } => HostEvent::Frame(link, frame),
                Event::Closed { link } => {
                    self.links.remove(&link);
                    HostEvent::Closed(link)
                }
                _ => unreachable!("only connections send events to a host"),
            },
            Message::Panicked(thread) => panic!("{thread} panicked: this host must stop"),
            _ => unreachable!("handles send to the inboxes of their members"),
        };
        if let HostEvent::Done { done, .. } = &event
            && let Some(member) =
                self.core.group_in(done.slot()).and_then(|it| self.members.get_mut(&it))
        {
            add(&member.front.counters.applied, done.applied() as u64);
            done.snapshot_done().inspect(|done| member.front.snapshot_done(done));
        }
        self.core.handle(now.time, event);
        false
    }

    /// Passes the messages of a member's handles to it. Returns whether they ask the host to stop.
    fn take_requests(&mut self, group: GroupId) -> bool {
        let Some(member) = self.members.get_mut(&group) else { return false };
        let RunningMember { front, inbox: CloseInbox(inbox), waker, .. } = &mut **member;
        inbox.take(&mut self.messages);
        // Read the clock after the messages were sent, so that a lease that has expired is not used.
        let (now, mut stops) = (self.clock.read(), false);
        for message in self.messages.drain(..) {
            let event = match message {
                Message::Stop => {
                    stops = true;
                    continue;
                }
                Message::Snapshot(reply) => {
                    let applied =
                        self.core.node(group).map(Node::applied_position).unwrap_or_default();
                    front.snapshot_demands.add(applied.index, reply);
                    MemberEvent::Snapshot
                }
                Message::OpenSnapshot(reply) => {
                    MemberEvent::ReadSnapshots(Box::new(|port| drop(reply.send(open_newest(port)))))
                }
                Message::Event(event) => match *event {
                    Event::LeaderReply { to, reply } => MemberEvent::LeaderReply(to, reply),
                    _ => unreachable!("only the application sends events to a member"),
                },
                message => match front.admit(now, message) {
                    Some(request) => MemberEvent::Request(request),
                    None => continue,
                },
            };
            self.core.handle(now.time, HostEvent::Member(group, event));
        }
        if inbox.poll_waiting(&mut Context::from_waker(waker)).is_ready() {
            waker.wake_by_ref();
        }
        if stops && group != DIRECTORY {
            self.core.handle(now.time, HostEvent::Member(group, MemberEvent::Stop));
            self.end_member(group, Ok(()));
        }
        stops && group == DIRECTORY
    }

    /// Ends the turns of the members, and executes their actions. Returns why the host must stop.
    fn finish_turn(&mut self) -> Option<StopReason> {
        let mut actions = std::mem::take(&mut self.actions);
        self.core.flush(self.clock.now(), UNIX_EPOCH.elapsed().unwrap_or_default(), &mut actions);
        let (mut tasks, mut applying, mut filing) = (Vec::new(), Vec::new(), Vec::new());
        let (mut rest, mut stop) = (Vec::new(), None);
        // Disk and peers first, because they work in parallel with the rest.
        for action in actions.drain(..) {
            match action {
                HostAction::Log(task) => tasks.push(task),
                HostAction::Run(job) if job.kind == JobKind::Apply => applying.push(self.work(job)),
                HostAction::Run(job) => filing.push(self.work(job)),
                HostAction::Write(link, frame) => {
                    _ = self.links.get(&link).map(|it| it.queue(frame));
                }
                HostAction::Close(link) => _ = self.links.get(&link).map(|it| it.close()),
                HostAction::Stop(reason) => stop = Some(reason),
                action => rest.push(action),
            }
        }
        self.actions = actions;
        if !tasks.is_empty() {
            // Fails only if the thread has panicked, which the inbox reports.
            let _ = self.threads.log.send(tasks);
        }
        self.links.values().for_each(|link| link.flush());
        for (pool, jobs) in [(&self.threads.apply, applying), (&self.threads.files, filing)] {
            (!jobs.is_empty()).then(|| pool.0.submit(jobs));
        }
        let now = self.clock.now();
        // A member that has just started may have further actions in this turn.
        for action in &mut rest {
            if let HostAction::Started(group, reader) = action {
                self.started(*group, std::mem::replace(reader, Box::new(())));
            }
        }
        for action in rest {
            match action {
                HostAction::Worked(group) => {
                    let member = self.members.get_mut(&group).zip(self.core.node(group));
                    if let Some((member, node)) = member {
                        member.front.publish(node, now);
                    }
                }
                action => self.execute(action),
            }
        }
        // Last, so that a caller finds the status that belongs to its answer.
        self.answers.flush();
        stop
    }

    fn work(&self, job: Job) -> Work {
        let inbox = self.inbox.clone();
        Box::new(move || {
            (job.kind == JobKind::Apply).then(|| inbox.wait_for_budget());
            let (began, done) = (Instant::now(), job.run());
            inbox.push(Message::Host(Box::new(HostEvent::Done {
                done,
                busy_us: began.elapsed().as_micros() as u64,
            })));
        })
    }

    fn execute(&mut self, action: HostAction) {
        match action {
            HostAction::Dial(peer, address) => self.dialler.dial(peer, address),
            HostAction::HangUp(peer) => {
                self.dialler.hang_up(peer);
                self.counters.forget_peer(peer);
            }
            HostAction::NotStarted(group, why) => {
                log::error!("the member of group {} cannot start: {why}", group.0);
                self.view.send_modify(|view| _ = view.members.insert(group, Err(why)));
            }
            HostAction::Erased(group) => {
                self.end_member(group, Err(StopReason::Removed));
                let mut handle = None;
                self.view.send_modify(|view| handle = view.members.remove(&group));
                // The handle may have the last reference to a large state.
                let free = move || drop(catch_unwind(AssertUnwindSafe(|| drop(handle))));
                self.threads.files.0.submit([Box::new(free) as Work]);
            }
            HostAction::LogPinned(group) => log::warn!(
                "the log cannot be freed, because the member of group {} takes no snapshot, and its \
                 entries are damaged or too large for the free disk space: fix its state machine, or move or \
                 delete the group",
                group.0
            ),
            HostAction::Serving { applied, applied_by_all } => {
                self.view.send_modify(|view| view.serving = Some((applied, applied_by_all)));
            }
            HostAction::Member(DIRECTORY, Action::Stop(_)) => {}
            HostAction::Member(group, Action::Stop(reason)) => {
                if reason != StopReason::Removed {
                    log::error!("the member of group {} stops: {reason}", group.0);
                }
                self.end_member(group, Err(reason));
            }
            HostAction::Member(group, Action::Report(report)) => self.report(group, &report),
            HostAction::Member(group, action) => {
                if let Some(member) = self.members.get_mut(&group) {
                    member.front.execute(action, self.core.node(group), &mut self.answers);
                }
            }
            _ => {}
        }
    }

    fn report(&mut self, group: GroupId, report: &Report) {
        self.members.get(&group).inspect(|member| member.front.counters.reported(report));
        match self.core.node(group).filter(|_| group == DIRECTORY) {
            Some(node) => self.report_logger.report(&node.status(), report, None),
            None => self.report_logger.report_of_group(group, report),
        }
    }

    fn started(&mut self, group: GroupId, reader: Box<dyn Any + Send>) {
        let Some(parts) = self.add_member(group, reader) else { return };
        let handle = (self.kinds.of(group).expect("it has a state machine").handle)(parts);
        self.view.send_modify(|view| _ = view.members.insert(group, Ok(handle)));
    }

    /// Returns `None` if the member was erased in the turn in which it started.
    fn add_member(&mut self, group: GroupId, reader: Box<dyn Any + Send>) -> Option<HandleParts> {
        let (publishers, views) = views(self.core.node(group)?);
        let inbox = Arc::new(Inbox::with_budget(self.pending_bytes_max, self.inbox.budget.clone()));
        let counters = if group == DIRECTORY { self.counters.clone() } else { Arc::default() };
        let mut front = Front::new(inbox.clone(), counters.clone(), publishers);
        front.group = Some(group).filter(|group| *group != DIRECTORY);
        let waker = Waker::from(Arc::new(GroupWaker(group, Arc::downgrade(&self.inbox))));
        let _ = inbox.poll_waiting(&mut Context::from_waker(&waker));
        let (sender, ended) = watch::channel(None);
        let member =
            RunningMember { front, inbox: CloseInbox(inbox.clone()), waker, ended: Some(sender) };
        self.members.insert(group, Box::new(member));
        Some(HandleParts { inbox, clock: self.clock, reader, views, counters, ended })
    }

    fn end_member(&mut self, group: GroupId, outcome: Ended) {
        let Some(member) = self.members.remove(&group) else { return };
        let RunningMember { mut front, inbox, ended, .. } = *member;
        drop(inbox);
        front.end(&mut self.answers);
        ended.inspect(|ended| _ = ended.send_replace(Some(outcome.map_err(NodeFailure::Stopped))));
    }
}
