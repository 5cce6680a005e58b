//! HPACK header blocks.

#![no_main]

use driftless_fuzz::http2;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&http2::hpack_seeds()),
    |input: &[u8]| http2::hpack(input)
);
