//! The promise of Raft: a healthy majority serves within seconds, whatever has happened to the other members.
//!
//! After the random faults of a run with default options, members are [healed](healthy) until they [suffice](quorum)
//! for a group. All others keep their faults or get [new ones](outsiders), and none of these faults ends. The healthy
//! voters must then [serve](service), and again after a restart. At last all members are healed, and a [learner] that
//! falls behind must not be promoted. The idea is that of TigerBeetle's liveness mode.

mod healthy;
mod learner;
mod outsiders;
mod quorum;
mod service;

use crate::engine::clock::WorldTime;
use crate::engine::event::{FaultEvent, Phase, SimEvent};
use crate::majority::healthy::Healthy;
use crate::majority::learner::LaggingLearner;
use crate::majority::service::Service;
use crate::property::{Breach, Check};
use crate::system::System;

/// The time between two checks.
const CHECK_US: u64 = 100_000;

/// Leads a run from its random faults through the lasting ones.
#[derive(Default)]
pub(crate) struct HealthyMajority {
    stage: Stage,
    healthy: Healthy,
    has_restarted: bool,
    /// How long the healthy members were no quorum after their choice.
    without_quorum_us: u64,
}

/// The stages, in their order.
#[derive(Default)]
enum Stage {
    #[default]
    NotBegun,
    /// One member after the other is healed, until they suffice. Then all others fail.
    Choosing,
    /// The healthy voters must serve requests that are sent from this time on.
    Serving(WorldTime),
    /// They have ceased to be a quorum, so further members are healed. Then they must serve.
    Growing,
    /// A healthy member restarts. Then they must serve again.
    Restarting,
    /// All members are healthy, and a new learner falls behind.
    Learner(LaggingLearner),
    Ended,
}

/// The next stage, and the time until it continues.
type Next = (Stage, u64);

impl HealthyMajority {
    /// Continues the check, and schedules the next call.
    pub(crate) fn advance(&mut self, system: &mut System<'_>) -> Check {
        let now = system.cluster.now;
        let (stage, pause_us) = match std::mem::take(&mut self.stage) {
            Stage::NotBegun => self.begin(system),
            Stage::Choosing => self.choose(system)?,
            Stage::Serving(since) => self.check_service(system, since)?,
            Stage::Growing => self.grow(system)?,
            Stage::Restarting => {
                self.has_restarted = true;
                self.healthy.restart_one(system);
                (Stage::Serving(now), CHECK_US)
            }
            Stage::Learner(mut learner) => {
                let has_ended = learner.advance(system)?;
                (if has_ended { Stage::Ended } else { Stage::Learner(learner) }, CHECK_US)
            }
            Stage::Ended => {
                system.cluster.after(0, FaultEvent::EndFaults);
                return Ok(());
            }
        };

        self.stage = stage;
        system.cluster.after(pause_us, SimEvent::Majority);
        Ok(())
    }

    fn begin(&mut self, system: &mut System<'_>) -> Next {
        let cluster = &mut system.cluster;
        cluster.phase = Phase::Outage;
        cluster.lasting.has_load = cluster.random.chance(1, 2);
        outsiders::keep_faults(cluster);

        self.healthy.pick_groups(system);
        (Stage::Choosing, 0)
    }

    fn choose(&mut self, system: &mut System<'_>) -> Result<Next, Breach> {
        if self.healthy.heal_if_needed(system)? {
            return Ok((Stage::Choosing, start_us(system)));
        }

        self.healthy.keep_needed(system);
        outsiders::fail_all_but(system, &self.healthy.members);
        if system.cluster.random.chance(1, 3) {
            self.healthy.restart_one(system);
        }
        Ok((Stage::Serving(system.cluster.now), 0))
    }

    fn grow(&mut self, system: &mut System<'_>) -> Result<Next, Breach> {
        if self.healthy.heal_if_needed(system)? {
            return Ok((Stage::Growing, start_us(system)));
        }
        Ok((Stage::Serving(system.cluster.now), 0))
    }

    fn check_service(&mut self, system: &mut System<'_>, since: WorldTime) -> Result<Next, Breach> {
        match service::check(system, &self.healthy, since, self.without_quorum_us)? {
            Service::Pending => Ok((Stage::Serving(since), CHECK_US)),
            Service::NeedsMember => {
                self.without_quorum_us += system.cluster.now - since;
                Ok((Stage::Growing, 0))
            }
            Service::Done if !self.has_restarted => {
                let timeout_us = system.cluster.scenario.election_timeout_us;
                Ok((Stage::Restarting, system.cluster.random.below(3 * timeout_us)))
            }
            Service::Done => {
                while self.healthy.heal_one(system)? {}
                Ok((LaggingLearner::draw(system).map_or(Stage::Ended, Stage::Learner), 0))
            }
        }
    }
}

/// The time that a healed process gets before the next one is healed. A host must first start its members.
fn start_us(system: &System<'_>) -> u64 {
    if system.cluster.has_hosts() { 500_000 } else { 0 }
}
