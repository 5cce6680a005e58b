//! Compiles the example programs of each release, with their tests, against the crates of this version.

use crate::workspace::Workspace;
use crate::{Failure, Findings, release};
use std::fs;
use std::path::Path;
use std::process::Command;
use toml::{Table, Value};

/// Builds one workspace in `folder`, so that our crates are checked once for all programs.
pub(super) fn check(
    workspace: &Workspace,
    releases: &[&str],
    folder: &Path,
) -> Result<Findings, Failure> {
    let mut root = workspace.manifest("Cargo.toml")?;
    let shared = table(&mut root, "workspace")?;
    let dependencies = table(shared, "dependencies")?;
    for path in dependencies.iter_mut().filter_map(|(_, dependency)| dependency.get_mut("path")) {
        *path = workspace.path(path.as_str().unwrap_or_default()).display().to_string().into();
    }
    let mut members = Vec::new();
    for release in releases {
        let sources = folder.join(release);
        release::unpack(workspace, release, &sources)?;
        let mut old_root: Table = fs::read_to_string(sources.join("Cargo.toml"))?.parse()?;
        fs::remove_file(sources.join("Cargo.toml"))?;
        for (name, dependency) in table(table(&mut old_root, "workspace")?, "dependencies")?.iter()
        {
            dependencies.entry(name).or_insert(dependency.clone());
        }
        for home in ["crates", "examples"] {
            for package in fs::read_dir(sources.join(home))? {
                let package = package?.path();
                let is_library = home == "crates";
                if !is_library || package.join("examples").exists() {
                    adapt_manifest(&package.join("Cargo.toml"), release, is_library)?;
                    members.push(package.display().to_string());
                }
            }
        }
    }
    shared.insert("members".to_owned(), members.into());
    shared.retain(|key, _| !["default-members", "exclude"].contains(&key));
    fs::write(folder.join("Cargo.toml"), root.to_string())?;
    fs::copy(workspace.path("Cargo.lock"), folder.join("Cargo.lock"))?;

    let mut cargo = Command::new(env!("CARGO"));
    cargo.args([
        "check",
        "--quiet",
        "--workspace",
        "--all-targets",
        "--keep-going",
        "--message-format=short",
    ]);
    let output = cargo.current_dir(folder).env("CARGO_TARGET_DIR", workspace.target()).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let failed = (!output.status.success())
        .then(|| format!("programs of a release do not compile:\n{errors}"));
    Ok(failed.into_iter().collect())
}

/// Gives a package a unique name. Of a library only the examples remain, which use this version of it.
fn adapt_manifest(path: &Path, release: &str, is_library: bool) -> Result<(), Failure> {
    let mut manifest: Table = fs::read_to_string(path)?.parse()?;
    let package = table(&mut manifest, "package")?;
    let name = package["name"].as_str().unwrap_or_default().to_owned();
    package.insert("name".to_owned(), format!("{name}-{release}").into());
    package.retain(|key, _| !["repository", "readme"].contains(&key));
    if is_library {
        package.extend(["autolib", "autotests", "build"].map(|key| (key.to_owned(), false.into())));
        manifest.retain(|key, _| !["lib", "test"].contains(&key));
        let current = Table::from_iter([("workspace".to_owned(), true.into())]);
        table(&mut manifest, "dependencies")?.insert(name.clone(), current.into());
        table(&mut manifest, "dev-dependencies")?.remove(&name);
    }
    if !is_library && path.with_file_name("src/lib.rs").exists() {
        table(&mut manifest, "lib")?.insert("name".to_owned(), name.replace('-', "_").into());
    }
    if !is_library && !manifest.contains_key("bin") {
        let program: Table = format!("name = {name:?}\npath = \"src/main.rs\"").parse()?;
        manifest.insert("bin".to_owned(), vec![program].into());
    }
    manifest.insert("lints".to_owned(), "rust.warnings = \"allow\"".parse::<Table>()?.into());
    Ok(fs::write(path, manifest.to_string())?)
}

/// A table within another one. It is created if it is missing.
fn table<'a>(outer: &'a mut Table, key: &str) -> Result<&'a mut Table, Failure> {
    let inner = outer.entry(key).or_insert(Value::Table(Table::new()));
    Ok(inner.as_table_mut().ok_or_else(|| format!("`{key}` is not a table"))?)
}
