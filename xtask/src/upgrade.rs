//! Upgrading a running cluster from an earlier release.
//!
//! The release is built from the history of this repository. `driftless torture` then begins with
//! its members, replaces them one by one under load, back and forth, and checks every
//! acknowledged write. It fails if a format has changed without a new version. Then applications
//! on the library are upgraded: see [`upgrade_library`] and [`upgrade_typed`].

use crate::workspace::Workspace;
use crate::{Failure, Findings, upgrade_library, upgrade_typed};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Where the archives of the released data are; their names are the commits.
const RELEASES: &str = "checks/released";
/// The programs of a release that are upgraded.
const PROGRAMS: [&str; 2] = ["driftless", "counter"];
/// An example of this version, which is also built with each release that has typed data.
const TYPED_EXAMPLE: &str = "typed_tickets";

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
        findings.extend(upgrade(workspace, &release, rounds)?);
    }
    Ok(findings)
}

fn upgrade(workspace: &Workspace, release: &str, rounds: &str) -> Result<Findings, Failure> {
    let [server, counter] = PROGRAMS.map(|name| program_of(workspace, name, release));
    let typed = typed_program_of(workspace, release)?;
    if [&server, &counter].into_iter().chain(&typed).any(|program| !program.exists()) {
        println!("building {release}");
        build(workspace, release, typed.as_deref())?;
    }
    let mut findings = vec![];
    let mut torture = Command::new(workspace.build_program()?);
    torture.args(["torture", "--rounds", rounds, "--upgrade-from"]).arg(server);
    if !torture.status()?.success() {
        findings.push(format!("the upgrade from {release} failed"));
    }
    let timed_counter = workspace.target().join("debug/examples/timed_counter");
    let folder = workspace.target().join("upgrade/data");
    if let Err(why) = upgrade_library::run(&counter, &timed_counter, &folder) {
        findings.push(format!("the upgrade of the library from {release} failed: {why}"));
    }
    let current = workspace.target().join("debug/examples").join(TYPED_EXAMPLE);
    if let Some(Err(why)) = typed.map(|typed| upgrade_typed::run(&typed, &current, &folder)) {
        findings.push(format!("the upgrade of a typed cluster from {release} failed: {why}"));
    }
    Ok(findings)
}

fn program_of(workspace: &Workspace, name: &str, release: &str) -> PathBuf {
    workspace.target().join(format!("upgrade/{name}-{release}"))
}

/// Where the typed example is kept for `release`, if that has typed data. The name depends on the
/// source of the example, so that a changed example is built again.
fn typed_program_of(workspace: &Workspace, release: &str) -> Result<Option<PathBuf>, Failure> {
    let mut hasher = DefaultHasher::new();
    workspace.read(&typed_source())?.hash(&mut hasher);
    let name = format!("{TYPED_EXAMPLE}-{:x}", hasher.finish());
    let has_typed_data = workspace.path(&format!("{RELEASES}/typed/{release}.tar.gz")).exists();
    Ok(has_typed_data.then(|| program_of(workspace, &name, release)))
}

fn typed_source() -> String {
    format!("crates/driftless/examples/{TYPED_EXAMPLE}.rs")
}

fn releases(workspace: &Workspace) -> Result<Vec<String>, Failure> {
    let archives = fs::read_dir(workspace.path(RELEASES))?;
    let names = archives.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    Ok(names.filter_map(|name| Some(name.strip_suffix(".tar.gz")?.to_owned())).collect())
}

/// Builds the programs of `release`, and the typed example as `typed`. It uses the target folder and
/// the settings for dependencies of this version, so that those are not compiled again.
fn build(workspace: &Workspace, release: &str, typed: Option<&Path>) -> Result<(), Failure> {
    let sources = workspace.target().join("upgrade/source");
    unpack(workspace, release, &sources)?;
    let mut profile = workspace.manifest("Cargo.toml")?["profile"].clone();
    let packages = profile["dev"]["package"].as_table_mut().ok_or("the profile has no packages")?;
    packages.retain(|name, _| !name.starts_with("driftless") && name != "redb");
    // Cargo names its results by the version, the relative path and the profile of a package. Without
    // a profile of their own, the packages of a release with this version number would replace ours.
    for name in own_packages(&sources)? {
        let settings = toml::Table::from_iter([("codegen-units".to_owned(), 3.into())]);
        packages.insert(name, settings.into());
    }
    let path = sources.join("Cargo.toml");
    let mut manifest: toml::Table = fs::read_to_string(&path)?.parse()?;
    manifest.insert("profile".to_owned(), profile);
    fs::write(path, manifest.to_string())?;

    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--locked", "--package", "driftless-cli", "--package", "counter"]);
    if typed.is_some() {
        // One call builds the library once for all programs.
        fs::copy(workspace.path(&typed_source()), sources.join(typed_source()))?;
        cargo.args(["--package", "driftless", "--bins", "--example", TYPED_EXAMPLE]);
    }
    cargo.current_dir(&sources);
    if !cargo.env("CARGO_TARGET_DIR", workspace.target()).status()?.success() {
        return Err(format!("{} does not build", sources.display()).into());
    }
    for name in PROGRAMS {
        fs::copy(
            workspace.target().join("debug").join(name),
            program_of(workspace, name, release),
        )?;
    }
    if let Some(typed) = typed {
        fs::copy(workspace.target().join("debug/examples").join(TYPED_EXAMPLE), typed)?;
    }
    Ok(())
}

/// The names of the packages whose code is in `sources`.
fn own_packages(sources: &Path) -> Result<Vec<String>, Failure> {
    let lock: toml::Table = fs::read_to_string(sources.join("Cargo.lock"))?.parse()?;
    let packages = lock["package"].as_array().ok_or("Cargo.lock has no packages")?;
    let own = packages.iter().filter(|package| package.get("source").is_none());
    Ok(own.filter_map(|package| Some(package["name"].as_str()?.to_owned())).collect())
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
