//! Programs that give the commands in a log another result than they had. A member must not serve such a replay, as far
//! as a comparison has recorded the state, and a graceful stop must leave nothing to replay.

use crate::cluster::Cluster;
use crate::engine::network::Replica;
use crate::property::{Check, ensure};
use driftless_node::raft::{GroupId, Index, NodeId};
use driftless_node::{Action, Answer, Report};
use std::collections::BTreeMap;

/// What the logs of the members record, and the replays that contradict it. It is empty in most simulations.
#[derive(Default)]
pub(crate) struct ChangedPrograms {
    pub(crate) are_enabled: bool,
    /// The last comparison that has confirmed each member of each group.
    confirmed: BTreeMap<(GroupId, NodeId), Confirmed>,
    /// The replicas whose replay was changed, until they load a snapshot or the operator chooses their state. A host may erase
    /// such a member, and start another one of the same group.
    changed: BTreeMap<Replica, NodeId>,
}

struct Confirmed {
    at: Index,
    /// The replica whose next start may get a changed program, and its disk.
    last_replica: Replica,
    incarnation: u64,
}

impl ChangedPrograms {
    /// Notes the last comparison of a replica that has just taken a step.
    pub(crate) fn observe(cluster: &mut Cluster<'_>, replica: Replica) {
        if cluster.changed_programs.are_enabled
            && let Some(node) = cluster.node(replica)
            && let Some(at) = node.comparison().confirmed_at
        {
            let key = (replica.group, node.raft().id());
            let incarnation = cluster.members[&replica.process.member].incarnation;
            cluster
                .changed_programs
                .confirmed
                .insert(key, Confirmed { at, last_replica: replica, incarnation });
        }
    }

    /// The replicas that have just restarted, and have yet to replay a confirmed comparison. Each is returned once.
    pub(crate) fn take_replaying(cluster: &mut Cluster<'_>) -> Vec<Replica> {
        let mut replaying = Vec::new();
        let mut confirmed = std::mem::take(&mut cluster.changed_programs.confirmed);
        for (&(group, id), last) in &mut confirmed {
            let process = last.last_replica.process.member;
            let restarted =
                cluster.replica_on(process, group).filter(|it| *it != last.last_replica);
            let Some((replica, node)) = restarted.and_then(|it| Some((it, cluster.node(it)?)))
            else {
                continue;
            };
            let status = node.status();
            if status.applied_index < status.snapshot.unwrap_or_default().index {
                continue;
            }

            last.last_replica = replica;
            let has_same_log =
                status.node_id == id && cluster.members[&process].incarnation == last.incarnation;
            if has_same_log && status.applied_index < last.at {
                replaying.push(replica);
            }
        }
        cluster.changed_programs.confirmed = confirmed;
        replaying
    }

    pub(crate) fn change(cluster: &mut Cluster<'_>, replica: Replica) {
        let id = cluster.node(replica).expect("it replays").raft().id();
        cluster.changed_programs.changed.insert(replica, id);
    }

    /// The operator has asked to keep the state of `replica`.
    pub(crate) fn accept(&mut self, replica: Replica) {
        self.changed.remove(&replica);
    }

    /// Checks an action of `replica` that concerns its application.
    pub(crate) fn check_action(
        cluster: &mut Cluster<'_>,
        replica: Replica,
        action: &Action,
    ) -> Check {
        let Some(&changed) = cluster.changed_programs.changed.get(&replica) else { return Ok(()) };
        if cluster.node(replica).is_some_and(|node| node.raft().id() != changed) {
            return Ok(());
        }
        let what = match action {
            Action::Answer { answer: Answer::Applied { .. } | Answer::ReadReady, .. } => "serves",
            Action::Report(Report::SnapshotSaved { .. }) => "saves",
            Action::Report(Report::SnapshotInstalled { .. }) => {
                cluster.changed_programs.changed.remove(&replica);
                return Ok(());
            }
            _ => return Ok(()),
        };
        ensure!(
            false,
            SameState,
            "{} {what} a replay that its log contradicts",
            cluster.name(replica)
        );
        Ok(())
    }
}

/// `replica` has reported that it can stop. Its snapshot must have each command that it has applied.
pub(crate) fn check_saved(cluster: &mut Cluster<'_>, replica: Replica) -> Check {
    let node = cluster.node(replica).expect("the replica is running");
    let (status, comparison) = (node.status(), node.comparison());
    let has_served = comparison.is_confirmed && comparison.replay_mismatch.is_none();
    if !has_served || node.is_damaged() {
        return Ok(());
    }

    let saved = status.snapshot.unwrap_or_default().index;
    let checker = cluster.checker(replica.group);
    let saved_commands =
        if saved == Index(0) { 0 } else { checker.check_restored(status.node_id, saved)? };
    let applied_commands = checker.check_restored(status.node_id, status.applied_index)?;
    ensure!(
        saved_commands >= applied_commands,
        DurableSurvives,
        "{} stops gracefully, but its next start replays {} commands",
        cluster.name(replica),
        applied_commands - saved_commands
    );
    Ok(())
}
