//! The time limit of a whole test. It ends the waits that have no limit of their own, such as an `await`,
//! a `join` or `Command::output`.

use crate::process::kill_all;
use std::io::Write as _;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

/// Several times the duration of the longest test.
const TEST_TIME_MAX: Duration = Duration::from_mins(30);

/// Ends the test program and its [processes](crate::Process) if this thread still runs 30 minutes after its
/// first call. Each test has a thread of its own, so fixtures call this function.
///
/// A search with `DRIFTLESS_TEST_SEEDS` has no limit.
pub fn limit_test_time() {
    thread_local! {
        static WATCHDOG: Sender<()> = start_watchdog(TEST_TIME_MAX);
    }
    if std::env::var_os("DRIFTLESS_TEST_SEEDS").is_none() {
        WATCHDOG.with(|_| ());
    }
}

/// The watchdog stops when the sender is dropped.
fn start_watchdog(limit: Duration) -> Sender<()> {
    let test = thread::current().name().unwrap_or("a thread of a test").to_owned();
    let (running, ended) = channel();
    thread::spawn(move || {
        if ended.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
            // The test runner would hide the output of `eprintln!`.
            let _ = writeln!(std::io::stderr(), "FAILED: {test} has not ended within {limit:?}");
            kill_all();
            std::process::exit(101);
        }
    });
    running
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Process, TIMEOUT, command};

    #[test]
    fn a_test_that_hangs_fails_with_its_name() {
        const NAME: &str = "watchdog::tests::a_test_that_hangs_fails_with_its_name";
        if crate::skip_without_linux("the test starts its own program") {
            return;
        }
        if std::env::var_os("HANG").is_some() {
            let _watchdog = start_watchdog(Duration::ZERO);
            return thread::sleep(TIMEOUT);
        }
        let mut program = command(std::env::current_exe().unwrap());
        let mut test = Process::spawn(program.args(["--exact", NAME]).env("HANG", "1"));
        test.expect(&format!("FAILED: {NAME}"));
        assert_eq!(test.ended().code(), Some(101));
    }
}
