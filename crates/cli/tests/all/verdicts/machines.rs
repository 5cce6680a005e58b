//! Faults of a member's machine: its disk, its cores and its certificate.

use super::expectation::Expected;
use super::slow_sync::SlowSync;
use super::{Repeated, run_by, three, three_with, together};
use crate::common::cluster::Cluster;
use crate::common::{Client, DRIFTLESS, eventually, get, report_skipped, signal};
use driftless_diagnosis::Cause::{Certificate, FullDisk, LittleCpu, SlowDisk};
use driftless_diagnosis::StatusReport;
use driftless_harness::reserve_port;
use rustix::process::Signal;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

#[test]
#[ignore = "long: .ci/run runs it"]
fn faults_of_machines_are_named() {
    if driftless_harness::skip_without_linux("it uses LD_PRELOAD and namespaces") {
        return;
    }
    together!(
        slow_disk_of_a_follower,
        slow_disk_of_the_leader,
        stalled_disk,
        stalled_member_hides_later_keys,
        full_disk,
        little_cpu_of_a_follower,
        little_cpu_of_the_leader,
        certificate,
    );
}

fn slow_disk_of_a_follower() {
    slow_disk("n3", 150, 1);
}

fn slow_disk_of_the_leader() {
    slow_disk("n1", 150, 1);
}

/// The leader hands over, and stores nothing any more.
fn stalled_disk() {
    slow_disk("n1", 1_000_000, 0);
}

fn with_slow_disk(slow: &str) -> (Cluster, SlowSync) {
    let disk = SlowSync::new();
    let cluster = three_with(&[], |_, name, mut serve| {
        if name == slow {
            disk.apply_to(&mut serve, "/");
        }
        serve
    });
    (cluster, disk)
}

/// It gets the load of the others, but does not learn that authentication was enabled.
fn stalled_member_hides_later_keys() {
    let (cluster, disk) = with_slow_disk("n3");
    let n1 = Client { endpoints: cluster.endpoint("n1") };
    n1.exec(&["user", "add", "root:secret"]);
    disk.set_ms(1_000_000);
    n1.exec(&["put", "public/k", "v"]);
    cluster.expect(&Expected::degraded(SlowDisk, "n3", 0));
    n1.exec(&["auth", "enable"]);
    n1.exec(&["put", "hidden/k", "v", "--user", "root:secret"]);
    let status = eventually("n3 has the later facts of n1", || {
        let status = get(&cluster.endpoint("n3"), "/status").ok()?;
        let report: StatusReport = serde_json::from_str(status.split_once("\r\n\r\n")?.1).ok()?;
        (report.members[0].facts.as_ref()?.store.keys == 2).then_some(status)
    });
    assert!(!status.contains("hidden"), "{status}");
    // The verdict needs no user.
    let output = n1.run(&["status", "--check"]);
    assert_eq!(output.status.code(), Some(6));
    assert!(String::from_utf8_lossy(&output.stderr).contains("some columns are unknown"));
}

fn slow_disk(slow: &str, sync_ms: u32, survives: u32) {
    let (cluster, disk) = with_slow_disk(slow);
    let _writes = Repeated::writes(&cluster, "n2", 10);
    disk.set_ms(sync_ms);
    cluster.expect(&Expected::degraded(SlowDisk, slow, survives));
    disk.set_ms(0);
    cluster.expect(&Expected::healthy());
}

/// Another program fills the disk, which is a tmpfs in a namespace of the member.
fn full_disk() {
    const MOUNT: &str = r#"mkdir -p "$0" && mount -t tmpfs -o size=500m none "$0" && exec "$@""#;
    let on_tmpfs = |directory: &Path, program: &str, arguments: &Command| {
        let directory = directory.to_str().expect("UTF-8");
        run_by("unshare", &["-Urm", "sh", "-c", MOUNT, directory, program], arguments)
    };
    let home = tempfile::tempdir().expect("temporary directory");
    let trial = on_tmpfs(home.path(), "true", &Command::new("true")).output();
    if !trial.is_ok_and(|output| output.status.success()) {
        return report_skipped("nothing can be mounted in a user namespace here");
    }
    let mut cluster = three_with(&[], |cluster, name, serve| {
        if name == "n3" { on_tmpfs(&cluster.data_dir(name), DRIFTLESS, &serve) } else { serve }
    });
    cluster.expect(&Expected::healthy());
    let pid = cluster.process("n3").pid();
    let filler = format!("/proc/{pid}/root{}/filler", cluster.data_dir("n3").display());
    let mut file = File::create(&filler).expect("the tmpfs of the member");
    io::copy(&mut io::repeat(0).take(500 << 20), &mut file).expect_err("the disk is smaller");
    drop(file);
    let _writes = Repeated::writes(&cluster, "n1", 10);
    cluster.expect(&Expected::degraded(FullDisk, "n3", 0));
    fs::remove_file(filler).expect("it was written");
    cluster.expect(&Expected::healthy());
}

fn little_cpu_of_a_follower() {
    little_cpu("n3");
}

fn little_cpu_of_the_leader() {
    little_cpu("n1");
}

/// The member runs for a tenth of the time, as under `cpulimit` or the CPU limit of a container.
/// That also lengthens its syncs and its round trips, which are not the cause.
fn little_cpu(name: &str) {
    let mut cluster = three(&[]);
    let _writes = Repeated::writes(&cluster, "n2", 10);
    let pid = cluster.process(name).pid();
    let limit = Repeated::every(Duration::from_millis(20), move || {
        signal(pid, Signal::STOP);
        thread::sleep(Duration::from_millis(180));
        signal(pid, Signal::CONT);
    });
    cluster.expect(&Expected::degraded(LittleCpu, name, 1));
    drop(limit);
    cluster.expect(&Expected::healthy());
}

fn certificate() {
    let file = |cluster: &Cluster| cluster.home().join("n3.pem");
    let cluster = three_with(&[], |cluster, name, mut serve| {
        if name == "n3" {
            write_certificate(&file(cluster), 5);
            serve.arg(format!("--listen-metrics-urls=https://127.0.0.1:{}", reserve_port()));
            serve.arg("--cert-file").arg(file(cluster));
        }
        serve
    });
    cluster.expect(&Expected::degraded(Certificate, "n3", 1).saying("--cert-file"));
    write_certificate(&file(&cluster), 300);
    cluster.expect(&Expected::healthy());
}

/// Writes a key, and a certificate that is valid for a year and expires in this many days.
fn write_certificate(file: &Path, days_left: u32) {
    const DAY: Duration = Duration::from_hours(24);
    let now = rcgen::date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().expect("after 1970");
    let end = now + DAY * days_left;
    let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
    (parameters.not_before, parameters.not_after) = (end - DAY * 365, end);
    let key = rcgen::KeyPair::generate().expect("random numbers");
    let certificate = parameters.self_signed(&key).expect("valid parameters");
    fs::write(file, certificate.pem() + &key.serialize_pem()).expect("temporary directory");
}
