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
    /// `None` if no connected member supports more than the agreed versions, and on a witness.
    pub waits_for: Option<UpgradeWait>,
}

/// The reason why the members have not agreed on the newest program among them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpgradeWait {
    /// These members have an older program, or are not connected.
    Members(Vec<NodeId>),
    /// These members have other migrations for that version than this member.
    OtherMigrations(Vec<NodeId>),
    /// The upgrade is held.
    Operator,
    /// The migration is running on this member.
    Migration,
    /// The migration has succeeded on this member, so the previous program cannot return. A majority must confirm that.
    Confirmation,
    /// The migration has failed, and the previous version serves.
    FailedMigration {
        /// The number of failed attempts to leave that version.
        attempts: u64,
        /// The statement and the cause.
        why: String,
    },
    /// The leader will take the next step.
    Leader,
}

impl fmt::Display for UpgradeWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |ids: &[NodeId]| {
            let plural = if ids.len() > 1 { "s" } else { "" };
            format!(
                "member{plural} {}",
                Vec::from_iter(ids.iter().map(NodeId::to_string)).join(", ")
            )
        };
        match self {
            Self::Members(ids) => write!(f, "waits for {} to run the newest program", names(ids)),
            Self::OtherMigrations(ids) => write!(
                f,
                "waits for one program on all members: the migrations of {} differ from those of this member",
                names(ids)
            ),
            Self::Operator => f.write_str("waits for `driftless app complete-upgrade`"),
            Self::Migration => f.write_str("waits for the migration, which is running"),
            Self::Confirmation => f.write_str(
                "has migrated the data, so the previous program cannot return; it waits for a majority to do the same",
            ),
            Self::FailedMigration { why, .. } => write!(
                f,
                "has stopped, because {why}. The previous version serves: start the previous program or a \
                 corrected one, or correct the data and run `driftless app complete-upgrade`"
            ),
            Self::Leader => f.write_str("waits for the leader"),
        }
    }
}
