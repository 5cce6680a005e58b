//! `driftless torture`: its arguments.

use crate::failure::Failure;
use crate::output::try_print;
use clap::Args;
use driftless_torture::Options;
use std::path::PathBuf;

/// Kill and pause members under load, and check that no data is lost
#[derive(Args)]
#[command(after_help = "\
In each round some members, often the leader, are killed (SIGKILL) or paused (SIGSTOP) for a while,
while clients read, write, swap, compare-and-set and delete. In every tenth round a member stays
down until it needs a snapshot. At the end:
  - every acknowledged write exists once, at the revision that the client received;
  - the clients' history is linearizable (requests without an answer may or may not be executed);
  - a watcher has received every change once, in order;
  - no lease ended before its TTL had passed since its last renewal, and all ended in time;
  - all members have the same hash, and their logs are not damaged.

Killed members are restarted without --initial-* options, or with outdated or contradictory ones,
which they must ignore.

The seed determines the faults and their times, but not how the operating system schedules the
processes, so a run cannot be repeated exactly. Runs of `driftless sim` can.

With --reshape the cluster grows from one member to three and five, shrinks to three, and then
replaces every member, with transfers of leadership and killed members, under the same load and
the same checks.

With --upgrade-from the members start with the program of an earlier release. Restarts upgrade and
downgrade them, and at the end all members run this release.

Examples:
  driftless torture --rounds 1000
  driftless torture --reshape
  driftless torture --upgrade-from ./driftless-0.1")]
pub(crate) struct TortureArguments {
    /// Number of rounds
    #[arg(long, default_value_t = 50)]
    rounds: u32,
    /// Add, remove and replace members instead of killing and pausing them
    #[arg(long, conflicts_with_all = ["rounds", "nodes"])]
    reshape: bool,
    /// Start with this program of an earlier release, and upgrade the members under load
    #[arg(long, value_name = "PROGRAM", conflicts_with = "reshape")]
    upgrade_from: Option<PathBuf>,
    /// Determines the faults [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of members
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=7))]
    nodes: u16,
    /// Number of clients
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=200))]
    clients: u32,
    /// Directory for the members' data [default: a temporary one, removed after success]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// How long a member waits for a leader before it starts an election
    #[arg(long, value_name = "MS", value_parser = crate::duration::milliseconds, default_value_t = 500)]
    election_timeout: u64,
    /// Entries between snapshots. A small number causes log compaction, and snapshots for
    /// members that were down. 0: the default of `serve`
    #[arg(long, value_name = "ENTRIES", default_value_t = 1000)]
    snapshot_count: u64,
    /// An additional option for `serve`; may be repeated
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    serve_flag: Vec<String>,
}

/// Runs the command.
pub(crate) fn run(arguments: TortureArguments) -> Result<(), Failure> {
    let options = Options {
        rounds: arguments.rounds,
        reshape: arguments.reshape,
        upgrade_from: arguments.upgrade_from,
        seed: arguments.seed,
        nodes: arguments.nodes,
        clients: arguments.clients,
        dir: arguments.dir,
        election_timeout: arguments.election_timeout,
        snapshot_count: arguments.snapshot_count,
        serve_flag: arguments.serve_flag,
    };
    Ok(driftless_torture::run(&options, try_print)?)
}
