//! Checks the dependencies between the packages, and that each package names its product.
//!
//! `imports/packages.rs` lists the allowed ones, and the tables in `crates/README.md` are generated
//! from that list. Dev-dependencies follow the same rule: a test that needs a package of a higher
//! layer belongs to that layer.

mod packages;

use crate::workspace::{Package, Workspace, replace_between};
use crate::{Failure, Findings};
use packages::{HARNESS, PRODUCTS};
use std::fmt::Write as _;

/// An example may import the packages for users, to run a state machine and to test it.
const EXAMPLE_IMPORTS: &[&str] = &["driftless", "driftless-sim", "driftless-sqlite"];

/// The packages that the simulator runs, and the simulator. Their results depend only on the seed:
/// Clippy refuses clocks and hash maps.
const DETERMINISTIC: &[&str] = &[
    "crates/server/takeover",
    "crates/simulator/checker",
    "crates/library/codec",
    "crates/library/host",
    "crates/server/kv",
    "crates/library/log",
    "crates/library/machine",
    "crates/library/node",
    "crates/simulator/play",
    "crates/raft",
    "crates/sim",
    "crates/library/typed",
    "crates/simulator/workload",
];

/// The `clippy.toml` of these packages. Each has a copy.
const DETERMINISTIC_CLIPPY: &str = "xtask/deterministic.clippy.toml";

const LIST: &str = "xtask/src/imports/packages.rs";

const DOCUMENT: &str = "crates/README.md";

/// Runs all checks of this command.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let mut findings = rules(workspace)?;
    let document = workspace.read(DOCUMENT)?;
    match replace_between(&document, "imports", &render()) {
        Some(updated) if updated == document => {}
        Some(_) => findings.push(format!(
            "{DOCUMENT}: the tables of packages do not match {LIST}: \
             run `cargo xtask imports --write`"
        )),
        None => findings.push(format!("{DOCUMENT}: has no `<!-- begin:imports -->` section")),
    }
    Ok(findings)
}

/// Updates the tables, and runs the other checks.
pub(crate) fn write(workspace: &Workspace) -> Result<Findings, Failure> {
    let findings = rules(workspace)?;
    let document = workspace.read(DOCUMENT)?;
    let updated = replace_between(&document, "imports", &render())
        .ok_or_else(|| format!("{DOCUMENT} has no `<!-- begin:imports -->` section"))?;
    workspace.write(DOCUMENT, &updated)?;
    Ok(findings)
}

fn rules(workspace: &Workspace) -> Result<Findings, Failure> {
    let packages = workspace.packages()?;
    let mut findings = check_imports(&packages);
    findings.extend(check_lints(&packages));
    findings.extend(check_raft(&packages, &workspace.read("crates/raft/src/lib.rs")?));
    findings.extend(check_first_lines(|path| workspace.read(path).ok()));
    let wanted = workspace.read(DETERMINISTIC_CLIPPY)?;
    for folder in DETERMINISTIC {
        let path = format!("{folder}/clippy.toml");
        if workspace.read(&path).ok().as_ref() != Some(&wanted) {
            findings.push(format!("{path}: must be a copy of {DETERMINISTIC_CLIPPY}"));
        }
    }
    Ok(findings)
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
        let mut rules = PRODUCTS.iter().flat_map(|product| product.packages);
        let allowed = match rules.find(|rule| rule.name == package.name) {
            Some(rule) if rule.folder != package.folder => {
                findings.push(format!("{manifest}: {} belongs in {}", package.name, rule.folder));
                continue;
            }
            Some(rule) => rule.imports,
            None if package.folder.starts_with("examples/") => EXAMPLE_IMPORTS,
            None => {
                findings.push(format!(
                    "{manifest}: {} is not in the list of packages: add it to {LIST} \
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

/// The documentation of each package begins with its product. `read` returns the text of a file.
fn check_first_lines(read: impl Fn(&str) -> Option<String>) -> Findings {
    let mut findings = Findings::new();
    for product in PRODUCTS {
        for (number, rule) in product.packages.iter().enumerate() {
            let words = if number == 0 { product.title } else { product.part };
            let wanted = format!("//! {words}: ");
            let root = ["lib.rs", "main.rs"].into_iter().find_map(|file| {
                let path = format!("{}/src/{file}", rule.folder);
                read(&path).map(|text| (path, text))
            });
            match root {
                Some((_, text)) if text.starts_with(&wanted) => {}
                Some((path, _)) => findings
                    .push(format!("{path}: must name its product, and begin with `{wanted}`")),
                None => findings.push(format!("{}: has no src/lib.rs or src/main.rs", rule.folder)),
            }
        }
    }
    findings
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

/// The tables in `crates/README.md`, one for each product.
fn render() -> String {
    let short = |name: &'static str| name.strip_prefix("driftless-").unwrap_or(name);
    let mut tables = String::new();
    for product in PRODUCTS {
        let _ = writeln!(tables, "\n## {}\n", product.title);
        tables.push_str("| package | what it is | may import |\n|---|---|---|\n");
        for rule in product.packages {
            let imports: Vec<&str> = rule.imports.iter().copied().map(short).collect();
            let imports = list(&imports);
            let name = short(rule.name);
            let link = match rule.folder.strip_prefix("crates/") {
                Some(folder) => folder.to_owned(),
                None => format!("../{}", rule.folder),
            };
            let _ = writeln!(tables, "| [`{name}`]({link}) | {} | {imports} |", rule.what);
        }
    }
    tables + "\n"
}

fn list(names: &[&str]) -> String {
    if names.is_empty() { "nothing".to_owned() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::{check_first_lines, check_imports, check_lints, check_raft, render};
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
                    "crates/server/kv",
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
                "crates/server/kv",
                "[dependencies]\nr = { package = \"driftless-raft\", path = \"../raft\" }",
            ),
        ];
        assert_eq!(check_imports(&packages).len(), 1);
    }

    #[test]
    fn an_allowed_import_is_accepted_and_is_in_the_table_of_its_product() {
        let packages = [
            package("driftless-raft", "crates/raft", ""),
            package(
                "driftless-codec",
                "crates/library/codec",
                "[dependencies]\ndriftless-raft.workspace = true\nbytes = \"1\"",
            ),
        ];
        assert_eq!(check_imports(&packages), Vec::<String>::new());
        let tables = render();
        let library = tables.split("\n## ").find(|it| it.starts_with("The library\n")).unwrap();
        let codec = library.lines().find(|row| row.contains("(library/codec)")).unwrap();
        assert!(codec.ends_with("| raft |"), "{codec}");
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
    fn the_first_line_names_the_product_of_the_package() {
        let is_accepted = |file: &str, text: &str| {
            let findings = check_first_lines(|path| (path == file).then(|| text.to_owned()));
            let folder = file.split("/src/").next().unwrap();
            !findings.iter().any(|finding| {
                finding
                    .split(':')
                    .next()
                    .is_some_and(|path| std::path::Path::new(path).starts_with(folder))
            })
        };
        assert!(is_accepted("crates/server/kv/src/lib.rs", "//! Part of the server: a store."));
        assert!(!is_accepted("crates/server/kv/src/lib.rs", "//! Part of the library: a store."));
        assert!(!is_accepted("crates/server/kv/src/lib.rs", "//! The server: a store."));
        assert!(!is_accepted(
            "crates/server/kv/src/lib.rs",
            "//! A store.\n//! Part of the server: it."
        ));
        assert!(!is_accepted("crates/server/kv/src/other.rs", "//! Part of the server: a store."));
        assert!(is_accepted("crates/sim/src/lib.rs", "//! The simulator: a cluster."));
        assert!(is_accepted("xtask/src/main.rs", "//! For development: commands."));
    }

    #[test]
    fn a_package_must_inherit_the_lints() {
        assert_eq!(check_lints(&[package("a", "a", "[lints]\nworkspace = true")]).len(), 0);
        assert_eq!(check_lints(&[package("a", "a", "")]).len(), 1);
    }
}
