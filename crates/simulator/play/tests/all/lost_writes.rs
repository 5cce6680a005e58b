//! The check of acknowledged writes reports a write exactly when its last copy is gone.

use driftless_play::Run;
use serde_json::{Value, json};

/// Whether the check fails, if server 1 leads, `x = 1` is written at 100 ms, and these actions follow.
fn is_lost(servers: &Value, actions: &[(u64, &str, u64)]) -> bool {
    let mut all = vec![
        json!({ "at": 0, "do": "campaign", "server": 1 }),
        json!({ "at": 100_000, "do": "write", "key": "x", "value": "1" }),
    ];
    all.extend(
        actions.iter().map(|(ms, kind, id)| json!({ "at": ms * 1000, "do": kind, "server": id })),
    );
    all.sort_by_key(|action| action["at"].as_u64());
    let run =
        json!({ "seed": 1, "setup": { "servers": servers }, "actions": all, "until": 2_000_000 });
    let lines = Run::parse(&run.to_string()).unwrap().narrate().unwrap().lines;
    lines.iter().any(|line| line.contains("BROKEN: noLostWrite"))
}

#[test]
fn a_write_is_lost_with_the_last_disk_that_has_it() {
    let three = json!([{}, {}, {}]);
    // Each server can miss the write, have it in a snapshot, and lose its disk.
    for missing in [None, Some(2), Some(3)] {
        for compacts in [false, true] {
            for lost in 0..8 {
                let loses = |id: &u64| lost >> (id - 1) & 1 == 1;
                let mut actions = Vec::from_iter(missing.map(|id| (90, "crash", id)));
                actions.extend((1..=3).filter(|_| compacts).map(|id| (300, "takeSnapshot", id)));
                actions.extend((1..=3).filter(loses).map(|id| (400, "loseDisk", id)));
                let expected = (1..=3).all(|id| loses(&id) || missing == Some(id));
                assert_eq!(is_lost(&three, &actions), expected, "{actions:?}");
            }
        }
    }
}

#[test]
fn a_witness_is_no_copy() {
    let servers = json!([{}, {}, { "role": "witness" }]);
    assert!(!is_lost(&servers, &[(400, "loseDisk", 1), (400, "loseDisk", 3)]));
    assert!(is_lost(&servers, &[(400, "loseDisk", 1), (400, "loseDisk", 2)]));
}

#[test]
fn a_write_that_was_never_acknowledged_is_not_reported() {
    let actions = [1, 2, 3].map(|id| (116, "loseDisk", id));
    assert!(!is_lost(&json!([{}, {}, {}]), &actions));
}
