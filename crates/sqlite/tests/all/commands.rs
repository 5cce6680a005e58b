//! Commands and queries have the same result on all members.

use crate::support::{Machine, Member, Step, read, rows, run, steps};
use driftless::{CallError, LocalCluster, NodeId, Notice};
use driftless_harness::{eventually_async, limit_test_time};
use std::collections::BTreeSet;
use std::time::Duration;

async fn cluster() -> (LocalCluster<Machine>, Member) {
    limit_test_time();
    let cluster = LocalCluster::start(3, |_| Machine::with_queries()).unwrap();
    let leader = cluster.leader().await;
    (cluster, leader)
}

/// The result of `statement`, which must be the same on all members.
async fn agreed(cluster: &LocalCluster<Machine>, statement: &str) -> String {
    let mut results = BTreeSet::new();
    for id in 1..=3 {
        results.insert(read(&cluster.handle(NodeId(id)), statement).await);
    }
    assert_eq!(results.len(), 1, "{results:?}");
    results.pop_first().unwrap()
}

#[tokio::test]
async fn a_failed_command_leaves_no_row_timer_or_event() {
    let (cluster, leader) = cluster().await;
    let mut events = leader.subscribe("events").await.unwrap();
    let soon = |milliseconds, number: u64| {
        let steps =
            [steps(&format!("INSERT INTO numbers VALUES ({number}, 0)")), vec![Step::Emit(number)]]
                .concat();
        Step::After(Duration::from_millis(milliseconds), steps)
    };
    let (_, timer) = leader.call(vec![soon(500, 1)]).await.unwrap();

    let changes = vec![Step::CancelTimer(timer.unwrap()), soon(0, 2), Step::Emit(3)];
    let command =
        [changes, steps("INSERT INTO numbers VALUES (4, 0); INSERT INTO notes (text) VALUES ('')")]
            .concat();
    let error = cluster.client().await.unwrap().call(command).await.unwrap_err();
    assert_eq!(error, CallError::Failed("CHECK constraint failed: text <> ''".into()));
    assert!(!error.may_be_done());

    assert_eq!(events.next().await.unwrap(), Notice::Events(vec![1]));
    assert_eq!(agreed(&cluster, "SELECT number FROM numbers").await, "1");
}

/// The members cut these concurrent commands into different batches.
#[tokio::test]
async fn a_conflict_that_ends_the_transaction_fails_only_its_command() {
    let (cluster, leader) = cluster().await;
    let mut events = leader.subscribe("events").await.unwrap();
    let (client, mut random) = (cluster.client().await.unwrap(), fastrand::Rng::with_seed(1));
    run(&leader, "INSERT INTO numbers VALUES (0, 0)").await.unwrap();
    let mut calls = Vec::new();
    for number in 1..=300 {
        let conflict =
            |kind| format!("INSERT OR {kind} INTO numbers VALUES (-{number}, 0), (0, 0)");
        let (last, succeeds) = match random.u8(..8) {
            0 => (Step::Run(conflict("ROLLBACK")), false),
            1 => (Step::Try(conflict("ROLLBACK")), false),
            2 => (Step::Run(conflict("FAIL")), false),
            3 => (Step::Run("INSERT INTO likes VALUES ('nobody')".into()), false),
            _ => (Step::Try(conflict("ABORT")), true),
        };
        let command = vec![
            Step::Run(format!("INSERT INTO numbers VALUES ({number}, 0)")),
            Step::Emit(number),
            last,
        ];
        let client = client.clone();
        calls.push((number, succeeds, tokio::spawn(async move { client.call(command).await })));
    }

    let mut expected = Vec::new();
    for (number, succeeds, call) in calls {
        match call.await.unwrap() {
            Ok(_) if succeeds => expected.push(number),
            Err(CallError::Failed(why)) if !succeeds => {
                assert!(why.contains("constraint failed"), "{why}");
            }
            result => panic!("command {number}: {result:?}"),
        }
    }
    let stored =
        agreed(&cluster, "SELECT number FROM numbers WHERE number <> 0 ORDER BY number").await;
    assert_eq!(stored.split(' ').map(|it| it.parse().unwrap()).collect::<Vec<u64>>(), expected);
    let mut emitted = Vec::new();
    while emitted.len() < expected.len() {
        let Notice::Events(more) = events.next().await.unwrap() else { panic!("events are lost") };
        emitted.extend(more);
    }
    emitted.sort_unstable();
    assert_eq!(emitted, expected);

    // Within one command, a deferred key may be violated.
    run(&leader, "INSERT INTO likes VALUES ('cy'); INSERT INTO authors (name) VALUES ('cy')")
        .await
        .unwrap();
}

#[tokio::test]
async fn random_numbers_and_the_time_come_from_the_log() {
    let (cluster, leader) = cluster().await;
    let varying = [
        "random()",
        "hex(randomblob(9))",
        "julianday()",
        "julianday('NOW', '+1 day')",
        "strftime('%f')",
        "unixepoch('subsec')",
        "datetime(CAST('now' AS BLOB), 'subsec', 'utc')",
        "timediff('now', '2000-01-01')",
    ];
    for expression in varying {
        // A member that applies the command later must not get a later time.
        let late = (1..=3).map(NodeId).find(|id| *id != leader.status().node_id).unwrap();
        cluster.isolate(late);
        let mut values = BTreeSet::new();
        for _ in 0..3 {
            values.insert(
                run(
                    &leader,
                    &format!("INSERT INTO numbers VALUES (NULL, {expression}) RETURNING padding"),
                )
                .await
                .unwrap(),
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        cluster.heal_all();
        assert_eq!(values.len(), 3, "{expression}: {values:?}");
        agreed(&cluster, "SELECT padding FROM numbers").await;
    }

    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    assert!(
        run(&leader, "SELECT unixepoch(CURRENT_TIMESTAMP)")
            .await
            .unwrap()
            .parse::<u64>()
            .unwrap()
            .abs_diff(now)
            < 60
    );
    let fixed = "SELECT date('2024-02-28', '+2 days'), strftime('%Y', 0, 'unixepoch'), date(NULL), length(randomblob(0))";
    assert_eq!(run(&leader, fixed).await.unwrap(), "2024-03-01 1970 Null 1");
}

#[tokio::test]
async fn statements_that_could_differ_or_end_the_transaction_are_refused() {
    let (cluster, leader) = cluster().await;
    for (statement, reason) in [
        ("COMMIT", "controls the transaction"),
        ("END", "controls the transaction"),
        ("ROLLBACK", "controls the transaction"),
        ("RELEASE command", "controls the transaction"),
        ("SAVEPOINT mine", "controls the transaction"),
        ("VACUUM INTO ':memory:'", "VACUUM"),
        ("PRAGMA optimize", "use ANALYZE"),
        ("PRAGMA main.data_version", "PRAGMA"),
        ("EXPLAIN SELECT 1", "use it in a query"),
        ("SELECT fts5_locale('en', 'a')", "differs between"),
        ("ATTACH ':memory:' AS other", "own database"),
        ("PRAGMA case_sensitive_like = ON", "PRAGMA"),
        ("PRAGMA defer_foreign_keys = ON", "PRAGMA"),
        ("SELECT * FROM pragma_page_count", "PRAGMA"),
        ("PRAGMA data_version", "PRAGMA"),
        ("SELECT * FROM pragma_data_version", "PRAGMA"),
        ("SELECT count(*) FROM DBSTAT", "dbstat"),
        ("CREATE TEMP TABLE scratch (a)", "temporary"),
        ("CREATE TABLE temp.scratch (a)", "temporary"),
        ("DROP TABLE likes", "SCHEMA"),
        ("DELETE FROM _DRIFTLESS", "belong to the library"),
        ("SELECT count(*) FROM _driftless", "belong to the library"),
        ("UPDATE search_content SET c0 = ''", "may not be modified"),
        ("SELECT last_insert_rowid()", "RETURNING"),
        ("SELECT total_changes()", "can differ"),
        ("SELECT datetime('now', 'localtime')", "time zones"),
        ("INSERT INTO numbers (rowid) VALUES (9223372036854775807)", "largest row ID"),
        // The index `by_day` would have another value at each call.
        ("INSERT INTO notes (made_at) VALUES ('now')", "cannot read the current time"),
        ("SELECT * FROM nothing_like_it", "no such table"),
        ("SELECT abs(-9223372036854775807 - 1)", "overflow"),
    ] {
        let result = run(&leader, &format!("INSERT INTO numbers VALUES (1, 1); {statement}")).await;
        assert!(
            matches!(&result, Err(CallError::Failed(why)) if why.contains(reason)),
            "{statement}: {result:?}"
        );
    }
    assert_eq!(agreed(&cluster, "SELECT count(*) FROM numbers").await, "0");

    let allowed = "WITH RECURSIVE n(i) AS (VALUES (1) UNION SELECT i + 1 FROM n WHERE i < 3) SELECT sum(i) FROM n;
        SELECT sum(value) FROM json_each('[1, 2]'); SELECT name FROM pragma_table_info('likes');
        SELECT 1 WHERE date(CURRENT_TIMESTAMP) <> substr(datetime('now'), 1, 10);
        INSERT INTO search (search) VALUES ('optimize')";
    assert_eq!(run(&leader, allowed).await.unwrap(), "63author");
    let counted = ["INSERT INTO numbers VALUES (1, 1), (2, 2)", "SELECT 1 WHERE 0"];
    assert_eq!(leader.call(counted.map(|it| Step::Count(it.into())).into()).await.unwrap().0, "20");
}

#[tokio::test]
async fn a_query_cannot_write_and_sees_one_state_while_commands_go_on() {
    let (cluster, leader) = cluster().await;
    let client = cluster.client().await.unwrap();
    for statement in [
        "INSERT INTO numbers VALUES (1, 1)",
        "DELETE FROM numbers RETURNING 1",
        "COMMIT",
        "DROP TABLE likes",
    ] {
        assert!(
            matches!(client.query(statement.into()).await, Err(CallError::Failed(_))),
            "{statement}"
        );
    }

    let (count, runtime, writer) =
        ("SELECT count(*) FROM numbers", tokio::runtime::Handle::current(), leader.clone());
    let reading = tokio::task::spawn_blocking(move || {
        writer.reader().read(|sql| {
            runtime.block_on(run(&writer, "INSERT INTO numbers VALUES (1, 1)")).unwrap();
            rows(sql, count).unwrap()
        })
    });
    assert_eq!(reading.await.unwrap().unwrap(), "0");
    eventually_async("the row is there", async || {
        (client.query(count.into()).await.ok()? == "1").then_some(())
    })
    .await;
}
