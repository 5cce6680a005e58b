//! A query cannot block the others.

use crate::support::{Member, builder, rows, run};
use driftless::internal::{Request, ask};
use driftless::{Builder, CallError, Client, NodeId, Typed};
use driftless_harness::{Cluster, TIMEOUT, eventually, eventually_async};
use driftless_sqlite::{Context, Result, Sql, SqlApp, SqlQueries, Sqlite};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

const ENDLESS: &str =
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
const HOUR: Duration = Duration::from_hours(1);

/// For each test, the number of its queries that run.
static RUNNING: [AtomicUsize; 3] = [const { AtomicUsize::new(0) }; 3];
static HANGS: AtomicBool = AtomicBool::new(true);

struct Reports<const TEST: usize>;

impl<const TEST: usize> SqlApp for Reports<TEST> {
    type Command = ();
    type Reply = ();

    const SCHEMA: &[&str] = &[""];

    fn apply(_: &Sql, (): (), _: &mut Context<Self>) -> Result<()> {
        Ok(())
    }
}

impl<const TEST: usize> SqlQueries for Reports<TEST> {
    type Query = String;
    type Answer = String;

    fn query(sql: &Sql, statement: String) -> Result<String> {
        RUNNING[TEST].fetch_add(1, SeqCst);
        // These two spare the processors for the other tests. The first one runs statements, and the second does not.
        while statement == "poll" && rows(sql, "SELECT 1").is_ok()
            || statement == "hang" && HANGS.load(SeqCst)
        {
            std::thread::sleep(Duration::from_millis(10));
        }
        let result = rows(sql, &statement);
        RUNNING[TEST].fetch_sub(1, SeqCst);
        result
    }
}

async fn serve<const TEST: usize>(
    cluster: &Cluster,
) -> (impl Sized, Client<Sqlite<Reports<TEST>>>) {
    let machine = Typed::<Sqlite<Reports<TEST>>>::with_queries();
    let address = cluster.member(1).client_address.as_str();
    let builder = Builder::new(NodeId(1), "reports", cluster.data_dir(1), machine);
    let running =
        builder.members(cluster.peers().split(',')).listen_for_clients(address).start().unwrap();
    (running, Client::connect("reports", address).await.unwrap().with_timeout(TIMEOUT))
}

async fn await_running(test: usize, count: usize) {
    eventually_async("the number of running queries", async || {
        (RUNNING[test].load(SeqCst) == count).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_query_ends_when_its_caller_gives_up_and_not_before() {
    let cluster = Cluster::of(1);
    let (_member, client) = serve::<0>(&cluster).await;
    let begin = |statement: &'static str| {
        let client = client.with_timeout(HOUR);
        tokio::spawn(async move { client.query(statement.into()).await })
    };

    // This query keeps the connection open.
    let patient = begin("poll");
    await_running(0, 1).await;

    let dropped = begin(ENDLESS);
    await_running(0, 2).await;
    assert_eq!(client.query("SELECT 7".into()).await.unwrap(), "7");
    dropped.abort();
    await_running(0, 1).await;

    client.with_timeout(Duration::from_millis(500)).query(ENDLESS.into()).await.unwrap_err();
    await_running(0, 1).await;
    assert!(!patient.is_finished());

    patient.abort();
    await_running(0, 0).await;
}

#[tokio::test]
async fn short_queries_are_answered_beside_any_number_of_long_ones() {
    let cluster = Cluster::of(1);
    let (_member, client) = serve::<1>(&cluster).await;
    let mut long = tokio::task::JoinSet::new();
    for _ in 0..25 {
        let client = client.with_timeout(HOUR);
        long.spawn(async move { client.query("poll".into()).await });
    }
    await_running(1, 17).await;

    for _ in 0..3 {
        assert_eq!(client.query("SELECT 7".into()).await.unwrap(), "7");
        assert!(RUNNING[1].load(SeqCst) <= 17);
    }
    long.abort_all();
    await_running(1, 0).await;
}

#[tokio::test]
async fn a_query_that_hangs_is_in_the_verdict() {
    let cluster = Cluster::of(1);
    let (_member, client) = serve::<2>(&cluster).await;
    let verdict = || match ask(&cluster.data_dir(1), Request::Check) {
        Ok(text) => text,
        Err(error) => error.to_string(),
    };
    client.query("SELECT 1".into()).await.unwrap();
    client.with_timeout(Duration::from_secs(1)).query("hang".into()).await.unwrap_err();

    let hanging = eventually("the verdict names the query", || {
        Some(verdict()).filter(|it| it.contains("a query still runs"))
    });
    assert!(hanging.contains("DEGRADED"), "{hanging}");
    assert_eq!(client.query("SELECT 7".into()).await.unwrap(), "7");

    HANGS.store(false, SeqCst);
    eventually("the member is healthy", || verdict().contains("HEALTHY").then_some(()));
}

/// The runtime of this test has one thread.
#[tokio::test]
async fn a_long_read_leaves_the_executor_free_and_ends_with_its_time_or_its_caller() {
    let cluster = Cluster::of(1);
    let member: Member = builder(&cluster, 1).start().unwrap().handle();
    run(&member, "SELECT 1").await.unwrap();

    for timeout in [Duration::from_secs(2), HOUR] {
        let (sender, mut progress) = tokio::sync::mpsc::unbounded_channel();
        let limited = member.with_timeout(timeout);
        let reading = tokio::spawn(async move {
            let read = move |sql: &Sqlite<_>| {
                sender.send(None).unwrap();
                sender.send(rows(sql, ENDLESS).err()).unwrap();
            };
            limited.read_on_thread(read).await
        });
        progress.recv().await.unwrap();
        run(&member, "INSERT INTO numbers VALUES (NULL, 0)").await.unwrap();

        if timeout == HOUR {
            reading.abort();
        } else {
            assert!(matches!(
                reading.await.unwrap(),
                Err(CallError::Unavailable { may_be_done: false, .. })
            ));
        }
        assert!(progress.recv().await.unwrap().unwrap().to_string().contains("interrupted"));
    }
    let count = member.read_on_thread(|sql| rows(sql, "SELECT count(*) FROM numbers")).await;
    assert_eq!(count.unwrap().unwrap(), "2");
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn a_long_read_blocks_nothing_while_the_wal_is_overgrown() {
    let cluster = Cluster::of(1);
    let member: Member = builder(&cluster, 1).start().unwrap().handle();
    run(&member, "SELECT 1").await.unwrap();
    let patient = member.with_timeout(HOUR);
    let (sender, has_begun) = tokio::sync::oneshot::channel();
    let first = tokio::spawn(async move {
        let read = move |sql: &Sqlite<_>| {
            sender.send(()).unwrap();
            while rows(sql, "SELECT 1").is_ok() {
                std::thread::sleep(Duration::from_millis(10));
            }
        };
        patient.read_on_thread(read).await
    });
    has_begun.await.unwrap();

    let endless = async || {
        member
            .with_timeout(Duration::from_secs(1))
            .read_on_thread(|sql| rows(sql, ENDLESS).ok())
            .await
    };
    for _ in 0..15 {
        run(&member, "INSERT INTO numbers VALUES (NULL, zeroblob(10000000))").await.unwrap();
    }
    eventually_async("a long read is refused", async || {
        (endless().await == Err(CallError::Busy)).then_some(())
    })
    .await;
    assert_eq!(run(&member, "SELECT count(*) FROM places, search").await.unwrap(), "0");

    first.abort();
    eventually_async("a long read gets its time", async || {
        run(&member, "INSERT INTO numbers VALUES (NULL, 0)").await.unwrap();
        matches!(endless().await, Err(CallError::Unavailable { .. })).then_some(())
    })
    .await;
}
