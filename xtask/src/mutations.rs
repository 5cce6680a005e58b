//! `cargo xtask mutations`: every mutation (deliberate fault) of the algorithm, the node, the host
//! and their environment is built, and a check must detect it.
//!
//! There are three kinds, and `driftless serve` can run none of them. The model checker
//! (`crates/simulator/checker`) breaks a rule around the real step of the algorithm, finds what that
//! violates, and searches the same bounds without the mutation. Mutations of the node and the host
//! are made in a copy of the sources (`node_mutations.toml`), where a named test must fail.
//! Mutations of the environment are in the simulator (`Sabotage`), where one of many seeds detects
//! them.

use crate::rule_mutations::{Copy, NamedTest, Verdict};
use crate::source;
use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};

const TABLE: &str = "xtask/node_mutations.toml";
const DOCUMENT: &str = "docs/contributors/faults.md";

/// The numbers of the mutations of the algorithm and the node. (30 and 32 to 34 concern the log,
/// whose own tests detect them.)
fn numbers() -> impl Iterator<Item = u64> {
    (1..=29).chain([31]).chain(35..=44)
}

/// How many mutations have the number 36.
const LIVENESS: usize = 3;

/// The number of the mutations that the simulations of `driftless-sqlite` must detect.
const SQLITE: u64 = 42;
/// The number of the mutations that the workload of the store must find.
const VALUE_FILE: u64 = 43;

/// A line of the table.
struct Row {
    number: String,
    what: String,
    detected_by: String,
    bounds: String,
    after: String,
    unmutated: String,
}

impl Row {
    /// Parses a line that a test has printed: `mutation`, then the fields, separated by tabs.
    fn parse(line: &str) -> Option<Self> {
        let at = line.find("mutation\t")?;
        let fields: Vec<&str> = line[at..].split('\t').collect();
        let [_, number, what, detected_by, bounds, after, unmutated] = fields[..] else {
            return None;
        };
        let [number, what, detected_by, bounds, after, unmutated] =
            [number, what, detected_by, bounds, after, unmutated].map(str::to_owned);
        Some(Self { number, what, detected_by, bounds, after, unmutated })
    }

    fn text(&self) -> String {
        let Self { number, what, detected_by, bounds, after, unmutated } = self;
        format!("| {number} | {what} | {detected_by} | {bounds} | {after} | {unmutated} |")
    }

    fn order(&self) -> (u64, String) {
        (
            self.number.parse().ok().filter(|number| *number > 0).unwrap_or(u64::MAX),
            self.what.clone(),
        )
    }
}

/// A mutation that is made in a copy of the sources.
struct SourceMutation {
    number: u64,
    what: String,
    file: String,
    find: String,
    replace: String,
    test: String,
    /// The file of the simulator's tests that contains `test`. `None`: it is a test of `node`,
    /// or of `raft` or `host` if that package is mutated.
    simulation: Option<String>,
}

impl SourceMutation {
    fn named_test(&self) -> NamedTest<'_> {
        let (package, folder, target): (_, _, &[&str]) = if self.number == SQLITE {
            ("driftless-sqlite", "crates/sqlite", &["--test", "all"])
        } else if self.number == VALUE_FILE && self.simulation.is_some() {
            ("driftless-workload", "crates/simulator/workload", &["--test", "all"])
        } else if self.simulation.is_some() {
            ("driftless-sim", "crates/sim", &["--test", "all"])
        } else if self.file.starts_with("crates/raft/") {
            ("driftless-raft", "crates/raft", &["--test", "all"])
        } else if self.file.starts_with("crates/library/host/") {
            ("driftless-host", "crates/library/host", &["--lib"])
        } else {
            ("driftless-node", "crates/library/node", &["--lib"])
        };
        let target = target.iter().map(ToString::to_string).collect();
        NamedTest { name: &self.test, package, folder, target }
    }
}

fn read(workspace: &Workspace) -> Result<Vec<SourceMutation>, Failure> {
    let table = workspace.manifest(TABLE)?;
    let entries = table.get("mutation").and_then(toml::Value::as_array);
    let mut all = Vec::new();
    for (at, entry) in entries.into_iter().flatten().enumerate() {
        let field = |name: &str| -> Result<String, Failure> {
            let value = entry.get(name).and_then(toml::Value::as_str);
            Ok(value
                .ok_or_else(|| format!("{TABLE}: entry {} has no `{name}`", at + 1))?
                .to_owned())
        };
        let number = entry.get("number").and_then(toml::Value::as_integer);
        let number = number.ok_or_else(|| format!("{TABLE}: entry {} has no number", at + 1))?;
        all.push(SourceMutation {
            number: number.try_into()?,
            what: field("what")?,
            file: field("file")?,
            find: field("find")?,
            replace: field("replace")?,
            test: field("test")?,
            simulation: field("simulation").ok(),
        });
    }
    Ok(all)
}

/// The feature with which the model checker accesses the private state of the algorithm.
const FEATURE: &str = "model-checking";

/// Checks that a real member cannot run a mutation, that those of the node match the sources, and
/// that the document lists all numbers. Runs no tests.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let mut findings = Findings::new();
    if enables_feature(&workspace.manifest("Cargo.toml")?["workspace"]) {
        findings.push(format!("Cargo.toml: only crates/simulator/checker may enable {FEATURE}"));
    }
    for package in workspace.packages()? {
        let folder = &package.folder;
        let manifest = toml::Value::Table(package.manifest.clone());
        if folder != "crates/simulator/checker" && enables_feature(&manifest) {
            findings.push(format!(
                "{folder}/Cargo.toml: only crates/simulator/checker may enable {FEATURE}"
            ));
        }
        if package.manifest.contains_key("features") {
            let features = &package.manifest["features"];
            let named = features.as_table().into_iter().flat_map(toml::Table::keys);
            for name in named.filter(|name| name.contains("mutant") || name.contains("wrong")) {
                findings.push(format!("{folder}/Cargo.toml: feature {name} could be switched on"));
            }
        }
        for file in workspace.files(folder, "rs")? {
            let is_tool = file.starts_with("crates/simulator/checker/") || folder == "xtask";
            let is_simulation = file.starts_with("crates/sim/") || folder == "crates/cli";
            if is_tool || source::is_test_file(&file) || file.contains("/tests/") {
                continue;
            }
            let text = workspace.read(&file)?;
            for line in source::code_lines(&text) {
                if line.contains("Sabotage") && !is_simulation {
                    findings.push(format!("{file}: mutations are not allowed here: {line}"));
                }
            }
        }
    }
    let document = workspace.read(DOCUMENT)?;
    for number in numbers().filter(|number| !document.contains(&format!("\n| {number} |"))) {
        findings.push(format!("{DOCUMENT}: has no row for mutation {number}"));
    }
    for mutation in read(workspace)? {
        let found = workspace.read(&mutation.file)?.matches(&mutation.find).count();
        if found != 1 {
            let SourceMutation { number, file, .. } = &mutation;
            findings.push(format!("{TABLE}: {number}: `find` occurs {found} times in {file}"));
        }
    }
    Ok(findings)
}

/// Tests all mutations, prints the table, and returns the undetected ones. With `write`, also
/// updates the checks in docs/contributors/faults.md.
pub(crate) fn run(workspace: &Workspace, write: bool) -> Result<Findings, Failure> {
    let mut findings = check(workspace)?;
    let mut rows = Vec::new();
    let search = ["--package", "driftless-checker", "--lib", "--", "mutation_", "--nocapture"];
    let simulations = [
        "--package",
        "driftless-sim",
        "--test",
        "all",
        "--",
        "mutations::every",
        "--ignored",
        "--nocapture",
    ];
    for arguments in [&search[..], &simulations[..]] {
        if !tests(workspace, arguments, &mut rows)? {
            findings
                .push(format!("a mutation was not detected: cargo test {}", arguments.join(" ")));
        }
    }
    test_node_mutations(workspace, &[], &mut rows, &mut findings)?;
    rows.sort_by_key(Row::order);
    println!("| no. | mutation | detected by | bounds | after | without the mutation |");
    for row in &rows {
        println!("{}", row.text());
    }
    let made: BTreeSet<&str> = rows.iter().map(|row| row.number.as_str()).collect();
    for number in numbers().filter(|number| !made.contains(number.to_string().as_str())) {
        findings.push(format!("mutation {number}: no test has run for it"));
    }
    if rows.iter().filter(|row| row.number == "36").count() < LIVENESS {
        findings.push(format!("mutation 36: there must be {LIVENESS} of them"));
    }
    if write && findings.is_empty() {
        workspace.write(DOCUMENT, &with_checks(&workspace.read(DOCUMENT)?, &rows))?;
    }
    Ok(findings)
}

/// Tests only the mutations in `xtask/node_mutations.toml`: those with these numbers, or all.
pub(crate) fn run_node(workspace: &Workspace, only: &[&str]) -> Result<Findings, Failure> {
    let (mut rows, mut findings) = (Vec::new(), check(workspace)?);
    test_node_mutations(workspace, only, &mut rows, &mut findings)?;
    for row in rows {
        println!("{}", row.text());
    }
    Ok(findings)
}

/// Runs tests that print rows. Returns whether they pass.
fn tests(workspace: &Workspace, arguments: &[&str], rows: &mut Vec<Row>) -> Result<bool, Failure> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .current_dir(workspace.path(""))
        .arg("test")
        .args(arguments)
        .env("DRIFTLESS_EXHAUST_UNMUTATED", "1")
        .env("RUST_BACKTRACE", "0")
        .stderr(Stdio::inherit())
        .output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    rows.extend(printed.lines().filter_map(Row::parse));
    if !output.status.success() {
        println!("{printed}");
    }
    Ok(output.status.success())
}

/// Tests the mutations in `xtask/node_mutations.toml`, one at a time, in a copy.
fn test_node_mutations(
    workspace: &Workspace,
    only: &[&str],
    rows: &mut Vec<Row>,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let copy = Copy::new(workspace)?;
    let mut all = read(workspace)?;
    all.retain(|it| {
        only.is_empty() || only.iter().any(|&name| name == it.number.to_string() || name == it.what)
    });
    // First without mutations, which needs only one build.
    let mut verdicts = BTreeMap::new();
    for mutation in &all {
        if let Entry::Vacant(verdict) = verdicts.entry(&mutation.test) {
            verdict.insert(copy.test(&mutation.named_test())?);
        }
    }
    for mutation in &all {
        let unmutated = verdicts[&mutation.test];
        let SourceMutation { number, what, file, find, replace, test, simulation } = mutation;
        let test_mutated = || copy.test(&mutation.named_test());
        let mutated = copy.with_replacement(file, find, replace, test_mutated)?;
        eprintln!("{what}: the test {}", mutated.word());
        if unmutated != Verdict::Passed || mutated != Verdict::Failed {
            findings.push(format!(
                "mutation {number} ({what}): `{test}` {} without the mutation, and {} with it",
                unmutated.word(),
                mutated.word()
            ));
        }
        let package = match simulation {
            Some(_) => "simulator",
            None => mutation.named_test().package.trim_start_matches("driftless-"),
        };
        rows.push(Row {
            number: number.to_string(),
            what: what.clone(),
            detected_by: format!("{package} test `{test}`"),
            bounds: "-".to_owned(),
            after: mutated.word().to_owned(),
            unmutated: unmutated.word().to_owned(),
        });
    }
    Ok(())
}

/// Whether a dependency or a default feature in this manifest enables the private state of the
/// algorithm.
fn enables_feature(manifest: &toml::Value) -> bool {
    match manifest {
        toml::Value::Table(table) => table.iter().any(|(key, value)| {
            let is_list = ["features", "default"].contains(&key.as_str()) && value.is_array();
            let names = value.as_array().into_iter().flatten().filter_map(toml::Value::as_str);
            is_list && names.into_iter().any(|name| name.ends_with(FEATURE))
                || enables_feature(value)
        }),
        _ => false,
    }
}

/// Replaces the last cell of each numbered row of `document` by the checks that have detected the
/// mutations of this number.
fn with_checks(document: &str, rows: &[Row]) -> String {
    let mut text = String::new();
    for line in document.lines() {
        let detected = rows.iter().filter(|row| line.starts_with(&format!("| {} |", row.number)));
        let checks: BTreeSet<&str> = detected.map(|row| row.detected_by.as_str()).collect();
        match line.strip_suffix('|').and_then(|cells| cells.rsplit_once('|')) {
            Some((cells, _)) if !checks.is_empty() => {
                text.extend([cells, "| ", &Vec::from_iter(checks).join("; "), " |"]);
            }
            _ => text.push_str(line),
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{Row, enables_feature, with_checks};

    #[test]
    fn only_the_checks_of_tested_mutations_are_replaced() {
        let row = |check| Row::parse(&format!("mutation\t3\twhat\t{check}\t-\t-\t-")).unwrap();
        let document = "text\n| 3 | a |  | old |\n| 30 | b | c | kept |\n";
        let expected = "text\n| 3 | a |  | x; y |\n| 30 | b | c | kept |\n";
        assert_eq!(with_checks(document, &[row("y"), row("x"), row("y")]), expected);
    }

    #[test]
    fn a_row_is_found_after_the_output_of_the_harness() {
        let row = Row::parse("test a ... mutation\t7\twhat\tcheck\tbounds\tafter\tright").unwrap();
        assert_eq!(row.text(), "| 7 | what | check | bounds | after | right |");
        assert!(Row::parse("mutation\t7\twhat").is_none());
        assert!(Row::parse("test a ... ok").is_none());
    }

    #[test]
    fn a_package_that_enables_the_private_state_is_found() {
        for (manifest, enables) in [
            ("[features]\nmodel-checking = []", false),
            ("[dependencies]\ndriftless-raft.workspace = true", false),
            ("[dependencies]\ndriftless-raft = { features = [\"model-checking\"] }", true),
            ("[features]\nmodel-checking = []\ndefault = [\"model-checking\"]", true),
            ("[features]\ndefault = [\"driftless-raft/model-checking\"]", true),
        ] {
            assert_eq!(enables_feature(&manifest.parse::<toml::Table>().unwrap().into()), enables);
        }
    }
}
