//! Helpers for all tests: a cluster of `driftless up`, commands, ports, and waiting for
//! conditions.

pub(crate) mod cluster;
pub(crate) mod exchange;
pub(crate) mod network;

use crate::ports::hold_port;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

/// Longer than any expected wait on the slowest machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The program under test.
pub(crate) const DRIFTLESS: &str = env!("CARGO_BIN_EXE_driftless");

/// The distances from `first_ports` at which a test may use further pairs of ports.
pub(crate) const PORT_STEPS: [u16; 4] = [0, 6_000, 20_000, 30_000];

/// The first client port and the first peer port of three members, from which `up` derives the
/// others. All are free, and below the range for outgoing connections. The first one stays reserved,
/// so that no other test or test program chooses the same ports.
pub(crate) fn first_ports() -> (u16, u16) {
    const FIRST: u16 = 1_100;
    const COUNT: u16 = 800;
    for client in (FIRST..).step_by(2).take(COUNT.into()) {
        let Ok(reservation) = hold_port(client) else { continue };
        let all = PORT_STEPS.into_iter().flat_map(|step| [client + step, client + step + 1]);
        if all.skip(1).all(|port| hold_port(port).is_ok()) {
            std::mem::forget(reservation);
            return (client, client + 1);
        }
    }
    panic!("no free ports");
}

/// Polls until `found` returns a value.
pub(crate) fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < deadline, "timeout: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Runs the program under test to its end.
pub(crate) fn driftless<const COUNT: usize>(arguments: [&str; COUNT]) -> Output {
    command(DRIFTLESS).args(arguments).output().expect("program is built")
}

/// A command without the environment variables of the caller that name a cluster.
pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    let ours = |name: &str| {
        ["ETCD_", "ETCDCTL_", "DRIFTLESS_"].iter().any(|prefix| name.starts_with(prefix))
    };
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(ours) {
            command.env_remove(name);
        }
    }
    command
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

/// Whether a process runs and is not a zombie.
pub(crate) fn is_alive(pid: i32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat"))
        .ok()
        .and_then(|stat| stat.rsplit_once(')').map(|(_, rest)| !rest.starts_with(" Z")))
        .unwrap_or(false)
}

pub(crate) fn signal(pid: i32, signal: Signal) {
    let pid = Pid::from_raw(pid).expect("nonzero process ID");
    kill_process(pid, signal).expect("child process");
}

/// A child process whose output is read line by line. It is killed on drop.
pub(crate) struct LoggedProcess {
    child: Child,
    lines: Receiver<String>,
    /// All output so far, for error messages.
    pub(crate) output: Vec<String>,
}

impl LoggedProcess {
    pub(crate) fn spawn(mut command: Command) -> Self {
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("program can be started");
        let (send, lines) = channel();
        let stdout = BufReader::new(child.stdout.take().expect("stream is piped"));
        let stderr = BufReader::new(child.stderr.take().expect("stream is piped"));
        let also = send.clone();
        thread::spawn(move || stdout.lines().map_while(Result::ok).all(|l| send.send(l).is_ok()));
        thread::spawn(move || stderr.lines().map_while(Result::ok).all(|l| also.send(l).is_ok()));
        Self { child, lines, output: Vec::new() }
    }

    pub(crate) fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    /// Waits for a line that contains `words`.
    #[track_caller]
    pub(crate) fn expect(&mut self, words: &str) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.lines.recv_timeout(left) {
                Ok(line) => {
                    self.output.push(line.clone());
                    if line.contains(words) {
                        return line;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    panic!("timeout waiting for {words:?}:\n{}", self.output.join("\n"))
                }
                Err(RecvTimeoutError::Disconnected) => {
                    panic!("the process ended without {words:?}:\n{}", self.output.join("\n"))
                }
            }
        }
    }

    /// Waits until it ends, and reads the rest of its output.
    #[track_caller]
    pub(crate) fn ended(&mut self) -> ExitStatus {
        let status = eventually("the process ends", || self.child.try_wait().expect("own child"));
        self.output.extend(self.lines.iter());
        status
    }

    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("child process");
        self.child.wait().expect("child process");
    }
}

impl Drop for LoggedProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A cluster of `driftless up` that is ready.
pub(crate) struct Up {
    pub(crate) process: LoggedProcess,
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
        let mut process = LoggedProcess::spawn(up);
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
    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        let mut command = command(DRIFTLESS);
        command.args(arguments).env("DRIFTLESS_ENDPOINTS", &self.endpoints);
        command.output().expect("program is built")
    }

    /// Starts a command that keeps running.
    pub(crate) fn spawn(&self, arguments: &[&str]) -> LoggedProcess {
        let mut command = command(DRIFTLESS);
        command.args(arguments).env("DRIFTLESS_ENDPOINTS", &self.endpoints);
        LoggedProcess::spawn(command)
    }

    /// The output of a command that must succeed.
    #[track_caller]
    pub(crate) fn exec(&self, arguments: &[&str]) -> String {
        succeeded(&self.run(arguments))
    }

    /// The same for a membership change.
    #[track_caller]
    pub(crate) fn changes(&self, arguments: &[&str]) -> String {
        succeeded(&once_healthy(|| self.run(arguments)))
    }

    /// The output of a command with `--json`.
    #[track_caller]
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let text = self.changes(&[arguments, &["--json"]].concat());
        serde_json::from_str(&text).expect("one line of JSON")
    }
}

/// Reports that this test, or a part of it, cannot run here. The harness would hide `eprintln!`.
pub(crate) fn report_skipped(why: &str) {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let line = format!("SKIPPED: {test}: {why}\n");
    std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).expect("stderr is open");
}
