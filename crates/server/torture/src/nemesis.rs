//! Injects the faults.

use crate::CATCHUP_ENTRIES;
use crate::error::Error;
use crate::process::{Launcher, Process, describe_end};
use crate::restarts::Restarts;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::MaintenanceClient;
use driftless_etcd_client::scrape::{Metrics, scrape};
use driftless_server_data::verify_log;
use driftless_sim::random::Random;
use rustix::process::Signal;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Pause,
}

/// Snapshot metrics of members.
#[derive(Clone, Copy, Debug, Default)]
struct Snapshots {
    taken: u64,
    loaded: u64,
    received: u64,
    chunks: u64,
}

impl Snapshots {
    fn of(metrics: &Metrics) -> Self {
        Self {
            taken: metrics.get("driftless_snapshots_saved_total"),
            loaded: metrics.get("driftless_snapshots_loaded_total"),
            received: metrics.get("driftless_snapshots_received_total"),
            chunks: metrics.get("driftless_snapshot_chunks_received_total"),
        }
    }

    fn add(&mut self, other: Self) {
        self.taken += other.taken;
        self.loaded += other.loaded;
        self.received += other.received;
        self.chunks += other.chunks;
    }
}

/// The metrics of a log's first and last entry.
const RAFT_FIRST: &str = "driftless_raft_first_index";
const RAFT_LAST: &str = "driftless_raft_last_index";

/// The time that the clients get to write the entries for two snapshots.
const WRITING_TIME: Duration = Duration::from_secs(150);

/// The timeout for reading the metrics.
const SCRAPE_TIMEOUT: Duration = Duration::from_millis(500);

/// The cluster, and the faults so far.
pub(crate) struct Nemesis {
    launcher: Launcher,
    random: Random,
    processes: Vec<Process>,
    restarts: Restarts,
    kills: u32,
    pauses: u32,
    leaders: u32,
    majorities: u32,
    long_outages: u32,
    /// The last known metrics of each member since its start.
    counted: Vec<Snapshots>,
    /// The sum of the metrics of members that were killed.
    counted_before: Snapshots,
    /// A member that was down for so long that it needs a snapshot.
    needs_snapshot: Option<usize>,
}

impl Nemesis {
    /// Starts all members.
    pub(crate) fn start(
        launcher: Launcher,
        restarts: Restarts,
        random: Random,
    ) -> Result<Self, Error> {
        let start = |at| restarts.start(&launcher, at);
        let processes = (0..launcher.members.len()).map(start).collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            launcher,
            restarts,
            random,
            counted: vec![Snapshots::default(); processes.len()],
            processes,
            kills: 0,
            pauses: 0,
            leaders: 0,
            majorities: 0,
            long_outages: 0,
            counted_before: Snapshots::default(),
            needs_snapshot: None,
        })
    }

    /// Kills or pauses some members for a while. Returns a description.
    pub(crate) async fn inject_faults(&mut self) -> Result<String, Error> {
        self.check_alive()?;
        self.update_metrics().await;
        let leader = self.leader().await;
        let victims = self.choose(leader);
        let mut description = Vec::new();
        let mut faults = Vec::new();
        for &victim in &victims {
            let fault = if self.random.chance(3, 5) { Fault::Kill } else { Fault::Pause };
            match fault {
                Fault::Kill => self.kill(victim).await,
                Fault::Pause => {
                    self.processes[victim].signal(Signal::STOP);
                    self.pauses += 1;
                }
            }
            let name = &self.launcher.members[victim].name;
            let leads = if leader == Some(victim) { " (the leader)" } else { "" };
            let action = if fault == Fault::Kill { "killed" } else { "paused" };
            description.push(format!("{name}{leads} {action}"));
            faults.push((victim, fault));
        }
        self.leaders += u32::from(leader.is_some_and(|leader| victims.contains(&leader)));
        self.majorities += u32::from(victims.len() * 2 >= self.processes.len());

        let pause = self.pause();
        sleep(pause).await;
        for (victim, fault) in faults {
            match fault {
                Fault::Kill => self.restart(victim)?,
                Fault::Pause => self.processes[victim].signal(Signal::CONT),
            }
        }
        Ok(format!("{} for {} ms", description.join(" and "), pause.as_millis()))
    }

    fn restart(&mut self, victim: usize) -> Result<(), Error> {
        let process = self.restarts.restart(&self.launcher, victim, &mut self.random)?;
        self.processes[victim] = process;
        Ok(())
    }

    /// The members that still run the earlier release.
    pub(crate) fn to_upgrade(&self) -> Vec<usize> {
        self.restarts.to_upgrade()
    }

    /// Stops a member and starts it with the newer release. Returns a description.
    pub(crate) async fn upgrade(&mut self, at: usize) -> Result<String, Error> {
        let name = self.launcher.members[at].name.clone();
        // The last round may just have restarted it, and SIGTERM kills a process that has no handler yet.
        self.wait_for_metric(usize::MAX, at, RAFT_LAST, 1, Instant::now(), super::TIMEOUT).await?;
        self.update_metrics().await;
        if !self.processes[at].stop().await.is_some_and(|end| end.success()) {
            return Err(Error::check(format!("{name} did not stop normally")));
        }
        self.counted_before.add(std::mem::take(&mut self.counted[at]));
        self.processes[at] = self.restarts.upgrade(&self.launcher, at, &mut self.random)?;
        Ok(name)
    }

    async fn kill(&mut self, victim: usize) {
        self.processes[victim].kill().await;
        self.kills += 1;
        self.counted_before.add(std::mem::take(&mut self.counted[victim]));
    }

    /// Kills a member, and restarts it once the logs of all others start after its last entry.
    /// Returns a description.
    pub(crate) async fn long_outage(&mut self) -> Result<String, Error> {
        self.check_alive()?;
        self.update_metrics().await;
        let victim = self.random.below(self.processes.len() as u64) as usize;
        let began = Instant::now();
        self.kill(victim).await;
        let others: Vec<usize> = (0..self.processes.len()).filter(|at| *at != victim).collect();
        let limit = super::TIMEOUT;
        let mut last = 0;
        for &at in &others {
            last = last.max(self.wait_for_metric(victim, at, RAFT_LAST, 1, began, limit).await?);
        }
        // Entries that were being sent when the member was killed may be added to these.
        let first = last + CATCHUP_ENTRIES;
        // The next snapshots need further writes, which can take longer than the timeout on a busy machine.
        let limit = limit + WRITING_TIME;
        for &at in &others {
            self.wait_for_metric(victim, at, RAFT_FIRST, first, began, limit).await?;
        }
        self.restart(victim)?;
        self.long_outages += 1;
        self.needs_snapshot = Some(victim);
        let member = &self.launcher.members[victim];
        Ok(format!("{} killed for {} ms", member.name, began.elapsed().as_millis()))
    }

    /// Waits until a metric of another member reaches `least`, while the member `killed` is
    /// down.
    async fn wait_for_metric(
        &mut self,
        killed: usize,
        at: usize,
        name: &str,
        least: u64,
        began: Instant,
        limit: Duration,
    ) -> Result<u64, Error> {
        loop {
            let value = self.metrics(at).await.map(|metrics| metrics.get(name));
            if let Some(value) = value.filter(|value| *value >= least) {
                return Ok(value);
            }
            self.check_others(killed)?;
            let member = &self.launcher.members[at].name;
            let description = format!("{member} has {name} {value:?} instead of {least} or more");
            super::checks::check_deadline_of(limit, began + limit, &description)?;
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until the member that was down has received a snapshot.
    pub(crate) async fn wait_for_snapshot(&mut self) -> Result<(), Error> {
        let Some(needs_snapshot) = self.needs_snapshot.take() else { return Ok(()) };
        let deadline = Instant::now() + super::TIMEOUT;
        while self.metrics(needs_snapshot).await.is_none_or(|m| Snapshots::of(&m).received == 0) {
            self.check_alive()?;
            let name = &self.launcher.members[needs_snapshot].name;
            let failure = format!("{name} has not received a snapshot");
            super::checks::check_deadline(deadline, &failure)?;
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    async fn metrics(&self, at: usize) -> Option<Metrics> {
        scrape(&self.launcher.members[at].endpoint(), SCRAPE_TIMEOUT).await
    }

    /// Updates the metrics of all members. Later changes before a kill are not counted.
    pub(crate) async fn update_metrics(&mut self) {
        for at in 0..self.processes.len() {
            if let Some(metrics) = self.metrics(at).await {
                self.counted[at] = Snapshots::of(&metrics);
            }
        }
    }

    fn snapshots(&self) -> Snapshots {
        let mut all = self.counted_before;
        self.counted.iter().for_each(|counted| all.add(*counted));
        all
    }

    /// Usually the leader, alone or with others; sometimes all members.
    fn choose(&mut self, leader: Option<usize>) -> Vec<usize> {
        let count = self.processes.len();
        let any_member = self.random.below(count as u64) as usize;
        let first = match leader {
            Some(leader) if self.random.chance(4, 5) => leader,
            _ => any_member,
        };
        match self.random.below(20) {
            0 => (0..count).collect(),
            1..5 if count > 1 => {
                let step = 1 + self.random.below(count as u64 - 1) as usize;
                vec![first, (first + step) % count]
            }
            _ => vec![first],
        }
    }

    /// From an unnoticeable pause to several election timeouts.
    fn pause(&mut self) -> Duration {
        let election_ms = self.launcher.election_timeout.as_millis() as u64;
        let longest_ms = if self.random.chance(1, 5) { 4 * election_ms } else { election_ms };
        Duration::from_millis(self.random.between(10, longest_ms.max(10)))
    }

    /// A short time without faults, often none.
    pub(crate) async fn pause_between_faults(&mut self) {
        if self.random.chance(1, 2) {
            sleep(Duration::from_millis(self.random.below(300))).await;
        }
    }

    /// The leader according to the members; `None` if they know none.
    async fn leader(&self) -> Option<usize> {
        let mut latest: Option<pb::StatusResponse> = None;
        let mut ids = Vec::new();
        for (at, member) in self.launcher.members.iter().enumerate() {
            let Some(status) = status(&member.endpoint()).await else { continue };
            ids.push((status.header.map_or(0, |header| header.member_id), at));
            let is_later = |latest: &pb::StatusResponse| status.raft_term > latest.raft_term;
            if status.leader != 0 && latest.as_ref().is_none_or(is_later) {
                latest = Some(status);
            }
        }
        let leader = latest?.leader;
        ids.iter().find(|(id, _)| *id == leader).map(|(_, at)| *at)
    }

    /// Checks that no member has stopped by itself.
    pub(crate) fn check_alive(&mut self) -> Result<(), Error> {
        self.check_others(usize::MAX)
    }

    /// Like [`Self::check_alive`], while the member `killed` is down.
    fn check_others(&mut self, killed: usize) -> Result<(), Error> {
        let members = self.processes.iter_mut().zip(&self.launcher.members);
        for (_, (process, member)) in members.enumerate().filter(|(at, _)| *at != killed) {
            if let Some(end) = process.has_ended()? {
                return Err(Error::check(format!(
                    "{} stopped by itself: {}\n{}",
                    member.name,
                    describe_end(end),
                    process.last_lines(10).join("\n")
                )));
            }
        }
        Ok(())
    }

    /// Stops all members and checks their logs.
    pub(crate) async fn stop_and_verify(&mut self) -> Result<(), Error> {
        for (process, member) in self.processes.iter_mut().zip(&self.launcher.members) {
            let name = &member.name;
            let Some(end) = process.stop().await else {
                return Err(Error::check(format!("{name} did not stop in time")));
            };
            if !end.success() {
                let end = describe_end(end);
                return Err(Error::check(format!("{name} did not stop normally: {end}")));
            }
            let directory = self.launcher.data_dir(member);
            let report = verify_log(&directory, None)?;
            if !report.is_whole() {
                return Err(Error::check(format!("the log of {name} is damaged:\n{report}")));
            }
        }
        Ok(())
    }

    /// Fails if a kind of fault never occurred.
    pub(crate) fn check_coverage(&self, rounds: u32, snapshots: bool) -> Result<(), Error> {
        let Self { kills, pauses, leaders, majorities, .. } = self;
        // With this many rounds, the probability that a kind never occurs is negligible.
        let has_coverage = self.restarts.has_coverage()
            && [kills, pauses, leaders, majorities].iter().all(|count| **count >= rounds / 25);
        if rounds >= 50 && !has_coverage {
            return Err(Error::check(format!("too few faults occurred: {}", self.summary())));
        }
        let Snapshots { taken, received, .. } = self.snapshots();
        let sent_none = received == 0 && self.processes.len() > 2;
        if rounds >= 50 && snapshots && (taken == 0 || sent_none) {
            let summary = self.summary();
            return Err(Error::check(format!("there were no snapshots: {summary}")));
        }
        Ok(())
    }

    pub(crate) fn summary(&self) -> String {
        let Self { kills, pauses, leaders, majorities, long_outages, .. } = self;
        let Snapshots { taken, loaded, received, chunks } = self.snapshots();
        format!(
            "members killed: {kills}, paused: {pauses}; the leader among them: {leaders}; at \
             least half of the members: {majorities}; down until a snapshot was needed: \
             {long_outages}\n{}\nsnapshots taken: {taken}, loaded: {loaded}, received: {received} \
             in {chunks} chunks (without the last moments of killed members)",
            self.restarts.summary(),
        )
    }
}

/// The state that a member reports, if it answers in time.
async fn status(endpoint: &str) -> Option<pb::StatusResponse> {
    const TIMEOUT: Duration = Duration::from_millis(300);
    let deadline = Instant::now() + TIMEOUT;
    let channel = driftless_etcd_client::connect(&endpoint.parse().ok()?, TIMEOUT).await.ok()?;
    let mut client = MaintenanceClient::new(channel);
    let answer = timeout(deadline - Instant::now(), client.status(pb::StatusRequest {})).await;
    answer.ok()?.ok().map(tonic::Response::into_inner)
}
