//! The end of a run: waits until the cluster has recovered from all faults, then checks the
//! final state. The checks after each step are in [`invariants`](crate::invariants).

mod convergence;
pub(crate) mod final_state;

use crate::checks::convergence::{describe_members, has_converged, has_settled_comparisons};
use crate::cluster::Cluster;
use crate::engine::event::{Phase, SimEvent};
use crate::observer::EventKind;
use crate::property::{Breach, ensure};
use crate::report::Situation;
use crate::system::System;
use crate::workload::Workload;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;

/// How often the state is checked.
const CONVERGENCE_CHECK_US: u64 = 50_000;

/// Leads a run through its last phases.
#[derive(Default)]
pub(crate) struct FinalChecks {
    /// Members that have not been sent the last requests.
    final_request_targets: Vec<NodeId>,
}

impl FinalChecks {
    /// Moves the run to its next phase once all members agree.
    pub(crate) fn check_convergence<M: StateMachine>(
        &mut self,
        system: &mut System<'_, M, impl Workload<M>>,
    ) -> Result<(), Breach> {
        system.operator.redirect_stranded_members(&mut system.cluster, &mut system.clients);
        let has_converged = has_converged(system) && has_settled_comparisons(system);
        match system.cluster.phase {
            Phase::Converging if has_converged => {
                let text = || "all members agree; last membership change".into();
                system.cluster.announce(EventKind::Phase, text);
                system.cluster.phase = Phase::FinalChange;
                if system.operator.request_final_change(&mut system.cluster) {
                    system.cluster.count(Situation::FinalChange);
                }
            }
            Phase::FinalChange if has_converged => {
                system
                    .cluster
                    .announce(EventKind::Phase, || "all members agree; last requests".into());
                system.cluster.phase = Phase::FinalRequests;
                let answers = |id: &NodeId| !system.cluster.witnesses.contains(id);
                self.final_request_targets =
                    system.cluster.committed.iter().filter(answers).collect();
            }
            Phase::FinalRequests if has_converged => {
                // One member at a time, so that none is too busy to answer.
                let Some(id) = self.final_request_targets.pop() else {
                    system.cluster.phase = Phase::Ended;
                    return Ok(());
                };
                system.clients.finish_with(&mut system.cluster, id);
            }
            _ => {}
        }
        let recovering_us = system.cluster.now - system.cluster.plan.active_us;
        ensure!(
            recovering_us < system.cluster.plan.settle_us,
            Liveness,
            "{} s after the last fault: {}",
            recovering_us / 1_000_000,
            describe_members(system)
        );
        system.cluster.after(CONVERGENCE_CHECK_US, SimEvent::CheckConvergence);
        Ok(())
    }
}

/// Stops the clients, and begins to check whether the members agree.
pub(crate) fn stop_clients(cluster: &mut Cluster<'_, impl StateMachine>) {
    cluster.phase = Phase::Converging;
    let text = || "clients stop; all members must agree".into();
    cluster.announce(EventKind::Phase, text);
    cluster.after(0, SimEvent::CheckConvergence);
}
