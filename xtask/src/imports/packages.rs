//! The packages of the workspace, grouped by product, and the packages that each may import.

/// A product and its packages, which have one table in `crates/README.md`.
pub(super) struct Product {
    /// The heading of the table, and the first words of the main package's documentation.
    pub(super) title: &'static str,
    /// The first words of the documentation of the other packages.
    pub(super) part: &'static str,
    /// The main package comes first.
    pub(super) packages: &'static [PackageRule],
}

/// A package, and the packages that it may import. Items that an import re-exports may be used
/// through it.
pub(super) struct PackageRule {
    pub(super) name: &'static str,
    pub(super) folder: &'static str,
    pub(super) what: &'static str,
    pub(super) imports: &'static [&'static str],
}

/// The products, and the packages for development.
pub(super) const PRODUCTS: &[Product] = &[
    Product { title: "The algorithm", part: "Part of the algorithm", packages: ALGORITHM },
    Product { title: "The library", part: "Part of the library", packages: LIBRARY },
    Product { title: "The server", part: "Part of the server", packages: SERVER },
    Product { title: "The simulator", part: "Part of the simulator", packages: SIMULATOR },
    Product { title: "For development", part: "For development", packages: DEVELOPMENT },
];

/// The tests of every package may import this one.
pub(super) const HARNESS: &str = "driftless-harness";

const ALGORITHM: &[PackageRule] = &[PackageRule {
    name: "driftless-raft",
    folder: "crates/raft",
    what: "Raft: no clock, no randomness, no I/O, no payloads",
    imports: &[],
}];

const LIBRARY: &[PackageRule] = &[
    PackageRule {
        name: "driftless",
        folder: "crates/driftless",
        what: "the interface for applications, and the threads, sockets, disk and clock of a node",
        imports: &[
            "driftless-node",
            "driftless-host",
            "driftless-typed",
            "driftless-tls",
            "driftless-url",
        ],
    },
    PackageRule {
        name: "driftless-sqlite",
        folder: "crates/sqlite",
        what: "the interface for applications whose state is in SQLite",
        imports: &["driftless-machine", "driftless-typed", "driftless", "driftless-sim"],
    },
    PackageRule {
        name: "driftless-host",
        folder: "crates/host",
        what: "the state that many groups in one process share; no I/O",
        imports: &["driftless-node"],
    },
    PackageRule {
        name: "driftless-typed",
        folder: "crates/typed",
        what: "a serde struct as a state machine: timers, snapshots, its client and port; no I/O",
        imports: &["driftless-machine", "driftless-node"],
    },
    PackageRule {
        name: "driftless-machine",
        folder: "crates/machine",
        what: "the `StateMachine` trait, which users implement",
        imports: &[],
    },
    PackageRule {
        name: "driftless-node",
        folder: "crates/node",
        what: "one member: events in, actions out; deterministic, and never waits",
        imports: &["driftless-raft", "driftless-codec", "driftless-log", "driftless-machine"],
    },
    PackageRule {
        name: "driftless-log",
        folder: "crates/log",
        what: "the durable log: many groups, one sync for all",
        imports: &["driftless-raft", "driftless-codec"],
    },
    PackageRule {
        name: "driftless-codec",
        folder: "crates/codec",
        what: "peer frames and log records as bytes",
        imports: &["driftless-raft"],
    },
    PackageRule {
        name: "driftless-tls",
        folder: "crates/tls",
        what: "certificates, and connections with TLS",
        imports: &[],
    },
    PackageRule {
        name: "driftless-url",
        folder: "crates/url",
        what: "the parser of addresses and URLs",
        imports: &[],
    },
];

const SERVER: &[PackageRule] = &[
    PackageRule {
        name: "driftless-cli",
        folder: "crates/cli",
        what: "the `driftless` binary: arguments and output",
        imports: &[
            "driftless",
            "driftless-diagnosis",
            "driftless-api",
            "driftless-backup",
            "driftless-client",
            "driftless-etcd-files",
            "driftless-data-dir",
            "driftless-tls",
            "driftless-torture",
            "driftless-bench",
            "driftless-server",
            "driftless-sim",
            "driftless-kv",
            "driftless-play",
            "driftless-workload",
        ],
    },
    PackageRule {
        name: "driftless-server",
        folder: "crates/server",
        what: "the etcd v3 API over `kv` on `driftless`",
        imports: &[
            "driftless-diagnosis",
            "driftless-backup",
            "driftless",
            "driftless-api",
            "driftless-client",
            "driftless-kv",
            "driftless-etcd-files",
            "driftless-http2",
            "driftless-data-dir",
            "driftless-takeover",
            "driftless-tls",
        ],
    },
    PackageRule {
        name: "driftless-kv",
        folder: "crates/kv",
        what: "the multi-version key-value state machine",
        imports: &["driftless-machine"],
    },
    PackageRule {
        name: "driftless-api",
        folder: "crates/api",
        what: "etcd's messages, client stubs and the table of calls, generated from one schema",
        imports: &["driftless-kv"],
    },
    PackageRule {
        name: "driftless-http2",
        folder: "crates/http2",
        what: "HTTP/2 and gRPC framing: no I/O, no runtime, nothing of etcd",
        imports: &[],
    },
    PackageRule {
        name: "driftless-data-dir",
        folder: "crates/data-dir",
        what: "the data directory, value file and initial cluster of a member",
        imports: &[
            "driftless",
            "driftless-kv",
            "driftless-node",
            "driftless-takeover",
            "driftless-url",
        ],
    },
    PackageRule {
        name: "driftless-diagnosis",
        folder: "crates/diagnosis",
        what: "the facts that members report, and the verdict that follows: no I/O, no clock",
        imports: &["driftless-node"],
    },
    PackageRule {
        name: "driftless-client",
        folder: "crates/client",
        what: "a client: connections, failover, retries, the watch without gaps, leases",
        imports: &["driftless-api", "driftless-tls", "driftless-url"],
    },
    PackageRule {
        name: "driftless-backup",
        folder: "crates/backup",
        what: "backup and migration: etcd's snapshots, restore, import, continuous backup, `follow`",
        imports: &[
            "driftless",
            "driftless-api",
            "driftless-client",
            "driftless-etcd-files",
            "driftless-kv",
            "driftless-data-dir",
            "driftless-takeover",
        ],
    },
    PackageRule {
        name: "driftless-takeover",
        folder: "crates/takeover",
        what: "the protocol of the migration from etcd and of the rollback, and its search: no I/O, no clock",
        imports: &[],
    },
    PackageRule {
        name: "driftless-etcd-files",
        folder: "crates/etcd-files",
        what: "reads and writes etcd's databases, snapshots and write-ahead logs: nothing of Driftless",
        imports: &[],
    },
    PackageRule {
        name: "driftless-bench",
        folder: "crates/bench",
        what: "the load generator of `driftless bench`",
        imports: &["driftless-api", "driftless-client", "driftless-http2"],
    },
    PackageRule {
        name: "driftless-torture",
        folder: "crates/torture",
        what: "members as child processes, and `torture`: real faults under load",
        imports: &[
            "driftless-api",
            "driftless-client",
            "driftless-data-dir",
            "driftless-node",
            "driftless-sim",
        ],
    },
];

const SIMULATOR: &[PackageRule] = &[
    PackageRule {
        name: "driftless-sim",
        folder: "crates/sim",
        what: "a simulated cluster of the same nodes: virtual time, network, disks, faults",
        imports: &["driftless-node", "driftless-host", "driftless-typed"],
    },
    PackageRule {
        name: "driftless-workload",
        folder: "crates/workload",
        what: "the workloads of `driftless sim`, and the recording of a run for `play`",
        imports: &[
            "driftless-kv",
            "driftless-node",
            "driftless-play",
            "driftless-sim",
            "driftless-typed",
        ],
    },
    PackageRule {
        name: "driftless-checker",
        folder: "crates/checker",
        what: "the model checker: a search of all states of the algorithm",
        imports: &["driftless-raft"],
    },
    PackageRule {
        name: "driftless-play",
        folder: "crates/play",
        what: "the engine of the lesson \"Watch Raft decide\": runs of the algorithm, step by step",
        imports: &["driftless-raft", "driftless-checker"],
    },
];

const DEVELOPMENT: &[PackageRule] = &[
    PackageRule {
        name: "xtask",
        folder: "xtask",
        what: "the development commands of this workspace",
        imports: &[HARNESS],
    },
    PackageRule {
        name: HARNESS,
        folder: "crates/harness",
        what: "members as child processes, for the tests of all packages; not published",
        imports: &[],
    },
    PackageRule {
        name: "workspace-hack",
        folder: "crates/workspace-hack",
        what: "no code: lets `cargo run` and `cargo test` share one build; not published",
        imports: &["driftless-checker", "driftless-server", "driftless-tls"],
    },
];
