//! The program installed as `/usr/bin/etcd`: an existing systemd unit of etcd starts it, with
//! only ports and directories changed.

use crate::common::{Client, DRIFTLESS, Process, command, first_ports, signal};
use rustix::process::Signal;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// A directory in which this program is installed as `etcd`.
struct Machine {
    home: TempDir,
    client: u16,
    peer: u16,
}

impl Machine {
    fn new() -> Self {
        let home = tempfile::tempdir().expect("temporary directory");
        std::os::unix::fs::symlink(DRIFTLESS, home.path().join("etcd")).expect("symbolic link");
        let (client, peer) = first_ports();
        Self { home, client, peer }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn etcd(&self) -> Command {
        command(self.path("etcd").to_str().expect("UTF-8 path"))
    }

    /// Starts it, writes and reads a key, and stops it.
    #[track_caller]
    fn serves(&self, etcd: Command) {
        let mut process = Process::spawn(etcd);
        process.expect("ready to serve client requests");
        let client = Client { endpoints: format!("127.0.0.1:{}", self.client) };
        client.exec(&["put", "greeting", "hello"]);
        assert_eq!(client.exec(&["get", "greeting", "--value-only"]), "hello\n");
        signal(process.pid(), Signal::TERM);
        assert!(process.ended().success(), "{}", process.output.join("\n"));
    }
}

/// `Environment=` lines of Debian's unit if it is installed, and otherwise the same settings.
fn unit_environment() -> Vec<(String, String)> {
    let unit = ["/lib/systemd/system/etcd.service", "/usr/lib/systemd/system/etcd.service"];
    let unit = unit.iter().find_map(|path| std::fs::read_to_string(path).ok());
    let Some(unit) = unit else {
        driftless_harness::report_skipped(
            "there is no systemd unit for etcd here (Debian: etcd-server)",
        );
        return vec![("ETCD_NAME".into(), "%H".into()), ("DAEMON_ARGS".into(), String::new())];
    };
    assert!(unit.contains("Type=notify"), "{unit}");
    let lines = unit.lines().filter_map(|line| line.strip_prefix("Environment="));
    let pairs = lines.filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.trim_matches('"').to_owned())).collect()
}

#[test]
fn the_systemd_unit_of_debian_starts_a_member() {
    let machine = Machine::new();
    let mut etcd = machine.etcd();
    for (name, value) in unit_environment() {
        etcd.env(name, value.replace("%H", "machine"));
    }
    // As /etc/default/etcd sets them.
    etcd.env("ETCD_DATA_DIR", machine.path("data"));
    etcd.env("ETCD_LISTEN_CLIENT_URLS", format!("http://localhost:{}", machine.client));
    etcd.env("ETCD_ADVERTISE_CLIENT_URLS", format!("http://localhost:{}", machine.client));
    etcd.env("ETCD_LISTEN_PEER_URLS", format!("http://localhost:{}", machine.peer));
    machine.serves(etcd);
}

#[test]
fn the_log_is_json_with_the_messages_of_etcd() {
    let machine = Machine::new();
    let (mut etcd, log) = (machine.etcd(), machine.path("log"));
    etcd.arg("--data-dir").arg(machine.path("data"));
    etcd.arg(format!("--listen-client-urls=http://127.0.0.1:{}", machine.client));
    etcd.arg(format!("--listen-peer-urls=http://127.0.0.1:{}", machine.peer));
    etcd.arg(format!("--log-outputs=stderr,{}", log.display()));
    etcd.args(["--warning-unary-request-duration=1us", "--enable-log-rotation"]);
    machine.serves(etcd);
    let text = std::fs::read_to_string(log).unwrap();
    let lines: Vec<serde_json::Value> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.iter().all(|line| line["level"].is_string() && line["ts"].is_string()), "{text}");
    for msg in ["ready to serve client requests", "request stats", "closed etcd server"] {
        assert!(lines.iter().any(|line| line["msg"] == msg), "{msg}: {text}");
    }

    let refused = machine.etcd().arg("--log-format=xml").output().unwrap();
    let line: serde_json::Value = serde_json::from_slice(&refused.stderr).unwrap();
    assert_eq!(line["level"], "fatal");
    let unusable = format!("--log-outputs={}", machine.path("absent/log").display());
    let refused = crate::common::driftless(["serve", "--log-format=json", &unusable]);
    serde_json::from_slice::<serde_json::Value>(&refused.stderr).unwrap();
}

#[test]
fn the_version_has_the_format_of_etcd() {
    let output = Machine::new().etcd().arg("--version").output().expect("member is running");
    let text = crate::common::succeeded(&output);
    assert!(text.starts_with("etcd Version: 3.") && text.contains("\ndriftless 0."), "{text}");
    let own = crate::common::succeeded(&crate::common::driftless(["serve", "--version"]));
    assert!(own.starts_with("driftless 0."), "{own}");
}

#[test]
fn a_restart_logs_the_lines_that_start_scripts_wait_for() {
    let mut cluster = crate::common::cluster::Cluster::of_three();
    cluster.stop("n3");
    cluster.restart("n3", &[]);
    cluster.process("n3").expect("established TCP streaming connection with remote peer");
    cluster.stop("n3");
    cluster.changes(&["member", "remove", "n3"]);
    cluster.restart("n3", &[]);
    cluster.process("n3").expect("the member has been permanently removed from the cluster");
}

#[test]
fn a_used_directory_has_the_folder_that_installers_look_for_and_keeps_etcd_out() {
    let mut cluster = crate::common::cluster::Cluster::of_one();
    let wal = cluster.data_dir("n1").join("member/wal");
    crate::common::eventually("the folder exists", || wal.is_dir().then_some(()));
    cluster.exec(&["put", "k", "v"]);
    cluster.stop("n1");
    if crate::common::has_etcd() {
        let mut etcd = command("etcd");
        etcd.args(
            cluster.command("n1", "new", &cluster.initial_cluster(1), &[]).get_args().skip(1),
        );
        assert!(!Process::spawn(etcd).ended().success());
    }
    cluster.restart("n1", &[]);
    cluster.expect_ready("n1");
    assert_eq!(cluster.exec(&["get", "k", "--value-only"]), "v\n");
}
