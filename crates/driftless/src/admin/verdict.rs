//! The verdict on a single group, for `driftless app status --check` and `--may-stop`. A member counts as healthy only
//! if it has said so.

use crate::net::inquiry::{Answer, Standing};
use driftless_node::raft::NodeId;
use driftless_node::{Comparison, MemberKind, Members};
use std::collections::BTreeMap;
use std::fmt;

#[cfg(test)]
mod tests;

pub(super) struct Verdict {
    problems: Vec<String>,
    /// Whether a member has confirmed the membership with a leader.
    is_available: bool,
    /// Whether the other healthy voters can elect a leader.
    pub(super) may_stop: bool,
}

impl Verdict {
    /// `members` and `comparison` are those of the member `own`. `answers` has an entry for each of the members.
    pub(super) fn of(
        own: NodeId,
        members: &Members,
        comparison: &Comparison,
        answers: &BTreeMap<NodeId, Answer>,
    ) -> Self {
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

        let ids = || members.members.keys().map(|id| id.0);
        let current = || views.values().filter(|view| view.is_current);
        let is_available = current().next().is_some();
        let is_settled =
            !members.joint && current().all(|view| view.members.keys().copied().eq(ids()));
        if !is_settled {
            problems.push("the members are being changed".into());
        }

        let kind = |id: &NodeId| members.members.get(id).map(|member| member.kind);
        let votes = |id: &NodeId| kind(id).is_some_and(|kind| kind != MemberKind::Learner);
        let voters = members.members.keys().filter(|id| votes(id)).count();
        let remedy = if 2 * empty.iter().filter(|id| votes(id)).count() < voters {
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
            let problem = if let Some(problem) = &view.problem {
                problem.clone()
            } else if comparison.differing.contains(id) {
                "its state differs from the others".into()
            } else if comparison.absent.contains(id) {
                "it takes no part in comparisons".into()
            } else if let Some(other) = unreached.filter(|_| votes(id)) {
                format!("it is not connected to member {other}")
            } else {
                healthy.push(*id);
                continue;
            };
            problems.push(format!("member {id}: {problem}"));
        }

        healthy.retain(|id| *id != own && votes(id));
        let is_quorum = 2 * healthy.len() > voters;
        let has_data = healthy.iter().any(|id| kind(id) == Some(MemberKind::Voter));
        let may_stop = is_available && is_settled && is_quorum && has_data;
        Self { problems, is_available, may_stop }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.is_available && self.problems.is_empty()
    }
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
