//! The changes that recover groups without a majority.

use super::Survey;
use crate::metadata::{Command, GroupRecord, host_of};
use crate::report::{Integrity, LogFacts, MemberState, Running};
use crate::spread::Spread;
use crate::summary::name_hosts;
use crate::survivor::Survivor;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The recovery of one group in a cluster that still has a majority of its hosts.
#[derive(Debug)]
pub struct RecoveryPlan {
    /// The log from which the group continues.
    pub survivor: Survivor,
    /// The hosts of its voters afterwards.
    pub hosts: BTreeSet<NodeId>,
    /// Whether too few hosts are left for all of its voters.
    pub has_fewer_voters: bool,
    /// The command for the metadata group. It has no effect if another recovery comes first.
    pub command: Command,
}

impl Survey {
    /// For each group whose running members are no majority: its recovery, or the reason why there is none.
    ///
    /// A stopped member may run again after a restart of its host. So it counts as lost only in a group that the operator has `named`.
    pub fn plan_recoveries(
        &self,
        named: Option<GroupId>,
    ) -> BTreeMap<GroupId, Result<RecoveryPlan, String>> {
        let mut spread = self.spread();
        let mut plans = BTreeMap::new();
        for (group, record) in self.metadata.groups() {
            if named.is_none_or(|named| named == group) && !self.can_elect(group) {
                let is_lost = self.check_majority_is_lost(group, record, named.is_some());
                plans.insert(
                    group,
                    is_lost.and_then(|()| self.plan_recovery(group, record, &mut spread)),
                );
            }
        }
        plans
    }

    /// Whether the group has a leader, or will get one without help.
    fn can_elect(&self, group: GroupId) -> bool {
        let votes = |id| {
            self.member(group, id).is_ok_and(|member| member.log.integrity == Integrity::Intact)
        };
        let newest = self.running(group).map(|(_, member)| member.log.last()).max();
        self.serving_leader(group).is_some()
            || self.running(group).any(|(id, member)| {
                let is_elected =
                    Some(member.log.last()) == newest && member.log.membership().is_quorum(votes);
                member.log.has_data(id) && is_elected
            })
    }

    /// Fails if a report shows that the group may serve, now or later.
    fn check_majority_is_lost(
        &self,
        group: GroupId,
        record: &GroupRecord,
        is_named: bool,
    ) -> Result<(), String> {
        if let Some(survivor) = record.recoveries.survivor {
            let why = format!("an earlier recovery waits for host {}", host_of(survivor).0);
            return Err(with_old_copies(why, record));
        }
        for id in record.placed.iter().map(|placement| placement.member) {
            let problem = match self.state_of(group, id) {
                None if self.has_reported(host_of(id)) => "is still starting: repeat the command",
                Some(MemberState::Stopped(_)) if !is_named => {
                    "has stopped: restart that host, or drop the member with --group"
                }
                Some(MemberState::Running(Running { leader: Some(leader), .. }))
                    if !self.has_reported(host_of(*leader)) =>
                {
                    "still follows a leader"
                }
                _ => continue,
            };
            return Err(format!("the member on host {} {problem}", host_of(id).0));
        }
        Ok(())
    }

    fn plan_recovery(
        &self,
        group: GroupId,
        record: &GroupRecord,
        spread: &mut Spread,
    ) -> Result<RecoveryPlan, String> {
        let mut logs: BTreeMap<NodeId, &LogFacts> = BTreeMap::new();
        // These hosts may have entries that the survivor lacks. A new member there would replace the old data.
        let mut excluded = Vec::new();
        for id in record.placed.iter().map(|placement| placement.member) {
            match self.member(group, id) {
                Ok(member) if member.log.integrity != Integrity::Damaged => {
                    logs.insert(id, &member.log);
                }
                _ => excluded.push(host_of(id)),
            }
        }
        let no_data = || {
            let why = format!("no running member on {} has data", name_hosts(&record.hosts()));
            with_old_copies(why, record)
        };
        // A member that continued from a log with its own removal would apply that entry, and stop.
        let is_member = |id| logs[&id].membership().contains(id);
        let Some(survivor) = Survivor::among(&logs, is_member) else {
            return Err(Survivor::among(&logs, |_| true).map_or_else(no_data, |removed| {
                format!(
                    "the member on host {} has data, but has stored its own removal: stop that host, and read its data with recover-hosts",
                    host_of(removed.member).0
                )
            }));
        };
        excluded.extend(&survivor.conflicts);
        if self.member(group, survivor.member)?.is_low_on_space {
            return Err(format!("the disk of host {} is nearly full", host_of(survivor.member).0));
        }
        let before = record.voting_hosts(logs[&survivor.member].membership());
        // All hosts but the survivor's get new members.
        let accepts = |host| !excluded.contains(&host) && self.accepts(host, group);
        let kept = before.iter().copied().filter(|host| accepts(*host)).collect();
        let hosts = spread.choose(kept, before.len(), accepts);
        let command = Command::Recover(group, survivor.member, hosts.clone())
            .after_recoveries(record.recoveries.count);
        Ok(RecoveryPlan { survivor, has_fewer_voters: hosts.len() < before.len(), hosts, command })
    }

    /// Whether the members of `group` that wait for their re-admission leave no majority that could grant it.
    pub fn has_lost_too_many_disks(&self, group: GroupId) -> bool {
        let lost = self
            .running(group)
            .filter(|(_, member)| member.log.integrity == Integrity::NewDisk)
            .count();
        lost > 0
            && self.leader(group).is_none()
            && self.metadata.group(group).is_ok_and(|record| 2 * lost >= record.placed.len())
    }
}

/// Adds the hosts on which an earlier recovery has set members aside, because their data may be the last copy.
fn with_old_copies(why: String, record: &GroupRecord) -> String {
    let hosts: BTreeSet<NodeId> =
        record.recoveries.set_aside.iter().map(|old| host_of(old.member)).collect();
    if hosts.is_empty() {
        return why;
    }
    format!(
        "{why}; DO NOT DELETE it, because data from before its last recovery may remain on {}: stop such a host, and read its data with recover-hosts",
        name_hosts(&hosts)
    )
}
