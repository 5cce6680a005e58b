//! The configuration types of the first release, for programs that were written for it.

use super::given::Given;
use super::{
    CommandLine, ConfigError, Endpoint, InitialCluster, InitialOptions, MemberConfig, Url, options,
};
use log::LevelFilter;
use std::path::PathBuf;
use std::time::Duration;

/// The configuration of a member, with the options of the first release. [`MemberConfig`] has all
/// options.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent option")]
pub struct ServeConfig {
    /// The name of this member in `initial_cluster`.
    pub name: String,
    /// The directory of the log and the snapshots.
    pub data_dir: PathBuf,
    /// The URLs to listen on for clients.
    pub listen_client_urls: Vec<Url>,
    /// The client URLs that are advertised to clients.
    pub advertise_client_urls: Vec<Url>,
    /// The URL to listen on for peers.
    pub listen_peer_url: Url,
    /// Additional URLs to listen on, which serve only health checks and metrics.
    pub listen_metrics_urls: Vec<Url>,
    /// The initial members, including this one.
    pub initial_cluster: InitialCluster,
    /// Whether the member joins an existing cluster. It then gets its ID from the other members.
    pub existing: bool,
    /// Whether to refuse membership changes that could leave no majority of started members.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners.
    pub max_learners: usize,
    /// Whether this member, while it is the leader, re-admits members that lost their disk.
    pub readmit_lost_disks: bool,
    /// Whether the new data directory replaces one that this member lost.
    pub replace_lost_disk: bool,
    /// The interval of the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// How long a follower waits for a heartbeat before it starts an election.
    pub election_timeout: Duration,
    /// With reads by lease, the maximum drift of any member's clock, in millionths (ppm). `None`:
    /// no reads by lease.
    pub read_lease_drift_ppm: Option<u32>,
    /// Members of rank 0 start elections first. Members of higher ranks wait longer.
    pub election_rank: u32,
    /// After this time without requests, the members stop sending heartbeats. `None`: never.
    pub quiesce_after: Option<Duration>,
    /// The zone (failure domain) of this member, as a hash of its name. 0 if no zone is given.
    pub zone: u64,
    /// The number of zones in which a write must be on disk before it is acknowledged.
    pub commit_zones: u32,
    /// The size limit of the store in bytes. `None`: no limit.
    pub quota_backend_bytes: Option<u64>,
    /// The number of entries between snapshots. `None`: the default of the node.
    pub snapshot_count: Option<u64>,
    /// The number of entries that are kept behind a snapshot for members that lag slightly. `None`:
    /// the default of the node.
    pub snapshot_catchup_entries: Option<u64>,
    /// Maximum size of a request, in bytes.
    pub max_request_bytes: usize,
    /// Maximum number of operations at each level of a transaction.
    pub max_txn_ops: usize,
    /// Maximum number of concurrent calls on a connection.
    pub max_concurrent_streams: u32,
    /// The interval of progress notifications for watches that request them.
    pub progress_notify_interval: Duration,
    /// A silent client is sent a ping after this time.
    pub keepalive_interval: Duration,
    /// A client that does not answer a ping within this time is disconnected.
    pub keepalive_timeout: Duration,
    /// Whether to run a pre-vote before an election.
    pub pre_vote: bool,
    /// The log level.
    pub log_level: LevelFilter,
    /// Whether to stop when standard input is closed. For members that another process started.
    pub until_stdin_closes: bool,
    /// Warnings about the given options, for example about those that have no effect.
    pub warnings: Vec<String>,
}

/// The action that a command line requests, as of the first release. See [`CommandLine`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Invocation {
    /// Run a member.
    Serve(Box<ServeConfig>),
    /// Print the version.
    Version,
    /// Print the options.
    Help,
}

impl Invocation {
    /// Reads a command line (without the program name) and environment variables.
    pub fn parse(
        arguments: impl IntoIterator<Item = String>,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        Ok(match CommandLine::read(arguments, environment)? {
            CommandLine::Serve(config) => Self::Serve(Box::new((*config).try_into()?)),
            CommandLine::Version => Self::Version,
            CommandLine::Help => Self::Help,
        })
    }
}

/// Converts one configuration to the other. The listed fields get the given values, and the common
/// fields are copied.
macro_rules! convert {
    ($from:ident => $into:ident { $($field:ident: $value:expr,)* $(..$rest:expr)? }) => {
        $into {
            $($field: $value,)*
            name: $from.name,
            data_dir: $from.data_dir,
            strict_reconfig_check: $from.strict_reconfig_check,
            max_learners: $from.max_learners,
            readmit_lost_disks: $from.readmit_lost_disks,
            replace_lost_disk: $from.replace_lost_disk,
            heartbeat_interval: $from.heartbeat_interval,
            election_timeout: $from.election_timeout,
            read_lease_drift_ppm: $from.read_lease_drift_ppm,
            election_rank: $from.election_rank,
            quiesce_after: $from.quiesce_after,
            zone: $from.zone,
            commit_zones: $from.commit_zones,
            quota_backend_bytes: $from.quota_backend_bytes,
            snapshot_count: $from.snapshot_count,
            snapshot_catchup_entries: $from.snapshot_catchup_entries,
            max_request_bytes: $from.max_request_bytes,
            max_txn_ops: $from.max_txn_ops,
            max_concurrent_streams: $from.max_concurrent_streams,
            progress_notify_interval: $from.progress_notify_interval,
            keepalive_interval: $from.keepalive_interval,
            keepalive_timeout: $from.keepalive_timeout,
            pre_vote: $from.pre_vote,
            log_level: $from.log_level,
            until_stdin_closes: $from.until_stdin_closes,
            warnings: $from.warnings,
            $(..$rest)?
        }
    };
}

impl TryFrom<MemberConfig> for ServeConfig {
    type Error = ConfigError;

    fn try_from(config: MemberConfig) -> Result<Self, ConfigError> {
        if config.force_new_cluster {
            let why = "a ServeConfig does not support it; a MemberConfig does";
            return Err(ConfigError::NotSupported { name: options::FORCE_NEW_CLUSTER.name, why });
        }
        let bootstrap = config.initial.bootstrap(&config.name)?;
        let [listen_peer_url] = &config.listen_peer_urls[..] else {
            let given = format!("{} URLs", config.listen_peer_urls.len());
            let expected = "one URL in a ServeConfig; a MemberConfig supports several";
            return Err(options::LISTEN_PEER_URLS.invalid(&given, expected));
        };
        if listen_peer_url.is_tls() {
            return Err(unsupported(options::LISTEN_PEER_URLS.name, listen_peer_url));
        }
        Ok(convert!(config => Self {
            listen_client_urls:
                tcp_alone(options::LISTEN_CLIENT_URLS.name, &config.listen_client_urls)?,
            advertise_client_urls:
                tcp_alone(options::ADVERTISE_CLIENT_URLS.name, &config.advertise_client_urls)?,
            listen_peer_url: listen_peer_url.clone(),
            listen_metrics_urls:
                tcp_alone(options::LISTEN_METRICS_URLS.name, &config.listen_metrics_urls)?,
            initial_cluster: bootstrap.cluster,
            existing: bootstrap.existing,
        }))
    }
}

impl From<ServeConfig> for MemberConfig {
    fn from(config: ServeConfig) -> Self {
        let endpoints = |urls: Vec<Url>| urls.into_iter().map(Endpoint::Tcp).collect();
        let defaults = Self::from_given(&Given::default(), None, Vec::new());
        let defaults = defaults.expect("the defaults are valid");
        convert!(config => Self {
            listen_client_urls: endpoints(config.listen_client_urls),
            advertise_client_urls: endpoints(config.advertise_client_urls),
            listen_peer_urls: vec![config.listen_peer_url],
            listen_metrics_urls: endpoints(config.listen_metrics_urls),
            initial: InitialOptions::checked(config.initial_cluster, config.existing),
            ..defaults
        })
    }
}

fn tcp_alone(name: &'static str, endpoints: &[Endpoint]) -> Result<Vec<Url>, ConfigError> {
    let url = |endpoint: &Endpoint| match endpoint {
        Endpoint::Tcp(url) if !url.is_tls() => Ok(url.clone()),
        _ => Err(unsupported(name, endpoint)),
    };
    endpoints.iter().map(url).collect()
}

fn unsupported(name: &'static str, url: &impl ToString) -> ConfigError {
    ConfigError::BadUrl {
        name,
        url: url.to_string(),
        why: "a ServeConfig supports only http:// URLs; a MemberConfig supports all",
    }
}
