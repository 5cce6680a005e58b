//! Members with real files: the data is stored once, and reaches other members and backups unchanged.

use crate::support::{
    EVERYTHING, FIRST, Member, Notes, SCHEMA, Step, VIRTUAL_COLUMN, builder, database, failure,
    fill, read, refusal, run, start, steps,
};
use driftless::{Client, Handle};
use driftless_harness::{Cluster, TIMEOUT, eventually, eventually_async};
use driftless_sqlite::Sqlite;
use driftless_sqlite::rusqlite::{Connection, OpenFlags};
use std::fs;
use std::path::Path;
use std::time::Duration;

fn start_all(cluster: &Cluster) -> Vec<Member> {
    (1..=3).map(|id| start(cluster, id)).collect()
}

fn snapshot_files(cluster: &Cluster, id: usize) -> usize {
    fs::read_dir(cluster.data_dir(id).join("snapshots")).unwrap().count()
}

pub(crate) async fn stop<const V: usize>(member: &Member<V>) {
    Handle::clone(member).stop_gracefully(TIMEOUT).await;
}

pub(crate) async fn await_confirmation<const V: usize>(member: &Member<V>) {
    let mut comparison = member.watch_comparison();
    let confirmed = comparison.wait_for(|it| it.is_confirmed && it.differing.is_empty());
    tokio::time::timeout(TIMEOUT, confirmed)
        .await
        .expect("the member agrees with the others")
        .unwrap();
}

fn assert_intact(file: &Path) {
    let connection = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
    assert_eq!(
        connection.query_row("PRAGMA integrity_check", [], |row| row.get(0)),
        Ok("ok".to_owned())
    );
}

#[tokio::test]
async fn a_restart_keeps_sessions_and_timers_and_needs_no_snapshot() {
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    fill(&member).await;
    let client = Client::<Sqlite<Notes>>::connect("notes", cluster.clients()).await.unwrap();
    let (id, insert) = (
        client.request_id().await.unwrap(),
        steps("INSERT INTO numbers VALUES (100, random()) RETURNING padding"),
    );
    let reply = client.call_once(id, insert.clone()).await.unwrap();
    member
        .call(vec![Step::After(Duration::from_secs(1), steps("INSERT INTO likes VALUES ('ada')"))])
        .await
        .unwrap();
    let before = read(&member, EVERYTHING).await;
    assert!(member.status().snapshot.is_some());
    member.stop().await;

    let member: Member = start(&cluster, 1);
    assert_eq!(client.call_once(id, insert).await.unwrap(), reply);
    assert_eq!(read(&member, EVERYTHING).await, before);
    eventually_async("the timer fires", async || {
        (read(&member, "SELECT count(*) FROM likes").await == "1").then_some(())
    })
    .await;
    let metrics = member.metrics();
    assert!(metrics.applied < 10 && metrics.snapshots_loaded == 0, "{metrics:?}");
    assert_eq!(snapshot_files(&cluster, 1), 0);
}

#[tokio::test]
async fn a_member_with_an_empty_disk_gets_all_parts_of_a_schema_while_commands_go_on() {
    let cluster = Cluster::of(3);
    let mut members = start_all(&cluster);
    fill(&members[0]).await;
    stop(&members[2]).await;
    fs::remove_dir_all(cluster.data_dir(3)).unwrap();

    members[2] = builder(&cluster, 3).replace_lost_disk().start().unwrap().handle();
    eventually_async("the member loads a copy", async || {
        run(&members[0], "INSERT INTO numbers VALUES (random() % 1000000000, randomblob(9000))")
            .await
            .unwrap();
        (members[2].metrics().snapshots_loaded > 0).then_some(())
    })
    .await;
    assert_eq!(
        run(&members[2], "INSERT INTO notes (author, text) VALUES ('bo', 'raft') RETURNING id")
            .await
            .unwrap(),
        "41"
    );
    assert_eq!(read(&members[2], EVERYTHING).await, read(&members[0], EVERYTHING).await);
    await_confirmation(&members[2]).await;

    eventually("the copies are removed", || {
        (1..=3).all(|id| snapshot_files(&cluster, id) == 0).then_some(())
    });
    stop(&members[2]).await;
    assert_intact(&database(&cluster, 3));
}

/// The rows are large enough that the WAL is moved to the database and begins again during the exports.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn exports_under_load_are_consistent_and_the_wal_stays_short() {
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    run(&member, "INSERT INTO authors (name) VALUES ('ada')").await.unwrap();
    let writer = member.clone();
    let load = tokio::spawn(async move {
        for number in 1..=3000 {
            let script = format!(
                "REPLACE INTO numbers VALUES ({number} % 100, zeroblob(100000 + abs(random() % 100000)) || {number});
                 UPDATE authors SET notes = (SELECT total(length(CAST(padding AS BLOB))) FROM numbers WHERE number = {number} % 100)
                    + notes - ifnull((SELECT text FROM notes WHERE id = {number} % 100), 0);
                 REPLACE INTO notes (id, text) SELECT number, length(CAST(padding AS BLOB)) FROM numbers WHERE number = {number} % 100;
                 DELETE FROM search"
            );
            run(&writer, &script).await.unwrap();
        }
    });

    let (file, wal) =
        (cluster.home().join("export"), cluster.data_dir(1).join("state/database.sqlite-wal"));
    let mut exports = 0;
    while !load.is_finished() {
        member.export(&file).await.unwrap();
        assert_intact(&file);
        let fits = "SELECT notes = (SELECT total(length(CAST(padding AS BLOB))) FROM numbers) FROM authors";
        assert_eq!(
            Connection::open(&file).unwrap().query_row(fits, [], |row| row.get(0)),
            Ok(true)
        );
        assert!(wal.metadata().unwrap().len() < 250 << 20);
        exports += 1;
    }
    load.await.unwrap();
    assert!(exports > 3);
}

#[tokio::test]
async fn a_damaged_database_is_replaced_by_that_of_the_others() {
    let cluster = Cluster::of(3);
    let mut members = start_all(&cluster);
    fill(&members[0]).await;
    let expected = read(&members[0], EVERYTHING).await;
    let file = database(&cluster, 3);
    let page_of = |table: &str| {
        let root = "SELECT rootpage FROM sqlite_schema WHERE name = ?";
        let page: usize =
            Connection::open(&file).unwrap().query_row(root, [table], |row| row.get(0)).unwrap();
        (page - 1) * 4096
    };
    let overwrite = |at: usize| {
        let mut bytes = fs::read(&file).unwrap();
        bytes[at..at + 100].fill(0xee);
        fs::write(&file, bytes).unwrap();
    };

    let damages: [(&str, &dyn Fn()); 7] = [
        ("deleted", &|| fs::remove_file(&file).unwrap()),
        ("truncated", &|| {
            fs::File::options().write(true).open(&file).unwrap().set_len(10_000).unwrap();
        }),
        ("header", &|| overwrite(0)),
        ("rows of the library", &|| overwrite(page_of("_driftless"))),
        ("rows of the application", &|| overwrite(page_of("likes"))),
        ("R-tree", &|| {
            Connection::open(&file).unwrap().execute_batch("UPDATE places SET east = 9").unwrap();
        }),
        ("edited", &|| {
            Connection::open(&file).unwrap().execute_batch("UPDATE notes SET text = 'x'").unwrap();
        }),
    ];
    for (what, damage) in damages {
        stop(&members[2]).await;
        damage();
        members[2] = start(&cluster, 3);
        eventually(what, || (members[2].metrics().snapshots_loaded > 0).then_some(()));
        await_confirmation(&members[2]).await;
        assert_eq!(read(&members[2], EVERYTHING).await, expected, "{what}");
    }

    // No comparison reads an index. The command that does must not get an answer from it, although it ignores the error.
    stop(&members[2]).await;
    overwrite(page_of("by_day"));
    members[2] = start(&cluster, 3);
    let ignoring = vec![Step::Try("INSERT INTO notes (text) VALUES ('raft')".into())];
    assert!(members[2].call(ignoring).await.unwrap_err().may_be_done());
    assert!(failure(&members[2]).await.contains("the database is damaged"));
    members[2] = start(&cluster, 3);
    assert_eq!(read(&members[2], EVERYTHING).await, read(&members[0], EVERYTHING).await);
    assert!(file.with_file_name("damaged.sqlite").exists());
}

#[tokio::test]
async fn a_sole_member_keeps_a_database_that_has_lost_a_row_of_the_library() {
    for (damage, kept) in [
        ("DELETE FROM _driftless WHERE key = x'00'", "damaged.sqlite"),
        ("DELETE FROM _driftless WHERE key = x'01'", "damaged.sqlite"),
        ("UPDATE _driftless SET value = x'' WHERE key = x'01'", "without-position.sqlite"),
    ] {
        let cluster = Cluster::of(1);
        let member: Member = start(&cluster, 1);
        fill(&member).await;
        stop(&member).await;
        let file = database(&cluster, 1);
        Connection::open(&file).unwrap().execute_batch(damage).unwrap();

        for _ in 0..2 {
            let why = match builder::<FIRST>(&cluster, 1).start() {
                Ok(member) => failure(&member.handle()).await,
                Err(error) => error.to_string(),
            };
            assert!(why.contains("has lost data"), "{why}");
        }
        // The empty database in its place is damaged too, and must not replace it.
        fs::write(&file, [0xee; 4096]).unwrap();
        drop(builder::<FIRST>(&cluster, 1).start());
        let kept = Connection::open(file.with_file_name(kept)).unwrap();
        assert_eq!(kept.query_row("SELECT count(*) FROM notes", [], |row| row.get(0)), Ok(32));
    }
}

#[tokio::test]
async fn a_database_of_another_cluster_or_program_is_refused_and_kept() {
    let [short, long] = [Cluster::of(1), Cluster::of(1)];
    for (cluster, commands) in [(&short, 1), (&long, 30)] {
        let member: Member = start(cluster, 1);
        for number in 0..commands {
            run(&member, &format!("INSERT INTO numbers VALUES ({number}, 0)")).await.unwrap();
        }
        stop(&member).await;
    }
    let plain = short.home().join("plain");
    Connection::open(&plain).unwrap().execute_batch(SCHEMA).unwrap();

    let read_file = |file: &Path| fs::read(file).unwrap();
    let [of_short, of_long, plain] =
        [&database(&short, 1), &database(&long, 1), &plain].map(|it| read_file(it));
    for (cluster, content, reason) in [
        (&long, &of_short, "another cluster"),
        (&short, &of_long, "another cluster"),
        (&long, &plain, "start_from"),
    ] {
        fs::write(database(cluster, 1), content).unwrap();
        let refusal = refusal::<FIRST>(builder(cluster, 1));
        assert!(refusal.contains(reason), "{refusal}");
        assert!(read_file(&database(cluster, 1)) == *content, "the database has changed");
    }

    fs::write(database(&long, 1), of_long).unwrap();
    assert_eq!(read::<FIRST>(&start(&long, 1), "SELECT count(*) FROM numbers").await, "30");
}

#[tokio::test]
async fn a_cluster_starts_from_an_existing_database_and_sqlite_opens_its_export() {
    let cluster = Cluster::of(3);
    let file = cluster.home().join("old 100%?.db");
    let old = Connection::open(&file).unwrap();
    old.execute_batch("PRAGMA page_size = 1024; PRAGMA journal_mode = WAL").unwrap();
    old.execute_batch(&SCHEMA.replace("(number UNIQUE, padding)", "(number UNIQUE)")).unwrap();
    old.execute_batch("INSERT INTO authors (name) VALUES ('cy'); INSERT INTO notes (id, author, text) VALUES (7, 'cy', 'raft')").unwrap();
    let refused = || refusal::<FIRST>(builder(&cluster, 1).start_from(&file));
    assert!(refused().contains("-wal"), "{}", refused());
    drop(old);
    assert!(refused().contains("lacks the column numbers.padding"), "{}", refused());
    Connection::open(&file)
        .unwrap()
        .execute_batch("ALTER TABLE numbers ADD COLUMN padding")
        .unwrap();
    let change = |statement| Connection::open(&file).unwrap().execute_batch(statement).unwrap();
    change("INSERT INTO numbers (rowid) VALUES (9223372036854775807)");
    assert!(refused().contains("numbers has the largest possible row ID"), "{}", refused());
    change("DELETE FROM numbers");

    let before = fs::read(&file).unwrap();
    let members: Vec<Member> = (1..=3)
        .map(|id| builder(&cluster, id).start_from(&file).start().unwrap().handle())
        .collect();
    fill(&members[1]).await;
    assert_eq!(
        read(&members[2], "SELECT min(rowid) FROM search WHERE search MATCH 'raft'").await,
        "7"
    );
    await_confirmation(&members[0]).await;
    assert!(fs::read(&file).unwrap() == before);

    let export = cluster.home().join("export");
    members[0].export(&export).await.unwrap();
    assert_intact(&export);
    let restored = Cluster::of(1);
    let content = fs::read(&export).unwrap();
    for length in [content.len() - 1, 4096] {
        fs::write(&file, &content[..length]).unwrap();
        let refusal = refusal::<FIRST>(builder(&restored, 1).start_from(&file));
        assert!(refusal.contains("truncated") || refusal.contains("incomplete"), "{refusal}");
    }
    let member: Member = builder(&restored, 1).start_from(&export).start().unwrap().handle();
    assert_eq!(read(&member, EVERYTHING).await, read(&members[0], EVERYTHING).await);
}

#[test]
fn a_host_refuses_an_application_in_sqlite() {
    let home = tempfile::tempdir().unwrap();
    let groups = driftless::Groups::new().bytes(.., |_, _| <crate::support::Machine>::new());
    let builder = driftless::Builder::new(driftless::NodeId(1), "test", home.path(), groups);
    let refusal = builder.members(["127.0.0.1:0"]).start_host().unwrap_err().to_string();
    assert!(refusal.contains("cannot keep the files"), "{refusal}");
}

#[tokio::test]
async fn an_export_has_the_row_ids_and_no_deleted_rows() {
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    fill(&member).await;
    let script = "INSERT INTO likes VALUES ('ada'), ('bo'), ('ada'); DELETE FROM likes WHERE rowid = 2;
        INSERT INTO numbers VALUES (-1, 'a ' || 'secret'), (-2, format('%.*c', 2000000, 'x') || 'a ' || 'secret')";
    run(&member, script).await.unwrap();
    run(&member, "DELETE FROM numbers WHERE number < 0").await.unwrap();

    let export = cluster.home().join("export");
    let last = member.export(&export).await.unwrap();
    assert!(last.index.0 > 40);
    let content = fs::read(&export).unwrap();
    assert!(content.len() < 500_000 && !content.windows(8).any(|it| it == b"a secret"));
    assert!(!member.prometheus().contains("\ndriftless_state_bytes 0\n"));
    let names = fs::read_dir(cluster.data_dir(1).join("state")).unwrap();
    assert!(names.flatten().all(|it| it.file_name().to_string_lossy().starts_with("database")));

    let restored = Cluster::of(1);
    let copy: Member = builder(&restored, 1).start_from(&export).start().unwrap().handle();
    assert_eq!(read(&copy, "SELECT rowid FROM likes").await, "1 3");
    assert_eq!(read(&copy, EVERYTHING).await, read(&member, EVERYTHING).await);
}

#[tokio::test]
async fn members_compare_a_table_whose_virtual_column_fails() {
    let cluster = Cluster::of(3);
    let members: Vec<Member<VIRTUAL_COLUMN>> = (1..=3).map(|id| start(&cluster, id)).collect();
    run(&members[2], "INSERT INTO numbers VALUES (2, '{}')").await.unwrap();
    await_confirmation(&members[2]).await;

    stop(&members[2]).await;
    let edit = "UPDATE numbers SET padding = '[]' WHERE number = 2";
    Connection::open(database(&cluster, 3)).unwrap().execute_batch(edit).unwrap();
    let member: Member<VIRTUAL_COLUMN> = start(&cluster, 3);
    eventually("the member gets a copy", || (member.metrics().snapshots_loaded > 0).then_some(()));
    await_confirmation(&member).await;
    assert_eq!(read(&member, "SELECT padding FROM numbers WHERE number = 2").await, "{}");
}
