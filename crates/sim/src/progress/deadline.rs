//! The time limits of all checks of progress. Each follows from the options and the faults of its run.
//!
//! A single request has the timeout of its client instead, which is the `patience_us` of the scenario.

use crate::cluster::Cluster;
use crate::scenario::Scenario;
use crate::scenario::outage::MemberFault;

/// A healthy majority serves within this many election timeouts. The simulated logs are so short that this includes
/// the time to catch up.
pub(crate) const MAJORITY_TIMEOUTS: u64 = 15;

/// How late an event may reach a subscriber after all faults. It is less than the time after which a port ends a waiter.
pub(crate) const EVENT_US: u64 = 20_000_000;

/// A promoted learner may lack the entries that were committed within this time.
pub(crate) const LEARNER_LAG_US: u64 = 3_000_000;

/// The time in which a healthy majority serves, on exact clocks.
pub(crate) fn majority_us(cluster: &Cluster<'_>) -> u64 {
    MAJORITY_TIMEOUTS * cluster.scenario.election_timeout_us
}

/// The deadline of a healthy majority on the slowest clock. A failed leader measures its hand-over on its own clock.
pub(crate) fn majority_on_slowest_clock_us(cluster: &Cluster<'_>) -> u64 {
    const EXACT_PPM: u64 = 1_000_000;
    let running = cluster.members.values().filter(|process| process.running.is_some());
    let slowest_ppm = running.map(|process| process.clock.rate_ppm()).fold(EXACT_PPM, u64::min);
    majority_us(cluster) * EXACT_PPM / slowest_ppm
}

/// The time that a typed client may lose at processes that answer, but are no members or have full disks.
pub(crate) fn client_detours_us(cluster: &Cluster<'_>) -> u64 {
    const FAILOVER_US: u64 = 2_000_000;
    let running = cluster.members.values().filter(|process| process.running.is_some());
    let detours = running.filter(|process| {
        !cluster.committed.contains(process.id)
            || cluster.lasting.failed.get(&process.id) == Some(&MemberFault::FullDisk)
    });
    detours.count() as u64 * FAILOVER_US
}

/// The time of one round under lasting faults: an election timeout, a sync, a batch and a round trip.
pub(crate) fn round_us(cluster: &Cluster<'_>) -> u64 {
    longest_timeout_us(&cluster.scenario) + cluster.lasting.delays_us()
}

/// The time in which a working majority serves, or ends an operation.
pub(crate) fn outage_us(cluster: &Cluster<'_>) -> u64 {
    /// A handshake, an election, a snapshot, a session and a command each take a few rounds. Elections may fail
    /// several times.
    const ROUNDS: u64 = 60;
    /// TCP's timeouts and the pauses before retries, which do not depend on the election timeout.
    const FIXED_US: u64 = 15_000_000;
    FIXED_US + (ROUNDS + waking_rounds(&cluster.scenario)) * round_us(cluster)
}

/// The time after which a leader with this election timeout must know that a member has failed. An answer counts for
/// a timeout, and a transfer that has begun may last as long.
pub(crate) fn notice_us(cluster: &Cluster<'_>, election_timeout_us: u64) -> u64 {
    3 * election_timeout_us + cluster.lasting.delays_us()
}

/// The time for which the loss of a follower may block writes beside a witness. The leader waits for half of its
/// election timeout, and then commits without that follower.
pub(crate) fn lost_follower_us(cluster: &Cluster<'_>) -> u64 {
    let leader = cluster.leader_of(cluster.main_group());
    let timeout_us = leader.map(|node| node.raft().config().election_timeout_us);
    timeout_us.unwrap_or(cluster.scenario.election_timeout_us)
}

/// The time in which everything ends after the faults.
pub(crate) fn recovery_us(scenario: &Scenario) -> u64 {
    /// The last checks of hosts wait several times until all groups are idle.
    const IDLE_TIMEOUTS: u64 = 200;
    let timeouts = if scenario.has_hosts() { IDLE_TIMEOUTS } else { 0 };
    scenario.settle_us + timeouts * scenario.election_timeout_us
}

/// The time for the last change of members after the faults. A new member may need a long log, sent one entry at a time.
pub(crate) fn last_change_us(scenario: &Scenario) -> u64 {
    30 * scenario.patience_us
}

/// The time in which a new group starts after the faults.
pub(crate) fn new_group_us(scenario: &Scenario) -> u64 {
    /// This is less than the pause before a retry.
    const TIMEOUTS: u64 = 7;
    (TIMEOUTS + waking_rounds(scenario)) * longest_timeout_us(scenario)
}

/// The time in which all idle groups elect leaders after the loss of a host.
pub(crate) fn failover_us(cluster: &Cluster<'_>) -> u64 {
    /// The time of the first groups. Each further wave takes one more timeout.
    const TIMEOUTS: u64 = 8;
    /// Two voters split their votes if their timers end within the time of one message. Between distant hosts, about
    /// every sixth election does.
    const SPLIT_VOTE_TIMEOUTS: u64 = 8;

    let scenario = &cluster.scenario;
    let waking_max = scenario.host_settings.map_or(1, |settings| settings.waking_max);
    let waves = (cluster.workload_groups().len() / waking_max) as u64;
    let is_distant = scenario.latency_us > scenario.election_timeout_us / 50;
    let split_votes = if is_distant { SPLIT_VOTE_TIMEOUTS } else { 0 };
    (TIMEOUTS + split_votes + waves) * longest_timeout_us(scenario)
}

/// The rounds for which a group can wait behind others, because a host wakes only a limited number of groups at once.
fn waking_rounds(scenario: &Scenario) -> u64 {
    const ROUNDS_PER_WAVE: u64 = 4;
    let waves = scenario.host_settings.map_or(0, |hosts| hosts.groups / hosts.waking_max as u64);
    ROUNDS_PER_WAVE * waves
}

/// With leases, some processes are started with twice the election timeout of the scenario.
fn longest_timeout_us(scenario: &Scenario) -> u64 {
    scenario.election_timeout_us * if scenario.lease_drift_ppm.is_some() { 2 } else { 1 }
}
