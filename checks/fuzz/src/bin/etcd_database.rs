//! Databases of etcd.

#![no_main]

use driftless_fuzz::etcd_files;

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&etcd_files::database_seeds()),
    |input: &[u8]| etcd_files::database(input)
);
