//! Frames between members.

#![no_main]

use driftless_fuzz::codec;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&codec::peer_frame_seeds()),
    |input: &[u8]| codec::peer_frame(input)
);
