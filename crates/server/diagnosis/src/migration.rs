//! The program at the address of each member during a migration from etcd or a rollback.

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
