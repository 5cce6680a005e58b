//! Upgrading a running cluster from an earlier release.
//!
//! The release is built from the history of this repository. `driftless torture` then begins with
//! its members, replaces them one by one under load, back and forth, and checks every
//! acknowledged write. It fails if a format has changed without a new version. Then applications
//! on the library are upgraded: see [`upgrade_library`] and [`upgrade_typed`].

use crate::workspace::Workspace;
use crate::{Failure, Findings, release, upgrade_library, upgrade_typed};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The programs of a release that are upgraded.
const PROGRAMS: [&str; 2] = ["driftless", "counter"];
/// An example of this version, which is also built with each release that has the typed interface.
const TYPED_EXAMPLE: &str = "typed_tickets";

/// Builds the programs of one release, unless they exist.
pub(crate) fn build_if_missing(workspace: &Workspace, release: &str) -> Result<(), Failure> {
    let programs = PROGRAMS.map(|name| program_of(workspace, name, release));
    let typed = typed_program_of(workspace, release)?;
    if programs.iter().chain(&typed).any(|program| !program.exists()) {
        println!("building {release}");
        build(workspace, release, typed.as_deref())?;
    }
    Ok(())
}

/// Upgrades from `release`, in this number of rounds.
pub(crate) fn run(workspace: &Workspace, release: &str, rounds: &str) -> Result<Findings, Failure> {
    build_if_missing(workspace, release)?;
    let [server, counter] = PROGRAMS.map(|name| program_of(workspace, name, release));
    let typed = typed_program_of(workspace, release)?;
    let mut findings = vec![];
    let mut torture = Command::new(workspace.build_program()?);
    torture.args(["torture", "--rounds", rounds, "--upgrade-from"]).arg(server);
    if !torture.status()?.success() {
        findings.push(format!("the upgrade from {release} failed"));
    }
    let timed_counter = workspace.target().join("debug/examples/timed_counter");
    if let Err(why) = upgrade_library::run(&counter, &timed_counter) {
        findings.push(format!("the upgrade of the library from {release} failed: {why}"));
    }
    let current = workspace.target().join("debug/examples").join(TYPED_EXAMPLE);
    if let Some(Err(why)) = typed.map(|typed| upgrade_typed::run(&typed, &current)) {
        findings.push(format!("the upgrade of a typed cluster from {release} failed: {why}"));
    }
    Ok(findings)
}

fn program_of(workspace: &Workspace, name: &str, release: &str) -> PathBuf {
    workspace.target().join(format!("upgrade/{name}-{release}"))
}

/// Where the typed example is kept for `release`, if that has the typed interface. The name depends on the
/// source of the example, so that a changed example is built again.
fn typed_program_of(workspace: &Workspace, release: &str) -> Result<Option<PathBuf>, Failure> {
    let mut hasher = DefaultHasher::new();
    workspace.read(&typed_source())?.hash(&mut hasher);
    let name = format!("{TYPED_EXAMPLE}-{:x}", hasher.finish());
    let is_typed = release::has_path(workspace, release, "crates/driftless/src/typed")?;
    Ok(is_typed.then(|| program_of(workspace, &name, release)))
}

fn typed_source() -> String {
    format!("crates/driftless/examples/{TYPED_EXAMPLE}.rs")
}

/// Builds the programs of `release`, and the typed example as `typed`. It shares the compiled
/// dependencies of this version, but must not replace its programs, which a test may be running.
fn build(workspace: &Workspace, release: &str, typed: Option<&Path>) -> Result<(), Failure> {
    let sources = workspace.target().join("upgrade/source");
    release::unpack_for_build(workspace, release, &sources)?;
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--locked", "--package", "driftless-cli", "--package", "counter"]);
    if typed.is_some() {
        // One call builds the library once for all programs.
        fs::copy(workspace.path(&typed_source()), sources.join(typed_source()))?;
        cargo.args(["--package", "driftless", "--bins", "--example", TYPED_EXAMPLE]);
    }

    let output = workspace.target().join("upgrade/output");
    cargo.env("CARGO_TARGET_DIR", &output).env("CARGO_BUILD_BUILD_DIR", workspace.target());
    if !cargo.current_dir(&sources).status()?.success() {
        return Err(format!("{} does not build", sources.display()).into());
    }

    for name in PROGRAMS {
        fs::copy(output.join("debug").join(name), program_of(workspace, name, release))?;
    }
    if let Some(typed) = typed {
        fs::copy(output.join("debug/examples").join(TYPED_EXAMPLE), typed)?;
    }
    Ok(())
}
