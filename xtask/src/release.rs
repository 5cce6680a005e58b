//! The sources of earlier releases, from the history of this repository.

use crate::Failure;
use crate::workspace::Workspace;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

/// The commit of the last release. The changelog has it in a heading such as `## 0.1.3 (fe0b28bd, 2026-12-29)`.
pub(crate) fn last(workspace: &Workspace) -> Result<String, Failure> {
    let changelog = workspace.read("CHANGELOG.md")?;
    let notes = changelog.lines().filter_map(|line| line.strip_prefix("## ")?.split_once('('));
    let mut words = notes.filter_map(|(_, note)| note.split([',', ')']).next());
    let commit = words.find(|word| word.chars().all(|digit| digit.is_ascii_hexdigit()));
    Ok(commit.ok_or("CHANGELOG.md names no release")?.to_owned())
}

/// Whether a release has this file or folder.
pub(crate) fn has_path(workspace: &Workspace, release: &str, path: &str) -> Result<bool, Failure> {
    let mut git = Command::new("git");
    git.args(["ls-tree", release, path]).current_dir(workspace.path(""));
    Ok(!git.output()?.stdout.is_empty())
}

/// Unpacks a release so that it can share the target folder, and the compiled dependencies, of this version.
pub(crate) fn unpack_for_build(
    workspace: &Workspace,
    release: &str,
    sources: &Path,
) -> Result<(), Failure> {
    unpack(workspace, release, sources)?;
    let mut profile = workspace.manifest("Cargo.toml")?["profile"].clone();
    let packages = profile["dev"]["package"].as_table_mut().ok_or("the profile has no packages")?;
    packages.retain(|name, _| !name.starts_with("driftless") && name != "redb");
    // Cargo names its results by the version, the relative path and the profile of a package. Without
    // a profile of their own, the packages of a release with this version number would replace ours.
    for name in own_packages(sources)? {
        let settings = toml::Table::from_iter([("codegen-units".to_owned(), 3.into())]);
        packages.insert(name, settings.into());
    }
    let path = sources.join("Cargo.toml");
    let mut manifest: toml::Table = fs::read_to_string(&path)?.parse()?;
    manifest.insert("profile".to_owned(), profile);
    fs::write(path, manifest.to_string())?;
    Ok(())
}

/// The names of the packages whose code is in `sources`.
fn own_packages(sources: &Path) -> Result<Vec<String>, Failure> {
    let lock: toml::Table = fs::read_to_string(sources.join("Cargo.lock"))?.parse()?;
    let packages = lock["package"].as_array().ok_or("Cargo.lock has no packages")?;
    let own = packages.iter().filter(|package| package.get("source").is_none());
    Ok(own.filter_map(|package| Some(package["name"].as_str()?.to_owned())).collect())
}

/// Writes the files of a release into an empty folder.
pub(crate) fn unpack(workspace: &Workspace, release: &str, into: &Path) -> Result<(), Failure> {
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
