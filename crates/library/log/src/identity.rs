//! The files `identity` and `boots`, and the encoding of `peers`.

use crate::api::{AcknowledgedState, Identity, KnownPeer};
use crate::disk::Disk;
use crate::error::{Damage, OpenError};
use crate::log::Log;
use crate::mirrored_file;
use driftless_codec::frame::BootHistory;
use driftless_raft::{Index, NodeId, Term};
use std::collections::BTreeMap;
use std::io;

pub(crate) const IDENTITY: &str = "identity";
pub(crate) const PEERS: &str = "peers";
pub(crate) const BOOTS: &str = "boots";

impl<D: Disk> Log<D> {
    /// Persists the longest lease promise that this process may give, before it gives one.
    /// This works on a full disk.
    pub fn persist_lease_promise(&mut self, lease_promise_us: u64) -> io::Result<()> {
        let identity = Identity { lease_promise_us, ..self.identity.clone() };
        if identity != self.identity {
            write_boots(&self.disk, &identity)?;
            self.identity = identity;
        }
        Ok(())
    }
}

/// Creating a log ends with writing `identity`: if the file exists, there is a log.
pub(crate) fn exists<D: Disk>(disk: &D) -> io::Result<bool> {
    Ok(disk.list("")?.iter().any(|name| name == IDENTITY))
}

pub(crate) fn write_identity<D: Disk>(disk: &D, identity: &Identity) -> io::Result<()> {
    let Identity { cluster_id, node_id, incarnation, replacement, .. } = identity;
    let content = [*cluster_id, node_id.0, *incarnation, u64::from(*replacement)];
    mirrored_file::replace(disk, IDENTITY, &bytes(content))
}

/// Reads `identity` and `boots`.
pub(crate) fn read_identity<D: Disk>(disk: &D) -> Result<Identity, OpenError> {
    let content = mirrored_file::read(disk, IDENTITY)?;
    let words_here = words(IDENTITY, &content)?;
    let &[cluster_id, node_id, incarnation, replacement] = words_here.as_slice() else {
        return Err(wrong_length(IDENTITY).into());
    };
    let content = read_present(disk, BOOTS)?;
    let words_here = words(BOOTS, &content)?;
    let [boots, lease_promise_us, ref boot_history @ ..] = *words_here.as_slice() else {
        return Err(wrong_length(BOOTS).into());
    };
    let boot_history = BootHistory(boot_history.try_into().map_err(|_| wrong_length(BOOTS))?);
    let replacement = replacement != 0;
    let created = Identity::new(cluster_id, NodeId(node_id), incarnation);
    Ok(Identity { boots, replacement, lease_promise_us, boot_history, ..created })
}

/// Creates the file `boots`, before `identity` exists.
pub(crate) fn create_boots<D: Disk>(disk: &D, identity: &Identity) -> io::Result<()> {
    mirrored_file::replace(disk, BOOTS, &boots_row(identity))
}

/// Updates the file `boots` in place. Its size does not change, so this works on a full disk.
pub(crate) fn write_boots<D: Disk>(disk: &D, identity: &Identity) -> io::Result<()> {
    mirrored_file::rewrite(disk, BOOTS, &boots_row(identity))
}

fn boots_row(identity: &Identity) -> Vec<u8> {
    bytes([identity.boots, identity.lease_promise_us].into_iter().chain(identity.boot_history.0))
}

pub(crate) fn write_peers<D: Disk>(
    disk: &D,
    peers: &BTreeMap<NodeId, KnownPeer>,
) -> io::Result<()> {
    mirrored_file::replace(disk, PEERS, &peer_rows(peers))
}

/// Updates the file in place. `peers` must have as many items as before, so this works on a
/// full disk.
pub(crate) fn rewrite_peers<D: Disk>(
    disk: &D,
    peers: &BTreeMap<NodeId, KnownPeer>,
) -> io::Result<()> {
    mirrored_file::rewrite(disk, PEERS, &peer_rows(peers))
}

fn peer_rows(peers: &BTreeMap<NodeId, KnownPeer>) -> Vec<u8> {
    let row = |(id, peer): (&NodeId, &KnownPeer)| {
        let KnownPeer { incarnation, boots, nonce, boot_digest, acknowledged } = *peer;
        let AcknowledgedState { term, stored, committed } = acknowledged;
        [id.0, incarnation, boots, nonce, boot_digest, term.0, stored.0, committed.0]
    };
    bytes(peers.iter().flat_map(row))
}

pub(crate) fn read_peers<D: Disk>(disk: &D) -> Result<BTreeMap<NodeId, KnownPeer>, OpenError> {
    let content = read_present(disk, PEERS)?;
    let words = words(PEERS, &content)?;
    let (rows, rest) = words.as_chunks();
    if !rest.is_empty() {
        return Err(wrong_length(PEERS).into());
    }
    let peer = |row: &[u64; 8]| {
        let [id, incarnation, boots, nonce, boot_digest, term, stored, committed] = *row;
        let (stored, committed) = (Index(stored), Index(committed));
        let acknowledged = AcknowledgedState { term: Term(term), stored, committed };
        (NodeId(id), KnownPeer { incarnation, boots, nonce, boot_digest, acknowledged })
    };
    Ok(rows.iter().map(peer).collect())
}

/// Reads a file that was created before `identity`.
fn read_present<D: Disk>(disk: &D, name: &str) -> Result<Vec<u8>, OpenError> {
    match mirrored_file::read(disk, name) {
        Err(OpenError::Io(error)) if error.kind() == io::ErrorKind::NotFound => {
            Err(Damage { file: name.to_owned(), offset: 0, what: "the file is missing" }.into())
        }
        other => other,
    }
}

fn bytes(words: impl IntoIterator<Item = u64>) -> Vec<u8> {
    words.into_iter().flat_map(u64::to_le_bytes).collect()
}

fn words(file: &str, content: &[u8]) -> Result<Vec<u64>, Damage> {
    if !content.len().is_multiple_of(8) {
        return Err(wrong_length(file));
    }
    Ok(content.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect())
}

fn wrong_length(file: &str) -> Damage {
    Damage { file: file.to_owned(), offset: 0, what: "the file has an invalid length" }
}
