//! Measures how long writes pause when members restart or fail, optionally also for etcd:
//!
//! ```sh
//! cargo build --profile dist --features jemalloc
//! cargo run --profile dist -p driftless-server --example write_pauses -- [--etcd PATH]
//! ```
//!
//! Three members run with default options, on loopback. Every ten milliseconds, a put is sent to
//! each member, without waiting for earlier answers. The result is the longest time without a
//! successful put on any member, in milliseconds: the median and the maximum of the repetitions.
//! If all members restart, it is the time from the start of their processes to the first
//! successful put. For the last row, the members and the clients run in isolated network
//! namespaces, which requires root, `ip` and `unshare`.

use driftless_harness::{Process, ServerMember, Signal, initial_cluster};
use driftless_server::pb;
use driftless_server::pb::client::{KvClient, MaintenanceClient};
use std::cell::{Cell, RefCell};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::rc::Rc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::transport::{Channel, Endpoint};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const MEMBERS: usize = 3;
const PUT_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum number of unanswered puts to a member.
const PUTS_MAX: u32 = 400;
/// Indicates that this process runs in its own network namespace.
const ISOLATED: &str = "--isolated";
/// Duration of a fault, longer than any election.
const FAULT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    RollingRestart,
    AllRestarted,
    LeaderKilled,
    LeaderSuspended,
    LeaderCutOff,
}

const FAULTS: [(Fault, &str); 5] = [
    (Fault::RollingRestart, "rolling restart"),
    (Fault::AllRestarted, "all members restarted"),
    (Fault::LeaderKilled, "leader killed"),
    (Fault::LeaderSuspended, "leader suspended"),
    (Fault::LeaderCutOff, "leader cut off"),
];

/// A program with the options of etcd.
struct Server {
    name: &'static str,
    program: PathBuf,
    first: Option<&'static str>,
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("write_pauses: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let own = std::env::current_exe()?;
    let built = own.ancestors().nth(2).ok_or("this program has no directory")?.join("driftless");
    let mut servers = vec![Server { name: "driftless", program: built, first: Some("serve") }];
    let (mut repetitions, mut only, mut is_isolated) = (5, None, false);
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        if argument == ISOLATED {
            is_isolated = true;
            continue;
        }
        let value = arguments.next().ok_or_else(|| format!("{argument} needs a value"))?;
        match argument.as_str() {
            "--driftless" => servers[0].program = value.into(),
            "--etcd" => {
                servers.push(Server { name: "etcd", program: value.into(), first: None });
            }
            "--repetitions" => repetitions = value.parse::<usize>()?.max(1),
            "--only" => only = Some(value),
            _ => {
                let known = "--driftless PATH, --etcd PATH, --repetitions COUNT, --only ROW";
                return Err(format!("unknown option {argument}; the options are {known}").into());
            }
        }
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if !is_isolated {
        println!("{:24}{:>12}{:>12}{:>12}  ms", "fault", "server", "median", "maximum");
    }
    for (fault, name) in FAULTS.iter().filter(|(_, name)| only.as_ref().is_none_or(|o| o == name)) {
        if *fault == Fault::LeaderCutOff && !is_isolated {
            let mut isolated = Command::new("unshare");
            isolated.arg("--net").arg(&own).args(std::env::args().skip(1));
            isolated.args([ISOLATED, "--only", name]).status()?;
            continue;
        }
        for server in &servers {
            let measured = LocalSet::new().block_on(&runtime, async {
                // On a signal, the members are killed too.
                let mut terminate = signal(SignalKind::terminate())?;
                let mut interrupt = signal(SignalKind::interrupt())?;
                tokio::select! {
                    measured = measure(server, *fault, repetitions) => measured,
                    _ = terminate.recv() => Err("terminated".into()),
                    _ = interrupt.recv() => Err("interrupted".into()),
                }
            });
            match measured {
                Ok(mut pauses) => {
                    pauses.sort();
                    let ms = |pause: Duration| pause.as_secs_f64() * 1e3;
                    let (median, longest) = (pauses[pauses.len() / 2], pauses[pauses.len() - 1]);
                    let (median, longest) = (ms(median), ms(longest));
                    println!("{name:24}{:>12}{median:12.0}{longest:12.0}", server.name);
                }
                Err(error) => println!("{name:24}{:>12}  {error}", server.name),
            }
        }
    }
    Ok(())
}

async fn measure(server: &Server, fault: Fault, repetitions: usize) -> Result<Vec<Duration>> {
    let mut cluster = Cluster::new(server, fault == Fault::LeaderCutOff)?;
    for member in 0..MEMBERS {
        cluster.start(member);
    }
    let writes = Writes::start(&cluster.members);
    let mut pauses = Vec::new();
    for _ in 0..repetitions {
        writes.succeed_on(0..MEMBERS).await?;
        // Restarted members catch up.
        sleep(Duration::from_secs(2)).await;
        let leader = writes.leader().await?;
        let began = writes.reset();
        match fault {
            Fault::RollingRestart => {
                for member in (0..MEMBERS).map(|step| (leader + step) % MEMBERS) {
                    cluster.stop(member, Signal::TERM).await;
                    cluster.start(member);
                    writes.succeed_on(member..=member).await?;
                    sleep(Duration::from_secs(1)).await;
                }
            }
            Fault::AllRestarted => {
                for member in 0..MEMBERS {
                    cluster.signal(member, Signal::TERM);
                }
                for member in 0..MEMBERS {
                    cluster.wait_for_exit(member).await;
                }
                for member in 0..MEMBERS {
                    cluster.start(member);
                }
                pauses.push(writes.first_success(writes.reset()).await?);
                continue;
            }
            Fault::LeaderKilled => {
                cluster.stop(leader, Signal::KILL).await;
                sleep(FAULT).await;
                cluster.start(leader);
            }
            Fault::LeaderSuspended => {
                cluster.signal(leader, Signal::STOP);
                sleep(FAULT).await;
                cluster.signal(leader, Signal::CONT);
            }
            Fault::LeaderCutOff => {
                cluster.network.as_ref().ok_or("there is no network")?.link(leader, "down")?;
                sleep(FAULT).await;
                cluster.network.as_ref().ok_or("there is no network")?.link(leader, "up")?;
            }
        }
        pauses.push(writes.longest_pause(began));
    }
    Ok(pauses)
}

/// Three members as processes. They are killed on drop.
struct Cluster<'a> {
    server: &'a Server,
    directory: tempfile::TempDir,
    members: Vec<ServerMember>,
    processes: Vec<Option<Process>>,
    network: Option<Network>,
}

impl<'a> Cluster<'a> {
    fn new(server: &'a Server, with_network: bool) -> Result<Self> {
        let network = with_network.then(Network::new).transpose()?;
        let member = |member| match network {
            Some(_) => ServerMember {
                name: format!("m{member}"),
                client_address: format!("{}:2379", address(member)),
                peer_address: format!("{}:2380", address(member)),
            },
            None => ServerMember::on_loopback(format!("m{member}")),
        };
        let members = (0..MEMBERS).map(member).collect();
        let processes = (0..MEMBERS).map(|_| None).collect();
        Ok(Self { server, directory: tempfile::tempdir()?, members, processes, network })
    }

    fn start(&mut self, member: usize) {
        let Server { program, first, .. } = self.server;
        let mut command = match &self.network {
            Some(network) => network.command(member, program),
            None => Command::new(program),
        };
        let data_dir = self.directory.path().join(member.to_string());
        let options = self.members[member].options(&data_dir, &initial_cluster(&self.members));
        self.processes[member] = Some(Process::spawn(command.args(first).args(options)));
    }

    fn signal(&self, member: usize, signal: Signal) {
        let process = self.processes[member].as_ref().expect("the member is running");
        driftless_harness::signal(process.pid(), signal);
    }

    /// Stops a member with a signal, and waits until it has ended.
    async fn stop(&mut self, member: usize, signal: Signal) {
        self.signal(member, signal);
        self.wait_for_exit(member).await;
    }

    async fn wait_for_exit(&mut self, member: usize) {
        while self.processes[member].as_mut().is_some_and(|it| it.status().is_none()) {
            sleep(Duration::from_millis(1)).await;
        }
        self.processes[member] = None;
    }
}

/// A network namespace for each member, and a bridge that connects them to this process, which has
/// its own namespace. The network of the machine is not used.
struct Network {
    /// The prefix of all names.
    name: String,
}

fn address(member: usize) -> String {
    format!("10.0.0.{}", member + 1)
}

impl Network {
    fn new() -> Result<Self> {
        let routes = Command::new("ip").args(["route", "show"]).output()?;
        if !routes.status.success() || !routes.stdout.is_empty() {
            return Err("this network namespace is connected to others".into());
        }
        let network = Self { name: format!("dl{}", std::process::id() % 1_000_000) };
        let name = &network.name;
        ip("link set lo up")?;
        ip(&format!("link add {name} type bridge"))?;
        ip(&format!("address add 10.0.0.254/24 dev {name}"))?;
        ip(&format!("link set {name} up"))?;
        for member in 0..MEMBERS {
            let (inside, address) = (format!("netns exec {name}-{member} ip"), address(member));
            ip(&format!("netns add {name}-{member}"))?;
            ip(&format!(
                "link add {name}-{member} type veth peer name eth0 netns {name}-{member}"
            ))?;
            ip(&format!("link set {name}-{member} master {name} up"))?;
            ip(&format!("{inside} address add {address}/24 dev eth0"))?;
            ip(&format!("{inside} link set eth0 up"))?;
            ip(&format!("{inside} link set lo up"))?;
        }
        Ok(network)
    }

    fn command(&self, member: usize, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &format!("{}-{member}", self.name)]).arg(program);
        command
    }

    fn link(&self, member: usize, state: &str) -> Result<()> {
        ip(&format!("link set {}-{member} {state}", self.name))
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for member in 0..MEMBERS {
            // Errors are ignored: not all of them may exist.
            let _ = ip(&format!("link del {}-{member}", self.name));
            let _ = ip(&format!("netns del {}-{member}", self.name));
        }
        let _ = ip(&format!("link del {}", self.name));
    }
}

fn ip(arguments: &str) -> Result<()> {
    let output = Command::new("ip").args(arguments.split(' ')).output();
    let output = output.map_err(|error| format!("ip: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("ip {arguments}: {}", stderr.trim()).into())
}

/// The puts to all members, and the times of their success.
struct Writes {
    channels: Vec<Channel>,
    /// The member, and the times of the request and of its answer.
    successes: Rc<RefCell<Vec<(usize, Instant, Instant)>>>,
    _writers: JoinSet<()>,
}

impl Writes {
    fn start(members: &[ServerMember]) -> Self {
        let successes = Rc::new(RefCell::new(Vec::new()));
        let mut writers = JoinSet::new();
        let mut channels = Vec::new();
        for (member, addresses) in members.iter().enumerate() {
            let endpoint = Endpoint::from_shared(addresses.client_url());
            let endpoint = endpoint.expect("valid URL");
            let channel = endpoint.connect_timeout(Duration::from_millis(500)).connect_lazy();
            channels.push(channel.clone());
            writers.spawn_local(write(member, channel, Rc::clone(&successes)));
        }
        Self { channels, successes, _writers: writers }
    }

    /// Removes all results, and returns the current time.
    fn reset(&self) -> Instant {
        self.successes.borrow_mut().clear();
        Instant::now()
    }

    fn longest_pause(&self, began: Instant) -> Duration {
        let mut times: Vec<Instant> = self.successes.borrow().iter().map(|(.., at)| *at).collect();
        times.push(began);
        times.push(Instant::now());
        times.sort();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// How long after `began` a put succeeded that was sent since then.
    async fn first_success(&self, began: Instant) -> Result<Duration> {
        let first = || {
            let successes = self.successes.borrow();
            successes.iter().filter(|(_, sent, _)| *sent >= began).map(|(.., at)| *at).min()
        };
        while began.elapsed() < TIMEOUT {
            if let Some(first) = first() {
                return Ok(first - began);
            }
            sleep(Duration::from_millis(1)).await;
        }
        Err("no put succeeded in time".into())
    }

    /// Waits until a put that is sent from now on has succeeded on each of these members.
    async fn succeed_on(&self, members: impl IntoIterator<Item = usize> + Clone) -> Result<()> {
        let began = Instant::now();
        let has_succeeded = |member: usize| {
            self.successes.borrow().iter().any(|(on, sent, _)| *on == member && *sent >= began)
        };
        while began.elapsed() < TIMEOUT {
            if members.clone().into_iter().all(has_succeeded) {
                return Ok(());
            }
            sleep(Duration::from_millis(5)).await;
        }
        Err("a member did not accept puts in time".into())
    }

    async fn leader(&self) -> Result<usize> {
        for (member, channel) in self.channels.iter().enumerate() {
            let mut client = MaintenanceClient::new(channel.clone());
            let status = timeout(TIMEOUT, client.status(pb::StatusRequest {})).await??;
            let status = status.into_inner();
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(member);
            }
        }
        Err("there is no leader".into())
    }
}

async fn write(
    member: usize,
    channel: Channel,
    successes: Rc<RefCell<Vec<(usize, Instant, Instant)>>>,
) {
    let unanswered = Rc::new(Cell::new(0));
    let mut puts = JoinSet::new();
    let mut next = Instant::now();
    loop {
        next += PUT_INTERVAL;
        sleep_until(next).await;
        while puts.try_join_next().is_some() {}
        if unanswered.get() >= PUTS_MAX {
            continue;
        }
        unanswered.set(unanswered.get() + 1);
        let (mut client, successes) = (KvClient::new(channel.clone()), Rc::clone(&successes));
        let unanswered = Rc::clone(&unanswered);
        puts.spawn_local(async move {
            let sent = Instant::now();
            let put = pb::PutRequest {
                key: format!("pause/{member}").into(),
                value: "v".into(),
                ..pb::PutRequest::default()
            };
            if let Ok(Ok(_)) = timeout(TIMEOUT, client.put(put)).await {
                successes.borrow_mut().push((member, sent, Instant::now()));
            }
            unanswered.set(unanswered.get() - 1);
        });
    }
}
