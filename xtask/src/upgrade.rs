//! Upgrading a running cluster from an earlier release.
//!
//! The release is built from the history of this repository. `driftless torture` then begins with
//! its members, replaces them one by one under load, back and forth, and checks every
//! acknowledged write. It fails if a format has changed without a new version.

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Where the archives of the released data are; their names are the commits.
const RELEASES: &str = "released";

/// Upgrades from `release`, by default from each one, in this number of rounds.
pub(crate) fn run(
    workspace: &Workspace,
    release: Option<&str>,
    rounds: &str,
) -> Result<Findings, Failure> {
    let releases = match release {
        Some(release) => vec![release.to_owned()],
        None => releases(workspace)?,
    };
    let mut findings = vec![];
    for release in releases {
        if !upgrade(workspace, &release, rounds)? {
            findings.push(format!("the upgrade from {release} failed"));
        }
    }
    Ok(findings)
}

/// Returns whether the upgrade has passed.
fn upgrade(workspace: &Workspace, release: &str, rounds: &str) -> Result<bool, Failure> {
    let folder = workspace.path("target/upgrade").join(release);
    let sources = folder.join("source");
    if !sources.exists() {
        unpack(workspace, release, &sources)?;
    }
    println!("building {release}");
    let earlier = build(&sources, &folder.join("target"))?;
    println!("building this version");
    let current = build(&workspace.path(""), &target(workspace))?;
    let mut torture = Command::new(current);
    torture.args(["torture", "--rounds", rounds, "--upgrade-from"]).arg(earlier);
    Ok(torture.status()?.success())
}

fn releases(workspace: &Workspace) -> Result<Vec<String>, Failure> {
    let archives = std::fs::read_dir(workspace.path(RELEASES))?;
    let names = archives.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    Ok(names.filter_map(|name| Some(name.strip_suffix(".tar.gz")?.to_owned())).collect())
}

fn unpack(workspace: &Workspace, release: &str, into: &Path) -> Result<(), Failure> {
    // An interrupted attempt must not be used as the sources.
    let part = into.with_extension("part");
    let _ = std::fs::remove_dir_all(&part);
    std::fs::create_dir_all(&part)?;
    let mut archive = git(workspace);
    let mut archive =
        archive.args(["archive", "--format=tar", release]).stdout(Stdio::piped()).spawn()?;
    let stdout = archive.stdout.take().ok_or("git has no output")?;
    let unpacked = Command::new("tar").arg("-x").current_dir(&part).stdin(stdout).status()?;
    if !archive.wait()?.success() || !unpacked.success() {
        return Err(format!("{release} cannot be taken from the history: fetch all of it").into());
    }
    Ok(std::fs::rename(part, into)?)
}

fn git(workspace: &Workspace) -> Command {
    let mut git = Command::new("git");
    git.current_dir(workspace.path(""));
    git
}

/// Builds the command in `sources`; the path of the program.
fn build(sources: &Path, target: &Path) -> Result<PathBuf, Failure> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--locked", "--package", "driftless-cli"]).current_dir(sources);
    if !cargo.env("CARGO_TARGET_DIR", target).status()?.success() {
        return Err(format!("{} does not build", sources.display()).into());
    }
    Ok(target.join("debug/driftless"))
}

fn target(workspace: &Workspace) -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace.path("target"), PathBuf::from)
}
