//! The page about the differences from etcd (`docs/operators/etcd.md`), generated from the list
//! that the tests with etcd use (`checks/interop/differences.toml`).

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::collections::BTreeSet;
use std::fmt::Write as _;

const LIST: &str = "checks/interop/differences.toml";
const DOCUMENT: &str = "docs/operators/etcd.md";
const TESTS: &str = "checks/interop/tests";

const INTRODUCTION: &str = "\
# Differences from etcd

Driftless has the API of etcd 3.7, for its clients and `etcdctl`, and reads its options. This page lists every known difference.
[Beyond etcd](beyond-etcd.md) describes what Driftless offers in addition.

One rule explains most differences for users and roles: no answer reveals what a plain read by the same user would refuse.

This page is generated from the list that the tests use. They send the same requests to both servers, and fail if the answers differ in any
other way.
";

/// A difference.
struct Difference {
    id: String,
    group: String,
    case: String,
    etcd: String,
    driftless: String,
    why: String,
    /// The test that must meet it.
    test: Option<String>,
}

/// Checks the list, and that the page is up to date.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let list = read(workspace)?;
    let mut findings = problems(workspace, &list)?;
    if workspace.read(DOCUMENT).ok() != Some(document(&list)) {
        findings.push(format!("{DOCUMENT}: is outdated: run `cargo xtask differences --write`"));
    }
    Ok(findings)
}

/// Checks the list, and writes the page.
pub(crate) fn write(workspace: &Workspace) -> Result<Findings, Failure> {
    let list = read(workspace)?;
    workspace.write(DOCUMENT, &document(&list))?;
    problems(workspace, &list)
}

fn read(workspace: &Workspace) -> Result<Vec<Difference>, Failure> {
    let list = workspace.manifest(LIST)?;
    let entries = list.get("difference").and_then(toml::Value::as_array);
    let difference = |entry: &toml::Value| -> Result<Difference, Failure> {
        let optional = |name: &str| Some(entry.get(name)?.as_str()?.to_owned());
        let field = |name: &str| {
            optional(name).ok_or_else(|| format!("{LIST}: an entry has no `{name}`: {entry}"))
        };
        Ok(Difference {
            id: field("id")?,
            group: field("group")?,
            case: field("case")?,
            etcd: field("etcd")?,
            driftless: field("driftless")?,
            why: field("why")?,
            test: optional("test"),
        })
    };
    entries.into_iter().flatten().map(difference).collect()
}

/// Names that are not unique, and tests that do not exist or do not check their differences.
fn problems(workspace: &Workspace, list: &[Difference]) -> Result<Findings, Failure> {
    // Without spaces, because the arguments of a call may be on lines of their own.
    let mut sources = String::new();
    for file in workspace.files(TESTS, "rs")? {
        sources.extend(workspace.read(&file)?.split_whitespace());
    }
    let mut findings = Findings::new();
    let mut ids = BTreeSet::new();
    for Difference { id, test, .. } in list {
        if !ids.insert(id) {
            findings.push(format!("{LIST}: `{id}` is not unique"));
        }
        if let Some(test) = test
            && !(sources.contains(&format!("fn{test}()"))
                && sources.contains(&format!("assert_all_met(\"{test}\"")))
        {
            findings.push(format!(
                "{LIST}: `{id}`: {TESTS} has no test {test} that ends with `assert_all_met(\"{test}\", …)`"
            ));
        }
    }
    Ok(findings)
}

fn document(list: &[Difference]) -> String {
    let mut page = INTRODUCTION.to_owned();
    let mut group = "";
    for difference in list {
        if difference.group != group {
            group = &difference.group;
            let _ = write!(
                page,
                "\n## {group}\n\n| | etcd | Driftless | reason |\n|---|---|---|---|\n"
            );
        }
        let Difference { case, etcd, driftless, why, .. } = difference;
        let _ = writeln!(page, "| {case} | {etcd} | {driftless} | {why} |");
    }
    page
}
