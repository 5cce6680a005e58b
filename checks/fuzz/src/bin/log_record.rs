//! Records of the log.

#![no_main]

use driftless_fuzz::codec;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&codec::log_record_seeds()),
    |input: &[u8]| codec::log_record(input)
);
