//! The identities of the peers' data directories. A member that lost its disk, or has an older
//! copy of it, does not remember its votes and acknowledgements. Such a member is refused, with
//! the reason.

use crate::peers::dialling::MembershipView;
use driftless_codec::frame::{DiskId, DiskOrigin, Hello, HelloRefusal};
use driftless_log::{AcknowledgedState, KnownPeer};
use driftless_raft::{Index, Membership, NodeId, Term};
use std::collections::BTreeMap;

/// The maximum number of remembered peers that are not members.
pub(crate) const NON_MEMBERS_MAX: usize = 64;

/// The identities of the peers that have connected so far.
#[derive(Debug)]
pub(crate) struct PeerIdentities {
    known: BTreeMap<NodeId, KnownPeer>,
    /// The identities that are on disk.
    persisted: BTreeMap<NodeId, KnownPeer>,
    /// Peers whose identity is not persisted yet. Their messages are not accepted before it is.
    unpersisted: BTreeMap<NodeId, KnownPeer>,
    /// Members that returned with another disk.
    lost: BTreeMap<NodeId, Replacement>,
    /// Peers with a replaced disk that were accepted because they were no members, and its incarnation.
    replaced_non_members: BTreeMap<NodeId, u64>,
}

/// A new disk that has called this member.
#[derive(Clone, Copy, Debug)]
struct Replacement {
    incarnation: u64,
    /// The re-admitted disk of its member at the time of the call. After another re-admission, the call is outdated.
    replaces: Option<u64>,
}

impl Replacement {
    fn waits(self, id: NodeId, in_force: &Membership) -> bool {
        in_force.contains(id) && in_force.readmitted.get(&id).copied() == self.replaces
    }
}

impl PeerIdentities {
    pub(crate) fn new(mut known: BTreeMap<NodeId, KnownPeer>) -> Self {
        known.retain(|_, known| *known != KnownPeer::default());
        let persisted = known.clone();
        let (unpersisted, lost, replaced_non_members) = Default::default();
        Self { known, persisted, unpersisted, lost, replaced_non_members }
    }

    /// Returns why a peer with this data directory must be refused, if it must.
    pub(crate) fn check_disk(
        &mut self,
        id: NodeId,
        disk: DiskId,
        view: MembershipView<'_>,
    ) -> Option<HelloRefusal> {
        let MembershipView { in_force, in_force_at, .. } = view;
        let readmitted = in_force.readmitted.get(&id);
        let is_readmitted = readmitted == Some(&disk.incarnation);
        let is_member = in_force.contains(id);
        if disk.origin == DiskOrigin::Replacement && is_member && !is_readmitted {
            let replaces = readmitted.copied();
            self.lost.insert(id, Replacement { incarnation: disk.incarnation, replaces });
            return Some(HelloRefusal::Incarnation);
        }
        // The cluster has re-admitted the peer with this disk, perhaps by an entry that is still
        // missing here. If this member knows of another re-admitted disk, the later of the two
        // counts. The side that knows more of the committed log knows which one that is.
        let is_ahead = match disk.origin {
            DiskOrigin::Readmitted { as_of } => readmitted.is_none() || as_of > in_force_at,
            DiskOrigin::First | DiskOrigin::Replacement => false,
        };
        let is_outdated = readmitted.is_some() && !is_readmitted && !is_ahead;
        if is_outdated {
            return Some(HelloRefusal::Incarnation);
        }
        let Some(known) = self.known.get(&id) else {
            // Removed members do not count, because their number grows without limit.
            let is_non_member = |id: &&NodeId| !in_force.contains(**id) && !view.is_removed(**id);
            let non_members = self.known.keys().filter(is_non_member).count();
            let crowded = !is_member && non_members >= NON_MEMBERS_MAX;
            return crowded.then_some(HelloRefusal::Crowded);
        };
        if known.incarnation == disk.incarnation {
            let is_older = match disk.boots.checked_sub(known.boots) {
                None => true,
                Some(0) if disk.nonce != known.nonce => true,
                // The directory was started often enough, but with another history.
                Some(since) => {
                    let digest = disk.boot_history.before(since);
                    digest.is_some_and(|digest| digest != known.boot_digest)
                }
            };
            return is_older.then_some(HelloRefusal::OlderDisk);
        }
        (!is_readmitted && !is_ahead).then_some(HelloRefusal::Incarnation)
    }

    /// Whether `disk` is that of the last accepted process of `id`.
    pub(crate) fn is_known_process(&self, id: NodeId, disk: DiskId) -> bool {
        self.known.get(&id).is_some_and(|known| {
            (known.incarnation, known.boots, known.nonce)
                == (disk.incarnation, disk.boots, disk.nonce)
        })
    }

    /// Whether this member knows `id` with another data directory than `disk`.
    pub(crate) fn knows_other_disk(&self, id: NodeId, disk: DiskId) -> bool {
        self.known.get(&id).is_some_and(|known| known.incarnation != disk.incarnation)
    }

    /// Whether the caller has less data than it acknowledged earlier. Its data directory was then
    /// replaced by an older copy, even if its boot history matches.
    pub(crate) fn lacks_acknowledged_state(&self, caller: &Hello) -> bool {
        let Hello { node_id, disk, term, last, .. } = caller;
        self.known.get(node_id).is_some_and(|known| {
            let AcknowledgedState { term: in_term, stored, committed } = known.acknowledged;
            known.incarnation == disk.incarnation
                && (*term < in_term || *term == in_term && *last < stored || *last < committed)
        })
    }

    /// Records the state that `id` must have on disk to send its message: the term, and the last
    /// entry of this term's log that it has stored. That log is committed up to `commit_index`.
    pub(crate) fn record_acknowledged(
        &mut self,
        id: NodeId,
        term: Term,
        stored: Index,
        commit_index: Index,
    ) {
        let Some(known) = self.known.get_mut(&id) else { return };
        let acknowledged = &mut known.acknowledged;
        if term > acknowledged.term {
            (acknowledged.term, acknowledged.stored) = (term, Index(0));
        }
        if term == acknowledged.term {
            acknowledged.stored = acknowledged.stored.max(stored);
        }
        acknowledged.committed = acknowledged.committed.max(stored.min(commit_index));
    }

    /// A link with `id` was closed, perhaps because its process stopped. Returns the state that
    /// must be persisted, if it has changed.
    pub(crate) fn disconnected(&mut self, id: NodeId) -> Option<KnownPeer> {
        let known = *self.known.get(&id)?;
        if self.persisted.get(&id) == Some(&known) {
            return None;
        }
        // The peer may reconnect before this is persisted, unless its identity is not persisted
        // yet. Then it has to wait for this write.
        if let Some(unpersisted) = self.unpersisted.get_mut(&id) {
            *unpersisted = known;
        }
        Some(known)
    }

    /// Records the identity of a peer. Returns what must be persisted, if it has changed.
    pub(crate) fn register(&mut self, id: NodeId, disk: DiskId) -> Option<KnownPeer> {
        let DiskId { incarnation, boots, nonce, boot_history, .. } = disk;
        let before = self.known.get(&id).filter(|known| known.incarnation == incarnation);
        let acknowledged = before.map_or_default(|known| known.acknowledged);
        let now =
            KnownPeer { incarnation, boots, nonce, boot_digest: boot_history.0[0], acknowledged };
        self.lost.remove(&id);
        self.replaced_non_members.remove(&id);
        self.replaced_non_members
            .extend((disk.origin == DiskOrigin::Replacement).then_some((id, incarnation)));
        if self.known.insert(id, now) == Some(now) {
            return None;
        }
        self.unpersisted.insert(id, now);
        Some(now)
    }

    /// Takes the peers with a replaced disk that turn out to be members. Their links must be closed, because only a
    /// refusal leads to their re-admission.
    pub(crate) fn take_replaced_members(&mut self, in_force: &Membership) -> Vec<NodeId> {
        let waits = |(id, disk): &(&NodeId, &u64)| {
            in_force.contains(**id) && in_force.readmitted.get(id) != Some(disk)
        };
        let members: Vec<NodeId> =
            self.replaced_non_members.iter().filter(waits).map(|(id, _)| *id).collect();
        self.replaced_non_members.retain(|id, _| !members.contains(id));
        members
    }

    /// `id` belongs to another cluster. The identity of its disk is forgotten, because a member
    /// of this cluster may use the ID with another disk. It is kept if the disk has acknowledged
    /// entries of this cluster's log. Returns whether it was forgotten.
    pub(crate) fn forget(&mut self, id: NodeId) -> bool {
        let is_unproven = |known: &KnownPeer| known.acknowledged == AcknowledgedState::default();
        let is_forgotten = self.known.get(&id).is_some_and(is_unproven);
        if is_forgotten {
            self.known.remove(&id);
            self.unpersisted.remove(&id);
        }
        is_forgotten
    }

    /// Whether the identity of `id` is not persisted yet.
    pub(crate) fn is_unpersisted(&self, id: NodeId) -> bool {
        self.unpersisted.contains_key(&id)
    }

    /// Whether any handshake waits for the disk.
    pub(crate) fn has_unpersisted(&self) -> bool {
        !self.unpersisted.is_empty()
    }

    /// The identity `what` of `id` is persisted. Returns whether no newer one must be persisted.
    pub(crate) fn persisted(&mut self, id: NodeId, what: KnownPeer) -> bool {
        self.persisted.insert(id, what);
        if self.unpersisted.get(&id) == Some(&what) {
            self.unpersisted.remove(&id);
        }
        !self.is_unpersisted(id)
    }

    /// Whether `id` returned with another disk and waits to be re-admitted.
    pub(crate) fn has_lost_its_disk(&self, id: NodeId) -> bool {
        self.lost.contains_key(&id)
    }

    /// Members that returned with another disk and wait to be re-admitted, and its incarnation.
    pub(crate) fn lost(&mut self, in_force: &Membership) -> Vec<(NodeId, u64)> {
        self.lost.retain(|id, disk| disk.waits(*id, in_force));
        self.waiting(in_force).collect()
    }

    /// The members that wait to be re-admitted, with their incarnations.
    pub(crate) fn waiting(&self, in_force: &Membership) -> impl Iterator<Item = (NodeId, u64)> {
        let waiting = self.lost.iter().filter(|(id, disk)| disk.waits(**id, in_force));
        waiting.map(|(id, disk)| (*id, disk.incarnation))
    }

    /// The member was re-admitted, or cannot be.
    pub(crate) fn forget_lost(&mut self, id: NodeId) {
        self.lost.remove(&id);
    }
}
