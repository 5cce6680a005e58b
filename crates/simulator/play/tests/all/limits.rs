//! A link of the page is input from outside. Whatever run it contains, the engine refuses it or ends in
//! time, with an answer that a browser can hold.

use driftless_play::call;
use serde_json::{Value, json};

/// An answer that a page can read in a second or two.
const BYTES_MAX: usize = 256 << 20;

/// The error for this run, if any.
fn error(run: &Value) -> Option<String> {
    let text = call("evaluate", &run.to_string(), &[]);
    assert!(text.len() < BYTES_MAX, "{} MB", text.len() >> 20);
    let answer: Value = serde_json::from_str(&text).unwrap();
    answer["error"].as_str().map(str::to_owned)
}

fn run(setup: &Value, actions: &Value) -> Value {
    json!({ "seed": 1, "setup": setup, "actions": actions, "until": 600_000_000 })
}

fn servers(count: usize) -> Value {
    json!({ "servers": vec![json!({}); count] })
}

#[test]
fn invalid_runs_are_refused() {
    let act = |action: Value| run(&servers(3), &json!([action]));
    let write = |key: &str| act(json!({ "at": 0, "do": "write", "key": key, "value": "" }));
    let many = vec![json!([1, 2]); 100];
    for (run, reason) in [
        (run(&servers(0), &json!([])), "1 to 9 servers"),
        (run(&servers(10), &json!([])), "1 to 9 servers"),
        (run(&json!({ "servers": [{}], "snapshotEvery": u64::MAX }), &json!([])), "snapshotEvery"),
        (run(&json!({ "servers": [{}], "heartbeat": 0 }), &json!([])), "heartbeats"),
        (write(&"x".repeat(2_000)), "too long"),
        (write("\u{1b}[2J"), "control character"),
        (act(json!({ "at": 0, "do": "cut", "links": many })), "too long"),
        (act(json!({ "at": 0, "do": "partition", "groups": many })), "too long"),
        (act(json!({ "at": 0, "do": "setClock", "server": 1, "speed": 1e300 })), "speed"),
        (act(json!({ "at": 0, "do": "vanish" })), "unknown variant"),
    ] {
        let error = error(&run).unwrap_or_default();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn runs_with_too_much_in_them_end_in_time() {
    let busy = json!({
        "servers": vec![json!({}); 9], "heartbeat": 1, "electionTimeout": [2, 3], "latency": [0, 0], "diskWrite": 0,
    });
    assert!(error(&run(&busy, &json!([]))).unwrap().contains("too large"));

    // Large values, which every message and every state contains.
    let text = "x".repeat(900);
    let mut actions = vec![json!({ "at": 0, "do": "campaign", "server": 1 })];
    actions.extend((1..1_900).map(
        |number| json!({ "at": 100_000, "do": "write", "key": format!("{number}{text}"), "value": text }),
    ));
    assert!(error(&run(&servers(9), &json!(actions))).unwrap().contains("too large"));
}
