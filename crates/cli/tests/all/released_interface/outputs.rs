//! Runs every command that prints JSON, and reads the pages, the metrics and the logs of a cluster.
//!
//! A field is recorded only if it appears, so the steps also cause the optional ones: a member is
//! down, an alarm is raised, a key is not text.

use super::Record;
use super::session::{Session, body};
use super::variables::{self, PASSWORD};
use crate::common::cluster::Cluster;
use crate::common::signal;
use crate::common::{TIMEOUT, eventually, succeeded};
use rustix::process::Signal;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// How long the measurements of a member are read for a new record.
const RECORDING_TIME: Duration = Duration::from_secs(15);

pub(super) fn add_all(record: &mut Record) {
    let session = &mut Session { record, cluster: Cluster::of(5), member: "n1" };
    session.start("n1", "new", &session.cluster.initial_cluster(1));
    keys(session);
    leases_and_locks(session);
    backups(session);
    past_and_usage(session);
    follow(session);
    benchmarks(session);
    alarm(session);
    users(session);
    members(session);
    measurements(session);
    after_the_end(session);
}

fn keys(session: &mut Session<'_>) {
    let lease = session.run("lease grant 3600")["id"].as_str().unwrap().to_owned();
    for key_and_value in ["key value", "key value", "BINARY BINARY", "BINARY BINARY"] {
        session.run(&format!("put {key_and_value} --lease {lease} --prev-kv"));
    }
    session.run("get key --from-key");
    session.run(&format!("lease timetolive {lease} --keys"));

    session.run(&format!("put other value --lease {lease}"));
    let requests = session.cluster.home().join("txn");
    fs::write(&requests, "\nput key value --prev-kv\nget key\ndel other --prev-kv\n\n\n").unwrap();
    let txn = session.command("txn --json").stdin(File::open(requests).unwrap()).output();
    session.add_lines("txn", &succeeded(&txn.unwrap()));

    session.run(&format!("put key value --lease {lease}"));
    session.run("del key --from-key --prev-kv");
    session.run("put last value");
    let watch = session.spawn("watch key --from-key --rev 1 --prev-kv", "\"last\"");
    session.end("watch", watch);
    session.run("compact");
    session.run("put key value");
    session.run("compaction");

    for line in ["get key --rev 1 -w json", "get key --no-such-flag -w json", "del a b -w json"] {
        let output = session.command(line).output().unwrap();
        session.add_lines("errors and notices", &String::from_utf8_lossy(&output.stderr));
    }
}

fn leases_and_locks(session: &mut Session<'_>) {
    let lease = session.run("lease grant 3600")["id"].as_str().unwrap().to_owned();
    session.run(&format!("lease keep-alive {lease} --once"));
    session.run("lease list");
    session.run(&format!("lease revoke {lease}"));

    variables::add_those_of_lock(session);
    let lock = session.spawn("lock name --ttl 600", "{");
    session.end("lock", lock);
    let leader = session.spawn("elect name value --ttl 600", "{");
    let listener = session.spawn("elect name --listen", "{");
    session.end("elect --listen", listener);
    session.end("elect", leader);
}

fn backups(session: &mut Session<'_>) {
    // The second run continues the backup.
    for _ in 0..2 {
        let backup = session.spawn("backup run backup", "{");
        session.run("put key value");
        eventually("the backup has a moment", || {
            session.try_run("backup verify backup").status.success().then_some(())
        });
        session.end("backup run", backup);
    }
    session.run("backup list backup");
    session.run("backup restore backup --data-dir from-backup");
    session.run("snapshot save snapshot.db");
    session.run("snapshot status snapshot.db");
    session.run("snapshot restore snapshot.db --data-dir from-snapshot");
    session.run("import snapshot.db --data-dir imported");
    session.run("snapshot restore snapshot.db --data-dir from-snapshot --replace label");
    session.run("backup restore backup --data-dir from-backup --replace label");
}

/// The backup adds the times of changes.
fn past_and_usage(session: &mut Session<'_>) {
    session.run("put BINARY BINARY");
    let revision = session.run("put deleted value")["revision"].clone();
    session.run("usage");
    session.run("del deleted --from-key");
    session.run("history deleted --from-key");
    session.run("history key --backup backup");
    session.run(&format!("revert deleted --from-key --to-revision {revision}"));
    session.run(&format!("revert deleted --from-key --to-revision {revision} --apply"));
}

/// A second cluster, which consists of n5, takes over from the first.
fn follow(session: &mut Session<'_>) {
    let source = session.cluster.endpoint("n1");
    session.start("n5", "new", &format!("n5={}", session.cluster.peer_url("n5")));
    session.member = "n5";
    let follower = session.spawn(&format!("follow {source}"), "\"ready\"");
    session.end("follow", follower);
    session.run(&format!("follow {source} --switch --rehearse"));
    session.stop("n5");
    session.member = "n1";
}

fn benchmarks(session: &mut Session<'_>) {
    let pid = session.cluster.process("n1").pid();
    let common = format!("--seconds 1 --warmup 0.1 --pids {pid}");
    // A run fails if no request ends within its second.
    session.run_when_ready(&format!("bench put --clients 1 --during-snapshots {common}"));
    session
        .run_when_ready(&format!("bench kubernetes --nodes 50 --compaction-interval 0 {common}"));
}

/// A metric has a series only while an alarm is raised.
fn alarm(session: &mut Session<'_>) {
    let endpoint = session.cluster.endpoint("n1");
    let change = |action: &str| {
        let request = format!(r#"{{"action":"{action}","memberID":"1","alarm":"NOSPACE"}}"#);
        let length = request.len();
        let fields = format!("Host: localhost\r\nConnection: close\r\nContent-Length: {length}");
        let mut stream = TcpStream::connect(&endpoint).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        write!(stream, "POST /v3/maintenance/alarm HTTP/1.1\r\n{fields}\r\n\r\n{request}").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response.starts_with("HTTP/1.1 200").then_some(())
    };
    eventually("the alarm is raised", || change("ACTIVATE"));
    session.record.add_metrics(&body(&endpoint, "/metrics"));
    eventually("the alarm is disarmed", || change("DEACTIVATE"));
}

fn users(session: &mut Session<'_>) {
    for line in [
        "role add role",
        "role grant-permission role read a b",
        "role grant-permission role read BINARY --from-key",
        "role grant-permission role read a BINARY",
        "role get role",
        "role list",
        "user add user:password",
        "user passwd user --new-user-password other",
        "user grant-role user role",
        "user get user",
        "user list",
        "user revoke-role user role",
        "user delete user",
        "role revoke-permission role a b",
        "role delete role",
    ] {
        session.run(line);
    }
    let root = format!("root:{PASSWORD}");
    succeeded(&session.command("user add").arg(&root).output().unwrap());
    session.run("user add other --no-password");
    session.run("auth status");
    session.run("auth enable");
    variables::add_those_of_clients(session);
    let disable = session.command("auth disable --json --user").arg(&root).output();
    session.add_lines("auth disable", &succeeded(&disable.unwrap()));
}

/// At the end, n2 leads, n1 follows, and n3 is down.
fn members(session: &mut Session<'_>) {
    let [n2, n3, n4] = ["n2", "n3", "n4"].map(|name| session.cluster.peer_url(name));
    for (name, url, size) in [("n2", &n2, 2), ("n3", &n3, 3)] {
        session.run_when_ready(&format!("member add {name} --learner --peer-urls {url}"));
        session.start(name, "existing", &session.cluster.initial_cluster(size));
        session.run_when_ready(&format!("member promote {name}"));
    }
    session.run_when_ready(&format!("member update n3 --peer-urls {n3}"));
    let added = session.run(&format!("member add n4 --learner --peer-urls {n4}"));
    let id = added["member"]["id"].as_str().unwrap();
    session.run_when_ready(&format!("member replace n4 --learner --old-id {id} --peer-urls {n4}"));
    session.run_when_ready("member remove n4");
    session.run("member list");
    session.run("members");
    spend_a_second_without_a_leader(session);
    session.run_when_ready("move-leader n2");
    session.run("endpoint health");
    session.stop("n3");
    session.member = "n3";
    session.try_run("endpoint health --timeout 100ms");
    session.member = "n1";
}

/// The history of n1 lists such seconds.
fn spend_a_second_without_a_leader(session: &mut Session<'_>) {
    let others = ["n2", "n3"].map(|name| session.cluster.process(name).pid());
    for pid in others {
        signal(pid, Signal::STOP);
    }
    let client = session.cluster.endpoint("n1");
    eventually("n1 has no leader", || {
        body(&client, "/metrics").contains("\netcd_server_has_leader 0").then_some(())
    });
    std::thread::sleep(Duration::from_secs(2));
    for pid in others {
        signal(pid, Signal::CONT);
    }
}

/// Reads the outputs whose fields appear only after a member has measured something. The wait ends
/// when all released lines were seen. After its timeout, the caller reports the missing ones.
fn measurements(session: &mut Session<'_>) {
    let began = Instant::now();
    loop {
        session.run("put key value");
        session.run("get key");
        session.try_run("status");
        session.try_run("status --may-stop n1");
        for name in ["n1", "n2"] {
            let (client, peer) = (session.cluster.endpoint(name), session.cluster.peer_url(name));
            session.record.add_metrics(&body(&client, "/metrics"));
            session.add_page("/status", &client, "/status?since=0");
            for path in ["/health", "/version"] {
                session.add_page(path, &client, path);
            }
            for path in ["/members", "/version"] {
                session.add_page(&format!("{path} of peers"), &peer["http://".len()..], path);
            }
        }
        let record = &session.record;
        let is_measured = |line: &String| {
            ["metric ", "series ", "json status: ", "json /"].iter().any(|it| line.starts_with(it))
        };
        let is_complete = !record.released.difference(&record.seen).any(is_measured)
            && (record.new_file.is_none() || began.elapsed() > RECORDING_TIME);
        if is_complete || began.elapsed() > TIMEOUT {
            return;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn after_the_end(session: &mut Session<'_>) {
    session.stop("n1");
    session.stop("n2");
    session.run("recover n2");
}
