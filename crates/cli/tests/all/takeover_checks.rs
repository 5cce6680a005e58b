//! Replacing a real etcd: what is refused while etcd can still start, and what a member says that waits.

use crate::common::migration::{Migration, files_in};
use crate::common::{
    Client, DRIFTLESS, Process, command, driftless, eventually, failed, get, has_etcd,
    report_skipped, signal, succeeded,
};
use rustix::process::Signal;
use std::fs;
use std::os::unix::fs::FileExt;
use std::process::Output;
use std::time::Duration;

fn run(migration: &Migration, name: &str, subcommand: &str, more: &[&str]) -> Output {
    let mut limited = command("timeout");
    limited.args(["120", DRIFTLESS, subcommand]).args(migration.options(name));
    limited.args(more).output().unwrap()
}

/// The text of a preflight with this verdict. A late answer of a peer is a transient obstacle.
#[track_caller]
fn preflight(migration: &Migration, name: &str, more: &[&str], is_go: bool) -> String {
    let output = eventually("the peers answer in time", || {
        let output = run(migration, name, "preflight", more);
        let is_late = String::from_utf8_lossy(&output.stdout).contains("does not answer");
        (!is_go || output.status.success() || !is_late).then_some(output)
    });
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!([output.status.success(), text.starts_with("go")], [is_go; 2], "{text}");
    text
}

#[test]
fn the_preflight_names_obstacles_beside_the_running_etcd_and_changes_nothing() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(3, true);
    migration.etcdctl("n1", &["put", "key", "v"]);
    let text = preflight(&migration, "n1", &["--backend-batch-limit=5"], true);
    assert!(text.contains("backend-batch-limit") && text.contains("pause for about 1 s"), "{text}");
    let both = ["--auto-tls", "--listen-client-urls=http://127.0.0.1:1,https://127.0.0.1:2"];
    eventually("the database has the URLs of the others", || {
        let text = preflight(&migration, "n1", &both, true);
        assert!(!text.contains("clients of http:"), "{text}");
        text.contains("clients of https://127.0.0.1:2 are not served").then_some(())
    });
    assert!(preflight(&migration, "n1", &["--no-such-option"], false).contains("no-such-option"));
    assert!(
        preflight(&migration, "n1", &["--data-dir=/nowhere"], false).contains("no data of etcd")
    );
    assert!(preflight(&migration, "n1", &["--force-new-cluster"], false).contains("would split"));
    migration.cluster.kill("n3");
    assert!(preflight(&migration, "n1", &[], false).contains("does not answer"));
    let files = files_in(&migration.cluster.data_dir("n3"));
    preflight(&migration, "n3", &[], true);
    assert_eq!(files_in(&migration.cluster.data_dir("n3")), files);
}

#[test]
fn the_preflight_names_only_the_users_that_lose_a_right() {
    if !has_etcd() {
        return;
    }
    let migration = Migration::of_etcd(1, false);
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "role add writer",
        "role grant-permission writer write logs/ --prefix",
        "role add reader",
        "role grant-permission reader read log --prefix",
        "user add shipper:secret",
        "user grant-role shipper writer",
        "user add editor:secret",
        "user grant-role editor writer",
        "user grant-role editor reader",
        "auth enable",
    ] {
        let mut etcdctl = command("etcdctl");
        etcdctl.args(migration.client_options("n1")).args(line.split(' '));
        assert!(etcdctl.output().unwrap().status.success(), "{line}");
    }

    let text = eventually("the database has the users", || {
        let text = preflight(&migration, "n1", &[], true);
        text.contains("can no longer delete").then_some(text)
    });
    assert!(text.contains("those keys: shipper. Grant"), "{text}");
}

#[test]
fn the_preflight_names_only_the_authorities_whose_certificates_are_refused() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::new(1, false);
    migration.use_tls();
    migration.bootstrap();
    let trusted = migration.cluster.home().join("ca");
    let mut authorities = std::fs::read(&trusted).unwrap();
    for options in [
        "-subj /CN=short -newkey rsa:1024",
        "-subj /CN=mail -newkey rsa:2048 -addext nameConstraints=permitted;email:example.com",
        "-subj /CN=hosts -newkey rsa:2048 -addext nameConstraints=permitted;DNS:example.com",
    ] {
        let mut openssl = command("openssl");
        openssl.args(["req", "-x509", "-nodes", "-keyout", "/dev/null"]).args(options.split(' '));
        let Ok(output) = openssl.output() else {
            return report_skipped("the authorities of the preflight need openssl");
        };
        authorities.extend(succeeded(&output).into_bytes());
    }
    std::fs::write(&trusted, authorities).unwrap();

    let text = preflight(&migration, "n1", &[], true);
    let named: Vec<_> = text.lines().filter(|line| line.contains("the trusted CA")).collect();
    assert!(named.len() == 2 && text.contains("CN=short") && text.contains("CN=mail"), "{text}");
}

#[test]
fn the_files_of_etcd_3_4_are_refused_by_name() {
    const OLD_ETCD: &str = "/usr/bin/etcd";
    let version = command(OLD_ETCD).arg("--version").output().map(|output| output.stdout);
    if !version.is_ok_and(|text| text.starts_with(b"etcd Version: 3.4.")) {
        return report_skipped("the refusal of etcd 3.4 needs that version, as Debian 12 has it");
    }
    let migration = Migration::new(1, false);
    let mut etcd = command(OLD_ETCD);
    etcd.args(migration.options("n1"));
    let mut etcd = Process::spawn(etcd);
    etcd.expect("ready to serve client requests");
    migration.etcdctl("n1", &["put", "key", "v"]);
    eventually("the database has the member", || {
        let text = preflight(&migration, "n1", &[], false);
        text.contains("etcd 3.4 or older").then_some(())
    });
    etcd.kill();
    let files = files_in(&migration.cluster.data_dir("n1"));
    assert!(failed(&run(&migration, "n1", "serve", &[]), 2).contains("etcd 3.4 or older"));
    assert_eq!(files_in(&migration.cluster.data_dir("n1")), files);
    // The operator of an import compares the members by this term.
    let [from, to] =
        ["n1", "n2"].map(|name| migration.cluster.data_dir(name).display().to_string());
    let imported = succeeded(&driftless(["import", &from, "--name=n1", "--data-dir", &to]));
    assert!(imported.contains("of term 2"), "{imported}");
}

#[test]
fn an_invalid_peer_url_and_a_newer_version_are_refused_while_etcd_can_start() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(1, false);
    migration.etcdctl("n1", &["put", "key", "v"]);
    let database = migration.cluster.data_dir("n1").join("member/snap/db");
    driftless_harness::eventually("etcd has stored the version of its files", || {
        let bytes = fs::read(&database).unwrap();
        String::from_utf8_lossy(&bytes).contains("storageVersion3.7.0").then_some(())
    });
    migration.stop("n1");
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
        assert!(preflight(&migration, "n1", &[], false).contains(cause));
        let files = files_in(&migration.cluster.data_dir("n1"));
        assert!(failed(&run(&migration, "n1", "serve", &[]), 2).contains(cause));
        assert_eq!(files_in(&migration.cluster.data_dir("n1")), files);
    }
}

#[test]
fn a_member_that_waits_is_no_spare_and_answers_probes_when_etcd_has_no_majority() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(3, false);
    migration.migrate("n1", &[]);
    migration.cluster.expect_ready("n1");
    let client = Client { endpoints: migration.cluster.endpoint("n1") };
    let status = || String::from_utf8(client.run(&["status", "--timeout=2"]).stdout).unwrap();
    eventually("n1 does not count", || {
        status().contains("survives no more failures").then_some(())
    });
    migration.cluster.kill("n2");
    eventually("n1 answers by itself", || {
        get(&client.endpoints, "/status").ok().filter(|it| it.contains("200 OK"))
    });
    // As on a busy machine, the page of n1 is later than `status` expects.
    let pid = migration.cluster.process("n1").pid();
    signal(pid, Signal::STOP);
    let mut late = client.spawn(&["status", "--timeout=1m"]);
    std::thread::sleep(Duration::from_millis(1500));
    signal(pid, Signal::CONT);
    late.expect("UNAVAILABLE");
    eventually("n1 is ready", || {
        get(&client.endpoints, "/readyz").ok().filter(|it| it.contains("200 OK"))
    });
}

#[test]
fn the_oldest_etcd_of_a_cluster_starts_also_if_it_is_rolled_back_last() {
    if !has_etcd() || command("etcd-3.6").arg("--version").output().is_err() {
        return report_skipped("it needs etcd 3.7 and etcd-3.6");
    }
    let (mut migration, programs) =
        (Migration::new(3, false), [("n1", "etcd"), ("n2", "etcd"), ("n3", "etcd-3.6")]);
    for (name, program) in programs {
        migration.etcd = program;
        migration.start("etcd", name, &[]);
    }
    let version = |migration: &Migration, name| get(&migration.cluster.endpoint(name), "/version");
    for (name, _) in programs {
        let has_version =
            || version(&migration, name).ok()?.contains(r#"cluster":"3.6"#).then_some(());
        eventually("the cluster version is 3.6", has_version);
    }
    for (name, _) in programs {
        migration.stop(name);
        migration.start("driftless", name, &[]);
    }
    for (name, _) in programs {
        migration.etcdctl(name, &["put", name, "v"]);
    }
    for (name, program) in programs {
        let page =
            get(&migration.cluster.peer_url(name).replace("http://", ""), "/version").unwrap();
        assert!(page.contains(r#""etcdserver":"3.6.0""#), "{page}");
        migration.stop(name);
        succeeded(&driftless(["hand-back", migration.cluster.data_dir(name).to_str().unwrap()]));
        migration.etcd = program;
        migration.start("etcd", name, &[]);
    }
    assert_eq!(migration.revisions("n3").len(), 3);
}

#[test]
fn members_without_data_found_no_cluster_and_a_member_with_data_joins_none_of_theirs() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(3, false);
    migration.etcdctl("n3", &["put", "key", "v"]);
    for name in ["n1", "n2"] {
        migration.cluster.kill(name);
        fs::remove_dir_all(migration.cluster.data_dir(name)).unwrap();
    }
    for _ in ["beside etcd", "beside a member that waits"] {
        assert!(failed(&run(&migration, "n1", "serve", &[]), 2).contains("the cluster exists"));
        migration.migrate("n3", &[]);
        migration.cluster.process("n3").expect("has the data of etcd");
    }
    // No member answers that the cluster exists.
    migration.cluster.kill("n3");
    for name in ["n1", "n2"] {
        migration.start("driftless", name, &[]);
    }
    migration.etcdctl("n1", &["put", "other", "v"]);
    migration.start("driftless", "n3", &[]);
    migration.cluster.process("n3").expect("not known to continue the log of this member");
    assert!(migration.cluster.data_dir("n3").join("member/snap").is_dir());
}

/// etcd stops cleanly, so that its database has all entries of its log.
#[test]
fn a_disk_with_room_for_only_one_snapshot_is_refused_while_etcd_can_start() {
    const SCRIPT: &str = r#"directory=$1 original=$2; shift 2
        mount -t tmpfs -o size=500m none "$directory" && cp -a "$original/member" "$directory" || exit 9
        mount -o remount,size=$(($(df --output=used -k "$directory" | tail -n1) + 134 * 1024))k "$directory" || exit 9
        timeout 30 "$@"; test -d "$directory/member/snap""#;
    if !has_etcd() {
        return;
    }
    if !command("unshare").args(["-rm", "true"]).status().is_ok_and(|status| status.success()) {
        return report_skipped("a small disk needs `unshare -rm`");
    }
    let mut migration = Migration::of_etcd(1, false);
    for key in 0..40 {
        migration.etcdctl("n1", &["put", &key.to_string(), &"v".repeat(100_000)]);
    }
    migration.stop("n1");
    let directory = migration.cluster.data_dir("n1");
    let original = directory.with_extension("original");
    fs::rename(&directory, &original).and_then(|()| fs::create_dir(&directory)).unwrap();

    for subcommand in ["preflight", "serve"] {
        let mut small = command("unshare");
        small.args(["-rm", "sh", "-c", SCRIPT, "sh"]).args([&directory, &original]);
        let output = small.args([DRIFTLESS, subcommand]).args(migration.options("n1")).output();
        let output = output.unwrap();
        let text = succeeded(&output) + &String::from_utf8_lossy(&output.stderr);
        assert!(text.contains("Driftless needs 136 MiB"), "{subcommand}: {text}");
    }
}

/// A service manager may restart a member after any exit code.
#[test]
#[ignore = "long: .ci/run runs it"]
fn a_value_that_changes_on_the_disk_of_the_donor_reaches_no_other_member() {
    if !has_etcd() {
        return;
    }
    let (mut migration, value) = (Migration::of_etcd(3, false), "first".repeat(100));
    // n2 lacks the value, so the comparison of their keys cannot find its change.
    migration.cluster.kill("n2");
    migration.etcdctl("n1", &["put", "first", &value]);
    for key in 0..120 {
        migration.etcdctl("n1", &["put", &key.to_string(), &"v".repeat(100_000)]);
    }
    migration.etcdctl("n1", &["put", "n2 lacks this", "v"]);
    let before = migration.etcdctl("n3", &["get", "first"])["kvs"].take();
    migration.cluster.kill("n3");
    migration.migrate("n1", &[]);
    migration.cluster.process("n1").expect(" keys at revision");

    let path = migration.cluster.data_dir("n1").join("member/snap/db");
    let (database, file) = (fs::read(&path).unwrap(), fs::File::options().write(true).open(&path));
    let (file, windows) = (file.unwrap(), database.windows(value.len()));
    // Free pages may have further copies.
    for (offset, _) in windows.enumerate().filter(|(_, bytes)| *bytes == value.as_bytes()) {
        file.write_all_at(b"F", offset as u64).unwrap();
    }
    migration.start("driftless", "n2", &[]);
    migration.cluster.process("n1").expect("has changed on the disk");
    assert_eq!(migration.cluster.process("n1").ended().code(), Some(2));

    let restarted = run(&migration, "n1", "serve", &[]);
    assert!(failed(&restarted, 2).contains("db.damaged shows that"));
    migration.start("driftless", "n3", &[]);
    for name in ["n2", "n3"] {
        assert_eq!(migration.etcdctl(name, &["get", "first"])["kvs"], before);
        assert_eq!(migration.etcdctl(name, &["get", "n2 lacks this"])["count"], 1);
    }
}

#[test]
fn an_only_member_marked_as_damaged_starts_with_its_data_once_the_mark_is_deleted() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(1, false);
    migration.etcdctl("n1", &["put", "key", "v"]);
    let before = migration.etcdctl("n1", &["get", "key"])["kvs"].take();
    migration.cluster.kill("n1");
    let [from, to] = ["n1", "n2"].map(|name| migration.cluster.data_dir(name));
    let mark = from.join("member/snap/db.damaged");
    fs::write(&mark, "").unwrap();

    let files = files_in(&from);
    assert!(preflight(&migration, "n1", &[], false).contains("delete db.damaged"));
    assert!(failed(&run(&migration, "n1", "serve", &[]), 2).contains("delete db.damaged"));
    let imported =
        driftless(["import", from.to_str().unwrap(), "--data-dir", to.to_str().unwrap()]);
    assert!(failed(&imported, 1).contains("delete db.damaged"));
    assert_eq!(files_in(&from), files);

    fs::remove_file(mark).unwrap();
    migration.start("driftless", "n1", &[]);
    assert_eq!(migration.etcdctl("n1", &["get", "key"])["kvs"], before);
}

/// Three members of etcd with a compacted history. In the database of `damaged`, one byte of a value has changed.
fn etcd_with_a_damaged_value(damaged: &str) -> Migration {
    let mut migration = Migration::of_etcd(3, false);
    for value in ["balance=0", "balance=1000"] {
        migration.etcdctl("n1", &["put", "account", value]);
    }
    migration.etcdctl("n1", &["put", "gone", "v"]);
    migration.etcdctl("n1", &["del", "gone"]);
    succeeded(
        &command("etcdctl")
            .args(migration.client_options("n1"))
            .args(["compact", "4"])
            .output()
            .unwrap(),
    );
    migration.etcdctl(damaged, &["get", "account"]);
    migration.stop(damaged);

    let path = migration.cluster.data_dir(damaged).join("member/snap/db");
    let mut bytes = fs::read(&path).unwrap();
    while let Some(at) = bytes.windows(12).position(|it| it == b"balance=1000") {
        bytes[at + 8] = b'9';
    }
    fs::write(&path, bytes).unwrap();
    migration.start("etcd", damaged, &[]);
    assert_ne!(account(&migration, damaged), account(&migration, "n3"));
    migration
}

fn account(migration: &Migration, name: &str) -> serde_json::Value {
    migration.etcdctl(name, &["get", "account"])["kvs"][0]["value"].take()
}

#[test]
fn a_migration_waits_for_a_majority_with_equal_keys() {
    if !has_etcd() {
        return;
    }
    for damaged in ["n1", "n2"] {
        let mut migration = etcd_with_a_damaged_value(damaged);
        let right = account(&migration, "n3");
        assert!(
            preflight(&migration, "n3", &[], false).contains(&format!("keys of {damaged} differ"))
        );

        for name in ["n1", "n2"] {
            migration.stop(name);
            migration.start("driftless", name, &[]);
            if name == damaged {
                let waits =
                    migration.cluster.process(name).expect("differ from those of this member");
                assert!(waits.contains("etcd's files are unchanged"), "{waits}");
            }
            if name == "n1" {
                migration.etcdctl("n3", &["put", "later", "v"]);
            }
        }

        migration.migrate("n3", &[]);
        for name in ["n1", "n2", "n3"] {
            migration.cluster.expect_ready(name);
            assert_eq!(account(&migration, name), right);
        }
    }
}

#[test]
fn a_member_that_lags_or_has_not_compacted_has_no_other_keys() {
    if !has_etcd() {
        return;
    }
    let mut migration = Migration::of_etcd(3, false);
    for round in 0..10 {
        migration.etcdctl("n1", &["put", &format!("key{}", round % 4), &round.to_string()]);
    }
    migration.etcdctl("n1", &["del", "key0"]);
    migration.migrate("n1", &[]);
    migration.cluster.process("n1").expect("waiting until a majority");

    migration.etcdctl("n2", &["put", "key1", "later"]);
    migration.etcdctl("n2", &["del", "key2"]);
    succeeded(
        &command("etcdctl")
            .args(migration.client_options("n2"))
            .args(["compact", "12"])
            .output()
            .unwrap(),
    );
    preflight(&migration, "n2", &[], true);
    migration.migrate("n2", &[]);
    assert_eq!(migration.etcdctl("n2", &["get", "key", "--prefix"])["count"], 2);
}
