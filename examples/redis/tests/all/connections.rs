//! Limits, passwords, pipelines, expiry and scans, through sockets.

use crate::support::{Cluster, Reply, TIMEOUT, encoded, eventually};
use driftless::NodeId;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

#[test]
fn input_beyond_a_limit_is_refused_before_it_has_arrived() {
    let cluster = Cluster::start();
    let long_line = "x".repeat(70_000);
    for (input, expected) in [
        ("*100001\r\n", "the request has more than 100000 arguments"),
        ("*2\r\n$3\r\nGET\r\n$4194304\r\n", "the request has more than 4194304 bytes"),
        ("*1\r\n$9223372036854775807\r\n", "the request has more than 4194304 bytes"),
        ("*1\r\n*1\r\n", "expected '$', got '*'"),
        ("*1\r\n$-1\r\n", "invalid bulk length"),
        ("*1\r\n$1\r\nab\r\n", "invalid bulk length"),
        ("*11111111111111111111111111", "invalid multibulk length"),
        (&long_line, "the request has more than 65536 bytes"),
    ] {
        let mut client = cluster.client(1);
        client.write(format!("SET a 1\r\n{input}").as_bytes());
        let replies = [(); 3].map(|()| client.shown());
        assert_eq!(replies, ["+OK", &format!("-ERR Protocol error: {expected}"), "closed"]);
    }
}

#[test]
fn the_largest_request_passes_but_no_larger_transaction_string_or_reply() {
    let cluster = Cluster::start();
    let (mut client, value) =
        (cluster.client(cluster.leader() % 3 + 1), "x".repeat((4 << 20) - 40));
    assert_eq!(client.call(&["SET", "a", &value]), "+OK");
    assert!(client.call(&["APPEND", "a", &value]).contains("exceeds maximum allowed size"));
    assert!(client.ask(&format!("MGET{}", " a".repeat(10_000))).contains("its reply exceeds"));
    assert!(client.ask(&format!("KEYS {}", "*".repeat(300))).contains("more than 256 bytes"));
    assert_eq!(client.ask("MULTI"), "+OK");
    assert_eq!(client.call(&["SET", "b", &value]), "+QUEUED");
    assert!(client.call(&["SET", "c", "1234567890"]).contains("the transaction has more than"));
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    assert_eq!(client.ask("EXISTS a b c"), ":1");
}

#[test]
fn a_client_may_send_a_long_pipeline_before_it_reads() {
    let cluster = Cluster::start();
    let (mut client, value) = (cluster.client(2), "x".repeat(100_000));
    assert_eq!(client.call(&["SET", "large", &value]), "+OK");
    // Both directions exceed the buffers of the sockets, and the replies make batches pause.
    let mut requests: Vec<&[&str]> = Vec::new();
    let echo = ["ECHO", &value];
    for round in 0..600 {
        requests.extend([&["INCR", "count"][..], &["GET", "large"]]);
        requests.extend((round % 3 == 0 && round < 450).then_some(&echo[..]));
    }
    client.write(&encoded(&requests));
    let mut count = 0;
    for request in requests {
        count += u32::from(request[0] == "INCR");
        let expected = if request[0] == "INCR" { format!(":{count}") } else { format!("${value}") };
        assert!(client.shown() == expected, "after {count}");
    }
}

#[test]
fn reads_stay_out_of_the_log_and_a_large_write_enters_it_once() {
    let cluster = Cluster::start();
    let (mut client, value) = (cluster.client(1), "x".repeat(1_100_000));
    assert_eq!(client.call(&["SET", "a", &value]), "+OK");
    let entries = || cluster.members.handle(NodeId(1)).status().applied_index.0;
    let before = entries();
    // The member reads all of this while it cannot send the first replies.
    client.write(&encoded(&[["GET", "a"]; 40]));
    client.write(&encoded(&[["SET", "b", &value]]));
    assert!((0..40).all(|_| client.shown().len() > value.len()));
    assert_eq!(client.shown(), "+OK");
    let added = entries() - before;
    assert!(added < 30, "{added} entries: the requests have entered the log at each pause");
}

#[test]
fn nothing_runs_without_the_password() {
    let cluster = Cluster::start_with(Some("secret"), TIMEOUT);
    let mut client = cluster.client(1);
    for request in
        ["SET a 1", "PING", "MULTI", "EXEC", "INFO", "SENTINEL masters", "WATCH a", "HELLO 3"]
    {
        assert!(client.ask(request).starts_with("-NOAUTH"), "{request}");
    }
    for request in ["SUBSCRIBE c", "UNSUBSCRIBE", "PUBSUB NUMPAT", "BLPOP l 0", "SELECT 1"] {
        assert!(client.ask(request).starts_with("-NOAUTH"), "{request}");
    }
    for request in ["AUTH secre", "AUTH secrets", "AUTH other secret", "HELLO 3 AUTH default wrong"]
    {
        assert!(client.ask(request).starts_with("-WRONGPASS"), "{request}");
    }
    // The limits change with the request that has the password.
    client.write(&encoded(&[&["AUTH", "secret"][..], &["SETNX", "a", &"x".repeat(20_000)]]));
    assert_eq!([client.shown(), client.shown()], ["+OK", ":1"]);
    assert_eq!(client.ask("RESET"), "+RESET");
    assert!(client.ask("GET a").starts_with("-NOAUTH"));
    assert!(client.ask("*1\r\n$20000").contains("more than 16384 bytes"));
    assert!(cluster.client(2).ask("HELLO 3 AUTH default secret").starts_with("%[$server"));
}

#[test]
fn the_body_of_a_web_form_is_not_run() {
    let cluster = Cluster::start();
    assert_eq!(cluster.client(1).ask("POST / HTTP/1.1\r\nHost: a\r\n\r\nSET a 1"), "closed");
    assert_eq!(cluster.client(1).ask("EXISTS a"), ":0");
}

#[test]
fn a_key_expires_but_never_early() {
    let cluster = Cluster::start();
    let (mut writer, mut reader) = (cluster.client(1), cluster.client(2));
    for (lifetime_ms, then) in
        [(1, "PING"), (7, "INCR a"), (30, "SET a 2 KEEPTTL"), (30, "RENAME a b")]
    {
        let begun = Instant::now();
        writer.write(format!("SET a 1 PX {lifetime_ms}\r\n{then}\r\n").as_bytes());
        assert_eq!(writer.shown(), "+OK");
        assert!(!writer.shown().starts_with('-'));
        eventually("the key expires", || (reader.ask("DBSIZE") == ":0").then_some(()));
        assert!(begun.elapsed() >= Duration::from_millis(lifetime_ms));
    }
    // The timer of an earlier value does not delete a later one.
    for then in ["SET a 2", "PERSIST a", "PEXPIRE a 100000", "DEL a\r\nSET a 2"] {
        writer.write(
            format!("MULTI\r\nSET a 1 PX 5\r\n{then}\r\nSET later 1 PX 10\r\nEXEC\r\n").as_bytes(),
        );
        while !writer.reply().expect("an open connection").to_string().starts_with('*') {}
        eventually("the later key expires", || (reader.ask("EXISTS later") == ":0").then_some(()));
        assert_eq!(reader.ask("EXISTS a"), ":1", "{then}");
    }
}

#[test]
fn a_watched_key_that_expires_aborts_the_transaction() {
    let cluster = Cluster::start();
    let mut client = cluster.client(1);
    assert_eq!(client.ask("WATCH a"), "+OK");
    assert_eq!(cluster.client(2).ask("SET a 1 PX 1"), "+OK");
    eventually("the key expires", || (client.ask("EXISTS a") == ":0").then_some(()));
    assert_eq!(["MULTI", "SET b 1", "EXEC"].map(|it| client.ask(it)), ["+OK", "+QUEUED", "_*"]);
}

#[test]
fn a_scan_returns_each_lasting_key_once_through_any_members() {
    let cluster = Cluster::start();
    let mut clients = [1, 2, 3].map(|id| cluster.client(id));
    let lasting: BTreeSet<String> = (0..300).map(|number| format!("key{number}")).collect();
    let pairs: Vec<_> = lasting.iter().map(|key| format!("{key} 1")).collect();
    assert_eq!(clients[0].ask(&format!("MSET {}", pairs.join(" "))), "+OK");
    let (mut cursor, mut found, mut calls) = ("0".to_owned(), BTreeSet::new(), 0);
    while calls == 0 || cursor != "0" {
        calls += 1;
        let client = &mut clients[calls % 3];
        client.ask(&format!("SET other{calls} 1"));
        client.ask(&format!("DEL other{}", calls / 2));
        client.write(format!("SCAN {cursor} MATCH key* COUNT 7\r\n").as_bytes());
        let Some(Reply::Many(_, reply)) = client.reply() else { panic!("no array") };
        let Reply::Many(_, keys) = &reply[1] else { panic!("no keys") };
        assert!(keys.iter().all(|key| found.insert(key.to_string().split_off(1))));
        cursor = reply[0].to_string().split_off(1);
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53);
    }
    assert!(calls > 40);
    assert_eq!(found, lasting);
}

#[test]
fn the_readme_lists_every_command() {
    let readme = include_str!("../../README.md");
    let names = Cluster::start().client(1).ask("COMMAND LIST");
    for name in names.trim_matches(['*', '[', ']']).split(' ') {
        let name = name[1..].to_uppercase();
        assert!(readme.contains(&format!("`{name}`")), "{name}");
    }
}
