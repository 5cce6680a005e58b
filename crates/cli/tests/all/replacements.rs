//! The commands that replace the data of a member, or a member: each can be repeated.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, command, eventually, failed, signal, succeeded};
use rustix::process::Signal;
use std::fs;
use std::process::Output;

/// Runs a command in the cluster's directory, in which the data directories have the members' names.
fn run(cluster: &Cluster, line: &str) -> Output {
    let mut driftless = command(DRIFTLESS);
    driftless.current_dir(cluster.home()).env("DRIFTLESS_ENDPOINTS", cluster.client().endpoints);
    driftless.args(line.split_whitespace()).output().unwrap()
}

#[track_caller]
fn says(cluster: &Cluster, line: &str, expected: &str) {
    let text = succeeded(&run(cluster, line));
    assert!(text.contains(expected), "{text}");
}

#[track_caller]
fn refuses(cluster: &Cluster, line: &str, expected: &str) {
    let text = failed(&run(cluster, line), 1);
    assert!(text.contains(expected), "{text}");
}

#[test]
fn a_moment_replaces_the_data_and_the_log_of_a_member_until_it_is_undone() {
    let mut cluster = Cluster::of(1);
    let wal = format!("--wal-dir={}", cluster.home().join("wal").display());
    let all = cluster.initial_cluster(1);
    let start = |cluster: &mut Cluster, value| {
        cluster.start("n1", "new", &all, &[&wal]);
        cluster.expect_ready("n1");
        says(cluster, "get --prefix key", value);
    };
    start(&mut cluster, "");
    let mut backup = cluster.client().spawn(&["backup", "run", &at(&cluster, "backup")]);
    backup.expect("saved a snapshot");
    cluster.exec(&["put", "key", "restored"]);
    cluster.exec(&["put", "key", "live"]);
    refuses(&cluster, "backup set-aside backup a", "another process");
    signal(backup.pid(), Signal::TERM);
    assert!(backup.ended().success());
    fs::write(at(&cluster, "backup/notes"), "").unwrap();
    refuses(&cluster, "backup set-aside n1 a", "no files of a backup");
    refuses(&cluster, "backup set-aside typo a", "cannot read");
    refuses(&cluster, "backup export backup backup/revisions-00000001.log", "a file of the backup");
    says(&cluster, "backup set-aside backup/ a", "The old backup is in");
    assert!(fs::exists(at(&cluster, "backup/notes")).unwrap());
    says(&cluster, "backup set-aside backup a", "nothing was changed");
    says(&cluster, "backup set-aside backup b", "no new backup");
    fs::create_dir_all(at(&cluster, "unmounted")).unwrap();
    refuses(&cluster, "backup set-aside unmounted a", "its volume");
    fs::create_dir(at(&cluster, "backup/set-aside.c.new")).unwrap();
    refuses(&cluster, "backup run backup", "was interrupted");
    says(&cluster, "backup export backup.a a.db --revision 2", "revision 2 ");

    let member = format!("--name=n1 --data-dir=n1 --initial-cluster={all}");
    let restore = format!("snapshot restore a.db {member} --replace=a");
    refuses(&cluster, &restore, "--wal-dir");
    let restore = format!("{restore} {wal}");
    says(&cluster, &format!("{restore} --prepare"), "is prepared");
    refuses(&cluster, &restore, "still runs");
    cluster.stop("n1");
    says(&cluster, &restore, "n1 has the data of a");
    start(&mut cluster, "restored");
    cluster.exec(&["put", "key", "after the restore"]);
    says(&cluster, "backup export backup.a a.db --revision 2", "revision 2 ");
    says(&cluster, &restore, "choose a new label");
    refuses(&cluster, &format!("backup restore backup.a {member} --replace=a {wal}"), "source");

    let undo = |label| format!("data undo {label} --data-dir=n1 {wal}");
    refuses(&cluster, &undo("a"), "still runs");
    cluster.stop("n1");
    says(&cluster, &format!("backup restore backup.a {member} --replace=b {wal}"), "revision 3");
    refuses(&cluster, &undo("a"), "`driftless data undo b`");
    says(&cluster, &undo("b"), "from before b");
    says(&cluster, &undo("c"), "Labels in this directory: a, b.");
    start(&mut cluster, "after the restore");
    cluster.stop("n1");
    says(&cluster, &undo("a"), "from before a");
    says(&cluster, &undo("a"), "already undone");

    let [undone, moving] =
        ["undone", "old-in"].map(|it| at(&cluster, &format!("n1/replacement.a.1.{it}")));
    fs::rename(undone, moving).unwrap();
    let text = failed(&cluster.command("n1", "new", &all, &[&wal]).output().unwrap(), 2);
    assert!(text.contains("`driftless data undo a`"), "{text}");
    says(&cluster, &undo("a"), "from before a");
    start(&mut cluster, "live");
}

#[test]
fn members_of_two_restores_of_one_snapshot_refuse_each_other() {
    let mut cluster = Cluster::of_one();
    says(&cluster, "snapshot save a.db", "a.db");
    cluster.stop("n1");
    let all = cluster.initial_cluster(2);
    for (name, label) in [("n1", "a"), ("n2", "b")] {
        let member = format!("--name={name} --data-dir={name} --initial-cluster={all}");
        says(&cluster, &format!("snapshot restore a.db {member} --replace={label}"), "has the");
        cluster.restart(name, &[]);
    }
    cluster.process("n1").expect("it belongs to another cluster");
}

#[test]
fn a_member_that_loses_its_disk_after_a_restore_returns_with_its_usual_options() {
    let mut cluster = Cluster::of_three();
    cluster.exec(&["put", "key", "kept"]);
    says(&cluster, "snapshot save a.db", "a.db");
    cluster.members.kill_all();
    let all = cluster.initial_cluster(3);
    for name in ["n1", "n2", "n3"] {
        let member = format!(
            "--name={name} --data-dir={name} --initial-cluster={all} --initial-cluster-token=members"
        );
        says(&cluster, &format!("snapshot restore a.db {member} --replace=a"), "has the");
        cluster.start(name, "new", &all, &["--readmit-lost-disks"]);
    }
    cluster.expect_ready("n3");
    cluster.kill("n3");
    says(&cluster, "data set-aside b --data-dir=n3", "The old data");
    cluster.start("n3", "new", &all, &["--replace-lost-disk"]);
    cluster.expect_ready("n3");
    says(&cluster, &format!("get key --endpoints={}", cluster.endpoint("n3")), "kept");
}

#[test]
fn a_replacement_continues_after_the_removal_and_keeps_the_new_member() {
    let mut cluster = Cluster::of_three();
    cluster.exec(&["put", "key", "kept"]);
    let id =
        |cluster: &Cluster, n: usize| cluster.listed("n1")[n]["id"].as_str().unwrap().to_owned();
    let replace = |name, id: &str, url: &str| {
        format!("member replace {name} --old-id={id} --peer-urls={url}")
    };
    let (old, url) = (id(&cluster, 1), cluster.peer_url("n2"));
    let line = replace("n2", &old, &url);
    refuses(&cluster, &line, "is running");
    cluster.kill("n2");
    refuses(&cluster, &replace("n3", &old, &url), "has this name");
    refuses(&cluster, &replace("n4", &old, &url), "and not n4");
    refuses(&cluster, &replace("n2", &old, &cluster.peer_url("n3")), "has this peer URL");
    refuses(&cluster, &replace("n2", &old, "127.0.0.1"), "nothing was changed");
    refuses(&cluster, &format!("{line} --learner"), "--learner");
    refuses(&cluster, &replace("n2", "f00d", &url), "never had a member f00d");
    says(&cluster, &line, "added n2");
    says(&cluster, &line, "already made");

    // The state after a call that was interrupted between its two changes.
    cluster.changes(&["member", "remove", "n2"]);
    says(&cluster, &line, "added n2");
    let set_aside = format!("data set-aside {old} --data-dir=n2");
    says(&cluster, &set_aside, "The old data is in");
    cluster.start("n2", "existing", &cluster.initial_cluster(3), &[]);
    eventually("n2 votes", || run(&cluster, "status --check").status.success().then_some(()));
    let new = id(&cluster, 1);
    says(&cluster, &line, "already made");
    refuses(&cluster, &replace("n2", &old, &cluster.peer_url("n4")), "has this name");
    cluster.stop("n2");
    says(&cluster, &line, "already made");
    says(&cluster, &set_aside, "nothing was changed");
    cluster.restart("n2", &[]);
    cluster.expect_ready("n2");
    assert_eq!(id(&cluster, 1), new);
    says(&cluster, &format!("get key --endpoints={}", cluster.endpoint("n2")), "kept");
}

#[test]
fn a_mistyped_path_fails_and_a_file_that_cannot_be_read_is_named() {
    let mut cluster = Cluster::of_one();
    cluster.stop("n1");
    for command in ["data set-aside a", "data undo a"] {
        refuses(&cluster, &format!("{command} --data-dir=typo"), "typo does not exist");
        refuses(
            &cluster,
            &format!("{command} --data-dir=n1 --wal-dir=typo"),
            "typo does not exist",
        );
        refuses(&cluster, &format!("{command} --data-dir=n1/member"), "no data of a member");
    }
    assert!(!fs::exists(at(&cluster, "typo")).unwrap());
    for name in ["boots", "lock", "identity"] {
        let file = cluster.files("n1").join(name);
        let content = fs::read(&file).unwrap();
        // Root can read any file, but cannot open a folder for writing.
        fs::remove_file(&file).and_then(|()| fs::create_dir(&file)).unwrap();
        refuses(&cluster, "hand-back n1", name);
        fs::remove_dir(&file).and_then(|()| fs::write(&file, content)).unwrap();
    }
}

#[test]
fn a_restore_warns_if_it_replaces_no_data() {
    let mut cluster = Cluster::of_one();
    says(&cluster, "snapshot save a.db", "a.db");
    cluster.stop("n1");
    for step in ["--prepare", ""] {
        let restore = format!("snapshot restore a.db --replace=a {step}");
        says(&cluster, &format!("{restore} --data-dir=typo"), "typo had no data of a member");
        let text = succeeded(&run(&cluster, &format!("{restore} --data-dir=n1")));
        assert!(!text.contains("Warning"), "{text}");
    }
}

#[test]
fn a_recovery_refuses_a_copy_that_names_the_log_of_the_original() {
    let mut cluster = Cluster::of(2);
    let all = cluster.initial_cluster(2);
    let wal = format!("--wal-dir={}", at(&cluster, "wal"));
    cluster.start("n1", "new", &all, &[&wal]);
    cluster.start("n2", "new", &all, &[]);
    cluster.expect_ready("n1");
    cluster.members.kill_all();
    let mut copy = command("cp");
    succeeded(&copy.current_dir(cluster.home()).args(["-r", "n1", "copy"]).output().unwrap());
    refuses(&cluster, "recover copy", "belongs to the member in");
    says(&cluster, "recover n1", "`driftless data set-aside`");
}

fn at(cluster: &Cluster, name: &str) -> String {
    cluster.home().join(name).to_str().unwrap().to_owned()
}
