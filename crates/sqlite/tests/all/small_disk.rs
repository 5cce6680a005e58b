//! A member on a small disk, in a container without a temporary directory.

use crate::support::{Member, builder, read, run};
use driftless::CallError;
use driftless_harness::{Cluster, command, eventually_async, report_skipped, skip_without_linux};

const NAME: &str = "small_disk::deletions_end_the_refusal_of_a_full_disk";
const IS_INSIDE: &str = "DRIFTLESS_TEST_IS_IN_NAMESPACE";

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn deletions_end_the_refusal_of_a_full_disk() {
    if std::env::var_os(IS_INSIDE).is_some() {
        return fill_and_delete().await;
    }
    if skip_without_linux("a small file system") {
        return;
    }
    if !command("unshare").args(["-rm", "true"]).status().is_ok_and(|status| status.success()) {
        return report_skipped("a small file system needs user namespaces");
    }

    // SQLite takes the first directory that its user may write, and cannot create a file in this one.
    let home = tempfile::tempdir().unwrap();
    let script = format!(
        "mount -t tmpfs -o size=280m none \"$TMPDIR\" && exec \"$0\" --ignored --exact {NAME}"
    );
    let mut test = command("unshare");
    test.args(["-rm", "sh", "-c", &script]).arg(std::env::current_exe().unwrap());
    let output = test
        .env(IS_INSIDE, "1")
        .env("TMPDIR", home.path())
        .env("SQLITE_TMPDIR", "/proc")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}

async fn fill_and_delete() {
    let cluster = Cluster::of(1);
    let member: Member =
        builder(&cluster, 1).snapshot_every_entries(1_000_000).start().unwrap().handle();
    let insert = async || run(&member, "INSERT INTO numbers VALUES (NULL, zeroblob(500000))").await;
    insert().await.unwrap();
    run(&member, "UPDATE numbers SET padding = randomblob(500000)").await.unwrap();

    for _ in 0..2 {
        while insert().await.inspect_err(|error| assert_eq!(*error, CallError::DiskFull)).is_ok() {}
        let rows: u64 = read(&member, "SELECT count(*) FROM numbers").await.parse().unwrap();
        assert!(rows > 200, "{rows}");

        run(&member, "DELETE FROM numbers WHERE rowid IN (SELECT rowid FROM numbers ORDER BY rowid LIMIT 160)").await.unwrap();
        eventually_async("the member accepts commands again", async || insert().await.ok()).await;
    }
}
