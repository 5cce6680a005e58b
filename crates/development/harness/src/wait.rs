//! Waiting for a condition. The time limit only ends a test that would hang: it checks no speed.

use std::time::{Duration, Instant};

/// Longer than any expected wait on the slowest machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Polls until `found` returns a value.
#[track_caller]
pub fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < deadline, "timeout: {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Like [`eventually`], in a Tokio runtime.
pub async fn eventually_async<T>(what: &str, mut found: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = found().await {
            return found;
        }
        assert!(Instant::now() < deadline, "timeout: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Polls until a condition holds, in a Tokio runtime.
pub async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    eventually_async(what, async || holds().then_some(())).await;
}
