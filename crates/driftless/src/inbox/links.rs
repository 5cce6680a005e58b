//! The messages of links to the consensus thread, and that thread's side of a link.

use super::Inbox;
use bytes::Bytes;
use driftless_node::raft::NodeId;
use driftless_node::{Frame, LinkId};
use std::sync::Arc;

/// The size of queued frames at which the links stop reading.
const LINK_BYTES_MAX: usize = 32 << 20;

/// A link to a peer, as the consensus thread uses it.
pub(crate) trait PeerLink: Send + Sync {
    fn id(&self) -> LinkId;

    /// The name of its other end, for messages.
    fn remote_address(&self) -> String;

    /// Queues a frame.
    fn queue(&self, frame: Frame);

    /// Sends the queued frames.
    fn flush(&self);

    /// Closes the link after the queued frames are sent.
    fn close(&self);
}

/// A message of a link.
pub(crate) enum LinkMessage {
    /// A peer has opened this link.
    Accepted(Arc<dyn PeerLink>),
    /// This process has opened a link to `peer`.
    Connected { link: Arc<dyn PeerLink>, peer: NodeId },
    /// A complete frame has arrived.
    Frame { link: LinkId, frame: Bytes },
    /// Either end has closed the link.
    Closed(LinkId),
}

/// The inbox of a single group's member or of a host, as its links use it.
pub(crate) trait LinkInbox: Send + Sync {
    /// Adds a message.
    fn push_link_message(&self, message: LinkMessage);

    /// Takes all of `frames`, which have a total size of `bytes`, with one wake-up.
    fn push_frames(&self, link: LinkId, frames: &mut Vec<Bytes>, bytes: usize);

    /// Whether links should pause reading.
    fn is_full_of_frames(&self) -> bool;
}

impl<M: From<LinkMessage> + Send> LinkInbox for Inbox<M> {
    fn push_link_message(&self, message: LinkMessage) {
        self.push(message.into());
    }

    fn push_frames(&self, link: LinkId, frames: &mut Vec<Bytes>, bytes: usize) {
        let messages = frames.drain(..).map(|frame| M::from(LinkMessage::Frame { link, frame }));
        self.change(|state| {
            if !state.closed {
                state.link_bytes += bytes;
                state.messages.extend(messages);
            }
        });
    }

    fn is_full_of_frames(&self) -> bool {
        self.state.lock().link_bytes > LINK_BYTES_MAX
    }
}
