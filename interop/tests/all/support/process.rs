//! A member as a separate process.

use super::TIMEOUT;
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// Both programs log this message when they are ready.
const READY: &str = "ready to serve client requests";

/// The program of etcd (`$ETCD`, or `etcd`) and its version. `None` if it is not installed, which
/// is reported, because the tests that need it are skipped.
pub(crate) fn etcd() -> Option<(PathBuf, String)> {
    let program = std::env::var_os("ETCD").unwrap_or_else(|| "etcd".into());
    let output = Command::new(&program).arg("--version").output();
    let version = output.ok().and_then(|output| {
        let text = String::from_utf8(output.stdout).ok()?;
        Some(text.lines().next()?.strip_prefix("etcd Version: ")?.to_owned())
    });
    if version.is_none() {
        report_skipped("etcd is not installed: build interop/etcd, and set $ETCD");
    }
    version.map(|version| (program.into(), version))
}

/// Reports a skipped test on stderr, because the test harness hides the output of successful tests.
pub(crate) fn report_skipped(why: &str) {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let line = format!("SKIPPED: {test}: {why}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is open");
}

/// A member. It is killed on drop.
pub(crate) struct Process {
    program: PathBuf,
    arguments: Vec<String>,
    pub(crate) name: String,
    pub(crate) client_url: String,
    pub(crate) peer_url: String,
    log: PathBuf,
    /// Driftless stops when its standard input is closed.
    child: Option<Child>,
}

impl Process {
    pub(crate) fn new(
        program: PathBuf,
        arguments: Vec<String>,
        name: String,
        client_url: String,
        peer_url: String,
        log: PathBuf,
    ) -> Self {
        Self { program, arguments, name, client_url, peer_url, log, child: None }
    }

    /// Starts or restarts it with a new log file.
    pub(crate) fn start(&mut self) {
        File::create(&self.log).unwrap();
        let log = || OpenOptions::new().append(true).open(&self.log).unwrap();
        let mut command = Command::new(&self.program);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(name);
            }
        }
        command.args(&self.arguments).stdin(Stdio::piped()).stdout(log()).stderr(log());
        match command.spawn() {
            Ok(child) => self.child = Some(child),
            Err(error) => panic!("cannot start {}: {error}", self.program.display()),
        }
    }

    /// Waits until it is ready.
    pub(crate) fn expect_ready(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let log = fs::read_to_string(&self.log).unwrap();
            if log.contains(READY) {
                return;
            }
            let child = self.child.as_mut().expect("running process");
            if let Some(status) = child.try_wait().unwrap() {
                panic!("{} ended with {status} before it was ready:\n{log}", self.name);
            }
            assert!(Instant::now() < deadline, "{} is not ready:\n{log}", self.name);
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Kills it with SIGKILL, so that it cannot write more data.
    pub(crate) fn kill(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        // An error means that it has already ended.
        let _ = child.kill();
        let _ = child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
