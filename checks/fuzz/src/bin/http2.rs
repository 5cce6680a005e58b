//! HTTP/2 connections.

#![no_main]

use driftless_fuzz::http2;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&http2::connection_seeds()),
    |input: &[u8]| http2::connection(input)
);
