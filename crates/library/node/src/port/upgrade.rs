//! The progress of an upgrade, as one member sees it.

use driftless_codec::Versions;
use driftless_raft::NodeId;
use std::collections::BTreeMap;
use std::fmt;

/// The versions of all members, and those that they have agreed on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Upgrade {
    /// The agreed versions, as of the last entry that this member has applied.
    pub agreed: Versions,
    /// The newest versions that each member supports; `None` while it is not connected.
    pub members: BTreeMap<NodeId, Option<Versions>>,
    /// Whether this member, as leader, would wait for the operator before it agrees on newer versions.
    pub is_held: bool,
}

/// The reason why the members have not agreed on the newest program among them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpgradeWait {
    /// These members have an older program, or are not connected.
    Members(Vec<NodeId>),
    /// All members have that program, and the upgrade is held.
    Operator,
    /// All members have that program, and the leader will agree on it.
    Leader,
}

impl Upgrade {
    /// `None` if no connected member supports more than the agreed versions.
    pub fn waits_for(&self) -> Option<UpgradeWait> {
        let newest = self.members.values().flatten().copied().fold(self.agreed, Versions::max);
        if newest == self.agreed {
            return None;
        }

        let older = self.members.iter().filter(|(_, versions)| **versions != Some(newest));
        let older = Vec::from_iter(older.map(|(id, _)| *id));
        Some(if !older.is_empty() {
            UpgradeWait::Members(older)
        } else if self.is_held {
            UpgradeWait::Operator
        } else {
            UpgradeWait::Leader
        })
    }
}

impl fmt::Display for UpgradeWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Members(ids) => {
                let names = Vec::from_iter(ids.iter().map(NodeId::to_string)).join(", ");
                let plural = if ids.len() > 1 { "s" } else { "" };
                write!(f, "waits for member{plural} {names} to run the newest program")
            }
            Self::Operator => f.write_str("waits for `driftless app complete-upgrade`"),
            Self::Leader => f.write_str("waits for the leader"),
        }
    }
}
