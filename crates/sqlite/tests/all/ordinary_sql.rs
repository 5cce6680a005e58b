//! Typed errors, mathematical and further functions, statistics, free pages and deferred keys.

use crate::files::stop;
use crate::support::{Machine, Member, Step, database, read, rows, run, start, steps};
use driftless::{LocalCluster, Notice, Typed};
use driftless_harness::{Cluster, eventually_async};
use driftless_sqlite::rusqlite::Connection;
use driftless_sqlite::rusqlite::types::Value;
use driftless_sqlite::{Context, Function, Result, Sql, SqlApp, Sqlite};
use std::time::Duration;

#[tokio::test]
async fn a_reply_that_is_a_failure_reaches_its_caller_and_has_no_effect() {
    let cluster = LocalCluster::start(3, |_| <Machine>::with_queries()).unwrap();
    let leader = cluster.leader().await;
    let mut events = leader.subscribe("events").await.unwrap();
    let effects = |number| {
        let insert = steps(&format!("INSERT INTO numbers VALUES ({number}, 0) RETURNING number"));
        [insert, vec![Step::After(Duration::ZERO, vec![Step::Emit(number)])]].concat()
    };

    // The deferred key does not replace the reply.
    let refused = [
        effects(1),
        steps("INSERT INTO likes VALUES ('nobody')"),
        vec![Step::Emit(3), Step::Refuse],
    ]
    .concat();
    assert_eq!(cluster.client().await.unwrap().call(refused).await.unwrap().0, "refused: 1");
    leader.call(effects(2)).await.unwrap();

    assert_eq!(events.next().await.unwrap(), Notice::Events(vec![2]));
    assert_eq!(read(&leader, "SELECT number FROM numbers").await, "2");
}

#[tokio::test]
async fn the_mathematical_functions_have_fixed_results_from_the_first_command() {
    // The third member never starts.
    let cluster = Cluster::of(3);
    let members: Vec<Member> = (1..=2).map(|id| start(&cluster, id)).collect();
    for (terms, expected) in [
        (
            "floor(-1.5), ceil(1.2), ceiling(7), trunc('-2.7'), floor(' 3 ')",
            "Real(-2.0) Real(2.0) 7 Real(-2.0) 3",
        ),
        (
            "sqrt(-1), ln(0), log(1, 8), acos(2), sin('x'), exp(x'31'), floor('inf'), pow(NULL, 1)",
            &["Null"; 8].join(" "),
        ),
        (
            "mod(-7, 2), pow(2, 10), log(100), log2(8), log(4, 16)",
            "Real(-1.0) Real(1024.0) Real(2.0) Real(3.0) Real(2.0)",
        ),
        (
            "pi(), degrees(pi()), atan2(1, 1)",
            "Real(3.141592653589793) Real(180.0) Real(0.7853981633974483)",
        ),
        (
            "sin(1e22), ln(10), sqrt(2)",
            "Real(-0.8522008497671888) Real(2.302585092994046) Real(1.4142135623730951)",
        ),
    ] {
        let select = format!("SELECT {terms}");
        assert_eq!(run(&members[0], &select).await.unwrap(), expected);
        assert_eq!(read(&members[1], &select).await, expected);
    }
}

/// Version 1 adds the function `shout`, and has this migration.
struct Shouting<const MIGRATION: usize>;

const MIGRATIONS: [&str; 10] = [
    "UPDATE words SET text = shout(text)",
    "CREATE INDEX loud ON words (shout(text))",
    "CREATE VIEW loud AS SELECT shout(text) FROM words",
    "CREATE TRIGGER loud AFTER UPDATE OF text ON words BEGIN SELECT shout(new.text); END",
    "CREATE TABLE loud (text CHECK (shout(text) <> ''))",
    "CREATE TABLE loud (text DEFAULT (shout('a')))",
    "ALTER TABLE words ADD COLUMN loud AS (shout(text))",
    "CREATE INDEX by_size ON words (ln(length(text)))",
    "CREATE TABLE sizes (x, y AS (pow(x, 2)) UNIQUE)",
    "CREATE TABLE sizes (x, y AS (ln(x)) STORED UNIQUE, z AS (exp(x))); CREATE INDEX by_root ON sizes (floor(sqrt(x)))",
];

impl<const MIGRATION: usize> SqlApp for Shouting<MIGRATION> {
    type Command = String;
    type Reply = String;

    const SCHEMA: &[&str] =
        &["CREATE TABLE words (text); INSERT INTO words VALUES ('old')", MIGRATIONS[MIGRATION]];
    const FUNCTIONS: &[Function] = &[Function {
        name: "shout",
        arguments: 1,
        since: 1,
        call: |arguments| Ok(Value::Text(arguments.get::<String>(0)?.to_uppercase() + "!")),
    }];

    fn apply(sql: &Sql, statement: String, _: &mut Context<Self>) -> Result<String> {
        rows(sql, &statement)
    }
}

fn start_shouting<const MIGRATION: usize>(
    cluster: &Cluster,
) -> Result<driftless::Running<Typed<Sqlite<Shouting<MIGRATION>>>>> {
    let builder =
        driftless::Builder::new(driftless::NodeId(1), "words", cluster.data_dir(1), Typed::new());
    Ok(builder.members(cluster.peers().split(',')).start()?)
}

#[tokio::test]
async fn statements_call_the_functions_of_the_application_and_the_schema_cannot() {
    let cluster = Cluster::of(1);
    for refusal in [
        start_shouting::<1>(&cluster).err(),
        start_shouting::<2>(&cluster).err(),
        start_shouting::<3>(&cluster).err(),
        start_shouting::<4>(&cluster).err(),
        start_shouting::<5>(&cluster).err(),
        start_shouting::<6>(&cluster).err(),
    ] {
        let why = refusal.expect("the member must not start").to_string();
        assert!(why.contains("only statements can call"), "{why}");
    }

    let running = start_shouting::<0>(&cluster).unwrap();
    let member = running.handle();
    let insert = "INSERT INTO words VALUES (shout('straße')) RETURNING text";
    assert_eq!(member.call(insert.into()).await.unwrap(), "STRASSE!");
    let error = member.call("SELECT shout(NULL)".into()).await.unwrap_err();
    assert!(!error.may_be_done(), "{error}");
    let all = member.read(|sql| rows(sql, "SELECT shout(text) FROM words")).await;
    assert_eq!(all.unwrap().unwrap(), "OLD!! STRASSE!!");
}

#[tokio::test]
async fn a_command_refreshes_the_statistics_and_returns_free_pages() {
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
        INSERT INTO numbers SELECT i, zeroblob(4000) FROM n";
    run(&member, fill).await.unwrap();
    run(&member, "INSERT INTO likes VALUES (NULL), (NULL); DELETE FROM likes WHERE rowid = 1")
        .await
        .unwrap();

    // The smaller table becomes the outer loop, also for the connections of queries.
    let plan =
        "EXPLAIN QUERY PLAN SELECT * FROM numbers, likes WHERE numbers.padding > likes.author";
    assert!(read(&member, plan).await.find("numbers") < read(&member, plan).await.find("likes"));
    assert_eq!(member.call(vec![Step::Count("ANALYZE".into())]).await.unwrap().0, "0");
    assert_eq!(
        read(&member, "SELECT stat FROM sqlite_stat1 WHERE tbl = 'numbers'").await,
        "2000 1"
    );
    assert!(read(&member, plan).await.find("numbers") > read(&member, plan).await.find("likes"));

    run(&member, "DELETE FROM numbers WHERE number > 1; VACUUM").await.unwrap();
    let bytes = || {
        ["sqlite", "sqlite-wal"]
            .map(|it| database(&cluster, 1).with_extension(it).metadata().unwrap().len())
    };
    eventually_async("the files are short", async || {
        run(&member, "SELECT 1").await.unwrap();
        (bytes().iter().sum::<u64>() < 1 << 20).then_some(())
    })
    .await;
    assert_eq!(read(&member, "SELECT rowid FROM likes").await, "2");
}

/// A row that breaks the key shows which commands read its table.
#[tokio::test]
async fn only_the_commands_that_write_its_tables_check_a_deferred_key() {
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    run(&member, "INSERT INTO authors (name) VALUES ('ada')").await.unwrap();
    stop(&member).await;
    let orphan = "PRAGMA foreign_keys = OFF; INSERT INTO likes VALUES ('nobody')";
    Connection::open(database(&cluster, 1)).unwrap().execute_batch(orphan).unwrap();

    let member: Member = start(&cluster, 1);
    for _ in 0..2 {
        run(&member, "INSERT INTO numbers VALUES (NULL, (SELECT count(*) FROM likes))")
            .await
            .unwrap();
        // The last one writes `authors` in a trigger.
        for script in [
            "INSERT INTO likes VALUES ('ada')",
            "DELETE FROM Authors",
            "INSERT INTO notes (author) VALUES ('ada')",
        ] {
            let error = run(&member, script).await.unwrap_err().to_string();
            assert!(error.contains("FOREIGN KEY"), "{script}: {error}");
        }
    }
}

#[tokio::test]
async fn an_index_uses_only_the_functions_that_all_builds_of_sqlite_compute_alike() {
    let cluster = Cluster::of(1);
    for refusal in [start_shouting::<7>(&cluster).err(), start_shouting::<8>(&cluster).err()] {
        let why = refusal.expect("the member must not start").to_string();
        assert!(why.contains("index a STORED column"), "{why}");
    }

    let running = start_shouting::<9>(&cluster).unwrap();
    let insert = "INSERT INTO sizes VALUES (1) RETURNING y";
    assert_eq!(running.handle().call(insert.into()).await.unwrap(), "Real(0.0)");
}
