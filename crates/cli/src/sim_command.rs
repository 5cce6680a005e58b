//! `driftless sim`: runs one simulated cluster with a log, or many with statistics.

use crate::failure::{Context as _, Failure};
use crate::output::print;
use crate::play::serve_page;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use clap::Args;
use driftless_sim::internal::{DEFAULT_OPTIONS_SEEDS, WORLDS_TO_MEET_ALL};
use driftless_sim::scenario::Sabotage;
use driftless_sim::{Campaign, Progress, Scenario, Situation, Verdict};
use driftless_workload::{RecordedPart, SimRecorder, shrink};
use std::io::{IsTerminal, Write};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Simulate clusters: real nodes, logs and stores in virtual time, with faults
/// of the network, clocks and disks.
///
/// A run depends only on its seed and on the version of this program. Without
/// --seed, many clusters are simulated, and their events are counted.
#[derive(Args, Debug)]
pub(crate) struct SimArguments {
    /// Run the cluster of this seed, and print its events.
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Run this many clusters. With a thousand or more, the command also fails if a required
    /// fault never occurred, unless all of them have the default options.
    #[arg(long, value_name = "COUNT", default_value_t = 1_000, conflicts_with = "seed")]
    seeds: u64,

    /// The first seed. Each seed chooses some of all kinds of faults. From 700000000 to 799999999,
    /// members always have the default options. From 1000000000 on, they are always 30 to 150 ms apart.
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with = "seed")]
    from: u64,

    /// Simulate hosts of many typed groups and their clients, instead of members of the key-value
    /// store. The lesson shows one group, so these runs cannot be recorded or watched.
    #[arg(long, conflicts_with_all = ["record", "watch", "run"])]
    hosts: bool,

    /// Number of parallel runs [default: one for each core].
    #[arg(long, value_name = "COUNT", conflicts_with = "seed")]
    jobs: Option<NonZeroUsize>,

    /// Remove faults as long as the run still fails, then print the events of the smallest
    /// failing run.
    #[arg(long, requires = "seed")]
    shrink: bool,

    /// Use only these faults, by the numbers that --shrink prints. The run is not shrunk further.
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',', requires = "seed")]
    faults: Option<Vec<usize>>,

    /// Also write a part of the run to this file, which the lesson of `driftless play` opens.
    #[arg(long, value_name = "FILE", requires = "seed")]
    record: Option<PathBuf>,

    /// Then show the failure of the run in a browser, or else a fault and the election after it.
    #[arg(long, requires = "seed")]
    watch: bool,

    /// With --watch, serve the lesson at this address.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7500", requires = "watch")]
    listen: SocketAddr,

    /// Break the simulated environment on purpose, to see how a check detects it: for example ForgetVote.
    /// Only some mutations apply to hosts.
    #[arg(long, value_name = "NAME", value_parser = parse_mutation)]
    mutation: Option<Sabotage>,

    /// Replay a run of `driftless play`, and print its steps: the text in a link of the lesson, or the
    /// seed of a random run.
    #[arg(long, value_name = "RUN", conflicts_with_all = ["seed", "seeds", "from", "jobs"])]
    run: Option<String>,
}

/// The other mutations change the work that the simulator does for a single member.
const MUTATIONS_OF_HOSTS: [Sabotage; 8] = [
    Sabotage::DropSyncs,
    Sabotage::ForgetVote,
    Sabotage::ForgetTerm,
    Sabotage::ForgetMembership,
    Sabotage::HideWipe,
    Sabotage::SwallowAnswer,
    Sabotage::StopClocks,
    Sabotage::HideDrift,
];

impl SimArguments {
    /// Applies `--mutation` and `--hosts`.
    fn adapt(&self, mut scenario: Scenario) -> Scenario {
        scenario.sabotage = self.mutation;
        if self.hosts { scenario.on_hosts() } else { scenario }
    }

    /// The command that repeats the run of `seed`, with all of its faults.
    fn command(&self, seed: u64) -> String {
        let hosts = if self.hosts { " --hosts" } else { "" };
        let mutation = self.mutation.map_or_default(|name| format!(" --mutation {name:?}"));
        format!("driftless sim{hosts} --seed {seed}{mutation}")
    }
}

/// Runs the command. Returns whether all runs succeeded.
pub(crate) fn run(arguments: &SimArguments) -> Result<bool, Failure> {
    if let Some(run) = &arguments.run {
        return replay(run);
    }
    if arguments.hosts && arguments.mutation.is_some_and(|name| !MUTATIONS_OF_HOSTS.contains(&name))
    {
        return Err(Failure::new(format!(
            "--mutation: with --hosts, choose one of {MUTATIONS_OF_HOSTS:?}"
        )));
    }
    match arguments.seed {
        Some(seed) => run_seed(seed, arguments),
        // The parser does not demand --seed if an option of a campaign is given.
        None if arguments.faults.is_some() || arguments.record.is_some() || arguments.watch => {
            Err(Failure::new("--faults, --record and --watch are for one run: use --seed"))
        }
        None => run_campaign(arguments),
    }
}

fn parse_mutation(name: &str) -> Result<Sabotage, String> {
    let is_meant = |mutation: &&Sabotage| format!("{mutation:?}") == name;
    Sabotage::ALL
        .iter()
        .find(is_meant)
        .copied()
        .ok_or_else(|| format!("choose one of {:?}", Sabotage::ALL))
}

fn run_seed(seed: u64, arguments: &SimArguments) -> Result<bool, Failure> {
    let mut scenario = arguments.adapt(Scenario::draw(seed));
    let mut command = arguments.command(seed);
    if let Some(faults) = &arguments.faults {
        let all = scenario.fault_count();
        scenario = scenario.with_faults(faults);
        let used = scenario.fault_count();
        print(&format!("the run uses {used} of {all} faults, whose numbers begin at 0\n\n"))?;
        command = format!("{command} --faults {}", numbers(faults));
    } else if arguments.shrink {
        match shrink(&scenario, u64::MAX) {
            Some(shrunk) => {
                command = format!("{command} --faults {}", numbers(&shrunk.faults));
                print(&format!(
                    "the run fails with {} of {} faults ({} runs tried); repeat with:\n  \
                     {command}\n\n",
                    shrunk.faults.len(),
                    scenario.fault_count(),
                    shrunk.tried,
                ))?;
                scenario = scenario.with_faults(&shrunk.faults);
                print(&format!("a regression test keeps this scenario:\n  {scenario:?}\n\n"))?;
            }
            None => print(&format!("the run of seed {seed} does not fail\n\n"))?,
        }
    }
    // If the output is closed (`| head`), the simulation stops.
    let tell = |line: &str| print(&format!("{line}\n")).unwrap_or_else(|failure| failure.exit());
    let is_recorded = arguments.watch || arguments.record.is_some();
    let mut recorder = is_recorded.then(|| {
        // A run repeats exactly, so a first one tells whether there is a failure to show.
        let fails = driftless_workload::run(scenario.clone(), None, None).failure.is_some();
        let part = if fails { RecordedPart::End } else { RecordedPart::Failover };
        SimRecorder::new(&scenario, &command).of_part(part)
    });
    let outcome = driftless_workload::run(scenario, Some(tell), recorder.as_mut());
    let verdict = match &outcome.failure {
        Some(failure) => format!("FAILED: {failure}"),
        None => "no failure".to_owned(),
    };
    print(&format!("\n{:#}trace {:016x}\n\n{verdict}\n", outcome.report, outcome.trace))?;
    if let Some(recorder) = recorder {
        let recording = Bytes::from(recorder.into_json());
        if let Some(file) = &arguments.record {
            std::fs::write(file, &recording)
                .context(format!("cannot write the recording to {}", file.display()))?;
        }
        if arguments.watch {
            serve_page(arguments.listen, Some(recording))?;
        }
    } else if outcome.failure.is_some() && !arguments.hosts {
        print(&format!("  watch it: {command} --watch\n"))?;
    }
    Ok(outcome.failure.is_none())
}

/// Replays a run of the lesson.
fn replay(text: &str) -> Result<bool, Failure> {
    let run = if let Ok(seed) = text.parse() {
        driftless_play::Run::draw(seed)
    } else {
        let json = URL_SAFE_NO_PAD.decode(text).map(String::from_utf8);
        let json = json.ok().and_then(Result::ok);
        let json = json.ok_or_else(|| Failure::new("--run: this is not a run of the lesson"))?;
        driftless_play::Run::parse(&json).context("--run: this run is not valid")?
    };
    let narration = run.narrate().context("--run: this run cannot be replayed")?;
    print(&(narration.lines.join("\n") + "\n"))?;
    let verdict = if narration.is_safe { "no failure" } else { "FAILED: see BROKEN above" };
    print(&format!("\n{verdict}\n"))?;
    Ok(narration.is_safe)
}

fn run_campaign(arguments: &SimArguments) -> Result<bool, Failure> {
    let mut campaign = Campaign::new(arguments.from, arguments.seeds);
    if let Some(jobs) = arguments.jobs {
        campaign.threads = jobs;
    }
    let began = Instant::now();
    let bar = Mutex::new(Bar { drawn: None, is_shown: std::io::stderr().is_terminal() });
    let adapt = |scenario| arguments.adapt(scenario);
    let verdict = driftless_workload::run_campaign(&campaign, &adapt, &|progress| {
        if let Ok(mut bar) = bar.lock() {
            bar.draw(progress, began.elapsed());
        }
    });
    let must_meet_all =
        arguments.seeds >= WORLDS_TO_MEET_ALL && !DEFAULT_OPTIONS_SEEDS.contains(&arguments.from);
    let missing = if arguments.hosts && must_meet_all {
        verdict.report.missing_on_hosts()
    } else {
        verdict.missing.clone()
    };
    match tell(&verdict, &missing, arguments, began) {
        // The exit code still contains the result.
        Ok(()) | Err(Failure::OutputClosed) => Ok(verdict.failures.is_empty()
            && missing.is_empty()
            && verdict.report.exceeded().is_empty()),
        Err(failure) => Err(failure),
    }
}

/// Prints the result of a campaign. `missing` has the required situations that never occurred.
fn tell(
    verdict: &Verdict,
    missing: &[Situation],
    arguments: &SimArguments,
    began: Instant,
) -> Result<(), Failure> {
    print(&verdict.report.to_string())?;
    for (number, (seed, failure)) in verdict.failures.iter().enumerate() {
        let command = arguments.command(*seed);
        print(&format!("\nseed {seed}: {failure}\n  repeat:  {command}\n"))?;
        if !arguments.hosts {
            print(&format!("  watch:   {command} --watch\n"))?;
        }
        if number < SHRUNK_MAX {
            smaller(&arguments.adapt(Scenario::draw(*seed)), &command)?;
        } else {
            print(&format!("  smaller: {command} --shrink\n"))?;
        }
    }
    for (seed, allowance) in &verdict.forgiven {
        let (statement, command) = (allowance.statement(), arguments.command(*seed));
        print(&format!("\nseed {seed} is forgiven: {statement}\n  repeat:  {command}\n"))?;
    }
    for allowance in verdict.report.exceeded() {
        print(&format!("\nforgiven too often: {}\n", allowance.statement()))?;
    }
    for situation in missing {
        print(&format!("\nnever occurred: {}\n", situation.text()))?;
    }
    let summary = match (verdict.failures.len(), missing.len()) {
        (0, 0) if !verdict.report.exceeded().is_empty() => "too many were forgiven".to_owned(),
        (0, 0) => "no failures".to_owned(),
        (0, missing) => format!("{missing} required situations never occurred"),
        (failed, _) => format!("{failed} failed"),
    };
    let took = began.elapsed().as_secs_f64();
    print(&format!("\n{} clusters in {took:.1} s: {summary}\n", arguments.seeds))
}

/// Only the first failures of a campaign are reduced,
const SHRUNK_MAX: usize = 3;
/// with at most this many runs for each.
const TRIED_MAX: u64 = 100;

/// Reduces the faults of a failing run, and prints how to repeat it.
fn smaller(scenario: &Scenario, command: &str) -> Result<(), Failure> {
    let Some(shrunk) = shrink(scenario, TRIED_MAX) else {
        return Ok(());
    };
    print(&format!(
        "  smaller: {command} --faults {}   ({} of {} faults)\n",
        numbers(&shrunk.faults),
        shrunk.faults.len(),
        scenario.fault_count()
    ))
}

fn numbers(faults: &[usize]) -> String {
    // An empty list needs an element that matches no fault.
    let none = faults.is_empty().then(|| usize::MAX.to_string());
    let numbers = faults.iter().map(usize::to_string).chain(none);
    numbers.collect::<Vec<_>>().join(",")
}

/// A progress bar, if the output is a terminal.
struct Bar {
    drawn: Option<Instant>,
    is_shown: bool,
}

/// How often the bar is updated.
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// The width of the bar.
const WIDTH: u64 = 40;

impl Bar {
    fn draw(&mut self, progress: Progress, took: Duration) {
        let Progress { done, of, failed } = progress;
        let is_last = done == of;
        let is_early = self.drawn.is_some_and(|drawn| drawn.elapsed() < REDRAW_INTERVAL);
        if !self.is_shown || (is_early && !is_last) {
            return;
        }
        self.drawn = Some(Instant::now());
        let full = (done * WIDTH / of.max(1)) as usize;
        let left = took.mul_f64((of - done) as f64 / done.max(1) as f64).as_secs();
        let mut err = std::io::stderr().lock();
        let (done_bar, rest) = ("█".repeat(full), "·".repeat(WIDTH as usize - full));
        let end = if is_last { "\n" } else { "" };
        let _ = write!(
            err,
            "\r{done_bar}{rest} {done}/{of} clusters, {failed} failed, {left} s left \x1b[K{end}"
        );
    }
}
