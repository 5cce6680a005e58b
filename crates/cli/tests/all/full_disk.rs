//! Members whose own data fill their disk, a small tmpfs. The tests need the permission to
//! mount and are skipped with a message without it.

use crate::common::cluster::Cluster;
use crate::common::migration::Migration;
use crate::common::{Client, DRIFTLESS, Process, command, eventually, get, has_etcd, succeeded};
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

/// A tmpfs mounted on a member's data directory; unmounted on drop.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(cluster: &Cluster, name: &str, mib: u32) -> Option<Self> {
        let directory = cluster.data_dir(name);
        fs::create_dir(&directory).expect("temporary directory");
        let size = format!("size={mib}m");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &size, "none"]).arg(&directory);
        let is_mounted = mount.output().is_ok_and(|output| output.status.success());
        if !is_mounted {
            driftless_harness::report_skipped("nothing can be mounted here");
            return None;
        }
        Some(Self(directory))
    }

    fn used_bytes(&self) -> u64 {
        let disk = rustix::fs::statvfs(&self.0).expect("it is mounted");
        (disk.f_blocks - disk.f_bavail) * disk.f_frsize
    }

    fn resize(&self, size: u64) {
        let mut mount = Command::new("mount");
        mount.arg(format!("-oremount,size={size}")).arg(&self.0);
        succeeded(&mount.output().expect("it has mounted the disk"));
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Detached at once, and released when the member has ended.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// Stores a value of 1 MB through this member.
fn put_large(cluster: &Cluster, name: &str, key: &str) -> Output {
    let mut put = command(DRIFTLESS)
        .args(["put", key, "-", "--endpoints", &cluster.endpoint(name)])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("program is built");
    let value = vec![b'v'; 1_000_000];
    put.stdin.take().expect("stream is piped").write_all(&value).expect("program reads stdin");
    put.wait_with_output().expect("program exits")
}

#[test]
fn space_can_be_freed_after_the_store_filled_the_disk() {
    let mut cluster = Cluster::of(1);
    let Some(_disk) = SmallDisk::mount(&cluster, "n1", 200) else { return };
    cluster.start("n1", "new", &cluster.initial_cluster(1), &[]);
    cluster.expect_ready("n1");
    let mut stored = 0;
    let refused = loop {
        let put = put_large(&cluster, "n1", &format!("big/{stored}"));
        if !put.status.success() {
            break String::from_utf8_lossy(&put.stderr).into_owned();
        }
        stored += 1;
        assert!(stored < 200, "the disk never filled up");
    };
    assert!(stored > 20, "{stored}");
    assert!(refused.contains("database space exceeded"), "{refused}");
    let endpoint = cluster.endpoint("n1");
    // The alarm can follow the refusal, and a snapshot can free some space again.
    eventually("the alarm is raised", || {
        stored += 1;
        put_large(&cluster, "n1", &format!("big/{stored}"));
        let health = get(&endpoint, "/health").ok()?;
        (health.contains(" 503 ") && health.contains("ALARM NOSPACE")).then_some(())
    });

    cluster.exec(&["del", "--prefix", "big/"]);
    cluster.exec(&["compact"]);
    eventually("there is space again", || {
        put_large(&cluster, "n1", "after").status.success().then_some(())
    });
    eventually("the alarm is over", || {
        get(&endpoint, "/health").ok()?.contains(" 200 ").then_some(())
    });
    // All data is there after a restart.
    cluster.stop("n1");
    cluster.start("n1", "new", &cluster.initial_cluster(1), &[]);
    cluster.expect_ready("n1");
    assert_eq!(cluster.exec(&["get", "--prefix", "", "--count"]), "1\n");
}

/// The freed space is less than the old size of the store, so the member must also keep less free for a copy.
#[test]
fn a_compaction_ends_the_refusal_after_another_program_has_filled_the_disk() {
    let mut cluster = Cluster::of(1);
    let Some(_disk) = SmallDisk::mount(&cluster, "n1", 1000) else { return };
    cluster.start("n1", "new", &cluster.initial_cluster(1), &["--snapshot-count=20"]);
    cluster.expect_ready("n1");
    let load = ["--load", "--keep-keys", "--keyspace=300", "--value-size=1000000", "--clients=2"];
    cluster.exec(&[&["bench", "get", "--warmup=1ms", "--seconds=1"], &load[..]].concat());

    let mut other = fs::File::create(cluster.data_dir("n1").join("other")).expect("it has space");
    while other.write_all(&[1; 1 << 13]).is_ok() {}
    let is_healthy =
        |code| get(&cluster.endpoint("n1"), "/health").ok()?.contains(code).then_some(());
    eventually("the alarm is raised", || is_healthy(" 503 "));
    // The program also takes what the member frees by itself, so the next checkpoint has no space.
    for _ in 0..20 {
        while other.write_all(&[1; 1 << 13]).is_ok() {}
        std::thread::sleep(Duration::from_millis(100));
    }

    cluster.exec(&["del", "bench/0000000000", "bench/0000000200"]);
    cluster.exec(&["compact"]);
    eventually("the alarm is over", || is_healthy(" 200 "));
    assert!(put_large(&cluster, "n1", "after").status.success());
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_leader_with_a_full_disk_transfers_its_leadership() {
    let mut cluster = Cluster::of(3);
    let Some(_disk) = SmallDisk::mount(&cluster, "n1", 150) else { return };
    let all = cluster.initial_cluster(3);
    for (name, rank) in [("n1", "0"), ("n2", "1"), ("n3", "2")] {
        cluster.start(name, "new", &all, &["--election-rank", rank]);
    }
    for name in ["n1", "n2", "n3"] {
        cluster.expect_ready(name);
    }
    if cluster.leader() != "n1" {
        cluster.client().repeat(&["move-leader", "n1"]);
    }
    for number in 0..120 {
        let key = format!("big/{number}");
        // A member without free space refuses writes; the others do not.
        eventually("a value is stored", || {
            let mut names = ["n1", "n2", "n3"].into_iter();
            names.find(|name| put_large(&cluster, name, &key).status.success())
        });
    }
    assert_ne!(cluster.leader(), "n1");
    assert_eq!(cluster.exec(&["get", "--prefix", "big/", "--count"]), "120\n");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn downloads_that_hang_fail_no_write_and_end_only_if_there_are_several() {
    let mut cluster = Cluster::of(1);
    let Some(_disk) = SmallDisk::mount(&cluster, "n1", 600) else { return };
    cluster.start("n1", "new", &cluster.initial_cluster(1), &["--value-cache-bytes=1000000"]);
    cluster.expect_ready("n1");
    let overwrite_50_mb = || {
        for key in 0..50 {
            succeeded(&put_large(&cluster, "n1", &key.to_string()));
        }
        cluster.exec(&["compact"]);
    };
    overwrite_50_mb();

    let begin_download = || {
        let mut download = TcpStream::connect(cluster.endpoint("n1")).expect("it listens");
        let request = "POST /v3/maintenance/snapshot HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n\
                       Content-Length: 2\r\n\r\n{}";
        download.write_all(request.as_bytes()).expect("it reads");
        download.read_exact(&mut [0; 1000]).expect("the download begins");
        download
    };
    let succeeds = |mut download: TcpStream| {
        let mut rest = String::new();
        download.read_to_string(&mut rest).expect("the response ends");
        let last_line = rest.lines().rfind(|line| line.starts_with('{')).expect("it has messages");
        let has_failed = last_line.contains("several downloads kept more");
        assert!(has_failed || rest.len() > 50_000_000, "{last_line:.200}");
        !has_failed
    };

    let only = begin_download();
    (0..12).for_each(|_| overwrite_50_mb());
    assert!(succeeds(only));

    let mut downloads = Vec::new();
    for _ in 0..12 {
        downloads.push(begin_download());
        overwrite_50_mb();
    }
    assert!(succeeds(downloads.pop().expect("the youngest")));
    assert!(!succeeds(downloads.swap_remove(0)));
}

#[test]
fn a_backup_reports_its_full_disk_and_recovers_when_old_files_expire() {
    let cluster = Cluster::of_one();
    let Some(disk) = SmallDisk::mount(&cluster, "backup", 14) else { return };
    for key in ["a", "b", "c", "d"] {
        assert!(put_large(&cluster, "n1", key).status.success());
    }
    let mut backup = command(DRIFTLESS);
    backup.args(["backup", "run", "--keep=6s", "--snapshot-every=1s"]).arg(&disk.0);
    let mut backup = Process::spawn(backup.args(["--endpoints", &cluster.endpoint("n1")]));
    let verifies = || {
        command(DRIFTLESS)
            .args(["backup", "verify"])
            .arg(&disk.0)
            .output()
            .unwrap()
            .status
            .success()
    };

    backup.expect("No space left");
    eventually("the check fails", || (!verifies()).then_some(()));
    backup.expect("saved a snapshot");
    // The disk is full again a second later, so the interruption must end at once, although the cluster is idle.
    let next_line = backup.expect("");
    assert!(next_line.contains("the backup works again"), "{next_line}");
    eventually("the check passes", || verifies().then_some(()));
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_migration_refuses_no_write_with_the_space_that_its_guide_asks_for() {
    if !has_etcd() {
        return;
    }
    let (mut migration, names) = (Migration::new(3, false), ["n1", "n2", "n3"]);
    let disks = names.iter().map(|name| SmallDisk::mount(&migration.cluster, name, 1000));
    let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
    migration.bootstrap();
    let load = ["--load", "--keep-keys", "--keyspace=2000", "--value-size=100000", "--seconds=1"];
    migration.cluster.exec(&[&["bench", "get", "--warmup=1ms", "--clients=4"], &load[..]].concat());

    // etcd stops gracefully, so that its database has all values.
    for (name, disk) in names.iter().zip(&disks) {
        let size = migration.etcdctl(name, &["endpoint", "status"])[0]["Status"]["dbSize"].as_u64();
        migration.stop(name);
        disk.resize(disk.used_bytes() + 2 * size.expect("a size") + (129 << 20));
    }
    for name in names {
        migration.start("driftless", name, &[]);
    }
    for name in names {
        migration.cluster.process(name).expect("serving clients");
        migration.cluster.expect_ready(name);
    }

    // Without a checkpoint, a member may still need space for its values.
    let has_checkpoint = |name: &&str| {
        let files = fs::read_dir(migration.cluster.files(name).join("snapshots"));
        let sizes = files.into_iter().flatten().filter_map(|it| it.ok()?.metadata().ok());
        (1..1 << 20).contains(&sizes.map(|file| file.len()).sum::<u64>())
    };
    let mut rounds = 0;
    eventually("all members have stored their values, and take writes", || {
        migration.cluster.exec(&["put", "key", "value", "--timeout=30"]);
        for name in names {
            let health = get(&migration.cluster.endpoint(name), "/health").unwrap_or_default();
            assert!(!health.contains("NOSPACE"), "{name}: {health}");
        }
        rounds += u32::from(names.iter().all(has_checkpoint));
        (rounds == 5).then_some(())
    });
}

/// While the snapshot arrives, the follower has less space than it keeps free.
#[test]
#[ignore = "long: .ci/run runs it"]
fn a_follower_receives_a_snapshot_into_the_space_that_it_keeps_free() {
    let mut cluster = Cluster::of(3);
    let Some(disk) = SmallDisk::mount(&cluster, "n3", 1500) else { return };
    let start = |cluster: &mut Cluster, name| {
        let options = ["--snapshot-count=500", "--snapshot-catchup-entries=1"];
        cluster.start(name, "new", &cluster.initial_cluster(3), &options);
    };
    let fill = |cluster: &Cluster| {
        let revision = cluster.json(&["del", "bench/", "--prefix"])["revision"].to_string();
        cluster.exec(&["compact", &revision]);
        let load = ["--load", "--keep-keys", "--keyspace=3000", "--value-size=100000"];
        cluster.exec(&[&["bench", "get", "--seconds=1", "--clients=4"], &load[..]].concat());
    };
    for name in ["n1", "n2", "n3"] {
        start(&mut cluster, name);
    }
    cluster.expect_ready("n3");
    fill(&cluster);
    Client { endpoints: cluster.endpoint("n3") }.repeat(&["put", "key", "value"]);
    cluster.stop("n3");

    // A leader keeps the entries of a follower that has answered recently.
    for name in ["n1", "n2"] {
        cluster.stop(name);
        start(&mut cluster, name);
    }
    cluster.client().repeat(&["put", "key", "value"]);
    fill(&cluster);

    // The first attempt fails, and the next one has a little more space than it needs.
    let used = disk.used_bytes();
    disk.resize(used + 100_000_000);
    start(&mut cluster, "n3");
    cluster.process("n3").expect("No space left on device");
    disk.resize(used + 420_000_000);
    cluster.expect_ready("n3");
    eventually("it has space for writes again", || {
        let health = get(&cluster.endpoint("n3"), "/health").ok()?;
        health.contains(r#""health":"true""#).then_some(())
    });
}
