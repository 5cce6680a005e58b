//! Proposes agreements on newer versions, for the leader or for the operator. `membership/versions.rs` explains them.

use crate::Node;
use crate::apply::migration_entry::migration_payload;
use crate::membership::ChangeContext;
use crate::membership::migration::OutcomeProgress;
use crate::membership::versions::UpgradeStep;
use crate::port::{Action, Upgrade, UpgradeWait};
use driftless_codec::{EntryKind, PeerFrame, Version, Versions};
use driftless_raft::{Input, Moment, NodeId, Role, Time};
use std::collections::BTreeMap;

impl Node {
    /// The versions of all members. [`Action::MembersChanged`], [`Action::ReachedChanged`] and [`Action::UpgradeChanged`] announce
    /// each change.
    pub fn upgrade(&self) -> Upgrade {
        let context = ChangeContext {
            now: Time(0),
            raft: &self.raft,
            applier: &self.applier,
            peers: &self.peers,
        };
        let members = self.changes.versions.of_members(context).collect();
        Upgrade { agreed: self.agreed_versions(), waits_for: self.upgrade_wait(&members), members }
    }

    fn upgrade_wait(&self, members: &BTreeMap<NodeId, Option<Versions>>) -> Option<UpgradeWait> {
        let agreed = self.agreed_versions();
        let newest = members.values().flatten().copied().fold(agreed, Versions::max);
        // A witness forgets the agreement when its log is shortened.
        if newest == agreed || self.is_witness() {
            return None;
        }

        let migrator = &self.changes.versions.migrator;
        let older = members.iter().filter(|(_, versions)| **versions != Some(newest));
        let older = Vec::from_iter(older.map(|(id, _)| *id));
        let differing = members.keys().filter(|id| migrator.is_shared_by(**id) == Some(false));
        let differing = Vec::from_iter(differing.copied());
        Some(if self.applier.is_migrating() {
            UpgradeWait::Migration
        } else if migrator.version() > agreed.machine {
            UpgradeWait::Confirmation
        } else if !older.is_empty() {
            UpgradeWait::Members(older)
        } else if !differing.is_empty() {
            UpgradeWait::OtherMigrations(differing)
        } else if let Some((attempts, why)) = migrator.failure() {
            UpgradeWait::FailedMigration { attempts, why: why.to_owned() }
        } else if self.changes.versions.is_held {
            UpgradeWait::Operator
        } else {
            UpgradeWait::Leader
        })
    }

    /// Tells the algorithm which peers lack the agreed versions. As leader, also proposes the next step of an upgrade.
    pub(crate) fn agree_on_versions(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if !self.changes.versions.is_idle() {
            let agreed = self.agreed_versions();
            let is_too_old =
                |id: &NodeId| self.peers.versions_of(*id).is_some_and(|it| !it.covers(agreed));
            let too_old = self.peers.reached().keys().copied().filter(is_too_old);
            self.inform(Input::TooOld(too_old.collect()));
        }
        let context = ChangeContext {
            now: moment.now,
            raft: &self.raft,
            applier: &self.applier,
            peers: &self.peers,
        };
        let outcomes = OutcomeProgress {
            computed: self.applier.history().hash.at,
            confirmed: self.outcomes.ledger.confirmed_through(),
        };
        let (kind, payload) = match self.changes.versions.advance(context, outcomes, actions) {
            Some(UpgradeStep::Agree(versions)) => (EntryKind::Versions, versions.encode()),
            Some(UpgradeStep::Migrate(attempt)) => (EntryKind::Noop, migration_payload(&attempt)),
            None => return,
        };
        self.propose_own(moment, kind, &[payload], actions);
    }

    /// Passes the operator's request to the leader.
    pub(crate) fn complete_upgrade(&mut self, actions: &mut Vec<Action>) {
        if self.raft.role() == Role::Leader {
            self.changes.versions.request();
        } else if let Some(leader) = self.raft.leader() {
            self.send_since_0_3(leader, &PeerFrame::CompleteUpgrade, actions);
        }
    }

    /// A link between this member and `peer` has opened, in either direction. That peer has then forgotten the earlier digest.
    pub(crate) fn announce_migrations(&self, peer: NodeId, actions: &mut Vec<Action>) {
        if let Some(digest) = self.changes.versions.migrator.digest {
            self.send_since_0_3(peer, &PeerFrame::Migrations(digest), actions);
        }
    }

    pub(crate) fn on_migrations(&mut self, peer: NodeId, digest: u64, actions: &mut Vec<Action>) {
        self.changes.versions.migrator.set_digest_of(peer, Some(digest));
        self.changes.versions.mark_due();
        actions.push(Action::UpgradeChanged);
    }

    fn send_since_0_3(&self, peer: NodeId, frame: &PeerFrame, actions: &mut Vec<Action>) {
        if self.peers.versions_of(peer).is_some_and(|it| it.protocol >= Version::RELEASE_0_3) {
            self.peers.send(peer, frame, actions);
        }
    }
}
