//! Helpers for all tests: members as processes, and free ports for them.

#[path = "../../../../crates/driftless/tests/all/support/ports.rs"]
mod ports;
mod process;

pub(crate) use ports::reserve_port;
pub(crate) use process::{Process, etcd, report_skipped};

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Longer than any expected wait on the slowest machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster of processes, each with its own directory. On drop, the processes are killed and their
/// data is deleted.
pub(crate) struct Cluster {
    pub(crate) members: Vec<Process>,
    _directory: TempDir,
}

impl Cluster {
    /// Starts this many members of Driftless, and waits until they are ready.
    pub(crate) fn driftless(members: usize) -> Self {
        Self::start(&driftless(), &["serve", "--until-stdin-closes"], members)
    }

    /// The same with etcd; see [`etcd`] for its program.
    pub(crate) fn etcd(program: &Path, members: usize) -> Self {
        Self::start(program, &[], members)
    }

    fn start(program: &Path, first: &[&str], members: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ports: Vec<(u16, u16)> =
            (0..members).map(|_| (reserve_port(), reserve_port())).collect();
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let peers: Vec<String> =
            (1..).zip(&ports).map(|(n, (_, peer))| format!("m{n}={}", url(*peer))).collect();
        let members = (1..).zip(&ports).map(|(n, (client, peer))| {
            let name = format!("m{n}");
            let flags = [
                ("name", name.clone()),
                ("data-dir", directory.path().join(&name).display().to_string()),
                ("listen-client-urls", url(*client)),
                ("advertise-client-urls", url(*client)),
                ("listen-peer-urls", url(*peer)),
                ("initial-advertise-peer-urls", url(*peer)),
                ("initial-cluster", peers.join(",")),
                ("initial-cluster-state", "new".to_owned()),
                ("initial-cluster-token", directory.path().display().to_string()),
                ("heartbeat-interval", "50".to_owned()),
                ("election-timeout", "500".to_owned()),
                // Some tests add many users.
                ("bcrypt-cost", "4".to_owned()),
            ];
            let mut arguments: Vec<String> = first.iter().map(|&word| word.to_owned()).collect();
            arguments.extend(flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
            let log = directory.path().join(format!("{name}.log"));
            Process::new(program.to_path_buf(), arguments, name, url(*client), url(*peer), log)
        });
        let mut members: Vec<Process> = members.collect();
        members.iter_mut().for_each(Process::start);
        members.iter_mut().for_each(Process::expect_ready);
        Self { members, _directory: directory }
    }

    /// The client URLs of the members.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client_url.clone()).collect()
    }
}

/// The program under test, which must already be built: `$DRIFTLESS`, or the output of
/// `cargo build --bins`.
pub(crate) fn driftless() -> PathBuf {
    if let Some(program) = std::env::var_os("DRIFTLESS") {
        return program.into();
    }
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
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

/// Polls until `found` returns a value.
pub(crate) async fn eventually<T>(what: &str, mut found: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = found().await {
            return found;
        }
        assert!(Instant::now() < deadline, "timeout: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
