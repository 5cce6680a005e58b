//! Upgrading a running cluster from an earlier release.
//!
//! The release is built from the history of this repository. `driftless torture` then begins with
//! its members, replaces them one by one under load, back and forth, and checks every
//! acknowledged write. It fails if a format has changed without a new version.

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::fs;
use std::path::Path;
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
    let earlier = workspace.target().join(format!("upgrade/driftless-{release}"));
    if !earlier.exists() {
        println!("building {release}");
        build(workspace, release, &earlier)?;
    }
    let mut torture = Command::new(workspace.build_program()?);
    torture.args(["torture", "--rounds", rounds, "--upgrade-from"]).arg(earlier);
    Ok(torture.status()?.success())
}

fn releases(workspace: &Workspace) -> Result<Vec<String>, Failure> {
    let archives = fs::read_dir(workspace.path(RELEASES))?;
    let names = archives.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    Ok(names.filter_map(|name| Some(name.strip_suffix(".tar.gz")?.to_owned())).collect())
}

/// Builds the command of `release` as the file `program`. It uses the target folder and the settings
/// for dependencies of this version, so that those are not compiled again.
fn build(workspace: &Workspace, release: &str, program: &Path) -> Result<(), Failure> {
    let sources = program.with_file_name("source");
    unpack(workspace, release, &sources)?;
    let mut profile = workspace.manifest("Cargo.toml")?["profile"].clone();
    let packages = profile["dev"]["package"].as_table_mut().ok_or("the profile has no packages")?;
    packages.retain(|name, _| !name.starts_with("driftless"));
    let path = sources.join("Cargo.toml");
    let mut manifest: toml::Table = fs::read_to_string(&path)?.parse()?;
    manifest.insert("profile".to_owned(), profile);
    fs::write(path, manifest.to_string())?;

    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--locked", "--package", "driftless-cli"]).current_dir(&sources);
    if !cargo.env("CARGO_TARGET_DIR", workspace.target()).status()?.success() {
        return Err(format!("{} does not build", sources.display()).into());
    }
    fs::copy(workspace.target().join("debug/driftless"), program)?;
    Ok(())
}

fn unpack(workspace: &Workspace, release: &str, into: &Path) -> Result<(), Failure> {
    // All releases use one folder, and their files get the current time (`-m`). Otherwise Cargo takes
    // what it has compiled for another release.
    let _ = fs::remove_dir_all(into);
    fs::create_dir_all(into)?;
    let mut git = Command::new("git");
    git.args(["archive", "--format=tar", release]).current_dir(workspace.path(""));
    let mut archive = git.stdout(Stdio::piped()).spawn()?;
    let stdout = archive.stdout.take().ok_or("git has no output")?;
    let unpacked = Command::new("tar").arg("-xm").current_dir(into).stdin(stdout).status()?;
    if !archive.wait()?.success() || !unpacked.success() {
        return Err(format!("{release} cannot be taken from the history: fetch all of it").into());
    }
    Ok(())
}
