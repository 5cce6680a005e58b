//! A plan together with the faults that it cannot contain.

use crate::plan::Plan;
use crate::plan::distance::Distance;
use crate::plan::impairment::Impairment;
use crate::plan::outage::OutageStep;
use crate::random::Random;
use driftless_host::WAKING_MAX;
use std::fmt;

/// All settings and faults of one simulation.
///
/// Its faults are numbered from 0: first those of the plan, then the impairments, then the packet losses, and
/// last the steps of its *outage*. These are faults that stay, under which the cluster must serve. Only
/// [`Scenario::draw`] adds an outage.
///
/// Half of the drawn scenarios have the default options instead of an outage. After their faults, a majority of the
/// members is healed, and must serve within fifteen election timeouts while all others fail.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The members, their settings, and most faults.
    pub plan: Plan,
    /// The latencies between the members, and the packet losses.
    pub distance: Distance,
    /// The faults of state machines and snapshots.
    pub impairments: Vec<Impairment>,
    pub(crate) outage: Vec<OutageStep>,
    /// Set if the members are hosts.
    pub(crate) host_settings: Option<HostSettings>,
    /// Whether the options that the plan lacks are the shipped ones, and the faults end in a healthy majority.
    pub(crate) has_default_options: bool,
}

/// The settings that only a cluster of hosts has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostSettings {
    /// The operator keeps about this many groups.
    pub(crate) groups: u64,
    /// The number of groups that a host wakes at once.
    pub(crate) waking_max: usize,
}

/// The scenario that [`World::new`](crate::World::new) runs: the range of the plan's seed decides about the
/// distance and the impairments.
impl From<Plan> for Scenario {
    fn from(plan: Plan) -> Self {
        let distance = Distance::of(plan.seed);
        let impairments = plan.impairments_of_seed();
        Self {
            plan,
            distance,
            impairments,
            outage: Vec::new(),
            host_settings: None,
            has_default_options: false,
        }
    }
}

impl Scenario {
    /// A copy of the scenario with only the faults that have these numbers.
    #[must_use]
    pub fn with_faults(&self, kept: &[usize]) -> Self {
        let mut numbers = 0..;
        let mut keeps_next = || numbers.next().is_some_and(|number| kept.contains(&number));
        let mut scenario = self.clone();
        scenario.plan.faults.retain(|_| keeps_next());
        scenario.impairments.retain(|_| keeps_next());
        scenario.distance.losses.retain(|_| keeps_next());
        scenario.outage.retain(|_| keeps_next());
        scenario
    }

    /// When each fault begins at the earliest, in the order of their numbers.
    pub(crate) fn fault_times_us(&self) -> Vec<u64> {
        let planned = self.plan.faults.iter().map(|planned| planned.at_us);
        let impairments = self.impairments.iter().map(|impairment| impairment.during_us.start);
        let losses = self.distance.losses.iter().map(|loss| loss.at_us);
        let outage = self.outage.iter().map(|_| self.plan.active_us);
        planned.chain(impairments).chain(losses).chain(outage).collect()
    }

    /// The number of faults that [`Self::with_faults`] chooses from.
    pub fn fault_count(&self) -> usize {
        self.fault_times_us().len()
    }

    /// Whether each member is a host.
    #[doc(hidden)]
    pub fn has_hosts(&self) -> bool {
        self.host_settings.is_some()
    }

    /// Makes each member a host. The faults remain the same. Run the result with `World::of_groups`.
    #[doc(hidden)]
    #[must_use]
    pub fn on_hosts(mut self) -> Self {
        let plan = &mut self.plan;
        // Hosts always have the first three settings, and hosted groups are checked without zones.
        plan.pre_vote = true;
        plan.check_quorum = true;
        plan.readmits = true;
        plan.zones = 1;
        // All groups share these limits.
        if !self.has_default_options {
            plan.pending_bytes_max *= 4;
        }
        plan.reserve_bytes = plan.segment_bytes / 2;
        // The last checks wait several times until all groups are idle.
        plan.settle_us += 200 * plan.election_timeout_us;
        let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"on hosts"));
        let waking: &[usize] = if self.has_default_options { &[WAKING_MAX] } else { &[2, 8, 1024] };
        self.host_settings = Some(HostSettings {
            groups: if plan.seed % 17 == 3 { 100 } else { 8 },
            waking_max: *random.pick(waking).expect("not empty"),
        });
        self
    }
}

impl fmt::Display for HostSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { groups, waking_max } = self;
        write!(
            f,
            "each member is a host: about {groups} groups; the limit for waking at once is {waking_max}"
        )
    }
}
