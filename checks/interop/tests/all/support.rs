//! Helpers for all tests: clusters of Driftless and of etcd.

pub(crate) use driftless_harness::{
    Cluster, TIMEOUT, eventually_async as eventually, report_skipped,
};

use driftless_harness::command;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Starts this many members of Driftless, and waits until they are ready.
pub(crate) fn driftless_cluster(members: usize) -> Cluster {
    cluster_of(&driftless(), &["serve"], members)
}

/// Starts a cluster of etcd; see [`etcd`] for its program.
pub(crate) fn etcd_cluster(program: &Path, members: usize) -> Cluster {
    cluster_of(program, &[], members)
}

fn cluster_of(program: &Path, first: &[&str], members: usize) -> Cluster {
    Cluster::of_servers(members, |cluster| {
        let mut server = server(program, first);
        server.arg(format!("--initial-cluster-token={}", cluster.home().display()));
        server.args(["--heartbeat-interval=50", "--election-timeout=500"]);
        server
    })
}

/// The command of a member, without the options that place it in its cluster.
pub(crate) fn server(program: &Path, first: &[&str]) -> Command {
    let mut server = command(program);
    // Some tests add many users, and `etcdctl` waits only two seconds for the check of a password.
    server.args(first).arg("--bcrypt-cost=4");
    server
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
