//! The options that have an effect, each with its help text, type, name and default.
//!
//! The parsers of flags, environment variables and the file, `serve --help` and the manual are made
//! from this table. Code reads an option with `given.get(&options::NAME)`.
//!
//! The types are in `values.rs`; an option without a default is an `Option`. The words after the
//! name call the methods of [`Setting`].

use super::flag::{Flag, Section, Setting, Support};
use super::unsupported::UNSUPPORTED;
use super::values::{Millis, Origins, TlsVersion, ZeroIsDefault};
use super::{AllowList, Endpoint, Url};
use log::LevelFilter;
use std::path::PathBuf;
use std::time::Duration;

/// Declares a constant for each option, and `SECTIONS`. `SECTIONS` does not name the constants, so
/// the compiler reports an option that no code reads.
macro_rules! options {
    ($($title:literal {$(
        $(#[doc = $help:literal])*
        $constant:ident: $type:ty = $name:literal $(, $method:ident $argument:expr)*;
    )*})*) => {
        $($(pub(super) const $constant: Setting<$type> =
            Setting::new($name, Support::Used)$(.$method($argument))*;)*)*

        const SECTIONS: &[Section] = &[$(Section {
            title: $title,
            flags: &[$(
                Setting::<$type>::new($name, Support::Used).help(concat!($($help),*))
                    $(.$method($argument))*.flag
            ),*],
        }),*];
    };
}

options! {
    "Member" {
        /// name of this member in --initial-cluster
        NAME: String = "name", value "NAME", default "default";
        /// directory of the log and the snapshots
        DATA_DIR: PathBuf = "data-dir", value "DIR", default "NAME.etcd";
        /// directory for the log, such as one on a disk of its own [the data directory]
        WAL_DIR: Option<PathBuf> = "wal-dir", value "DIR";
        /// URLs to listen on for clients: http://HOST:PORT or unix:///PATH, and with TLS
        /// https://HOST:PORT or unixs:///PATH
        LISTEN_CLIENT_URLS: Vec<Endpoint> = "listen-client-urls", default "http://localhost:2379";
        /// client URLs to advertise to clients [the URLs it listens on]
        ADVERTISE_CLIENT_URLS: Option<Vec<Endpoint>> = "advertise-client-urls";
        /// URLs to listen on for the other members
        LISTEN_PEER_URLS: Vec<Url> = "listen-peer-urls", default "http://localhost:2380";
        /// additional URLs that serve only health checks, /metrics, /status and the dashboard at /
        LISTEN_METRICS_URLS: Option<Vec<Endpoint>> = "listen-metrics-urls";
        /// set SO_REUSEPORT, so that other sockets can be bound to the same ports
        SOCKET_REUSE_PORT: bool = "socket-reuse-port";
        /// serve the API as JSON under /v3/
        ENABLE_GRPC_GATEWAY: bool = "enable-grpc-gateway", default "true";
        /// web pages of other origins that may send requests, such as https://ui.example.com. *: all [none]
        CORS: Option<Origins> = "cors", value "ORIGIN,...";
        /// host names under which this member serves HTTP/1.1 without TLS. *: all
        HOST_WHITELIST: AllowList = "host-whitelist", value "HOST,...", default "*";
        /// interval of the leader's heartbeats
        HEARTBEAT_INTERVAL: Millis = "heartbeat-interval", default "100";
        /// a member without a heartbeat for this long starts an election; at least five times the
        /// heartbeat interval
        ELECTION_TIMEOUT: Millis = "election-timeout", default "1000";
        // A member of a higher rank would hardly ever be elected.
        /// 0 to 15: members of a lower rank start elections first, those of higher ranks wait
        /// longer
        ELECTION_RANK: u32 = "election-rank", value "RANK", default "0", within 0..=15,
            expected "a number from 0 (first candidate) to 15";
        /// start an election only if a majority would agree
        PRE_VOTE: bool = "pre-vote", default "true";
        // No clock is exact, and one that drifts by more than a tenth is broken.
        /// serve linearizable reads by leader lease, without a message to other members. PPM is the
        /// maximum drift of any member's clock in millionths: 1000 is sufficient with ntpd, 100000
        /// also with chrony's faster slewing. If a clock drifts more, a read may return an old
        /// value. Set it on every member [no lease]
        READ_LEASE_DRIFT_PPM: Option<u32> = "read-lease-drift-ppm", value "PPM", within 1..=100_000,
            expected "a number of millionths from 1 to 100000, the maximum drift of a clock; omit \
                      the option to disable leases";
        /// after this time without requests, members stop sending heartbeats until the next
        /// request; the failure of a machine is then detected after five seconds, or at the next
        /// request. 0: never
        QUIESCE_AFTER: Millis = "quiesce-after", default "0";
        /// failure domain of this member, such as a building or a region
        ZONE: Option<String> = "zone", value "NAME";
        // At most one zone for each member of a large cluster.
        /// number of zones that must store a write before it is acknowledged, in addition to a
        /// majority: with 2, the loss of a zone loses no acknowledged write. Set it on every member
        COMMIT_ZONES: u32 = "commit-zones", value "COUNT", default "1", within 1..=7,
            expected "a number of zones from 1 (any majority is sufficient) to 7";
        /// time between two comparisons of the members' states; it grows if they would take more
        /// than 0.5% of a core. 0: only at the start
        CORRUPT_CHECK_TIME: Duration = "corrupt-check-time", default "5m";
        /// with InitialCorruptCheck=true, the member serves only after the comparison at its start.
        /// CompactHashCheck=true shortens the time between comparisons to
        /// --compact-hash-check-time. etcd's other gates have no effect
        FEATURE_GATES: Option<String> = "feature-gates", value "GATES";
        /// see --feature-gates
        COMPACT_HASH_CHECK_TIME: Duration = "compact-hash-check-time", default "1m";
        /// the same as the gate InitialCorruptCheck
        INITIAL_CORRUPT_CHECK: bool = "initial-corrupt-check", default "false";
        /// the same as the gate CompactHashCheck
        COMPACT_HASH_CHECK_ENABLED: bool = "compact-hash-check-enabled", default "false";
        /// number of entries between snapshots, or 64 to 256 MiB of them; a store with many keys waits for more
        SNAPSHOT_COUNT: u64 = "snapshot-count", value "ENTRIES", default "1000000",
            expected "a number of entries";
        /// number of entries to keep after a snapshot, for slow followers
        SNAPSHOT_CATCHUP_ENTRIES: u64 = "snapshot-catchup-entries", value "ENTRIES",
            default "10000", expected "a number of entries";
        /// size limit of the store; -1: no limit
        QUOTA_BACKEND_BYTES: ZeroIsDefault<i64> = "quota-backend-bytes", value "BYTES",
            default "2147483648", expected "a number of bytes";
        /// history to keep, in hours or as 30m; older revisions are compacted. 0: no compaction
        AUTO_COMPACTION_RETENTION: String = "auto-compaction-retention", value "TIME", default "0";
        /// periodic, or revision: the retention is a number of revisions
        AUTO_COMPACTION_MODE: String = "auto-compaction-mode", value "MODE", default "periodic";
    }

    "Cluster" {
        /// peer URLs that the other members connect to
        INITIAL_ADVERTISE_PEER_URLS: String = "initial-advertise-peer-urls", value "URL,...",
            default "http://localhost:2380";
        /// the initial members; must be the same on each of them [only this member]. A member with
        /// data uses it only to find changed peer URLs
        INITIAL_CLUSTER: Option<String> = "initial-cluster", value "NAME=URL,...";
        /// new, or existing for a member that was added with `driftless member add`
        INITIAL_CLUSTER_STATE: String = "initial-cluster-state", value "STATE", default "new";
        /// distinguishes this cluster from others
        INITIAL_CLUSTER_TOKEN: String = "initial-cluster-token", value "TOKEN",
            default "etcd-cluster";
        /// cluster ID in hexadecimal; must be the same on each initial member [computed]
        INITIAL_CLUSTER_ID: Option<String> = "initial-cluster-id", value "ID";
        /// domain whose SRV records list the initial members, in place of --initial-cluster
        DISCOVERY_SRV: Option<String> = "discovery-srv", value "DOMAIN";
        /// suffix of the services in these records: _etcd-server-NAME and _etcd-server-ssl-NAME
        DISCOVERY_SRV_NAME: Option<String> = "discovery-srv-name", value "NAME";
        /// keep the data and the IDs, and remove all other members. Only for one survivor, after a
        /// majority is lost for good. It is ignored if the previous start had it too
        FORCE_NEW_CLUSTER: bool = "force-new-cluster", default "false";
        /// refuse membership changes that could leave no majority of started members
        STRICT_RECONFIG_CHECK: bool = "strict-reconfig-check", default "true";
        /// maximum number of learners
        MAX_LEARNERS: usize = "max-learners", value "MEMBERS", default "1",
            expected "a number of members";
        /// as leader, re-admit members that lost their disk; they start as learners. Set it on
        /// every member, because any of them can become the leader
        READMIT_LOST_DISKS: bool = "readmit-lost-disks", default "false";
        /// start with an empty data directory after the old one was lost; the member does not vote
        /// until the leader has re-admitted it
        REPLACE_LOST_DISK: bool = "replace-lost-disk", default "false";
    }

    "TLS" {
        /// certificate for URLs of clients and metrics that begin with https, and intermediate ones
        CERT_FILE: Option<PathBuf> = "cert-file";
        /// private key of that certificate [the same file]
        KEY_FILE: Option<PathBuf> = "key-file";
        /// clients need a certificate of a trusted CA. Its common name is the user of calls without
        /// a token
        CLIENT_CERT_AUTH: bool = "client-cert-auth", default "false";
        /// trusted CA certificates for clients, which then need a certificate
        TRUSTED_CA_FILE: Option<PathBuf> = "trusted-ca-file";
        /// revoked certificates of clients (CRL)
        CLIENT_CRL_FILE: Option<PathBuf> = "client-crl-file";
        /// accept only client certificates that are valid for one of these host names
        CLIENT_CERT_ALLOWED_HOSTNAME: Option<Vec<String>> = "client-cert-allowed-hostname",
            value "HOST,...";
        /// accept only client certificates with one of these common names
        ALLOWED_CN: Option<Vec<String>> = "allowed-cn", value "NAME,...";
        /// without --cert-file: create a self-signed certificate for clients
        AUTO_TLS: bool = "auto-tls", default "false";
        /// certificate for the other members, and intermediate ones
        PEER_CERT_FILE: Option<PathBuf> = "peer-cert-file";
        /// private key of that certificate [the same file]
        PEER_KEY_FILE: Option<PathBuf> = "peer-key-file";
        /// separate certificate for connecting to the other members [--peer-cert-file]
        PEER_CLIENT_CERT_FILE: Option<PathBuf> = "peer-client-cert-file";
        /// private key of that certificate
        PEER_CLIENT_KEY_FILE: Option<PathBuf> = "peer-client-key-file";
        /// members that connect need a certificate of a trusted CA
        PEER_CLIENT_CERT_AUTH: bool = "peer-client-cert-auth", default "false";
        /// trusted CA certificates for the other members, which then need a certificate [those of
        /// the system, only for the certificates of members that it connects to]
        PEER_TRUSTED_CA_FILE: Option<PathBuf> = "peer-trusted-ca-file";
        /// revoked certificates of members (CRL)
        PEER_CRL_FILE: Option<PathBuf> = "peer-crl-file";
        /// accept only certificates of members with one of these common names
        PEER_CERT_ALLOWED_CN: Option<Vec<String>> = "peer-cert-allowed-cn", value "NAME,...";
        /// accept only certificates of members that are valid for one of these host names
        PEER_CERT_ALLOWED_HOSTNAME: Option<Vec<String>> = "peer-cert-allowed-hostname",
            value "HOST,...";
        /// accept the certificate of a member that connects from another address than those in it
        PEER_SKIP_CLIENT_SAN_VERIFICATION: bool = "peer-skip-client-san-verification",
            default "false";
        /// without --peer-cert-file: encrypt with a self-signed certificate; the members are not
        /// authenticated
        PEER_AUTO_TLS: bool = "peer-auto-tls", default "false";
        /// how long certificates of --auto-tls and --peer-auto-tls are valid
        SELF_SIGNED_CERT_VALIDITY: u32 = "self-signed-cert-validity", value "YEARS", default "1",
            within 1..=1000, expected "a number of years from 1 to 1000";
        /// cipher suites for TLS 1.2; those of TLS 1.3 are always enabled [all that are secure]
        CIPHER_SUITES: Option<String> = "cipher-suites", value "NAME,...";
        /// lowest version: TLS1.2 or TLS1.3
        TLS_MIN_VERSION: TlsVersion = "tls-min-version", default "TLS1.2";
        /// highest version: TLS1.2 or TLS1.3 [TLS1.3]
        TLS_MAX_VERSION: Option<TlsVersion> = "tls-max-version";
    }

    "Users" {
        /// type of the tokens: simple, or jwt with sign-method, priv-key, pub-key and ttl, such as
        /// jwt,sign-method=RS256,priv-key=FILE,ttl=10m
        AUTH_TOKEN: String = "auth-token", value "TYPE", default "simple";
        /// a token of the type simple ends when it was not used for this time
        AUTH_TOKEN_TTL: ZeroIsDefault<u64> = "auth-token-ttl", value "SECONDS", default "300",
            expected "a number of seconds";
        /// cost of hashing a password, from 4 to 31; each step doubles the time
        BCRYPT_COST: u32 = "bcrypt-cost", value "COST", default "10",
            expected "a number from 4 to 31";
    }

    "Limits and log" {
        /// size limit of a request
        MAX_REQUEST_BYTES: ZeroIsDefault<u64> = "max-request-bytes", value "BYTES",
            default "1572864", expected "a number of bytes";
        /// maximum operations per transaction
        MAX_TXN_OPS: ZeroIsDefault<u64> = "max-txn-ops", value "OPERATIONS", default "128",
            expected "a number of operations";
        /// maximum number of concurrent calls per connection. 0: no limit
        MAX_CONCURRENT_STREAMS: u32 = "max-concurrent-streams", value "STREAMS", default "0",
            expected "a number of streams, or 0 for no limit";
        /// send a ping after this time without data from a client. 0: never
        GRPC_KEEPALIVE_INTERVAL: Duration = "grpc-keepalive-interval", default "2h";
        /// a client that does not answer a ping within this time is disconnected. 0: no pings
        GRPC_KEEPALIVE_TIMEOUT: Duration = "grpc-keepalive-timeout", default "20s";
        /// interval of progress notifications for watches that request them
        WATCH_PROGRESS_NOTIFY_INTERVAL: ZeroIsDefault<Duration> =
            "watch-progress-notify-interval", default "10m";
        /// number of threads that serve clients, in addition to the consensus thread. 0: the
        /// consensus thread serves the short calls of up to 64 connections, and up to two
        /// threads serve the rest [cores - 1; 0 on one or two cores]
        CLIENT_THREADS: Option<usize> = "client-threads", value "COUNT", within 0..=256,
            expected "a number of threads from 0 to 256";
        /// size of the newest values, which stay in memory; older ones are read from a
        /// file in the data directory. -1: all values stay in memory
        VALUE_CACHE_BYTES: i64 = "value-cache-bytes", value "BYTES", default "67108864",
            expected "a number of bytes";
        /// debug, info, warn or error
        LOG_LEVEL: LevelFilter = "log-level", value "LEVEL", default "info";
        /// json, or console for lines of text [json if the program is named etcd]
        LOG_FORMAT: Option<String> = "log-format", value "FORMAT";
        /// where the log goes: stderr, stdout, systemd/journal, or files
        LOG_OUTPUTS: Vec<String> = "log-outputs", value "OUTPUT,...", default "stderr";
        /// rotate the files of --log-outputs
        ENABLE_LOG_ROTATION: bool = "enable-log-rotation";
        /// maxsize in MiB, maxbackups, maxage in days, and compress [100 MiB, keep all]
        LOG_ROTATION_CONFIG_JSON: Option<String> = "log-rotation-config-json", value "JSON";
        /// log requests that take longer, with where their time went; about one in a second
        WARNING_UNARY_REQUEST_DURATION: ZeroIsDefault<Duration> = "warning-unary-request-duration",
            default "300ms";
        /// count batches of writes that take longer to apply, and log at most one in a second
        WARNING_APPLY_DURATION: ZeroIsDefault<Duration> = "warning-apply-duration", default "100ms";
        /// append a JSON object for each call of a client: who made it, its method and key, how
        /// long it took, and the sizes, but no values
        ACCESS_LOG: Option<PathBuf> = "access-log";
        /// YAML file with these options; all other options are then ignored
        CONFIG_FILE: Option<String> = "config-file", value "FILE";
        /// print the version, and the etcd version of the API
        VERSION: bool = "version";
    }

    // Internal options and old names, which the help and the manual omit.
    "" {
        HELP: bool = "help";
        DEBUG: bool = "debug";
        LOGGER: Option<String> = "logger";
        LOG_OUTPUT: Option<Vec<String>> = "log-output";
        LISTEN_CLIENT_HTTP_URLS: Option<Vec<Endpoint>> = "listen-client-http-urls";
        UNTIL_STDIN_CLOSES: bool = "until-stdin-closes";
    }
}

/// The sections of the help and the manual.
pub(super) fn sections() -> impl Iterator<Item = &'static Section> {
    SECTIONS.iter().filter(|section| !section.title.is_empty())
}

/// Our own options, and all of etcd 3.4 to 3.7, less those that are given with the prefix
/// `experimental-` and mean the same without it.
pub(super) fn all() -> impl Iterator<Item = &'static Flag> {
    SECTIONS.iter().flat_map(|section| section.flags).chain(UNSUPPORTED)
}

/// The option of this name.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    let name = name.strip_prefix("experimental-").unwrap_or(name);
    all().find(|flag| flag.name == name)
}

/// The option whose name has the smallest edit distance to `given`, if one is similar enough.
pub(super) fn similar(given: &str) -> Option<&'static str> {
    nearest(given, all().map(|flag| flag.name))
}

/// The name with the smallest edit distance to `given`, if any is similar enough.
pub(super) fn nearest<'a>(given: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let distances = names.map(|name| (strsim::levenshtein(given, name), name));
    let (distance, name) = distances.min()?;
    (distance <= (name.len() / 3).max(2) && distance < given.chars().count()).then_some(name)
}
