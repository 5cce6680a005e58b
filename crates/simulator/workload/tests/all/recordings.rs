//! Recordings are consistent, show the state of the simulator, and end with what it found.

use driftless_sim::internal::{Observation, Observer};
use driftless_sim::scenario::Sabotage;
use driftless_sim::{Outcome, Scenario};
use driftless_workload::{STEPS_MAX, SimRecorder, StoreRun, run_store};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Also keeps the last state of each member, as the simulator reports it.
struct Comparison {
    recorder: SimRecorder,
    members: BTreeMap<String, Value>,
}

impl Observer for Comparison {
    fn observe(&mut self, at_us: u64, what: Observation<'_>) {
        if let Observation::Member(member) | Observation::Step { member, .. } = &what {
            let id = member.id.0.to_string();
            let state = member.node.map(|node| {
                let raft = node.raft();
                let vote = raft.hard_state().voted_for.map(|id| id.0);
                json!([raft.term().0, vote, raft.commit_index().0, raft.last().index.0])
            });
            if member.is_removed {
                self.members.remove(&id);
            } else {
                self.members.insert(id, json!(state));
            }
        }
        self.recorder.observe(at_us, what);
    }
}

fn record(scenario: Scenario) -> (Outcome, Value, BTreeMap<String, Value>) {
    let recorder = SimRecorder::new(&scenario, "driftless sim");
    let mut comparison = Comparison { recorder, members: BTreeMap::new() };
    let outcome =
        run_store(scenario, StoreRun { observer: Some(&mut comparison), ..StoreRun::default() });
    let Comparison { recorder, members } = comparison;
    (outcome, serde_json::from_str(&recorder.into_json()).unwrap(), members)
}

/// Applies a JSON merge patch (RFC 7396), as the page does.
fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(fields) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    for (key, value) in fields {
        if value.is_null() {
            target.as_object_mut().unwrap().remove(key);
        } else {
            merge(&mut target[key], value);
        }
    }
}

/// The state of a server in the form of [`Comparison`].
fn summary(server: &Value) -> Value {
    if server["status"] == "crashed" {
        return Value::Null;
    }
    let entries = server["log"].as_object().unwrap().keys().map(|index| index.parse().unwrap());
    let snapshot = server["snapshot"]["index"].as_u64().unwrap_or(0);
    let last = entries.chain([snapshot]).max();
    json!([server["term"], server["vote"], server["commit"], last])
}

/// Checks a recording, and returns its last state.
fn replay(recording: &Value) -> Value {
    let steps = recording["steps"].as_array().unwrap();
    assert!(!steps.is_empty() && steps.len() <= STEPS_MAX, "{}", steps.len());
    let mut state = recording["start"].clone();
    let mut last = recording["from"].as_u64().unwrap();
    for (number, step) in steps.iter().enumerate() {
        let at = step["at"].as_u64().unwrap();
        assert!(at >= last, "step {number} goes back in time");
        last = at;
        let cause = step["cause"].as_u64();
        assert!(cause.is_none_or(|cause| cause < number as u64), "the cause of step {number}");
        if let Some(patch) = step.get("patch") {
            merge(&mut state, patch);
        }
        if let Some(message) = step["event"]["message"].as_u64() {
            let is_sent = step["event"]["type"] == "sent";
            let is_on_its_way = state["messages"].get(message.to_string()).is_some();
            assert_eq!(is_on_its_way, is_sent, "step {number}: {step}");
        }
    }
    assert!(last <= recording["until"].as_u64().unwrap());
    state
}

#[test]
fn recordings_show_the_state_of_the_simulator() {
    for seed in [2, 7, 15] {
        let scenario = Scenario::draw(seed);
        let unobserved = run_store(scenario.clone(), StoreRun::default());
        let (outcome, recording, members) = record(scenario);
        assert_eq!(outcome.trace, unobserved.trace, "seed {seed}: the observer changed the run");
        assert_eq!(outcome.failure, None, "seed {seed}");
        let state = replay(&recording);
        let servers = state["servers"].as_object().unwrap();
        let shown: BTreeMap<String, Value> =
            servers.iter().map(|(id, server)| (id.clone(), summary(server))).collect();
        assert_eq!(shown, members, "seed {seed}");
        assert_eq!(state["broken"], json!({}));
    }
}

#[test]
fn a_recording_ends_with_the_violated_property() {
    let failing = (0..20).find_map(|seed| {
        let scenario = Scenario { sabotage: Some(Sabotage::ForgetVote), ..Scenario::draw(seed) };
        let (outcome, recording, _) = record(scenario);
        Some((outcome.failure?, recording))
    });
    let (failure, recording) = failing.expect("one of the seeds detects the mutation");
    let name = format!("{:?}", failure.property);
    let state = replay(&recording);
    let last = &recording["steps"].as_array().unwrap().last().unwrap()["event"]["breach"];
    assert_eq!(last["property"].as_str().unwrap().to_lowercase(), name.to_lowercase());
    assert_eq!(&state["broken"][last["property"].as_str().unwrap()], last);
    assert_eq!(recording["failure"]["property"], last["property"]);
}
