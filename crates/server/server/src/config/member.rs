//! The configuration of a member, parsed and checked.

use super::corruption::CorruptionCheck;
use super::default_host::default_host;
use super::flag::{Setting, Support};
use super::given::Given;
use super::logging::LogConfig;
use super::tls::{CLIENT_OPTIONS, PEER_OPTIONS, TlsConfig, check_urls};
use super::values::switch;
use super::{
    AllowList, AuthConfig, AutoCompaction, ConfigError, Endpoint, InitialOptions, Url, options,
};
use log::LevelFilter;
use std::path::PathBuf;
use std::time::Duration;

/// The configuration of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent option")]
pub struct MemberConfig {
    /// The name of this member in `--initial-cluster`.
    pub name: String,
    /// The directory of the log and the snapshots.
    pub data_dir: PathBuf,
    /// The directory for the segments of the log. `None`: the data directory.
    pub wal_dir: Option<PathBuf>,
    /// Whether a member with data removes all other members when it starts.
    pub force_new_cluster: bool,
    /// The URLs to listen on for clients.
    pub(crate) listen_client_urls: Vec<Endpoint>,
    /// The client URLs that are advertised to clients.
    pub(crate) advertise_client_urls: Vec<Endpoint>,
    /// The URLs to listen on for peers.
    pub(crate) listen_peer_urls: Vec<Url>,
    /// Additional URLs to listen on, which serve only health checks and metrics.
    pub(crate) listen_metrics_urls: Vec<Endpoint>,
    /// Whether to serve the JSON gateway.
    pub(crate) enable_grpc_gateway: bool,
    /// The origins of web pages that may send requests (CORS).
    pub(crate) cors: AllowList,
    /// The host names under which this member serves HTTP/1.1 without TLS.
    pub(crate) host_whitelist: AllowList,
    /// The certificates for the URLs of clients and metrics that begin with `https` or `unixs`.
    pub(crate) client_tls: TlsConfig,
    /// The certificates for connections between members.
    pub peer_tls: TlsConfig,
    /// How users are authenticated.
    pub auth: AuthConfig,
    /// The `--initial-*` options, which only a member without data uses.
    pub initial: InitialOptions,
    /// Whether to refuse membership changes that could leave no majority of started members.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners.
    pub max_learners: usize,
    /// Whether this member, while it is the leader, re-admits members that lost their disk.
    pub(crate) readmit_lost_disks: bool,
    /// Whether the new data directory replaces one that this member lost.
    pub(crate) replace_lost_disk: bool,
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
    pub(crate) commit_zones: u32,
    /// The size limit of the store in bytes. `None`: no limit.
    pub quota_backend_bytes: Option<u64>,
    /// The revisions that automatic compaction keeps.
    pub(crate) auto_compaction: AutoCompaction,
    /// When the members compare their states.
    pub(crate) corruption_check: CorruptionCheck,
    /// The number of entries between snapshots. `None`: the default of the node.
    pub snapshot_count: Option<u64>,
    /// The number of entries that are kept behind a snapshot for members that lag slightly. `None`:
    /// the default of the node.
    pub(crate) snapshot_catchup_entries: Option<u64>,
    /// Maximum size of a request, in bytes.
    pub max_request_bytes: usize,
    /// Maximum number of operations at each level of a transaction.
    pub(crate) max_txn_ops: usize,
    /// Maximum number of concurrent calls on a connection. `u32::MAX`: no limit.
    pub(crate) max_concurrent_streams: u32,
    /// The interval of progress notifications for watches that request them.
    pub(crate) progress_notify_interval: Duration,
    /// A silent client is sent a ping after this time. Zero: never.
    pub(crate) keepalive_interval: Duration,
    /// A client that does not answer a ping within this time is disconnected. Zero: no pings.
    pub(crate) keepalive_timeout: Duration,
    /// The number of threads that serve clients. If it is 0, the consensus thread serves the short
    /// calls of up to 64 connections.
    pub client_threads: usize,
    /// The size of the values that stay in memory, in bytes. `None`: all of them.
    pub(crate) value_cache_bytes: Option<usize>,
    /// Whether to run a pre-vote before an election.
    pub pre_vote: bool,
    /// The log level.
    pub(crate) log_level: LevelFilter,
    /// The format and the outputs of the log.
    pub(crate) log: LogConfig,
    /// A request that takes longer is logged.
    pub(crate) slow_request: Duration,
    /// A batch of commands that takes longer is logged and counted.
    pub(crate) slow_apply: Duration,
    /// Whether the listeners have the option `SO_REUSEPORT`.
    pub(crate) reuse_port: bool,
    /// The file to which calls of clients are logged.
    pub access_log: Option<PathBuf>,
    /// Whether to stop when standard input is closed. For members that another process started.
    pub(crate) until_stdin_closes: bool,
    /// Warnings about the given options, for example about those that have no effect.
    pub warnings: Vec<String>,
}

/// Larger requests delay others. etcd warns about them too.
const REQUEST_BYTES_ADVISED: usize = 10 << 20;
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

impl MemberConfig {
    /// Parses the options. `file` is the configuration file, if they are from one.
    pub(super) fn from_given(
        given: &Given,
        file: Option<&str>,
        mut warnings: Vec<String>,
    ) -> Result<Self, ConfigError> {
        warnings.extend(check_support(given)?);
        let name = given.get(&options::NAME)?;
        let data_dir =
            given.text(&options::DATA_DIR).map_or_else(|| format!("{name}.etcd"), str::to_owned);

        let mut listen_client_urls = given.get(&options::LISTEN_CLIENT_URLS)?;
        listen_client_urls
            .extend(given.get(&options::LISTEN_CLIENT_HTTP_URLS)?.unwrap_or_default());
        let listen_metrics_urls = given.get(&options::LISTEN_METRICS_URLS)?.unwrap_or_default();
        let advertised = given.get(&options::ADVERTISE_CLIENT_URLS)?;
        let advertise_client_urls = advertised.unwrap_or_else(|| listen_client_urls.clone());
        let listen_peer_urls = given.get(&options::LISTEN_PEER_URLS)?;
        let client_tls = TlsConfig::from_given(given, &CLIENT_OPTIONS, &mut warnings)?;
        let peer_tls = TlsConfig::from_given(given, &PEER_OPTIONS, &mut warnings)?;
        // Metrics are often served without TLS on purpose.
        let metrics_urls = listen_metrics_urls.iter().filter(|url| url.is_tls());
        let client_urls = listen_client_urls.iter().chain(metrics_urls);
        let client_urls = client_urls.map(|url| (url.is_tls(), url.to_string()));
        check_urls(client_urls, &client_tls, &CLIENT_OPTIONS, &mut warnings)?;
        let peer_urls = listen_peer_urls.iter().map(|url| (url.is_tls(), url.to_string()));
        check_urls(peer_urls, &peer_tls, &PEER_OPTIONS, &mut warnings)?;

        let auth = AuthConfig::from_given(given, &mut warnings)?;
        let heartbeat_interval = given.get(&options::HEARTBEAT_INTERVAL)?;
        let election_timeout = given.get(&options::ELECTION_TIMEOUT)?;
        if heartbeat_interval.is_zero() || election_timeout < heartbeat_interval * 5 {
            return Err(ConfigError::Contradiction(format!(
                "--election-timeout ({} ms) should be at least 5 times --heartbeat-interval ({} ms), \
                 which must not be 0",
                election_timeout.as_millis(),
                heartbeat_interval.as_millis()
            )));
        }
        if election_timeout > Duration::from_secs(50) {
            let given = election_timeout.as_millis().to_string();
            return Err(options::ELECTION_TIMEOUT.invalid(&given, "at most 50000 (ms)"));
        }
        let quiesce_after = given.get(&options::QUIESCE_AFTER)?;
        let commit_zones = given.get(&options::COMMIT_ZONES)?;
        let zone = given.get(&options::ZONE)?;
        if commit_zones > 1 && zone.is_none() {
            return Err(ConfigError::Contradiction(format!(
                "--commit-zones={commit_zones} requires --zone=NAME, the failure domain of this \
                 member: use the same name for members that can fail together"
            )));
        }
        // Without the option, or with 0, the node chooses.
        let entries = |option: &Setting<u64>| {
            given
                .get(option)
                .map(|entries| given.text(option).and((entries > 0).then_some(entries)))
        };
        let size = |size: u64| usize::try_from(size).unwrap_or(usize::MAX);
        let quota_backend_bytes = given.get(&options::QUOTA_BACKEND_BYTES)?.try_into().ok();
        let max_request_bytes = size(given.get(&options::MAX_REQUEST_BYTES)?);
        if max_request_bytes > REQUEST_BYTES_ADVISED {
            warnings.push(format!(
                "--max-request-bytes is {max_request_bytes}: requests of more than \
                 {REQUEST_BYTES_ADVISED} bytes delay those of other clients"
            ));
        }
        let max_concurrent_streams = match given.get(&options::MAX_CONCURRENT_STREAMS)? {
            0 => u32::MAX,
            streams => streams,
        };
        let progress_notify_interval =
            given.get(&options::WATCH_PROGRESS_NOTIFY_INTERVAL)?.max(PROGRESS_INTERVAL_MIN);
        let default_peer_url = default_peer_url(&listen_peer_urls);
        Ok(Self {
            name,
            data_dir: PathBuf::from(data_dir),
            wal_dir: given.get(&options::WAL_DIR)?,
            force_new_cluster: given.get(&options::FORCE_NEW_CLUSTER)?,
            listen_client_urls,
            advertise_client_urls: reachable(advertise_client_urls),
            listen_peer_urls,
            listen_metrics_urls,
            enable_grpc_gateway: given.get(&options::ENABLE_GRPC_GATEWAY)?,
            cors: given.get(&options::CORS)?.unwrap_or(AllowList::NONE),
            host_whitelist: given.get(&options::HOST_WHITELIST)?,
            client_tls,
            peer_tls,
            auth,
            initial: InitialOptions::of(given, default_peer_url, file),
            strict_reconfig_check: given.get(&options::STRICT_RECONFIG_CHECK)?,
            max_learners: given.get(&options::MAX_LEARNERS)?,
            readmit_lost_disks: given.get(&options::READMIT_LOST_DISKS)?,
            replace_lost_disk: given.get(&options::REPLACE_LOST_DISK)?,
            heartbeat_interval,
            election_timeout,
            read_lease_drift_ppm: given.get(&options::READ_LEASE_DRIFT_PPM)?,
            election_rank: given.get(&options::ELECTION_RANK)?,
            quiesce_after: (!quiesce_after.is_zero()).then_some(quiesce_after),
            zone: zone.as_deref().map_or(0, driftless_server_data::zone),
            commit_zones,
            quota_backend_bytes,
            auto_compaction: AutoCompaction::from_given(given, &mut warnings)?,
            corruption_check: CorruptionCheck::from_given(given, &mut warnings)?,
            snapshot_count: entries(&options::SNAPSHOT_COUNT)?,
            snapshot_catchup_entries: entries(&options::SNAPSHOT_CATCHUP_ENTRIES)?,
            max_request_bytes,
            value_cache_bytes: given.get(&options::VALUE_CACHE_BYTES)?.try_into().ok(),
            client_threads: given
                .get(&options::CLIENT_THREADS)?
                .unwrap_or_else(client_threads_by_cores),
            max_txn_ops: size(given.get(&options::MAX_TXN_OPS)?),
            max_concurrent_streams,
            progress_notify_interval,
            keepalive_interval: given.get(&options::GRPC_KEEPALIVE_INTERVAL)?,
            keepalive_timeout: given.get(&options::GRPC_KEEPALIVE_TIMEOUT)?,
            pre_vote: given.get(&options::PRE_VOTE)?,
            log_level: given.get(&options::LOG_LEVEL)?.max(if given.get(&options::DEBUG)? {
                LevelFilter::Debug
            } else {
                LevelFilter::Off
            }),
            log: LogConfig::from_given(given)?,
            slow_request: given.get(&options::WARNING_UNARY_REQUEST_DURATION)?,
            slow_apply: given.get(&options::WARNING_APPLY_DURATION)?,
            reuse_port: given.get(&options::SOCKET_REUSE_PORT)?,
            access_log: given.get(&options::ACCESS_LOG)?,
            until_stdin_closes: given.get(&options::UNTIL_STDIN_CLOSES)?,
            warnings,
        })
    }
}

/// The default of `--client-threads`: consensus uses one core, and all others serve clients. One or
/// two cores are too few to reserve one. The number of cores takes the CPU affinity and the CPU limit
/// of a container into account.
fn client_threads_by_cores() -> usize {
    match std::thread::available_parallelism().map_or(1, std::num::NonZero::get) {
        1 | 2 => 0,
        cores => cores - 1,
    }
}

/// Refuses options that would be unsafe to ignore. Returns a warning that lists the options without
/// an effect and the reasons.
fn check_support(given: &Given) -> Result<Option<String>, ConfigError> {
    let mut reasons: Vec<(&str, Vec<String>)> = Vec::new();
    for (flag, value) in given.iter() {
        match flag.support {
            Support::Ignored(why) => {
                let name = format!("--{}", flag.name);
                match reasons.iter_mut().find(|(reason, _)| *reason == why) {
                    Some((_, names)) => names.push(name),
                    None => reasons.push((why, vec![name])),
                }
            }
            Support::Refused(unless, why) => {
                let is_off = unless == "false" && switch(flag, value) == Ok(false);
                if !is_off && !value.eq_ignore_ascii_case(unless) {
                    return Err(ConfigError::NotSupported { name: flag.name, why });
                }
            }
            _ => {}
        }
    }
    let reasons: Vec<String> =
        reasons.iter().map(|(why, names)| format!("{} ({why})", names.join(", "))).collect();
    let line = || format!("options that have no effect here: {}", reasons.join("; "));
    Ok((!reasons.is_empty()).then(line))
}

/// Converts client URLs to URLs that clients can connect to. An address such as `0.0.0.0`, which
/// means all addresses of this machine, is replaced by the one that other machines can most likely
/// reach.
fn reachable(urls: Vec<Endpoint>) -> Vec<Endpoint> {
    let mut reachable = Vec::new();
    for url in urls {
        let url = match url {
            Endpoint::Tcp(url) if url.is_unspecified() => {
                Endpoint::Tcp(url.with_host_name(&default_host()))
            }
            url => url,
        };
        if !reachable.contains(&url) {
            reachable.push(url);
        }
    }
    reachable
}

/// The peer URL of a member without `--initial-advertise-peer-urls`. This is etcd's default, unless
/// the member listens on all addresses: then it is an address that other machines can reach. The
/// scheme is that of the URL on which the member listens.
fn default_peer_url(listen: &[Url]) -> String {
    let default = options::INITIAL_ADVERTISE_PEER_URLS.default;
    match listen.first() {
        Some(url) if url.is_unspecified() => url.with_host_name(&default_host()).to_string(),
        Some(url) if url.is_tls() => default.replacen("http:", "https:", 1),
        _ => default.to_owned(),
    }
}
