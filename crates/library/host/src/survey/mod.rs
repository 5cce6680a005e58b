//! A *survey* has the reports of all hosts about their members. The decisions of an operator follow from it:
//! `health.rs` judges the groups, `placement.rs` plans their hosts, `moves.rs` executes such a plan, and `recovery.rs`
//! recovers groups.
//!
//! Hosts report at different moments, so a busy follower always seems to be behind. A survey therefore has
//! several rounds. A member is up to date once it has applied what its leader had committed in the first round.

mod health;
mod moves;
mod placement;
mod recovery;
#[cfg(test)]
mod tests;

pub use health::Health;
pub use moves::Moves;
pub use placement::{MovePlan, NewGroups};
pub use recovery::RecoveryPlan;

use crate::calls::HostResponse;
use crate::metadata::{State, host_of};
use crate::report::{HostFacts, MemberReport, MemberState, Running};
use driftless_node::health::StateProblem;
use driftless_node::raft::{GroupId, Index, NodeId, Zone};
use std::collections::BTreeMap;

/// The newest reports of all hosts.
#[derive(Debug, Default)]
pub struct Survey {
    /// The metadata, as the asking host knows it.
    metadata: State,
    /// The facts about each host, or else the reason why it has not reported.
    hosts: BTreeMap<NodeId, Result<HostFacts, String>>,
    /// The zones that any host knows.
    zones: BTreeMap<NodeId, Zone>,
    /// The newest version that any member of each group has agreed on.
    agreed: BTreeMap<GroupId, u32>,
    commit_zones_min: u32,
    groups: BTreeMap<GroupId, Vec<MemberReport>>,
    /// The most serious problem that any host reports for the state of each member.
    state_problems: BTreeMap<(GroupId, NodeId), StateProblem>,
    /// The first commit index that a leader of each group has reported.
    targets: BTreeMap<GroupId, Index>,
}

impl Survey {
    /// Replaces the reports by the responses of all hosts to [`HostRequest::Members`](crate::HostRequest).
    pub fn add_round(&mut self, metadata: State, responses: Vec<(NodeId, HostResponse)>) {
        self.metadata = metadata;
        self.hosts.clear();
        self.groups.clear();
        self.state_problems.clear();
        for (host, response) in responses {
            let outcome = match response {
                HostResponse::Members(report) => {
                    self.add_reports(report.members);
                    self.add_facts(host, &report.facts);
                    Ok(report.facts)
                }
                HostResponse::Failed(why) => Err(why),
                HostResponse::Chunk(_) => Err("has answered another request".into()),
            };
            self.hosts.insert(host, outcome);
        }
        for &group in self.groups.keys() {
            if let Some(committed) = self.leader(group).map(|leader| leader.log.committed()) {
                self.targets.entry(group).or_insert(committed.index);
            }
        }
    }

    /// Whether a further round may find more members up to date.
    pub fn is_changing(&self) -> bool {
        self.groups.keys().any(|&group| {
            let leader = self.leader(group);
            self.running(group).any(|(_, member)| {
                !leader.is_some_and(|leader| {
                    member.follows(leader) && self.is_up_to_date(group, member)
                })
            })
        })
    }

    fn add_reports(&mut self, reports: Vec<MemberReport>) {
        for report in reports {
            // A host whose metadata is behind may still run a leader from before a recovery.
            let is_dropped = self
                .metadata
                .group(report.group)
                .is_ok_and(|record| record.removed.contains(&report.id));
            if !is_dropped {
                self.groups.entry(report.group).or_default().push(report);
            }
        }
    }

    fn add_facts(&mut self, reporter: NodeId, facts: &HostFacts) {
        for (&host, &zone) in &facts.zones {
            if host == reporter || !self.zones.contains_key(&host) {
                self.zones.insert(host, zone);
            }
        }
        for (&group, &version) in &facts.agreed {
            let agreed = self.agreed.entry(group).or_default();
            *agreed = version.max(*agreed);
        }
        self.commit_zones_min = self.commit_zones_min.max(facts.commit_zones_min);
        for &(group, member, problem) in &facts.state_problems {
            let worst = self.state_problems.entry((group, member)).or_insert(problem);
            *worst = problem.max(*worst);
        }
    }

    /// The zone of a host, unless no running host has heard from it.
    pub fn zone_of(&self, host: NodeId) -> Option<Zone> {
        self.zones.get(&host).copied()
    }

    /// The host that leads `group` with a majority.
    pub fn leading_host(&self, group: GroupId) -> Option<NodeId> {
        self.serving_leader(group)?.leader.map(host_of)
    }

    /// The metadata, as the asking host knew it.
    pub fn metadata(&self) -> &State {
        &self.metadata
    }

    fn has_stopped(&self, group: GroupId, id: NodeId) -> bool {
        matches!(self.state_of(group, id), Some(MemberState::Stopped(_)))
    }

    fn has_reported(&self, host: NodeId) -> bool {
        self.hosts.get(&host).is_some_and(Result::is_ok)
    }

    fn state_of(&self, group: GroupId, id: NodeId) -> Option<&MemberState> {
        self.groups.get(&group)?.iter().find(|report| report.id == id).map(|report| &report.state)
    }

    /// A member that runs, or else a sentence about it.
    fn member(&self, group: GroupId, id: NodeId) -> Result<&Running, String> {
        let host = host_of(id).0;
        match (self.hosts.get(&host_of(id)), self.state_of(group, id)) {
            (_, Some(MemberState::Running(running))) => Ok(running),
            (_, Some(MemberState::Stopped(why))) => {
                Err(format!("the member on host {host} does not run: {why}"))
            }
            (Some(Ok(_)), None) => Err(format!("host {host} has not started its member yet")),
            (Some(Err(why)), None) => Err(format!("host {host} {why}")),
            (None, None) => Err(format!("host {host} is unknown")),
        }
    }

    fn running(&self, group: GroupId) -> impl Iterator<Item = (NodeId, &Running)> {
        self.groups.get(&group).into_iter().flatten().filter_map(|report| match &report.state {
            MemberState::Running(running) => Some((report.id, running)),
            MemberState::Stopped(_) => None,
        })
    }

    /// The leader with the highest term.
    fn leader(&self, group: GroupId) -> Option<&Running> {
        let leaders = self.running(group).filter(|(id, member)| member.leader == Some(*id));
        leaders.map(|(_, leader)| leader).max_by_key(|leader| leader.term)
    }

    /// The leader, if a quorum follows it.
    fn serving_leader(&self, group: GroupId) -> Option<&Running> {
        let leader = self.leader(group)?;
        let follows =
            |id| self.running(group).any(|(of, member)| of == id && member.follows(leader));
        leader.log.membership().is_quorum(follows).then_some(leader)
    }

    fn is_up_to_date(&self, group: GroupId, member: &Running) -> bool {
        self.targets.get(&group).is_some_and(|target| member.applied >= *target)
    }
}

impl Running {
    fn follows(&self, leader: &Self) -> bool {
        self.term == leader.term && self.leader == leader.leader
    }
}
