//! The peers that the member knows. Their data directories are remembered, to detect a peer
//! that lost its disk or uses an older copy of it.

use crate::api::KnownPeer;
use crate::disk::Disk;
use crate::identity::{rewrite_peers, write_peers};
use crate::log::Log;
use driftless_raft::NodeId;
use std::collections::BTreeMap;
use std::io;

impl<D: Disk> Log<D> {
    /// Persists what is known about a peer. After an error, the previous state still applies.
    /// Updating a known peer needs no disk space. The default value removes the peer.
    pub fn remember_peer(&mut self, peer: NodeId, known: KnownPeer) -> io::Result<()> {
        if self.peers.get(&peer) == Some(&known) {
            return Ok(());
        }
        let mut peers = self.peers.clone();
        let is_forgotten = known == KnownPeer::default();
        let before = if is_forgotten { peers.remove(&peer) } else { peers.insert(peer, known) };
        match before {
            None if is_forgotten => return Ok(()),
            Some(_) if !is_forgotten => rewrite_peers(&self.disk, &peers)?,
            _ => write_peers(&self.disk, &peers)?,
        }
        self.peers = peers;
        Ok(())
    }

    /// All known peers.
    pub fn known_peers(&self) -> &BTreeMap<NodeId, KnownPeer> {
        &self.peers
    }
}
