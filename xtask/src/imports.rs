//! Checks the dependencies between the packages.
//!
//! The table below lists the allowed ones. The graph in ARCHITECTURE.md shows those that the
//! manifests contain. Dev-dependencies follow the same rule: a test that needs a package of a
//! higher layer belongs to that layer.

use crate::workspace::{Package, Workspace, replace_between};
use crate::{Failure, Findings};
use std::fmt::Write as _;

/// A package, and the packages that it may import.
struct PackageRule {
    name: &'static str,
    folder: &'static str,
    what: &'static str,
    imports: &'static [&'static str],
}

/// The packages of this workspace, and what each may import. Items that an import re-exports may be
/// used through it.
const PACKAGES: &[PackageRule] = &[
    PackageRule {
        name: "driftless-raft",
        folder: "crates/raft",
        what: "the algorithm: no clock, no randomness, no I/O, no payloads",
        imports: &[],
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
    PackageRule {
        name: "driftless-codec",
        folder: "crates/codec",
        what: "peer frames and log records as bytes",
        imports: &["driftless-raft"],
    },
    PackageRule {
        name: "driftless-machine",
        folder: "crates/machine",
        what: "the `StateMachine` trait: what users implement",
        imports: &[],
    },
    PackageRule {
        name: "driftless-typed",
        folder: "crates/typed",
        what: "a serde struct as a state machine: timers, snapshots, its client and port; no I/O",
        imports: &["driftless-machine", "driftless-node"],
    },
    PackageRule {
        name: "driftless-log",
        folder: "crates/log",
        what: "the durable log: many groups, one sync for all",
        imports: &["driftless-raft", "driftless-codec"],
    },
    PackageRule {
        name: "driftless-node",
        folder: "crates/node",
        what: "the deterministic host of a member; never waits",
        imports: &["driftless-raft", "driftless-codec", "driftless-log", "driftless-machine"],
    },
    PackageRule {
        name: "driftless-url",
        folder: "crates/url",
        what: "the parser of addresses and URLs",
        imports: &[],
    },
    PackageRule {
        name: "driftless-tls",
        folder: "crates/tls",
        what: "certificates, and connections with TLS",
        imports: &[],
    },
    PackageRule {
        name: "driftless",
        folder: "crates/driftless",
        what: "what an application embeds: threads, sockets, disk, clock",
        imports: &["driftless-node", "driftless-typed", "driftless-tls", "driftless-url"],
    },
    PackageRule {
        name: "driftless-sim",
        folder: "crates/sim",
        what: "the simulated world for the same node",
        imports: &["driftless-node", "driftless-typed"],
    },
    PackageRule {
        name: "driftless-kv",
        folder: "crates/kv",
        what: "the multi-version key-value state machine",
        imports: &["driftless-machine"],
    },
    PackageRule {
        name: "driftless-http2",
        folder: "crates/http2",
        what: "HTTP/2 and gRPC framing: no I/O, no runtime, nothing of etcd",
        imports: &[],
    },
    PackageRule {
        name: "driftless-diagnosis",
        folder: "crates/diagnosis",
        what: "the facts that members report, and the verdict that follows: no I/O, no clock",
        imports: &[],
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
        name: "driftless-member",
        folder: "crates/member",
        what: "what a server starts from: data directory, value file, initial cluster",
        imports: &[
            "driftless",
            "driftless-kv",
            "driftless-node",
            "driftless-takeover",
            "driftless-url",
        ],
    },
    PackageRule {
        name: "driftless-api",
        folder: "crates/api",
        what: "etcd's messages, client stubs and the table of calls, generated from one schema",
        imports: &["driftless-kv"],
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
            "driftless-member",
            "driftless-takeover",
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
            "driftless-kv",
            "driftless-etcd-files",
            "driftless-http2",
            "driftless-member",
            "driftless-takeover",
            "driftless-tls",
        ],
    },
    PackageRule {
        name: "driftless-workload",
        folder: "crates/workload",
        what: "kv's workload for the simulator, and the recording of a run for `play`",
        imports: &["driftless-kv", "driftless-play", "driftless-sim"],
    },
    PackageRule {
        name: "driftless-torture",
        folder: "crates/torture",
        what: "members as child processes, and `torture`: real faults under load",
        imports: &["driftless-api", "driftless-client", "driftless-member", "driftless-sim"],
    },
    PackageRule {
        name: "driftless-bench",
        folder: "crates/bench",
        what: "the load of `driftless bench`",
        imports: &["driftless-api", "driftless-client", "driftless-http2", "driftless-server"],
    },
    PackageRule {
        name: "driftless-cli",
        folder: "crates/cli",
        what: "the `driftless` binary: arguments and output",
        imports: &[
            "driftless-diagnosis",
            "driftless-api",
            "driftless-backup",
            "driftless-client",
            "driftless-member",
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
        name: HARNESS,
        folder: "crates/harness",
        what: "members as child processes, for the tests of all packages; not published",
        imports: &[],
    },
    PackageRule {
        name: "workspace-hack",
        folder: "crates/workspace-hack",
        what: "no code: lets `cargo run` and `cargo test` share one build; not published",
        imports: &["driftless-tls"],
    },
    PackageRule {
        name: "xtask",
        folder: "xtask",
        what: "the development commands of this workspace",
        imports: &[HARNESS],
    },
];

/// The tests of every package may import this one.
const HARNESS: &str = "driftless-harness";

/// What an example may import: the packages for users, to run a state machine and to test it.
const EXAMPLE_IMPORTS: &[&str] = &["driftless", "driftless-sim"];

/// The packages that the simulator runs, and the simulator. Their results depend only on the seed:
/// Clippy refuses clocks and hash maps.
const DETERMINISTIC: &[&str] = &[
    "crates/takeover",
    "crates/checker",
    "crates/codec",
    "crates/kv",
    "crates/log",
    "crates/machine",
    "crates/node",
    "crates/play",
    "crates/raft",
    "crates/sim",
    "crates/typed",
    "crates/workload",
];

/// The `clippy.toml` of these packages. Each has a copy.
const DETERMINISTIC_CLIPPY: &str = "xtask/deterministic.clippy.toml";

const DOCUMENT: &str = "ARCHITECTURE.md";

/// Runs all checks of this command.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let (packages, mut findings) = rules(workspace)?;
    let document = workspace.read(DOCUMENT)?;
    match replace_between(&document, "imports", &render(&packages)) {
        Some(updated) if updated == document => {}
        Some(_) => findings.push(format!(
            "{DOCUMENT}: the graph of imports does not match the manifests: \
             run `cargo xtask imports --write`"
        )),
        None => findings.push(format!("{DOCUMENT}: has no `<!-- begin:imports -->` section")),
    }
    Ok(findings)
}

/// Updates the graph, and runs the other checks.
pub(crate) fn write(workspace: &Workspace) -> Result<Findings, Failure> {
    let (packages, findings) = rules(workspace)?;
    let document = workspace.read(DOCUMENT)?;
    let updated = replace_between(&document, "imports", &render(&packages))
        .ok_or_else(|| format!("{DOCUMENT} has no `<!-- begin:imports -->` section"))?;
    workspace.write(DOCUMENT, &updated)?;
    Ok(findings)
}

fn rules(workspace: &Workspace) -> Result<(Vec<Package>, Findings), Failure> {
    let packages = workspace.packages()?;
    let mut findings = check_imports(&packages);
    findings.extend(check_lints(&packages));
    findings.extend(check_raft(&packages, &workspace.read("crates/raft/src/lib.rs")?));
    let wanted = workspace.read(DETERMINISTIC_CLIPPY)?;
    for folder in DETERMINISTIC {
        let path = format!("{folder}/clippy.toml");
        if workspace.read(&path).ok().as_ref() != Some(&wanted) {
            findings.push(format!("{path}: must be a copy of {DETERMINISTIC_CLIPPY}"));
        }
    }
    Ok((packages, findings))
}

/// A dependency as a manifest declares it.
struct Import {
    name: String,
    /// `dependencies`, `dev-dependencies` or `build-dependencies`.
    table: &'static str,
}

impl Package {
    fn imports(&self) -> Vec<Import> {
        let mut imports = Vec::new();
        read_imports(&self.manifest, &mut imports);
        let targets = self.manifest.get("target").and_then(toml::Value::as_table);
        for target in targets.iter().flat_map(|targets| targets.values()) {
            if let Some(target) = target.as_table() {
                read_imports(target, &mut imports);
            }
        }
        imports.sort_by(|a, b| (&a.name, a.table).cmp(&(&b.name, b.table)));
        imports
    }
}

fn read_imports(manifest: &toml::Table, imports: &mut Vec<Import>) {
    for table in ["dependencies", "dev-dependencies", "build-dependencies"] {
        let entries = manifest.get(table).and_then(toml::Value::as_table);
        for (key, value) in entries.into_iter().flatten() {
            let renamed = value.get("package").and_then(toml::Value::as_str);
            imports.push(Import { name: renamed.unwrap_or(key).to_owned(), table });
        }
    }
}

fn check_imports(packages: &[Package]) -> Findings {
    let mut findings = Findings::new();
    for package in packages {
        let manifest = format!("{}/Cargo.toml", package.folder);
        let allowed = match PACKAGES.iter().find(|rule| rule.name == package.name) {
            Some(rule) if rule.folder != package.folder => {
                findings.push(format!("{manifest}: {} belongs in {}", package.name, rule.folder));
                continue;
            }
            Some(rule) => rule.imports,
            None if package.folder.starts_with("examples/") => EXAMPLE_IMPORTS,
            None => {
                findings.push(format!(
                    "{manifest}: {} is not in the list of packages: add it to xtask/src/imports.rs \
                     (and explain it in docs/contributors/adr/)",
                    package.name
                ));
                continue;
            }
        };
        for import in package.imports() {
            let ours = packages.iter().any(|it| it.name == import.name);
            let is_allowed = allowed.contains(&import.name.as_str())
                || import.name == package.name
                || import.name == HARNESS && import.table == "dev-dependencies";
            if ours && !is_allowed {
                findings.push(format!(
                    "{manifest}: {} may not import {} ([{}]); it may import {}",
                    package.name,
                    import.name,
                    import.table,
                    list(allowed)
                ));
            }
        }
    }
    findings
}

/// Lints apply only to packages that inherit them.
fn check_lints(packages: &[Package]) -> Findings {
    let inherits = |package: &&Package| {
        let lints = package.manifest.get("lints").and_then(|lints| lints.get("workspace"));
        lints.and_then(toml::Value::as_bool) == Some(true)
    };
    let without = packages.iter().filter(|package| !inherits(package));
    without
        .map(|package| format!("{}/Cargo.toml: needs `[lints] workspace = true`", package.folder))
        .collect()
}

/// The algorithm uses no dependencies, no `std` and no `unsafe`.
fn check_raft(packages: &[Package], lib: &str) -> Findings {
    let mut findings = Findings::new();
    for package in packages.iter().filter(|package| package.name == "driftless-raft") {
        for import in package.imports().iter().filter(|it| it.table != "dev-dependencies") {
            findings.push(format!(
                "crates/raft/Cargo.toml: the algorithm must have no dependencies: remove {}",
                import.name
            ));
        }
    }
    // Its own tests may use more.
    for attribute in ["#![cfg_attr(not(test), no_std)]", "#![forbid(unsafe_code)]"] {
        if !lib.lines().any(|line| line.trim() == attribute) {
            findings.push(format!("crates/raft/src/lib.rs: needs `{attribute}`"));
        }
    }
    findings
}

/// The graph and the table in ARCHITECTURE.md.
fn render(packages: &[Package]) -> String {
    let short = |name: &str| name.strip_prefix("driftless-").unwrap_or(name).to_owned();
    let mut graph = String::from("```mermaid\ngraph TD\n");
    let mut table = String::from("\n| package | what it is | may import |\n|---|---|---|\n");
    for rule in PACKAGES.iter().filter(|rule| rule.name != "xtask").rev() {
        let package = packages.iter().find(|package| package.name == rule.name);
        let imports = package.map(Package::imports).unwrap_or_default();
        for other in PACKAGES {
            let normal = |it: &&Import| it.name == other.name && it.table == "dependencies";
            if imports.iter().any(|it| normal(&it)) {
                let _ = writeln!(graph, "    {} --> {}", short(rule.name), short(other.name));
            }
        }
        let names: Vec<String> = rule.imports.iter().map(|name| short(name)).collect();
        let names = if names.is_empty() { "nothing".to_owned() } else { names.join(", ") };
        let _ = writeln!(
            table,
            "| [`{}`]({}) | {} | {names} |",
            short(rule.name),
            rule.folder,
            rule.what
        );
    }
    graph.push_str("```\n");
    graph + &table
}

fn list(names: &[&str]) -> String {
    if names.is_empty() { "nothing".to_owned() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::{check_imports, check_lints, check_raft, render};
    use crate::workspace::Package;

    fn package(name: &str, folder: &str, rest: &str) -> Package {
        Package {
            name: name.to_owned(),
            folder: folder.to_owned(),
            manifest: rest.parse().unwrap(),
        }
    }

    #[test]
    fn a_forbidden_import_is_found_in_every_kind_of_table() {
        for table in [
            "[dependencies]",
            "[dev-dependencies]",
            "[build-dependencies]",
            "[target.'cfg(unix)'.dependencies]",
        ] {
            let packages = [
                package("driftless-raft", "crates/raft", ""),
                package(
                    "driftless-kv",
                    "crates/kv",
                    &format!("{table}\ndriftless-raft.workspace = true"),
                ),
            ];
            let findings = check_imports(&packages);
            assert_eq!(findings.len(), 1, "{table}: {findings:?}");
            assert!(findings[0].contains("driftless-kv may not import driftless-raft"));
        }
    }

    #[test]
    fn a_renamed_import_is_found() {
        let packages = [
            package("driftless-raft", "crates/raft", ""),
            package(
                "driftless-kv",
                "crates/kv",
                "[dependencies]\nr = { package = \"driftless-raft\", path = \"../raft\" }",
            ),
        ];
        assert_eq!(check_imports(&packages).len(), 1);
    }

    #[test]
    fn allowed_imports_are_in_the_graph() {
        let packages = [
            package("driftless-raft", "crates/raft", ""),
            package(
                "driftless-codec",
                "crates/codec",
                "[dependencies]\ndriftless-raft.workspace = true\nbytes = \"1\"",
            ),
        ];
        assert_eq!(check_imports(&packages), Vec::<String>::new());
        assert!(render(&packages).contains("    codec --> raft\n"));
        assert!(!render(&packages).contains("kv --> machine"));
    }

    #[test]
    fn an_unknown_package_is_found() {
        let packages = [package("driftless-attic", "crates/attic", "")];
        assert_eq!(check_imports(&packages).len(), 1);
        let example = [package("counter", "examples/counter", "")];
        assert_eq!(check_imports(&example), Vec::<String>::new());
    }

    #[test]
    fn the_algorithm_has_no_dependencies() {
        let valid = [package("driftless-raft", "crates/raft", "[dependencies]\n")];
        let lib = "#![cfg_attr(not(test), no_std)]\n#![forbid(unsafe_code)]\n";
        assert_eq!(check_raft(&valid, lib), Vec::<String>::new());
        assert_eq!(check_raft(&valid, "#![cfg_attr(not(test), no_std)]\n").len(), 1);
        let invalid = [package("driftless-raft", "crates/raft", "[dependencies]\nbytes = \"1\"")];
        assert_eq!(check_raft(&invalid, lib).len(), 1);
    }

    #[test]
    fn a_package_must_inherit_the_lints() {
        assert_eq!(check_lints(&[package("a", "a", "[lints]\nworkspace = true")]).len(), 0);
        assert_eq!(check_lints(&[package("a", "a", "")]).len(), 1);
    }
}
