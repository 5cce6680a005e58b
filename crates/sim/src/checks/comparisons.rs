//! The end of a run in which states were changed. The members must agree again: by themselves if an independent majority
//! has one state, and otherwise after the operator has chosen one.

use crate::checks::final_state::states;
use crate::engine::network::Replica;
use crate::system::System;
use driftless_node::Comparison;
use driftless_node::raft::GroupId;

/// A group whose difference is unknown gets a command this often. Its members compare their replies.
const COMMAND_EVERY_US: u64 = 5_000_000;

/// A data member of a group.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Member {
    replica: Replica,
    state: u64,
    votes: bool,
    comparison: Comparison,
    is_known_to_differ: bool,
    sees_majority_of_copies: bool,
    /// Whether the state passes the checks of the workload.
    looks_right: bool,
}

/// Whether the members of each group have one state, and know of no difference. Acts as the operator otherwise.
pub(super) fn settle_comparisons(system: &mut System<'_>) -> bool {
    if !system.cluster.has_spoiled_state {
        return true;
    }
    let mut are_settled = true;
    for group in system.cluster.workload_groups() {
        are_settled &= settle_group(system, group);
    }
    are_settled
}

fn settle_group(system: &mut System<'_>, group: GroupId) -> bool {
    let members = members(system, group);
    let System { cluster, clients, operator } = system;
    let is_known = members.iter().any(|Member { comparison, .. }| {
        comparison.found_at.is_some()
            || comparison.needs_choice
            || comparison.replay_mismatch.is_some()
    });
    if !is_known {
        let are_equal = members.windows(2).all(|pair| pair[0].state == pair[1].state);
        if !are_equal {
            let since = cluster.now - cluster.now % COMMAND_EVERY_US;
            clients.probe(cluster, members[0].replica, since, cluster.scenario.patience_us);
        }
        return are_equal;
    }

    let voters = || members.iter().filter(|member| member.votes);
    let vouching = || voters().filter(|member| member.comparison.replay_mismatch.is_none());
    let count = |state: u64| vouching().filter(|other| other.state == state).count();
    let has_majority = vouching().any(|member| 2 * count(member.state) > voters().count())
        && !members.iter().any(|member| member.sees_majority_of_copies);
    let mut candidates: Vec<_> =
        members.iter().filter(|member| !member.is_known_to_differ).collect();
    // As the manual advises, the operator looks at the states first.
    if candidates.iter().any(|member| member.looks_right) {
        candidates.retain(|member| member.looks_right);
    }
    if !has_majority && let Some(chosen) = cluster.random.pick(&candidates) {
        operator.choose_state(cluster, chosen.replica);
    }
    false
}

fn members(system: &mut System<'_>, group: GroupId) -> Vec<Member> {
    let states = states(system, group);
    let cluster = &system.cluster;
    let workload = system.clients.workloads().of(group);
    let member = |(process, state)| {
        let replica = cluster.replica_on(process, group)?;
        let node = cluster.node(replica)?;
        let (id, comparison) = (node.raft().id(), node.comparison().clone());
        let is_known_to_differ = comparison.differing.contains(&id);
        Some(Member {
            replica,
            state,
            votes: node.raft().membership().is_voter(id),
            comparison,
            is_known_to_differ,
            sees_majority_of_copies: node.has_majority_of_copies(),
            looks_right: workload.examine(&cluster.reader(replica)).is_ok(),
        })
    };
    states.into_iter().filter_map(member).collect()
}
