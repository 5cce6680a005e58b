//! Three processes of one implementation. A member prints its status for each line of its input,
//! and exits at the end of the input. So it also exits if this program is killed.

use crate::{
    Contender, Implementation, Result, Settings, on_bytes, on_frozen, on_openraft, on_typed,
};
use driftless::{Running, machine::StateMachine};
use driftless_harness::Process;
use driftless_peers::ThreadTimes;
use openraft::async_runtime::WatchReceiver;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::runtime;

/// The status of a member. 0 stands for none.
#[derive(Clone, Copy)]
pub struct Status {
    pub term: u64,
    pub leader: u64,
    pub snapshot_index: u64,
    pub state_bytes: u64,
    pub applied: u64,
}

pub struct Cluster(driftless_harness::Cluster);

impl Cluster {
    pub fn start(contender: &Contender, parent: &Path, snapshot_every: u64) -> Self {
        let mut cluster = driftless_harness::Cluster::on_disk_of(3, parent);
        for id in 1..=3 {
            let settings = [id.to_string(), snapshot_every.to_string(), cluster.peers()];
            let mut command = Command::new(&contender.program);
            command.args(["member", contender.service.name()]).args(settings);
            command.arg(&cluster.member(id).client_address).arg(cluster.data_dir(id));
            cluster.start_interactive(id, command);
        }
        Self(cluster)
    }

    /// Waits for a leader, and returns the addresses for clients. The leader's is the first.
    pub fn wait_for_leader(&mut self) -> Result<Vec<String>> {
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(30) {
            let statuses = self.statuses()?;
            let leader = statuses[0].leader;
            if leader != 0 && statuses.iter().all(|status| status.leader == leader) {
                let mut addresses: Vec<String> =
                    self.0.clients().split(',').map(String::from).collect();
                addresses.rotate_left(leader as usize - 1);
                return Ok(addresses);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err("no leader after 30 s".into())
    }

    /// Kills and starts a member. Returns the time that it needs to open its log.
    pub fn restart(&mut self, member: usize) -> Result<Duration> {
        self.0.kill(member + 1);
        let begun = Instant::now();
        ask(self.0.restart(member + 1))?;
        Ok(begun.elapsed())
    }

    /// Returns the time until a member has applied the entry `index`.
    pub fn wait_until_applied(&mut self, member: usize, index: u64) -> Result<Duration> {
        let begun = Instant::now();
        while ask(self.0.process(member + 1))?.applied < index {
            if begun.elapsed() > Duration::from_secs(30) {
                return Err("a restarted member has not caught up in 30 s".into());
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(begun.elapsed())
    }

    pub fn statuses(&mut self) -> Result<Vec<Status>> {
        (1..=3).map(|id| ask(self.0.process(id))).collect()
    }

    /// The largest value of any member, in MiB: `VmHWM:` is the peak memory, and `VmRSS:` the current.
    pub fn memory_max(&self, field: &str) -> Result<u64> {
        let peak = |member: &Process| -> Result<u64> {
            let status = std::fs::read_to_string(format!("/proc/{}/status", member.pid()))?;
            let (_, rest) = status.split_once(field).ok_or("a member has exited")?;
            Ok(rest.split_whitespace().next().unwrap_or_default().parse::<u64>()? >> 10)
        };
        self.0.running().try_fold(0, |most, (_, member)| Ok(most.max(peak(member)?)))
    }

    pub fn thread_times(&self) -> ThreadTimes {
        ThreadTimes::of(self.0.running().map(|(_, member)| member))
    }

    pub fn term(&mut self) -> Result<u64> {
        Ok(self.statuses()?.iter().map(|status| status.term).max().unwrap_or(0))
    }
}

fn ask(member: &mut Process) -> Result<Status> {
    match member.ask("").split_whitespace().map(str::parse).collect::<Result<Vec<_>, _>>()?[..] {
        [term, leader, snapshot_index, state_bytes, applied] => {
            Ok(Status { term, leader, snapshot_index, state_bytes, applied })
        }
        _ => Err("the status of a member is incomplete".into()),
    }
}

/// The process of one member, with the arguments from [`Cluster::start`].
pub fn run_member(arguments: &[String]) -> Result<()> {
    let [name, id, snapshot_every, peers, client_address, directory] = arguments else {
        return Err("a member needs six arguments".into());
    };
    let settings = Settings {
        id: id.parse()?,
        peers: (1..).zip(peers.split(',').map(String::from)).collect(),
        client_address: client_address.clone(),
        directory: directory.into(),
        snapshot_every: snapshot_every.parse()?,
    };
    let service = Implementation::ALL.into_iter().find(|service| service.name() == name);
    let service = service.ok_or("unknown implementation")?;
    // Each library gets the runtime of its examples.
    let mut runtime = match service {
        Implementation::Openraft => runtime::Builder::new_multi_thread(),
        _ => runtime::Builder::new_current_thread(),
    };
    runtime.enable_all().build()?.block_on(async {
        match service {
            Implementation::Typed => report_driftless(on_typed::start(settings)?).await,
            Implementation::Frozen => report_driftless(on_frozen::start(settings)?).await,
            Implementation::Bytes => report_driftless(on_bytes::start(settings).await?).await,
            Implementation::Openraft => report_openraft(on_openraft::start(settings).await?).await,
        }
    })
}

async fn report_driftless<M: StateMachine>(member: Running<M>) -> Result<()> {
    let handle = member.handle();
    report(move || {
        let (status, metrics) = (handle.status(), (M::abilities().metrics)(handle.reader()));
        let state_bytes = metrics.iter().find(|(name, ..)| *name == "driftless_state_bytes");
        Status {
            term: status.term.0,
            leader: status.leader.map_or(0, |leader| leader.0),
            snapshot_index: status.snapshot.map_or(0, |snapshot| snapshot.index.0),
            state_bytes: state_bytes.map_or(0, |(.., bytes)| *bytes as u64),
            applied: status.applied_index.0,
        }
    });
    Ok(member.wait().await?)
}

async fn report_openraft(member: on_openraft::Raft) -> Result<()> {
    let metrics = member.metrics();
    report(move || {
        let metrics = metrics.borrow_watched();
        metrics.running_state.as_ref().expect("openraft is running");
        Status {
            term: metrics.current_term,
            leader: metrics.current_leader.unwrap_or(0),
            snapshot_index: metrics.snapshot.map_or(0, |snapshot| snapshot.index),
            state_bytes: 0,
            applied: metrics.last_applied.map_or(0, |applied| applied.index),
        }
    });
    std::future::pending().await
}

fn report(status: impl Fn() -> Status + Send + 'static) {
    let reporter = std::thread::spawn(move || {
        for _ in std::io::stdin().lines() {
            let Status { term, leader, snapshot_index, state_bytes, applied } = status();
            println!("{term} {leader} {snapshot_index} {state_bytes} {applied}");
        }
    });
    std::thread::spawn(move || std::process::exit(reporter.join().is_err().into()));
}
