//! Identifies the peer that sends on a link, to record when that peer was last heard from.

use super::Direction;
use super::contact::ContactMeter;
use crate::metrics::{Counters, add};
use bytes::Bytes;
use driftless_node::codec::PeerFrame;
use driftless_node::raft::NodeId;
use std::sync::Arc;

/// The member that sends on a link. Members send only on the links that they have opened.
pub(super) enum Sender {
    /// The first frame names the sender.
    Unknown,
    /// The caller, which this member may not dial yet.
    Named(NodeId),
    Peer(Arc<ContactMeter>),
    Nobody,
}

impl Sender {
    pub(super) fn of(direction: Direction<'_>) -> Self {
        match direction {
            Direction::Accepted(_) => Self::Unknown,
            Direction::Dialled(_) => Self::Nobody,
        }
    }

    /// Notes the arrival of frames, of which `first` is the first. The hello does not count, because the
    /// node may refuse it.
    pub(super) fn received(&mut self, first: &Bytes, counters: &Counters) {
        match &*self {
            Self::Unknown => {
                *self = match PeerFrame::decode(first) {
                    Ok((_, PeerFrame::Hello(hello))) => Self::Named(hello.node_id),
                    _ => Self::Nobody,
                };
                return;
            }
            Self::Named(peer) => {
                *self = counters.known_contact(*peer).map_or(Self::Named(*peer), Self::Peer);
            }
            _ => {}
        }
        if let Self::Peer(contact) = self {
            contact.heard();
        }
    }

    pub(super) fn count(&self, bytes: usize) {
        if let Self::Peer(contact) = self {
            add(&contact.bytes_in, bytes as u64);
        }
    }
}
