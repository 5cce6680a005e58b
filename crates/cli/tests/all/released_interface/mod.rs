//! Compares the flags, variables, metrics and JSON fields of the program with those of the releases.
//!
//! The test observes the program only from outside, so the same code records a released binary.
//! `checks/released/README.md` describes the records.

mod flags;
mod outputs;
#[path = "../../../../../checks/released/interface/record.rs"]
mod record;
mod session;
mod variables;

use crate::common::{DRIFTLESS, command};
use record::Record;
use std::process::Command;

/// The absolute path of another binary to observe, such as that of a release.
const PROGRAM_VARIABLE: &str = "DRIFTLESS_TEST_PROGRAM";

#[test]
#[ignore = "long: .ci/run runs it"]
fn the_program_has_all_released_flags_variables_metrics_and_json_fields() {
    if driftless_harness::skip_without_linux("the records were made on Linux") {
        return;
    }
    let mut record = Record::of("server");
    flags::add_command(&mut record, &[]);
    let options = flags::add_options_of_serve(&mut record);
    variables::add_those_of_serve(&mut record, &options);
    outputs::add_all(&mut record);

    // A new command must be run too, or the next release would not record its fields.
    for line in &record.seen {
        if let Some(name) = line.strip_prefix("flag ").and_then(|it| it.strip_suffix(": --json")) {
            // This one succeeds only while the members differ. It prints a member, as `member promote` does.
            let name = if name == "member choose-state" { "member promote" } else { name };
            let is_run = record.seen.contains(&format!("json {name}: . object"))
                || record.seen.contains(&format!("json {name}: . array"));
            assert!(is_run, "`outputs.rs` must run `{name} --json`");
        }
    }
    record.finish();
}

fn program() -> Command {
    command(std::env::var_os(PROGRAM_VARIABLE).unwrap_or_else(|| DRIFTLESS.into()))
}
