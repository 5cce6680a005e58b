//! The decoder of the values of a typed state machine, compared with rmp-serde.

#![no_main]

#[path = "../../../../crates/library/typed/tests/fuzz/values.rs"]
mod values;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&values::seeds()),
    |input: &[u8]| values::check_input(input)
);
