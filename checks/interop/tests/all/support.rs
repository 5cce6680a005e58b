//! Helpers for all tests: clusters of Driftless and of etcd.

pub(crate) use driftless_harness::{TIMEOUT, eventually_async as eventually, report_skipped};

use driftless_harness::{Process, READY, ServerMember, command, initial_cluster};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// A cluster of processes, each with its own directory. On drop, the processes are killed and their
/// data is deleted.
pub(crate) struct Cluster {
    pub(crate) members: Vec<Server>,
    _directory: TempDir,
}

impl Cluster {
    /// Starts this many members of Driftless, and waits until they are ready.
    pub(crate) fn driftless(members: usize) -> Self {
        Self::start(&driftless(), &["serve"], members)
    }

    /// Starts a cluster of etcd; see [`etcd`] for its program.
    pub(crate) fn etcd(program: &Path, members: usize) -> Self {
        Self::start(program, &[], members)
    }

    fn start(program: &Path, first: &[&str], members: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let all: Vec<_> =
            (1..=members).map(|n| ServerMember::on_loopback(format!("m{n}"))).collect();
        let token = format!("--initial-cluster-token={}", directory.path().display());
        let first =
            [first, &[&token, "--heartbeat-interval=50", "--election-timeout=500"]].concat();
        let start = |member: &ServerMember| {
            Server::spawn(program, &first, member, &directory.path().join(&member.name), &all)
        };
        let mut members: Vec<Server> = all.iter().map(start).collect();
        members.iter_mut().for_each(Server::expect_ready);
        Self { members, _directory: directory }
    }

    /// The client URLs of the members.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client_url.clone()).collect()
    }
}

/// A member that can be restarted.
pub(crate) struct Server {
    pub(crate) name: String,
    pub(crate) client_url: String,
    pub(crate) peer_url: String,
    command: Command,
    process: Process,
}

impl Server {
    /// Starts one of `all` members. `first` are the first arguments.
    pub(crate) fn spawn(
        program: &Path,
        first: &[&str],
        member: &ServerMember,
        data: &Path,
        all: &[ServerMember],
    ) -> Self {
        let mut command = command(program);
        // Some tests add many users, and `etcdctl` waits only two seconds for the check of a password.
        command
            .args(first)
            .args(member.options(data, &initial_cluster(all)))
            .arg("--bcrypt-cost=4");
        let (name, process) = (member.name.clone(), Process::spawn(&mut command));
        Self {
            name,
            client_url: member.client_url(),
            peer_url: member.peer_url(),
            command,
            process,
        }
    }

    /// Starts it again after [`kill`](Self::kill).
    pub(crate) fn start(&mut self) {
        self.process = Process::spawn(&mut self.command);
    }

    pub(crate) fn expect_ready(&mut self) {
        self.process.expect(READY);
    }

    /// Kills it with SIGKILL, so that it cannot write more data.
    pub(crate) fn kill(&mut self) {
        self.process.kill();
    }
}

/// The program of etcd (`$ETCD`, or `etcd`) and its version. `None` if it is not installed, which
/// is reported, because the tests that need it are skipped.
pub(crate) fn etcd() -> Option<(PathBuf, String)> {
    let program = std::env::var_os("ETCD").unwrap_or_else(|| "etcd".into());
    let output = Command::new(&program).arg("--version").output();
    let version = output.ok().and_then(|output| {
        let text = String::from_utf8(output.stdout).ok()?;
        Some(text.lines().next()?.strip_prefix("etcd Version: ")?.to_owned())
    });
    if version.is_none() {
        report_skipped("etcd is not installed: build checks/interop/etcd, and set $ETCD");
    }
    version.map(|version| (program.into(), version))
}

/// The program under test, which must already be built: `$DRIFTLESS`, or the output of
/// `cargo build --bins`.
pub(crate) fn driftless() -> PathBuf {
    if let Some(program) = std::env::var_os("DRIFTLESS") {
        return program.into();
    }
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    // A relative path refers to the working directory of cargo: the root of the repository.
    let program = root.join(target).join("debug/driftless");
    assert!(
        program.exists(),
        "{} does not exist: run `cargo build --bins` first, or set $DRIFTLESS to the program",
        program.display()
    );
    program
}
