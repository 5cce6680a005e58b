//! Two data members and a witness, as real processes: the loss of any one is tolerated.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, command, eventually, failed, get, metric, succeeded};
use std::process::Output;

/// `n1` and `n2` store data, `n3` is the witness.
fn cluster() -> Cluster {
    let mut cluster = Cluster::of(3);
    let initial = cluster.initial_cluster(2);
    for name in ["n1", "n2"] {
        cluster.start(name, "new", &initial, &["--readmit-lost-disks"]);
    }
    for name in ["n1", "n2"] {
        cluster.expect_ready(name);
    }
    let url = cluster.peer_url("n3");
    let added = cluster.json(&["member", "add", "n3", "--witness", "--peer-urls", &url]);
    assert_eq!(added["member"]["kind"], "witness");
    assert_eq!(added["member"]["name"], "n3");
    start_witness(&mut cluster, &[]);
    cluster.wait_for_kinds(&[("n1", "voter"), ("n2", "voter"), ("n3", "witness")]);
    cluster
}

fn start_witness(cluster: &mut Cluster, more: &[&str]) {
    let all = cluster.initial_cluster(3);
    cluster.start("n3", "existing", &all, more);
    cluster.process("n3").expect("ready as a witness");
}

fn start_again(cluster: &mut Cluster, name: &str) {
    let initial = cluster.initial_cluster(2);
    cluster.start(name, "new", &initial, &[]);
}

/// Sends a request to one member only.
fn at(cluster: &Cluster, name: &str, arguments: &[&str]) -> Output {
    let endpoint = cluster.endpoint(name);
    command(DRIFTLESS)
        .args(arguments)
        .args(["--endpoints", &endpoint])
        .output()
        .expect("the program runs")
}

fn count(cluster: &Cluster, name: &str, more: &[&str]) -> String {
    let output = at(cluster, name, &[&["get", "--prefix", "k/", "--count"], more].concat());
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Writes numbered keys, and retries each until it is acknowledged.
fn write(cluster: &Cluster, from: u32, until: u32) {
    for number in from..until {
        let key = format!("k/{number:03}");
        eventually("the write is acknowledged", || {
            cluster.run(&["put", &key, "secret"]).status.success().then_some(())
        });
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_witness_reports_its_role_and_stores_no_data() {
    let mut cluster = cluster();
    write(&cluster, 0, 5);
    let remedy = "ask a member that keeps data";
    for request in [
        &["get", "k/000"][..],
        &["get", "k/000", "--serializable"],
        &["put", "k/000", "x"],
        &["watch", "k/000"],
    ] {
        let output = at(&cluster, "n3", request);
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{request:?}");
        assert!(text.contains("is a witness") && text.contains(remedy), "{request:?}: {text}");
    }
    let text = failed(&cluster.run(&["move-leader", "n3"]), 1);
    assert!(text.contains("is a witness") && text.contains("cannot lead"), "{text}");
    let text = failed(&cluster.run(&["member", "promote", "n3"]), 1);
    assert!(text.contains("cannot become another kind"), "{text}");

    let endpoint = cluster.endpoint("n3");
    assert_eq!(metric(&endpoint, "driftless_is_witness"), Some(1));
    assert_eq!(metric(&cluster.endpoint("n1"), "driftless_is_witness"), Some(0));
    let health = get(&endpoint, "/health").expect("member answers");
    assert!(health.starts_with("HTTP/1.1 200") && health.contains("witness"), "{health}");
    let ready = get(&endpoint, "/readyz").expect("member answers");
    assert!(ready.starts_with("HTTP/1.1 503") && ready.contains("witness"), "{ready}");
    let status = succeeded(&cluster.run(&["status"]));
    let row = status.lines().find(|line| line.starts_with("n3")).expect("member is listed");
    assert!(row.contains("witness"), "{status}");
    // Its own view of the membership.
    let list = succeeded(&at(&cluster, "n3", &["member", "list"]));
    assert!(["n1", "n2", "n3"].iter().all(|name| list.contains(name)), "{list}");
    // It remembers that it is a witness.
    cluster.kill("n3");
    start_witness(&mut cluster, &[]);
    assert!(!at(&cluster, "n3", &["get", "k/000"]).status.success());
    cluster.kill("n3");
    let text = failed(&cluster.run(&["status"]), 1);
    assert!(text.contains("n3 does not answer: nothing listens on"), "{text}");
    assert_holds(&cluster, "n3", false);
    assert_holds(&cluster, "n1", true);
}

/// Whether written values are in any of this member's files.
fn assert_holds(cluster: &Cluster, name: &str, expected: bool) {
    let text = b"secret";
    let files = std::fs::read_dir(cluster.files(name)).expect("existing directory");
    let holds = files.map(|file| file.expect("readable file").path()).any(|path| {
        path.is_file() && {
            let bytes = std::fs::read(&path).expect("readable file");
            bytes.windows(text.len()).any(|window| window == text)
        }
    });
    assert_eq!(holds, expected, "{name}");
}

/// After the loss of either data member, writes continue, and the lost one receives them when
/// it returns, so that it can then continue without the other.
#[test]
fn either_data_member_may_be_lost() {
    let mut cluster = cluster();
    write(&cluster, 0, 10);
    let mut written = 10;
    for round in 0..4 {
        // The leader and the other member in turn.
        let leader = cluster.leader();
        let other = if leader == "n1" { "n2" } else { "n1" }.to_owned();
        let (lost, left) = if round % 2 == 0 { (leader, other) } else { (other, leader) };
        cluster.kill(&lost);
        write(&cluster, written, written + 10);
        written += 10;
        assert_eq!(count(&cluster, &left, &[]), written.to_string(), "round {round}");
        start_again(&mut cluster, &lost);
        cluster.expect_ready(&lost);
        eventually("the member has caught up", || {
            (count(&cluster, &lost, &["--serializable"]) == written.to_string()).then_some(())
        });
    }
    // Without the witness the two continue, and with it after it has returned.
    cluster.kill("n3");
    write(&cluster, written, written + 5);
    start_witness(&mut cluster, &[]);
    cluster.kill("n1");
    write(&cluster, written + 5, written + 10);
    assert_eq!(count(&cluster, "n2", &[]), (written + 10).to_string());
}

/// Its votes are lost with its disk; it is re-admitted like any other member, as a witness.
#[test]
fn a_witness_with_a_lost_disk_rejoins_as_a_witness() {
    let mut cluster = cluster();
    write(&cluster, 0, 5);
    cluster.kill("n3");
    std::fs::remove_dir_all(cluster.data_dir("n3")).expect("existing directory");
    start_witness(&mut cluster, &["--replace-lost-disk"]);
    // First without a vote, then with one.
    cluster.process("n1").expect("learners: ");
    cluster.process("n1").expect("witnesses: ");
    cluster.wait_for_kinds(&[("n1", "voter"), ("n2", "voter"), ("n3", "witness")]);
    assert!(!at(&cluster, "n3", &["get", "k/000"]).status.success());
    // Its vote counts again: the remaining data member needs it.
    let leader = cluster.leader();
    cluster.kill(&leader);
    write(&cluster, 5, 10);
}

/// One data member committed writes with the witness alone and is then lost: the other, which
/// lacks these writes, must not become the leader, however long it waits.
#[test]
fn a_witness_does_not_elect_a_member_that_lacks_acknowledged_writes() {
    let mut cluster = cluster();
    write(&cluster, 0, 3);
    cluster.kill("n2");
    write(&cluster, 3, 6);
    cluster.kill("n1");
    start_again(&mut cluster, "n2");
    // It requests votes, and n3 refuses each time.
    eventually("n2 received several answers", || {
        let frames = metric(&cluster.endpoint("n2"), "driftless_peer_frames_received_total")?;
        assert_eq!(metric(&cluster.endpoint("n2"), "etcd_server_has_leader"), Some(0));
        (frames >= 8).then_some(())
    });
    start_again(&mut cluster, "n1");
    cluster.expect_ready("n1");
    cluster.expect_ready("n2");
    assert_eq!(count(&cluster, "n2", &[]), "6");
}

/// `etcdctl`, where it is installed, sees a voter.
#[test]
fn etcdctl_lists_a_witness() {
    let Ok(help) = command("etcdctl").args(["member", "list", "--help"]).output() else {
        return driftless_harness::report_skipped("etcdctl is not installed");
    };
    // Newer versions ask for a linearizable list by default, which a witness refuses.
    let has_option = String::from_utf8_lossy(&help.stdout).contains("--consistency");
    let cluster = cluster();
    let endpoints = [cluster.endpoint("n1"), cluster.endpoint("n3")];
    for endpoint in endpoints {
        let mut list = command("etcdctl");
        list.args(["member", "list", "--endpoints", &endpoint]);
        list.args(has_option.then_some("--consistency=s"));
        let text = succeeded(&list.output().expect("etcdctl is installed"));
        let row = text.lines().find(|line| line.contains(&cluster.peer_url("n3")));
        let row = row.expect("member is listed");
        assert!(row.contains("started") && row.contains("n3") && row.ends_with("false"), "{text}");
    }
}
