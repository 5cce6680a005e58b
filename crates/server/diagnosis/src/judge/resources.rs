//! The causes of a slow cluster: disks, cores, the network, and load.

use super::symptoms::UNKNOWN_CAUSE;
use super::{Case, committed_before, duration};
use crate::{Cause, Facts, Member, Share, WINDOW_S};

/// A measurement is a problem if it is bad in this many of the last seconds. A single pause is
/// ignored.
const SECONDS_MIN: u32 = 4;

/// A round trip is slow if it exceeds this, and half the heartbeat interval. A busy machine alone causes
/// shorter ones.
const SLOW_TRIP_MS: f64 = 50.0;

/// Packets are lost if this many of the last ten round trips were much longer than the shortest.
const SLOW_TRIPS_MIN: u32 = 3;

/// Load cannot be what slows down a member that uses less of a core.
const BUSY_CORES: f64 = 0.15;

/// A member is behind if it has not applied what was committed this long ago.
const BEHIND_MS: u64 = 3_000;

impl<'a> Case<'a> {
    pub(super) fn disks(&mut self) {
        for (member, facts) in self.reporting() {
            let (name, disk) = (member.label(), &facts.disk);
            // A thread that waits for a core measures long syncs too.
            let is_slow = disk.slow_s >= SECONDS_MIN && facts.starved_s < SECONDS_MIN;
            if disk.is_full {
                let remedy = "Free space on that disk, enlarge it, or delete keys and compact.";
                self.add(
                    Cause::FullDisk,
                    Some(member),
                    format!("The disk of {name} is nearly full."),
                    remedy,
                );
            } else if disk.is_stalled {
                let remedy = "Check the disk and the log of the kernel. If it has failed, replace the member.";
                self.add(
                    Cause::SlowDisk,
                    Some(member),
                    format!("The disk of {name} does not respond."),
                    remedy,
                );
            } else if let Some(ms) = disk.sync_ms.filter(|_| is_slow) {
                let text = format!(
                    "The disk of {name} is slow: a write with its sync takes {}.",
                    duration(ms)
                );
                let remedy =
                    "Stop other programs that use that disk, or move the data to a faster one.";
                self.add(Cause::SlowDisk, Some(member), text, remedy);
            }
        }
    }

    pub(super) fn cores(&mut self) {
        for (member, facts) in self.reporting() {
            if facts.starved_s >= SECONDS_MIN {
                let text = format!(
                    "{} has too little CPU: it waited long for a core in {} of the last {WINDOW_S} seconds.",
                    member.label(),
                    facts.starved_s
                );
                let remedy = "Raise its CPU limit, or move other programs off its machine.";
                self.add(Cause::LittleCpu, Some(member), text, remedy);
            }
        }
    }

    pub(super) fn network(&mut self) {
        let leader = self.leader().map(|(leader, _)| leader);
        if leader.is_some_and(|leader| self.has(leader, &[Cause::LittleCpu])) {
            return;
        }
        let measured = |(member, facts): (&'a Member, &Facts)| {
            let ms = facts.round_trip_ms.filter(|_| facts.round_trips > SECONDS_MIN)?;
            Some((member, ms, ms > SLOW_TRIP_MS.max(facts.heartbeat_ms as f64 / 2.0)))
        };
        let mut trips: Vec<_> = self.reporting().into_iter().filter_map(measured).collect();
        // The messages of a member that catches up wait behind entries, or behind a snapshot.
        let explained = [Cause::Differs, Cause::CutOff, Cause::LittleCpu, Cause::Behind];
        trips.retain(|(member, ..)| !self.has(member, &explained));
        let remedy = "Check the network. If the distance is intended, raise --heartbeat-interval to \
                      twice the round trip, and --election-timeout with it.";
        if let Some(leader) = leader.filter(|_| trips.len() > 1 && trips.iter().all(|trip| trip.2))
        {
            let nearest = duration(trips.iter().map(|trip| trip.1).fold(f64::MAX, f64::min));
            let name = leader.label();
            let text =
                format!("The network of {name} is slow: its shortest round trip takes {nearest}.");
            return self.add(Cause::SlowNetwork, Some(leader), text, remedy);
        }
        for (member, ms, _) in trips.into_iter().filter(|trip| trip.2) {
            let (name, took) = (member.label(), duration(ms));
            let text = format!("The network of {name} is slow: a round trip takes {took}.");
            self.add(Cause::SlowNetwork, Some(member), text, remedy);
        }
        self.packet_loss();
    }

    /// Members that are busy, or wait for a core or a disk, also answer late now and then.
    fn packet_loss(&mut self) {
        use Cause::{Behind, CutOff, Differs, SlowDisk, SlowNetwork};
        let is_calm = |case: &Self, (member, facts): (&Member, &Facts)| {
            !is_busy(facts)
                && facts.starved_s < SLOW_TRIPS_MIN
                && !case.has(member, &[Behind, CutOff, Differs, SlowDisk, SlowNetwork])
        };
        let Some((leader, _)) = self.leader().filter(|leader| is_calm(self, *leader)) else {
            return;
        };
        for (member, facts) in self.reporting() {
            if facts.slow_round_trips >= SLOW_TRIPS_MIN && is_calm(self, (member, facts)) {
                let text = format!(
                    "The network between {} and {} seems to lose packets: {} of {} round trips were slow.",
                    member.label(),
                    leader.label(),
                    facts.slow_round_trips,
                    facts.round_trips
                );
                let remedy = "Measure the loss with `ping` between their machines.";
                self.add(Cause::SlowNetwork, Some(member), text, remedy);
            }
        }
    }

    pub(super) fn behind(&mut self) {
        use Cause::{CutOff, Differs, FullDisk, LittleCpu, SlowDisk};
        let explained = [CutOff, Differs, FullDisk, LittleCpu, SlowDisk];
        for member in self.members {
            if !self.leader_known() || !self.runs(member) || self.has(member, &explained) {
                continue;
            }
            let name = member.label();
            let text = match (self.unapplied(member), self.lack(member)) {
                (Some(1), _) => format!("{name} is 1 entry behind."),
                (Some(lag), _) => format!("{name} is {lag} entries behind."),
                (None, Some(lack)) => format!("{name} {lack}."),
                (None, None) => continue,
            };
            let remedy = "Wait if it has just started. If this lasts, check the bandwidth and the MTU of \
                          its network, or reduce the load.";
            self.add(Cause::Behind, Some(member), text, remedy);
        }
    }

    /// The lag of a member that has not applied what was committed seconds ago.
    fn unapplied(&self, member: &Member) -> Option<u64> {
        let ((_, of_leader), facts) =
            (self.leader()?, member.fresh().filter(|_| !member.is_witness)?);
        let ago_ms = (BEHIND_MS + facts.age_ms).saturating_sub(of_leader.age_ms);
        let lag = of_leader.log.committed.saturating_sub(facts.log.applied);
        (facts.log.applied < committed_before(of_leader, ago_ms)?).then_some(lag)
    }

    pub(super) fn overload(&mut self) {
        let slowing =
            [Cause::FullDisk, Cause::Quota, Cause::SlowDisk, Cause::LittleCpu, Cause::SlowNetwork];
        let is_explained = self.leader().is_none()
            || self.outage().is_some()
            || self.findings.iter().any(|it| slowing.contains(&it.cause));
        let is_leader_busy = self.leader().is_some_and(|(_, facts)| is_busy(facts));
        for (member, facts) in self.reporting().into_iter().filter(|_| !is_explained) {
            let requests = &facts.requests;
            if requests.slow_s < SECONDS_MIN
                || self.has(member, &[Cause::CutOff, Cause::Behind, Cause::Differs])
            {
                continue;
            }
            let (name, mean) = (member.label(), duration(requests.mean_ms.unwrap_or_default()));
            if !is_busy(facts) && !is_leader_busy {
                let text =
                    format!("At {name}, requests take {mean} on average, under a light load.");
                self.add(Cause::Failing, Some(member), text, UNKNOWN_CAUSE);
                continue;
            }
            let mut text = format!("{name} is overloaded: its requests take {mean} on average.");
            if let Some((client, percent)) = dominant(&requests.clients) {
                text = format!("{text} The client {client} causes {percent}% of its load.");
            }
            if let Some((prefix, _)) = dominant(&requests.prefixes) {
                text = format!("{text} Most is for the keys {prefix}.");
            }
            let remedy =
                "Limit the heaviest client, let it read in pages, or give the members more cores.";
            self.add(Cause::Overloaded, Some(member), text, remedy);
        }
    }
}

fn is_busy(facts: &Facts) -> bool {
    facts.cpu_cores.is_none_or(|cores| cores >= BUSY_CORES)
}

/// The client or prefix with more than half of the load, and its percentage. Durations do not count,
/// because they also grow for requests that only wait. A request counts like a KiB.
fn dominant(shares: &[Share]) -> Option<(&str, u64)> {
    let weight = |share: &Share| share.requests.saturating_add(share.bytes >> 10) as f64;
    let total: f64 = shares.iter().map(weight).sum();
    let heaviest = shares.iter().find(|share| weight(share) > total / 2.0)?;
    Some((&heaviest.name, (100.0 * weight(heaviest) / total) as u64))
}
