//! `cargo xtask page --out DIR`: the page "Watch Raft decide" as static files, which can be served anywhere
//! and work offline. The engine runs in the browser, as WebAssembly.

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const TARGET: &str = "wasm32-unknown-unknown";
const PAGE: &str = "page/dist";
/// How the page reaches the engine: over HTTP, or in the browser.
const TRANSPORT: &str = "transport.js";
const TRANSPORT_WASM: &str = "transport.wasm.js";
const ENGINE: &str = "engine.wasm";

/// Builds the engine, and writes all files to `out`.
pub(crate) fn run(workspace: &Workspace, out: &str) -> Result<Findings, Failure> {
    let out = Path::new(out);
    let has_files = fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_some());
    if has_files && !out.join(ENGINE).exists() {
        let out = out.display();
        return Err(format!("{out} contains other files; name a new or empty folder").into());
    }
    let engine = build_engine(workspace)?;
    let root = workspace.path(PAGE);
    let mut files = Vec::new();
    find_files(&root, &mut files)
        .map_err(|error| format!("{PAGE} cannot be read: {error}; build the page first"))?;
    fs::create_dir_all(out).map_err(|error| format!("{}: {error}", out.display()))?;
    fs::copy(&engine, out.join(ENGINE))?;
    for file in &files {
        let target = out.join(file.strip_prefix(&root)?);
        fs::create_dir_all(target.parent().unwrap_or(out))?;
        let source = if file.ends_with(TRANSPORT) {
            file.with_file_name(TRANSPORT_WASM)
        } else {
            file.clone()
        };
        fs::copy(&source, &target).map_err(|error| format!("{}: {error}", source.display()))?;
    }
    println!(
        "The page is in {}. Any web server can serve this folder, at any path.",
        out.display()
    );
    Ok(Vec::new())
}

/// Compiles the engine to WebAssembly. Returns the file.
fn build_engine(workspace: &Workspace) -> Result<PathBuf, Failure> {
    if !has_target() {
        return Err(format!(
            "install Rust's WebAssembly target with `rustup target add {TARGET}`; if your Rust is \
             from conda-forge, it is the package rust-std-{TARGET}, from Debian \
             libstd-rust-dev-wasm32"
        )
        .into());
    }
    let folder = workspace.target().join("page");
    let built = Command::new(env!("CARGO"))
        .args(["build", "--release", "--locked", "--target", TARGET])
        .arg("--manifest-path")
        .arg(workspace.path("page/wasm/Cargo.toml"))
        .env("CARGO_TARGET_DIR", &folder)
        .status()?;
    if !built.success() {
        return Err("the engine does not build".into());
    }
    Ok(folder.join(TARGET).join("release/driftless_page.wasm"))
}

/// Whether the compiler has the standard library for the target.
fn has_target() -> bool {
    let output = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()))
        .args(["--print", "target-libdir", "--target", TARGET])
        .output();
    output.is_ok_and(|output| Path::new(String::from_utf8_lossy(&output.stdout).trim()).is_dir())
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
