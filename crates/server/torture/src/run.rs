//! [`run`]: prepares the members, and injects faults round by round.

use crate::error::{Context as _, Error};
use crate::load::Load;
use crate::nemesis::Nemesis;
use crate::process::{Launcher, LocalMember, ParentLogin, is_free};
use crate::restarts::Restarts;
use crate::{CATCHUP_ENTRIES, Output, reshape};
use driftless_sim::random::Random;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::LocalSet;
use tokio::time::Instant;

/// The settings of a run. The fields are the options of `driftless torture`, whose help describes them.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of rounds.
    pub rounds: u32,
    /// Whether to change the membership, instead of killing and pausing members.
    pub reshape: bool,
    /// The program of an earlier release, with which the members start.
    pub upgrade_from: Option<PathBuf>,
    /// Determines the faults. `None`: a random one.
    pub seed: Option<u64>,
    /// The number of members.
    pub nodes: u16,
    /// The number of clients.
    pub clients: u32,
    /// The directory for the members' data. `None`: a temporary one.
    pub dir: Option<PathBuf>,
    /// The election timeout in milliseconds.
    pub election_timeout: u64,
    /// Entries between snapshots. 0: the default of `serve`.
    pub snapshot_count: u64,
    /// Additional options for `serve`.
    pub serve_flag: Vec<String>,
}

/// How many rounds use one set of keys. A set is checked when the clients use the next one, so
/// a long run needs no more memory than a short one.
const ROUNDS_PER_EPOCH: u32 = 5;

/// In one of this many rounds a member stays down until it needs a snapshot.
const ROUNDS_PER_OUTAGE: u32 = 10;

/// Runs the torture test. The members are started as `serve` of the current program.
pub fn run(options: &Options, output: Output) -> Result<(), Error> {
    let seed = match options.seed {
        Some(seed) => seed,
        None => u64::from(getrandom::u32().context("cannot create a random seed")?),
    };
    let (directory, is_temporary) = directory(options, seed)?;
    let plan = if options.reshape {
        "membership changes".to_owned()
    } else {
        format!("{} rounds, {} members", options.rounds, options.nodes)
    };
    output(&format!(
        "torture: seed {seed}, {plan}, {} clients, in {}\n",
        options.clients,
        directory.display()
    ))
    .map_err(Error::Output)?;
    let nodes = if options.reshape { reshape::MEMBERS } else { options.nodes };
    let launcher = Launcher {
        program: std::env::current_exe().context("cannot find this program's own file")?,
        members: members(nodes, seed)?,
        login: ParentLogin::new()?,
        token: format!("torture-{seed}"),
        heartbeat: Duration::from_millis((options.election_timeout / 10).max(1)),
        election_timeout: Duration::from_millis(options.election_timeout),
        more: serve_flags(options),
        directory: directory.clone(),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start")?;
    let outcome = LocalSet::new().block_on(&runtime, async {
        if options.reshape {
            reshape::reshape(options.clients, seed, launcher, output).await
        } else {
            torture(options, seed, launcher, output).await
        }
    });
    match outcome {
        Ok(()) if is_temporary => std::fs::remove_dir_all(&directory)
            .context(format!("the run succeeded, but {} cannot be removed", directory.display())),
        Ok(()) => Ok(()),
        Err(error @ Error::Output(_)) => Err(error),
        Err(error) => Err(Error::Failed { seed, directory, error: Box::new(error) }),
    }
}

fn serve_flags(options: &Options) -> Vec<String> {
    let mut flags = Vec::new();
    if options.snapshot_count > 0 {
        flags.push(format!("--snapshot-count={}", options.snapshot_count));
        flags.push(format!("--snapshot-catchup-entries={CATCHUP_ENTRIES}"));
    }
    // The last of several equal options applies.
    flags.extend(options.serve_flag.iter().cloned());
    flags
}

async fn torture(
    options: &Options,
    seed: u64,
    launcher: Launcher,
    output: Output,
) -> Result<(), Error> {
    let mut random = Random::new(seed);
    let endpoints = launcher.members.iter().map(LocalMember::endpoint).collect();
    let restarts = Restarts::new(options.upgrade_from.clone(), launcher.members.len());
    let mut nemesis = Nemesis::start(launcher, restarts, random.split())?;
    let mut load = Load::start(endpoints, options.clients, &mut random, output);
    load.wait_for_write(|| nemesis.check_alive()).await?;

    for round in 1..=options.rounds {
        let is_outage =
            round % ROUNDS_PER_OUTAGE == 0 && options.snapshot_count > 0 && options.nodes > 2;
        let faults =
            if is_outage { nemesis.long_outage().await? } else { nemesis.inject_faults().await? };
        let healed = Instant::now();
        load.wait_for_write(|| nemesis.check_alive()).await?;
        if is_outage {
            nemesis.wait_for_snapshot().await?;
        }
        let took = healed.elapsed().as_millis();
        let rounds = options.rounds;
        load.print(&format!("round {round}/{rounds}: {faults}; serving again after {took} ms\n"))?;
        nemesis.pause_between_faults().await;
        if round % ROUNDS_PER_EPOCH == 0 {
            load.next_epoch().await?;
        }
    }

    for at in nemesis.to_upgrade() {
        let name = nemesis.upgrade(at).await?;
        load.wait_for_write(|| nemesis.check_alive()).await?;
        load.print(&format!("{name} was upgraded\n"))?;
    }

    let hash = load.stop_and_check().await?;
    nemesis.check_alive()?;
    nemesis.update_metrics().await;
    nemesis.stop_and_verify().await?;
    nemesis.check_coverage(options.rounds, options.snapshot_count > 0)?;
    load.shared.record.borrow().check_coverage()?;
    load.print(&format!(
        "{}\n{}torture passed: {} rounds, seed {seed}, {:.0} s\n",
        nemesis.summary(),
        load.summary(hash),
        options.rounds,
        load.shared.began.elapsed().as_secs_f64(),
    ))
}

fn directory(options: &Options, seed: u64) -> Result<(PathBuf, bool), Error> {
    if let Some(directory) = &options.dir {
        let shown = directory.display();
        let is_empty =
            std::fs::read_dir(directory).map_or(true, |mut entries| entries.next().is_none());
        if !is_empty {
            return Err(Error::NotEmpty(directory.clone()));
        }
        std::fs::create_dir_all(directory).context(format!("cannot create {shown}"))?;
        return Ok((directory.clone(), false));
    }
    let name = format!("driftless-torture-{seed}-{}", std::process::id());
    let directory = Path::new(&std::env::temp_dir()).join(name);
    let shown = directory.display();
    std::fs::create_dir(&directory).context(format!("cannot create {shown}"))?;
    Ok((directory, true))
}

/// Members with free ports below the range for outgoing connections, which could otherwise use
/// the port of a stopped member. They are also below those that `up` gives to further members.
fn members(nodes: u16, seed: u64) -> Result<Vec<LocalMember>, Error> {
    const LOWEST: u64 = 10_000;
    const HIGHEST: u64 = 20_000;
    let mut random = Random::new(seed ^ u64::from(std::process::id()));
    for _ in 0..1_000 {
        let first = random.between(LOWEST, HIGHEST) as u16;
        if (first..first + 2 * nodes).all(is_free) {
            let member = |number: u16| LocalMember {
                name: format!("n{}", number + 1),
                client_port: first + 2 * number,
                peer_port: first + 2 * number + 1,
            };
            return Ok((0..nodes).map(member).collect());
        }
    }
    Err(Error::NoFreePorts { count: 2 * nodes, lowest: LOWEST, highest: HIGHEST })
}
