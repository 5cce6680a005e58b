//! `etcdctl` against a cluster of `driftless up`.

use crate::common::{Process, Up, command, succeeded};
use std::process::{Command, Output};

/// Whether `etcdctl` is installed. If not, the tests are skipped with a message.
pub(crate) fn has_etcdctl() -> bool {
    let found = Command::new("etcdctl").arg("version").output().is_ok();
    if !found {
        driftless_harness::report_skipped(
            "there is no etcdctl on this machine (Debian: etcd-client)",
        );
    }
    found
}

struct Etcdctl {
    endpoints: String,
}

impl Etcdctl {
    fn command(&self, arguments: &[&str]) -> Command {
        let mut etcdctl = command("etcdctl");
        etcdctl.arg("--endpoints").arg(&self.endpoints).args(arguments);
        etcdctl
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("etcdctl is installed")
    }

    /// The output of a command that must succeed.
    #[track_caller]
    fn exec(&self, arguments: &[&str]) -> String {
        succeeded(&self.run(arguments))
    }

    /// Runs a command that changes the members.
    #[track_caller]
    fn changes(&self, arguments: &[&str]) -> String {
        succeeded(&crate::common::once_healthy(|| self.run(arguments)))
    }

    /// The revision of the last change of a key.
    fn mod_revision(&self, key: &str) -> i64 {
        let json = self.exec(&["get", key, "-w", "json"]);
        let (_, behind) = json.split_once("\"mod_revision\":").expect("key exists");
        let digits: String = behind.chars().take_while(char::is_ascii_digit).collect();
        digits.parse().expect("a revision is a number")
    }
}

#[test]
fn etcdctl_works() {
    if !has_etcdctl() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let up = Up::start(home.path());
    let etcdctl = Etcdctl { endpoints: up.all_endpoints() };
    puts_and_gets(&etcdctl);
    deletes(&etcdctl);
    transactions(&etcdctl);
    history_and_compaction(&etcdctl);
    watches(&etcdctl);
    leases(&etcdctl);
    inspects(&etcdctl, &up);
    changes_members(&etcdctl, &up);
    up.stop();
}

fn puts_and_gets(etcdctl: &Etcdctl) {
    for number in 1..=4 {
        let (key, value) = (format!("fruit/{number}"), format!("v{number}"));
        assert_eq!(etcdctl.exec(&["put", &key, &value]), "OK\n");
    }
    assert_eq!(etcdctl.exec(&["put", "fruit/1", "v1b", "--prev-kv"]), "OK\nfruit/1\nv1\n");
    assert_eq!(etcdctl.exec(&["get", "fruit/1"]), "fruit/1\nv1b\n");
    assert_eq!(etcdctl.exec(&["get", "fruit/9"]), "");
    let keys = |arguments: &[&str]| {
        let text = etcdctl.exec(&[&["get", "--keys-only"], arguments].concat());
        text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect::<Vec<_>>()
    };
    let all = ["fruit/1", "fruit/2", "fruit/3", "fruit/4"];
    assert_eq!(keys(&["--prefix", "fruit/"]), all);
    assert_eq!(keys(&["--prefix", "fruit/", "--limit", "2"]), all[..2]);
    assert_eq!(keys(&["fruit/2", "fruit/4"]), all[1..3], "range_end is exclusive");
    assert_eq!(keys(&["--from-key", "fruit/3"]), all[2..]);
    assert_eq!(
        keys(&["--prefix", "fruit/", "--order", "DESCEND"]),
        all.map(str::to_owned).into_iter().rev().collect::<Vec<_>>()
    );
    let by_change = ["--prefix", "fruit/", "--sort-by", "MODIFY", "--order", "ASCEND"];
    assert_eq!(keys(&by_change), ["fruit/2", "fruit/3", "fruit/4", "fruit/1"]);
    assert_eq!(keys(&["--prefix", "fruit/", "--consistency", "s"]), all, "serializable");
    assert_eq!(etcdctl.exec(&["get", "fruit/2", "--print-value-only"]), "v2\n");
}

fn deletes(etcdctl: &Etcdctl) {
    assert_eq!(etcdctl.exec(&["del", "fruit/2", "--prev-kv"]), "1\nfruit/2\nv2\n");
    assert_eq!(etcdctl.exec(&["del", "fruit/2"]), "0\n");
    assert_eq!(etcdctl.exec(&["del", "--prefix", "fruit/"]), "3\n");
    assert_eq!(etcdctl.exec(&["get", "--prefix", "fruit/"]), "");
}

fn transactions(etcdctl: &Etcdctl) {
    etcdctl.exec(&["put", "account", "10"]);
    let txn = |script: &str| {
        let mut child = etcdctl
            .command(&["txn"])
            .stdin(std::process::Stdio::piped())
            .stdout(std::process::Stdio::piped())
            .stderr(std::process::Stdio::piped())
            .spawn()
            .expect("etcdctl is installed");
        let mut stdin = child.stdin.take().expect("stream is piped");
        std::io::Write::write_all(&mut stdin, script.as_bytes()).expect("etcdctl reads stdin");
        drop(stdin);
        succeeded(&child.wait_with_output().expect("program exits"))
    };
    let script = "value(\"account\") = \"10\"\n\nput account 20\nget account\n\nget other\n\n";
    assert_eq!(txn(script), "SUCCESS\n\nOK\n\naccount\n20\n");
    assert_eq!(txn(script), "FAILURE\n\n", "the value is 20");
    let version = "version(\"new\") = \"0\"\nmod(\"account\") > \"0\"\n\nput new 1\n\n\n";
    assert_eq!(txn(version), "SUCCESS\n\nOK\n");
    assert_eq!(etcdctl.exec(&["get", "new", "--print-value-only"]), "1\n");
}

fn history_and_compaction(etcdctl: &Etcdctl) {
    etcdctl.exec(&["put", "old", "first"]);
    let first = etcdctl.mod_revision("old");
    etcdctl.exec(&["put", "old", "second"]);
    let second = etcdctl.mod_revision("old");
    let at = |revision: i64| etcdctl.run(&["get", "old", "--rev", &revision.to_string()]);
    assert_eq!(succeeded(&at(first)), "old\nfirst\n");
    let compacted = etcdctl.exec(&["compaction", &second.to_string()]);
    assert_eq!(compacted, format!("compacted revision {second}\n"));
    assert_eq!(succeeded(&at(second)), "old\nsecond\n");
    let refused = String::from_utf8_lossy(&at(first).stderr).into_owned();
    assert!(refused.contains("required revision has been compacted"), "{refused}");
    let refused = String::from_utf8_lossy(&at(second + 1_000).stderr).into_owned();
    assert!(refused.contains("required revision is a future revision"), "{refused}");
    let again = etcdctl.run(&["compaction", &second.to_string()]);
    assert!(!again.status.success());
}

fn watches(etcdctl: &Etcdctl) {
    etcdctl.exec(&["put", "watched/1", "a"]);
    let from = etcdctl.mod_revision("watched/1").to_string();
    let arguments = ["watch", "--prefix", "watched/", "--rev", &from, "--prev-kv"];
    let mut watcher = Process::spawn(etcdctl.command(&arguments));
    let mut lines = |expected: &[&str]| {
        for expected in expected {
            assert_eq!(watcher.expect(""), *expected);
        }
    };
    lines(&["PUT", "watched/1", "a"]);
    etcdctl.exec(&["put", "watched/1", "b"]);
    lines(&["PUT", "watched/1", "a", "watched/1", "b"]);
    etcdctl.exec(&["put", "unwatched", "x"]);
    etcdctl.exec(&["del", "watched/1"]);
    lines(&["DELETE", "watched/1", "b", "watched/1", ""]);
}

fn leases(etcdctl: &Etcdctl) {
    let granted = crate::common::eventually("members agree to use leases", || {
        let output = etcdctl.run(&["lease", "grant", "60"]);
        output.status.success().then(|| succeeded(&output))
    });
    let id = granted.split(' ').nth(1).expect("an ID").to_owned();
    assert_eq!(granted, format!("lease {id} granted with TTL(60s)\n"));
    etcdctl.exec(&["put", "leased", "v", "--lease", &id]);
    let left = etcdctl.exec(&["lease", "timetolive", &id, "--keys"]);
    assert!(left.ends_with("attached keys([leased])\n"), "{left}");
    let renewed = etcdctl.exec(&["lease", "keep-alive", "--once", &id]);
    assert_eq!(renewed, format!("lease {id} keepalived with TTL(60)\n"));
    assert_eq!(etcdctl.exec(&["lease", "list"]), format!("found 1 leases\n{id}\n"));
    assert_eq!(etcdctl.exec(&["lease", "revoke", &id]), format!("lease {id} revoked\n"));
    assert_eq!(etcdctl.exec(&["get", "leased"]), "");
}

/// A line of `endpoint status`. Its columns depend on the version, but IS LEADER is the first Boolean one.
fn is_leader(line: &str) -> bool {
    line.split(", ").find_map(|field| field.parse().ok()).expect("a Boolean column")
}

fn inspects(etcdctl: &Etcdctl, up: &Up) {
    let status = etcdctl.exec(&["endpoint", "status"]);
    assert_eq!(status.lines().count(), 3, "{status}");
    let fields: Vec<Vec<&str>> = status.lines().map(|line| line.split(", ").collect()).collect();
    let leaders = status.lines().filter(|line| is_leader(line)).count();
    assert_eq!(leaders, 1, "{status}");
    for fields in &fields {
        assert!(up.endpoints.iter().any(|endpoint| endpoint == fields[0]), "{status}");
        assert!(fields[2].starts_with("3."), "{status}");
    }

    let health = etcdctl.run(&["endpoint", "health"]);
    assert!(health.status.success());
    let text = [health.stdout, health.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    assert_eq!(text.matches("is healthy").count(), 3, "{text}");

    let members = etcdctl.exec(&["member", "list"]);
    assert_eq!(members.lines().count(), 3, "{members}");
    for (number, endpoint) in (1..).zip(&up.endpoints) {
        let member = members.lines().find(|line| line.contains(&format!(", n{number}, ")));
        let member = member.unwrap_or_else(|| panic!("n{number} is a member: {members}"));
        assert!(member.contains("started") && member.contains(endpoint), "{members}");
    }
}

fn changes_members(etcdctl: &Etcdctl, up: &Up) {
    let members = etcdctl.exec(&["member", "list"]);
    let id_of = |members: &str, words: &str| {
        let line = members.lines().find(|line| line.contains(words)).expect("member is listed");
        line.split(", ").next().expect("ID in the first field").to_owned()
    };
    // This cluster has no member with such a name.
    let url = "http://localhost:1";
    let added = etcdctl.changes(&["member", "add", "n4", "--learner", "--peer-urls", url]);
    assert!(added.contains("ETCD_INITIAL_CLUSTER_STATE=\"existing\""), "{added}");
    assert!(added.contains(&format!("n4={url}")), "{added}");
    let listed = etcdctl.exec(&["member", "list"]);
    let line = listed.lines().find(|line| line.contains(url)).expect("member is listed");
    // ID, STATUS, NAME, PEER ADDRS, CLIENT ADDRS, IS LEARNER
    assert!(line.contains("unstarted") && line.ends_with("true"), "{line}");
    let id = id_of(&listed, url);
    let refused = |arguments: &[&str], why: &str| {
        let output = crate::common::once_healthy(|| etcdctl.run(arguments));
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && text.contains(why), "{arguments:?}: {text}");
    };
    refused(&["member", "promote", &id], "which is in sync with leader");
    refused(&["member", "add", "n5", "--peer-urls", url], "Peer URLs already exists");
    let other = "http://localhost:2";
    refused(
        &["member", "add", "n5", "--learner", "--peer-urls", other],
        "too many learner members in cluster",
    );
    let updated = etcdctl.exec(&["member", "update", &id, "--peer-urls", other]);
    assert!(updated.contains("updated"), "{updated}");
    assert!(etcdctl.exec(&["member", "list"]).contains(other));
    let removed = etcdctl.changes(&["member", "remove", &id]);
    assert!(removed.contains("removed"), "{removed}");
    refused(&["member", "remove", &id], "member not found");
    assert_eq!(etcdctl.exec(&["member", "list"]), members);

    let status = etcdctl.exec(&["endpoint", "status"]);
    let follower = status.lines().find(|line| !is_leader(line));
    let follower = follower.and_then(|line| line.split(", ").nth(1)).expect("there is a follower");
    let moved = etcdctl.exec(&["move-leader", follower]);
    assert!(moved.contains(&format!("to {follower}")), "{moved}");
    refused(&["move-leader", "1"], "bad leader transferee");

    // A voter is removed: its process ends and is not restarted.
    let removed_id = id_of(&members, &up.endpoints[2]);
    let removed = etcdctl.changes(&["member", "remove", &removed_id]);
    assert!(removed.contains("removed"), "{removed}");
    crate::common::eventually("two members are left", || {
        let two = Etcdctl { endpoints: up.endpoints[..2].join(",") };
        (two.exec(&["member", "list"]).lines().count() == 2).then_some(())
    });
    let pid = up.pids[2];
    crate::common::eventually("its process ends", || (!crate::common::is_alive(pid)).then_some(()));
}
