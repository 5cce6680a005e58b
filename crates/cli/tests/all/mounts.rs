//! A command refuses a mount point that it would have to rename, before it changes anything.

use crate::common::cluster::Cluster;
use crate::common::migration::files_in;
use crate::common::{DRIFTLESS, Process, command, failed, has_etcd, report_skipped, succeeded};
use driftless_harness::{READY, ServerMember, initial_cluster};
use std::path::Path;
use std::process::Command;

/// The program in a namespace in which `folder` is a bind mount. That has the device number of its parent.
fn with_mount(folder: &Path) -> Command {
    let mut unshare = command("unshare");
    unshare.args(["-Urm", "sh", "-c", r#"mount --bind "$0" "$0" && exec timeout 60 "$@""#]);
    unshare.arg(folder).arg(DRIFTLESS);
    unshare
}

fn can_mount() -> bool {
    let home = tempfile::tempdir().unwrap();
    let works =
        with_mount(home.path()).arg("--version").output().is_ok_and(|it| it.status.success());
    if !works {
        report_skipped("nothing can be mounted in a user namespace here");
    }
    works
}

#[test]
fn a_bind_mount_in_the_directory_of_etcd_is_refused_before_the_fence() {
    if !has_etcd() || !can_mount() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let member = ServerMember::on_loopback("n1");
    let options = member.options(home.path(), &initial_cluster([&member]));
    let etcd_serves = || Process::spawn(command("etcd").args(&options)).expect(READY);
    let names_mount = |folder, subcommand| {
        let output =
            with_mount(&home.path().join(folder)).arg(subcommand).args(&options).output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
            .contains("is a mount point")
    };
    etcd_serves();
    for folder in ["member/wal", "member/snap"] {
        assert!(names_mount(folder, "preflight") && names_mount(folder, "serve"), "{folder}");
    }
    assert!(!names_mount("member", "preflight"));
    etcd_serves();
}

#[test]
fn a_mount_point_is_refused_only_by_the_commands_that_rename_it() {
    if !can_mount() {
        return;
    }
    let mut cluster = Cluster::of(1);
    let home = cluster.home().to_owned();
    cluster.start(
        "n1",
        "new",
        &cluster.initial_cluster(1),
        &["--wal-dir", home.join("wal").to_str().unwrap()],
    );
    cluster.expect_ready("n1");
    cluster.stop("n1");
    let run = |folder: &str, line: &str| {
        with_mount(&home.join(folder))
            .args(line.split(' '))
            .arg("--wal-dir=wal")
            .current_dir(&home)
            .output()
            .unwrap()
    };
    let (set_aside, hand_back) = ("data set-aside a --data-dir n1", "hand-back n1");
    let before = files_in(&home);
    for (folder, line) in [
        ("n1/member", set_aside),
        ("wal/driftless", set_aside),
        ("n1/member/driftless", hand_back),
        ("wal/driftless", hand_back),
    ] {
        let refusal = failed(&run(folder, line), 1);
        assert!(refusal.contains(&format!("{folder} is a mount point")), "{refusal}");
        assert_eq!(files_in(&home), before);
    }
    succeeded(&run("n1", set_aside));
    succeeded(&run("wal", "data undo a --data-dir n1"));
    succeeded(&run("n1/member", hand_back));
}
