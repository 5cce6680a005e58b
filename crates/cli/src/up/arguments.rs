//! The options of `driftless up`.

use clap::Args;
use std::path::PathBuf;

/// The default directory of a cluster.
pub(crate) const DIRECTORY: &str = "./driftless-data";

/// Start a cluster on this machine
#[derive(Args)]
#[command(after_help = "\
Each member is a process with its own data directory in --dir and its log in DIR/NAME.log. A member
that stops unexpectedly is restarted. If its data directory is deleted, it restarts with an empty
directory and receives the data from the other members, if they are a majority. Ctrl-C or SIGTERM
stops all members, a second Ctrl-C kills them. Run the same command again to continue with the same
data.

The first member uses --client-port for clients and --peer-port for the other members. Member K adds
K times 10000 to both: 2379, 22379, 32379, ... If a port of a later member is in use and
--peer-port is not given, a new cluster uses consecutive ports.

Examples:
  driftless up
  driftless up --nodes 5 --dir /var/tmp/five
  driftless up --nodes 1                 a single durable member")]
pub(crate) struct UpArguments {
    /// Number of members, 1 to 6 [default: 3, or that of the cluster in DIR]
    #[arg(long, value_parser = parse_nodes)]
    pub(super) nodes: Option<u16>,
    /// Directory of the cluster; created if it does not exist
    #[arg(long, default_value = DIRECTORY)]
    pub(super) dir: PathBuf,
    /// Port of the first member for clients [default: 2379, or that of the cluster in DIR]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) client_port: Option<u16>,
    /// Port of the first member for other members [default: next to --client-port, or that of
    /// the cluster in DIR]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) peer_port: Option<u16>,
    /// Interval of the leader's heartbeats in milliseconds
    #[arg(long, value_name = "MS", value_parser = crate::duration::milliseconds, default_value_t = 100)]
    pub(super) heartbeat_interval: u64,
    /// How long a member waits for a leader before it starts an election
    #[arg(long, value_name = "MS", value_parser = crate::duration::milliseconds, default_value_t = 1000)]
    pub(super) election_timeout: u64,
    /// Serve reads by lease, with this maximum clock drift in millionths (see
    /// `driftless serve --help`)
    #[arg(long, value_name = "PPM", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(super) read_lease_drift_ppm: Option<u32>,
}

fn parse_nodes(text: &str) -> Result<u16, String> {
    match text.parse::<u16>() {
        Ok(nodes @ 1..=6) => Ok(nodes),
        _ => Err("a cluster on one machine has 1 to 6 members: \
                  each needs its own ports, 10000 apart, and there are only 65535"
            .to_owned()),
    }
}
