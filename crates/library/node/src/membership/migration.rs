//! Decides when a leader attempts the migration to a newer version (ADR 21).
//!
//! A migration can fail, so it precedes the agreement on its version. The log has the text of each attempt, and every member runs
//! that text. The leader proposes the agreement once a majority has succeeded.

use bytes::Bytes;
use driftless_machine::internal::Migrations;
use driftless_raft::{Index, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The migrations of this member's program and state, and those of its peers' programs.
#[derive(Debug, Default)]
pub(crate) struct Migrator {
    /// `None` if the state machine has no migrations.
    pub(crate) digest: Option<u64>,
    /// The digests that the peers have announced on their current links.
    peers: BTreeMap<NodeId, u64>,
    state: Option<Arc<Migrations>>,
    /// An outcome that follows the last change of `state`.
    awaited: Option<Index>,
}

/// The last outcome of this member, and the last one that a majority has confirmed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutcomeProgress {
    pub(crate) computed: Index,
    pub(crate) confirmed: Index,
}

impl Migrator {
    /// Notes the migrations of the current state. Returns whether they have changed.
    pub(crate) fn observe(&mut self, state: Option<Arc<Migrations>>) -> bool {
        let has_changed = self.state.as_ref().map(Arc::as_ptr) != state.as_ref().map(Arc::as_ptr);
        if has_changed {
            self.state = state;
            self.awaited = None;
        }
        has_changed
    }

    /// `None`: a link to `peer` has opened or closed, so it may run another program.
    pub(crate) fn set_digest_of(&mut self, peer: NodeId, digest: Option<u64>) {
        match digest {
            Some(digest) => self.peers.insert(peer, digest),
            None => self.peers.remove(&peer),
        };
    }

    /// Whether `peer` has the migrations of this program. `None` until it has said so.
    pub(crate) fn is_shared_by(&self, peer: NodeId) -> Option<bool> {
        self.peers.get(&peer).map(|digest| Some(*digest) == self.digest)
    }

    /// The version to which the state is migrated.
    pub(crate) fn version(&self) -> u32 {
        self.state.as_ref().map_or(0, |state| state.version)
    }

    /// Whether a majority has the same version. The leader alone may have succeeded.
    pub(crate) fn is_confirmed(&mut self, progress: OutcomeProgress) -> bool {
        *self.awaited.get_or_insert(progress.computed) <= progress.confirmed
    }

    /// The number of failed attempts and the last cause, if the migrations of this program have failed.
    pub(crate) fn failure(&self) -> Option<(u64, &str)> {
        let state = self.state.as_ref()?;
        Some((state.failed_attempts, state.failure.as_deref()?))
    }

    /// The next attempt. Each attempt delays all commands, so a failed one is repeated only for the operator.
    pub(crate) fn next_attempt(&self, is_requested: bool) -> Option<Bytes> {
        self.state.as_ref()?.next.clone().filter(|_| is_requested || self.failure().is_none())
    }
}
