//! The progress of all followers: "for each server" (Figure 2, volatile state on leaders). There
//! are few followers and every step visits all of them, so they are in a vector, ordered by ID.

use crate::progress::Progress;
use crate::types::NodeId;
use alloc::vec::Vec;

/// All other members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Followers {
    list: Vec<(NodeId, Progress)>,
}

impl FromIterator<(NodeId, Progress)> for Followers {
    fn from_iter<I: IntoIterator<Item = (NodeId, Progress)>>(followers: I) -> Self {
        let mut list: Vec<_> = followers.into_iter().collect();
        list.sort_unstable_by_key(|&(id, _)| id);
        Self { list }
    }
}

impl Followers {
    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&Progress> {
        self.list.iter().find(|follower| follower.0 == id).map(|(_, progress)| progress)
    }

    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut Progress> {
        self.list.iter_mut().find(|follower| follower.0 == id).map(|(_, progress)| progress)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.list.iter().map(|(id, progress)| (*id, progress))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (NodeId, &mut Progress)> {
        self.list.iter_mut().map(|(id, progress)| (*id, progress))
    }

    /// Removes the followers that are not in `members`, or for which `stays` returns false.
    /// Then adds the members that are missing, with the progress that `progress` returns.
    pub(crate) fn update_members(
        &mut self,
        members: impl Iterator<Item = NodeId> + Clone,
        stays: impl Fn(NodeId) -> bool,
        progress: impl Fn() -> Progress,
    ) {
        self.list.retain(|&(id, _)| members.clone().any(|member| member == id) && stays(id));
        for id in members {
            if let Err(at) = self.list.binary_search_by_key(&id, |&(id, _)| id) {
                self.list.insert(at, (id, progress()));
            }
        }
    }
}
