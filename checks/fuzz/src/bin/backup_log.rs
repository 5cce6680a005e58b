//! The log of a continuous backup.

#![no_main]

use driftless_fuzz::backup_log;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&backup_log::frame_seeds()),
    |input: &[u8]| backup_log::frames(input)
);
