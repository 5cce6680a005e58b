//! A move must promote a learner only after that learner has applied the entry that added it.

use crate::property::{Check, ensure};
use driftless_host::METADATA_GROUP;
use driftless_node::Node;
use driftless_node::raft::{GroupId, Index, NodeId, Role};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Promotions {
    learners: BTreeMap<(GroupId, NodeId), Learner>,
    /// The groups whose members the application has changed itself.
    pub(super) unchecked: BTreeSet<GroupId>,
}

struct Learner {
    /// The first entry that any leader has had with this learner.
    added_at: Index,
    /// The last entry that any of its processes has applied.
    applied: Index,
}

impl Promotions {
    /// Checks a member after its turn.
    pub(crate) fn check_step(&mut self, group: GroupId, node: &Node) -> Check {
        let raft = node.raft();
        if let Some(learner) = self.learners.get_mut(&(group, raft.id())) {
            learner.applied = learner.applied.max(node.applied_position().index);
        }
        let at = raft.log_terms().membership_index();
        if raft.role() != Role::Leader || group == METADATA_GROUP || self.unchecked.contains(&group)
        {
            return Ok(());
        }
        let members = raft.membership();
        for &id in members.learners.iter().filter(|id| !members.returning.contains(id)) {
            let learner = self
                .learners
                .entry((group, id))
                .or_insert(Learner { added_at: at, applied: Index(0) });
            learner.added_at = learner.added_at.min(at);
        }
        for &id in members.voters.iter().filter(|_| at > raft.commit_index()) {
            if let Some(Learner { added_at, applied }) = self.learners.get(&(group, id)) {
                ensure!(
                    applied >= added_at,
                    ChangeIsDone,
                    "group {} promotes member {id}, which was added at entry {added_at} and has applied only entry {applied}",
                    group.0
                );
            }
        }
        Ok(())
    }
}
