//! The end of a run: waits until the cluster has recovered from all faults, then checks the
//! final state. The checks after each step are in [`invariants`](crate::invariants).

mod comparisons;
mod convergence;
pub(crate) mod final_state;
pub(crate) mod hosted_groups;
mod idle_groups;

use crate::checks::comparisons::settle_comparisons;
use crate::checks::convergence::{describe_members, has_converged};
use crate::checks::hosted_groups::{check_new_groups, hosted_groups_converged};
use crate::checks::idle_groups::IdleStage;
use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::event::{Phase, SimEvent};
use crate::observer::EventKind;
use crate::operator::group_recovery::GroupRecovery;
use crate::operator::procedures::Procedure;
use crate::progress::deadline;
use crate::property::{Breach, Condition};
use crate::situation::Situation;
use crate::stall::Stall;
use crate::system::System;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeMap;

/// How often the state is checked.
const CONVERGENCE_CHECK_US: u64 = 50_000;

/// The number of groups that get their last requests at once. They share the memory of their hosts.
const FINAL_GROUPS_MAX: usize = 16;

/// The number of groups that are created after all faults.
const NEW_GROUPS: usize = 2;

/// Leads a run through its last phases.
#[derive(Default)]
pub(crate) struct FinalChecks {
    /// For each group, the processes that have not been sent the last requests.
    final_request_targets: BTreeMap<GroupId, Vec<NodeId>>,
    /// When the last groups were created.
    created_at: WorldTime,
    idle_stage: IdleStage,
    /// When the operator's procedure, the recovery of a group or the checks of idle groups began. They restart hosts or
    /// cut them off, so each gets its own time to recover.
    disturbed_at: WorldTime,
    procedure: Option<Procedure>,
    /// Whether a hosted group was picked to lose its majority.
    has_lost_majority: bool,
    recovery: Option<GroupRecovery>,
}

impl FinalChecks {
    /// Moves the run to its next phase once all members agree.
    pub(crate) fn check_convergence(&mut self, system: &mut System<'_>) -> Result<(), Breach> {
        system.operator.redirect_stranded_members(&mut system.cluster, &mut system.clients);
        let condition = match system.cluster.phase {
            Phase::IdleGroups => self.idle_stage.advance(system)?,
            Phase::FinalChange if system.cluster.has_hosts() => {
                check_new_groups(system, self.created_at)?.and_then(|()| self.advance(system))
            }
            _ => self.advance_procedure(system)?.and_then(|()| self.advance(system)),
        };
        if system.cluster.phase == Phase::Ended {
            return Ok(());
        }
        let recovering_us = system.cluster.now - system.cluster.faults_ended_at;
        let waited_us = recovering_us.min(system.cluster.now - self.disturbed_at);
        if waited_us >= deadline::recovery_us(&system.cluster.scenario) {
            let why = condition
                .err()
                .unwrap_or_else(|| Stall::Run.because("its last checks take too long."));
            let seconds = recovering_us / 1_000_000;
            let members = describe_members(system);
            return Err(
                why.followed_by(format!("\n  The last fault ended {seconds} s ago.{members}"))
            );
        }
        system.cluster.after(CONVERGENCE_CHECK_US, SimEvent::CheckConvergence);
        Ok(())
    }

    /// Whether the operator's procedure has ended, if it has begun.
    fn advance_procedure(&mut self, system: &mut System<'_>) -> Result<Condition, Breach> {
        let Some(procedure) = &mut self.procedure else { return Ok(Ok(())) };
        let Some(step) = procedure.current_step() else { return Ok(Ok(())) };
        let agreement = converged(system);
        procedure.advance(
            &mut system.cluster,
            &mut system.clients,
            &mut system.operator,
            agreement.is_ok(),
        )?;
        Ok(agreement.and(Err(Stall::Procedure.because(format!("it waits for {step}.")))))
    }

    /// Takes the next step, if the cluster has converged.
    fn advance(&mut self, system: &mut System<'_>) -> Condition {
        self.recovery
            .take_if(|recovery| recovery.advance(&mut system.cluster, &mut system.operator));
        Stall::Recovery
            .unless(self.recovery.is_none(), || "its survivor does not continue.".into())?;
        converged(system)?;
        let System { cluster, clients, operator } = system;
        match cluster.phase {
            Phase::Converging if cluster.has_hosts() && self.procedure.is_none() => {
                Stall::Backup
                    .unless(operator.backups.finish(cluster), || "it does not end.".into())?;
                self.disturbed_at = cluster.now;
                self.procedure = Some(Procedure::draw(cluster, operator));
            }
            Phase::Converging if cluster.has_hosts() && !self.has_lost_majority => {
                self.has_lost_majority = true;
                self.disturbed_at = cluster.now;
                self.recovery = GroupRecovery::begin(cluster, operator);
            }
            Phase::Converging => {
                cluster.announce(EventKind::Phase, || {
                    "all members agree; last membership change".into()
                });
                cluster.phase = Phase::FinalChange;
                if cluster.has_hosts() {
                    self.created_at = cluster.now;
                    for _ in 0..NEW_GROUPS {
                        operator.create_group(cluster);
                    }
                } else if operator.request_final_change(cluster) {
                    cluster.count(Situation::FinalChange);
                }
            }
            Phase::FinalChange => {
                cluster.announce(EventKind::Phase, || "all members agree; last requests".into());
                cluster.phase = Phase::FinalRequests;
                for group in cluster.workload_groups() {
                    let replicas = cluster.data_replicas(group).into_iter();
                    self.final_request_targets
                        .insert(group, replicas.map(|replica| replica.process.member).collect());
                }
            }
            _ if self.final_request_targets.is_empty() => {
                self.disturbed_at = cluster.now;
                cluster.phase = if cluster.has_hosts() { Phase::IdleGroups } else { Phase::Ended };
            }
            _ => {
                // One member of a group at a time, so that none is too busy to answer.
                for (group, targets) in self.final_request_targets.iter_mut().take(FINAL_GROUPS_MAX)
                {
                    if let Some(id) = targets.pop() {
                        clients.finish_with(cluster, *group, id);
                    }
                }
                self.final_request_targets.retain(|_, targets| !targets.is_empty());
            }
        }
        Ok(())
    }
}

/// Whether all groups have recovered, and no request is open.
fn converged(system: &mut System<'_>) -> Condition {
    let agree = settle_comparisons(system) && has_converged(system);
    Stall::Agreement
        .unless(agree, || "their logs, states or leaders differ, or requests are open.".into())?;
    hosted_groups_converged(&system.cluster, &system.operator)
}

/// Stops the clients, and begins to check whether the members agree.
pub(crate) fn stop_clients(cluster: &mut Cluster<'_>) {
    cluster.phase = Phase::Converging;
    let text = || "clients stop; all members must agree".into();
    cluster.announce(EventKind::Phase, text);
    cluster.after(0, SimEvent::CheckConvergence);
}
