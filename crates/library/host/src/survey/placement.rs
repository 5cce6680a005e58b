//! Decides which hosts can take a member, and which groups move. `spread.rs` chooses among those hosts.

use super::Survey;
use crate::metadata::{GroupRecord, METADATA_GROUP, host_of};
use crate::report::{Integrity, Running};
use crate::spread::{Hosts, Spread};
use crate::summary::{name_hosts, summarise};
use driftless_node::raft::{GroupId, NodeId, Zone};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub(super) const NO_LEADER: &str = "no leader with a majority is known";

/// The moves that rebalance a cluster. It prints as `driftless app rebalance` shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MovePlan {
    /// The new hosts of each group that moves.
    pub moves: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// The groups that cannot move, with the reasons. The texts are for people, and may change.
    pub left_alone: BTreeMap<GroupId, String>,
    /// The hosts that each of these groups would have without this plan.
    pub(super) origins: BTreeMap<GroupId, Hosts>,
    /// The hosts that get no members, each with a sentence about it.
    avoided: Vec<String>,
}

/// Chooses the hosts of any number of new groups from one survey.
#[derive(Debug)]
pub struct NewGroups {
    survey: Survey,
    spread: Spread,
}

impl NewGroups {
    /// The groups that it places count as if they were created.
    pub fn new(survey: Survey) -> Self {
        Self { spread: survey.spread(), survey }
    }

    /// Exactly `voters` hosts, or else the reason why there are too few.
    pub fn place(&mut self, group: GroupId, voters: usize) -> Result<BTreeSet<NodeId>, String> {
        let accepts = |host| self.survey.accepts(host, group);
        if self.survey.hosts.keys().filter(|host| accepts(**host)).count() < voters {
            return Err(self.survey.too_few_hosts(group));
        }
        Ok(self.spread.choose(Hosts::new(), voters, accepts))
    }
}

impl Survey {
    /// Replaces `drained` in each of its groups, and also their hosts that are down. A group keeps the number of its voters.
    pub fn plan_drain(&self, drained: NodeId) -> MovePlan {
        let mut spread = self.spread();
        let mut plan = MovePlan::default();
        for (group, record) in
            self.metadata.groups().filter(|(_, record)| record.on(drained).is_some())
        {
            let Some(leader) = self.serving_leader(group) else {
                plan.left_alone.insert(group, NO_LEADER.into());
                continue;
            };
            let mut kept = record.voting_hosts(leader.log.membership());
            let voters = kept.len();
            kept.retain(|host| *host != drained && self.check_target(*host, group, leader).is_ok());
            let hosts =
                spread.choose(kept, voters, |host| host != drained && self.accepts(host, group));
            if hosts.len() == voters {
                plan.add(group, record, hosts);
            } else {
                plan.left_alone.insert(group, self.too_few_hosts(group));
            }
        }
        plan
    }

    /// Spreads the voters of each group over the zones, and then the members over the hosts. The plan includes the moves
    /// in progress, so that it completes an interrupted plan.
    pub fn plan_rebalance(&self) -> MovePlan {
        let avoided = self.hosts.keys().filter_map(|host| self.check_host(*host).err()).collect();
        let mut plan = MovePlan { avoided, ..MovePlan::default() };
        let mut groups = BTreeMap::new();
        for (group, record) in self.metadata.groups() {
            match self.check_movable(group, record) {
                Ok(()) => _ = groups.insert(group, record.future_hosts()),
                // Its move has to end, or to fail.
                Err(_) if record.moving.is_some() => plan.add(group, record, record.future_hosts()),
                Err(why) => _ = plan.left_alone.insert(group, why),
            }
        }
        self.spread().rebalance(&mut groups, |host, group| self.accepts(host, group));
        for (group, record) in self.metadata.groups() {
            if let Some(hosts) = groups.remove(&group)
                && (record.moving.is_some() || hosts != record.hosts())
            {
                plan.add(group, record, hosts);
            }
        }
        plan
    }

    /// Adds hosts to each group that has fewer than `voters` voters. The plan includes such moves in progress.
    pub fn plan_growth(&self, voters: usize) -> MovePlan {
        let mut spread = self.spread();
        let mut plan = MovePlan::default();
        for (group, record) in self.metadata.groups() {
            let kept = record.future_hosts();
            let present = self.leader(group).map(|leader| leader.log.membership().voters.len());
            if present.unwrap_or(kept.len()) >= voters {
                continue;
            }
            if let Err(why) = self.check_movable(group, record) {
                plan.left_alone.insert(group, why);
                continue;
            }

            let hosts = spread.choose(kept, voters, |host| self.accepts(host, group));
            if hosts.len() >= voters {
                plan.add(group, record, hosts);
            } else {
                plan.left_alone.insert(group, self.too_few_hosts(group));
            }
        }
        plan
    }

    /// A host that is down may return, so only a drain replaces it.
    fn check_movable(&self, group: GroupId, record: &GroupRecord) -> Result<(), String> {
        let leader = self.serving_leader(group).ok_or(NO_LEADER)?;
        for host in record.future_hosts() {
            self.check_target(host, group, leader)?;
        }
        if record.moving.is_some() {
            return Ok(());
        }
        let members = leader.log.membership();
        for placement in &record.placed {
            self.member(group, placement.member)?;
        }
        if !members.returning.is_empty() {
            Err("a member with a new disk is catching up".into())
        } else if members.iter().any(|id| !members.may_lead(id)) {
            Err("it has witnesses or learners, which a move would remove".into())
        } else if members.is_joint() || record.voting_hosts(members) != record.hosts() {
            Err("its members are being changed".into())
        } else {
            Ok(())
        }
    }

    /// The groups that the loss of one zone would stop, although other hosts could prevent that.
    pub(super) fn groups_that_need_one_zone(&self) -> Vec<GroupId> {
        if !self.has_three_zones() {
            return Vec::new();
        }
        let mut spread = self.spread();
        let mut groups = Vec::new();
        for (group, record) in self.metadata.groups() {
            let Some(leader) = self.leader(group) else { continue };
            let hosts = record.voting_hosts(leader.log.membership());
            if self.needs_one_zone(&hosts) {
                let best = spread.choose(Hosts::new(), hosts.len(), |host| {
                    hosts.contains(&host) || self.accepts(host, group)
                });
                if best.len() == hosts.len() && !self.needs_one_zone(&best) {
                    groups.push(group);
                }
            }
        }
        groups
    }

    /// Whether the loss of one zone would stop the metadata group, in which all hosts vote.
    pub(super) fn metadata_needs_one_zone(&self) -> bool {
        self.has_three_zones() && self.needs_one_zone(&self.hosts.keys().copied().collect())
    }

    /// With fewer zones, one of them always has half of the voters.
    fn has_three_zones(&self) -> bool {
        self.zones.values().collect::<BTreeSet<_>>().len() >= 3
    }

    /// Whether half of `hosts` or more are known to be in one zone.
    fn needs_one_zone(&self, hosts: &Hosts) -> bool {
        let zones = || hosts.iter().filter_map(|host| self.zone_of(*host));
        zones().any(|zone| 2 * zones().filter(|other| *other == zone).count() >= hosts.len())
    }

    /// The hosts that have reported, with the members that they have once all moves are complete.
    pub(super) fn spread(&self) -> Spread {
        let hosts = self.hosts.keys().copied().filter(|host| self.has_reported(*host));
        Spread::new(
            hosts.map(|host| (host, self.zone_of(host).unwrap_or(Zone(0)))),
            self.metadata.groups().flat_map(|(_, record)| record.future_hosts()),
        )
    }

    /// Whether `host` can take a new member of `group`.
    pub(super) fn accepts(&self, host: NodeId, group: GroupId) -> bool {
        self.check_new_member(host, group).is_ok()
    }

    /// Fails if a move of `group` should not include `host`. A host that has a voter already only needs to be up.
    pub(super) fn check_target(
        &self,
        host: NodeId,
        group: GroupId,
        leader: &Running,
    ) -> Result<(), String> {
        if self.has_reported(host)
            && leader.log.membership().voters.iter().any(|id| host_of(*id) == host)
        {
            return Ok(());
        }
        self.check_new_member(host, group)
    }

    fn check_new_member(&self, host: NodeId, group: GroupId) -> Result<(), String> {
        self.check_host(host)?;
        let agreed = self.agreed.get(&group).copied().unwrap_or(0);
        if matches!(self.hosts.get(&host), Some(Ok(facts)) if facts.is_too_old_for(group, agreed)) {
            return Err(format!("host {} runs a program that is too old for the group", host.0));
        }
        match self.metadata.group(group).ok().and_then(|record| record.on(host)) {
            Some(placed) if self.has_stopped(group, placed.member) => {
                self.member(group, placed.member).map(drop)
            }
            _ => Ok(()),
        }
    }

    fn check_host(&self, host: NodeId) -> Result<(), String> {
        let member = self.member(METADATA_GROUP, host)?;
        let problem = if !self.has_reported(host) {
            "is not connected"
        } else if self.metadata.is_retired(host) {
            "is being removed"
        } else if member.is_low_on_space {
            "has a nearly full disk"
        } else if member.log.integrity != Integrity::Intact {
            "has a new or damaged disk"
        } else {
            return Ok(());
        };
        Err(format!("host {} {problem}", host.0))
    }

    fn too_few_hosts(&self, group: GroupId) -> String {
        let mut parts = vec!["too few hosts can take a member: add a host".to_owned()];
        parts
            .extend(self.hosts.keys().filter_map(|host| self.check_new_member(*host, group).err()));
        parts.join("; ")
    }
}

impl MovePlan {
    fn add(&mut self, group: GroupId, record: &GroupRecord, hosts: Hosts) {
        self.origins.insert(group, record.future_hosts());
        self.moves.insert(group, hosts);
    }
}

impl fmt::Display for MovePlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Groups that move: {}.", self.moves.len())?;
        let mut texts = BTreeMap::new();
        for (group, hosts) in &self.moves {
            let from = match self.origins.get(group) {
                Some(from) if from != hosts => format!("from {}", name_hosts(from)),
                _ => "still moving".to_owned(),
            };
            texts.insert(*group, format!("{from} to {}", name_hosts(hosts)));
        }
        f.write_str(&summarise(&texts))?;
        if !self.left_alone.is_empty() {
            write!(
                f,
                "Groups that are left alone: {}.\n{}",
                self.left_alone.len(),
                summarise(&self.left_alone)
            )?;
        }
        if !self.avoided.is_empty() {
            writeln!(f, "Some hosts get no members: {}.", self.avoided.join("; "))?;
        }
        Ok(())
    }
}
