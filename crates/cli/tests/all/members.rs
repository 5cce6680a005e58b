//! Membership changes in clusters of real processes: members are added, promoted, moved,
//! replaced and removed, and a cluster is recovered from one survivor.

use crate::common::cluster::Cluster;
use crate::common::{
    Client, DRIFTLESS, command, driftless, eventually, failed, once_healthy, signal, succeeded,
};
use rustix::process::Signal;
use serde_json::Value;
use std::path::Path;

fn voters<const COUNT: usize>(names: [&'static str; COUNT]) -> Vec<(&'static str, &'static str)> {
    names.into_iter().map(|name| (name, "voter")).collect()
}

#[test]
fn members_are_added_and_removed() {
    let mut cluster = Cluster::of(3);
    let alone = cluster.initial_cluster(1);
    cluster.start("n1", "new", &alone, &[]);
    cluster.expect_ready("n1");
    cluster.exec(&["put", "kept", "all along"]);
    check_errors_of_unknown_member(&cluster);

    let url = cluster.peer_url("n2");
    let added = cluster.changes(&["member", "add", "n2", "--peer-urls", &url]);
    assert!(added.contains("votes when it has caught up"), "{added}");
    assert!(added.contains("--initial-cluster-state existing"), "{added}");
    // The cluster does not wait for it.
    assert_eq!(cluster.exec(&["get", "kept", "--value-only"]), "all along\n");
    let all = cluster.initial_cluster(2);
    let text = cluster.refused("n2", "new", &all);
    assert!(text.contains("--initial-cluster-state existing"), "{text}");
    assert!(!cluster.data_dir("n2").exists(), "no data directory was created");
    cluster.start("n2", "existing", &all, &[]);
    cluster.expect_ready("n2");
    cluster.wait_for_kinds(&voters(["n1", "n2"]));

    // A learner is not promoted automatically.
    let url = cluster.peer_url("n3");
    let added = cluster.json(&["member", "add", "n3", "--learner", "--peer-urls", &url]);
    assert_eq!(added["member"]["kind"], "learner");
    let all = added["initial_cluster"].as_str().unwrap().to_owned();
    cluster.start("n3", "existing", &all, &[]);
    cluster.expect_ready("n3");
    cluster.wait_for_kinds(&[("n1", "voter"), ("n2", "voter"), ("n3", "learner")]);
    let at = |cluster: &Cluster, name: &str, arguments: &[&str]| {
        let endpoint = cluster.endpoint(name);
        command(DRIFTLESS).args(arguments).args(["--endpoints", &endpoint]).output().unwrap()
    };
    let text = failed(&at(&cluster, "n3", &["put", "a", "b"]), 1);
    assert!(text.contains("rpc not supported for learner"), "{text}");
    let learner_first = format!("{},{}", cluster.endpoint("n3"), cluster.endpoint("n1"));
    cluster.exec(&["del", "a", "--endpoints", &learner_first]);
    let text = failed(&cluster.run(&["move-leader", "n3"]), 1);
    assert!(text.contains("bad leader transferee"), "{text}");
    eventually("n3 has caught up", || {
        cluster.run(&["member", "promote", "n3"]).status.success().then_some(())
    });
    cluster.wait_for_kinds(&voters(["n1", "n2", "n3"]));
    eventually("n3 has applied its promotion", || {
        at(&cluster, "n3", &["put", "a", "b"]).status.success().then_some(())
    });

    // The leadership is transferred, and the new leader can be removed.
    let to = if cluster.leader() == "n2" { "n3" } else { "n2" };
    let text = cluster.exec(&["move-leader", to]);
    assert!(text.starts_with(to) && text.contains("is now the leader"), "{text}");
    assert_eq!(cluster.leader(), to);
    let text = cluster.changes(&["member", "remove", to]);
    assert!(text.contains("2 members are left"), "{text}");
    cluster.expect_removed(to);
    assert_eq!(cluster.exec(&["get", "kept", "--value-only"]), "all along\n");
    let text = failed(&once_healthy(|| cluster.run(&["member", "remove", to])), 1);
    assert!(text.contains("there is no member"), "{text}");
    // It detects its removal, also after a restart.
    let all = cluster.initial_cluster(3);
    cluster.start(to, "existing", &all, &[]);
    cluster.expect_removed(to);
    for name in cluster.running() {
        cluster.stop(&name);
    }
}

/// The errors for a member that was not added before, and for one whose `--initial-cluster`
/// names no running member.
fn check_errors_of_unknown_member(cluster: &Cluster) {
    let text = cluster.refused("n2", "existing", &cluster.initial_cluster(2));
    let url = cluster.peer_url("n2");
    assert!(text.contains(&format!("`driftless member add n2 --peer-urls {url}`")), "{text}");
    let not_running = format!("n2={url},n3={}", cluster.peer_url("n3"));
    let text = cluster.refused("n2", "existing", &not_running);
    assert!(text.contains("no other member in --initial-cluster answers"), "{text}");
    let text = cluster.refused("n2", "existing", &format!("n2={url}"));
    assert!(text.contains("it contains only this one"), "{text}");
    assert!(!cluster.data_dir("n2").exists(), "no data directory was created");
}

#[test]
fn members_that_exchange_their_addresses_find_each_other() {
    let mut cluster = Cluster::of_three();
    cluster.exec(&["put", "a", "1"]);
    let names = ["n1", "n2", "n3"];
    for name in names {
        cluster.stop(name);
    }

    let ports = names.map(|name| cluster.member(name).peer_port());
    for at in 0..3 {
        cluster.set_peer_port(names[at], ports[(at + 1) % 3]);
    }
    let all = cluster.initial_cluster(3);
    for name in names {
        cluster.start(name, "new", &all, &[]);
    }
    for name in names {
        cluster.expect_ready(name);
    }
    assert_eq!(cluster.exec(&["get", "a", "--value-only"]), "1\n");
}

#[test]
fn a_member_moves_to_another_address_and_whole_clusters_restart() {
    let mut cluster = Cluster::of_three();
    cluster.exec(&["put", "a", "1"]);
    // A fourth member, added at run time, finds the others when all restart.
    let url = cluster.peer_url("n4");
    cluster.changes(&["member", "add", "n4", "--peer-urls", &url]);
    let all = cluster.initial_cluster(4);
    cluster.start("n4", "existing", &all, &[]);
    cluster.expect_ready("n4");
    cluster.wait_for_kinds(&voters(["n1", "n2", "n3", "n4"]));

    // n4 moves to the address of a fifth member that never started.
    cluster.stop("n4");
    let moved = cluster.peer_url("n5");
    cluster.exec(&["member", "update", "n4", "--peer-urls", &moved]);
    cluster.set_peer_port("n4", cluster.member("n5").peer_port());
    let all = cluster.initial_cluster(4);
    cluster.start("n4", "existing", &all, &[]);
    cluster.expect_ready("n4");

    // The `--initial-*` options are no longer used: members restart one after another, and all
    // at once.
    let before = cluster.listed("n1");
    let (initial, other) = (cluster.initial_cluster(3), cluster.peer_url("n1"));
    let outdated = ["--initial-cluster", &initial, "--initial-advertise-peer-urls", &other];
    let contradictory = ["--initial-cluster", "n1=nonsense", "--initial-cluster-state", "perhaps"];
    let initial: [&[&str]; 4] = [
        &[],
        &outdated,
        &contradictory,
        &["--initial-cluster", "n9=http://n9:2380", "--initial-cluster-token", "other"],
    ];
    let names = ["n1", "n2", "n3", "n4"];
    for (name, initial) in names.into_iter().zip(initial) {
        cluster.stop(name);
        cluster.restart(name, initial);
        cluster.expect_ready(name);
    }
    for name in names {
        cluster.kill(name);
    }
    for (name, initial) in names.into_iter().zip(initial.into_iter().rev()) {
        cluster.restart(name, initial);
    }
    for name in names {
        cluster.expect_ready(name);
        assert_eq!(cluster.listed(name), before, "at {name}");
    }
    assert_eq!(cluster.exec(&["get", "a", "--value-only"]), "1\n");
    for name in ["n1", "n2", "n3"] {
        let (process, ignores) = (cluster.process(name), "this member has data, so it ignores");
        if !process.output.iter().any(|line| line.contains(ignores)) {
            process.expect(ignores);
        }
    }
}

#[test]
fn an_incomplete_data_directory_of_etcd_is_refused() {
    let cluster = Cluster::of(1);
    let directory = cluster.data_dir("n1");
    std::fs::create_dir_all(directory.join("member/wal")).unwrap();
    let text = cluster.refused("n1", "new", &cluster.initial_cluster(1));
    assert!(text.contains("cannot take over") && text.contains("snap/db"), "{text}");
    let left: Vec<_> = std::fs::read_dir(&directory).unwrap().collect();
    assert_eq!(left.len(), 1, "the directory was changed: {left:?}");
}

#[test]
fn members_with_different_cluster_ids_found_no_cluster() {
    let mut cluster = Cluster::of(2);
    let all = cluster.initial_cluster(2);
    cluster.start("n1", "new", &all, &["--initial-cluster-id=f00d"]);
    cluster.process("n1").expect("serving clients");
    for options in [&[][..], &["--initial-cluster-id=f00e"]] {
        let refused = cluster.command("n2", "new", &all, options).output().unwrap();
        let text = failed(&refused, 2);
        assert!(text.contains("already run, as cluster f00d"), "{text}");
    }
    cluster.start("n2", "new", &all, &["--initial-cluster-id=f00d"]);
    cluster.expect_ready("n1");
    cluster.expect_ready("n2");
}

/// As in `driftless member update --help`: only the new URL in the member's own options
/// changes.
#[test]
fn a_founding_member_changes_its_address() {
    let mut cluster = Cluster::of_three();
    cluster.stop("n2");
    let moved = cluster.peer_url("n4");
    cluster.exec(&["member", "update", "n2", "--peer-urls", &moved]);
    cluster.set_peer_port("n2", cluster.member("n4").peer_port());
    let all = cluster.initial_cluster(3);
    cluster.start("n2", "new", &all, &[]);
    cluster.expect_ready("n2");
    cluster.wait_for_kinds(&voters(["n1", "n2", "n3"]));

    // It knows the other members from the cluster, not from its options.
    assert_eq!(cluster.listed("n2"), cluster.listed("n1"));
}

#[test]
fn an_added_member_recovers_from_a_lost_disk() {
    let mut cluster = Cluster::of(3);
    let initial = cluster.initial_cluster(2);
    let all = cluster.initial_cluster(3);
    for name in ["n1", "n2"] {
        cluster.start(name, "new", &initial, &["--readmit-lost-disks"]);
    }
    cluster.expect_ready("n1");
    cluster.expect_ready("n2");
    let url = cluster.peer_url("n3");
    cluster.changes(&["member", "add", "n3", "--peer-urls", &url]);
    cluster.start("n3", "existing", &all, &[]);
    cluster.expect_ready("n3");
    cluster.wait_for_kinds(&voters(["n1", "n2", "n3"]));
    cluster.exec(&["put", "a", "1"]);
    cluster.stop("n3");
    let older = cluster.data_dir("older");
    copy(&cluster.data_dir("n3"), &older);
    cluster.start("n3", "existing", &all, &[]);
    cluster.expect_ready("n3");
    cluster.stop("n3");

    // An old copy of its directory, or an empty one: both lack acknowledged data.
    let directory = cluster.data_dir("n3");
    std::fs::remove_dir_all(&directory).unwrap();
    copy(&older, &directory);
    let text = cluster.refused("n3", "existing", &all);
    assert!(text.contains("older copy") && text.contains("member replace"), "{text}");
    std::fs::remove_dir_all(&directory).unwrap();
    let text = cluster.refused("n3", "existing", &all);
    assert!(text.contains("lost or replaced") && text.contains("member replace"), "{text}");

    std::fs::remove_dir_all(&directory).unwrap();
    cluster.start("n3", "existing", &all, &["--replace-lost-disk"]);
    cluster.expect_ready("n3");
    cluster.wait_for_kinds(&voters(["n1", "n2", "n3"]));
    // Its vote counts again: the cluster tolerates the loss of another member.
    cluster.kill("n1");
    assert_eq!(cluster.exec(&["get", "a", "--value-only"]), "1\n");
    // The option has no effect a second time.
    cluster.stop("n3");
    cluster.start("n3", "existing", &all, &["--replace-lost-disk"]);
    cluster.expect_ready("n3");
    assert_eq!(cluster.exec(&["get", "a", "--value-only"]), "1\n");
}

/// A copy that was made while its member ran has the same boot number as the disk. The
/// difference is what the member has acknowledged since.
#[test]
fn an_old_copy_of_a_disk_is_refused() {
    let mut cluster = Cluster::of_three();
    let all = cluster.initial_cluster(3);
    cluster.exec(&["put", "a", "0"]);
    let leader = cluster.leader();
    let others = ["n1", "n2", "n3"].into_iter().filter(|name| *name != leader);
    let [copied, stopped] = others.collect::<Vec<_>>()[..] else { panic!("two followers") };
    let (directory, older) = (cluster.data_dir(copied), cluster.data_dir("older"));
    // A running member renames files while they are copied.
    let pid = cluster.process(copied).pid();
    signal(pid, Signal::STOP);
    copy(&directory, &older);
    signal(pid, Signal::CONT);
    cluster.kill(stopped);
    for number in 1..=20 {
        cluster.exec(&["put", "a", &number.to_string()]);
    }
    cluster.kill(copied);
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(&older, &directory).unwrap();
    // It must be refused however often it starts: together with the member that is down it
    // would form a majority that lacks acknowledged writes.
    for _ in 0..3 {
        let text = cluster.refused(copied, "new", &all);
        assert!(text.contains("older copy") && text.contains("member replace"), "{text}");
    }
    cluster.start(stopped, "new", &all, &[]);
    cluster.expect_ready(stopped);
    assert_eq!(cluster.exec(&["get", "a", "--value-only"]), "20\n");
}

/// The leader may not re-admit lost disks automatically: both sides log what to do, and the
/// re-admission of the manual works.
#[test]
fn a_member_with_a_lost_disk_waits_until_a_leader_readmits_it() {
    let mut cluster = Cluster::of_three();
    let all = cluster.initial_cluster(3);
    let leader = cluster.leader();
    let others: Vec<_> = ["n1", "n2", "n3"].into_iter().filter(|name| *name != leader).collect();
    let [lost, other] = others[..] else { panic!("{leader} is not a member") };
    cluster.kill(lost);
    // The refusal is definite, and reported as such.
    let url = cluster.peer_url("n4");
    let text = failed(&cluster.run(&["member", "add", "n4", "--peer-urls", &url]), 1);
    assert!(text.contains("unhealthy cluster: nothing was changed"), "{text}");
    std::fs::remove_dir_all(cluster.data_dir(lost)).unwrap();
    cluster.start(lost, "new", &all, &["--replace-lost-disk"]);
    for name in [lost, leader.as_str()] {
        let text = cluster.process(name).expect("--readmit-lost-disks");
        assert!(text.contains("driftless member replace"), "{text}");
    }

    cluster.stop(other);
    cluster.start(other, "new", &all, &["--readmit-lost-disks"]);
    cluster.expect_ready(other);
    cluster.client().repeat(&["move-leader", other]);
    cluster.expect_ready(lost);
    cluster.wait_for_kinds(&voters(["n1", "n2", "n3"]));
    let lines = &cluster.process(lost).output;
    let hint = lines.iter().filter(|line| line.contains("--readmit-lost-disks"));
    assert_eq!(hint.count(), 1, "{lines:#?}");
}

#[test]
fn the_advice_after_a_lost_disk_stops_no_other_member() {
    let mut cluster = Cluster::of_three();
    let all = cluster.initial_cluster(3);
    cluster.exec(&["put", "key", "before"]);
    let id_of = |cluster: &Cluster, name| {
        let members = cluster.listed("n1");
        let member = members.as_array().unwrap().iter().find(|it| it["name"] == name);
        member.unwrap()["id"].as_str().unwrap().to_owned()
    };
    let id = id_of(&cluster, "n2");
    cluster.kill("n2");
    std::fs::remove_dir_all(cluster.data_dir("n2")).unwrap();
    let advice = cluster.refused("n2", "new", &all);
    assert!(
        advice.contains("run `driftless member replace`, then `driftless data set-aside`"),
        "{advice}"
    );

    let url = cluster.peer_url("n2");
    let options = cluster.exec(&["member", "replace", "n2", "--old-id", &id, "--peer-urls", &url]);
    assert!(options.contains("existing"), "{options}");
    let directory = cluster.data_dir("n2");
    succeeded(&driftless(["data", "set-aside", &id, "--data-dir", directory.to_str().unwrap()]));
    cluster.start("n2", "existing", &all, &[]);
    cluster.wait_for_kinds(&voters(["n1", "n2", "n3"]));
    assert_eq!(cluster.exec(&["get", "key", "--value-only"]), "before\n");

    // Monitoring templates find the peers by these labels.
    let peer = id_of(&cluster, "n2");
    for series in ["sent_bytes_total{To", "received_bytes_total{From"] {
        let series = format!("etcd_network_peer_{series}=\"{peer}\"}}");
        let bytes = crate::common::metric(&cluster.endpoint(&cluster.leader()), &series);
        assert!(bytes > Some(0), "{series}");
    }
}

pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).expect("new directory");
    for entry in std::fs::read_dir(from).expect("existing directory") {
        let entry = entry.expect("readable file");
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            std::fs::copy(from, to).expect("disk has space");
        }
    }
}

#[test]
fn a_cluster_is_recovered_from_one_survivor() {
    let mut cluster = Cluster::of_three();
    for number in 0..20 {
        cluster.exec(&["put", &format!("k/{number:02}"), &format!("v{number}")]);
    }
    // The survivor has all data.
    let serializable = ["get", "--prefix", "k/", "--count", "--endpoints", &cluster.endpoint("n1")];
    eventually("n1 has all keys", || (succeeded(&driftless(serializable)) == "20\n").then_some(()));
    let ids: Vec<Value> = cluster.json(&["member", "list"])["members"].as_array().unwrap().clone();
    let id = |name: &str| {
        let member = ids.iter().find(|member| member["name"] == name).unwrap();
        member["id"].as_str().unwrap().to_owned()
    };
    let directory = cluster.data_dir("n1");
    let running = failed(&driftless(["recover", directory.to_str().unwrap()]), 1);
    assert!(running.contains("nothing was changed"), "{running}");
    // One disk is lost; the other member's state is unknown, and it returns later.
    cluster.kill("n1");
    cluster.kill("n2");
    cluster.kill("n3");
    std::fs::remove_dir_all(cluster.data_dir("n3")).unwrap();

    let text = succeeded(&driftless(["recover", directory.to_str().unwrap(), "--json"]));
    let report: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(report["member"], id("n1"));
    let mut removed: Vec<&str> =
        report["removed"].as_array().unwrap().iter().map(|id| id.as_str().unwrap()).collect();
    removed.sort_unstable();
    let mut expected = [id("n2"), id("n3")];
    expected.sort_unstable();
    assert_eq!(removed, expected);
    let again = failed(&driftless(["recover", directory.to_str().unwrap()]), 1);
    assert!(again.contains("only voter already"), "{again}");

    let initial = cluster.initial_cluster(3);
    cluster.start("n1", "new", &initial, &[]);
    cluster.expect_ready("n1");
    cluster.wait_for_kinds(&voters(["n1"]));
    assert_eq!(cluster.exec(&["get", "--prefix", "k/", "--count"]), "20\n");
    cluster.exec(&["put", "k/20", "new"]);

    // The old n2 detects its removal, and has no effect on the cluster.
    cluster.start("n2", "new", &initial, &[]);
    cluster.expect_removed("n2");
    assert_eq!(cluster.exec(&["get", "--prefix", "k/", "--count"]), "21\n");

    // Three members again, at the old addresses and with new directories.
    std::fs::remove_dir_all(cluster.data_dir("n2")).unwrap();
    for (number, name) in [(2, "n2"), (3, "n3")] {
        let url = cluster.peer_url(name);
        cluster.changes(&["member", "add", name, "--peer-urls", &url]);
        let all = cluster.initial_cluster(number);
        cluster.start(name, "existing", &all, &[]);
        cluster.expect_ready(name);
    }
    cluster.wait_for_kinds(&voters(["n1", "n2", "n3"]));
    cluster.kill("n1");
    assert_eq!(cluster.exec(&["get", "--prefix", "k/", "--count"]), "21\n");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_cluster_is_grown_shrunk_and_replaced_under_load() {
    let output = command(DRIFTLESS).args(["torture", "--reshape"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    println!("{text}{errors}");
    assert!(output.status.success(), "{errors}");
    assert!(text.contains("7 members added, 5 killed meanwhile, 5 removed"), "{text}");
    assert!(text.contains("torture passed: membership changes"), "{text}");
}

#[test]
fn an_added_member_has_its_name_before_it_starts() {
    let cluster = Cluster::of_one();
    let [second, third] = ["n2", "n3"].map(|name| cluster.peer_url(name));
    cluster.changes(&["member", "add", "n2", "--peer-urls", &second]);
    // The name does not make it count as started.
    assert!(cluster.exec(&["member", "list"]).contains("(not started yet)"));
    let text = failed(&cluster.run(&["member", "add", "n3", "--peer-urls", &third]), 1);
    assert!(text.contains("not enough started"), "{text}");
    cluster.changes(&["member", "update", "n2", "--peer-urls", &third]);
    cluster.changes(&["member", "remove", "n2"]);
    cluster.changes(&["member", "add", "n3", "--learner", "--peer-urls", &third]);
    cluster.wait_for_kinds(&[("n1", "voter"), ("n3", "learner")]);
    cluster.changes(&["member", "remove", "n3"]);
    cluster.wait_for_kinds(&[("n1", "voter")]);
}

/// The only voter leads while it still loads the snapshot that says why the learner was added.
#[test]
#[ignore = "long: .ci/run runs it"]
fn a_restart_of_the_leader_promotes_no_learner() {
    let mut cluster = Cluster::of(5);
    let options = ["--snapshot-count=100", "--max-learners=2", "--strict-reconfig-check=false"];
    cluster.start("n1", "new", &cluster.initial_cluster(1), &options);
    cluster.expect_ready("n1");
    cluster.changes(&["member", "add", "n2", "--learner", "--peer-urls", &cluster.peer_url("n2")]);
    cluster.start("n2", "existing", &cluster.initial_cluster(2), &[]);
    cluster.expect_ready("n2");
    // With a snapshot of 32 MiB, the election ends before the snapshot is loaded.
    cluster.exec(&[
        "bench",
        "put",
        "--seconds=2",
        "--keep-keys",
        "--load",
        "--keyspace=2000",
        "--value-size=16384",
        "--timeout=1m",
        "--endpoints",
        &cluster.endpoint("n1"),
    ]);
    let [leader, learner] = ["n1", "n2"].map(|it| Client { endpoints: cluster.endpoint(it) });
    for added in ["n3", "n4", "n5"] {
        cluster.kill("n1");
        cluster.restart("n1", &options);
        cluster.expect_ready("n1");
        // A learner is promoted only when it has caught up in this term.
        leader.exec(&["put", "next", added]);
        eventually("the learner has caught up", || {
            let value = learner.run(&["get", "next", "--serializable", "--value-only"]).stdout;
            value.starts_with(added.as_bytes()).then_some(())
        });
        // The promotion of a later member shows that the leader has decided which learners to promote.
        let url = cluster.peer_url(added);
        leader.changes(&["member", "add", added, "--peer-urls", &url]);
        let all = format!("{},{added}={url}", cluster.initial_cluster(2));
        cluster.start(added, "existing", &all, &[]);
        let kind = |name: &str| {
            let listed = cluster.listed("n1");
            let member = listed.as_array().unwrap().iter().find(|member| member["name"] == name);
            member.map_or(Value::Null, |member| member["kind"].clone())
        };
        eventually("the added member votes", || (kind(added) == "voter").then_some(()));
        assert_eq!(kind("n2"), "learner");
        // n1 must be the only voter again.
        eventually("the added member is removed", || {
            leader.run(&["member", "remove", added]);
            kind(added).is_null().then_some(())
        });
        cluster.kill(added);
    }
}
