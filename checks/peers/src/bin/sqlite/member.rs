//! The process of a member, which answers the requests of `main.rs` on its standard input.

use driftless_peers::percentile_99;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

pub(crate) const SCHEMA: &str = "CREATE TABLE items (id INTEGER PRIMARY KEY, value TEXT NOT NULL)";
pub(crate) const INSERT: &str = "INSERT INTO items (value) VALUES ($1)";
/// Inserts a megabyte.
pub(crate) const FILL: &str = "INSERT INTO items (value)
    WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 1000) SELECT $1 || i FROM n";
pub(crate) const SELECT: &str = "SELECT value FROM items WHERE id = $1";
pub(crate) const LAST_ROW: &str = "SELECT max(id) AS id FROM items";

/// A member of either system. Its calls panic after an error.
pub(crate) trait System: Clone + Send + Sync + 'static {
    fn leads(&self) -> impl Future<Output = bool> + Send;
    fn create(&self) -> impl Future<Output = ()> + Send;
    /// Runs `INSERT`, or `FILL` if it `fills`.
    fn insert(&self, value: String, fills: bool) -> impl Future<Output = ()> + Send;
    /// A linearizable `SELECT`.
    fn select(&self, id: i64) -> impl Future<Output = String> + Send;
    /// Reads this member's own database.
    fn last_row(&self) -> impl Future<Output = Option<i64>> + Send;
    /// Runs a request that only one system needs or has.
    fn special(&self, request: &str) -> impl Future<Output = ()> + Send;
}

pub(crate) fn answer(runtime: &tokio::runtime::Runtime, system: impl System) {
    let mut working = None;
    for line in std::io::stdin().lines() {
        let line = line.expect("a request");
        let work = working.get_or_insert_with(|| runtime.spawn(execute(system.clone(), line)));
        match runtime.block_on(async { timeout(Duration::from_secs(1), work).await }) {
            Ok(figures) => {
                let [first, second, third] = figures.expect("the request succeeds");
                println!("done {first} {second} {third}");
                working = None;
            }
            Err(_) => println!("working"),
        }
    }
}

async fn execute(system: impl System, request: String) -> [f64; 3] {
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let seconds = |text| sleep(Duration::from_secs(number(text)));
    let one = |figure: f64| [figure, 0.0, 0.0];
    match request.split(' ').collect::<Vec<_>>()[..] {
        ["leads"] => return one(f64::from(system.leads().await)),
        ["insert", callers, time] => {
            return load(&system, number(callers), None, seconds(time)).await;
        }
        ["query", callers, time] => {
            return load(&system, number(callers), system.last_row().await, seconds(time)).await;
        }
        ["insert-during-export"] => return load(&system, 64, None, system.special("export")).await,
        ["insert-during-comparison"] => {
            return load(&system, 64, None, system.special("await-comparison")).await;
        }
        ["insert-one"] => {
            system.insert("last".into(), false).await;
            return one(system.last_row().await.expect("it has a row") as f64);
        }
        ["create"] => system.create().await,
        ["fill", megabytes] => {
            for _ in 0..number(megabytes) {
                system.insert("v".repeat(990), true).await;
            }
        }
        ["await-row", id] => {
            while system.last_row().await < Some(number(id) as i64) {
                sleep(Duration::from_millis(2)).await;
            }
        }
        _ => system.special(&request).await,
    }
    one(0.0)
}

/// Inserts rows of 100 bytes, or selects among `rows`, until `end`. Returns the calls per second, and their 99th
/// percentile and maximum in milliseconds.
async fn load(
    system: &impl System,
    callers: u64,
    rows: Option<i64>,
    end: impl Future<Output = ()>,
) -> [f64; 3] {
    let (began, has_ended) = (Instant::now(), Arc::new(AtomicBool::new(false)));
    let call = |caller: u64| {
        let (system, has_ended) = (system.clone(), has_ended.clone());
        tokio::spawn(async move {
            let mut latencies = Vec::new();
            while !has_ended.load(Relaxed) {
                let (began, scattered) =
                    (Instant::now(), (caller << 20 | latencies.len() as u64) * 7919);
                match rows {
                    None => system.insert("v".repeat(100), false).await,
                    Some(rows) => {
                        assert!(system.select(1 + scattered as i64 % rows).await.len() >= 4)
                    }
                }
                latencies.push(began.elapsed());
            }
            latencies
        })
    };
    let tasks: Vec<_> = (0..callers).map(call).collect();
    end.await;
    has_ended.store(true, Relaxed);

    let mut latencies = Vec::new();
    for task in tasks {
        latencies.extend(task.await.expect("each call succeeds"));
    }
    let rate = latencies.len() as f64 / began.elapsed().as_secs_f64();
    let longest = latencies.iter().max().copied().unwrap_or_default();
    [rate, percentile_99(&mut latencies).as_secs_f64() * 1e3, longest.as_secs_f64() * 1e3]
}
