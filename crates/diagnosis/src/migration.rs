//! The program at the address of each member during a migration from etcd or a rollback.

use crate::StatusReport;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The program that answers at the address of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Program {
    /// Driftless, as a member of this cluster.
    Driftless,
    /// Driftless, which waits with the data of etcd.
    Waiting,
    /// etcd. The member was never migrated, or was handed back.
    Etcd,
    /// Driftless, as a member of another cluster.
    OtherCluster,
    /// A process that has not been identified, or one that a later version knows.
    #[serde(other)]
    Unknown,
}

/// The programs by the IDs of members. A member at whose address nothing has answered is missing.
pub type Programs = BTreeMap<String, Program>;

/// The page `/status` of a member: its report, with the fields that were added after 0.1.3.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StatusPage {
    /// The fields that all releases know.
    #[serde(flatten)]
    pub report: StatusReport,
    /// The programs that this member has found at the peer ports.
    #[serde(default)]
    pub programs: Programs,
    /// The IDs of the members that the cluster has removed; `None` before release 0.1.5.
    #[serde(default)]
    pub removed: Option<Vec<String>>,
}

impl StatusPage {
    /// A page with these fields.
    pub fn new(report: StatusReport, programs: Programs) -> Self {
        Self { report, programs, removed: None }
    }
}
