//! Two histories never mix, with real etcd. The package `takeover` explores these forks in a model.

use crate::common::cluster::Cluster;
use crate::common::migration::Migration;
use crate::common::{DRIFTLESS, command, driftless, eventually, failed, has_etcd, succeeded};
use driftless_harness::reserve_port;
use std::fs;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

/// Each transfer begins a term.
fn raise_term(migration: &Migration, names: [&str; 2]) {
    let (_, members) = migration.members(names[0]);
    let endpoints = names.map(|name| migration.cluster.endpoint(name)).join(",");
    for name in names.repeat(4) {
        let id = members.iter().find(|it| it["name"] == name).unwrap()["ID"].as_u64().unwrap();
        let arguments = ["--endpoints", &endpoints, "move-leader", &format!("{id:x}")];
        command("etcdctl").args(arguments).output().unwrap();
    }
    migration.etcdctl(names[0], &["put", "abandoned", "v"]);
}

#[track_caller]
fn expect_acknowledged(migration: &Migration, name: &str) {
    let keys = migration.revisions(name);
    assert!(keys.contains_key("acknowledged") && !keys.contains_key("abandoned"), "{keys:?}");
}

#[test]
fn a_member_that_etcd_has_removed_stays_out_after_a_migration_and_after_a_rollback() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(3, false);
    migration.cluster.kill("n1");
    raise_term(&migration, ["n2", "n3"]);
    migration.cluster.members.kill_all();
    migration.start("etcd", "n1", &["--force-new-cluster"]);
    migration.etcdctl("n1", &["put", "acknowledged", "v"]);
    migration.migrate("n1", &[]);
    expect_acknowledged(&migration, "n1");
    migration.start("driftless", "n2", &[]);
    migration.cluster.process("n2").expect("this member was removed from the cluster");
    migration.cluster.kill("n2");

    migration.hand_back("n1");
    migration.start("etcd", "n1", &[]);
    expect_acknowledged(&migration, "n1");
    migration.start("etcd", "n2", &[]);
    migration.cluster.process("n2").expect("permanently removed");
    expect_acknowledged(&migration, "n1");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_member_whose_copy_was_put_back_neither_elects_nor_joins_a_leftover_one() {
    for has_migrated in [false, true] {
        if !has_etcd() {
            return;
        }
        let mut migration = Migration::of_etcd(3, false);
        migration.etcdctl("n1", &["put", "common", "v"]);
        migration.cluster.members.kill_all();
        let folders = ["n1", "n2"].map(|name| migration.cluster.data_dir(name));
        for folder in &folders {
            succeeded(
                &command("cp")
                    .arg("-a")
                    .arg(folder)
                    .arg(folder.with_extension("copy"))
                    .output()
                    .unwrap(),
            );
        }
        for name in NAMES {
            migration.start(if has_migrated { "driftless" } else { "etcd" }, name, &[]);
        }
        raise_term(&migration, ["n3", "n2"]);
        migration.cluster.members.kill_all();
        for folder in &folders {
            fs::remove_dir_all(folder)
                .and_then(|()| fs::rename(folder.with_extension("copy"), folder))
                .unwrap();
        }
        for name in ["n1", "n2"] {
            migration.start("etcd", name, &[]);
        }
        migration.etcdctl("n1", &["put", "acknowledged", "v"]);
        migration.stop("n1");
        for name in ["n3", "n1"] {
            migration.start("driftless", name, &[]);
        }
        if has_migrated {
            migration.cluster.process("n1").expect("stop n3, run `driftless hand-back` there");
            migration.hand_back("n3");
            migration.start("driftless", "n3", &[]);
        }
        migration.cluster.process("n1").expect("n3 runs Driftless with another history");
        migration.migrate("n2", &[]);
        expect_acknowledged(&migration, "n1");
    }
}

#[test]
fn etcd_keeps_out_a_member_that_has_missed_a_restore_with_a_label() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::new(3, false);
    for name in NAMES {
        migration.start("driftless", name, &[]);
    }
    let (old_id, _) = migration.members("n1");
    let file = migration.cluster.home().join("before.db").display().to_string();
    succeeded(&driftless([
        "snapshot",
        "save",
        &file,
        "--endpoints",
        &migration.cluster.endpoint("n1"),
    ]));
    raise_term(&migration, ["n3", "n2"]);
    migration.cluster.members.kill_all();
    for name in ["n1", "n2"] {
        let mut restore = command(DRIFTLESS);
        restore.args(["snapshot", "restore", &file, "--replace=a", "--name", name]);
        restore.args([
            "--initial-cluster-token=members",
            "--initial-cluster",
            &migration.cluster.initial_cluster(3),
        ]);
        succeeded(
            &restore.arg("--data-dir").arg(migration.cluster.data_dir(name)).output().unwrap(),
        );
        migration.start("driftless", name, &[]);
    }
    migration.etcdctl("n1", &["put", "acknowledged", "v"]);
    assert_ne!(migration.members("n1").0, old_id);
    migration.cluster.members.kill_all();
    for name in ["n3", "n1", "n2"] {
        let text = succeeded(&driftless([
            "hand-back",
            migration.cluster.data_dir(name).to_str().unwrap(),
        ]));
        assert!(!text.contains("Warning"), "{text}");
        migration.start("etcd", name, &[]);
    }
    expect_acknowledged(&migration, "n1");
}

#[test]
fn a_hand_back_warns_of_a_restore_that_has_kept_the_cluster_id() {
    let mut cluster = Cluster::of_one();
    let (file, root) = (cluster.home().join("a.db"), cluster.data_dir("n1"));
    cluster.exec(&["snapshot", "save", file.to_str().unwrap()]);
    cluster.stop("n1");
    // The folders that release 0.1.4 leaves: a restore without a label has its IDs.
    let kept = cluster.home().join("replacement.monday.1.done");
    fs::create_dir(&kept).and_then(|()| fs::rename(&root, kept.join("old"))).unwrap();
    let mut restore = command(DRIFTLESS);
    restore
        .args(["snapshot", "restore", "--json", "--name=n1", "--initial-cluster-token=members"])
        .arg(file);
    restore.args(["--initial-cluster", &cluster.initial_cluster(1)]).arg("--data-dir").arg(&root);
    let restored: serde_json::Value =
        serde_json::from_str(&succeeded(&restore.output().unwrap())).unwrap();
    let source =
        format!("a file, as n1 of cluster {}, with", restored["cluster_id"].as_str().unwrap());
    fs::write(kept.join("source"), source).unwrap();
    fs::rename(&kept, root.join(kept.file_name().unwrap())).unwrap();
    let text = succeeded(&driftless(["hand-back", root.to_str().unwrap()]));
    assert!(text.contains("the restore monday has kept the cluster ID"), "{text}");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_member_that_waits_is_not_replaced_and_its_metrics_port_serves_no_keys() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::new(3, false);
    migration.use_tls();
    migration.bootstrap();
    let metrics = format!("https://127.0.0.1:{}", reserve_port());
    migration.migrate("n1", &[&format!("--listen-metrics-urls={metrics}")]);
    migration.etcdctl("n1", &["put", "secret", "v"]);
    let (options, endpoint) = (migration.client_options("n2"), format!("--endpoints={metrics}"));
    let mut get = command("etcdctl");
    get.args(&options[1..]).args([
        &endpoint,
        "--command-timeout=1s",
        "--dial-timeout=1s",
        "get",
        "secret",
    ]);
    assert!(!get.output().unwrap().status.success());

    let (_, members) = migration.members("n2");
    let own = members.iter().find(|it| it["name"] == "n1").unwrap();
    let mut replace = command(DRIFTLESS);
    replace.args(["member", "replace", "n1", "--peer-urls", own["peerURLs"][0].as_str().unwrap()]);
    replace.arg(format!("--old-id={:x}", own["ID"].as_u64().unwrap())).args(options);
    assert!(failed(&replace.output().unwrap(), 1).contains("is running"));
}

#[test]
fn the_log_of_a_running_etcd_is_not_set_aside_with_the_data_of_another() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(2, true);
    migration.cluster.kill("n1");
    let mut set_aside = command(DRIFTLESS);
    set_aside.args(["data", "set-aside", "a", "--data-dir"]).arg(migration.cluster.data_dir("n1"));
    let refused = set_aside.args(migration.wal_option("n2")).output().unwrap();
    assert!(failed(&refused, 1).contains("a running program has its log in"));
}

#[test]
fn the_verdict_names_the_member_that_has_missed_a_rollback_in_any_order_of_the_endpoints() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::new(3, false);
    for name in NAMES {
        migration.start("driftless", name, &[]);
    }
    let has_name = |member: &serde_json::Value| member["clientURLs"].is_array();
    eventually("all are published", || {
        migration.members("n1").1.iter().all(has_name).then_some(())
    });
    // A member stores its commit index with the next entry.
    for name in NAMES.repeat(2) {
        migration.etcdctl(name, &["put", "key", "v"]);
    }
    for name in ["n1", "n2"] {
        migration.hand_back(name);
        migration.start("etcd", name, &[]);
    }
    migration.etcdctl("n1", &["put", "key", "v"]);
    for name in ["n1", "n2"] {
        migration.migrate(name, &[]);
    }
    for name in ["n1", "n2"] {
        migration.etcdctl(name, &["put", "key", "v"]);
    }
    let verdict = |names: [&str; 3]| {
        let endpoints = names.map(|name| migration.cluster.endpoint(name)).join(",");
        String::from_utf8(driftless(["status", "--endpoints", &endpoints]).stdout).unwrap()
    };
    eventually("the members have met", || {
        verdict(NAMES).contains("at the address of n3").then_some(())
    });
    for _ in 0..10 {
        let text = verdict(["n3", "n2", "n1"]);
        assert!(!text.contains("at the address of n1"), "{text}");
    }
}
