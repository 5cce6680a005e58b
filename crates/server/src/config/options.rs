//! Every option by name: how its value is written, its default, and its help text.
//!
//! The parser, `serve --help` and the warnings are made from this table, so an option is described
//! in one place.

use super::nearest::nearest;

/// An option.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flag {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) support: Support,
}

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Words or numbers.
    Text,
    /// `true` or `false`; without a value it means `true`.
    Switch,
    /// A duration such as `1m30s`; in a configuration file also an integer, in nanoseconds.
    Duration,
}

/// How this server supports an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Support {
    /// It has an effect.
    Used(Help),
    /// It is accepted and has no effect. The text is the reason, without the subject "it".
    Ignored(&'static str),
    /// Ignoring it would be unsafe: it is refused unless it has this value. The text names the
    /// missing feature.
    Refused(&'static str, &'static str),
    /// As `Refused`, but only for a member without data: others ignore it, as in etcd.
    RefusedWithoutData(&'static str),
}

/// The description of an option in `serve --help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Help {
    /// `None` for internal options and old names.
    pub(crate) section: Option<Section>,
    /// The name of its value; empty for a switch.
    pub(crate) value: &'static str,
    /// Its default value, or a description of it. Empty if there is none.
    pub(crate) default: &'static str,
    /// Its effect.
    pub(crate) text: &'static str,
}

/// The sections of `serve --help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Member,
    Cluster,
    Tls,
    Auth,
    Limits,
}

impl Section {
    pub(crate) const ALL: [Self; 5] =
        [Self::Member, Self::Cluster, Self::Tls, Self::Auth, Self::Limits];

    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Member => "Member",
            Self::Cluster => "Cluster",
            Self::Tls => "TLS",
            Self::Auth => "Users",
            Self::Limits => "Limits and log",
        }
    }
}

impl Flag {
    /// The default of an option that has an effect.
    pub(crate) fn default(&self) -> &'static str {
        match self.support {
            Support::Used(help) => help.default,
            _ => "",
        }
    }
}

const fn used(
    section: Section,
    name: &'static str,
    (value, default): (&'static str, &'static str),
    text: &'static str,
) -> Flag {
    let help = Help { section: Some(section), value, default, text };
    Flag { name, kind: Kind::Text, support: Support::Used(help) }
}

const fn used_duration(
    section: Section,
    name: &'static str,
    default: &'static str,
    text: &'static str,
) -> Flag {
    Flag { kind: Kind::Duration, ..used(section, name, ("TIME", default), text) }
}

const fn used_switch(
    section: Section,
    name: &'static str,
    default: &'static str,
    text: &'static str,
) -> Flag {
    Flag { kind: Kind::Switch, ..used(section, name, ("", default), text) }
}

/// One that `serve --help` does not name.
const fn unlisted(name: &'static str, kind: Kind) -> Flag {
    let help = Help { section: None, value: "", default: "", text: "" };
    Flag { name, kind, support: Support::Used(help) }
}

const fn ignored(name: &'static str, why: &'static str) -> Flag {
    Flag { name, kind: Kind::Text, support: Support::Ignored(why) }
}

const fn ignored_switch(name: &'static str, why: &'static str) -> Flag {
    Flag { name, kind: Kind::Switch, support: Support::Ignored(why) }
}

const fn refused(name: &'static str, unless: &'static str, what: &'static str) -> Flag {
    Flag { name, kind: Kind::Text, support: Support::Refused(unless, what) }
}

const fn refused_switch(name: &'static str, what: &'static str) -> Flag {
    Flag { name, kind: Kind::Switch, support: Support::Refused("false", what) }
}

const fn refused_without_data(name: &'static str, what: &'static str) -> Flag {
    Flag { name, kind: Kind::Text, support: Support::RefusedWithoutData(what) }
}

const NO_OWN_CLIENT: &str = "configures the connections of etcd to its own client port";
const NO_DISCOVERY: &str = "discovery is not supported: list the members with --initial-cluster";
const ABOUT_DISCOVERY: &str = "configures discovery, which is not supported";
const NO_BBOLT: &str = "configures etcd's storage engine";
const NO_WAL_FILES: &str = "configures the number of files, which are removed automatically";
const NO_TUNING: &str = "tunes a part of etcd that is implemented differently";
const NO_V2: &str = "configures etcd's v2 API";
const NO_PROXY: &str = "configures etcd's proxy mode";
const NO_TRACING: &str = "configures traces, which are not supported";
const NO_LOG_FILES: &str = "configures log files: the log goes to standard error";
const LEASE_CHECKPOINTS: &str = "enables checkpoints of leases, which are always written";

use Section::{Auth, Cluster, Limits, Member, Tls};

/// Our own options, and all of etcd 3.4 to 3.7, less those that are given with the prefix
/// `experimental-` and mean the same without it.
pub(crate) const FLAGS: &[Flag] = &[
    used(Member, "name", ("NAME", "default"), "name of this member in --initial-cluster"),
    used(Member, "data-dir", ("DIR", "NAME.etcd"), "directory of the log and the snapshots"),
    used(
        Member,
        "listen-client-urls",
        ("URL,...", "http://localhost:2379"),
        "URLs to listen on for clients: http://HOST:PORT or unix:///PATH, and with TLS \
         https://HOST:PORT or unixs:///PATH",
    ),
    used(
        Member,
        "advertise-client-urls",
        ("URL,...", ""),
        "client URLs to advertise to clients [the URLs it listens on]",
    ),
    used(
        Member,
        "listen-peer-urls",
        ("URL,...", "http://localhost:2380"),
        "URLs to listen on for the other members",
    ),
    used(
        Member,
        "listen-metrics-urls",
        ("URL,...", ""),
        "additional URLs that serve only /health and /metrics",
    ),
    used_switch(Member, "enable-grpc-gateway", "true", "serve the API as JSON under /v3/"),
    used(
        Member,
        "cors",
        ("ORIGIN,...", "*"),
        "web pages that may send requests to this member, such as https://ui.example.com. *: all",
    ),
    used(
        Member,
        "host-whitelist",
        ("HOST,...", "*"),
        "host names under which this member serves HTTP/1.1 without TLS. *: all",
    ),
    used(Member, "heartbeat-interval", ("MS", "100"), "interval of the leader's heartbeats"),
    used(
        Member,
        "election-timeout",
        ("MS", "1000"),
        "a member without a heartbeat for this long starts an election; at least five times the \
         heartbeat interval",
    ),
    used(
        Member,
        "election-rank",
        ("RANK", "0"),
        "0 to 15: members of a lower rank start elections first, those of higher ranks wait longer",
    ),
    used_switch(Member, "pre-vote", "true", "start an election only if a majority would agree"),
    used(
        Member,
        "read-lease-drift-ppm",
        ("PPM", ""),
        "serve linearizable reads by leader lease, without a message to other members. PPM is the \
         maximum drift of any member's clock in millionths: 1000 is sufficient with ntpd, 100000 \
         also with chrony's faster slewing. If a clock drifts more, a read may return an old \
         value. Set it on every member [no lease]",
    ),
    used(
        Member,
        "quiesce-after",
        ("MS", "0"),
        "after this time without requests, members stop sending heartbeats until the next request; \
         the failure of a machine is then detected after five seconds, or at the next request. 0: \
         never",
    ),
    used(
        Member,
        "zone",
        ("NAME", ""),
        "failure domain of this member, such as a building or a region",
    ),
    used(
        Member,
        "commit-zones",
        ("COUNT", "1"),
        "number of zones that must store a write before it is acknowledged, in addition to a \
         majority: with 2, the loss of a zone loses no acknowledged write. Set it on every member",
    ),
    used_duration(
        Member,
        "corrupt-check-time",
        "5m",
        "time between two comparisons of the members' states; it grows if they would take more than \
         0.5% of a core. 0: only at the start",
    ),
    used(
        Member,
        "feature-gates",
        ("GATES", ""),
        "with InitialCorruptCheck=true, the member serves only after the comparison at its start. \
         CompactHashCheck=true shortens the time between comparisons to --compact-hash-check-time. \
         etcd's other gates have no effect",
    ),
    used_duration(Member, "compact-hash-check-time", "1m", "see --feature-gates"),
    used_switch(
        Member,
        "initial-corrupt-check",
        "false",
        "the same as the gate InitialCorruptCheck",
    ),
    used_switch(
        Member,
        "compact-hash-check-enabled",
        "false",
        "the same as the gate CompactHashCheck",
    ),
    used(
        Member,
        "snapshot-count",
        ("ENTRIES", "1000000"),
        "number of entries between snapshots; 256 MiB of entries also trigger one",
    ),
    used(
        Member,
        "snapshot-catchup-entries",
        ("ENTRIES", "10000"),
        "number of entries to keep after a snapshot, for slow followers",
    ),
    used(
        Member,
        "quota-backend-bytes",
        ("BYTES", "2147483648"),
        "size limit of the store; -1: no limit",
    ),
    used(
        Member,
        "auto-compaction-retention",
        ("TIME", "0"),
        "history to keep, in hours or as 30m; older revisions are compacted. 0: no compaction",
    ),
    used(
        Member,
        "auto-compaction-mode",
        ("MODE", "periodic"),
        "periodic, or revision: the retention is a number of revisions",
    ),
    used(
        Cluster,
        "initial-advertise-peer-urls",
        ("URL,...", "http://localhost:2380"),
        "peer URLs that the other members connect to",
    ),
    used(
        Cluster,
        "initial-cluster",
        ("NAME=URL,...", ""),
        "the initial members; must be the same on each of them [only this member]. A member with \
         data ignores all --initial options",
    ),
    used(
        Cluster,
        "initial-cluster-state",
        ("STATE", "new"),
        "new, or existing for a member that was added with `driftless member add`",
    ),
    used(
        Cluster,
        "initial-cluster-token",
        ("TOKEN", "etcd-cluster"),
        "distinguishes this cluster from others",
    ),
    used(
        Cluster,
        "initial-cluster-id",
        ("ID", ""),
        "cluster ID in hexadecimal; must be the same on each initial member [computed]",
    ),
    used_switch(
        Cluster,
        "strict-reconfig-check",
        "true",
        "refuse membership changes that could leave no majority of started members",
    ),
    used(Cluster, "max-learners", ("MEMBERS", "1"), "maximum number of learners"),
    used_switch(
        Cluster,
        "readmit-lost-disks",
        "false",
        "as leader, re-admit members that lost their disk; they start as learners. Set it on every \
         member, because any of them can become the leader",
    ),
    used_switch(
        Cluster,
        "replace-lost-disk",
        "false",
        "start with an empty data directory after the old one was lost; the member does not vote \
         until the leader has re-admitted it",
    ),
    used(
        Tls,
        "cert-file",
        ("FILE", ""),
        "certificate for URLs of clients and metrics that begin with https, and intermediate ones",
    ),
    used(Tls, "key-file", ("FILE", ""), "private key of that certificate [the same file]"),
    used_switch(
        Tls,
        "client-cert-auth",
        "false",
        "clients need a certificate of a trusted CA. Its common name is the user of calls without a \
         token",
    ),
    used(
        Tls,
        "trusted-ca-file",
        ("FILE", ""),
        "trusted CA certificates for clients, which then need a certificate [those of the system]",
    ),
    used(Tls, "client-crl-file", ("FILE", ""), "revoked certificates of clients (CRL)"),
    used(
        Tls,
        "client-cert-allowed-hostname",
        ("HOST,...", ""),
        "accept only client certificates that are valid for one of these hosts",
    ),
    used(
        Tls,
        "allowed-cn",
        ("NAME,...", ""),
        "accept only client certificates with one of these common names",
    ),
    used_switch(
        Tls,
        "auto-tls",
        "false",
        "without --cert-file: create a self-signed certificate for clients",
    ),
    used(
        Tls,
        "peer-cert-file",
        ("FILE", ""),
        "certificate for the other members, and intermediate ones",
    ),
    used(Tls, "peer-key-file", ("FILE", ""), "private key of that certificate [the same file]"),
    used(
        Tls,
        "peer-client-cert-file",
        ("FILE", ""),
        "separate certificate for connecting to the other members [--peer-cert-file]",
    ),
    used(Tls, "peer-client-key-file", ("FILE", ""), "private key of that certificate"),
    used_switch(
        Tls,
        "peer-client-cert-auth",
        "false",
        "members that connect need a certificate of a trusted CA",
    ),
    used(
        Tls,
        "peer-trusted-ca-file",
        ("FILE", ""),
        "trusted CA certificates for the other members, which then need a certificate [those of the \
         system]",
    ),
    used(Tls, "peer-crl-file", ("FILE", ""), "revoked certificates of members (CRL)"),
    used(
        Tls,
        "peer-cert-allowed-cn",
        ("NAME,...", ""),
        "accept only certificates of members with one of these common names",
    ),
    used(
        Tls,
        "peer-cert-allowed-hostname",
        ("HOST,...", ""),
        "accept only certificates of members that are valid for one of these hosts",
    ),
    used_switch(
        Tls,
        "peer-skip-client-san-verification",
        "false",
        "accept the certificate of a member that connects from another address than those in it",
    ),
    used_switch(
        Tls,
        "peer-auto-tls",
        "false",
        "without --peer-cert-file: encrypt with a self-signed certificate; the members are not \
         authenticated",
    ),
    used(
        Tls,
        "self-signed-cert-validity",
        ("YEARS", "1"),
        "how long certificates of --auto-tls and --peer-auto-tls are valid",
    ),
    used(
        Tls,
        "cipher-suites",
        ("NAME,...", ""),
        "cipher suites for TLS 1.2; those of TLS 1.3 are always enabled [all that are secure]",
    ),
    used(Tls, "tls-min-version", ("VERSION", "TLS1.2"), "lowest version: TLS1.2 or TLS1.3"),
    used(Tls, "tls-max-version", ("VERSION", ""), "highest version: TLS1.2 or TLS1.3 [TLS1.3]"),
    used(
        Auth,
        "auth-token",
        ("TYPE", "simple"),
        "type of the tokens: simple, or jwt with sign-method, priv-key, pub-key and ttl, such as \
         jwt,sign-method=RS256,priv-key=FILE,ttl=10m",
    ),
    used(
        Auth,
        "auth-token-ttl",
        ("SECONDS", "300"),
        "a token of the type simple ends when it was not used for this time",
    ),
    used(
        Auth,
        "bcrypt-cost",
        ("COST", "10"),
        "cost of hashing a password, from 4 to 31; each step doubles the time",
    ),
    used(Limits, "max-request-bytes", ("BYTES", "1572864"), "size limit of a request"),
    used(Limits, "max-txn-ops", ("OPERATIONS", "128"), "maximum operations per transaction"),
    used(
        Limits,
        "max-concurrent-streams",
        ("STREAMS", "0"),
        "maximum number of concurrent calls per connection. 0: no limit",
    ),
    used_duration(
        Limits,
        "grpc-keepalive-interval",
        "2h",
        "send a ping after this time without data from a client. 0: never",
    ),
    used_duration(
        Limits,
        "grpc-keepalive-timeout",
        "20s",
        "a client that does not answer a ping within this time is disconnected. 0: no pings",
    ),
    used_duration(
        Limits,
        "watch-progress-notify-interval",
        "10m",
        "interval of progress notifications for watches that request them",
    ),
    used(
        Limits,
        "client-threads",
        ("COUNT", ""),
        "number of threads that serve clients, in addition to the consensus thread. 0: the \
         consensus thread serves short calls while it has time, and up to two threads serve the \
         rest [cores - 1; 0 on one or two cores]",
    ),
    used(
        Limits,
        "value-cache-bytes",
        ("BYTES", "67108864"),
        "size of the newest values, which stay in memory; older ones are read from a temporary \
         file in the data directory. -1: all values stay in memory",
    ),
    used(Limits, "log-level", ("LEVEL", "info"), "debug, info, warn or error"),
    used(
        Limits,
        "access-log",
        ("FILE", ""),
        "append a JSON object for each call of a client: who made it, its method and key, how long it \
         took, and the sizes, but no values",
    ),
    used(
        Limits,
        "config-file",
        ("FILE", ""),
        "YAML file with these options; all other options are then ignored",
    ),
    used_switch(Limits, "version", "", "print the version, and the etcd version of the API"),
    unlisted("help", Kind::Switch),
    unlisted("listen-client-http-urls", Kind::Text),
    unlisted("until-stdin-closes", Kind::Switch),
    refused_switch(
        "force-new-cluster",
        "use `driftless recover DIR`, which creates a cluster of one member from its data",
    ),
    refused("proxy", "off", "the proxy mode is not supported"),
    refused_without_data("discovery", NO_DISCOVERY),
    refused_without_data("discovery-srv", NO_DISCOVERY),
    refused_without_data("discovery-endpoints", NO_DISCOVERY),
    refused_without_data("discovery-token", NO_DISCOVERY),
    ignored("discovery-srv-name", ABOUT_DISCOVERY),
    ignored("discovery-fallback", ABOUT_DISCOVERY),
    ignored("discovery-proxy", ABOUT_DISCOVERY),
    ignored("discovery-dial-timeout", ABOUT_DISCOVERY),
    ignored("discovery-request-timeout", ABOUT_DISCOVERY),
    ignored("discovery-keepalive-time", ABOUT_DISCOVERY),
    ignored("discovery-keepalive-timeout", ABOUT_DISCOVERY),
    ignored_switch("discovery-insecure-transport", ABOUT_DISCOVERY),
    ignored_switch("discovery-insecure-skip-tls-verify", ABOUT_DISCOVERY),
    ignored("discovery-cert", ABOUT_DISCOVERY),
    ignored("discovery-key", ABOUT_DISCOVERY),
    ignored("discovery-cacert", ABOUT_DISCOVERY),
    ignored("discovery-user", ABOUT_DISCOVERY),
    ignored("discovery-password", ABOUT_DISCOVERY),
    ignored("wal-dir", "selects a directory for the log, which is always in the data directory"),
    ignored("max-wals", NO_WAL_FILES),
    ignored("max-snapshots", NO_WAL_FILES),
    ignored("client-cert-file", NO_OWN_CLIENT),
    ignored("client-key-file", NO_OWN_CLIENT),
    ignored_switch(
        "skip-client-san-verification",
        "disables a check of the addresses of clients, which is not done",
    ),
    ignored_switch("initial-election-tick-advance", NO_TUNING),
    ignored("grpc-keepalive-min-time", "limits the pings of clients; all of them are answered"),
    ignored_switch("socket-reuse-port", NO_TUNING),
    ignored_switch("socket-reuse-address", NO_TUNING),
    ignored_switch("set-member-localaddr", NO_TUNING),
    ignored("raft-read-timeout", NO_TUNING),
    ignored("raft-write-timeout", NO_TUNING),
    ignored("backend-batch-interval", NO_BBOLT),
    ignored("backend-batch-limit", NO_BBOLT),
    ignored("backend-bbolt-freelist-type", NO_BBOLT),
    ignored("bootstrap-defrag-threshold-megabytes", NO_BBOLT),
    ignored("compaction-batch-limit", NO_BBOLT),
    ignored("compaction-sleep-interval", NO_BBOLT),
    ignored_switch("memory-mlock", NO_BBOLT),
    ignored_switch("unsafe-no-fsync", "disables fsync; every write is synced"),
    ignored("proxy-dial-timeout", NO_PROXY),
    ignored("proxy-failure-wait", NO_PROXY),
    ignored("proxy-read-timeout", NO_PROXY),
    ignored("proxy-refresh-interval", NO_PROXY),
    ignored("proxy-write-timeout", NO_PROXY),
    ignored_switch("enable-v2", NO_V2),
    ignored("enable-v2v3", NO_V2),
    ignored("v2-deprecation", NO_V2),
    ignored_switch("enable-pprof", "configures profiles of Go programs"),
    ignored("metrics", "selects a set of metrics; there is only one"),
    ignored_switch("enable-distributed-tracing", NO_TRACING),
    ignored("distributed-tracing-address", NO_TRACING),
    ignored("distributed-tracing-service-name", NO_TRACING),
    ignored("distributed-tracing-instance-id", NO_TRACING),
    ignored("distributed-tracing-sampling-rate", NO_TRACING),
    ignored("logger", NO_LOG_FILES),
    ignored("log-outputs", NO_LOG_FILES),
    ignored("log-output", NO_LOG_FILES),
    ignored("log-format", NO_LOG_FILES),
    ignored("log-package-levels", NO_LOG_FILES),
    ignored_switch("disable-log-sampling", NO_LOG_FILES),
    ignored_switch("enable-log-rotation", NO_LOG_FILES),
    ignored("log-rotation-config-json", NO_LOG_FILES),
    ignored_switch("debug", NO_LOG_FILES),
    ignored_switch("enable-lease-checkpoint", LEASE_CHECKPOINTS),
    ignored_switch("enable-lease-checkpoint-persist", LEASE_CHECKPOINTS),
    ignored_switch("txn-mode-write-with-shared-buffer", NO_TUNING),
    ignored_switch("stop-grpc-service-on-defrag", "configures defragmentation, which is not used"),
    ignored("downgrade-check-time", "configures downgrades of etcd"),
    ignored("warning-apply-duration", NO_TUNING),
    ignored("warning-unary-request-duration", NO_TUNING),
];

/// The option of this name.
pub(crate) fn find(name: &str) -> Option<&'static Flag> {
    let name = name.strip_prefix("experimental-").unwrap_or(name);
    FLAGS.iter().find(|flag| flag.name == name)
}

/// The known option whose name is most like this one, if one is similar.
pub(super) fn similar(name: &str) -> Option<&'static str> {
    nearest(name, FLAGS.iter().map(|flag| flag.name))
}
