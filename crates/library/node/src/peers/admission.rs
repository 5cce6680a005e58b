//! Decides whether this member accepts the process at the other end of a handshake.

use super::Peers;
use crate::peers::copies::Standing;
use crate::peers::dialling::MembershipView;
use crate::port::Report;
use driftless_codec::frame::{DiskId, DiskOrigin, Hello, HelloRefusal};
use driftless_raft::NodeId;

/// The refusal of a process that may be a copy. Every release calls again after it.
pub(super) const CALL_AGAIN: HelloRefusal = HelloRefusal::Crowded;

/// The answer to a process that is not accepted.
pub(super) struct Rejection {
    pub(super) refusal: HelloRefusal,
    /// `None` if the process only has to wait for a check.
    pub(super) report: Option<Report>,
}

impl Peers {
    /// Returns why a caller must be refused, if it must.
    pub(super) fn check_caller(
        &mut self,
        hello: &Hello,
        view: MembershipView<'_>,
    ) -> Option<Rejection> {
        let caller = hello.node_id;
        let refusal = if hello.cluster_id != self.identity.cluster_id {
            HelloRefusal::Cluster
        } else if hello.to != view.me {
            HelloRefusal::NotMe
        } else if caller == view.me {
            HelloRefusal::NotAMember
        } else if view.is_removed(caller) {
            HelloRefusal::Removed
        } else if self.cluster.is_other_bootstrap(caller, hello.disk) {
            HelloRefusal::Cluster
        } else if self.is_outsider(caller, view) {
            // Other callers that are not members may belong to a membership that this member does not
            // have yet (§6: a server accepts entries from a leader that it does not know).
            HelloRefusal::NotAMember
        } else if let Some(rejection) = self.check_replacement(caller, hello.disk, view) {
            return Some(rejection);
        } else if let Some(refusal) = self.identities.check_disk(caller, hello.disk, view) {
            refusal
        } else if self.identities.lacks_acknowledged_state(hello) {
            // A reply allows no such check, because the peer may have acknowledged more since.
            HelloRefusal::OlderDisk
        } else {
            return self.check_copy(caller, hello.disk);
        };
        Some(Rejection { refusal, report: Some(Report::CallerRefused { caller, refusal }) })
    }

    /// Returns why the peer that has accepted a hello must be refused, if it must.
    pub(super) fn check_callee(
        &mut self,
        peer: NodeId,
        disk: DiskId,
        view: MembershipView<'_>,
    ) -> Option<Rejection> {
        if let Some(rejection) = self.check_replacement(peer, disk, view) {
            return Some(rejection);
        }
        let Some(refusal) = self.identities.check_disk(peer, disk, view) else {
            return self.check_copy(peer, disk);
        };
        let report = match refusal {
            HelloRefusal::OlderDisk => Report::PeerHasAnOlderDisk { peer },
            _ => Report::PeerLostItsDisk { peer, incarnation: disk.incarnation },
        };
        Some(Rejection { refusal, report: Some(report) })
    }

    /// A disk is not lost while its process answers. The re-admission of another disk would end that process.
    fn check_replacement(
        &mut self,
        peer: NodeId,
        disk: DiskId,
        view: MembershipView<'_>,
    ) -> Option<Rejection> {
        let is_readmitted = view.in_force.readmitted.get(&peer) == Some(&disk.incarnation);
        if disk.origin != DiskOrigin::Replacement || is_readmitted {
            return None;
        }
        self.check_standing(peer, disk, HelloRefusal::Incarnation)
    }

    /// Checks a process whose disk is acceptable. If that is a new disk, the cluster has already chosen it.
    fn check_copy(&mut self, peer: NodeId, disk: DiskId) -> Option<Rejection> {
        if self.identities.knows_other_disk(peer, disk) {
            return None;
        }
        self.check_standing(peer, disk, HelloRefusal::OlderDisk)
    }

    /// Gives `refusal` to the second process of a peer.
    fn check_standing(
        &mut self,
        peer: NodeId,
        disk: DiskId,
        refusal: HelloRefusal,
    ) -> Option<Rejection> {
        match self.standing(peer, disk) {
            Standing::Sole => None,
            Standing::Suspect => Some(Rejection { refusal: CALL_AGAIN, report: None }),
            Standing::Copy => {
                Some(Rejection { refusal, report: Some(Report::CopyRefused { peer }) })
            }
        }
    }
}
