//! The requests, entries, results and snapshots of a typed state machine.

#![no_main]

use driftless_fuzz::typed;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&typed::parser_seeds()),
    |input: &[u8]| typed::parsers(input)
);
