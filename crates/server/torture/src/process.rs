//! Members of a cluster as child processes. `driftless up` starts its members in the same way.

use crate::error::{Context as _, Error};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use driftless_etcd_api::client::{ClientChannel, Login};
use driftless_node::StartMode;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

/// The internal option by which `serve` stops when its standard input is closed, and therefore
/// when the parent process ends.
const UNTIL_STDIN_CLOSES: &str = "--until-stdin-closes";

/// How long a member may take to stop before it is killed.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A member's name and ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalMember {
    /// The value of `--name`.
    pub name: String,
    /// The port for clients.
    pub client_port: u16,
    /// The port for peers.
    pub peer_port: u16,
}

impl LocalMember {
    /// The address for clients.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }

    /// The URL for clients, as it is published.
    pub fn client_url(&self) -> String {
        format!("http://{}", self.endpoint())
    }

    /// The URL for peers.
    pub fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_port)
    }
}

/// The `--initial-*` options of a member with data, which must not depend on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InitialOptions {
    /// The options of its first start.
    Same,
    /// None.
    Missing,
    /// Those of another cluster, with the name and address of the first member.
    Outdated,
    /// Invalid or contradictory ones.
    Contradictory,
}

impl InitialOptions {
    pub(crate) const ALL: [Self; 4] =
        [Self::Same, Self::Missing, Self::Outdated, Self::Contradictory];
}

/// The token with which this process calls the members that it has started. They accept it instead of a
/// user, except for calls that read or write keys.
#[derive(Clone, Debug)]
pub struct ParentLogin(MetadataValue<Ascii>);

impl ParentLogin {
    /// A new random token.
    pub fn new() -> Result<Self, Error> {
        let mut random = [0; 32];
        getrandom::fill(&mut random).context("no random numbers")?;
        let text = URL_SAFE_NO_PAD.encode(random);
        let mut token: MetadataValue<Ascii> = text.parse().expect("letters and digits are valid");
        token.set_sensitive(true);
        Ok(Self(token))
    }

    /// Makes all calls over this connection with the token.
    pub fn on(&self, channel: Channel) -> ClientChannel {
        ClientChannel::new(channel, Login::Token(self.0.clone()))
    }

    /// Sends the token to a new process.
    fn send(&self, stdin: &mut File) -> std::io::Result<()> {
        stdin.write_all(&[self.0.as_encoded_bytes(), b"\n"].concat())
    }
}

/// Starts the members of a cluster.
#[derive(Clone, Debug)]
pub struct Launcher {
    /// This program.
    pub program: PathBuf,
    /// Contains each member's data directory and log file.
    pub directory: PathBuf,
    /// The initial cluster.
    pub members: Vec<LocalMember>,
    /// The token that all members accept.
    pub login: ParentLogin,
    /// The cluster token.
    pub token: String,
    /// The value of `--heartbeat-interval`.
    pub heartbeat: Duration,
    /// The value of `--election-timeout`.
    pub election_timeout: Duration,
    /// Additional options for `serve`.
    pub more: Vec<String>,
}

impl Launcher {
    /// The directory of a member's data.
    pub fn data_dir(&self, member: &LocalMember) -> PathBuf {
        self.directory.join(&member.name)
    }

    /// The file to which a member's output is appended.
    pub fn log_file(&self, member: &LocalMember) -> PathBuf {
        self.directory.join(format!("{}.log", member.name))
    }

    /// All endpoints, joined with commas.
    pub fn endpoints(&self) -> String {
        let endpoints: Vec<String> = self.members.iter().map(LocalMember::endpoint).collect();
        endpoints.join(",")
    }

    /// Starts a member with data, or one that bootstraps the cluster.
    pub(crate) fn start(&self, member: &LocalMember) -> Result<Process, Error> {
        self.start_as(StartMode::Bootstrap, member)
    }

    /// Starts a member with data, with this program and these options.
    pub(crate) fn restart(
        &self,
        program: &Path,
        initial: InitialOptions,
        member: &LocalMember,
    ) -> Result<Process, Error> {
        self.run(program, member, self.serve_arguments(StartMode::Bootstrap, initial, member))
    }

    /// Starts a member. `start_mode` applies if it has no data.
    pub fn start_as(&self, start_mode: StartMode, member: &LocalMember) -> Result<Process, Error> {
        let arguments = self.serve_arguments(start_mode, InitialOptions::Same, member);
        self.run(&self.program, member, arguments)
    }

    fn run(
        &self,
        program: &Path,
        member: &LocalMember,
        arguments: Vec<String>,
    ) -> Result<Process, Error> {
        let log_path = self.log_file(member);
        let mut log = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(&log_path)
            .context(format!("cannot open {}", log_path.display()))?;
        let log_from =
            log.seek(SeekFrom::End(0)).context(format!("cannot use {}", log_path.display()))?;
        let share = || log.try_clone().context(format!("cannot use {}", log_path.display()));

        let mut command = Command::new(program);
        command
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(share()?)
            .stderr(share()?)
            // With its own process group it does not receive Ctrl-C from the terminal. `up`
            // stops it.
            .process_group(0)
            .kill_on_drop(true);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(name);
            }
        }
        let mut child = command.spawn().context(format!("cannot start {}", program.display()))?;
        let pid = child.id().and_then(|pid| Pid::from_raw(pid as i32));
        let stdin = child.stdin.take().and_then(|stdin| stdin.into_owned_fd().ok());
        let (Some(pid), Some(stdin)) = (pid, stdin) else {
            return Err(Error::EndedImmediately(program.to_owned()));
        };
        let mut stdin = File::from(stdin);
        // An error means that the process has ended, which is reported elsewhere.
        let _ = self.login.send(&mut stdin);
        Ok(Process { child, pid, _stdin: stdin, log_path, log_from })
    }

    fn serve_arguments(
        &self,
        start_mode: StartMode,
        initial: InitialOptions,
        member: &LocalMember,
    ) -> Vec<String> {
        let client_url = member.client_url();
        let peer_url = member.peer_url();
        let mut flags = vec![
            ("--data-dir", self.data_dir(member).display().to_string()),
            ("--listen-client-urls", client_url.clone()),
            ("--advertise-client-urls", client_url),
            ("--listen-peer-urls", peer_url.clone()),
            ("--heartbeat-interval", self.heartbeat.as_millis().to_string()),
            ("--election-timeout", self.election_timeout.as_millis().to_string()),
        ];
        let named = |member: &LocalMember| format!("{}={}", member.name, member.peer_url());
        let state = if start_mode == StartMode::Join { "existing" } else { "new" };
        match initial {
            InitialOptions::Same => flags.extend([
                ("--name", member.name.clone()),
                ("--initial-advertise-peer-urls", peer_url),
                ("--initial-cluster", self.members.iter().map(named).collect::<Vec<_>>().join(",")),
                ("--initial-cluster-state", state.to_owned()),
                ("--initial-cluster-token", self.token.clone()),
            ]),
            InitialOptions::Missing => {}
            InitialOptions::Outdated => flags.extend([
                ("--name", member.name.clone()),
                ("--initial-advertise-peer-urls", self.members[0].peer_url()),
                ("--initial-cluster", named(&self.members[0])),
                ("--initial-cluster-token", "another".to_owned()),
            ]),
            InitialOptions::Contradictory => flags.extend([
                ("--initial-advertise-peer-urls", "no URL".to_owned()),
                ("--initial-cluster", "no members".to_owned()),
                ("--initial-cluster-state", "neither".to_owned()),
            ]),
        }
        let mut arguments = vec!["serve".to_owned(), UNTIL_STDIN_CLOSES.to_owned()];
        arguments.extend(flags.into_iter().map(|(flag, value)| format!("{flag}={value}")));
        if start_mode == StartMode::ReplaceDisk {
            arguments.push("--replace-lost-disk".to_owned());
        }
        arguments.extend(self.more.iter().cloned());
        arguments
    }
}

/// Whether no process listens on the port.
pub fn is_free(port: u16) -> bool {
    let can_bind = TcpListener::bind(("127.0.0.1", port)).is_ok();
    can_bind && !crate::system::would_hide_listener(port)
}

/// A running member. It is killed when this is dropped.
pub struct Process {
    child: Child,
    pid: Pid,
    /// Closed when this process ends for any reason, which stops the member.
    _stdin: File,
    log_path: PathBuf,
    log_from: u64,
}

impl Process {
    /// The process ID.
    pub fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// Waits for the end of the process. Cancel safe.
    pub async fn wait(&mut self) -> Result<ExitStatus, Error> {
        self.child.wait().await.context(format!("cannot wait for process {}", self.pid))
    }

    /// Sends a signal, unless the process has ended.
    pub(crate) fn signal(&self, signal: Signal) {
        // `id` is `None` after the process was waited for: its ID may belong to another one
        // then.
        if self.child.id().is_some() {
            // If it has just ended, `wait` reports that.
            let _ = kill_process(self.pid, signal);
        }
    }

    /// The exit status, if the process has ended.
    pub(crate) fn has_ended(&mut self) -> Result<Option<ExitStatus>, Error> {
        self.child.try_wait().context(format!("cannot wait for process {}", self.pid))
    }

    /// Stops the process, and kills it if it does not stop in time. Returns its exit status if
    /// it stopped in time.
    pub async fn stop(&mut self) -> Option<ExitStatus> {
        self.signal(Signal::TERM);
        self.signal(Signal::CONT);
        let end = timeout(STOP_TIMEOUT, self.wait()).await;
        if end.is_err() {
            self.kill().await;
        }
        end.ok()?.ok()
    }

    /// Kills the process.
    pub async fn kill(&mut self) {
        self.signal(Signal::KILL);
        // An error means that it was waited for already.
        let _ = self.wait().await;
    }

    /// The last lines of its log.
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let text = self.read_log().unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(count)..].iter().map(|line| (*line).to_owned()).collect()
    }

    fn read_log(&self) -> std::io::Result<String> {
        const BYTES_MAX: u64 = 64 << 10;
        let mut file = File::open(&self.log_path)?;
        let end = file.seek(SeekFrom::End(0))?;
        file.seek(SeekFrom::Start(self.log_from.max(end.saturating_sub(BYTES_MAX))))?;
        let mut bytes = Vec::new();
        file.take(BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// A readable description of the exit status.
pub fn describe_end(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("killed by {}", signal_name(signal)),
        (None, None) => "ended".to_owned(),
    }
}

fn signal_name(signal: i32) -> String {
    let known = [
        (Signal::KILL, "SIGKILL"),
        (Signal::TERM, "SIGTERM"),
        (Signal::INT, "SIGINT"),
        (Signal::HUP, "SIGHUP"),
        (Signal::ABORT, "SIGABRT"),
        (Signal::SEGV, "SIGSEGV"),
        (Signal::BUS, "SIGBUS"),
        (Signal::QUIT, "SIGQUIT"),
    ];
    let name = known.iter().find(|(known, _)| known.as_raw() == signal);
    name.map_or_else(|| format!("signal {signal}"), |(_, name)| (*name).to_owned())
}
