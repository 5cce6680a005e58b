//! Measures hosts of many groups, and prints a Markdown table.
//! `docs/benchmarks/methods.md` describes the method.
//!
//!     groups throughput [KIND,... [ROUNDS]]
//!     groups failures [GROUPS [ROUNDS]]
//!
//! A kind such as `bytes@PROGRAM` runs the hosts of another build of this program.

#![forbid(unsafe_code)]

mod cluster;
mod host;

use cluster::{Cluster, Network, beside_program};
use driftless_harness::{Process, Signal, eventually, signal};
use driftless_peers::ThreadTimes;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Instant;

type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

const USAGE: &str =
    "usage: groups throughput [KIND,... [ROUNDS]] | groups failures [GROUPS [ROUNDS]]";
/// Driftless has the first two kinds. The others are dragonboat with each of its logs.
const KINDS: &str = "bytes,typed,pebble,tan";
const LOAD_MILLISECONDS: u64 = 3000;

/// The values of all rounds, for each row and column.
#[derive(Default)]
struct Table(Vec<(String, Vec<Vec<f64>>)>);

impl Table {
    fn add(&mut self, row: &str, column: usize, value: f64) {
        eprintln!("{row}, column {}: {value:.2}", column + 1);
        if self.0.iter().all(|(name, _)| name != row) {
            self.0.push((row.to_owned(), Vec::new()));
        }
        let (_, cells) = self.0.iter_mut().find(|(name, _)| name == row).expect("it was added");
        cells.resize(cells.len().max(column + 1), Vec::new());
        cells[column].push(value);
    }

    fn print(self, columns: &[&str], decimals: usize) {
        println!("| | {} |\n|---|{}", columns.join(" | "), "--:|".repeat(columns.len()));
        for (row, cells) in self.0 {
            let cell = |mut values: Vec<f64>| {
                values.sort_by(f64::total_cmp);
                let [median, low, high] =
                    [values.len() / 2, 0, values.len() - 1].map(|at| values[at]);
                format!("{median:.decimals$} ({low:.decimals$} to {high:.decimals$})")
            };
            println!("| {row} | {} |", cells.into_iter().map(cell).collect::<Vec<_>>().join(" | "));
        }
    }
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let word = |at: usize, default| arguments.get(at).map_or(default, String::as_str);
    match (word(0, ""), word(1, "")) {
        ("host", _) => host::run(&arguments[1..]),
        ("inside", "throughput") => throughput(word(2, KINDS), word(3, "3").parse()?),
        ("inside", "failures") => failures(word(2, "10000").parse()?, word(3, "3").parse()?),
        ("throughput" | "failures", _) => {
            let mut again = Command::new("unshare");
            again.args(["--map-root-user", "--net"]).arg(std::env::current_exe()?).arg("inside");
            Err(again.args(&arguments).exec().into())
        }
        _ => Err(USAGE.into()),
    }
}

fn throughput(kinds: &str, rounds: usize) -> Result<()> {
    let kinds: Vec<&str> = kinds.split(',').collect();
    if kinds.iter().any(|kind| ["pebble", "tan"].contains(kind))
        && !beside_program("dragonboat")?.exists()
    {
        return Err("build `dragonboat` first (docs/benchmarks/methods.md)".into());
    }
    let (network, mut table) = (Network::create()?, Table::default());
    // The implementations take turns, because the speed of a machine drifts.
    for groups in [1, 100, 1000].repeat(rounds) {
        for (column, kind) in kinds.iter().enumerate() {
            // Tan reserves a log file for each group, and would fill the disk.
            if *kind == "tan" && groups > 1 {
                continue;
            }
            let mut cluster = Cluster::start(&network, kind, groups)?;
            cluster.ask_all(&format!("load {groups} 1024 {LOAD_MILLISECONDS}"));
            for callers in if groups == 1 { &[1, 1024][..] } else { &[1024] } {
                cluster.ask_all("latency");
                let before = ThreadTimes::of(cluster.processes());
                let counts =
                    cluster.ask_all(&format!("load {groups} {callers} {LOAD_MILLISECONDS}"));
                let busiest = ThreadTimes::of(cluster.processes()).busiest_since(&before);
                let commands = counts.iter().sum::<u64>() as f64;
                let latency_us = cluster.ask_all("latency").into_iter().max().unwrap_or(0);
                for (what, value) in [
                    ("commands per second", commands * 1e3 / LOAD_MILLISECONDS as f64),
                    ("99% in ms", latency_us as f64 / 1e3),
                    ("µs of the busiest thread", busiest.as_secs_f64() * 1e6 / commands),
                ] {
                    table.add(
                        &format!("groups: {groups}, callers: {callers}: {what}"),
                        column,
                        value,
                    );
                }
            }
        }
    }
    table.print(&kinds, 1);
    Ok(())
}

fn failures(groups: u64, rounds: usize) -> Result<()> {
    let (network, mut table) = (Network::create()?, Table::default());
    let touch = format!("touch {groups}");
    for _ in 0..rounds {
        let mut cluster = Cluster::start(&network, "typed", groups)?;
        cluster.wait_until_idle();
        let share = cluster.cpu_shares(5000).into_iter().fold(0.0, f64::max);
        table.add("idle: percent of a core", 0, 100.0 * share);
        table.add("idle: kB for each group", 0, (cluster.resident_bytes() / groups) as f64 / 1e3);
        let began = Instant::now();
        cluster.hosts.process(1).ask(&touch);
        table.add("seconds for the commands without a fault", 0, began.elapsed().as_secs_f64());
        for fault in ["killed", "suspended", "cut off"] {
            cluster.wait_until_idle();
            let (pid, began) = (cluster.hosts.process(3).pid(), Instant::now());
            match fault {
                "killed" => cluster.hosts.process(3).kill(),
                "suspended" => signal(pid, Signal::STOP),
                _ => network.set_cut(true)?,
            }
            let mut add = |what| {
                table.add(
                    &format!("{fault}: seconds until {what}"),
                    0,
                    began.elapsed().as_secs_f64(),
                );
            };
            wait_for_leaders(&mut cluster, groups, |led| led == groups);
            add("every group has a leader");
            cluster.hosts.process(1).ask(&touch);
            add("every group has applied a command");

            cluster.wait_until_idle();
            let began = Instant::now();
            match fault {
                "killed" => {
                    cluster.hosts.restart(3);
                    for (line, which) in
                        [(&format!("last {groups}"), "the last"), (&touch, "every")]
                    {
                        cluster.hosts.process(3).ask(line);
                        let row = format!(
                            "killed: seconds from its restart until it has served {which} group"
                        );
                        table.add(&row, 0, began.elapsed().as_secs_f64());
                    }
                }
                "suspended" => signal(pid, Signal::CONT),
                _ => network.set_cut(false)?,
            }
            wait_for_leaders(&mut cluster, groups, |led| led <= groups * 7 / 10);
            let row = format!("{fault}: seconds from its return until the others lead at most 70%");
            table.add(&row, 0, began.elapsed().as_secs_f64());
        }
        table.add(
            "after the faults: kB for each group",
            0,
            (cluster.resident_bytes() / groups) as f64 / 1e3,
        );
    }
    table.print(&[&format!("{groups} groups")], 1);
    Ok(())
}

/// Waits for a number of leaders on the first two hosts.
fn wait_for_leaders(cluster: &mut Cluster, groups: u64, holds: impl Fn(u64) -> bool) {
    eventually("the leaders are elected", || {
        std::thread::sleep(std::time::Duration::from_millis(100));
        let leads = |host: &mut Process| host.ask(&format!("leads {groups}")).parse::<u64>().ok();
        holds((1..=2).map(|id| leads(cluster.hosts.process(id))).sum::<Option<u64>>()?)
            .then_some(())
    });
}
