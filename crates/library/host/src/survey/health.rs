//! The verdict on all groups. A member counts as good only if its host has reported so.

use super::Survey;
use super::placement::NO_LEADER;
use crate::metadata::{GroupRecord, METADATA_GROUP, host_of};
use crate::report::{Integrity, Running};
use crate::summary::{name_groups, name_hosts, summarise};
use driftless_node::health::{StateProblem, Voter, Voters};
use driftless_node::raft::{GroupId, Membership, NodeId, NodeSet, Zone};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The verdict of one host on all groups of its cluster. It prints as `driftless app status` shows it.
///
/// A group is *whole* if it is not moving, and all of its members run, follow one leader and are up to date.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The number of groups, as far as this host knows them.
    pub groups: usize,
    /// Each group that is not whole, with the reasons. The texts are for people, and may change.
    pub problems: BTreeMap<GroupId, String>,
    /// Those of these groups that are not known to have a leader with a majority, or whose members all refuse requests.
    pub unavailable: Vec<GroupId>,
    /// The problems of the hosts themselves, and of their metadata group.
    pub host_problems: Vec<String>,
    /// How many further hosts may fail, whichever they are, before a group or the metadata group loses its majority.
    pub tolerated_failures: usize,
    /// The groups that have no majority of good members without this host.
    needed_by: Vec<GroupId>,
    /// Whether the metadata group may lack such a majority without this host.
    is_needed_by_metadata: bool,
    has_majority: bool,
    /// The groups that the loss of one zone would stop, although a better placement exists.
    need_one_zone: Vec<GroupId>,
    metadata_needs_one_zone: bool,
}

/// The verdict on one group.
struct GroupHealth {
    problems: Vec<String>,
    is_available: bool,
    tolerated_failures: usize,
    needs_this_host: bool,
}

impl Health {
    /// Whether all groups and all hosts are whole.
    pub fn is_whole(&self) -> bool {
        self.problems.is_empty() && self.host_problems.is_empty()
    }

    /// Whether the groups of this host, and the metadata group, have a majority of good members without it.
    /// A group does not count if its member on this host has stopped already.
    pub fn may_stop(&self) -> bool {
        self.needed_by.is_empty() && !self.is_needed_by_metadata
    }
}

impl Survey {
    /// The verdict of `this_host`.
    pub fn health(&self, this_host: NodeId) -> Health {
        let metadata = self.judge(METADATA_GROUP, self.hosts.keys().copied().collect(), this_host);
        let mut health = Health {
            groups: 0,
            problems: BTreeMap::new(),
            unavailable: Vec::new(),
            host_problems: metadata.problems,
            tolerated_failures: metadata.tolerated_failures,
            needed_by: Vec::new(),
            is_needed_by_metadata: metadata.needs_this_host,
            has_majority: metadata.is_available,
            need_one_zone: self.groups_that_need_one_zone(),
            metadata_needs_one_zone: self.metadata_needs_one_zone(),
        };
        let is_current = self
            .member(METADATA_GROUP, this_host)
            .is_ok_and(|own| self.is_up_to_date(METADATA_GROUP, own));
        if !is_current {
            // This host may not know all groups.
            health.tolerated_failures = 0;
            health.is_needed_by_metadata = true;
        }
        for host in self.hosts.keys().filter(|host| self.metadata.is_retired(**host)) {
            health.host_problems.push(format!(
                "the removal of host {} is incomplete: remove it, or `undrain` it",
                host.0
            ));
        }
        for (host, facts) in &self.hosts {
            let problems = facts.iter().flat_map(|facts| &facts.problems);
            health
                .host_problems
                .extend(problems.map(|problem| format!("host {} {problem}", host.0)));
        }
        for (group, record) in self.metadata.groups() {
            let placed = record.placed.iter().map(|placement| placement.member).collect();
            let mut verdict = self.judge(group, placed, this_host);
            verdict.problems.extend(self.pending_change(group, record));
            health.groups += 1;
            health.tolerated_failures = health.tolerated_failures.min(verdict.tolerated_failures);
            if !verdict.problems.is_empty() {
                health.problems.insert(group, verdict.problems.join("; "));
            }
            if !verdict.is_available {
                health.unavailable.push(group);
            }
            if verdict.needs_this_host {
                health.needed_by.push(group);
            }
        }
        health
    }

    /// The groups in which the voter on `host` has yet to start, to be re-admitted or to catch up. A group that is
    /// broken for another reason does not count, because waiting would not help.
    pub fn groups_catching_up_on(&self, host: NodeId) -> Vec<GroupId> {
        let mut groups = Vec::new();
        for (group, record) in self.metadata.groups() {
            let Some(id) = record.on(host).map(|placement| placement.member) else { continue };
            if self.state_of(group, id).is_none() && record.moving.is_none() {
                groups.push(group);
                continue;
            }
            let Some(leader) = self.serving_leader(group) else { continue };
            if self.has_stopped(group, id) || !self.is_up_to_date(group, leader) {
                continue;
            }

            let members = leader.log.membership();
            let is_current = self.member(group, id).is_ok_and(|own| {
                own.log.integrity != Integrity::NewDisk && self.is_up_to_date(group, own)
            });
            if members.returning.contains(&id) || members.is_voter(id) && !is_current {
                groups.push(group);
            }
        }
        groups
    }

    /// The first problem for which the move of `group` may wait.
    pub fn awaited_by_move(&self, group: GroupId) -> Option<String> {
        let record = self.metadata.group(group).ok()?;
        let hosts = &record.moving.as_ref()?.hosts;
        let Some(leader) = self.serving_leader(group) else { return Some(NO_LEADER.into()) };
        let mut members: Vec<NodeId> = hosts
            .iter()
            .filter_map(|host| Some(record.on(*host)?.member))
            .chain(leader.leader)
            .collect();
        members.sort_by_key(|id| leader.log.membership().is_voter(*id));
        members.into_iter().find_map(|id| self.check_member(group, id, Some(leader)).err())
    }

    /// Judges the `members` that the metadata group names, and those that the leader names.
    fn judge(
        &self,
        group: GroupId,
        mut members: BTreeSet<NodeId>,
        this_host: NodeId,
    ) -> GroupHealth {
        let leader = self.serving_leader(group);
        let mut problems = Vec::new();
        match leader {
            Some(leader) => members.extend(leader.log.membership().iter()),
            None => problems.push("NO LEADER with a majority is known".to_owned()),
        }
        let mut good = BTreeSet::new();
        let mut has_serving_state = false;
        for &id in &members {
            let state_problem = self.state_problems.get(&(group, id)).copied();
            let is_refused = state_problem.is_some_and(StateProblem::stops_service);
            problems.extend(
                state_problem.map(|it| format!("the member on host {} {it}", host_of(id).0)),
            );
            if is_refused {
                continue;
            }
            has_serving_state |= self.member(group, id).is_ok_and(|member| member.log.has_data(id));
            match self.check_member(group, id, leader) {
                Ok(()) => _ = good.insert(id),
                Err(problem) => problems.push(problem),
            }
        }

        // A membership that is not committed yet may be replaced by the one before it.
        let memberships = leader.iter().flat_map(|leader| &leader.log.memberships);
        let quorums: Vec<_> = memberships.flat_map(|members| self.voters_of(members)).collect();
        let is_good = |id: &NodeId| good.contains(id);
        let spare = quorums.iter().map(|voters| voters.spare(is_good)).min().flatten();
        let may_stop = |id: &NodeId| {
            leader.is_some() && quorums.iter().all(|voters| voters.may_stop(id, is_good))
        };
        let mut own = members.iter().filter(|id| host_of(**id) == this_host);
        GroupHealth {
            problems,
            is_available: leader.is_some() && has_serving_state,
            tolerated_failures: spare.unwrap_or(0),
            needs_this_host: own.any(|id| !self.has_stopped(group, *id) && !may_stop(id)),
        }
    }

    /// Each set of voters of which `members` needs a quorum.
    fn voters_of(&self, members: &Membership) -> Vec<Voters<NodeId, Zone>> {
        let voter = |&id: &NodeId| Voter {
            id,
            is_witness: members.is_witness(id),
            zone: self.zone_of(host_of(id)),
        };
        let commit_zones_min = self.commit_zones_min as usize;
        let voters =
            |set: &NodeSet| Voters { all: set.iter().map(voter).collect(), commit_zones_min };
        [&members.voters, &members.outgoing]
            .into_iter()
            .filter(|set| !set.is_empty())
            .map(voters)
            .collect()
    }

    fn check_member(
        &self,
        group: GroupId,
        id: NodeId,
        leader: Option<&Running>,
    ) -> Result<(), String> {
        let member = self.member(group, id)?;
        let problem = match (member.log.integrity, leader) {
            (Integrity::Damaged, _) => "is damaged, and waits for a repair",
            _ if member.is_low_on_space => "has a nearly full disk",
            (Integrity::NewDisk, None) => {
                "has a new disk, and its re-admission needs a majority of the others"
            }
            (Integrity::NewDisk, Some(_)) => "has a new disk, and is being re-admitted",
            (_, None) => return Ok(()),
            (_, Some(leader)) if !leader.log.membership().contains(id) => {
                "is being added or removed"
            }
            (_, Some(leader)) if leader.log.membership().returning.contains(&id) => {
                "has a new disk, and is catching up"
            }
            (_, Some(leader)) if !member.follows(leader) => "is not connected to the leader",
            // The two could not elect the next leader.
            (_, Some(leader))
                if member.unreached.iter().any(|peer| {
                    self.member(group, *peer).is_ok_and(|peer| peer.follows(leader))
                }) =>
            {
                "is not connected to all other voters"
            }
            _ if !self.is_up_to_date(group, member) => "has not applied all commands",
            _ => return Ok(()),
        };
        Err(format!("the member on host {} {problem}", host_of(id).0))
    }

    fn pending_change(&self, group: GroupId, record: &GroupRecord) -> Option<String> {
        let newest = self.running(group).map(|(_, member)| member.log.last().index.0).max();
        if let Some(survivor) = record.recoveries.survivor {
            Some(format!("it is being recovered from host {}", host_of(survivor).0))
        } else if self.has_lost_too_many_disks(group) {
            Some(
                "too many of its disks were replaced: see `driftless app recover-groups`"
                    .to_owned(),
            )
        } else if record.imported.is_some() && newest == Some(0) {
            Some("no running member has data: import it, or delete it".to_owned())
        } else {
            Some(format!(
                "its move to {} is not complete",
                name_hosts(&record.moving.as_ref()?.hosts)
            ))
        }
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.is_whole() {
            "HEALTHY"
        } else if self.has_majority && self.unavailable.is_empty() {
            "DEGRADED"
        } else {
            "UNAVAILABLE"
        };
        write!(
            f,
            "{verdict}  {} of {} groups are whole.",
            self.groups - self.problems.len(),
            self.groups
        )?;
        match self.tolerated_failures {
            0 => writeln!(f, " No host may fail.")?,
            1 => writeln!(f, " 1 host may fail.")?,
            hosts => writeln!(f, " {hosts} hosts may fail.")?,
        }
        if !self.needed_by.is_empty() {
            writeln!(
                f,
                "This host must not stop: it is needed by {}.",
                name_groups(&self.needed_by)
            )?;
        } else if self.is_needed_by_metadata {
            writeln!(f, "This host must not stop: the metadata group may need it.")?;
        } else {
            writeln!(f, "This host may stop.")?;
        }
        if !self.host_problems.is_empty() {
            writeln!(f, "the metadata group: {}", self.host_problems.join("; "))?;
        }
        f.write_str(&summarise(&self.problems))?;
        if !self.need_one_zone.is_empty() {
            writeln!(
                f,
                "The loss of one zone would stop {}: run `driftless app rebalance`.",
                name_groups(&self.need_one_zone)
            )?;
        }
        if self.metadata_needs_one_zone {
            writeln!(
                f,
                "One zone has at least half of the hosts. Its loss would stop the metadata group, and so \
                 backups, moves and joins: add a host in another zone."
            )?;
        }
        Ok(())
    }
}
