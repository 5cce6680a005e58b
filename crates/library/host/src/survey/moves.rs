//! Executes a [`MovePlan`], a few groups at a time.
//!
//! A move may take any time while its members work. But a broken group must not hold up the others. So the caller
//! repeats its survey, and a group fails once the surveys have shown an obstacle for some time.

use super::Survey;
use super::placement::{MovePlan, NO_LEADER};
use crate::metadata::host_of;
use crate::spread::Hosts;
use crate::summary::summarise;
use driftless_node::raft::{GroupId, Index, NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// An obstacle may last this long. An election or the restart of a host usually takes less time.
const PATIENCE_US: u64 = 20_000_000;
/// A new member may apply nothing for this long. It looks the same while it loads a large snapshot.
const STANDSTILL_US: u64 = 300_000_000;

/// The moves of a drain or of rebalancing. Nothing of it is stored: after an interruption, a new plan has the rest.
#[derive(Debug)]
pub struct Moves {
    at_once: usize,
    remaining: BTreeMap<GroupId, PlannedMove>,
    /// The remaining moves that were ordered.
    begun: BTreeSet<GroupId>,
    complete: usize,
    failures: BTreeMap<GroupId, String>,
}

#[derive(Debug)]
struct PlannedMove {
    from: Hosts,
    to: Hosts,
    /// How far the leader had applied its log in the previous survey.
    applied: Option<Index>,
    /// The obstacle in the last survey, and since when all surveys have shown one.
    obstacle: Option<(String, Time)>,
    /// The new member that has applied the least of its entries, how far it has come, and since when.
    slowest: Option<(NodeId, Index, Time)>,
}

impl Moves {
    /// `survey` is the one from which the plan was made.
    pub fn new(plan: &MovePlan, at_once: usize, survey: &Survey, now: Time) -> Self {
        let mut remaining = BTreeMap::new();
        for (group, to) in &plan.moves {
            let from = plan.origins[group].clone();
            remaining.insert(
                *group,
                PlannedMove { from, to: to.clone(), applied: None, obstacle: None, slowest: None },
            );
        }
        let mut moves = Self {
            at_once,
            remaining,
            begun: BTreeSet::new(),
            complete: 0,
            failures: BTreeMap::new(),
        };
        moves.review(survey, now);
        moves
    }

    /// The move that the caller must order now, if there is one.
    pub fn begin_next(&mut self) -> Option<(GroupId, BTreeSet<NodeId>)> {
        if self.begun.len() == self.at_once {
            return None;
        }
        let (&group, next) = self
            .remaining
            .iter()
            .find(|(group, planned)| planned.obstacle.is_none() && !self.begun.contains(group))?;
        self.begun.insert(group);
        Some((group, next.to.clone()))
    }

    /// The move of `group` has ended. A move that was given up may still succeed.
    pub fn end(&mut self, group: GroupId, result: Result<(), String>) {
        self.begun.remove(&group);
        if self.remaining.remove(&group).is_none() && self.failures.remove(&group).is_none() {
            return;
        }
        match result {
            Ok(()) => self.complete += 1,
            Err(why) => _ = self.failures.insert(group, why),
        }
    }

    /// Gives up the groups that are broken, and those that another caller has changed.
    pub fn review(&mut self, survey: &Survey, now: Time) {
        let mut ended = Vec::new();
        for (&group, planned) in &mut self.remaining {
            let Ok(record) = survey.metadata.group(group) else {
                ended.push((group, Ok(())));
                continue;
            };
            let since = planned.obstacle.take().map_or(now, |(_, since)| since);
            let is_as_planned = [&planned.from, &planned.to].contains(&&record.future_hosts());
            match planned
                .check(group, survey)
                .and_then(|()| planned.check_new_members(group, survey, now))
            {
                _ if !is_as_planned => {
                    ended.push((group, Err("its hosts have changed meanwhile".into())));
                }
                Err(why) if now.since(since) >= PATIENCE_US => ended.push((group, Err(why))),
                Err(why) => planned.obstacle = Some((why, since)),
                Ok(()) => {}
            }
        }
        for (group, result) in ended {
            self.end(group, result);
        }
    }

    /// The groups that have failed, once no move remains.
    pub fn outcome(&self) -> Option<&BTreeMap<GroupId, String>> {
        self.remaining.is_empty().then_some(&self.failures)
    }

    /// The number of complete moves, and what the others wait for.
    pub fn progress(&self, survey: &Survey) -> String {
        let mut waits = BTreeMap::new();
        for (&group, planned) in &self.remaining {
            if let Some((why, _)) = &planned.obstacle {
                waits.insert(group, why.clone());
            } else if self.begun.contains(&group) {
                waits.extend(survey.awaited_by_move(group).map(|why| (group, why)));
            }
        }
        let all = self.complete + self.remaining.len() + self.failures.len();
        format!("{} of {all} groups have moved\n{}", self.complete, summarise(&waits))
    }
}

impl PlannedMove {
    /// Fails if a new member has long had entries that it does not apply.
    fn check_new_members(
        &mut self,
        group: GroupId,
        survey: &Survey,
        now: Time,
    ) -> Result<(), String> {
        let behind = survey.running(group).filter(|(id, member)| {
            self.to.contains(&host_of(*id))
                && !member.log.membership().is_voter(*id)
                && member.applied < member.log.committed().index
        });
        let before = self.slowest.take();
        let Some((applied, id)) = behind.map(|(id, member)| (member.applied, id)).min() else {
            return Ok(());
        };
        let since = before
            .filter(|(was, at, _)| *was == id && *at == applied)
            .map_or(now, |(.., since)| since);
        self.slowest = Some((id, applied, since));
        if now.since(since) < STANDSTILL_US {
            return Ok(());
        }
        Err(format!("its new member on host {} does not apply commands", host_of(id).0))
    }

    /// Fails with an obstacle.
    fn check(&mut self, group: GroupId, survey: &Survey) -> Result<(), String> {
        let leader = survey.serving_leader(group).ok_or(NO_LEADER)?;
        let before = self.applied.replace(leader.applied);
        // Such a leader changes no members. The command that blocks it would also block a thread of the new host.
        if !survey.is_up_to_date(group, leader)
            && before.is_none_or(|before| before == leader.applied)
        {
            let host = leader.leader.map_or(0, |id| host_of(id).0);
            return Err(format!("its leader on host {host} does not apply commands"));
        }
        for &host in &self.to {
            survey.check_target(host, group, leader)?;
        }
        let record = survey.metadata.group(group).ok();
        let members = self.to.iter().filter_map(|host| record?.on(*host));
        if 2 * members.filter(|placed| survey.has_stopped(group, placed.member)).count()
            >= self.to.len()
        {
            return Err("too many of its members have stopped".into());
        }
        Ok(())
    }
}
