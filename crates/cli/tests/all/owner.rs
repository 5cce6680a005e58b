//! Commands that root runs on the data directory of another user.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, command, driftless, report_skipped, succeeded};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};

const USER: u32 = 61_234;

#[test]
fn root_leaves_files_that_the_user_of_the_member_can_open() {
    if !rustix::process::geteuid().is_root() {
        return report_skipped("only root can give files away");
    }
    let mut cluster = Cluster::of_one();
    let at = |name: &str| cluster.home().join(name).to_str().unwrap().to_owned();
    let [file, service, data, wal, imported, private] =
        ["a.db", "service", "service/a/data", "service/b/wal", "service/imported", "private"]
            .map(at);
    cluster.exec(&["snapshot", "save", &file]);
    cluster.stop("n1");
    fs::create_dir(&service).unwrap();
    chown(&service, Some(USER), Some(USER)).unwrap();
    let files_of_root = || {
        let find = [&service, "-user", "0", "!", "-type", "l"];
        succeeded(&command("find").args(find).output().unwrap())
    };
    let members = format!("--initial-cluster={}", cluster.initial_cluster(2));
    let (data_dir, wal_dir) = (format!("--data-dir={data}"), format!("--wal-dir={wal}"));
    succeeded(&driftless([
        "snapshot",
        "restore",
        &file,
        "--name=n1",
        &members,
        &data_dir,
        &wal_dir,
    ]));
    succeeded(&driftless(["import", &file, "--data-dir", &imported]));
    assert_eq!(files_of_root(), "");

    let restore = ["snapshot", "restore", &file, "--name=n1", &members, &data_dir, &wal_dir];
    succeeded(&command(DRIFTLESS).args(restore).arg("--replace=a").output().unwrap());
    assert_eq!(files_of_root(), "");
    succeeded(&driftless(["data", "undo", "a", &data_dir, &wal_dir]));

    fs::create_dir(&private).unwrap();
    let key = format!("{private}/key");
    fs::write(&key, "").unwrap();
    symlink(&private, format!("{data}/member/folder")).unwrap();
    symlink(&key, format!("{data}/member/file")).unwrap();
    succeeded(&driftless(["recover", &data]));
    assert_eq!(files_of_root(), "");
    cluster.restart("n1", &[&data_dir, &wal_dir]);
    cluster.expect_ready("n1");
    cluster.stop("n1");
    assert_eq!(files_of_root(), "");

    let second_name = format!("{data}/member/second-name");
    fs::hard_link(&key, &second_name).unwrap();
    succeeded(&driftless(["hand-back", &data]));
    assert_eq!(files_of_root().trim(), second_name);
    assert_eq!([private, key].map(|it| fs::metadata(it).unwrap().uid()), [0, 0]);
}
