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
        folder: "crates/library/host",
        what: "the state that many groups in one process share; no I/O",
        imports: &["driftless-node"],
    },
    PackageRule {
        name: "driftless-typed",
        folder: "crates/library/typed",
        what: "a serde struct as a state machine: timers, snapshots, its client and port; no I/O",
        imports: &["driftless-machine", "driftless-node"],
    },
    PackageRule {
        name: "driftless-machine",
        folder: "crates/library/machine",
        what: "the `StateMachine` trait, which users implement",
        imports: &[],
    },
    PackageRule {
        name: "driftless-node",
        folder: "crates/library/node",
        what: "one member: events in, actions out; deterministic, and never waits",
        imports: &["driftless-raft", "driftless-codec", "driftless-log", "driftless-machine"],
    },
    PackageRule {
        name: "driftless-log",
        folder: "crates/library/log",
        what: "the durable log: many groups, one sync for all",
        imports: &["driftless-raft", "driftless-codec"],
    },
    PackageRule {
        name: "driftless-codec",
        folder: "crates/library/codec",
        what: "peer frames and log records as bytes",
        imports: &["driftless-raft"],
    },
    PackageRule {
        name: "driftless-tls",
        folder: "crates/library/tls",
        what: "certificates, and connections with TLS",
        imports: &[],
    },
    PackageRule {
        name: "driftless-url",
        folder: "crates/library/url",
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
            "driftless-etcd-api",
            "driftless-backup",
            "driftless-etcd-client",
            "driftless-etcd-files",
            "driftless-server-data",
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
        folder: "crates/server/server",
        what: "the etcd v3 API over `kv` on `driftless`",
        imports: &[
            "driftless-diagnosis",
            "driftless-backup",
            "driftless",
            "driftless-etcd-api",
            "driftless-etcd-client",
            "driftless-kv",
            "driftless-etcd-files",
            "driftless-http2",
            "driftless-server-data",
            "driftless-takeover",
            "driftless-tls",
        ],
    },
    PackageRule {
        name: "driftless-kv",
        folder: "crates/server/kv",
        what: "the multi-version key-value state machine",
        imports: &["driftless-machine"],
    },
    PackageRule {
        name: "driftless-etcd-api",
        folder: "crates/server/etcd-api",
        what: "etcd's messages, client stubs and the table of calls, generated from one schema",
        imports: &["driftless-kv"],
    },
    PackageRule {
        name: "driftless-http2",
        folder: "crates/server/http2",
        what: "HTTP/2 and gRPC framing: no I/O, no runtime, nothing of etcd",
        imports: &[],
    },
    PackageRule {
        name: "driftless-server-data",
        folder: "crates/server/server-data",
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
        folder: "crates/server/diagnosis",
        what: "the facts that members report, and the verdict that follows: no I/O, no clock",
        imports: &["driftless-node"],
    },
    PackageRule {
        name: "driftless-etcd-client",
        folder: "crates/server/etcd-client",
        what: "a client: connections, failover, retries, the watch without gaps, leases",
        imports: &["driftless-etcd-api", "driftless-tls", "driftless-url"],
    },
    PackageRule {
        name: "driftless-backup",
        folder: "crates/server/backup",
        what: "backup and migration: etcd's snapshots, restore, import, continuous backup, `follow`",
        imports: &[
            "driftless",
            "driftless-etcd-api",
            "driftless-etcd-client",
            "driftless-etcd-files",
            "driftless-kv",
            "driftless-server-data",
            "driftless-takeover",
        ],
    },
    PackageRule {
        name: "driftless-takeover",
        folder: "crates/server/takeover",
        what: "the protocol of the migration from etcd and of the rollback, and its search: no I/O, no clock",
        imports: &[],
    },
    PackageRule {
        name: "driftless-etcd-files",
        folder: "crates/server/etcd-files",
        what: "reads and writes etcd's databases, snapshots and write-ahead logs: nothing of Driftless",
        imports: &[],
    },
    PackageRule {
        name: "driftless-bench",
        folder: "crates/server/bench",
        what: "the load generator of `driftless bench`",
        imports: &["driftless-etcd-api", "driftless-etcd-client", "driftless-http2"],
    },
    PackageRule {
        name: "driftless-torture",
        folder: "crates/server/torture",
        what: "members as child processes, and `torture`: real faults under load",
        imports: &[
            "driftless-etcd-api",
            "driftless-etcd-client",
            "driftless-server-data",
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
        folder: "crates/simulator/workload",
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
        folder: "crates/simulator/checker",
        what: "the model checker: a search of all states of the algorithm",
        imports: &["driftless-raft"],
    },
    PackageRule {
        name: "driftless-play",
        folder: "crates/simulator/play",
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
        folder: "crates/development/harness",
        what: "members as child processes, for the tests of all packages; not published",
        imports: &[],
    },
    PackageRule {
        name: "workspace-hack",
        folder: "crates/development/workspace-hack",
        what: "no code: lets `cargo run` and `cargo test` share one build; not published",
        imports: &["driftless-checker", "driftless-server", "driftless-tls"],
    },
];
