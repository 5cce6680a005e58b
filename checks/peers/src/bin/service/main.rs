//! Compares implementations of one service, a durable map of strings, and prints a Markdown table.
//! `docs/benchmarks/methods.md` describes the method.
//!
//!     service [SECONDS [OBJECTS [DIRECTORY [COLUMNS]]]]
//!
//! `SECONDS` (3) is the length of each run that measures throughput. `OBJECTS` (1000000) is the size
//! of the state for the longest wait. The data is kept in `DIRECTORY`, by default beside this program.
//! `COLUMNS` lists the implementations. In `typed,typed@PROGRAM`, the second column has the members of another build.

#![forbid(unsafe_code)]

mod cluster;
mod layered_map;
mod load;
mod on_bytes;
mod on_frozen;
mod on_openraft;
mod on_typed;
mod wire;

use cluster::Cluster;
use driftless::{Builder, machine::StateMachine};
use load::Load;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

const CALLERS: [usize; 3] = [1, 64, 1024];
const ROUNDS: usize = 3;
/// The size of the state while throughput is measured.
const FEW_OBJECTS: usize = 10_240;
/// The longest wait is measured until each member has completed this many snapshots.
const SNAPSHOTS: usize = 3;
/// The time after the load in which the last snapshots end.
const SETTLING: Duration = Duration::from_secs(5);
/// Members that take no snapshots compare their states instead, at this interval.
const NO_SNAPSHOTS: u64 = u64::MAX;
const COMPARE_EVERY: Duration = Duration::from_secs(20);
/// The size of a key and its value in the encoding of a typed state.
const OBJECT_BYTES: u64 = 51;
/// One caller writes this many commands, which a restarted follower then replays.
const REPLAYED: usize = 20_000;

/// The settings of a member of any implementation.
struct Settings {
    id: u64,
    peers: BTreeMap<u64, String>,
    client_address: String,
    directory: PathBuf,
    /// In log entries.
    snapshot_every: u64,
}

impl Settings {
    fn with_intervals<M: StateMachine>(&self, builder: Builder<M>) -> Builder<M> {
        let builder = builder.snapshot_every_entries(self.snapshot_every);
        if self.snapshot_every == NO_SNAPSHOTS {
            return builder.snapshot_every_bytes(u64::MAX).compare_every(COMPARE_EVERY);
        }
        builder
    }
}

#[derive(Clone, Copy)]
enum Implementation {
    Typed,
    Frozen,
    Bytes,
    Openraft,
}

impl Implementation {
    const ALL: [Self; 4] = [Self::Typed, Self::Frozen, Self::Bytes, Self::Openraft];

    fn is_typed(self) -> bool {
        matches!(self, Self::Typed | Self::Frozen)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Typed => "typed",
            Self::Frozen => "frozen",
            Self::Bytes => "bytes",
            Self::Openraft => "openraft",
        }
    }

    /// Member and client, without blank lines and comments.
    fn lines_of_code(self) -> usize {
        let (wire, map) = (include_str!("wire.rs"), include_str!("layered_map.rs"));
        let files: &[&str] = match self {
            Self::Typed | Self::Frozen => &[include_str!("on_typed.rs")],
            Self::Bytes => &[include_str!("on_bytes.rs"), wire, map],
            Self::Openraft => &[
                include_str!("on_openraft/mod.rs"),
                include_str!("on_openraft/log.rs"),
                include_str!("on_openraft/machine.rs"),
                include_str!("on_openraft/network.rs"),
                wire,
                map,
            ],
        };
        let lines = files.iter().flat_map(|file| file.lines()).map(str::trim);
        lines.filter(|line| !line.is_empty() && !line.starts_with("//")).count()
    }
}

struct Comparison {
    length: Duration,
    objects: usize,
    directory: PathBuf,
    contenders: Vec<Contender>,
}

/// An implementation, and the build of this program that runs its members.
struct Contender {
    title: String,
    service: Implementation,
    program: PathBuf,
}

impl Contender {
    fn parse(title: &str) -> Option<Self> {
        let (name, program) = match title.split_once('@') {
            Some((name, program)) => (name, program.into()),
            None => (title, std::env::current_exe().ok()?),
        };
        let service = Implementation::ALL.into_iter().find(|service| service.name() == name)?;
        Some(Self { title: title.into(), service, program })
    }
}

/// The results of one implementation.
#[derive(Default)]
struct Column {
    /// For each of `CALLERS`, the commands per second. Each list has a value for each round.
    rates: [Vec<u64>; CALLERS.len()],
    waits_99_us: [Vec<u64>; CALLERS.len()],
    /// The CPU time of the members' busiest thread, for each command.
    busiest_ns: [Vec<u64>; CALLERS.len()],
    snapshot_wait_ms: Vec<u64>,
    comparison_wait_ms: Vec<u64>,
    restart_ms: Vec<u64>,
    /// In commands per second.
    replay_rates: Vec<u64>,
    peak_mib: Vec<u64>,
    settled_mib: Vec<u64>,
    /// The terms that began under load.
    elections: u64,
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.first().is_some_and(|first| first == "member") {
        return cluster::run_member(&arguments[1..]);
    }
    let comparison = Comparison::parse(&arguments)
        .ok_or("usage: service [SECONDS [OBJECTS (at least 1024) [DIRECTORY [COLUMNS]]]]")?;
    let mut columns: Vec<_> =
        comparison.contenders.iter().map(|it| (it, Column::default())).collect();
    // The implementations take turns, because the speed of a machine drifts.
    for round in 1..=ROUNDS {
        for (contender, column) in &mut columns {
            eprintln!("{}: throughput, round {round} of {ROUNDS}", contender.title);
            comparison.measure_throughput(contender, column)?;
        }
    }
    for round in 1..=ROUNDS {
        for (contender, column) in &mut columns {
            eprintln!("{}: longest waits, round {round} of {ROUNDS}", contender.title);
            comparison.measure_snapshots(contender, column)?;
            if contender.service.is_typed() {
                comparison.measure_comparisons(contender, column)?;
                comparison.measure_replay(contender, column)?;
            }
        }
    }
    print_table(&columns, comparison.objects);
    Ok(())
}

impl Comparison {
    fn parse(arguments: &[String]) -> Option<Self> {
        let seconds = arguments.first().map_or(Ok(3.0), |seconds| seconds.parse()).ok()?;
        let objects = arguments.get(1).map_or(Ok(1_000_000), |objects| objects.parse()).ok()?;
        // The system's temporary directory may be in memory, where a sync costs nothing.
        let beside_program = std::env::current_exe().ok()?.parent()?.into();
        let directory = arguments.get(2).map_or(beside_program, PathBuf::from);
        let length = Duration::try_from_secs_f64(seconds).ok()?;
        let all = Implementation::ALL.map(Implementation::name).join(",");
        let titles = arguments.get(3).unwrap_or(&all).split(',');
        let contenders = titles.map(Contender::parse).collect::<Option<_>>()?;
        let is_valid = objects >= 1024 && arguments.len() <= 4;
        is_valid.then_some(Self { length, objects, directory, contenders })
    }

    fn measure_throughput(&self, contender: &Contender, column: &mut Column) -> Result<()> {
        column.elections += self.with_cluster(contender, FEW_OBJECTS, true, |cluster, load| {
            for (index, callers) in CALLERS.into_iter().enumerate() {
                let before = cluster.thread_times();
                let begun = Instant::now();
                let measured = load.run(callers, || Ok(begun.elapsed() >= self.length))?;
                eprintln!("  {callers}: {:.0} commands per second", measured.per_second);
                let busiest = cluster.thread_times().busiest_since(&before);
                column.rates[index].push(measured.per_second as u64);
                column.waits_99_us[index].push(measured.wait_99.as_micros() as u64);
                column.busiest_ns[index].push(busiest.as_nanos() as u64 / measured.commands.max(1));
            }
            Ok(())
        })?;
        Ok(())
    }

    fn measure_snapshots(&self, contender: &Contender, column: &mut Column) -> Result<()> {
        column.elections += self.with_cluster(contender, self.objects, true, |cluster, load| {
            let begun = Instant::now();
            // For each member, the snapshot from before this run and those since.
            let mut seen = vec![BTreeSet::new(); 3];
            let measured = load.run(64, || {
                if begun.elapsed() > Duration::from_secs(120) {
                    return Err(format!("fewer than {SNAPSHOTS} snapshots in two minutes").into());
                }
                for (seen, status) in seen.iter_mut().zip(cluster.statuses()?) {
                    seen.insert(status.snapshot_index);
                }
                Ok(seen.iter().all(|seen| seen.len() > SNAPSHOTS))
            })?;
            let (rate, length) = (measured.per_second, begun.elapsed());
            eprintln!("  {rate:.0} commands per second for {length:.1?}, snapshots at {seen:?}");
            column.snapshot_wait_ms.push(measured.wait_max.as_millis() as u64);
            std::thread::sleep(SETTLING);
            column.peak_mib.push(cluster.memory_max("VmHWM:")?);
            column.settled_mib.push(cluster.memory_max("VmRSS:")?);
            Ok(())
        })?;
        Ok(())
    }

    fn measure_comparisons(&self, contender: &Contender, column: &mut Column) -> Result<()> {
        column.elections +=
            self.with_cluster(contender, self.objects, false, |cluster, load| {
                let (begun, full) = (Instant::now(), self.objects as u64 * OBJECT_BYTES);
                // A member learns the size of its state from a comparison. Its commands then continue.
                let mut has_compared = false;
                let measured = load.run(64, || {
                    // After a comparison during the filling, the members pause for 200 times its duration.
                    if begun.elapsed() > Duration::from_mins(10) {
                        return Err("no comparison in ten minutes".into());
                    }
                    let all_have = cluster.statuses()?.iter().all(|it| it.state_bytes >= full);
                    Ok(std::mem::replace(&mut has_compared, all_have))
                })?;
                column.comparison_wait_ms.push(measured.wait_max.as_millis() as u64);
                Ok(())
            })?;
        Ok(())
    }

    fn measure_replay(&self, contender: &Contender, column: &mut Column) -> Result<()> {
        let objects = 1024;
        column.elections += self.with_cluster(contender, objects, false, |cluster, load| {
            let commands = objects as u64 + load.run_alone(REPLAYED)?;
            let statuses = cluster.statuses()?;
            let follower = statuses[0].leader as usize % statuses.len();
            let opening = cluster.restart(follower)?;
            let replay = cluster.wait_until_applied(follower, statuses[follower].applied)?;
            column.restart_ms.push((opening + replay).as_millis() as u64);
            column.replay_rates.push((commands as f64 / replay.as_secs_f64()) as u64);
            Ok(())
        })?;
        Ok(())
    }

    /// Runs `measure` on a new cluster with this many objects. Returns the number of new terms.
    fn with_cluster(
        &self,
        contender: &Contender,
        objects: usize,
        takes_snapshots: bool,
        measure: impl FnOnce(&mut Cluster, &Load) -> Result<()>,
    ) -> Result<u64> {
        let every = if takes_snapshots { self.objects as u64 / 10 } else { NO_SNAPSHOTS };
        let service = contender.service;
        let mut cluster = Cluster::start(contender, &self.directory, every);
        let load = Load::connect(service, cluster.wait_for_leader()?, objects)?;
        let term = cluster.term()?;
        load.fill()?;
        measure(&mut cluster, &load)?;
        let (elections, repeated) = (cluster.term()? - term, load.repeated());
        // The client in `wire` repeats its commands when the leader changes.
        if repeated > 0 && (elections == 0 || service.is_typed()) {
            return Err(format!("{repeated} commands were applied twice").into());
        }
        Ok(elections)
    }
}

fn print_table(columns: &[(&Contender, Column)], objects: usize) {
    let row = |title: &str, cell: &dyn Fn(&Contender, &Column) -> String| {
        let cells: Vec<_> =
            columns.iter().map(|(contender, column)| cell(contender, column)).collect();
        println!("| {title} | {} |", cells.join(" | "));
    };
    row("", &|contender, _| contender.title.clone());
    println!("|---|{}", "---|".repeat(columns.len()));
    row("lines of code", &|it, _| it.service.lines_of_code().to_string());
    for (index, callers) in CALLERS.into_iter().enumerate() {
        let noun = if callers == 1 { "caller" } else { "callers" };
        let title = format!("commands per second, {} {noun}", grouped(callers));
        row(&title, &|_, column| spread(&column.rates[index]));
        row("99% of them in µs", &|_, column| spread(&column.waits_99_us[index]));
        row("ns of the busiest thread for each", &|_, column| spread(&column.busiest_ns[index]));
    }
    let title = format!("longest wait in ms, snapshots of {} objects", grouped(objects));
    row(&title, &|_, column| spread(&column.snapshot_wait_ms));
    row("longest wait in ms, comparisons of them", &|_, it| spread(&it.comparison_wait_ms));
    let title = format!("ms for a restart after {} commands of 1 caller", grouped(REPLAYED));
    row(&title, &|_, column| spread(&column.restart_ms));
    row("commands per second in its replay", &|_, it| spread(&it.replay_rates));
    row("MiB of a member between these snapshots", &|_, column| spread(&column.settled_mib));
    row("MiB of a member at its peak", &|_, column| spread(&column.peak_mib));
    row("elections under load", &|_, column| column.elections.to_string());
}

/// The median and the range.
fn spread(values: &[u64]) -> String {
    let mut values = values.to_vec();
    values.sort_unstable();
    let Some(last) = values.len().checked_sub(1) else { return "none".into() };
    let [lowest, median, highest] = [0, last / 2, last].map(|i| grouped(values[i] as usize));
    format!("{median} ({lowest} to {highest})")
}

/// The number with commas between the thousands.
fn grouped(number: usize) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}
