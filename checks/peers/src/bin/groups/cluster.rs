//! Three hosts as processes. The third has a network namespace of its own, so that it can be cut off.

use crate::Result;
use driftless_harness::{Process, eventually};
use driftless_peers::ThreadTimes;
use std::path::PathBuf;
use std::process::Command;

const PEERS: &str = "10.9.0.1:7001,10.9.0.1:7002,10.9.0.2:7003";

/// The namespace of the third host, which this process keeps alive.
pub(crate) struct Network(Process);

impl Network {
    pub(crate) fn create() -> Result<Self> {
        let mut holder = Command::new("unshare");
        let mut holder = Process::spawn_interactive(holder.args(["--net", "cat"]));
        holder.ask("the namespace exists");
        let pid = holder.pid();
        let network = Self(holder);
        shell(&format!(
            "ip link set lo up; ip link add wire type veth peer name wire netns {pid}"
        ))?;
        shell("ip address add 10.9.0.1/24 dev wire; ip link set wire up")?;
        network.inside("ip address add 10.9.0.2/24 dev wire; ip link set wire up")?;
        Ok(network)
    }

    /// Drops all packets of the third host in both directions, or ends that.
    pub(crate) fn set_cut(&self, is_cut: bool) -> Result<()> {
        let line = match is_cut {
            true => "tc qdisc add dev wire root pfifo limit 0",
            false => "tc qdisc delete dev wire root",
        };
        shell(line).and_then(|()| self.inside(line))
    }

    fn inside(&self, line: &str) -> Result<()> {
        shell(&format!("nsenter --net --target {} sh -ec '{line}'", self.0.pid()))
    }
}

fn shell(line: &str) -> Result<()> {
    let status = Command::new("sh").args(["-ec", line]).status()?;
    status.success().then_some(()).ok_or_else(|| format!("`{line}` has failed").into())
}

pub(crate) struct Cluster {
    pub(crate) hosts: driftless_harness::Cluster,
}

impl Cluster {
    /// Returns when each of `groups` has applied a command through each host.
    pub(crate) fn start(network: &Network, kind: &str, groups: u64) -> Result<Self> {
        let mut hosts = driftless_harness::Cluster::on_disk_of(3, &beside_program("")?);
        for id in 1..=3 {
            let mut command = Self::command(network, kind, id)?;
            command.arg(hosts.data_dir(id));
            hosts.start_interactive(id, command);
        }

        let mut cluster = Self { hosts };
        // In steps, because each answer has a time limit.
        for count in (0..groups).step_by(100) {
            cluster.ask_all(&format!("create {}", groups.min(count + 100)));
        }
        cluster.ask_all(&format!("touch {groups}"));
        Ok(cluster)
    }

    fn command(network: &Network, kind: &str, id: usize) -> Result<Command> {
        let namespace = if id == 3 { network.0.pid() } else { std::process::id() as i32 };
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &namespace.to_string()]);
        match (kind, kind.split_once('@')) {
            ("pebble" | "tan", _) => command.arg(beside_program("dragonboat")?).arg(kind),
            (_, Some((kind, program))) => command.args([program, "host", kind]),
            (kind, None) => command.arg(std::env::current_exe()?).args(["host", kind]),
        };
        command.args([&id.to_string(), PEERS]);
        Ok(command)
    }

    pub(crate) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.hosts.running().map(|(_, host)| host)
    }

    /// Sends a line to all hosts at once, and returns their answers.
    pub(crate) fn ask_all(&mut self, line: &str) -> Vec<u64> {
        std::thread::scope(|scope| {
            let asking = self.hosts.running_mut().map(|(_, host)| scope.spawn(|| host.ask(line)));
            let answers =
                asking.collect::<Vec<_>>().into_iter().map(|it| it.join().expect("it answers"));
            answers.map(|answer| answer.parse().expect("a number")).collect()
        })
    }

    /// Waits until the hosts together use less than a fifth of a core.
    pub(crate) fn wait_until_idle(&self) {
        let is_idle = || (self.cpu_shares(500).iter().sum::<f64>() < 0.2).then_some(());
        eventually("the hosts are idle", is_idle);
    }

    /// The share of a core that each host uses during this time.
    pub(crate) fn cpu_shares(&self, milliseconds: u64) -> Vec<f64> {
        let used = || {
            self.processes()
                .map(|host| ThreadTimes::of([host]).total().as_nanos() as u64)
                .collect::<Vec<_>>()
        };
        let before = used();
        std::thread::sleep(std::time::Duration::from_millis(milliseconds));
        let share =
            |(after, before): (u64, u64)| (after - before) as f64 / 1e6 / milliseconds as f64;
        used().into_iter().zip(before).map(share).collect()
    }

    /// The largest resident size of a host.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let resident = |host: &Process| {
            let status = std::fs::read_to_string(format!("/proc/{}/status", host.pid())).ok()?;
            let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
            line.split_whitespace().nth(1)?.parse::<u64>().ok()
        };
        self.processes().map(|host| resident(host).expect("it runs") * 1024).max().unwrap_or(0)
    }
}

pub(crate) fn beside_program(name: &str) -> Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name(name))
}
