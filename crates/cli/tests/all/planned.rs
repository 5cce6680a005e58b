//! What an operator sees of a planned procedure or a refusal: no false warning, and no fault of the network.

use crate::common::cluster::Cluster;
use crate::common::migration::Migration;
use crate::common::{Client, Process, eventually, get, has_etcd};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::thread::sleep;
use std::time::Duration;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];
/// A busy machine causes no election with this timeout.
const PATIENT: [&str; 1] = ["--election-timeout=5000"];
/// These warnings are true on a busy machine.
const OF_THE_MACHINE: [&str; 4] = ["did not run for", "slow ", "took too long", "the disk"];

#[track_caller]
pub(crate) fn has_not_warned(process: &mut Process) {
    process.read_available();
    let is_warning = |line: &&String| {
        line.split(' ').nth(1) == Some("warn") && !OF_THE_MACHINE.iter().any(|it| line.contains(it))
    };
    let warnings: Vec<_> = process.output.iter().filter(is_warning).collect();
    assert!(warnings.is_empty(), "{warnings:#?}");
}

pub(crate) fn patient_cluster() -> Cluster {
    let mut cluster = Cluster::of(3);
    let all = cluster.initial_cluster(3);
    for name in NAMES {
        cluster.start(name, "new", &all, &PATIENT);
    }
    for name in NAMES {
        cluster.expect_ready(name);
    }
    cluster
}

/// The causes of the verdict at this member's page, each with its member.
fn problems_at(endpoint: &str) -> Option<Vec<String>> {
    let page = get(endpoint, "/status").ok()?;
    let report: driftless_diagnosis::StatusReport =
        serde_json::from_str(page.split_once("\r\n\r\n")?.1).ok()?;
    let problems = report.verdict.problems.into_iter();
    Some(
        problems
            .map(|it| format!("{}:{}", it.cause.name(), it.member.unwrap_or_default()))
            .collect(),
    )
}

#[test]
fn a_rolling_restart_logs_no_warning_and_shows_no_cut() {
    let mut cluster = patient_cluster();
    let endpoints = NAMES.map(|name| cluster.endpoint(name));
    let client = Client { endpoints: endpoints.join(",") };
    for name in NAMES {
        client.exec(&["status", "--may-stop", name, "--wait=2m"]);
        has_not_warned(cluster.process(name));
        cluster.stop(name);
        // The others report the member as down, and those reports outlast its start.
        sleep(Duration::from_secs(3));
        cluster.restart(name, &PATIENT);
        eventually("the member takes part again", || {
            let problems: Vec<_> = endpoints.iter().map(|it| problems_at(it)).collect();
            let all = || problems.iter().flatten().flatten();
            assert!(!all().any(|it| it.starts_with("cut-off")), "{problems:?}");
            let is_back = !all().any(|it| it.starts_with("down") || it.starts_with("restarting"));
            (is_back && problems.iter().all(Option::is_some)).then_some(())
        });
    }
    for name in NAMES {
        has_not_warned(cluster.process(name));
    }
}

#[test]
fn a_migration_logs_no_warning() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(3, false);
    for name in NAMES {
        migration.stop(name);
        migration.start("driftless", name, &PATIENT);
        if name == "n1" {
            migration.cluster.process(name).expect("waiting until a majority");
        } else {
            migration.cluster.expect_ready(name);
        }
        if name == "n2" {
            migration.cluster.process("n1").expect("cannot reach member");
        }
    }
    migration.etcdctl("n3", &["put", "key", "value"]);
    for name in NAMES {
        has_not_warned(migration.cluster.process(name));
    }
}

#[test]
fn a_member_with_a_new_disk_is_waiting_to_be_readmitted() {
    let mut cluster = Cluster::of_three();
    cluster.exec(&["put", "key", "value"]);
    cluster.kill("n3");
    fs::remove_dir_all(cluster.data_dir("n3")).unwrap();
    cluster.start("n3", "existing", &cluster.initial_cluster(3), &["--replace-lost-disk"]);

    for name in NAMES {
        eventually(&format!("{name} names the state"), || {
            let problems = problems_at(&cluster.endpoint(name))?;
            let is_wrong = |it: &String| it.starts_with("down") || it.starts_with("cut-off");
            (problems.contains(&"readmission:n3".to_owned()) && !problems.iter().any(is_wrong))
                .then_some(())
        });
    }
}

#[test]
fn certificates_that_the_next_connection_would_refuse_keep_members_from_stopping() {
    let mut migration = Migration::new(3, false);
    migration.use_tls();
    for name in NAMES {
        migration.start("driftless", name, &[]);
    }
    for name in NAMES {
        migration.cluster.expect_ready(name);
    }

    // The client keeps the old CA, and can still verify the members.
    let home = migration.cluster.home().to_owned();
    let old = ["ca", "cert", "key"].map(|file| fs::read(home.join(file)).unwrap());
    migration.use_tls();
    let new = ["ca", "cert", "key"].map(|file| fs::read(home.join(file)).unwrap());
    for (file, content) in [("ca", &old[0]), ("old-cert", &old[1]), ("old-key", &old[2])] {
        fs::write(home.join(file), content).unwrap();
    }
    fs::write(home.join("both"), [&old[0][..], &new[0][..]].concat()).unwrap();
    let status = |arguments: &[&str]| {
        let endpoints = NAMES.map(|it| format!("https://{}", migration.cluster.endpoint(it)));
        let files = [("cacert", "both"), ("cert", "old-cert"), ("key", "old-key")];
        let files = files.map(|(option, file)| format!("--{option}={}", home.join(file).display()));
        let files = files.each_ref().map(String::as_str);
        let output = Client { endpoints: endpoints.join(",") }.run(&[arguments, &files].concat());
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    eventually("the member must not stop", || {
        let (code, text) = status(&["status", "--may-stop=n1"]);
        (code == Some(6) && text.contains("because of the certificates")).then_some(())
    });

    fs::copy(home.join("both"), home.join("ca")).unwrap();
    eventually("the member may stop", || {
        (status(&["status", "--may-stop=n1"]).0 == Some(0)).then_some(())
    });
}

/// The names of the labels of each metric.
fn labels_at(endpoint: &str) -> BTreeMap<String, BTreeSet<String>> {
    get(endpoint, "/readyz").unwrap();
    let page = get(endpoint, "/metrics").unwrap();
    let mut labels = BTreeMap::<_, BTreeSet<_>>::new();
    for line in page.lines().filter(|line| line.starts_with("etcd_") || line.starts_with("grpc_")) {
        let series = line.rsplit_once(' ').map_or(line, |(series, _)| series);
        let (name, pairs) = series.split_once('{').unwrap_or((series, ""));
        let names = pairs.split(',').filter_map(|pair| Some(pair.split_once('=')?.0.to_owned()));
        labels.entry(name.to_owned()).or_default().extend(names);
    }
    labels
}

#[test]
fn metrics_with_the_names_of_etcd_have_its_labels() {
    if !has_etcd() {
        return;
    }
    let migration = Migration::of_etcd(3, false);
    migration.etcdctl("n1", &["put", "key", "value"]);
    let of_etcd = labels_at(&migration.cluster.endpoint("n1"));
    let cluster = Cluster::of_three();
    Client { endpoints: cluster.endpoint("n1") }.exec(&["put", "key", "value"]);
    let ours = labels_at(&cluster.endpoint("n1"));

    for (name, labels) in &ours {
        assert_eq!(labels, of_etcd.get(name).unwrap_or(labels), "{name}");
    }
    for name in [
        "etcd_network_active_peers",
        "etcd_network_peer_sent_bytes_total",
        "etcd_server_healthcheck",
        "etcd_server_healthchecks_total",
        "grpc_server_msg_received_total",
        "grpc_server_msg_sent_total",
    ] {
        assert!(ours.contains_key(name) && of_etcd.contains_key(name), "{name}");
    }
}
