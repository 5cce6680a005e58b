//! The directory of groups.

#![no_main]

use driftless_fuzz::host;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&host::metadata_seeds()),
    |input: &[u8]| host::metadata(input)
);
