//! The bootstrap ID, which distinguishes clusters of the same name.
//!
//! Two clusters can have the same name and no common history: one that was tried with a single
//! member and the one that replaced it, or the same list of members started again with empty
//! directories. Their logs begin at the same positions with different entries, so their members
//! must refuse each other.
//!
//! The upper half of the number is a checksum of the initial members: each of them knows it
//! from the start. The lower half is random. The first leader writes it to the log, as the
//! address of a member that does not exist: members of the first release store it and ignore it.
//!
//! A restore or a recovery creates a *successor*: a cluster with a new bootstrap ID, which continues an earlier state.

use crate::peer_address::PeerAddress;
use driftless_raft::{Membership, NodeId};

/// The member ID under which the log stores the bootstrap ID.
const CLUSTER_ITSELF: NodeId = NodeId(u64::from_le_bytes(*b"founding"));
const PREFIX: &str = "founding:";
/// Earlier releases read the sign as a part of the number.
const SUCCESSOR_PREFIX: &str = "founding:+";

/// Identifies the bootstrap of a cluster. A half that is 0 is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct BootstrapId(pub u64);

impl BootstrapId {
    /// Both halves are unknown.
    pub const UNKNOWN: Self = Self(0);

    /// The half that is derived from the initial members.
    pub fn by(founders: &Membership) -> Self {
        let ids: Vec<u8> = founders.iter().flat_map(|id| id.0.to_le_bytes()).collect();
        if ids.is_empty() {
            return Self::UNKNOWN;
        }
        Self(u64::from(crc32c::crc32c(&ids).max(1)) << 32)
    }

    /// Whether the random half is known. It distinguishes clusters of the same members.
    pub fn is_complete(self) -> bool {
        self.0 as u32 != 0
    }

    /// Returns the ID with `random` as its random half, unless the ID is complete already.
    #[must_use]
    pub fn completed(self, random: u64) -> Self {
        if self.is_complete() { self } else { Self(self.0 | u64::from((random as u32).max(1))) }
    }

    /// This ID, with each half that it lacks taken from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        let half = |mask: u64| mask & if self.0 & mask == 0 { other.0 } else { self.0 };
        Self(half(0xffff_ffff_0000_0000) | half(0xffff_ffff))
    }

    /// Whether the two are known to be different.
    pub fn differs_from(self, other: Self) -> bool {
        let differ = |one: u32, other: u32| one != 0 && other != 0 && one != other;
        differ(self.0 as u32, other.0 as u32)
            || differ((self.0 >> 32) as u32, (other.0 >> 32) as u32)
    }

    /// The form in which the log stores it.
    pub fn to_peer_address(self) -> PeerAddress {
        PeerAddress { node_id: CLUSTER_ITSELF, address: format!("{PREFIX}{:016x}", self.0) }
    }

    /// The ID that an address in the log represents; `None` for the address of a member.
    pub fn from_address(node_id: NodeId, address: &str) -> Option<Self> {
        let digits = address.strip_prefix(PREFIX).filter(|_| node_id == CLUSTER_ITSELF)?;
        u64::from_str_radix(digits, 16).ok().map(Self)
    }

    /// The member ID that represents the cluster in [`BootstrapId::to_peer_address`].
    pub fn id() -> NodeId {
        CLUSTER_ITSELF
    }
}

/// The form in which the log of a successor stores its bootstrap ID.
pub fn successor_address(id: BootstrapId) -> PeerAddress {
    PeerAddress { node_id: CLUSTER_ITSELF, address: format!("{SUCCESSOR_PREFIX}{:016x}", id.0) }
}

/// Whether `address` is from [`successor_address`].
pub fn is_successor_address(address: &str) -> bool {
    address.starts_with(SUCCESSOR_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn by(ids: &[u64]) -> BootstrapId {
        BootstrapId::by(&Membership::of(ids.iter().copied().map(NodeId)))
    }

    #[test]
    fn bootstrap_ids_differ_by_members_and_by_the_random_half() {
        let (alone, three) = (by(&[1]), by(&[1, 2, 3]));
        assert_eq!(three, by(&[3, 1, 2]));
        assert!(alone.differs_from(three) && three.differs_from(alone));
        let (first, second) = (three.completed(7), three.completed(8));
        assert!(first.differs_from(second) && first.differs_from(alone));
        // An unknown half is no difference.
        assert!(!first.differs_from(three) && !three.differs_from(first));
        assert!(!first.differs_from(BootstrapId::UNKNOWN));
        assert_eq!(first.completed(8), first, "the random half never changes");
        assert!(three.completed(0).is_complete());
        assert_eq!(three.or(first), first);
        assert_eq!(first.or(alone.completed(8)), first);
        assert_eq!(BootstrapId::UNKNOWN.or(first), first);
        assert_eq!(BootstrapId::by(&Membership::default()), BootstrapId::UNKNOWN);
    }

    #[test]
    fn the_log_stores_a_bootstrap_id_as_an_address() {
        let id = by(&[1, 2]).completed(9);
        let PeerAddress { node_id, address } = id.to_peer_address();
        assert_eq!(BootstrapId::from_address(node_id, &address), Some(id));
        assert_eq!(BootstrapId::from_address(NodeId(1), &address), None);
        assert_eq!(BootstrapId::from_address(node_id, "http://a:1"), None);

        let of_successor = successor_address(id).address;
        assert_eq!(BootstrapId::from_address(node_id, &of_successor), Some(id));
        assert!(is_successor_address(&of_successor));
        assert!(!is_successor_address(&address));
    }
}
