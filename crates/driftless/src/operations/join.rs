//! Joining a cluster through the address of one member.
//!
//! The new member looks up the other members there, and then adds itself
//! ([`Node::add_itself`](driftless_node::Node::add_itself)). Until it is a voter, its directory has
//! a file with the members that it found. So a restart continues the join, and a member that was
//! demoted later does not promote itself again.

use crate::cluster_id::ClusterId;
use crate::net::lookup::LookupError;
use crate::system::Directory;
use driftless_node::raft::NodeId;
use driftless_node::{MemberKind, Members};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Exists until the member is a voter. Each line has the ID and the address of a member.
const JOINING: &str = "joining";
/// A join that has not ended logs its reason at this interval.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// A member that has not even been added says so earlier, because it may wait for an operator.
const FIRST_WARNING_AFTER: Duration = Duration::from_secs(5);

/// Why a new member cannot join. Neither the cluster nor the directory was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No member answers at the address.
    #[error("{0}")]
    Lookup(LookupError),
    /// The node at the address is itself waiting to be added.
    #[error("the node there is not a member yet: use the address of a member")]
    NoMembers,
    /// The member at the address belongs to another cluster.
    #[error(
        "the member there belongs to cluster {:x}, not {:x}: check the address and the name of \
         the cluster",
        found.0,
        expected.0
    )]
    AnotherCluster {
        /// The cluster that was given to the builder.
        expected: ClusterId,
        /// The cluster at the address.
        found: ClusterId,
    },
    /// The cluster has a member with this ID.
    #[error(
        "the cluster has a member {0} already: choose an unused ID; if this member has lost its \
         disk, use `Builder::replace_lost_disk`"
    )]
    IdTaken(NodeId),
    /// Another member has the peer address of the new member.
    #[error("member {0} has the same peer address: remove it first, or choose another address")]
    AddressTaken(NodeId),
    /// A witness would vote before it is known to be reachable.
    #[error("a witness cannot add itself: use `Handle::add_witness` and `Builder::join`")]
    Witness,
}

/// Records the members that a joining member has found; none for any other member. To be called
/// before the log is created, which syncs the directory. So an incomplete file is never read.
pub(crate) fn record(directory: &Path, found: &BTreeMap<NodeId, String>) -> io::Result<()> {
    if found.is_empty() {
        return match fs::remove_file(directory.join(JOINING)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
    }
    let mut lines = String::new();
    for (id, address) in found {
        let _ = writeln!(lines, "{} {address}", id.0);
    }
    let mut file = fs::File::create(directory.join(JOINING))?;
    file.write_all(lines.as_bytes())?;
    file.sync_all()
}

/// The recorded members, if the join is not complete.
pub(crate) fn recorded(directory: &Path) -> io::Result<Option<BTreeMap<NodeId, String>>> {
    let member = |line: &str| {
        let (id, address) = line.split_once(' ')?;
        Some((NodeId(id.parse().ok()?), address.to_owned()))
    };
    match fs::read(directory.join(JOINING)) {
        Ok(lines) => Ok(Some(String::from_utf8_lossy(&lines).lines().filter_map(member).collect())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Removes the record once the member is a voter. Returns then, or when the node has stopped.
pub(crate) async fn complete(
    directory: PathBuf,
    node_id: NodeId,
    address: String,
    mut members: watch::Receiver<Members>,
) {
    log::info!("member {node_id} asks the cluster to add it");
    let is_voter = |members: &Members| {
        members.members.get(&node_id).is_some_and(|member| member.kind == MemberKind::Voter)
    };
    let mut patience = FIRST_WARNING_AFTER;
    while timeout(patience, members.wait_for(is_voter)).await.is_err() {
        if patience == WARNING_INTERVAL || !members.borrow().members.contains_key(&node_id) {
            warn_of_delay(node_id, &address, &members.borrow());
        }
        patience = WARNING_INTERVAL;
    }
    if !is_voter(&members.borrow()) {
        return;
    }

    let remove = move || {
        let removed = record(&directory, &BTreeMap::new());
        if let Err(error) = removed.and_then(|()| Directory::open(&directory)?.sync()) {
            log::warn!("cannot remove {}: {error}", directory.join(JOINING).display());
        }
    };
    let _ = tokio::task::spawn_blocking(remove).await;
}

fn warn_of_delay(node_id: NodeId, address: &str, members: &Members) {
    if members.members.contains_key(&node_id) {
        log::warn!(
            "member {node_id} is still a learner: the leader promotes it once it is close behind, \
             and runs the cluster's version; `driftless app status` at the leader shows its lag; \
             check its disk and its network, or reduce the load"
        );
    } else {
        log::warn!(
            "member {node_id} has not been added yet: run `driftless app add {} {address}` on a member, unless the \
             members' program calls `Builder::allow_joins`; also check that the cluster has a leader, and that the \
             other members can reach this one",
            node_id.0
        );
    }
}
