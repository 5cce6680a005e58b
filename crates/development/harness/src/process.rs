//! A child process whose output is read line by line.

use crate::wait::{TIMEOUT, eventually};
use std::borrow::BorrowMut;
use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Instant;

/// The child of each [`Process`].
static CHILDREN: Mutex<Vec<Weak<Mutex<Child>>>> = Mutex::new(Vec::new());

/// A command without those environment variables of the caller that configure a member or a client.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    let ours = |name: &str| {
        ["ETCD_", "ETCDCTL_", "DRIFTLESS_"].iter().any(|prefix| name.starts_with(prefix))
    };
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(ours) {
            command.env_remove(name);
        }
    }
    command
}

/// A child process. It is killed on drop.
pub struct Process {
    child: Arc<Mutex<Child>>,
    input: Option<ChildStdin>,
    /// The lock lets threads share a [`Cluster`](crate::Cluster).
    lines: Mutex<Receiver<String>>,
    /// The lines that have been read so far.
    pub output: Vec<String>,
}

impl Process {
    /// Starts a program without input. The lines are those of both of its output streams.
    pub fn spawn(mut command: impl BorrowMut<Command>) -> Self {
        Self::start(command.borrow_mut().stdin(Stdio::null()).stderr(Stdio::piped()))
    }

    /// Starts a program that [answers](Self::ask) lines. Its standard error output is not captured.
    pub fn spawn_interactive(mut command: impl BorrowMut<Command>) -> Self {
        Self::start(command.borrow_mut().stdin(Stdio::piped()))
    }

    fn start(command: &mut Command) -> Self {
        let spawned = command.stdout(Stdio::piped()).spawn();
        let mut child = spawned.unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let (sender, lines) = channel();
        forward_lines(child.stdout.take(), sender.clone());
        forward_lines(child.stderr.take(), sender);
        let input = child.stdin.take();
        let child = Arc::new(Mutex::new(child));
        lock(&CHILDREN).push(Arc::downgrade(&child));
        Self { child, input, lines: Mutex::new(lines), output: Vec::new() }
    }

    /// The process ID.
    pub fn pid(&self) -> i32 {
        lock(&self.child).id() as i32
    }

    /// Waits for a line that contains `words`.
    #[track_caller]
    pub fn expect(&mut self, words: &str) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match lock(&self.lines).recv_timeout(left) {
                Ok(line) => {
                    self.output.push(line.clone());
                    if line.contains(words) {
                        return line;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    panic!("timeout waiting for {words:?}:\n{}", self.output.join("\n"))
                }
                Err(RecvTimeoutError::Disconnected) => {
                    panic!("the process ended without {words:?}:\n{}", self.output.join("\n"))
                }
            }
        }
    }

    /// Reads the lines that have arrived, without waiting.
    pub fn read_available(&mut self) {
        self.output.extend(lock(&self.lines).try_iter());
    }

    /// Sends a line to an [interactive](Self::spawn_interactive) program, and returns its next line.
    #[track_caller]
    pub fn ask(&mut self, line: &str) -> String {
        let input = self.input.as_mut().expect("the process is interactive");
        // If the process has ended, `expect` reports that.
        let _ = writeln!(input, "{line}");
        self.expect("")
    }

    /// The exit status, if the process has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        lock(&self.child).try_wait().expect("own child")
    }

    /// Closes its input, waits until it ends, and reads the rest of its output.
    #[track_caller]
    pub fn ended(&mut self) -> ExitStatus {
        drop(self.input.take());
        let status = eventually("the process ends", || self.status());
        self.output.extend(lock(&self.lines).iter());
        status
    }

    /// Ends it with SIGKILL, unless it has ended.
    pub fn kill(&mut self) {
        let _ = lock(&self.child).kill();
        drop(self.input.take());
        let _ = lock(&self.child).wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Kills every [`Process`], before an exit that runs no destructors.
pub(crate) fn kill_all() {
    for child in lock(&CHILDREN).iter().filter_map(Weak::upgrade) {
        let _ = lock(&child).kill();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn forward_lines(stream: Option<impl Read + Send + 'static>, sender: Sender<String>) {
    let Some(stream) = stream else { return };
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    thread::spawn(move || lines.all(|line| sender.send(line).is_ok()));
}
