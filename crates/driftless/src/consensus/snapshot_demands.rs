//! The callers of [`Handle::snapshot`](crate::Handle::snapshot) that wait for their snapshot.

use driftless_node::raft::{Index, Position};
use std::io;
use tokio::sync::oneshot;

/// Gets the last entry of the snapshot, or the reason why it was not saved.
pub(crate) type SnapshotReply = oneshot::Sender<io::Result<Position>>;

/// The callers, each with the entry that its snapshot must cover.
#[derive(Default)]
pub(crate) struct SnapshotDemands(Vec<(Index, SnapshotReply)>);

impl SnapshotDemands {
    pub(crate) fn add(&mut self, least: Index, reply: SnapshotReply) {
        self.0.push((least, reply));
    }

    /// Answers the callers for which the newest snapshot is recent enough.
    pub(crate) fn answer(&mut self, newest: Option<Position>) {
        let Some(newest) = newest else { return };
        for (_, reply) in self.0.extract_if(.., |(least, _)| *least <= newest.index) {
            let _ = reply.send(Ok(newest));
        }
    }

    /// A snapshot could not be saved.
    pub(crate) fn fail(&mut self, why: &str) {
        for (_, reply) in self.0.drain(..) {
            let _ = reply.send(Err(io::Error::other(why)));
        }
    }
}
