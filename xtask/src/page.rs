//! `cargo xtask page --out DIR`: the page "Watch Raft decide" as static files, which can be hosted anywhere
//! and work offline. The engine runs in the browser, as WebAssembly.

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const TARGET: &str = "wasm32-unknown-unknown";
const PAGE: &str = "page/dist";
/// How the page reaches the engine: over HTTP, or in the browser.
const TRANSPORT: &str = "transport.js";
const TRANSPORT_WASM: &str = "transport.wasm.js";
/// Loads the engine from the file beside it.
const WORKER: &str = "worker.js";

/// Builds the engine, and writes all files to `out`.
pub(crate) fn run(workspace: &Workspace, out: &str) -> Result<Findings, Failure> {
    let engine = build_engine(workspace)?;
    let out = Path::new(out);
    let root = workspace.path(PAGE);
    let mut files = Vec::new();
    find_files(&root, &mut files)
        .map_err(|error| format!("{PAGE} cannot be read: {error}; build the page first"))?;
    for file in &files {
        let target = out.join(file.strip_prefix(&root)?);
        fs::create_dir_all(target.parent().unwrap_or(out))?;
        let source = if file.ends_with(TRANSPORT) {
            file.with_file_name(TRANSPORT_WASM)
        } else {
            file.clone()
        };
        fs::copy(&source, &target).map_err(|error| format!("{}: {error}", source.display()))?;
        if file.ends_with(WORKER) {
            fs::copy(&engine, target.with_file_name("engine.wasm"))?;
        }
    }
    println!("{} files in {}", files.len() + 1, out.display());
    let has_worker = files.iter().any(|file| file.ends_with(WORKER));
    Ok(if has_worker { vec![] } else { vec![format!("{PAGE} has no {WORKER}")] })
}

/// Compiles the engine to WebAssembly. Returns the file.
fn build_engine(workspace: &Workspace) -> Result<PathBuf, Failure> {
    let folder = workspace.target().join("page");
    let built = Command::new(env!("CARGO"))
        .args(["build", "--release", "--locked", "--target", TARGET])
        .arg("--manifest-path")
        .arg(workspace.path("page/wasm/Cargo.toml"))
        .env("CARGO_TARGET_DIR", &folder)
        .status()?;
    if !built.success() {
        return Err(format!(
            "the engine does not build; it needs the target {TARGET} (`rustup target add {TARGET}`, or \
             Debian's rustc-web)"
        )
        .into());
    }
    Ok(folder.join(TARGET).join("release/driftless_page.wasm"))
}

fn find_files(folder: &Path, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            find_files(&entry.path(), files)?;
        } else {
            files.push(entry.path());
        }
    }
    Ok(())
}
