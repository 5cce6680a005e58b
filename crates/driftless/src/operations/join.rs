//! Joining a cluster through the address of one member.
//!
//! The new member looks up the other members there, and then adds itself
//! ([`Node::add_itself`](driftless_node::Node::add_itself)). Until it is a voter, its directory has
//! a file with the members that it found. So a restart continues the join, and a member that was
//! demoted later does not promote itself again.

use crate::builder::{Builder, Origin};
use crate::cluster_id::ClusterId;
use crate::error::StartError;
use crate::net::lookup::{Found, LookupError, ask};
use crate::net::security::Security;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_node::{MemberKind, Members};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};
use tokio::sync::watch;

/// Exists until the member is a voter. Each line has the ID and the address of a member.
const JOINING: &str = "joining";
/// The lookup is repeated for this many election timeouts, because the cluster may be starting too.
const LOOKUP_ELECTION_TIMEOUTS: u32 = 10;
const LOOKUP_RETRY: Duration = Duration::from_millis(100);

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
    /// Another member has the peer address of the new one.
    #[error("member {0} has the same peer address: remove it first, or choose another address")]
    AddressTaken(NodeId),
    /// A witness would vote before it is known to be reachable.
    #[error("a witness cannot add itself: use `Handle::add_witness` and `Builder::join`")]
    Witness,
}

impl<M: StateMachine> Builder<M> {
    /// With a new directory, the member adds itself to a running cluster: as a learner, and as a
    /// voter once it has caught up. `address` is the peer address of any member, or several
    /// separated by commas. Give the new member its own address with [`member`](Self::member).
    ///
    /// [`start`](Self::start) blocks until a member answers there, and fails after ten election
    /// timeouts. The rest happens in the background, also across restarts and changes of leader:
    /// [`Handle::watch_members`](crate::Handle::watch_members) shows it. A member with the ID of a
    /// removed one [ends](crate::Handle::ended) as removed. An existing directory is used as it is.
    #[must_use]
    pub fn join_through(mut self, address: impl Into<String>) -> Self {
        self.origin = Origin::Through(address.into());
        self
    }

    /// Looks up the other members at `address`, and checks that this one can join them.
    pub(crate) fn find_members(
        &self,
        address: &str,
    ) -> Result<BTreeMap<NodeId, String>, StartError> {
        let refused = |error| StartError::Join { address: address.to_owned(), error };
        if self.options.witness {
            return Err(refused(JoinError::Witness));
        }
        let node_id = self.node_id;
        let own = self.members.get(&node_id).ok_or(StartError::NotAMember { node_id })?;
        let election_timeout = Duration::from_micros(self.options.raft.election_timeout_us);
        let deadline = Instant::now() + election_timeout * LOOKUP_ELECTION_TIMEOUTS;
        let found = loop {
            match look_up(address, own, self.security.as_deref()).map_err(StartError::System)? {
                Err(JoinError::Lookup(LookupError::NoAnswer { .. }) | JoinError::NoMembers)
                    if Instant::now() < deadline =>
                {
                    thread::sleep(LOOKUP_RETRY);
                }
                found => break found.map_err(refused)?,
            }
        };
        check(&found, self.cluster_id, node_id).map_err(refused)?;
        let members = found.members.members.into_iter();
        Ok(members.filter_map(|(id, member)| Some((id, member.address?))).collect())
    }
}

/// One lookup. It has its own thread, because the caller's may belong to a runtime.
fn look_up(
    address: &str,
    own: &str,
    security: Option<&dyn Security>,
) -> io::Result<Result<Found, JoinError>> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let found = runtime.block_on(ask(&[address.to_owned()], own, security));
        // A resolution of a name may still be running.
        runtime.shutdown_background();
        Ok(match found {
            Ok(found) if found.members.members.is_empty() => Err(JoinError::NoMembers),
            found => found.map_err(JoinError::Lookup),
        })
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("lookup".into()).spawn_scoped(scope, run)?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn check(found: &Found, cluster_id: ClusterId, node_id: NodeId) -> Result<(), JoinError> {
    if found.cluster_id != cluster_id {
        return Err(JoinError::AnotherCluster { expected: cluster_id, found: found.cluster_id });
    }
    match (found.members.members.get(&node_id), found.member) {
        (None, None) => Ok(()),
        (None, Some(other)) => Err(JoinError::AddressTaken(other)),
        // An operator has added this member already.
        (Some(it), Some(id)) if id == node_id && it.kind == MemberKind::Learner => Ok(()),
        (Some(_), _) => Err(JoinError::IdTaken(node_id)),
    }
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
    mut members: watch::Receiver<Members>,
) {
    log::info!("member {node_id} asks the cluster to add it");
    let is_voter = |members: &Members| {
        members.members.get(&node_id).is_some_and(|member| member.kind == MemberKind::Voter)
    };
    if members.wait_for(is_voter).await.is_err() {
        return;
    }
    let remove = move || {
        let removed = record(&directory, &BTreeMap::new());
        if let Err(error) = removed.and_then(|()| fs::File::open(&directory)?.sync_all()) {
            log::warn!("cannot remove {}: {error}", directory.join(JOINING).display());
        }
    };
    let _ = tokio::task::spawn_blocking(remove).await;
}
