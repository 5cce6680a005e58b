//! The client commands, against a cluster of `driftless up`.

use crate::common::cluster::Cluster;
use crate::common::{
    Client, DRIFTLESS, Process, Up, command, driftless, eventually, failed, metric, signal,
    succeeded,
};
use driftless_harness::with_stretched_times;
use driftless_tls::self_signed;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::Write as _;
use std::process::Stdio;

#[test]
fn output_is_readable_by_people_and_programs() {
    let home = tempfile::tempdir().unwrap();
    let up = Up::start(home.path());
    let client = Client { endpoints: up.all_endpoints() };
    reads_and_writes(&client);
    bytes_of_any_kind(&client);
    reads_old_revisions(&client);
    shows_members(&client);
    leases(&client);
    load(&client, &up);
    up.stop();
}

fn reads_and_writes(client: &Client) {
    assert_eq!(client.json(&["put", "a/1", "one"]), json!({ "revision": 2 }));
    assert_eq!(client.exec(&["put", "a/2", "two"]), "stored at revision 3\n");
    let answer = client.json(&["put", "a/1", "uno", "--prev-kv"]);
    assert_eq!(answer["prev_kv"]["value"], "one");
    let table = "KEY  VALUE  CREATE REVISION  MOD REVISION  VERSION\n\
                 a/1  uno    2                4             2\n";
    assert_eq!(client.exec(&["get", "a/1"]), table);
    let expected = json!({
        "revision": 4, "count": 2, "more": true,
        "kvs": [{
            "key": "a/1", "value": "uno", "create_revision": 2, "mod_revision": 4, "version": 2
        }],
    });
    assert_eq!(client.json(&["get", "--prefix", "a/", "--limit", "1"]), expected);
    assert_eq!(client.exec(&["get", "--prefix", "a/", "--keys-only"]), "a/1\na/2\n");
    assert_eq!(client.exec(&["get", "--prefix", "a/", "--count"]), "2\n");
    assert_eq!(client.exec(&["get", "--prefix", "z", "--count"]), "0\n");
    assert_eq!(client.exec(&["get", "--prefix", "z"]), "no keys\n");
    let text = failed(&client.run(&["get", "z"]), 4);
    assert!(text.contains("key \"z\" does not exist"), "{text}");

    assert_eq!(client.exec(&["del", "z"]), "0 deleted at revision 4\n");
    let deleted = client.json(&["del", "--prefix", "a/", "--prev-kv"]);
    assert_eq!(deleted["deleted"], 2);
    assert_eq!(deleted["prev_kvs"][1]["value"], "two");
    assert_eq!(client.exec(&["get", "--prefix", "", "--count"]), "0\n");
}

fn bytes_of_any_kind(client: &Client) {
    let bytes: Vec<u8> = (0..=255).collect();
    let mut put = command(DRIFTLESS)
        .args(["put", "bytes", "-", "--endpoints", &client.endpoints])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("program is built");
    put.stdin.take().expect("stream is piped").write_all(&bytes).expect("program reads stdin");
    succeeded(&put.wait_with_output().expect("program exits"));
    let output = client.run(&["get", "bytes", "--value-only"]);
    assert_eq!(output.stdout, [&bytes[..], b"\n"].concat());
    let answer = client.json(&["get", "bytes"]);
    let base64 = answer["kvs"][0]["value_base64"].as_str().expect("base64 value");
    assert!(base64.starts_with("AAECAwQF"), "{base64}");
    assert!(client.exec(&["get", "bytes"]).contains("\\x00\\x01"));
}

fn reads_old_revisions(client: &Client) {
    let at = |answer: &Value| answer["revision"].as_i64().expect("a number").to_string();
    let first = at(&client.json(&["put", "past", "1"]));
    client.json(&["put", "past", "2"]);
    assert_eq!(client.exec(&["get", "past", "--rev", &first, "--value-only"]), "1\n");
    assert_eq!(
        client.exec(&["get", "past", "--serializable", "--limit", "9", "--value-only"]),
        "2\n"
    );
    let text = failed(&client.run(&["get", "past", "--rev", "100000"]), 1);
    assert!(text.contains("future revision"), "{text}");
}

fn shows_members(client: &Client) {
    let members = client.json(&["members"]);
    let members = members["members"].as_array().expect("a list");
    let mut names: Vec<&str> =
        members.iter().filter_map(|member| member["name"].as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["n1", "n2", "n3"]);
    let status = client.json(&["status"]);
    let roles = status["members"].as_array().expect("a list").iter();
    let mut roles: Vec<&str> = roles.filter_map(|member| member["role"].as_str()).collect();
    roles.sort_unstable();
    assert_eq!(roles, ["follower", "follower", "leader"]);
    eventually("the members agree on the newest versions", || {
        let status = client.json(&["status"]);
        let uses_newest = |member: &Value| {
            let Value::Object(versions) = &member["protocol"] else { return false };
            versions["agreed"] != 0 && versions["agreed"] == versions["supported"]
        };
        status["members"].as_array()?.iter().all(uses_newest).then_some(())
    });
    let status = client.exec(&["status"]);
    let part = |heading| status.split("\n\n").find(|it| it.starts_with(heading)).expect(&status);
    assert_eq!(part("NAME").lines().count(), 4);
    assert_eq!(part("  MEMBER").lines().count(), 4);
    assert!(part("CLIENT").contains("127.0.0.1"), "{status}");
    assert_eq!(client.exec(&["members"]).lines().count(), 4);
}

fn leases(client: &Client) {
    let granted = client.json(&["lease", "grant", "30"]);
    let id = granted["id"].as_str().expect("an ID");
    assert_eq!(granted["ttl"], 30);
    client.exec(&["put", "--lease", id, "leased", "v"]);
    let left = client.json(&["lease", "timetolive", id, "--keys"]);
    assert_eq!((&left["granted_ttl"], &left["keys"]), (&json!(30), &json!(["leased"])));
    let renewed = client.json(&["lease", "keep-alive", id, "--once"]);
    assert_eq!(renewed, json!({ "id": id, "ttl": 30 }));
    assert_eq!(client.exec(&["lease", "list"]), format!("{id}\n"));
    assert!(client.exec(&["lease", "revoke", id]).contains("keys are deleted"));
    assert_eq!(client.exec(&["lease", "list"]), "no leases\n");
    for arguments in [
        &["get", "leased"][..],
        &["lease", "timetolive", id],
        &["lease", "keep-alive", id],
        &["lease", "revoke", id],
        &["put", "--lease", id, "leased", "v"],
    ] {
        let text = failed(&client.run(arguments), 4);
        assert!(text.contains("does not exist"), "{text}");
    }
}

fn load(client: &Client, up: &Up) {
    if driftless_harness::skip_without_linux("`bench --pids` reads /proc") {
        return;
    }
    let pids: Vec<String> = up.pids.iter().map(i32::to_string).collect();
    let pids = pids.join(",");
    let arguments = ["bench", "mixed", "--load", "--keyspace", "100", "--clients", "8"];
    let short_run = ["--seconds", "0.5", "--warmup", "0.1", "--pids", &pids];
    let report = client.json(&[&arguments[..], &short_run].concat());
    assert!(report["operations"].as_u64().is_some_and(|count| count > 0), "{report}");
    assert_eq!((&report["errors"], &report["misses"]), (&json!(0), &json!(0)), "{report}");
    let us = |name: &str| report[name].as_u64().expect("a number");
    assert!(us("p50_us") <= us("p99_us") && us("p99_us") <= us("max_us"), "{report}");
    let cpu = report["server_cpu_us_per_operation_by_pid"].as_object().expect("a CPU time each");
    assert_eq!(cpu.len(), 3);
}

#[test]
fn a_watch_continues_after_its_member_fails() {
    let home = tempfile::tempdir().unwrap();
    let mut up = Up::start(home.path());
    let client = Client { endpoints: up.all_endpoints() };
    client.exec(&["put", "w/1", "a"]);
    let mut watch = command(DRIFTLESS);
    watch.args(["watch", "--prefix", "w/", "--rev", "1", "--prev-kv"]);
    watch.args(["--endpoints", &client.endpoints]);
    let mut watch = Process::spawn(watch);
    assert_eq!(watch.expect(""), "PUT     2  w/1  a");
    client.exec(&["put", "w/1", "b"]);
    assert_eq!(watch.expect(""), "PUT     3  w/1  b  (was a)");

    // The watch is connected to the first member.
    signal(up.pids[0], Signal::KILL);
    up.process.expect("died: killed by SIGKILL");
    crate::common::eventually("the others serve", || {
        client.run(&["get", "w/1"]).status.success().then_some(())
    });
    client.exec(&["put", "w/2", "c"]);
    client.exec(&["put", "elsewhere", "x"]);
    client.exec(&["del", "w/1"]);
    let after = [watch.expect("w/"), watch.expect("w/")];
    assert!(after[0].starts_with("PUT") && after[0].ends_with("w/2  c"), "{after:?}");
    assert!(after[1].starts_with("DELETE") && after[1].ends_with("w/1  (was b)"), "{after:?}");
    up.stop();
}

#[test]
fn a_member_without_a_quorum_serves_serializable_reads_only() {
    with_stretched_times(|stretch| {
        let home = tempfile::tempdir().unwrap();
        let up = Up::start(home.path());
        let client = Client { endpoints: up.all_endpoints() };
        let alone = up.endpoints[0].as_str();
        // Otherwise the client uses another member if this one does not know the leader yet.
        client.exec(&["put", "a", "1", "--endpoints", alone]);
        // A paused member is neither reported nor restarted.
        for pid in &up.pids[1..] {
            signal(*pid, Signal::STOP);
        }
        let timeout = format!("{}ms", 500 * stretch);
        let flags = ["--endpoints", alone, "--timeout", &timeout];
        let with = |arguments: &[&str]| client.run(&[arguments, &flags].concat());
        assert_eq!(succeeded(&with(&["get", "a", "--serializable", "--value-only"])), "1\n");
        let text = failed(&with(&["get", "a"]), 3);
        assert!(text.contains(alone) && text.contains("majority"), "{text}");
        assert!(!text.contains("driftless up"), "{text}");
        let text = failed(&with(&["put", "a", "2"]), 3);
        assert!(text.contains("may or may not"), "{text}");
        let text = failed(&with(&["status"]), 1);
        assert!(
            text.contains("n2 does not answer") && text.contains("n3 does not answer"),
            "{text}"
        );

        for pid in &up.pids[1..] {
            signal(*pid, Signal::CONT);
        }
        crate::common::eventually("the cluster serves again", || {
            driftless(["get", "--endpoints", alone, "a"]).status.success().then_some(())
        });
        up.stop();
    });
}

/// It answers but has no leader: the client tries the next endpoint.
#[test]
fn an_isolated_member_returns_no_stale_data() {
    let (cluster, network, ids) = Cluster::on_a_network(&[]);
    network.cut(ids[0]);
    let first = cluster.endpoint("n1");
    crate::common::eventually("n1 knows no leader", || {
        (metric(&first, "etcd_server_has_leader") == Some(0)).then_some(())
    });
    let client = cluster.client();
    assert!(client.endpoints.starts_with(&first));
    crate::common::eventually("the others have a leader", || {
        (metric(&cluster.endpoint("n2"), "etcd_server_has_leader") == Some(1)).then_some(())
    });
    client.repeat(&["put", "a", "1"]);
    assert_eq!(client.repeat(&["get", "a", "--value-only"]), "1\n");
    let text = client.repeat(&["move-leader", "n3"]);
    assert!(text.starts_with("n3"), "{text}");
    // As the only endpoint it is used, and the client waits for its answer.
    let alone = ["--endpoints", &first, "--timeout", "0.5"];
    crate::common::eventually("the write is sent within its timeout", || {
        let text = failed(&client.run(&[&["put", "a", "2"], &alone[..]].concat()), 3);
        text.contains("may or may not").then_some(())
    });
    let count = ["get", "--prefix", "", "--count", "--serializable"];
    assert_eq!(client.exec(&[&count, &alone[..2]].concat()), "0\n");
}

#[test]
fn names_cannot_add_lines_or_control_the_terminal() {
    let name = "a\nforged\x1b[2J\u{9b}";
    let mut cluster = Cluster::of(1);
    name.clone_into(&mut cluster.members.member_mut(1).name);
    cluster.start(name, "new", &cluster.initial_cluster(1), &[]);
    cluster.expect_ready(name);
    let mut outputs = vec![cluster.process(name).output.join("\n")];
    for arguments in [
        &["user", "add", name, "--no-password"][..],
        &["role", "add", name],
        &["user", "grant-role", name, name],
        &["user", "get", name],
        &["user", "list"],
        &["role", "list"],
        &["role", "list", "--json"],
        &["members"],
        &["status"],
        &["move-leader", name],
    ] {
        outputs.push(cluster.exec(arguments));
    }
    for output in outputs {
        assert!(output.contains(r"a\nforged\u001b[2J\u009b"), "{output:?}");
        assert!(!output.contains(['\x1b', '\u{9b}']) && !output.contains("\nforged"), "{output:?}");
    }
    assert_eq!(cluster.json(&["role", "list"])["roles"][0], name);
}

#[test]
fn a_running_command_uses_its_replaced_certificate() {
    let mut cluster = Cluster::of(2);
    let [server, client] = ["server.pem", "client.pem"]
        .map(|name| cluster.home().join(name).to_str().unwrap().to_owned());
    let renew = |path: &str| {
        let created = self_signed(vec!["127.0.0.1".to_owned()], 1).unwrap();
        std::fs::write(path, created.certificate + &created.key).unwrap();
    };
    let url = format!("https://{}", cluster.endpoint("n2"));
    // The member trusts only the current certificate of the client.
    let start = |cluster: &mut Cluster| {
        let listen = format!("--listen-client-urls={url},http://{}", cluster.endpoint("n1"));
        let options =
            [&listen, "--cert-file", &server, "--key-file", &server, "--trusted-ca-file", &client];
        cluster.start("n1", "new", &cluster.initial_cluster(1), &options);
        cluster.expect_ready("n1");
    };
    renew(&server);
    renew(&client);
    start(&mut cluster);
    let mut watch = command(DRIFTLESS);
    watch.args(["watch", "k", "--rev=1", "--timeout=60", "--endpoints", &url]);
    watch.args(["--cacert", &server, "--cert", &client]);
    let mut watch = Process::spawn(watch);
    cluster.exec(&["put", "k", "before"]);
    watch.expect("before");

    renew(&client);
    cluster.stop("n1");
    start(&mut cluster);
    cluster.exec(&["put", "k", "after"]);
    watch.expect("after");
}

/// A client of gRPC refuses responses of more than 4 MiB by default.
#[test]
fn the_keys_of_a_lease_are_listed_whatever_their_size() {
    let cluster = Cluster::of_one();
    let lease = cluster.json(&["lease", "grant", "600"]);
    let id = lease["id"].as_str().unwrap();
    for number in 0..45 {
        cluster.exec(&["put", &format!("{number}{}", "k".repeat(100_000)), "v", "--lease", id]);
    }
    let shown = cluster.json(&["lease", "timetolive", id, "--keys"]);
    assert_eq!(shown["keys"].as_array().unwrap().len(), 45);
}
