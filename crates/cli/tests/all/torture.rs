//! Real processes killed and paused under load, fifty times; `driftless torture
//! --rounds 1000` does the same for longer.

use crate::common::{DRIFTLESS, command};

#[test]
#[ignore = "long: .ci/run runs it"]
fn no_acknowledged_write_is_lost_when_members_are_killed_and_paused() {
    // Its output goes to the test's output, beginning with the seed.
    let output = command(DRIFTLESS).args(["torture", "--rounds", "50"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    println!("{text}{errors}");
    assert!(output.status.success(), "{errors}");
    assert!(text.contains("torture passed: 50 rounds"), "{text}");
    assert!(text.contains("down until a snapshot was needed: 5"), "{text}");
}

/// Clients have threads of their own on machines with more than two cores.
#[test]
#[ignore = "long: .ci/run runs it"]
fn no_acknowledged_write_is_lost_with_client_threads() {
    let options = ["torture", "--rounds", "10", "--serve-flag=--client-threads=2"];
    let output = command(DRIFTLESS).args(options).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    println!("{}{errors}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{errors}");
}
