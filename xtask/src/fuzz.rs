//! Fuzzing of the parsers: `cargo xtask fuzz`.
//!
//! libFuzzer generates the inputs and mutates those that reach new code. It needs a C++ compiler and
//! stable Rust. Inputs that reached new code are kept, so that the next run continues with them.

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The programs in `checks/fuzz/src/bin`.
const TARGETS: [&str; 15] = [
    "http2",
    "hpack",
    "grpc",
    "peer_frame",
    "log_record",
    "log_notes",
    "etcd_database",
    "etcd_wal",
    "backup_log",
    "store_files",
    "host_metadata",
    "typed",
    "typed_value",
    "typed_streams",
    "redis",
];

/// The compiler flags with which libFuzzer detects the code that an input reaches.
const COVERAGE_FLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

/// An input that takes longer, or more memory, is a finding.
const LIMITS: [&str; 2] = ["-timeout=20", "-rss_limit_mb=1024"];

/// Fuzzes each target for this number of seconds.
pub(crate) fn run(workspace: &Workspace, seconds: &str) -> Result<Findings, Failure> {
    let seconds: u32 =
        seconds.parse().map_err(|_| format!("{seconds} is not a number of seconds"))?;
    let folder = workspace.target().join("fuzz");
    let programs = build(workspace, &folder)?;
    let mut findings = Findings::new();
    for target in TARGETS {
        let corpus = folder.join("corpus").join(target);
        let failures = folder.join("failures").join(target);
        std::fs::create_dir_all(&corpus)?;
        std::fs::create_dir_all(&failures)?;
        let before = files(&failures)?;
        let log = folder.join(format!("{target}.log"));
        let status = Command::new(programs.join(target))
            .args(LIMITS)
            .arg(format!("-max_total_time={seconds}"))
            .arg(format!("-artifact_prefix={}/", failures.display()))
            .arg(&corpus)
            .env("FUZZ_SEEDS", &corpus)
            .stderr(std::fs::File::create(&log)?)
            .status()?;
        let text = String::from_utf8_lossy(&std::fs::read(&log)?).into_owned();
        if status.success() {
            let last = text.lines().rfind(|line| line.contains("DONE")).unwrap_or_default();
            println!("{target}: {}", last.trim());
            continue;
        }
        let reason = text.lines().skip_while(|line| !line.contains("panicked")).take(4);
        eprintln!("{}", reason.collect::<Vec<_>>().join("\n"));
        let new: Vec<PathBuf> = files(&failures)?.difference(&before).cloned().collect();
        for path in &new {
            findings.push(format!(
                "{target}: fails with b\"{}\"; replay it with: cargo xtask fuzz --replay {}",
                std::fs::read(path)?.escape_ascii(),
                path.display()
            ));
        }
        if new.is_empty() {
            findings.push(format!("{target}: ended with {status}: see {}", log.display()));
        }
    }
    Ok(findings)
}

/// Runs a target with an input that failed. The folder of the file is named after the target.
pub(crate) fn replay(workspace: &Workspace, input: &str) -> Result<Findings, Failure> {
    let input = std::path::absolute(input)?;
    let folder = input.parent().and_then(Path::file_name);
    let target = TARGETS.iter().find(|target| folder.is_some_and(|folder| folder == **target));
    let target = target.ok_or_else(|| {
        format!("{}: the folder must be one of {}", input.display(), TARGETS.join(", "))
    })?;
    let programs = build(workspace, &workspace.target().join("fuzz"))?;
    let passed = Command::new(programs.join(target)).args(LIMITS).arg(&input).status()?.success();
    Ok(if passed { vec![] } else { vec![format!("{target}: still fails: see above")] })
}

/// Builds all targets. Returns the folder of the programs.
fn build(workspace: &Workspace, folder: &Path) -> Result<PathBuf, Failure> {
    let version = Command::new("rustc").arg("-vV").output()?;
    let version = String::from_utf8(version.stdout)?;
    let triple = version.lines().find_map(|line| line.strip_prefix("host: "));
    let triple = triple.ok_or("`rustc -vV` names no target triple")?;
    // With an explicit target the flags do not apply to build scripts.
    let built = Command::new(env!("CARGO"))
        .args(["build", "--release", "--locked", "--target", triple])
        .arg("--manifest-path")
        .arg(workspace.path("checks/fuzz/Cargo.toml"))
        .env("CARGO_TARGET_DIR", folder)
        .env("RUSTFLAGS", COVERAGE_FLAGS)
        .status()?;
    if !built.success() {
        return Err("the fuzz targets do not build; libFuzzer needs a C++ compiler (g++)".into());
    }
    Ok(folder.join(triple).join("release"))
}

fn files(folder: &Path) -> Result<BTreeSet<PathBuf>, Failure> {
    let mut files = BTreeSet::new();
    for entry in std::fs::read_dir(folder)? {
        files.insert(entry?.path());
    }
    Ok(files)
}
