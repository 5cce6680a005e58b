//! The streams between a client and a host of many groups, at either end of their connection.

#![no_main]

#[path = "../../../../crates/library/typed/tests/fuzz/streams.rs"]
mod streams;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&streams::seeds()),
    |input: &[u8]| {
        // Refusing an invalid frame is correct.
        let _ = streams::check_input(input);
    }
);
