//! Members return after an operator has changed their addresses or their data directories.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, command, eventually, has_etcd, succeeded};
use std::fs;
use std::path::Path;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

fn restore(cluster: &Cluster, file: &Path, (name, members): (&str, &str), directory: &Path) {
    let mut restore = command(DRIFTLESS);
    restore.args(["snapshot", "restore", "--name", name, "--initial-cluster", members]).arg(file);
    restore.args(["--initial-advertise-peer-urls", &cluster.peer_url(name)]);
    restore.args(["--initial-cluster-token", "members", "--data-dir"]).arg(directory);
    succeeded(&restore.output().expect("program is built"));
}

#[test]
fn all_members_return_under_new_peer_urls() {
    let (mut cluster, elsewhere) = (Cluster::of_three(), Cluster::of(3));
    cluster.exec(&["put", "k", "kept"]);
    for name in NAMES {
        cluster.kill(name);
        cluster.set_peer_port(name, elsewhere.member(name).peer_port());
    }
    let all = cluster.initial_cluster(3);
    for name in NAMES {
        cluster.start(name, "new", &all, &[]);
    }
    for name in NAMES {
        cluster.expect_ready(name);
    }
    assert_eq!(cluster.exec(&["get", "k", "--value-only"]), "kept\n");
    eventually("the list has the new URLs", || {
        let listed = cluster.listed("n1");
        let is_new = |member: &serde_json::Value| {
            member["peer_urls"]
                == serde_json::json!([cluster.peer_url(member["name"].as_str().unwrap())])
        };
        listed.as_array()?.iter().all(is_new).then_some(())
    });
}

#[test]
fn only_the_wrongly_restored_member_is_advised_to_discard_its_data() {
    let mut cluster = Cluster::of_three();
    let (file, all) = (cluster.home().join("backup.db"), cluster.initial_cluster(3));
    cluster.exec(&["snapshot", "save", file.to_str().unwrap()]);
    cluster.stop("n3");
    fs::remove_dir_all(cluster.data_dir("n3").join("member")).unwrap();
    restore(&cluster, &file, ("n3", &all), &cluster.data_dir("n3"));
    cluster.start("n3", "new", &all, &[]);
    cluster.process("n3").expect("run `driftless data set-aside` here");
    for name in ["n1", "n2"] {
        let process = cluster.process(name);
        process.expect("members of two clusters");
        process.kill();
        process.ended();
        let log = process.output.join("\n");
        assert!(!log.contains("empty") && !log.contains("set-aside"), "{log}");
    }
}

#[test]
fn the_folder_member_is_wiped_and_replaced_as_with_etcd() {
    let mut cluster = Cluster::of(1);
    let (file, alone) = (cluster.home().join("backup.db"), cluster.initial_cluster(1));
    let member = cluster.data_dir("n1").join("member");
    let value = |cluster: &mut Cluster| {
        cluster.start("n1", "new", &alone, &[]);
        cluster.expect_ready("n1");
        String::from_utf8(cluster.run(&["get", "k", "--value-only"]).stdout).unwrap()
    };
    value(&mut cluster);
    cluster.exec(&["put", "k", "saved"]);
    cluster.exec(&["snapshot", "save", file.to_str().unwrap()]);
    cluster.stop("n1");

    if has_etcd() {
        let mut etcd = command("etcd");
        let (client, peer) = (format!("http://{}", cluster.endpoint("n1")), cluster.peer_url("n1"));
        etcd.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        etcd.args(["--listen-peer-urls", &peer, "--data-dir"]).arg(cluster.data_dir("n1"));
        let mut etcd = crate::common::Process::spawn(etcd);
        assert!(!etcd.ended().success());
        assert!(etcd.output.join("\n").contains("member/snap"), "{:?}", etcd.output);
    }
    assert_eq!(value(&mut cluster), "saved\n");
    cluster.stop("n1");

    fs::remove_dir_all(&member).unwrap();
    assert_eq!(value(&mut cluster), "");
    cluster.stop("n1");

    fs::remove_dir_all(&member).unwrap();
    restore(&cluster, &file, ("n1", &alone), &cluster.data_dir("aside"));
    fs::rename(cluster.data_dir("aside").join("member"), &member).unwrap();
    assert_eq!(value(&mut cluster), "saved\n");
}
