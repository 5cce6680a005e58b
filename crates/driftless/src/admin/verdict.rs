//! The verdict on a single group, for `driftless app status --check` and `--may-stop`. A member counts as healthy only
//! if it has said so.

use crate::net::inquiry::{Answer, MemberView, Standing};
use driftless_node::codec::BootstrapId;
use driftless_node::health::{StateProblem, Voter, Voters};
use driftless_node::raft::NodeId;
use driftless_node::{MemberKind, Members};
use std::collections::BTreeMap;
use std::fmt;

#[cfg(test)]
mod tests;

pub(super) struct Verdict {
    problems: Vec<String>,
    /// Whether a member has confirmed the membership with a leader, and serves its state.
    is_available: bool,
    /// Whether the other healthy voters can elect a leader.
    pub(super) may_stop: bool,
}

impl Verdict {
    /// `members` are those of the member `own`. `answers` has an entry for each of the members.
    pub(super) fn of(own: NodeId, members: &Members, answers: &BTreeMap<NodeId, Answer>) -> Self {
        let mut problems = Vec::new();
        let mut views = BTreeMap::new();
        let mut empty = Vec::new();
        for (&id, answer) in answers {
            match answer {
                Ok(Standing::Member(view)) if view.id == id.0 => _ = views.insert(id, view),
                Ok(Standing::Empty(_)) => empty.push(id),
                Ok(_) => {
                    problems.push(format!("member {id}: another member answers at its address"));
                }
                Err(why) => problems.push(format!("member {id}: it does not answer ({why})")),
            }
        }

        let histories = describe_histories(&views);
        let has_one_history = histories.is_none();
        problems.extend(histories);

        let ids = || members.members.keys().map(|id| id.0);
        let current = || views.values().filter(|view| view.is_current);
        let refuses = |id| state_problem(&views, id).is_some_and(StateProblem::stops_service);
        let has_data =
            |id| members.members.get(&id).is_none_or(|it| it.kind != MemberKind::Witness);
        let is_available =
            current().map(|view| NodeId(view.id)).any(|id| has_data(id) && !refuses(id));
        let is_settled =
            !members.joint && current().all(|view| view.members.keys().copied().eq(ids()));
        if !is_settled {
            problems.push("the members are being changed".into());
        }

        let kind = |id: &NodeId| members.members.get(id).map(|member| member.kind);
        let votes = |id: &NodeId| kind(id).is_some_and(|kind| kind != MemberKind::Learner);
        let voters = voters(members, &views);
        let remedy = if 2 * empty.iter().filter(|id| votes(id)).count() < voters.all.len() {
            "run `driftless app replace-disk` there"
        } else {
            "the others are no quorum, so see docs/library/operating.md#a-lost-majority"
        };
        problems
            .extend(empty.iter().map(|id| format!("member {id}: it has lost its disk: {remedy}")));

        let serving = || views.iter().filter(|(_, view)| view.problem.is_none());
        let mut healthy = Vec::new();
        for (id, view) in &views {
            let lacks = |other: &&NodeId| *other != id && !view.reached.contains(&other.0);
            let unreached = serving().map(|(other, _)| other).filter(|it| votes(it)).find(lacks);
            let of_state = state_problem(&views, *id);
            problems.extend(of_state.map(|problem| format!("member {id}: it {problem}")));
            problems.extend(view.warning.iter().map(|warning| format!("member {id}: {warning}")));
            let problem = if refuses(*id) {
                continue;
            } else if let Some(problem) = &view.problem {
                problem.clone()
            } else if let Some(other) = unreached.filter(|_| votes(id)) {
                format!("it is not connected to member {other}")
            } else {
                healthy.push(*id);
                continue;
            };
            problems.push(format!("member {id}: {problem}"));
        }

        let may_stop = is_available
            && is_settled
            && has_one_history
            && voters.may_stop(&own, |id| healthy.contains(id));
        Self { problems, is_available, may_stop }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.is_available && self.problems.is_empty()
    }
}

type Views<'a> = BTreeMap<NodeId, &'a MemberView>;

/// Names the histories, if there are several. An empty majority has then bootstrapped a cluster beside the first one.
fn describe_histories(views: &Views<'_>) -> Option<String> {
    let mut histories: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (id, view) in views.iter().filter(|(_, view)| BootstrapId(view.bootstrap).is_complete()) {
        histories
            .entry(view.bootstrap)
            .or_default()
            .push(format!("member {id} with {} entries", view.last_entry));
    }
    let described: Vec<String> = histories
        .iter()
        .map(|(id, members)| format!("{id:016x} on {}", members.join(" and ")))
        .collect();
    (described.len() > 1).then(|| {
        format!(
            "the members have different histories: {}. Keep all data directories, and see \
             docs/operators/recovery.md#copies-and-second-clusters",
            described.join("; ")
        )
    })
}

/// The most serious problem that any member reports for the state of `member`.
fn state_problem(views: &Views<'_>, member: NodeId) -> Option<StateProblem> {
    let reported = views.values().flat_map(|view| &view.state_problems);
    reported
        .filter(|(id, _)| *id == member.0)
        .filter_map(|(_, it)| StateProblem::from_number(*it))
        .max()
}

fn voters(members: &Members, views: &Views<'_>) -> Voters<NodeId, u64> {
    let voting = members.members.iter().filter(|(_, member)| member.kind != MemberKind::Learner);
    let all = voting.map(|(&id, member)| Voter {
        id,
        is_witness: member.kind == MemberKind::Witness,
        zone: views.get(&id).and_then(|view| view.zone),
    });
    let commit_zones_min = views.values().map(|view| view.commit_zones_min).max().unwrap_or(0);
    Voters { all: all.collect(), commit_zones_min }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.is_healthy() {
            "HEALTHY"
        } else if self.is_available {
            "DEGRADED"
        } else {
            "UNAVAILABLE"
        };
        let may = if self.may_stop { "may" } else { "must not" };
        writeln!(f, "{verdict}  This member {may} stop.")?;
        self.problems.iter().try_for_each(|problem| writeln!(f, "{problem}"))
    }
}
