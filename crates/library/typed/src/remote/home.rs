//! Keeps a client with the cluster that it has reached first (ADR 16).
//!
//! Two deployments of one program have the same name, and one of them may get a former address of the other. Their
//! bootstrap IDs differ. A restore or a recovery changes that ID too, so a client follows such a *successor*, once no
//! address that it knows leads to its own cluster.

use super::route::without_scheme;
use super::wire::ClusterIdentity;
use crate::error::{CallError, unavailable};
use driftless_node::codec::BootstrapId;
use driftless_node::raft::Time;
use std::collections::BTreeSet;

#[cfg(test)]
mod tests;

/// The time that the last of the known addresses gets to answer.
const ANSWER_US: u64 = 1_500_000;

/// The error for a member that does not name its cluster, and may therefore belong to another one.
pub(super) fn unidentified() -> CallError {
    CallError::Refused(
        "it runs a release before 0.2.0, which this client cannot use: upgrade it".into(),
    )
}

/// The cluster of a client.
#[derive(Default)]
pub(super) struct Home {
    /// `None` until a member has named a complete ID.
    bootstrap: Option<BootstrapId>,
    /// Set from the answer of a successor until the next answer of this cluster.
    search: Option<Search>,
}

/// The addresses at which the client has looked for its cluster.
#[derive(Default)]
struct Search {
    tried: BTreeSet<String>,
    /// When the last of them was first tried.
    last_at: Time,
}

impl Home {
    /// Decides whether the client may use a member with this identity. `known` are all addresses of the client.
    pub(super) fn admit<'a>(
        &mut self,
        now: Time,
        identity: ClusterIdentity,
        known: impl Iterator<Item = &'a String>,
    ) -> Result<(), CallError> {
        let theirs = BootstrapId(identity.bootstrap);
        if self.bootstrap.is_some_and(|own| own != theirs) {
            match identity.is_successor {
                Some(true) if self.has_searched(now, known) => {}
                Some(true) => {
                    self.search.get_or_insert_default();
                    let why =
                        "its cluster was restored or recovered, and the earlier one may still run";
                    return Err(unavailable(why, false));
                }
                Some(false) => {
                    let why = "it belongs to another cluster with the same name, which was bootstrapped \
                               separately: check the address, or connect a new client to use that cluster";
                    return Err(CallError::Refused(why.into()));
                }
                None => {
                    return Err(unavailable(
                        "it is starting, and may belong to another cluster",
                        false,
                    ));
                }
            }
        }

        self.bootstrap = theirs.is_complete().then_some(theirs);
        self.search = None;
        Ok(())
    }

    /// The client connects to `address`.
    pub(super) fn note_attempt(&mut self, now: Time, address: &str) {
        if let Some(search) = &mut self.search
            && search.tried.insert(without_scheme(address).to_owned())
        {
            search.last_at = now;
        }
    }

    /// Whether the client must try `address` before it follows a successor that has answered.
    pub(super) fn must_try(&self, address: &str) -> bool {
        self.search.as_ref().is_some_and(|search| !search.tried.contains(without_scheme(address)))
    }

    fn has_searched<'a>(&self, now: Time, mut known: impl Iterator<Item = &'a String>) -> bool {
        let has_waited =
            self.search.as_ref().is_some_and(|search| now.since(search.last_at) >= ANSWER_US);
        has_waited && !known.any(|address| self.must_try(address))
    }
}
