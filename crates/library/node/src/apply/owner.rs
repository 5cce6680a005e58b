//! The *owner* of a state on disk: the data directory whose log has led to it. The position alone does not tell that,
//! because the logs of all clusters have the same terms and indexes.
//!
//! The sidecar of a batch has the owner as the address of a member that does not exist. Earlier releases store such an
//! address and ignore it, so they still open the state.

use driftless_log::Identity;
use driftless_raft::NodeId;

/// The member ID under which a sidecar stores the owner.
pub(crate) const OWNER: NodeId = NodeId(u64::from_le_bytes(*b"owned by"));

/// The form in which a sidecar stores the owner.
pub(crate) fn owner_text(identity: &Identity) -> String {
    format!("{:x} {:x} {:x}", identity.cluster_id, identity.node_id.0, identity.incarnation)
}

/// Whether a state with the owner `stored` belongs to another directory than that of `identity`.
pub(crate) fn is_foreign(stored: &str, identity: &Identity) -> bool {
    let own = owner_text(identity);
    let differs = |part: usize| stored.split(' ').nth(part) != own.split(' ').nth(part);
    // An earlier release passes the owner on in its snapshots, so another member of this cluster may be named.
    differs(0) || !differs(1) && differs(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_cluster_or_another_disk_is_foreign() {
        let of = |cluster, member, disk| Identity::new(cluster, NodeId(member), disk);
        let judge = |stored| is_foreign(&owner_text(&stored), &of(1, 2, 3));
        assert!(!judge(of(1, 2, 3)) && !judge(of(1, 4, 5)));
        assert!(judge(of(7, 2, 3)) && judge(of(7, 4, 5)) && judge(of(1, 2, 7)));
    }
}
