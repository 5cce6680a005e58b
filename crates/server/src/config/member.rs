//! The configuration of a member, parsed and checked.

use super::corruption::CorruptionCheck;
use super::default_host::default_host;
use super::given::Given;
use super::options::{Support, find};
use super::tls::{CLIENT_OPTIONS, PEER_OPTIONS, TlsConfig, check_urls};
use super::values::{duration, is_on, millis, number, within};
use super::{AllowList, AuthConfig, AutoCompaction, ConfigError, Endpoint, InitialOptions, Url};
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
    /// The URLs to listen on for clients.
    pub listen_client_urls: Vec<Endpoint>,
    /// The client URLs that are advertised to clients.
    pub advertise_client_urls: Vec<Endpoint>,
    /// The URLs to listen on for peers.
    pub listen_peer_urls: Vec<Url>,
    /// Additional URLs to listen on, which serve only health checks and metrics.
    pub listen_metrics_urls: Vec<Endpoint>,
    /// Whether to serve the JSON gateway.
    pub enable_grpc_gateway: bool,
    /// The origins of web pages that may send requests (CORS).
    pub cors: AllowList,
    /// The host names under which this member serves HTTP/1.1 without TLS.
    pub host_whitelist: AllowList,
    /// The certificates for the URLs of clients and metrics that begin with `https` or `unixs`.
    pub client_tls: TlsConfig,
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
    /// The revisions that automatic compaction keeps.
    pub auto_compaction: AutoCompaction,
    /// When the members compare their states.
    pub(crate) corruption_check: CorruptionCheck,
    /// The number of entries between snapshots. `None`: the default of the node.
    pub snapshot_count: Option<u64>,
    /// The number of entries that are kept behind a snapshot for members that lag slightly. `None`:
    /// the default of the node.
    pub snapshot_catchup_entries: Option<u64>,
    /// Maximum size of a request, in bytes.
    pub max_request_bytes: usize,
    /// Maximum number of operations at each level of a transaction.
    pub max_txn_ops: usize,
    /// Maximum number of concurrent calls on a connection. `u32::MAX`: no limit.
    pub max_concurrent_streams: u32,
    /// The interval of progress notifications for watches that request them.
    pub progress_notify_interval: Duration,
    /// A silent client is sent a ping after this time. Zero: never.
    pub keepalive_interval: Duration,
    /// A client that does not answer a ping within this time is disconnected. Zero: no pings.
    pub keepalive_timeout: Duration,
    /// The number of threads that serve clients. If it is 0, the consensus thread serves the short
    /// calls of up to 64 connections.
    pub client_threads: usize,
    /// The size of the values that stay in memory, in bytes. `None`: all of them.
    pub value_cache_bytes: Option<usize>,
    /// Whether to run a pre-vote before an election.
    pub pre_vote: bool,
    /// The log level.
    pub log_level: LevelFilter,
    /// The file to which calls of clients are logged.
    pub access_log: Option<PathBuf>,
    /// Whether to stop when standard input is closed. For members that another process started.
    pub until_stdin_closes: bool,
    /// Warnings about the given options, for example about those that have no effect.
    pub warnings: Vec<String>,
}

/// A clock that drifts by more than a tenth is broken. (0 is refused too, because no clock is
/// exact.)
const DRIFT_PPM_MAX: u32 = 100_000;
const DRIFT: &str = "a number of millionths from 1 to 100000, the maximum drift of a clock; omit the \
                     option to disable leases";
/// A member of a higher rank would hardly ever be elected.
const RANK_MAX: u32 = 15;
const RANK: &str = "a number from 0 (first candidate) to 15";
/// One zone for each member of a large cluster.
const ZONES_MAX: u32 = 7;
const ZONES: &str = "a number of zones from 1 (any majority is sufficient) to 7";
/// Larger requests delay others. etcd warns about them too.
const REQUEST_BYTES_ADVISED: usize = 10 << 20;
const CLIENT_THREADS_MAX: u32 = 256;
const CLIENT_THREADS: &str = "a number of threads from 0 to 256";
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

impl MemberConfig {
    /// Parses the options. `file` is the configuration file, if they are from one.
    pub(super) fn from_given(
        given: &Given,
        file: Option<&str>,
        mut warnings: Vec<String>,
    ) -> Result<Self, ConfigError> {
        warnings.extend(check_support(given)?);
        let name = given.value("name").to_owned();
        let data_dir = given.text("data-dir").map_or_else(|| format!("{name}.etcd"), str::to_owned);

        let endpoints = |name| Endpoint::parse_list(name, given.value(name));
        let mut listen_client_urls = endpoints("listen-client-urls")?;
        if given.text("listen-client-http-urls").is_some() {
            listen_client_urls.extend(endpoints("listen-client-http-urls")?);
        }
        let listen_metrics_urls = match given.text("listen-metrics-urls") {
            Some(_) => endpoints("listen-metrics-urls")?,
            None => Vec::new(),
        };
        let advertise_client_urls = match given.text("advertise-client-urls") {
            Some(_) => endpoints("advertise-client-urls")?,
            None => listen_client_urls.clone(),
        };
        let listen_peer_urls =
            Url::parse_list("listen-peer-urls", given.value("listen-peer-urls"))?;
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
        let heartbeat_interval = millis(given, "heartbeat-interval")?;
        let election_timeout = millis(given, "election-timeout")?;
        if heartbeat_interval.is_zero() || election_timeout < heartbeat_interval * 5 {
            return Err(ConfigError::Contradiction(format!(
                "--election-timeout ({} ms) should be at least 5 times --heartbeat-interval ({} ms), \
                 which must not be 0",
                election_timeout.as_millis(),
                heartbeat_interval.as_millis()
            )));
        }
        if election_timeout > Duration::from_secs(50) {
            return Err(ConfigError::BadValue {
                name: "election-timeout",
                value: election_timeout.as_millis().to_string(),
                expected: "at most 50000 (ms)",
            });
        }
        let quiesce_after = millis(given, "quiesce-after")?;
        let commit_zones = within(given, "commit-zones", 1..=ZONES_MAX, ZONES)?.unwrap_or(1);
        let zone = given.text("zone");
        if commit_zones > 1 && zone.is_none() {
            return Err(ConfigError::Contradiction(format!(
                "--commit-zones={commit_zones} requires --zone=NAME, the failure domain of this \
                 member: use the same name for members that can fail together"
            )));
        }
        // As in etcd, 0 means the default.
        let positive = |name, expected| -> Result<Option<u64>, ConfigError> {
            let Some(_) = given.text(name) else { return Ok(None) };
            number::<u64>(given, name, expected).map(|number| (number > 0).then_some(number))
        };
        let quota_backend_bytes =
            match number::<i64>(given, "quota-backend-bytes", "a number of bytes")? {
                0 => Some(2 << 30),
                quota => u64::try_from(quota).ok(),
            };
        let max_request_bytes = positive("max-request-bytes", "a number of bytes")?
            .map_or(crate::service::REQUEST_BYTES_MAX, |bytes| {
                usize::try_from(bytes).unwrap_or(usize::MAX)
            });
        if max_request_bytes > REQUEST_BYTES_ADVISED {
            warnings.push(format!(
                "--max-request-bytes is {max_request_bytes}: requests of more than \
                 {REQUEST_BYTES_ADVISED} bytes delay those of other clients"
            ));
        }
        let max_concurrent_streams = match number(
            given,
            "max-concurrent-streams",
            "a number of streams, or 0 for no limit",
        )? {
            0 => u32::MAX,
            streams => streams,
        };
        let progress_notify_interval = match duration(given, "watch-progress-notify-interval")? {
            Duration::ZERO => Duration::from_secs(600),
            interval => interval.max(PROGRESS_INTERVAL_MIN),
        };
        let default_peer_url = default_peer_url(&listen_peer_urls);
        let config = Self {
            name,
            data_dir: PathBuf::from(data_dir),
            listen_client_urls,
            advertise_client_urls: reachable(advertise_client_urls),
            listen_peer_urls,
            listen_metrics_urls,
            enable_grpc_gateway: is_on(given, "enable-grpc-gateway")?,
            cors: origins(given.value("cors"))?,
            host_whitelist: AllowList::parse(given.value("host-whitelist")),
            client_tls,
            peer_tls,
            auth,
            initial: InitialOptions::of(given, default_peer_url, file),
            strict_reconfig_check: is_on(given, "strict-reconfig-check")?,
            max_learners: number(given, "max-learners", "a number of members")?,
            readmit_lost_disks: is_on(given, "readmit-lost-disks")?,
            replace_lost_disk: is_on(given, "replace-lost-disk")?,
            heartbeat_interval,
            election_timeout,
            read_lease_drift_ppm: within(given, "read-lease-drift-ppm", 1..=DRIFT_PPM_MAX, DRIFT)?,
            election_rank: within(given, "election-rank", 0..=RANK_MAX, RANK)?.unwrap_or(0),
            quiesce_after: (!quiesce_after.is_zero()).then_some(quiesce_after),
            zone: zone.map_or(0, driftless_member::zone),
            commit_zones,
            quota_backend_bytes,
            auto_compaction: AutoCompaction::from_given(given)?,
            corruption_check: CorruptionCheck::from_given(given, &mut warnings)?,
            snapshot_count: positive("snapshot-count", "a number of entries")?,
            snapshot_catchup_entries: positive("snapshot-catchup-entries", "a number of entries")?,
            max_request_bytes,
            value_cache_bytes: number::<i64>(given, "value-cache-bytes", "a number of bytes")?
                .try_into()
                .ok(),
            client_threads: within(
                given,
                "client-threads",
                0..=CLIENT_THREADS_MAX,
                CLIENT_THREADS,
            )?
            .map_or_else(client_threads_by_cores, |count| count as usize),
            max_txn_ops: positive("max-txn-ops", "a number of operations")?
                .map_or(crate::convert::TXN_OPS_MAX, |operations| {
                    usize::try_from(operations).unwrap_or(usize::MAX)
                }),
            max_concurrent_streams,
            progress_notify_interval,
            keepalive_interval: duration(given, "grpc-keepalive-interval")?,
            keepalive_timeout: duration(given, "grpc-keepalive-timeout")?,
            pre_vote: is_on(given, "pre-vote")?,
            log_level: log_level(given.value("log-level"))?,
            access_log: given.text("access-log").map(PathBuf::from),
            until_stdin_closes: is_on(given, "until-stdin-closes")?,
            warnings,
        };
        Ok(config)
    }
}

/// The default of `--client-threads`: consensus uses one core, and all others serve clients. One or
/// two cores are too few to reserve one. The number of cores takes the CPU affinity and the CPU limit
/// of a container into account.
pub(super) fn client_threads_by_cores() -> usize {
    match std::thread::available_parallelism().map_or(1, std::num::NonZero::get) {
        1 | 2 => 0,
        cores => cores - 1,
    }
}

/// Refuses options that would be unsafe to ignore. Returns a warning that lists the options without
/// an effect and the reasons.
fn check_support(given: &Given) -> Result<Option<String>, ConfigError> {
    let mut reasons: Vec<(&str, Vec<String>)> = Vec::new();
    for (name, value) in given.iter() {
        match find(name).map(|flag| flag.support) {
            Some(Support::Ignored(why)) => {
                let name = format!("--{name}");
                match reasons.iter_mut().find(|(reason, _)| *reason == why) {
                    Some((_, names)) => names.push(name),
                    None => reasons.push((why, vec![name])),
                }
            }
            Some(Support::Refused(unless, why)) => {
                let is_off = unless == "false" && matches!(is_on(given, name), Ok(false));
                if !is_off && !value.eq_ignore_ascii_case(unless) {
                    return Err(ConfigError::NotSupported { name, why });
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

/// Parses `--cors`.
fn origins(list: &str) -> Result<AllowList, ConfigError> {
    let origins = AllowList::parse(list);
    if let AllowList::Only(origins) = &origins
        && let Some(invalid) = origins.iter().find(|origin| !origin.contains("://"))
    {
        return Err(ConfigError::BadValue {
            name: "cors",
            value: invalid.clone(),
            expected: "*, or origins with their scheme, such as https://ui.example.com",
        });
    }
    Ok(origins)
}

/// The peer URL of a member without `--initial-advertise-peer-urls`. This is etcd's default, unless
/// the member listens on all addresses: then it is an address that other machines can reach. The
/// scheme is that of the URL on which the member listens.
fn default_peer_url(listen: &[Url]) -> String {
    let default = find("initial-advertise-peer-urls").map_or("", |flag| flag.default());
    match listen.first() {
        Some(url) if url.is_unspecified() => url.with_host_name(&default_host()).to_string(),
        Some(url) if url.is_tls() => default.replacen("http:", "https:", 1),
        _ => default.to_owned(),
    }
}

fn log_level(text: &str) -> Result<LevelFilter, ConfigError> {
    Ok(match text.to_ascii_lowercase().as_str() {
        "debug" => LevelFilter::Debug,
        "info" => LevelFilter::Info,
        "warn" | "warning" => LevelFilter::Warn,
        "error" | "dpanic" | "panic" | "fatal" => LevelFilter::Error,
        _ => {
            return Err(ConfigError::BadValue {
                name: "log-level",
                value: text.to_owned(),
                expected: "debug, info, warn, error, panic or fatal",
            });
        }
    })
}
