//! Changes the membership under load: the cluster grows from one member to three and five,
//! shrinks to three, and replaces every member, with transfers of leadership and killed
//! members.

use crate::checks::check_deadline;
use crate::error::Error;
use crate::load::Load;
use crate::process::{Launcher, LocalMember, Process, describe_end};
use crate::{Output, TIMEOUT};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ClusterClient, MaintenanceClient};
use driftless_etcd_client::{connect, describe};
use driftless_node::StartMode;
use driftless_server_data::verify_log;
use driftless_sim::random::Random;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Response, Status};

/// The number of members over time: five, and three that replace the last ones.
pub(crate) const MEMBERS: u16 = 8;

/// The timeout of a call, which is then repeated.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How often conditions are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Changes the membership under load, and checks the results.
pub(crate) async fn reshape(
    clients: u32,
    seed: u64,
    launcher: Launcher,
    output: Output,
) -> Result<(), Error> {
    let mut random = Random::new(seed);
    let mut cluster = ChangingCluster::start(launcher, random.split())?;
    let mut load =
        Load::start(vec![cluster.current[0].member.endpoint()], clients, &mut random, output);
    load.wait_for_write(|| cluster.check_alive()).await?;

    for _ in 1..5 {
        cluster.add_member(&load).await?;
    }
    cluster.move_leader(&load).await?;
    let leader = cluster.leader().await?;
    cluster.remove_member(&load, leader).await?;
    let other = (cluster.leader().await? + 1) % cluster.current.len();
    cluster.remove_member(&load, other).await?;
    // Always remove the oldest member, so that no initial member is left.
    for _ in 0..3 {
        cluster.add_member(&load).await?;
        cluster.move_leader(&load).await?;
        cluster.remove_member(&load, 0).await?;
    }
    cluster.check_restart_of_removed(&load).await?;

    let hash = load.stop_and_check().await?;
    cluster.check_alive()?;
    cluster.stop_and_verify().await?;
    load.shared.record.borrow().check_coverage()?;
    load.print(&format!(
        "{} members added, {} killed meanwhile, {} removed, {} transfers of leadership\n{}torture \
         passed: membership changes, seed {seed}, {:.0} s\n",
        cluster.added,
        cluster.killed,
        cluster.removed.len(),
        cluster.moved,
        load.summary(hash),
        load.shared.began.elapsed().as_secs_f64(),
    ))
}

/// A current member.
struct RunningMember {
    member: LocalMember,
    process: Process,
}

struct ChangingCluster {
    /// Knows only the current members.
    launcher: Launcher,
    /// Future members; the last one is next.
    future_members: Vec<LocalMember>,
    /// Oldest first.
    current: Vec<RunningMember>,
    removed: Vec<LocalMember>,
    random: Random,
    added: u32,
    killed: u32,
    moved: u32,
}

impl ChangingCluster {
    /// Creates a cluster of one member.
    fn start(mut launcher: Launcher, random: Random) -> Result<Self, Error> {
        let mut future_members = std::mem::take(&mut launcher.members);
        future_members.reverse();
        let first = future_members.pop().expect("the list is not empty");
        launcher.members.push(first.clone());
        let process = launcher.start(&first)?;
        let current = vec![RunningMember { member: first, process }];
        let removed = Vec::new();
        let (added, killed, moved) = (0, 0, 0);
        Ok(Self { launcher, future_members, current, removed, random, added, killed, moved })
    }

    /// Adds a member, and waits until it votes.
    async fn add_member(&mut self, load: &Load) -> Result<(), Error> {
        let member = self.future_members.pop().expect("the list has enough members");
        let began = Instant::now();
        let url = member.peer_url();
        let peer_urls = vec![url.clone()];
        let request = pb::MemberAddRequest { peer_urls, ..pb::MemberAddRequest::default() };
        let added = async |mut client: ClusterClient| {
            match client.member_add(request.clone()).await {
                // An earlier attempt succeeded without an answer.
                Err(status) if status.message().ends_with("Peer URLs already exists") => Ok(()),
                answer => answer.map(drop),
            }
        };
        self.call_any_member("a member cannot be added", added).await?;
        self.launcher.members.push(member.clone());
        let process = self.launcher.start_as(StartMode::Join, &member)?;
        load.shared.endpoints.borrow_mut().push(member.endpoint());
        self.current.push(RunningMember { member, process });

        let killed = self.kill_random_member().await?;

        let deadline = Instant::now() + TIMEOUT;
        let is_voter = |current: &pb::Member| {
            current.role == pb::MemberRole::Voter as i32 && current.peer_urls.contains(&url)
        };
        while !self.members().await?.iter().any(is_voter) {
            self.check_alive()?;
            check_deadline(deadline, "an added member does not vote")?;
            sleep(CHECK_INTERVAL).await;
        }
        self.added += 1;
        self.report(load, &format!("{} added{killed}", self.newest()), began).await
    }

    /// Kills and restarts a member during a membership change, if the others are a majority:
    /// possibly the leader or the new member. Returns a description.
    async fn kill_random_member(&mut self) -> Result<String, Error> {
        if self.current.len() <= 3 {
            return Ok(String::new());
        }
        sleep(Duration::from_millis(self.random.below(200))).await;
        let at = self.random.below(self.current.len() as u64) as usize;
        let RunningMember { member, process } = &mut self.current[at];
        process.kill().await;
        sleep(Duration::from_millis(self.random.below(1_000))).await;
        *process = self.launcher.start_as(StartMode::Join, member)?;
        self.killed += 1;
        Ok(format!(", while {} was killed and restarted", member.name))
    }

    fn newest(&self) -> &str {
        self.current.last().map_or("none", |current| &current.member.name)
    }

    /// Removes a member, and waits until its process has stopped by itself.
    async fn remove_member(&mut self, load: &Load, at: usize) -> Result<(), Error> {
        let began = Instant::now();
        let leads = if self.leader().await? == at { " (the leader)" } else { "" };
        let url = self.current[at].member.peer_url();
        let members = self.members().await?;
        let id = members.iter().find(|current| current.peer_urls.contains(&url));
        let id = id.map(|member| member.id).ok_or_else(|| Error::check("a member is missing"))?;
        let remove = async |mut client: ClusterClient| {
            match client.member_remove(pb::MemberRemoveRequest { id }).await {
                // An earlier attempt succeeded without an answer.
                Err(status) if status.code() == Code::NotFound => Ok(()),
                answer => answer.map(drop),
            }
        };
        self.call_any_member("a member cannot be removed", remove).await?;
        let RunningMember { member, mut process } = self.current.remove(at);
        let end = timeout(TIMEOUT, process.wait()).await;
        let end = end.map_err(|_| {
            Error::check(format!("{} was removed but did not stop by itself", member.name))
        })??;
        if !end.success() {
            return Err(Error::check(format!(
                "{} was removed but did not stop normally: {}\n{}",
                member.name,
                describe_end(end),
                process.last_lines(10).join("\n")
            )));
        }
        load.shared.endpoints.borrow_mut().retain(|endpoint| *endpoint != member.endpoint());
        self.launcher.members.retain(|current| *current != member);
        let description = format!("{}{leads} removed", member.name);
        self.removed.push(member);
        self.report(load, &description, began).await
    }

    /// Transfers leadership to another member.
    async fn move_leader(&mut self, load: &Load) -> Result<(), Error> {
        let began = Instant::now();
        let deadline = began + TIMEOUT;
        loop {
            let leader = self.leader().await?;
            let step = 1 + self.random.below(self.current.len() as u64 - 1) as usize;
            let to = (leader + step) % self.current.len();
            let target_id = self.id(to).await?;
            let request = pb::MoveLeaderRequest { target_id };
            let call = async {
                let mut client = self.maintenance(leader).await?;
                timeout(CALL_TIMEOUT, client.move_leader(request)).await.ok()
            };
            match call.await {
                Some(Ok(_)) => {
                    self.moved += 1;
                    let from = &self.current[leader].member.name;
                    let description = format!(
                        "{from} transferred leadership to {}",
                        self.current[to].member.name
                    );
                    return self.report(load, &description, began).await;
                }
                // Another member was elected meanwhile, or the transfer took too long.
                Some(Err(status)) => {
                    let why = format!("leadership cannot be transferred: {}", describe(&status));
                    check_deadline(deadline, &why)?;
                }
                None => check_deadline(deadline, "leadership cannot be transferred: no answer")?,
            }
            self.check_alive()?;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Checks that a removed member stops by itself if it is restarted.
    async fn check_restart_of_removed(&mut self, load: &Load) -> Result<(), Error> {
        let Some(member) = self.removed.last() else { return Ok(()) };
        let mut process = self.launcher_of(member).start_as(StartMode::Join, member)?;
        let end = timeout(TIMEOUT, process.wait()).await;
        let text = process.last_lines(10).join("\n");
        if !matches!(end, Ok(Ok(end)) if end.success()) {
            return Err(Error::check(format!(
                "{} was removed and restarted, but did not stop by itself:\n{text}",
                member.name
            )));
        }
        load.print(&format!("{} was removed and restarted, and stopped by itself\n", member.name))
    }

    /// The member itself is also part of its `--initial-cluster`.
    fn launcher_of(&self, member: &LocalMember) -> Launcher {
        let mut launcher = self.launcher.clone();
        launcher.members.push(member.clone());
        launcher
    }

    async fn report(
        &mut self,
        load: &Load,
        description: &str,
        began: Instant,
    ) -> Result<(), Error> {
        load.wait_for_write(|| self.check_alive()).await?;
        load.next_epoch().await?;
        let (count, took) = (self.current.len(), began.elapsed().as_millis());
        load.print(&format!("{description}: {count} members, after {took} ms\n"))
    }

    /// Repeats the call at one member at a time until one executes it.
    async fn call_any_member(
        &mut self,
        what: &str,
        call: impl AsyncFn(ClusterClient) -> Result<(), Status>,
    ) -> Result<(), Error> {
        let deadline = Instant::now() + TIMEOUT;
        let mut turn = self.random.below(self.current.len() as u64) as usize;
        loop {
            turn += 1;
            let member = &self.current[turn % self.current.len()].member;
            let mut why = "no answer".to_owned();
            if let Ok(endpoint) = member.endpoint().parse()
                && let Ok(channel) = connect(&endpoint, CALL_TIMEOUT).await
                && let Ok(answer) = timeout(CALL_TIMEOUT, call(ClusterClient::new(channel))).await
            {
                match answer {
                    Ok(()) => return Ok(()),
                    Err(status) => why = describe(&status),
                }
            }
            check_deadline(deadline, &format!("{what}: {why}"))?;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// The members according to the leader.
    async fn members(&self) -> Result<Vec<pb::Member>, Error> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            for current in &self.current {
                let request = pb::MemberListRequest { linearizable: true };
                if let Ok(endpoint) = current.member.endpoint().parse()
                    && let Ok(channel) = connect(&endpoint, CALL_TIMEOUT).await
                    && let Ok(Ok(answer)) =
                        timeout(CALL_TIMEOUT, ClusterClient::new(channel).member_list(request))
                            .await
                {
                    return Ok(answer.into_inner().members);
                }
            }
            check_deadline(deadline, "no member returned the member list")?;
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn maintenance(&self, at: usize) -> Option<MaintenanceClient> {
        let endpoint = self.current[at].member.endpoint().parse().ok()?;
        Some(MaintenanceClient::new(connect(&endpoint, CALL_TIMEOUT).await.ok()?))
    }

    async fn status(&self, at: usize) -> Option<pb::StatusResponse> {
        let mut client = self.maintenance(at).await?;
        let answer = timeout(CALL_TIMEOUT, client.status(pb::StatusRequest {})).await;
        answer.ok()?.ok().map(Response::into_inner)
    }

    async fn id(&self, at: usize) -> Result<u64, Error> {
        let status = self.status(at).await;
        let header = status.and_then(|status| status.header);
        let name = &self.current[at].member.name;
        header
            .map(|header| header.member_id)
            .ok_or_else(|| Error::check(format!("{name} does not answer")))
    }

    /// The place of the member that reports itself as the leader.
    async fn leader(&self) -> Result<usize, Error> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            for at in 0..self.current.len() {
                let Some(status) = self.status(at).await else { continue };
                if status.leader != 0 && status.header.is_some_and(|h| h.member_id == status.leader)
                {
                    return Ok(at);
                }
            }
            check_deadline(deadline, "there is no leader")?;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Checks that only removed members have stopped.
    fn check_alive(&mut self) -> Result<(), Error> {
        for RunningMember { member, process } in &mut self.current {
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

    async fn stop_and_verify(&mut self) -> Result<(), Error> {
        for RunningMember { member, process } in &mut self.current {
            let end = process.stop().await;
            if !end.is_some_and(|end| end.success()) {
                return Err(Error::check(format!("{} did not stop normally", member.name)));
            }
            let report = verify_log(&self.launcher.data_dir(member), None)?;
            if !report.is_whole() {
                let name = &member.name;
                return Err(Error::check(format!("the log of {name} is damaged:\n{report}")));
            }
        }
        Ok(())
    }
}
