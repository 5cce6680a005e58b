//! The inbox of a host, for which its consensus thread waits, and the inboxes of its members.
//!
//! Each member has an inbox of its own, so that the requests of one group cannot fill the queue of
//! another. The first message in it puts the member's group into the inbox of the host. So the consensus
//! thread never looks at the inbox of an idle group.

use crate::inbox::{ApplicationInbox, ApplicationMessage, Inbox, LinkMessage};
use driftless_host::{HostRequest, HostResponse, Import, JobDone, LogReport};
use driftless_node::raft::{GroupId, NodeId};
use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::sync::oneshot;

pub(super) type HostInbox = Inbox<HostMessage>;

/// A message for the consensus thread of a host. The boxes keep the more frequent frames small.
pub(super) enum HostMessage {
    /// The inbox of this group's member has messages.
    MemberHasMessages(GroupId),
    /// A message of a link to another host.
    Link(LinkMessage),
    /// The log thread has results.
    Log(Box<LogReport>),
    /// A pool has run a job, which took this long.
    JobDone { done: Box<JobDone>, busy: Duration },
    /// A request to this or another host.
    Request(Box<Call>),
    /// The member of this group must begin with an export.
    Import(GroupId, Box<Import>),
    /// The log thread has panicked, so the host must stop.
    LogPanicked,
}

pub(super) struct Call {
    pub(super) to: NodeId,
    pub(super) request: HostRequest,
    pub(super) response: oneshot::Sender<HostResponse>,
}

/// The consensus thread's end of a member's inbox. Dropping it closes the inbox, so that no caller waits
/// for ever, even after a panic.
///
/// Invariant: either the queue has the waker, or the host was told that the member has messages.
pub(super) struct MemberInbox {
    queue: Arc<Inbox<ApplicationMessage>>,
    waker: Waker,
}

/// Tells the host that the inbox of a group has messages.
struct GroupWaker {
    group: GroupId,
    /// Weak, because the application may keep a handle after the host has stopped.
    host_inbox: Weak<HostInbox>,
}

impl MemberInbox {
    /// An inbox that accepts `pending_bytes_max` of requests between two turns. All members share
    /// the host's memory budget for replies that clients have not read.
    pub(super) fn new(
        group: GroupId,
        host_inbox: &Arc<HostInbox>,
        pending_bytes_max: usize,
    ) -> Self {
        let queue = Arc::new(Inbox::with_budget(pending_bytes_max, host_inbox.budget.clone()));
        let waker = Arc::new(GroupWaker { group, host_inbox: Arc::downgrade(host_inbox) });
        let inbox = Self { queue, waker: waker.into() };
        inbox.wake_host_for_next_message();
        inbox
    }

    /// The application's end of the inbox.
    pub(super) fn sender(&self) -> Arc<dyn ApplicationInbox> {
        self.queue.clone()
    }

    /// Moves all messages to `batch`.
    pub(super) fn take(&self, batch: &mut Vec<ApplicationMessage>) {
        assert!(batch.is_empty(), "the messages of another member were not handled");
        self.queue.take(batch);
        self.wake_host_for_next_message();
    }

    fn wake_host_for_next_message(&self) {
        // The queue keeps the waker only while it is empty, and uses it once.
        if self.queue.poll_waiting(&mut Context::from_waker(&self.waker)).is_ready() {
            self.waker.wake_by_ref();
        }
    }
}

impl Drop for MemberInbox {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        if let Some(host_inbox) = self.host_inbox.upgrade() {
            host_inbox.push(HostMessage::MemberHasMessages(self.group));
        }
    }
}

impl From<LinkMessage> for HostMessage {
    fn from(message: LinkMessage) -> Self {
        Self::Link(message)
    }
}
