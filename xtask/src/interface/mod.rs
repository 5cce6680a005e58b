//! Checks that this version keeps the interface of the releases, and adds to it only on purpose.
//!
//! Three checks complement each other. `cargo-semver-checks` compares the shape of each public item with the
//! last release. [`items`] covers what this tool ignores: hidden items, re-exports of other crates, and the types
//! of parameters and fields. [`programs`] compiles the examples of all releases.
//!
//! The features are those of the whole workspace, so an item that moves behind a feature is not noticed.

mod items;
mod paths;
mod programs;

use crate::workspace::Workspace;
use crate::{Failure, Findings, release};
use items::Interface;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

/// Runs all checks of this command.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let changelog = workspace.read("CHANGELOG.md")?;
    let releases = release::commits(&changelog);
    let last = releases.first().ok_or("CHANGELOG.md names no release")?;
    let folder = workspace.target().join("interface");
    let (old_folder, new_folder) = (folder.join(last), folder.join("current"));
    if !old_folder.exists() {
        describe_last_release(workspace, &folder)?;
    }
    describe(workspace, &workspace.path(""), &new_folder)?;
    let (old, new) = (Interface::read(&old_folder)?, Interface::read(&new_folder)?);
    let mut findings = items::compare(&old, &new, &workspace.read(items::NEW_ITEMS)?);
    for (name, description) in old.promised_descriptions() {
        let baseline = folder.join("baseline.json");
        fs::write(&baseline, description.to_string())?;
        let mut tool = Command::new("cargo-semver-checks");
        // Before 1.0, the version numbers would allow any change.
        tool.args(["semver-checks", "--release-type=patch", "--baseline-rustdoc"]).arg(baseline);
        tool.arg("--current-rustdoc").arg(new_folder.join(format!("{name}.json")));
        let output = tool.output().map_err(|error| format!("cargo-semver-checks: {error}"))?;
        if !output.status.success() {
            let [report, log] =
                [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
            findings.push(format!("{name} breaks programs of the release {last}:\n{report}{log}"));
        }
    }
    findings.extend(programs::check(workspace, &releases, &folder.join("programs"))?);
    Ok(findings)
}

/// Describes the last release in a folder within `into`, which is named after its commit.
pub(crate) fn describe_last_release(
    workspace: &Workspace,
    into: &Path,
) -> Result<Findings, Failure> {
    let changelog = workspace.read("CHANGELOG.md")?;
    let last = *release::commits(&changelog).first().ok_or("CHANGELOG.md names no release")?;
    let sources = workspace.target().join("interface/source");
    release::unpack_for_build(workspace, last, &sources)?;
    describe(workspace, &sources, &into.join(last))?;
    Ok(vec![])
}

/// Writes rustdoc's JSON for each library in `sources/crates` into a folder.
fn describe(workspace: &Workspace, sources: &Path, into: &Path) -> Result<(), Failure> {
    // The JSON is an unstable feature. If Cargo saw the variable, it would compile the dependencies again.
    let rustdoc = workspace.target().join("interface/rustdoc");
    fs::create_dir_all(workspace.target().join("interface"))?;
    fs::write(&rustdoc, "#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc \"$@\"\n")?;
    fs::set_permissions(&rustdoc, fs::Permissions::from_mode(0o755))?;
    // Cargo does not know these files, so only new flags make it write them again.
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_nanos();
    let flags = format!(
        "-Zunstable-options --output-format=json --document-private-items --document-hidden-items \
         --cap-lints=allow --cfg=run_{now}"
    );
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["doc", "--quiet", "--locked", "--workspace", "--lib", "--no-deps"]);
    cargo.env("RUSTDOC", rustdoc).env("RUSTDOCFLAGS", flags).current_dir(sources);
    if !cargo.env("CARGO_TARGET_DIR", workspace.target()).status()?.success() {
        return Err(format!("rustdoc cannot describe {}", sources.display()).into());
    }
    let written = into.with_extension("new");
    for folder in [into, &written] {
        let _ = fs::remove_dir_all(folder);
    }
    fs::create_dir_all(&written)?;
    for package in fs::read_dir(sources.join("crates"))? {
        let package = package?.path();
        if !package.is_dir() {
            continue;
        }
        let manifest: toml::Table = fs::read_to_string(package.join("Cargo.toml"))?.parse()?;
        let name = manifest["package"]["name"].as_str().unwrap_or_default().replace('-', "_");
        let file = workspace.target().join(format!("doc/{name}.json"));
        if file.exists() && manifest["package"].get("publish").is_none() {
            // The folder may be on another file system.
            fs::copy(&file, written.join(format!("{name}.json")))?;
            fs::remove_file(file)?;
        }
    }
    Ok(fs::rename(written, into)?)
}
