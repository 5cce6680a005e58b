//! Drains and rebalancing, with the decisions that real hosts make.

use crate::cluster::Cluster;
use crate::operator::{Operator, OperatorAction};
use crate::situation::Situation;
use driftless_host::{Command, MovePlan, Moves, Survey};
use driftless_node::raft::{GroupId, NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// The execution of one plan.
pub(crate) struct PlannedMoves {
    moves: Moves,
    /// The targets of the moves that have begun.
    begun: BTreeMap<GroupId, BTreeSet<NodeId>>,
}

impl PlannedMoves {
    pub(super) fn new(cluster: &mut Cluster<'_>, plan: &MovePlan, survey: &Survey) -> Self {
        cluster.log(|| format!("the operator executes a plan. {}", plan.to_string().trim()));
        let at_once = 2 + plan.moves.len() / 8;
        Self { moves: Moves::new(plan, at_once, survey, Time(cluster.now)), begun: BTreeMap::new() }
    }

    /// Orders the next moves. Returns the groups that have failed, once no move remains.
    pub(super) fn advance(
        &mut self,
        cluster: &mut Cluster<'_>,
        operator: &mut Operator,
    ) -> Option<&BTreeMap<GroupId, String>> {
        let survey = cluster.survey();
        self.moves.review(&survey, Time(cluster.now));
        self.begun.extend(std::iter::from_fn(|| self.moves.begin_next()));
        self.begun.retain(|&group, hosts| {
            let Ok(record) = survey.metadata().group(group) else { return false };
            if record.moving.is_none() && record.hosts() == *hosts {
                cluster.count(Situation::PlannedMoveEnded);
                self.moves.end(group, Ok(()));
                return false;
            }
            if record.moving.as_ref().is_none_or(|moving| moving.hosts != *hosts) {
                operator.repeat_move(cluster, group, hosts.clone());
            }
            true
        });
        self.moves.outcome()
    }
}

impl Operator {
    /// Orders a move, unless that request is open.
    pub(crate) fn repeat_move(
        &mut self,
        cluster: &mut Cluster<'_>,
        group: GroupId,
        hosts: BTreeSet<NodeId>,
    ) {
        let command = Command::Move(group, hosts);
        let is_open = self
            .requests
            .values()
            .any(|open| matches!(&open.action, OperatorAction::Metadata(it) if *it == command));
        if !is_open {
            self.groups.moves.insert(group, None);
            self.change_metadata(cluster, command);
        }
    }
}
