//! Links between members of one process. Frames are encoded as for a socket, but the sending
//! consensus thread adds them directly to the inbox of the other one, without a system call.
//!
//! As with sockets, a link that ended is dialled again while the peer runs, until the node hangs
//! up.

use crate::inbox::{Inbox, Message, PeerLink};
use driftless_node::raft::NodeId;
use driftless_node::{Event, Frame, LinkId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

#[cfg(test)]
#[path = "local_tests.rs"]
mod tests;

/// The first pause before a link that ended early is dialled again. Each further pause is twice as
/// long.
const REDIAL_MIN: Duration = Duration::from_millis(5);

/// The longest pause. A link that lasted longer than this is dialled again at once.
const REDIAL_MAX: Duration = Duration::from_millis(500);

/// The running members of one process, and the links between them.
#[derive(Clone)]
pub(crate) struct LocalNetwork {
    running: Arc<watch::Sender<BTreeMap<NodeId, Arc<Inbox>>>>,
    next_link: Arc<AtomicU64>,
}

/// A running member in its [`LocalNetwork`]. Peers can connect to it until this is dropped.
pub(crate) struct Registration {
    network: LocalNetwork,
    node_id: NodeId,
    inbox: Arc<Inbox>,
}

/// Dials the other members of a [`LocalNetwork`] for one member.
#[derive(Clone)]
pub(crate) struct LocalDialler {
    network: LocalNetwork,
    inbox: Arc<Inbox>,
}

impl LocalNetwork {
    pub(crate) fn new() -> Self {
        let (running, _) = watch::channel(BTreeMap::new());
        Self { running: Arc::new(running), next_link: Arc::new(AtomicU64::new(1)) }
    }

    /// Lets the other members connect to `node_id`, whose messages go to `inbox`.
    pub(crate) fn register(&self, node_id: NodeId, inbox: Arc<Inbox>) -> Registration {
        self.running.send_modify(|running| {
            running.insert(node_id, inbox.clone());
        });
        Registration { network: self.clone(), node_id, inbox }
    }

    /// The dialler of the member with this `inbox`.
    pub(crate) fn dialler(&self, inbox: Arc<Inbox>) -> LocalDialler {
        LocalDialler { network: self.clone(), inbox }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let is_this = |inbox: &Arc<Inbox>| Arc::ptr_eq(inbox, &self.inbox);
        self.network.running.send_if_modified(|running| {
            // If the member was restarted, its new registration is kept.
            running.get(&self.node_id).is_some_and(is_this)
                && running.remove(&self.node_id).is_some()
        });
    }
}

impl LocalDialler {
    /// Keeps a link to `peer` open until the future is dropped.
    pub(crate) async fn dial(self, peer: NodeId) {
        let mut running = self.network.running.subscribe();
        let mut pause = REDIAL_MIN;
        loop {
            let remote = match running.wait_for(|running| running.contains_key(&peer)).await {
                Ok(running) => running[&peer].clone(),
                Err(_) => return,
            };
            let opened = Instant::now();
            let id = LinkId(self.network.next_link.fetch_add(1, Ordering::Relaxed));
            OpenLink::open(id, &self.inbox, &remote, peer).ended().await;
            if opened.elapsed() > REDIAL_MAX {
                pause = REDIAL_MIN;
                continue;
            }
            sleep(pause).await;
            pause = (pause * 2).min(REDIAL_MAX);
        }
    }
}

/// An open link, owned by the task that dialled it. Dropping it closes the link for both members.
struct OpenLink {
    id: LinkId,
    ends: [Arc<Inbox>; 2],
    state: Arc<LinkState>,
}

#[derive(Default)]
struct LinkState {
    is_closed: AtomicBool,
    closed: Notify,
}

impl LinkState {
    fn close(&self) {
        if !self.is_closed.swap(true, Ordering::Relaxed) {
            self.closed.notify_one();
        }
    }
}

impl OpenLink {
    /// Opens a link from the dialling member with the inbox `from` to `peer` with the inbox `to`.
    fn open(id: LinkId, from: &Arc<Inbox>, to: &Arc<Inbox>, peer: NodeId) -> Self {
        let state = Arc::new(LinkState::default());
        let end = |remote: &Arc<Inbox>| {
            let (remote, state) = (remote.clone(), state.clone());
            Arc::new(LocalLink { id, remote, state, queue: Mutex::default() })
        };
        let open = Self { id, ends: [from.clone(), to.clone()], state: state.clone() };
        // The accepting end comes first, because the dialling end sends its hello at once.
        to.push(Message::opened(end(from), Event::Accepted { link: id }));
        from.push(Message::opened(end(to), Event::Connected { link: id, peer }));
        open
    }

    async fn ended(self) {
        self.state.closed.notified().await;
    }
}

impl Drop for OpenLink {
    fn drop(&mut self) {
        self.state.close();
        for end in &self.ends {
            end.push(Message::event(Event::Closed { link: self.id }));
        }
    }
}

/// One end of a link, as its consensus thread uses it.
pub(crate) struct LocalLink {
    id: LinkId,
    remote: Arc<Inbox>,
    /// Shared by both ends, because either may close the link.
    state: Arc<LinkState>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    frames: Vec<Event>,
    bytes: usize,
}

impl PeerLink for LocalLink {
    fn id(&self) -> LinkId {
        self.id
    }

    fn queue(&self, frame: Frame) {
        let mut parts = frame.parts;
        let frame = match &mut parts[..] {
            [whole] => std::mem::take(whole),
            parts => parts.concat().into(),
        };
        let mut queue = self.queue.lock();
        queue.bytes += frame.len();
        queue.frames.push(Event::Frame { link: self.id, frame });
    }

    fn flush(&self) {
        let mut queue = self.queue.lock();
        let bytes = std::mem::take(&mut queue.bytes);
        if !self.state.is_closed.load(Ordering::Relaxed) {
            self.remote.push_frames(queue.frames.drain(..), bytes);
        }
    }

    fn close(&self) {
        self.flush();
        self.state.close();
    }

    fn remote_address(&self) -> String {
        "this process".to_owned()
    }
}

impl Drop for LocalLink {
    /// Closes the link if the consensus thread panicked, or never received this end. (The inbox may
    /// be locked at this moment, so the dialling task notifies both ends.)
    fn drop(&mut self) {
        self.state.close();
    }
}
