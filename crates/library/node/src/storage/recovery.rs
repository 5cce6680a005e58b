//! The last resort: recovery from one survivor, which becomes the only member of a cluster that has
//! lost its quorum for good.

use driftless_codec::membership::encode_membership;
use driftless_codec::{BootstrapId, Entry, EntryKind, Founders, successor_address};
use driftless_log::{Identity, KnownCluster, Record, Recovered as Found};
use driftless_raft::{HardState, Index, Membership, NodeId, Position, Term};
use std::collections::BTreeSet;

/// The result of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovered {
    /// The survivor, which is now the only member.
    pub node_id: NodeId,
    /// The survivor's cluster.
    pub cluster_id: u64,
    /// The last entry of its log. Acknowledged entries after it, which only other members had
    /// stored, are lost.
    pub last: Position,
    /// The last entry that the survivor knew to be committed. The entries after it, up to `last`,
    /// become committed now, whether they were acknowledged or not.
    pub commit_index: Index,
    /// The former other members. Their IDs cannot be reused. If one of them still runs, it is
    /// refused. Do not start them again.
    pub removed: BTreeSet<NodeId>,
    /// The position of the new membership in the log.
    pub at: Position,
}

/// Why a member cannot be the survivor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoSurvivor {
    /// This entry is damaged, and no other member is left to supply it.
    #[error("entry {0} is damaged on this disk: recover from another survivor")]
    Damaged(Position),
    /// This member is a witness, which stores no data.
    #[error("member {0} is a witness and holds no data: recover from another survivor")]
    Witness(NodeId),
    /// This member does not belong to the cluster, according to its log.
    #[error("member {0} does not belong to its cluster: recover from a member that does")]
    NotAMember(NodeId),
    /// This member is the only voter already, and needs no recovery.
    #[error("member {0} is the only voter already, so start it without a recovery")]
    Alone(NodeId),
}

/// Returns the record that makes the member with this log the only one of its cluster, and the
/// result of the recovery. The record takes effect when it is durable at the end of the log.
///
/// With this record, the member votes for itself in the next term, and changes the membership
/// without a quorum. This breaks the guarantees of Raft. So recover only one survivor, the member
/// with the most up-to-date log, and never start the others again.
pub fn recovery(identity: &Identity, found: &Found) -> Result<(Record, Recovered), NoSurvivor> {
    let me = identity.node_id;
    if let Some(&damaged) = found.damaged.first() {
        return Err(NoSurvivor::Damaged(damaged));
    }
    let before = &found.membership;
    if !before.contains(me) {
        return Err(NoSurvivor::NotAMember(me));
    }
    if before.is_witness(me) {
        return Err(NoSurvivor::Witness(me));
    }
    if before.iter().eq([me]) && before.voters.contains(&me) {
        return Err(NoSurvivor::Alone(me));
    }
    let last = found.trail.last();
    let term = found.hard_state.current_term.next();
    let mut entries = Vec::from(entries_to_continue_alone(identity, before, last.index, term));
    let at = entries[1].position;
    entries.push(Entry {
        position: Position { term, index: at.index.next() },
        kind: EntryKind::PeerAddress,
        payload: successor_address(cluster_after_recovery(identity).founding).encode(),
    });

    let commit_index = found.hard_state.commit_index;
    let record = Record {
        group: found.group,
        hard_state: HardState { current_term: term, voted_for: Some(me), commit_index },
        truncate_from: None,
        snapshot: None,
        entries: entries.into(),
    };
    let removed = before.iter().filter(|id| *id != me).collect();
    let cluster_id = identity.cluster_id;
    Ok((record, Recovered { node_id: me, cluster_id, last, commit_index, removed, at }))
}

/// The file of addresses that must precede the record of [`recovery`]. It has a new bootstrap ID, because the survivor
/// may be a copy, whose original cluster still runs.
pub fn cluster_after_recovery(identity: &Identity) -> KnownCluster {
    let random = identity.cluster.founding.0 ^ identity.incarnation ^ identity.boot_history.0[0];
    let founding = BootstrapId::by(&Membership::of([identity.node_id])).completed(random);
    KnownCluster { founding, ..identity.cluster.clone() }
}

/// The entries of `term`, after the entry `last`, that replace the members `before` by this member alone.
pub(crate) fn entries_to_continue_alone(
    identity: &Identity,
    before: &Membership,
    last: Index,
    term: Term,
) -> [Entry; 2] {
    let mut alone = Membership::of([identity.node_id]);
    if identity.replacement {
        // This member does not remember its votes and acknowledgements, but the members that
        // relied on them are gone.
        alone.readmitted.insert(identity.node_id, identity.incarnation);
    }
    let entry = |after: u64, kind, payload| {
        let position = Position { term, index: Index(last.0 + after) };
        Entry { position, kind, payload }
    };
    // From the first of the two entries, members that join later learn the former members.
    let founders = Founders { membership: before.clone(), contacts: Vec::new() };
    [
        entry(1, EntryKind::Founders, founders.encode()),
        entry(2, EntryKind::Membership, encode_membership(&alone)),
    ]
}
