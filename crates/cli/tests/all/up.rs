//! `driftless up`: it restarts failed members, stops them when it ends, and continues with
//! existing data.

use crate::common::{
    Client, Process, Up, driftless, eventually, failed, is_alive, signal, succeeded,
};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn a_cluster_survives_the_loss_of_its_leader_and_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let directory = home.path().join("data");
    let mut up = Up::start(&directory);
    let endpoints = up.all_endpoints();
    let mode = directory.metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700, "the data must not be readable by other users");

    succeeded(&driftless(["put", "--endpoints", &endpoints, "greeting", "hello"]));
    let answer = driftless(["get", "--endpoints", &endpoints, "--value-only", "greeting"]);
    assert_eq!(succeeded(&answer), "hello\n");

    let leader = up.leader_pid;
    signal(leader, Signal::KILL);
    let died = up.process.expect("died: killed by SIGKILL");
    assert!(died.contains(&format!("pid {leader}")), "{died}");
    let name = died.split_whitespace().nth(1).unwrap().to_owned();
    // The next election and the restart of the member may come in either order.
    let (mut leads, mut returned) = (false, false);
    while !(leads && returned) {
        let line = up.process.expect("");
        leads |= line.contains("is the leader in term");
        returned |= line.contains("was restarted") && line.contains(&name);
    }
    let put = driftless(["put", "--endpoints", &endpoints, "--json", "second", "write"]);
    assert!(succeeded(&put).contains("revision"));
    eventually("all members serve reads", || {
        let mut members = endpoints.split(',');
        let has_it = |one: &str| driftless(["get", "--endpoints", one, "second"]).status.success();
        members.all(has_it).then_some(())
    });
    let pids = up.pids.clone();
    up.stop();
    assert!(!pids.into_iter().any(is_alive));

    // Ports and size are remembered.
    let up = Up::start_with(&directory, &[]);
    assert_eq!(up.all_endpoints(), endpoints);
    let answer = driftless(["get", "--endpoints", &endpoints, "--prefix", "", "--value-only"]);
    assert_eq!(succeeded(&answer), "hello\nwrite\n");
    up.stop();
}

#[test]
fn members_stop_when_up_stops() {
    let home = tempfile::tempdir().unwrap();
    let mut up = Up::start(home.path());
    assert_eq!(up.pids.len(), 3);
    let hint = up.process.output.iter().find(|line| line.contains("in a browser")).unwrap();
    let page = up.endpoints.iter().position(|one| hint.ends_with(&format!(" http://{one}/")));
    assert_ne!(up.pids[page.unwrap()], up.leader_pid, "the page must outlive the leader");
    up.process.kill();
    for pid in up.pids {
        eventually("the member has stopped", || (!is_alive(pid)).then_some(()));
    }
}

/// macOS starts programs with this limit.
#[test]
fn a_cluster_serves_with_a_limit_of_256_open_files() {
    let home = tempfile::tempdir().unwrap();
    let (client, peer) = crate::common::first_ports();
    let mut up = crate::common::command("sh");
    up.args(["-c", r#"ulimit -n 256 && exec "$@""#, "sh", crate::common::DRIFTLESS, "up"]);
    up.args([format!("--client-port={client}"), format!("--peer-port={peer}")]);
    let mut up = Process::spawn(up.arg("--dir").arg(home.path()));
    up.expect("ready after");
    let client = Client { endpoints: format!("127.0.0.1:{client}") };
    let load = ["bench", "put", "--clients", "64", "--seconds", "0.5", "--warmup", "0.1"];
    assert_eq!(client.json(&load)["errors"], 0);
    signal(up.pid(), Signal::TERM);
    assert!(up.ended().success(), "{:?}", up.output);
}

#[test]
fn a_cluster_of_one_member_works() {
    let home = tempfile::tempdir().unwrap();
    let (client, peer) = crate::common::first_ports();
    let (client, peer) = (client.to_string(), peer.to_string());
    let arguments = ["--nodes", "1", "--client-port", &client, "--peer-port", &peer];
    let up = Up::start_with(home.path(), &arguments);
    let endpoints = up.all_endpoints();
    assert_eq!(endpoints, format!("127.0.0.1:{client}"));
    succeeded(&driftless(["put", "--endpoints", &endpoints, "a", "1"]));
    let count = driftless(["get", "--endpoints", &endpoints, "--prefix", "", "--count"]);
    assert_eq!(succeeded(&count), "1\n");
    up.stop();
}

/// Another program uses the default port of the second member. Clients find the members
/// nevertheless, by the directory.
#[test]
fn a_cluster_with_other_ports_is_found_by_its_directory() {
    let home = tempfile::tempdir().unwrap();
    // Other tests use ports next to those of `first_ports`.
    let client = crate::common::first_ports().0 + 3_000;
    let _taken = TcpListener::bind(("127.0.0.1", client + 20_000)).unwrap();
    let up = Up::start_with(
        &home.path().join("driftless-data"),
        &["--client-port", &client.to_string()],
    );
    let ports: Vec<u16> =
        up.endpoints.iter().map(|it| it.rsplit_once(':').unwrap().1.parse().unwrap()).collect();
    assert_eq!(ports[0], client);
    assert!(ports[1..].iter().all(|port| (client..client + 250).contains(port)), "{ports:?}");

    let run = |directory: &Path, arguments: &[&str]| {
        let mut command = crate::common::command(crate::common::DRIFTLESS);
        succeeded(&command.args(arguments).current_dir(directory).output().unwrap())
    };
    run(home.path(), &["put", "greeting", "hello"]);
    let other_dir = tempfile::tempdir().unwrap();
    let data = home.path().join("driftless-data");
    let by_name = ["get", "--dir", data.to_str().unwrap(), "--value-only", "greeting"];
    assert_eq!(run(other_dir.path(), &by_name), "hello\n");
    up.stop();
    let refused = driftless(["get", "--dir", other_dir.path().to_str().unwrap(), "greeting"]);
    assert!(failed(&refused, 1).contains("contains no cluster"), "{refused:?}");
}

#[test]
fn the_last_output_of_a_member_that_cannot_start_is_shown() {
    let home = tempfile::tempdir().unwrap();
    let (client, peer) = crate::common::first_ports();
    std::fs::write(home.path().join("n1"), "where its directory should be").unwrap();
    let text = failed(
        &driftless([
            "up",
            "--nodes",
            "1",
            "--dir",
            home.path().to_str().unwrap(),
            "--client-port",
            &client.to_string(),
            "--peer-port",
            &peer.to_string(),
        ]),
        1,
    );
    assert!(text.contains("n1 failed 3 times in a row at startup"), "{text}");
    assert!(text.contains("the last lines of") && text.contains("n1.log"), "{text}");
}

#[test]
fn a_member_whose_disk_was_lost_while_stopped_is_replaced() {
    let home = tempfile::tempdir().unwrap();
    let up = Up::start(home.path());
    let endpoints = up.all_endpoints();
    succeeded(&driftless(["put", "--endpoints", &endpoints, "a", "1"]));
    up.stop();

    std::fs::remove_dir_all(home.path().join("n2")).unwrap();
    let mut process = restart_up(home.path());
    expect_recovery(&mut process, "n2");
    // Its vote counts again: the cluster tolerates the loss of another member.
    let status = succeeded(&driftless(["status", "--endpoints", &endpoints]));
    assert_eq!(
        status.matches("follower").count() + status.matches("leader").count(),
        3,
        "{status}"
    );
    let answer = driftless(["get", "--endpoints", &endpoints, "--value-only", "a"]);
    assert_eq!(succeeded(&answer), "1\n");
    signal(process.pid(), Signal::TERM);
    assert_eq!(process.ended().code(), Some(0));
}

/// Damage that the other members cannot repair, because the entry cannot be identified.
#[test]
fn a_member_with_an_unrepairable_log_is_replaced() {
    let home = tempfile::tempdir().unwrap();
    let up = Up::start(home.path());
    let endpoints = up.all_endpoints();
    succeeded(&driftless(["put", "--endpoints", &endpoints, "a", "1"]));
    up.stop();

    let segment = home.path().join("n2/member/driftless/segment-0000000000000001");
    let mut bytes = std::fs::read(&segment).unwrap();
    // In the header of the first record, after one page of file header.
    bytes[4096 + 20] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    let mut process = restart_up(home.path());
    expect_recovery(&mut process, "n2");
    assert!(home.path().join("n2.remains-1").exists(), "the old data is kept");
    let answer = driftless(["get", "--endpoints", &endpoints, "--value-only", "a"]);
    assert_eq!(succeeded(&answer), "1\n");
    signal(process.pid(), Signal::TERM);
    assert_eq!(process.ended().code(), Some(0));
}

#[test]
fn up_needs_no_user_while_authentication_is_enabled() {
    let home = tempfile::tempdir().unwrap();
    let mut up = Up::start(home.path());
    let endpoints = up.all_endpoints();
    succeeded(&driftless(["user", "add", "--endpoints", &endpoints, "root:secret"]));
    succeeded(&driftless(["auth", "enable", "--endpoints", &endpoints]));
    failed(&driftless(["get", "--endpoints", &endpoints, "a"]), 1);
    signal(up.leader_pid, Signal::KILL);
    up.process.expect("is the leader in term");
    remove(&home.path().join("n2"));
    expect_recovery(&mut up.process, "n2");
    up.stop();
    // It also finds the leader of a cluster that starts with authentication.
    Up::start_with(home.path(), &[]).stop();
}

/// Waits for the log lines of each step of a member's recovery.
fn expect_recovery(process: &mut Process, name: &str) {
    for step in [
        "lost its data",
        "restarting it with an empty directory",
        "was re-admitted as a learner",
        "has caught up and votes again",
    ] {
        while !process.expect(step).contains(name) {}
    }
}

/// Suspends a member until it is dropped. A suspended one would outlive a test that fails.
struct Paused(Pid);

impl Paused {
    fn new(pid: i32) -> Self {
        signal(pid, Signal::STOP);
        Self(Pid::from_raw(pid).expect("nonzero process ID"))
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        // `up` may have replaced it meanwhile.
        let _ = kill_process(self.0, Signal::CONT);
    }
}

/// The process of a member after its last restart.
fn restarted_pid(process: &Process, name: &str) -> i32 {
    let pid = |line: &String| {
        let (_, rest) = line.split_once(&format!("{name} (pid "))?;
        rest.strip_suffix(") was restarted")?.parse().ok()
    };
    process.output.iter().rev().find_map(pid).expect("it was restarted")
}

/// Removes the data directory of a running member, which may create new files meanwhile.
fn remove(directory: &Path) {
    eventually("the directory is removed", || {
        let removed = std::fs::remove_dir_all(directory);
        (removed.is_ok() || !directory.exists()).then_some(())
    });
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn members_recover_from_deleted_directories() {
    if driftless_harness::skip_without_linux("`up` finds the deleted files in /proc") {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let mut up = Up::start(home.path());
    let endpoints = up.all_endpoints();
    let done = AtomicBool::new(false);
    let acknowledged = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut acknowledged = Vec::new();
            for number in 0.. {
                let key = format!("k/{number:05}");
                let put = driftless(["put", "--endpoints", &endpoints, &key, "v"]);
                if put.status.success() {
                    acknowledged.push(key);
                }
                if done.load(Ordering::Relaxed) {
                    return acknowledged;
                }
            }
            unreachable!("the range is infinite")
        });
        // The writer must be stopped even if a check fails.
        let recovered = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            // Each of them once, including the leader.
            for name in ["n1", "n2", "n3"] {
                remove(&home.path().join(name));
                expect_recovery(&mut up.process, name);
            }
            // All at once: members without a directory keep voting until it is their turn. One that
            // needs a new file before `up` has given it a placeholder rightly stops, so they pause.
            let paused =
                ["n1", "n2", "n3"].map(|name| Paused::new(restarted_pid(&up.process, name)));
            for name in ["n1", "n2", "n3"] {
                remove(&home.path().join(name));
            }
            for name in ["n1", "n2", "n3"] {
                let last_file = home.path().join(name).join("member/driftless/peers");
                eventually("it has a placeholder", || last_file.exists().then_some(()));
            }
            drop(paused);
            let mut recovered = BTreeSet::new();
            for _ in 0..3 {
                let begins = up.process.expect("restarting it with an empty directory");
                let name = begins.split_whitespace().nth(1).unwrap().trim_end_matches(':');
                assert!(up.process.expect("votes again").contains(name), "one after the other");
                recovered.insert(name.to_owned());
            }
            assert_eq!(recovered.len(), 3);
        }));
        done.store(true, Ordering::Relaxed);
        let acknowledged = writer.join().unwrap();
        recovered.unwrap();
        acknowledged
    });
    assert!(acknowledged.len() > 20, "only {} acknowledged writes", acknowledged.len());
    for endpoint in &up.endpoints {
        let keys = driftless(["get", "--endpoints", endpoint, "--prefix", "k/", "--keys-only"]);
        let keys = succeeded(&keys);
        let keys: BTreeSet<&str> = keys.lines().collect();
        let lost = acknowledged.iter().find(|key| !keys.contains(key.as_str()));
        assert_eq!(lost, None, "at {endpoint}");
    }
    up.stop();
    // The members can restart from their new disks.
    let up = Up::start_with(home.path(), &[]);
    assert_eq!(up.all_endpoints(), endpoints);
    up.stop();
}

#[test]
fn data_that_all_members_lost_is_reported_as_lost() {
    let home = tempfile::tempdir().unwrap();
    let up = Up::start(home.path());
    let endpoints = up.all_endpoints();
    succeeded(&driftless(["put", "--endpoints", &endpoints, "a", "1"]));
    // The write is committed once two members have it. The survivor, n3, may not be one of them.
    succeeded(&driftless(["get", "--endpoints", &up.endpoints[2], "a"]));
    // `up` checks only a few times a second which members have data.
    eventually("all members are recorded", || {
        let recorded = std::fs::read_to_string(home.path().join("cluster.json")).unwrap();
        ["n1", "n2", "n3"].iter().all(|name| recorded.contains(name)).then_some(())
    });
    up.stop();
    for name in ["n1", "n2"] {
        std::fs::remove_dir_all(home.path().join(name)).unwrap();
    }
    let mut process = restart_up(home.path());
    process.expect("cannot be recovered");
    process.expect("cannot be recovered");
    signal(process.pid(), Signal::TERM);
    assert_eq!(process.ended().code(), Some(0));
    assert!(!home.path().join("n1").exists());

    // After `driftless recover`, the survivor continues without the others.
    succeeded(&driftless(["recover", home.path().join("n3").to_str().unwrap()]));
    let mut process = restart_up(home.path());
    process.expect("was removed from the cluster");
    process.expect("was removed from the cluster");
    let answer = driftless(["get", "--endpoints", &endpoints, "--value-only", "a"]);
    assert_eq!(succeeded(&answer), "1\n");
    signal(process.pid(), Signal::TERM);
    assert_eq!(process.ended().code(), Some(0));
    let hint = process.output.iter().find(|line| line.contains("cannot be recovered"));
    assert_eq!(hint, None);

    std::fs::remove_dir_all(home.path().join("n3")).unwrap();
    let text = failed(&driftless(["up", "--dir", home.path().to_str().unwrap()]), 1);
    assert!(text.contains("the data of the cluster is lost"), "{text}");
}

/// A fourth member is started by hand, without the permission to re-admit lost disks, and one
/// of the first three is removed. `up` must use the current membership, not the initial one.
#[test]
fn a_cluster_with_a_changed_membership_restarts() {
    let home = tempfile::tempdir().unwrap();
    let mut up = Up::start(home.path());
    let client = Client { endpoints: up.all_endpoints() };
    let (client_port, peer_port) = crate::common::first_ports();
    let client_url = format!("http://127.0.0.1:{client_port}");
    let peer_url = format!("http://127.0.0.1:{peer_port}");
    let added = client.json(&["member", "add", "n4", "--peer-urls", &peer_url]);
    let mut fourth = crate::common::command(crate::common::DRIFTLESS);
    fourth.args(["serve", "--name", "n4", "--initial-cluster-state", "existing"]);
    fourth.args(["--initial-cluster", added["initial_cluster"].as_str().unwrap()]);
    fourth.args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url]);
    fourth.args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url]);
    fourth.arg("--data-dir").arg(home.path().join("n4"));
    let mut fourth = Process::spawn(fourth);
    fourth.expect("ready to serve client requests");
    eventually("n4 votes", || {
        let members = client.json(&["member", "list"]);
        let mut members = members["members"].as_array().unwrap().iter();
        members.any(|member| member["name"] == "n4" && member["kind"] == "voter").then_some(())
    });
    client.changes(&["member", "remove", "n1"]);
    up.process.expect("n1 was removed from the cluster");
    up.stop();

    let mut process = restart_up(home.path());
    process.expect("n1 was removed from the cluster");
    process.expect("ready after");
    eventually("n4 leads", || client.run(&["move-leader", "n4"]).status.success().then_some(()));
    std::fs::remove_dir_all(home.path().join("n3")).unwrap();
    expect_recovery(&mut process, "n3");
    signal(process.pid(), Signal::TERM);
    assert_eq!(process.ended().code(), Some(0));
}

/// Starts `up` again on the existing directory.
fn restart_up(directory: &Path) -> Process {
    let mut restart_up = crate::common::command(crate::common::DRIFTLESS);
    restart_up.arg("up").arg("--dir").arg(directory);
    Process::spawn(restart_up)
}

#[test]
fn a_second_cluster_in_the_same_directory_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let directory = home.path().to_str().unwrap();
    let up = Up::start(home.path());
    let refused = failed(&driftless(["up", "--dir", directory]), 1);
    assert!(refused.contains("another `driftless up`"), "{refused}");
    assert!(refused.contains(&up.process.pid().to_string()), "{refused}");
    assert!(refused.contains("--dir"), "{refused}");
    up.stop();

    let refused = failed(&driftless(["up", "--dir", directory, "--nodes", "5"]), 1);
    assert!(refused.contains("a cluster of 3 members, not of 5"), "{refused}");
}
