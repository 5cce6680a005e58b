//! Logs the elections of a host in summaries, because thousands of groups can change their leaders at once.

use crate::LEADERSHIP_LOG_TARGET;
use driftless_host::{HostCore, METADATA_GROUP};
use driftless_node::raft::{GroupId, Role, Time};
use std::collections::BTreeSet;

const INTERVAL_US: u64 = 5_000_000;

#[derive(Default)]
pub(super) struct Summary {
    /// The groups whose leader or role has changed since the last summary.
    changed: BTreeSet<GroupId>,
    due_at: Option<Time>,
    has_warned_of_start: bool,
}

impl Summary {
    pub(super) fn on_status_changed(&mut self, group: GroupId) {
        if group != METADATA_GROUP {
            self.changed.insert(group);
        }
    }

    /// `running` are the groups whose members run.
    pub(super) fn log_if_due(
        &mut self,
        now: Time,
        core: &HostCore,
        running: impl Iterator<Item = GroupId>,
    ) {
        let has_news = !self.changed.is_empty() || !core.is_serving() && !self.has_warned_of_start;
        if !has_news || now < *self.due_at.get_or_insert(now.after(INTERVAL_US)) {
            return;
        }
        self.due_at = None;
        let id = core.node(METADATA_GROUP).expect("a host is in the metadata group").raft().id().0;
        if !core.is_serving() && !self.has_warned_of_start {
            self.has_warned_of_start = true;
            log::warn!(
                "host {id} waits for a majority of the hosts; to resume its groups, it needs one other host"
            );
        }
        let changed = std::mem::take(&mut self.changed).len();
        if changed > 0 {
            let nodes: Vec<_> = running
                .filter(|group| *group != METADATA_GROUP)
                .filter_map(|group| core.node(group))
                .collect();
            log::info!(
                target: LEADERSHIP_LOG_TARGET,
                "host {id}: the leadership of {changed} groups has changed; of its {} members, {} lead, and {} know no leader",
                nodes.len(),
                nodes.iter().filter(|node| node.raft().role() == Role::Leader).count(),
                nodes.iter().filter(|node| node.raft().leader().is_none()).count(),
            );
        }
    }
}
