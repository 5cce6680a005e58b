//! Helpers for all tests: a cluster of `driftless up`, commands and ports.

pub(crate) mod cluster;
pub(crate) mod migration;
pub(crate) mod network;

pub(crate) use driftless_harness::{Process, TIMEOUT, eventually, report_skipped, signal};

use driftless_harness::{Signal, reserve_ports};
use serde_json::Value;
use std::ffi::OsStr;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output};

/// The program under test.
pub(crate) const DRIFTLESS: &str = env!("CARGO_BIN_EXE_driftless");

/// The distances from `first_ports` at which a test may use further pairs of ports.
pub(crate) const PORT_STEPS: [u16; 4] = [0, 6_000, 20_000, 30_000];

/// The first client port and the first peer port of three members, from which `up` derives the
/// others. All are free, and below the range for outgoing connections. The first one stays reserved,
/// so that no other test or test program chooses the same ports.
pub(crate) fn first_ports() -> (u16, u16) {
    let distances = PORT_STEPS.map(|step| [step, step + 1]);
    let client = reserve_ports((1_100..2_700).step_by(2), distances.as_flattened());
    (client, client + 1)
}

/// A command in a clean environment. The time limit of the test also ends a wait for its output.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    driftless_harness::limit_test_time();
    driftless_harness::command(program)
}

/// Runs the program under test to its end.
pub(crate) fn driftless<const COUNT: usize>(arguments: [&str; COUNT]) -> Output {
    command(DRIFTLESS).args(arguments).output().expect("program is built")
}

/// The value of a metric without labels, if the member answers.
pub(crate) fn metric(endpoint: &str, name: &str) -> Option<u64> {
    let text = get(endpoint, "/metrics").ok()?;
    let mut values = text.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    values.next()?.trim().parse().ok()
}

/// A member's response to a GET request, including the header.
pub(crate) fn get(endpoint: &str, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(endpoint)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {endpoint}\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Retries a membership change until all members are considered healthy, which takes
/// connections of at least five seconds.
pub(crate) fn once_healthy(mut run: impl FnMut() -> Output) -> Output {
    eventually("the cluster is healthy", || {
        let output = run();
        let text = String::from_utf8_lossy(&output.stderr);
        (!text.contains("unhealthy cluster")).then_some(output)
    })
}

/// The standard output of a command that must succeed.
#[track_caller]
pub(crate) fn succeeded(output: &Output) -> String {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {stderr}", output.status);
    String::from_utf8(output.stdout.clone()).expect("UTF-8 output")
}

/// The standard error output of a command that must fail with this exit code.
#[track_caller]
pub(crate) fn failed(output: &Output, code: i32) -> String {
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(code), "stdout: {stdout}\nstderr: {stderr}");
    assert!(!stderr.contains("panicked"), "{stderr}");
    stderr
}

/// Whether a sufficiently new etcd is installed, to compare with.
pub(crate) fn has_etcd() -> bool {
    const MINIMUM: [u64; 2] = [3, 7];
    if driftless_harness::skip_without_linux("the migration from etcd") {
        return false;
    }
    let output = Command::new("etcd").arg("--version").output().map(|output| output.stdout);
    let text = String::from_utf8_lossy(&output.unwrap_or_default()).into_owned();
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    let numbers = version.map(|version| version.split('.').map_while(|it| it.parse().ok()));
    let is_new = numbers.is_some_and(|numbers| numbers.collect::<Vec<u64>>()[..] >= MINIMUM[..]);
    if !is_new {
        let found = version.unwrap_or("none");
        report_skipped(&format!("the comparison needs etcd 3.7 or newer; found: {found}"));
    }
    is_new
}

/// The program of the last release. If it is missing, the test is reported as skipped.
pub(crate) fn last_release() -> Option<String> {
    let release = Path::new(DRIFTLESS).with_file_name("../upgrade/driftless-7efe1abc");
    if !release.exists() {
        report_skipped("the last release is missing: `cargo xtask upgrade` builds it");
        return None;
    }
    Some(release.to_str().expect("UTF-8").to_owned())
}

/// `serve` with another program, which gets these arguments first.
pub(crate) fn run_by(program: &str, arguments: &[&str], serve: &Command) -> Command {
    let mut other = command(program);
    other.args(arguments).args(serve.get_args());
    other
}

/// Whether a process runs and is not a zombie.
pub(crate) fn is_alive(pid: i32) -> bool {
    let state = if Path::new("/proc/self/stat").exists() {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit_once(')').map_or("", |(_, rest)| rest).to_owned()
    } else {
        let listed = Command::new("ps").args(["-o", "stat=", "-p", &pid.to_string()]).output();
        String::from_utf8_lossy(&listed.expect("ps is installed").stdout).into_owned()
    };
    state.trim_start().starts_with(|state| state != 'Z')
}

/// A cluster of `driftless up` that is ready.
pub(crate) struct Up {
    pub(crate) process: Process,
    /// The process IDs of the members, n1 first.
    pub(crate) pids: Vec<i32>,
    pub(crate) endpoints: Vec<String>,
    pub(crate) leader_pid: i32,
}

impl Up {
    /// Starts a cluster of three on ports that are free.
    pub(crate) fn start(directory: &Path) -> Self {
        let (client, peer) = first_ports();
        Self::start_with(
            directory,
            &["--client-port", &client.to_string(), "--peer-port", &peer.to_string()],
        )
    }

    pub(crate) fn start_with(directory: &Path, arguments: &[&str]) -> Self {
        let mut up = command(DRIFTLESS);
        up.arg("up").arg("--dir").arg(directory).args(arguments);
        let mut process = Process::spawn(up);
        process.expect("ready after");
        process.expect("MEMBER");
        let (mut pids, mut endpoints) = (Vec::new(), Vec::new());
        loop {
            let line = process.expect("");
            let words: Vec<&str> = line.split_whitespace().collect();
            let [_, endpoint, _, pid, _] = words[..] else { break };
            endpoints.push(endpoint.to_owned());
            pids.push(pid.parse().expect("all members run"));
        }
        let hint = process.expect("kill -9");
        let leader_pid = hint.split_whitespace().nth(2).and_then(|pid| pid.parse().ok());
        let leader_pid = leader_pid.expect("the hint names a process");
        Self { process, pids, endpoints, leader_pid }
    }

    /// All endpoints, as `--endpoints` takes them.
    pub(crate) fn all_endpoints(&self) -> String {
        self.endpoints.join(",")
    }

    /// Stops it and waits until it has ended.
    #[track_caller]
    pub(crate) fn stop(mut self) {
        signal(self.process.pid(), Signal::TERM);
        let status = self.process.ended();
        assert_eq!(status.code(), Some(0), "{}", self.process.output.join("\n"));
        assert!(
            self.process
                .output
                .last()
                .is_some_and(|line| line.contains("all members have stopped"))
        );
    }
}

/// `driftless` as a client of these members.
pub(crate) struct Client {
    pub(crate) endpoints: String,
}

impl Client {
    /// Runs a command until it succeeds, because an election on a busy machine can make it fail.
    pub(crate) fn repeat(&self, arguments: &[&str]) -> String {
        let run = || Some(self.run(arguments)).filter(|output| output.status.success());
        String::from_utf8(eventually(&format!("{arguments:?} succeeds"), run).stdout).unwrap()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = command(DRIFTLESS);
        command.args(arguments).env("DRIFTLESS_ENDPOINTS", &self.endpoints);
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("program is built")
    }

    /// Runs a command that must succeed. A busy machine can miss the default timeout of five seconds.
    fn run_patiently(&self, arguments: &[&str]) -> Output {
        let mut command = self.command(arguments);
        command.env("DRIFTLESS_COMMAND_TIMEOUT", format!("{}s", TIMEOUT.as_secs()));
        command.output().expect("program is built")
    }

    /// Starts a command that keeps running.
    pub(crate) fn spawn(&self, arguments: &[&str]) -> Process {
        Process::spawn(self.command(arguments))
    }

    /// The output of a command that must succeed.
    #[track_caller]
    pub(crate) fn exec(&self, arguments: &[&str]) -> String {
        succeeded(&self.run_patiently(arguments))
    }

    /// Runs a command that changes the members.
    #[track_caller]
    pub(crate) fn changes(&self, arguments: &[&str]) -> String {
        succeeded(&once_healthy(|| self.run_patiently(arguments)))
    }

    /// The output of a command with `--json`.
    #[track_caller]
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let text = self.changes(&[arguments, &["--json"]].concat());
        serde_json::from_str(&text).expect("one line of JSON")
    }
}
