//! Proposes agreements on newer versions, for the leader or for the operator. `membership/versions.rs` explains them.

use crate::Node;
use crate::membership::ChangeContext;
use crate::port::{Action, Upgrade};
use bytes::Bytes;
use driftless_codec::{EntryKind, Version, Versions};
use driftless_raft::{Input, Moment, NodeId, Time};

impl Node {
    /// The versions of all members. [`Action::MembersChanged`] and [`Action::ReachedChanged`] announce each change.
    pub fn upgrade(&self) -> Upgrade {
        Upgrade {
            agreed: self.agreed_versions(),
            members: self.changes.versions.of_members(self.version_context(Time(0))).collect(),
            is_held: self.changes.versions.is_held,
        }
    }

    /// Tells the algorithm which peers lack the agreed versions. As leader, also proposes the versions that all members
    /// support, if they are newer.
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
        if let Some(versions) = self.changes.versions.advance(context, actions) {
            self.propose_own(moment, EntryKind::Versions, &[versions.encode()], actions);
        }
    }

    /// Proposes the versions that all members support, on any member. A leader of 0.2.0 holds no upgrade.
    pub(crate) fn complete_upgrade(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if let Some(common) =
            self.changes.versions.supported_by_all(self.version_context(moment.now))
            && common.protocol >= Version::RELEASE_0_3
            && !self.agreed_versions().covers(common)
        {
            self.propose_own(moment, EntryKind::Versions, &[common.encode()], actions);
        }
    }

    /// Whether all members support the versions that a follower proposes. That follower may lack a new member.
    pub(crate) fn may_agree_on(&self, now: Time, payload: &Bytes) -> bool {
        let common = self.changes.versions.supported_by_all(self.version_context(now));
        common.zip(Versions::decode(payload).ok()).is_some_and(|(all, wanted)| all.covers(wanted))
    }

    fn version_context(&self, now: Time) -> ChangeContext<'_> {
        ChangeContext { now, raft: &self.raft, applier: &self.applier, peers: &self.peers }
    }
}
