//! The first frame of a peer connection, for a member that waits with etcd's files and has no node yet.
//!
//! Such members exchange a lookup, which a node answers too. A hello would make a node record a data
//! directory that does not exist yet.

use driftless::Bytes;
use driftless::raft::{Membership, NodeId};
use driftless_node::codec::PeerFrame;
use driftless_node::codec::frame::frame_len;

pub use driftless_node::codec::frame::HEADER_BYTES;

const FRAME_BYTES_MAX: usize = 64 << 10;

/// The address that the member `id` states in its lookup.
pub fn address(cluster_id: u64, id: u64) -> String {
    format!("takeover/{cluster_id:x}/{id:x}")
}

/// The length of the frame with this header, unless it cannot be a first frame.
pub fn length(header: &[u8]) -> Option<usize> {
    frame_len(header).ok().filter(|length| (HEADER_BYTES..=FRAME_BYTES_MAX).contains(length))
}

/// The caller of the member `id`, and the reply to its lookup. The hello of a node gets no reply.
pub fn answer(frame: &Bytes, cluster_id: u64, id: u64) -> Option<(u64, Option<Vec<u8>>)> {
    match PeerFrame::decode(frame).ok()? {
        (_, PeerFrame::Hello(hello)) if (hello.cluster_id, hello.to.0) == (cluster_id, id) => {
            Some((hello.node_id.0, None))
        }
        (group, PeerFrame::Lookup { address }) => {
            let caller = address.strip_prefix(&format!("takeover/{cluster_id:x}/"))?;
            let (member, membership) = (Some(NodeId(id)), Membership::default());
            let reply =
                PeerFrame::LookupReply { cluster_id, member, membership, addresses: [].into() };
            Some((u64::from_str_radix(caller, 16).ok()?, Some(reply.encode(group).concat())))
        }
        _ => None,
    }
}
