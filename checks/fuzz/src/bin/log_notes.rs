//! The notes in the marks of a host's log.

#![no_main]

use driftless_fuzz::log;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&log::notes_seeds()),
    |input: &[u8]| log::notes(input)
);
