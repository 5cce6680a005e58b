//! Links between members of one process. Frames are encoded as for a socket, but the sending
//! consensus thread adds them directly to the inbox of the other one, without a system call.
//!
//! As with sockets, a link that ended is dialled again while the peer runs, until the node hangs
//! up. A link that is cut closes, and is dialled again when it is healed.

use crate::inbox::{LinkInbox, LinkMessage, PeerLink};
use bytes::Bytes;
use driftless_node::raft::NodeId;
use driftless_node::{Frame, LinkId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

#[cfg(test)]
mod tests;

/// The first pause before a link that ended early is dialled again. Each further pause is twice as
/// long.
const REDIAL_MIN: Duration = Duration::from_millis(5);

/// The longest pause. A link that lasted longer than this is dialled again at once.
const REDIAL_MAX: Duration = Duration::from_millis(500);

/// The running members of one process, and the links between them.
#[derive(Clone)]
pub(crate) struct LocalNetwork {
    state: Arc<watch::Sender<NetworkState>>,
    next_link: Arc<AtomicU64>,
}

#[derive(Default)]
struct NetworkState {
    running: BTreeMap<NodeId, Arc<dyn LinkInbox>>,
    /// The pairs of members that cannot connect, in both orders.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// The newest link from each member to each other one.
    links: Mutex<BTreeMap<(NodeId, NodeId), Weak<LinkState>>>,
}

/// A running member in its [`LocalNetwork`]. Peers can connect to it until this is dropped.
pub(crate) struct Registration {
    network: LocalNetwork,
    node_id: NodeId,
    inbox: Arc<dyn LinkInbox>,
}

/// Dials the other members of a [`LocalNetwork`] for one member.
#[derive(Clone)]
pub(crate) struct LocalDialler {
    network: LocalNetwork,
    pub(super) node_id: NodeId,
    inbox: Arc<dyn LinkInbox>,
}

impl LocalNetwork {
    pub(crate) fn new() -> Self {
        Self { state: Arc::default(), next_link: Arc::new(AtomicU64::new(1)) }
    }

    /// Lets the other members connect to `node_id`, whose messages go to `inbox`.
    pub(crate) fn register(&self, node_id: NodeId, inbox: Arc<dyn LinkInbox>) -> Registration {
        self.state.send_modify(|state| {
            state.running.insert(node_id, inbox.clone());
        });
        Registration { network: self.clone(), node_id, inbox }
    }

    /// The dialler of the member with this `inbox`.
    pub(crate) fn dialler(&self, node_id: NodeId, inbox: Arc<dyn LinkInbox>) -> LocalDialler {
        LocalDialler { network: self.clone(), node_id, inbox }
    }

    /// Closes the links between two members, and prevents new ones.
    pub(crate) fn cut(&self, one: NodeId, other: NodeId) {
        self.state.send_modify(|state| {
            for ends in [(one, other), (other, one)] {
                state.cut.insert(ends);
                if let Some(link) = state.links.get_mut().get(&ends).and_then(Weak::upgrade) {
                    link.close();
                }
            }
        });
    }

    /// Lets all members connect again.
    pub(crate) fn heal_all(&self) {
        self.state.send_modify(|state| state.cut.clear());
    }

    /// Lets two members connect again.
    pub(crate) fn heal(&self, one: NodeId, other: NodeId) {
        let is_other = |ends: &(NodeId, NodeId)| *ends != (one, other) && *ends != (other, one);
        self.state.send_modify(|state| state.cut.retain(is_other));
    }

    pub(crate) fn is_cut(&self, one: NodeId, other: NodeId) -> bool {
        self.state.borrow().cut.contains(&(one, other))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let is_this = |inbox: &Arc<dyn LinkInbox>| Arc::ptr_eq(inbox, &self.inbox);
        self.network.state.send_if_modified(|NetworkState { running, .. }| {
            // If the member was restarted, its new registration is kept.
            running.get(&self.node_id).is_some_and(is_this)
                && running.remove(&self.node_id).is_some()
        });
    }
}

impl LocalDialler {
    /// Keeps a link to `peer` open until the future is dropped.
    pub(crate) async fn dial(self, peer: NodeId) {
        let mut network = self.network.state.subscribe();
        let ends = (self.node_id, peer);
        let can_connect =
            |state: &NetworkState| state.running.contains_key(&peer) && !state.cut.contains(&ends);
        let mut pause = REDIAL_MIN;
        loop {
            let link = Arc::new(LinkState::default());
            let remote = match network.wait_for(can_connect).await {
                // The state is locked here, so a later cut finds the link.
                Ok(state) => {
                    state.links.lock().insert(ends, Arc::downgrade(&link));
                    state.running[&peer].clone()
                }
                Err(_) => return,
            };
            let opened = Instant::now();
            let id = LinkId(self.network.next_link.fetch_add(1, Ordering::Relaxed));
            OpenLink::open(id, link, &self.inbox, &remote, peer).ended().await;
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
    ends: [Arc<dyn LinkInbox>; 2],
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
    fn open(
        id: LinkId,
        state: Arc<LinkState>,
        from: &Arc<dyn LinkInbox>,
        to: &Arc<dyn LinkInbox>,
        peer: NodeId,
    ) -> Self {
        let end = |remote: &Arc<dyn LinkInbox>| {
            let (remote, state) = (remote.clone(), state.clone());
            Arc::new(LocalLink { id, remote, state, queue: Mutex::default() })
        };
        // The accepting end comes first, because the dialling end sends its hello at once.
        to.push_link_message(LinkMessage::Accepted(end(from)));
        from.push_link_message(LinkMessage::Connected { link: end(to), peer });
        Self { id, ends: [from.clone(), to.clone()], state }
    }

    async fn ended(self) {
        self.state.closed.notified().await;
    }
}

impl Drop for OpenLink {
    fn drop(&mut self) {
        self.state.close();
        for end in &self.ends {
            end.push_link_message(LinkMessage::Closed(self.id));
        }
    }
}

/// One end of a link, as its consensus thread uses it.
pub(crate) struct LocalLink {
    id: LinkId,
    remote: Arc<dyn LinkInbox>,
    /// Shared by both ends, because either may close the link.
    state: Arc<LinkState>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    frames: Vec<Bytes>,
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
        queue.frames.push(frame);
    }

    fn flush(&self) {
        let mut queue = self.queue.lock();
        let bytes = std::mem::take(&mut queue.bytes);
        if !self.state.is_closed.load(Ordering::Relaxed) {
            self.remote.push_frames(self.id, &mut queue.frames, bytes);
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
