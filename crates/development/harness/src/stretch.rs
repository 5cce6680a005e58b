//! Tests that must both outlast a time of the product and act within it, such as the TTL of a lease.
//!
//! A long time would make each run slow, and a busy machine can miss a short one. So the time grows on demand.

use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs a test that multiplies its times by a factor: 1, and after failures 5 and 25.
///
/// The bug that the test guards against must fail it with every factor. Do not use this function to test a race.
pub fn with_stretched_times(test: impl Fn(u32)) {
    for stretch in [1, 5] {
        if catch_unwind(AssertUnwindSafe(|| test(stretch))).is_ok() {
            return;
        }
        let name = std::thread::current().name().unwrap_or_default().to_owned();
        // The test runner would hide the output of `eprintln!`.
        let _ =
            writeln!(std::io::stderr(), "REPEATED: {name} has failed with the factor {stretch}");
    }
    test(25);
}

/// Like [`with_stretched_times`], with a new Tokio runtime for each attempt.
pub fn with_stretched_times_async(test: impl AsyncFn(u32)) {
    with_stretched_times(|stretch| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(test(stretch));
    });
}
