//! The loop of a host's consensus thread: the task that owns the nodes of all groups, and the links.
//!
//! In each turn, it waits for a message or a timer, passes all messages to the [`HostCore`]
//! (`messages.rs`), and executes the actions of all groups together (`actions.rs`). It never waits for the
//! disk, and never applies a command of the application, because that would delay every other group.
//!
//! A turn of this thread is one pass of its loop. It contains the turns of all members that have events.

mod actions;
mod messages;
mod summary;

use super::groups::GroupKinds;
use super::inbox::{HostInbox, MemberInbox};
use super::member::{EndSender, RunningMember};
use super::view::View;
use super::workers::Workers;
use crate::admin::marks;
use crate::clock::Clock;
use crate::consensus::deadline_timer::DeadlineTimer;
use crate::consensus::report_logger::{ReportLogger, log_pause};
use crate::consensus::{Ended, yield_to_other_tasks};
use crate::handle::Handle;
use crate::inbox::answers::Answers;
use crate::inbox::{ApplicationMessage, CloseInbox, PeerLink};
use crate::links::Dialler;
use crate::metrics::Counters;
use driftless_host::{HostAction, HostCore, HostResponse, METADATA_GROUP, Metadata};
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_node::{LinkId, StopReason};
use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use summary::Summary;
use tokio::sync::{oneshot, watch};

/// The state of a host's consensus thread.
///
/// # Invariants
///
/// - The metadata group's member runs as long as the host.
/// - Every other running member has its handle in the view.
/// - The buffers are empty between two turns.
pub(super) struct HostConsensus {
    core: HostCore,
    id: NodeId,
    inbox: Arc<HostInbox>,
    /// The metrics of the disk and the links, which are also those of the metadata group's member.
    counters: Arc<Counters>,
    clock: Clock,
    workers: Workers,
    kinds: Arc<GroupKinds>,
    /// The limit of each member's inbox.
    pending_bytes_max: usize,
    view: watch::Sender<View>,
    /// The running members. They are boxed, so that the unused capacity of the table stays small.
    members: BTreeMap<GroupId, Box<RunningMember>>,
    dialler: Dialler,
    links: BTreeMap<LinkId, Arc<dyn PeerLink>>,
    answers: Answers,
    report_logger: ReportLogger,
    summary: Summary,
    /// The receivers of the open requests to hosts, by their numbers.
    calls: HashMap<u64, oneshot::Sender<HostResponse>>,
    last_call: u64,

    // Buffers that are reused.
    member_messages: Vec<ApplicationMessage>,
    actions: Vec<HostAction>,
}

/// The ways in which other threads reach the consensus thread.
pub(super) struct ConsensusHandles {
    pub(super) metadata: Handle<Metadata>,
    pub(super) view: watch::Receiver<View>,
    /// Reports the end of the host to `metadata`.
    pub(super) end_sender: EndSender,
}

/// Whether the host continues after a message.
#[derive(PartialEq, Eq)]
#[must_use]
enum Next {
    Continue,
    StopHost,
}

impl HostConsensus {
    /// A host on which only the metadata group's member runs yet. The links of `dialler` must send to `inbox`.
    pub(super) fn new(
        core: HostCore,
        inbox: Arc<HostInbox>,
        dialler: Dialler,
        workers: Workers,
        kinds: Arc<GroupKinds>,
        pending_bytes_max: usize,
        clock: Clock,
    ) -> (Self, ConsensusHandles) {
        let counters = workers.counters.clone();
        let node = core.node(METADATA_GROUP).expect("a host is in the metadata group");
        let reader = Box::new(core.metadata().clone());
        let member_inbox = MemberInbox::new(METADATA_GROUP, &inbox, pending_bytes_max);
        let (mut member, parts) =
            RunningMember::new(METADATA_GROUP, node, reader, member_inbox, counters.clone(), clock);
        let view = watch::Sender::new(View::default());
        let handles = ConsensusHandles {
            metadata: parts.into_handle(),
            view: view.subscribe(),
            end_sender: member.take_end_sender(),
        };
        let consensus = Self {
            id: node.raft().id(),
            core,
            inbox,
            counters,
            clock,
            workers,
            kinds,
            pending_bytes_max,
            view,
            members: BTreeMap::from([(METADATA_GROUP, Box::new(member))]),
            dialler,
            links: BTreeMap::new(),
            answers: Answers::default(),
            report_logger: ReportLogger::new(
                Some(Box::new(|report, _| marks::hint_for_host(report))),
                None,
            ),
            summary: Summary::default(),
            calls: HashMap::new(),
            last_call: 0,
            member_messages: Vec::new(),
            actions: Vec::new(),
        };
        (consensus, handles)
    }

    /// Runs the host until it is stopped or stops by itself.
    pub(super) async fn run(mut self) -> Ended {
        let _closing = CloseInbox(self.inbox.clone());
        let outcome = self.run_turns().await;
        match &outcome {
            Ok(()) => {}
            Err(reason @ StopReason::Removed) => log::info!("host {} stops: {reason}", self.id.0),
            Err(reason) => log::error!("host {} stops: {reason}", self.id.0),
        }
        for (_, member) in std::mem::take(&mut self.members) {
            member.end(outcome.clone(), &mut self.answers);
        }
        for link in self.links.values() {
            link.close();
        }
        outcome
    }

    async fn run_turns(&mut self) -> Ended {
        let mut timer = DeadlineTimer::new(self.clock);
        let mut batch = Vec::new();
        loop {
            // This comes first, because a new host already has actions, such as dialling the others.
            self.finish_turn()?;
            self.summary.log_if_due(self.clock.now(), &self.core, self.members.keys().copied());
            let due = self.wait_for_work(&mut timer).await;
            self.inbox.take(&mut batch);
            let now = self.clock.read().time;
            log_pause(Duration::from_micros(now.since(due)), || self.id);
            for message in batch.drain(..) {
                if self.handle_message(now, message) == Next::StopHost {
                    return Ok(());
                }
            }
        }
    }

    /// Waits for a message or a timer. Returns the time at which the wait had to end at the latest.
    async fn wait_for_work(&mut self, timer: &mut DeadlineTimer) -> Time {
        let deadline = self.core.deadline();
        let began = self.clock.now();
        poll_fn(|context| {
            // Poll both, so that each of them has the waker.
            let has_messages = self.inbox.poll_waiting(context).is_ready();
            let is_due = timer.poll(Some(deadline), context).is_ready();
            if has_messages || is_due { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        let has_slept = self.clock.now() != began && deadline > began;
        if has_slept {
            yield_to_other_tasks().await;
        } else {
            // A busy host must let the runtime poll its sockets too, which takes a system call.
            tokio::task::yield_now().await;
        }
        deadline.max(began)
    }

    /// Ends the handles of a member, unless they have ended before.
    fn end_member(&mut self, group: GroupId, outcome: Ended) {
        assert!(group != METADATA_GROUP, "the metadata group's member ends only with the host");
        if let Some(member) = self.members.remove(&group) {
            member.end(outcome, &mut self.answers);
        }
    }
}
