//! Replacing a real etcd: what is refused while etcd can still start, and what a member says that waits.

use crate::common::exchange::{Exchange, files_in};
use crate::common::{
    Client, DRIFTLESS, LoggedProcess, command, driftless, eventually, failed, has_etcd,
    report_skipped, succeeded,
};
use std::fs;
use std::process::Output;

fn run(exchange: &Exchange, name: &str, subcommand: &str, more: &[&str]) -> Output {
    command(DRIFTLESS).arg(subcommand).args(exchange.options(name)).args(more).output().unwrap()
}

/// The text of a preflight with this verdict.
#[track_caller]
fn preflight(exchange: &Exchange, name: &str, more: &[&str], is_go: bool) -> String {
    let output = run(exchange, name, "preflight", more);
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!([output.status.success(), text.starts_with("go")], [is_go; 2], "{text}");
    text
}

#[test]
fn the_preflight_names_obstacles_beside_the_running_etcd_and_changes_nothing() {
    if !has_etcd() {
        return;
    }
    let mut exchange = Exchange::of_etcd(3, true);
    exchange.etcdctl("n1", &["put", "key", "v"]);
    let text = preflight(&exchange, "n1", &["--backend-batch-limit=5"], true);
    assert!(text.contains("backend-batch-limit") && text.contains("pause for about 1 s"), "{text}");
    assert!(preflight(&exchange, "n1", &["--no-such-option"], false).contains("no-such-option"));
    assert!(
        preflight(&exchange, "n1", &["--data-dir=/nowhere"], false).contains("no data of etcd")
    );
    exchange.cluster.kill("n3");
    assert!(preflight(&exchange, "n1", &[], false).contains("does not answer"));
    let files = files_in(&exchange.cluster.data_dir("n3"));
    preflight(&exchange, "n3", &[], true);
    assert_eq!(files_in(&exchange.cluster.data_dir("n3")), files);
}

#[test]
fn the_files_of_etcd_3_4_are_refused_by_name() {
    const OLD_ETCD: &str = "/usr/bin/etcd";
    let version = command(OLD_ETCD).arg("--version").output().map(|output| output.stdout);
    if !version.is_ok_and(|text| text.starts_with(b"etcd Version: 3.4.")) {
        return report_skipped("the refusal of etcd 3.4 needs that version, as Debian 12 has it");
    }
    let exchange = Exchange::new(1, false);
    let mut etcd = command(OLD_ETCD);
    etcd.args(exchange.options("n1"));
    let mut etcd = LoggedProcess::spawn(etcd);
    etcd.expect("ready to serve client requests");
    exchange.etcdctl("n1", &["put", "key", "v"]);
    eventually("the database has the member", || {
        let text = preflight(&exchange, "n1", &[], false);
        text.contains("etcd 3.4 or older").then_some(())
    });
    etcd.kill();
    let files = files_in(&exchange.cluster.data_dir("n1"));
    assert!(failed(&run(&exchange, "n1", "serve", &[]), 2).contains("etcd 3.4 or older"));
    assert_eq!(files_in(&exchange.cluster.data_dir("n1")), files);
    // The operator of an import compares the members by this term.
    let [from, to] = ["n1", "n2"].map(|name| exchange.cluster.data_dir(name).display().to_string());
    let imported = succeeded(&driftless(["import", &from, "--name=n1", "--data-dir", &to]));
    assert!(imported.contains("of term 2"), "{imported}");
}

#[test]
fn an_invalid_peer_url_and_a_newer_version_are_refused_while_etcd_can_start() {
    if !has_etcd() {
        return;
    }
    let mut exchange = Exchange::of_etcd(1, false);
    exchange.etcdctl("n1", &["put", "key", "v"]);
    exchange.stop("n1");
    let database = exchange.cluster.data_dir("n1").join("member/snap/db");
    let original = fs::read(&database).unwrap();
    for (from, to, cause) in [
        ("[\"http://", "[\"1111111", "invalid peer URL"),
        ("3.7.0", "3.9.0", "etcd 3.9.0 has written it"),
    ] {
        let mut changed = original.clone();
        for at in 0..changed.len() {
            if original[at..].starts_with(from.as_bytes()) {
                changed[at..][..to.len()].copy_from_slice(to.as_bytes());
            }
        }
        fs::write(&database, changed).unwrap();
        assert!(preflight(&exchange, "n1", &[], false).contains(cause));
        let files = files_in(&exchange.cluster.data_dir("n1"));
        assert!(failed(&run(&exchange, "n1", "serve", &[]), 2).contains(cause));
        assert_eq!(files_in(&exchange.cluster.data_dir("n1")), files);
    }
}

/// n1 has voted for the log of n2, which then fails.
#[test]
fn the_log_and_status_name_the_only_member_that_can_end_the_takeover() {
    if !has_etcd() {
        return;
    }
    let mut exchange = Exchange::of_etcd(3, false);
    exchange.cluster.kill("n1");
    exchange.etcdctl("n2", &["put", "key", "v"]);
    exchange.cluster.kill("n3");
    exchange.cluster.kill("n2");
    // A folder in the wrong place ends the founder: before its vote, and then after it.
    let member = exchange.cluster.data_dir("n2").join("member");
    exchange.start("driftless", "n1", &[]);
    let client = Client { endpoints: exchange.cluster.endpoint("n1") };
    for (obstacle, progress, line) in [
        ("takeover/vote.new/x", "member/takeover/vote", "waiting for the log of n2"),
        ("driftless/x/x", "member/origin", "which n2 has created"),
    ] {
        fs::create_dir_all(member.join(obstacle)).unwrap();
        eventually("n1 has heard from n2", || {
            assert!(!run(&exchange, "n2", "serve", &[]).status.success());
            exchange.cluster.data_dir("n1").join(progress).exists().then_some(())
        });
        fs::remove_dir_all(member.join(obstacle).parent().unwrap()).unwrap();
        let text = eventually("status names n2", || {
            let output = client.run(&["status", "--timeout=2"]);
            Some(String::from_utf8(output.stdout).unwrap())
                .filter(|it| it.contains("needs its log"))
        });
        assert!(text.contains("n2 does not serve, and the takeover"), "{text}");
        // The reminder of a running member would take 30 s.
        exchange.exchange("n1", &[]);
        exchange.cluster.process("n1").expect(line);
    }
    exchange.start("driftless", "n2", &[]);
    assert!(exchange.revisions("n1").contains_key("key"));
}

#[test]
fn members_without_data_found_no_cluster_and_a_member_with_data_joins_none_of_theirs() {
    if !has_etcd() {
        return;
    }
    let mut exchange = Exchange::of_etcd(3, false);
    exchange.etcdctl("n3", &["put", "key", "v"]);
    for name in ["n1", "n2"] {
        exchange.cluster.kill(name);
        fs::remove_dir_all(exchange.cluster.data_dir(name)).unwrap();
    }
    for _ in ["beside etcd", "beside a member that waits"] {
        assert!(failed(&run(&exchange, "n1", "serve", &[]), 2).contains("the cluster exists"));
        exchange.exchange("n3", &[]);
        exchange.cluster.process("n3").expect("has the data of etcd");
    }
    // No member answers that the cluster exists.
    exchange.cluster.kill("n3");
    for name in ["n1", "n2"] {
        exchange.start("driftless", name, &[]);
    }
    exchange.etcdctl("n1", &["put", "other", "v"]);
    exchange.start("driftless", "n3", &[]);
    exchange.cluster.process("n3").expect("not known to continue the log of this member");
    assert!(exchange.cluster.data_dir("n3").join("member/snap").is_dir());
}
