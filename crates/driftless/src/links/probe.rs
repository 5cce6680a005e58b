//! Probes: measure the round-trip time to each peer. As in etcd, each member sends a small request
//! to every other member every few seconds, on a separate connection. So the round-trip time is
//! also known between followers, and does not include disk latency. A probe also shows whether
//! the next link would pass the TLS handshake.

use super::LinkContext;
use super::contact::LinkRefusal;
use crate::net::address::Address;
use crate::net::lookup::round_trip;
use bytes::Bytes;
use driftless_node::codec::PeerFrame;
use driftless_node::raft::NodeId;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PROBE_EVERY: Duration = Duration::from_secs(5);

/// Measures the round-trip time to `peer` for the metrics, until the future is dropped.
pub(super) async fn probe(
    context: &LinkContext,
    peer: NodeId,
    at: SocketAddr,
    address: Address<'_>,
) -> Infallible {
    loop {
        sleep(PROBE_EVERY).await;
        let answer = round_trip(at, &address, context.security.as_deref());
        match timeout(context.limits.handshake_max, answer).await {
            Ok(Ok(took)) => context.counters.round_trip(peer, took),
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                context.counters.contact(peer).set_refusal(Some(LinkRefusal::Tls));
                context.failures.log(format!(
                    "the link to member {peer} is open, but a new connection fails: {error}"
                ));
            }
            // If the peer does not answer, its link fails too, and the metrics count that failure.
            _ => {}
        }
    }
}

/// Whether a frame is a lookup or its reply, for a probe or for a member that looks up its cluster. A
/// link that begins with one ends after the reply.
pub(super) fn is_lookup(frame: &Bytes) -> bool {
    matches!(
        PeerFrame::decode(frame),
        Ok((_, PeerFrame::Lookup { .. } | PeerFrame::LookupReply { .. }))
    )
}
