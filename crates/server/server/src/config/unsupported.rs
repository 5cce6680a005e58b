//! The options of etcd that are refused or have no effect, each with the reason.

use super::flag::{Flag, Kind, Setting, Support};
use std::path::PathBuf;

const NO_OWN_CLIENT: &str =
    "is for the connection of etcd's JSON gateway to its own gRPC port; the gateway needs none";
const NO_DISCOVERY: &str =
    "a discovery service is not supported: use --initial-cluster or --discovery-srv";
const ABOUT_DISCOVERY: &str = "configures a discovery service, which is not supported";
const NO_BBOLT: &str = "configures etcd's storage engine";
const NO_WAL_FILES: &str = "configures the number of files, which are removed automatically";
const NO_RAFT_HTTP: &str = "configures the HTTP streams between members of etcd";
const NO_V2: &str = "configures etcd's v2 API";
const NO_PROXY: &str = "configures etcd's proxy mode";
const NO_TRACING: &str = "configures traces, which are not supported";
const LEASE_CHECKPOINTS: &str = "enables checkpoints of leases, which are always written";

pub(super) const CLIENT_CERT_FILE: Setting<Option<PathBuf>> =
    Setting::new("client-cert-file", Support::Ignored(NO_OWN_CLIENT));
pub(super) const CLIENT_KEY_FILE: Setting<Option<PathBuf>> =
    Setting::new("client-key-file", Support::Ignored(NO_OWN_CLIENT));

pub(super) const UNSUPPORTED: &[Flag] = &[
    Flag::new("proxy", Kind::Text, Support::Refused("off", "the proxy mode is not supported")),
    Flag::new("discovery", Kind::Text, Support::RefusedWithoutData(NO_DISCOVERY)),
    Flag::new("discovery-endpoints", Kind::Text, Support::RefusedWithoutData(NO_DISCOVERY)),
    Flag::new("discovery-token", Kind::Text, Support::RefusedWithoutData(NO_DISCOVERY)),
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
    ignored("max-wals", NO_WAL_FILES),
    ignored("max-snapshots", NO_WAL_FILES),
    CLIENT_CERT_FILE.flag,
    CLIENT_KEY_FILE.flag,
    ignored_switch(
        "skip-client-san-verification",
        "disables a check of the addresses of clients, which etcd does only on its metrics URLs",
    ),
    ignored_switch("initial-election-tick-advance", "advances the ticks of etcd's election timer"),
    ignored("grpc-keepalive-min-time", "limits the pings of clients; all of them are answered"),
    ignored_switch("socket-reuse-address", "sets SO_REUSEADDR, which is always set"),
    ignored_switch(
        "set-member-localaddr",
        "selects the source address for peers; the system chooses it",
    ),
    ignored("raft-read-timeout", NO_RAFT_HTTP),
    ignored("raft-write-timeout", NO_RAFT_HTTP),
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
    ignored("log-package-levels", "sets log levels for the Go packages of etcd"),
    ignored_switch("disable-log-sampling", "disables sampling of the log, which is not done"),
    ignored_switch("enable-lease-checkpoint", LEASE_CHECKPOINTS),
    ignored_switch("enable-lease-checkpoint-persist", LEASE_CHECKPOINTS),
    ignored_switch("txn-mode-write-with-shared-buffer", NO_BBOLT),
    ignored_switch("stop-grpc-service-on-defrag", "configures defragmentation, which is not used"),
    ignored("downgrade-check-time", "configures downgrades of etcd"),
];

const fn ignored(name: &'static str, why: &'static str) -> Flag {
    Flag::new(name, Kind::Text, Support::Ignored(why))
}

const fn ignored_switch(name: &'static str, why: &'static str) -> Flag {
    Flag::new(name, Kind::Switch, Support::Ignored(why))
}
