//! Starting a member that finds its cluster through the address of one member.

use crate::builder::{Builder, Origin};
use crate::cluster_id::ClusterId;
use crate::error::StartError;
use crate::net::lookup::{LookupError, LookupResult, ask};
use crate::net::security::Security;
use crate::operations::join::JoinError;
use crate::running::block_on_own_thread;
use driftless_node::MemberKind;
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{io, thread};

/// The lookup is repeated for this many election timeouts, because the cluster may be starting too.
const LOOKUP_ELECTION_TIMEOUTS: u32 = 10;
const LOOKUP_RETRY: Duration = Duration::from_millis(100);

impl<M> Builder<M> {
    /// With a new directory, the member adds itself to a running cluster: as a learner, and as a
    /// voter once it has caught up. `address` is the peer address of any member, or several
    /// separated by commas. Give the new member its own address with [`member`](Self::member). The members must
    /// [allow that](Self::allow_joins), or an operator must add it.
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

fn look_up(
    address: &str,
    own: &str,
    security: Option<&dyn Security>,
) -> io::Result<Result<LookupResult, JoinError>> {
    Ok(match block_on_own_thread("lookup", ask(&[address.to_owned()], own, security))? {
        Ok(found) if found.members.members.is_empty() => Err(JoinError::NoMembers),
        found => found.map_err(JoinError::Lookup),
    })
}

fn check(found: &LookupResult, cluster_id: ClusterId, node_id: NodeId) -> Result<(), JoinError> {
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
