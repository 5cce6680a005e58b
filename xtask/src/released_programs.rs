//! Compiles the programs that the manual of the last release shows, with the library of this version.
//!
//! The frozen copy is the commit of that release, changed by the patch in `checks/released/programs`.
//! Its examples and their tests are type-checked, and the programs in its pages run as doctests.

use crate::workspace::Workspace;
use crate::{Failure, Findings, release};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;
use toml::{Table, Value};

/// What a user must change after the deliberate breaks of this version.
const BREAKS: &str = "checks/released/programs/breaks.patch";
/// A program that uses the items which the manual names only in its prose.
const DOCUMENTED_ITEMS: &str = "checks/released/programs/documented_items.rs";
/// The pages with programs of their own. The other pages quote the examples.
const PAGES: [&str; 4] =
    ["README.md", "docs/library/bytes.md", "docs/library/groups.md", "docs/library/operating.md"];

/// The package for the pages, the documented items and the examples of the crate `driftless`.
const MANUAL_MANIFEST: &str = r#"
[package]
name = "manual"
edition.workspace = true

[dependencies]
driftless = { workspace = true, features = ["tls"] }
driftless-sqlite.workspace = true
parking_lot.workspace = true
serde.workspace = true
tempfile.workspace = true
tokio = { workspace = true, features = ["rt", "macros"] }
"#;

/// Runs all checks of this command.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let release = release::last(workspace)?;
    let copy = workspace.target().join("released-programs");
    release::unpack(workspace, &release, &copy)?;
    apply_breaks(workspace, &copy)?;
    add_manual_package(workspace, &copy)?;
    use_this_version(workspace, &copy)?;

    let mut findings = Findings::new();
    let check_examples = ["check", "--workspace", "--all-targets", "--keep-going"].as_slice();
    let run_pages = ["test", "--package", "manual", "--doc"].as_slice();
    for arguments in [check_examples, run_pages] {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(arguments).current_dir(&copy).env("CARGO_TARGET_DIR", workspace.target());
        if !cargo.status()?.success() {
            findings.push(format!(
                "`cargo {}` fails for the documented programs of {release}; \
                 CONTRIBUTING.md says how to break them on purpose",
                arguments[0]
            ));
        }
    }
    Ok(findings)
}

/// Makes the copy a repository of its own, so that `git diff` there prints the next version of the patch.
fn apply_breaks(workspace: &Workspace, copy: &Path) -> Result<(), Failure> {
    let patch = workspace.path(BREAKS).display().to_string();
    for arguments in [&["init", "--quiet"][..], &["add", "."], &["apply", "--allow-empty", &patch]]
    {
        if !Command::new("git").args(arguments).current_dir(copy).status()?.success() {
            return Err(format!("`git {}` fails in {}", arguments.join(" "), copy.display()).into());
        }
    }
    Ok(())
}

fn add_manual_package(workspace: &Workspace, copy: &Path) -> Result<(), Failure> {
    let package = copy.join("examples/manual");
    fs::create_dir_all(package.join("src"))?;

    let mut manifest: Table = MANUAL_MANIFEST.parse()?;
    let mut examples = Vec::new();
    for entry in fs::read_dir(copy.join("crates/driftless/examples"))? {
        let path = entry?.path();
        let name = path.file_stem().unwrap_or_default().display();
        examples.push(format!("name = '{name}'\npath = '{}'", path.display()).parse::<Table>()?);
    }
    manifest.insert("example".to_owned(), examples.into());
    fs::write(package.join("Cargo.toml"), manifest.to_string())?;

    let mut library = workspace.read(DOCUMENTED_ITEMS)?;
    for (number, page) in PAGES.iter().enumerate() {
        writeln!(library, "#[doc = include_str!(\"../../../{page}\")]\nstruct Page{number};")?;
    }
    Ok(fs::write(package.join("src/lib.rs"), library)?)
}

/// Leaves only the examples in the workspace of the copy, and gives them the crates of this version.
fn use_this_version(workspace: &Workspace, copy: &Path) -> Result<(), Failure> {
    let mut root: Table = fs::read_to_string(copy.join("Cargo.toml"))?.parse()?;
    let mut current = workspace.manifest("Cargo.toml")?;
    // With the same profiles, the dependencies are not compiled again.
    root.insert("profile".to_owned(), table(&mut current, "profile")?.clone().into());

    let shared = table(&mut root, "workspace")?;
    shared.insert("members".to_owned(), vec!["examples/*"].into());
    shared.remove("default-members");
    for (name, dependency) in table(table(&mut current, "workspace")?, "dependencies")?.iter_mut() {
        if let Some(Value::String(path)) = dependency.get_mut("path") {
            *path = workspace.path(path).display().to_string();
            table(shared, "dependencies")?.insert(name.clone(), dependency.clone());
        }
    }

    fs::write(copy.join("Cargo.toml"), root.to_string())?;
    fs::copy(workspace.path("Cargo.lock"), copy.join("Cargo.lock"))?;
    Ok(())
}

fn table<'a>(outer: &'a mut Table, key: &str) -> Result<&'a mut Table, Failure> {
    let inner = outer.get_mut(key).and_then(Value::as_table_mut);
    Ok(inner.ok_or_else(|| format!("a manifest has no table `{key}`"))?)
}
