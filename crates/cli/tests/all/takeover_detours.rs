//! An operator who leaves the usual path of a migration, with real etcd. The package `takeover` explores
//! all such paths in a model. These tests show that the real commands behave as that model does.
//!
//! They fail the donor, restore a snapshot, put an HTTP proxy between the members, and finish the
//! migrations in `checks/released/migration`.

use crate::common::migration::Migration;
use crate::common::{DRIFTLESS, command, driftless, eventually, failed, has_etcd, succeeded};
use driftless_harness::reserve_port;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::{fs, io, thread};

const NAMES: [&str; 3] = ["n1", "n2", "n3"];
const RUNS: &str = "serving clients on";
/// The new cluster holds no election before the test has ended.
const NO_ELECTION: [&str; 2] = ["--election-timeout=50000", "--heartbeat-interval=5000"];

/// Three stopped members of etcd. n2 and n3 have the key `acknowledged`, and n1 lacks it.
fn stopped_etcd(has_wal_dir: bool) -> Migration {
    let mut migration = Migration::of_etcd(3, has_wal_dir);
    migration.cluster.kill("n1");
    migration.etcdctl("n2", &["put", "acknowledged", "v"]);
    migration.cluster.members.kill_all();
    migration
}

/// Runs a program on these members, and checks that they serve the same keys, with the acknowledged one.
#[track_caller]
fn expect_cluster(migration: &mut Migration, program: &str, names: &[&str]) {
    for name in names {
        if migration.cluster.running().iter().all(|running| running != name) {
            migration.start(program, name, &[]);
        }
    }
    migration.etcdctl(names[0], &["put", program, "v"]);
    let revisions = migration.revisions(names[0]);
    assert!(revisions.contains_key("acknowledged"), "{revisions:?}");
    for name in names {
        assert_eq!(migration.revisions(name), revisions, "{name}");
    }
}

/// n2 is the donor, and has been elected in its cluster, but n1 could not store the state.
fn with_failed_transfer(has_wal_dir: bool) -> Migration {
    let mut migration = stopped_etcd(has_wal_dir);
    for name in ["n1", "n2"] {
        migration.start("driftless", name, &NO_ELECTION);
    }
    for name in ["n1", "n2"] {
        migration.cluster.process(name).expect(RUNS);
    }
    let snapshots = migration.cluster.files("n1").join("snapshots");
    fs::remove_dir(&snapshots).and_then(|()| fs::write(&snapshots, "")).unwrap();
    migration.migrate("n2", &[]);
    migration.cluster.process("n2").expect("is the leader");
    migration.cluster.members.kill_all();
    fs::remove_file(snapshots).unwrap();
    migration
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn the_donor_is_handed_back_first_and_etcd_serves_with_it_or_without_it() {
    for (has_wal_dir, first) in [(false, ["n2", "n1"]), (true, ["n1", "n3"])] {
        if !has_etcd() {
            return;
        }
        let mut migration = with_failed_transfer(has_wal_dir);
        for name in ["n2", "n1", "n2"] {
            migration.hand_back(name);
        }
        expect_cluster(&mut migration, "etcd", &first);
        expect_cluster(&mut migration, "etcd", &NAMES);
        migration.cluster.members.kill_all();
        expect_cluster(&mut migration, "driftless", &NAMES);
    }
}

#[test]
fn the_others_take_over_without_a_donor_that_fails_and_it_joins_them_later() {
    if !has_etcd() {
        return;
    }
    let mut migration = stopped_etcd(false);
    migration.start("driftless", "n1", &[]);
    migration.start("driftless", "n2", &NO_ELECTION);
    // Only the donor can be elected.
    migration.cluster.process("n1").expect(RUNS);
    migration.cluster.kill("n2");
    expect_cluster(&mut migration, "driftless", &["n3", "n1"]);
    expect_cluster(&mut migration, "driftless", &NAMES);
}

#[test]
fn a_member_that_was_handed_back_rejoins_and_an_empty_one_is_refused() {
    if !has_etcd() {
        return;
    }
    let mut migration = stopped_etcd(true);
    expect_cluster(&mut migration, "driftless", &["n1", "n2"]);
    let empty = migration.cluster.home().join("empty");
    let mut serve = command("timeout");
    serve.args(["120", DRIFTLESS, "serve"]).args(migration.options("n3"));
    serve.arg("--data-dir").arg(&empty).arg("--wal-dir").arg(empty.join("log"));
    assert!(failed(&serve.output().unwrap(), 2).contains("this member has run etcd"));

    // n1 completes the majority again, although it has run etcd meanwhile.
    migration.hand_back("n1");
    migration.start("etcd", "n1", &[]);
    migration.cluster.process("n1").expect("starting a new election");
    migration.cluster.kill("n1");
    expect_cluster(&mut migration, "driftless", &["n2", "n1"]);

    // Without its old files it cannot, and says what to do.
    migration.hand_back("n1");
    fs::remove_dir_all(migration.cluster.data_dir("n1").join("member/driftless.old")).unwrap();
    migration.start("driftless", "n1", &[]);
    migration.cluster.process("n1").expect("stop n2, run `driftless hand-back` there");
    migration.hand_back("n2");
    expect_cluster(&mut migration, "driftless", &NAMES);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_restored_member_neither_joins_nor_elects_a_member_from_before_the_restore() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(3, false);
    let snapshot = migration.cluster.home().join("before.db");
    let mut save = command("etcdctl");
    succeeded(
        &save
            .args(migration.client_options("n1"))
            .args(["snapshot", "save"])
            .arg(&snapshot)
            .output()
            .unwrap(),
    );
    for key in 0..30 {
        migration.etcdctl("n1", &["put", &format!("undone/{key}"), "v"]);
    }
    for name in ["n1", "n2"] {
        migration.migrate(name, &[]);
    }
    migration.etcdctl("n1", &["put", "undone/last", "v"]);
    migration.cluster.members.kill_all();
    for name in ["n2", "n3"] {
        let (directory, mut restore) = (migration.cluster.data_dir(name), command("etcdutl"));
        fs::remove_dir_all(&directory).unwrap();
        restore.args(["snapshot", "restore"]).arg(&snapshot).arg("--data-dir").arg(directory);
        restore.args(["--name", name, "--initial-cluster", &migration.cluster.initial_cluster(3)]);
        restore.args(["--initial-advertise-peer-urls", &migration.cluster.peer_url(name)]);
        succeeded(&restore.arg("--initial-cluster-token=members").output().unwrap());
        migration.start("etcd", name, &[]);
    }
    migration.etcdctl("n3", &["put", "acknowledged", "v"]);
    migration.start("driftless", "n1", &[]);
    migration.migrate("n3", &[]);
    migration.cluster.process("n3").expect("n1 runs Driftless with another history");
    migration.hand_back("n1");
    migration.start("driftless", "n1", &[]);
    migration.cluster.process("n1").expect("n3 runs Driftless with another history");
    migration.cluster.kill("n2");
    expect_cluster(&mut migration, "driftless", &["n3", "n2"]);
    assert!(migration.revisions("n3").keys().all(|key| !key.starts_with("undone")));
    assert!(migration.cluster.data_dir("n1").join("member/snap").is_dir());
}

/// Forwards the connections that begin with an HTTP method, and refuses the others, as a proxy in HTTP mode.
fn proxy(listener: &TcpListener, port: u16) {
    let copy = |mut from: &TcpStream, mut to: &TcpStream| {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    };
    for mut client in listener.incoming().flatten() {
        thread::spawn(move || -> io::Result<()> {
            let mut first = [0; 3];
            client.read_exact(&mut first)?;
            if !first.iter().all(u8::is_ascii_uppercase) {
                client.write_all(b"HTTP/1.1 400 Bad request\r\nContent-Type: text/html\r\n\r\n")?;
                return client.write_all(b"<html><body><h1>400 Bad request</h1></body></html>");
            }
            let mut server = TcpStream::connect(("127.0.0.1", port))?;
            server.write_all(&first)?;
            thread::scope(|scope| {
                scope.spawn(|| copy(&client, &server));
                copy(&server, &client);
            });
            Ok(())
        });
    }
}

#[test]
fn an_http_proxy_between_the_members_is_named_and_etcd_is_not_locked_out() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::new(3, false);
    let options = NAMES.map(|name| {
        let (address, port) =
            (migration.cluster.peer_url(name).replace("http://", ""), reserve_port());
        let listener = TcpListener::bind(address).unwrap();
        thread::spawn(move || proxy(&listener, port));
        (name, format!("--listen-peer-urls=http://127.0.0.1:{port}"))
    });
    for (name, option) in &options {
        migration.start("etcd", name, &[option]);
    }
    migration.etcdctl("n1", &["put", "acknowledged", "v"]);
    eventually("the preflight names the proxy", || {
        let output =
            command(DRIFTLESS).arg("preflight").args(migration.options("n1")).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        (text.contains("obstacle: an HTTP proxy answers at") && !text.contains("3.4")).then_some(())
    });
    for (name, option) in &options[..2] {
        migration.migrate(name, &[option]);
        migration.cluster.process(name).expect("its own peer URL carries only HTTP");
        assert!(
            migration
                .cluster
                .process(name)
                .output
                .iter()
                .all(|line| !line.contains("ready to serve"))
        );
    }
    for (name, option) in &options[..2] {
        migration.cluster.kill(name);
        migration.start("etcd", name, &[option]);
    }
    expect_cluster(&mut migration, "etcd", &NAMES);
}

/// The directories that release 0.1.3 has left in this situation (checks/released/README.md).
fn left_by_the_release(situation: &str) -> Migration {
    let mut migration = Migration::new(3, false);
    for id in 1..=3 {
        let member = migration.cluster.members.member_mut(id);
        member.peer_address = format!("127.0.0.1:{}", 25790 + id);
        member.client_address = format!("127.0.0.1:{}", 25793 + id);
    }
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../checks/released/migration");
    let archive = fs::File::open(released.join(format!("fe0b28bd-{situation}.tar.gz"))).unwrap();
    tar::Archive::new(flate2::read::GzDecoder::new(archive))
        .unpack(migration.cluster.home())
        .unwrap();
    migration
}

/// One after the other, because their members have the same ports.
#[test]
#[ignore = "long: .ci/run runs it"]
fn migrations_that_release_0_1_3_has_left_are_finished_and_rolled_back() {
    for situation in ["voted", "created", "stranded"] {
        let mut migration = left_by_the_release(situation);
        if !has_etcd() {
            return;
        }
        // The release may have handed back the donor with entries that no majority has.
        let refused = driftless(["hand-back", migration.cluster.data_dir("n1").to_str().unwrap()]);
        assert!(failed(&refused, 1).contains("Start Driftless on this member"), "{situation}");
        expect_cluster(&mut migration, "driftless", &NAMES);
        for name in NAMES {
            migration.hand_back(name);
        }
        expect_cluster(&mut migration, "etcd", &NAMES);
    }
}
