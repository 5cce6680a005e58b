//! The initial state of a cluster that is restored from a backup.
//!
//! Each member starts with a snapshot at the same position, as if all of them had committed it. So
//! they need not exchange any data.

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::Sessions;
use crate::apply::sidecar;
use bytes::Bytes;
use driftless_codec::{BootstrapId, Entries, Founders, PeerAddress, Versions, successor_address};
use driftless_log::{KnownCluster, Record, SnapshotMeta};
use driftless_raft::{GroupId, HardState, Membership, NodeId, Position, Term};
use std::collections::BTreeMap;

/// The state of a member before its first start.
#[derive(Clone, Debug)]
pub struct RestoredState {
    /// The identity of the snapshot.
    pub meta: SnapshotMeta,
    /// The node's own part of the snapshot.
    pub sidecar: Bytes,
    /// The record of the log that refers to the snapshot.
    pub record: Record,
    /// The members' addresses and the identity of the bootstrap, for the data directory.
    pub cluster: KnownCluster,
}

/// Returns the initial state of a cluster that continues another cluster from its snapshot at
/// `last`, in which `agreed` were the agreed versions.
///
/// Neither versions nor positions go back. The new snapshot is later than `last`, so a state machine
/// that has stored `last` with the sidecar of the other cluster loads it again after a crash.
pub fn continued_state(
    group: GroupId,
    addresses: &BTreeMap<NodeId, String>,
    checksum: u64,
    last: Position,
    agreed: Versions,
) -> RestoredState {
    restored_state(
        last,
        agreed,
        group,
        Membership::of(addresses.keys().copied()),
        addresses,
        checksum,
    )
}

/// The agreed versions in the sidecar of a snapshot; `None` if it cannot be decoded.
pub fn versions_in(sidecar: &Bytes) -> Option<Versions> {
    Some(sidecar::decode(sidecar).ok()??.1.agreed())
}

/// The bootstrap ID in the sidecar of a snapshot, as far as it is known.
pub fn bootstrap_in(sidecar: &Bytes) -> BootstrapId {
    sidecar::decode(sidecar).ok().flatten().map_or_default(|(_, members)| members.founding())
}

/// Returns the initial state of a cluster with these members and their addresses.
///
/// `checksum` is a checksum of the state machine. Members with different checksums belong to
/// different bootstraps, and refuse each other. So they cannot start from different backups.
pub fn restored_state(
    last: Position,
    agreed: Versions,
    group: GroupId,
    membership: Membership,
    addresses: &BTreeMap<NodeId, String>,
    checksum: u64,
) -> RestoredState {
    // The position of the snapshot. Its entry never existed.
    let at = Position { term: Term(last.term.0 + 1), index: last.index.next() };
    let founding = BootstrapId::by(&membership).completed(checksum ^ checksum >> 32);
    let address =
        |(id, address): (&NodeId, &String)| PeerAddress { node_id: *id, address: address.clone() };
    let mut published: Vec<PeerAddress> = addresses.iter().map(address).collect();
    published.push(successor_address(founding));
    let mut applied_members = AppliedMembers::of(membership.clone());
    let founders = Founders { membership: membership.clone(), contacts: published };
    applied_members.apply_founders(at.index, founders);
    applied_members.agree(agreed);
    let meta = SnapshotMeta { last: at, membership };
    let record = Record {
        group,
        hard_state: HardState { current_term: at.term, voted_for: None, commit_index: at.index },
        truncate_from: None,
        snapshot: Some(Box::new(meta.clone())),
        entries: Entries::default(),
    };
    let through = at.index;
    let cluster = KnownCluster { founding, addresses: addresses.clone(), through };
    let sidecar = sidecar::encode(&Sessions::default(), &applied_members);
    RestoredState { meta, sidecar, record, cluster }
}

/// Adds the members that another program has removed from the cluster, so that they stay out.
pub fn add_removed(state: &mut RestoredState, removed: &[NodeId]) {
    let decoded = sidecar::decode(&state.sidecar).ok().flatten();
    let (sessions, mut members) = decoded.expect("a restored state has a sidecar");
    members.add_removed(removed);
    state.sidecar = sidecar::encode(&sessions, &members);
}
