//! Records the steps of a run, and how each changes the state, as JSON merge patches (RFC 7396).

use crate::decision::Decision;
use crate::event::StepEvent;
use crate::run::RunTime;
use crate::view::object;
use driftless_raft::{NodeId, Note};
use serde_json::{Map, Value, json};
use std::mem;

/// A step of a run.
pub(crate) struct Step {
    pub(crate) at: RunTime,
    pub(crate) server: Option<u64>,
    pub(crate) event: StepEvent,
    pub(crate) rule: Option<&'static str>,
    /// The number of the step that caused it.
    pub(crate) cause: Option<usize>,
    patch: Value,
}

impl Step {
    pub(crate) fn into_json(self) -> Value {
        object([
            ("at", json!(self.at)),
            ("server", json!(self.server)),
            ("event", self.event.to_json()),
            ("rule", json!(self.rule)),
            ("cause", json!(self.cause)),
            ("patch", if is_empty(&self.patch) { Value::Null } else { self.patch }),
        ])
    }
}

/// The steps so far, and the state after them.
pub(crate) struct Recorder {
    pub(crate) steps: Vec<Step>,
    pub(crate) start: Value,
    state: Value,
    /// The changes since the last step.
    pending: Value,
    /// The number of values that were compared or recorded. Time and memory grow with it.
    pub(crate) work: usize,
}

impl Default for Recorder {
    fn default() -> Self {
        let state =
            json!({ "servers": {}, "messages": {}, "requests": {}, "cut": {}, "broken": {} });
        Self { steps: Vec::new(), start: Value::Null, state, pending: json!({}), work: 0 }
    }
}

impl Recorder {
    /// The recorded state is the state before the first step.
    pub(crate) fn begin(&mut self) {
        self.start = self.state.clone();
        self.pending = json!({});
    }

    /// Records that the part of the state at `path` is `now`; that there is none, if it is null.
    pub(crate) fn see(&mut self, path: &[&str], now: Value) {
        let Some((last, parents)) = path.split_last() else { return };
        self.work += size(&now);
        let mut held = &mut self.state;
        for key in parents {
            held = &mut held[*key];
        }
        let Some(patch) = update(held, last, now) else { return };
        let inside =
            |patch, key: &&str| Value::Object([((*key).to_owned(), patch)].into_iter().collect());
        let nested = path.iter().rev().fold(patch, inside);
        compose(&mut self.pending, nested);
    }

    /// Records the changes of an object. Its field `kept` is recorded on its own, because it is large.
    pub(crate) fn see_except(&mut self, kept: &str, path: &[&str], now: Value) {
        let mut held = &mut self.state;
        for key in path {
            held = &mut held[*key];
        }
        let field = held.as_object_mut().and_then(|fields| fields.remove(kept));
        self.see(path, now);
        match field {
            Some(field) => {
                let held = path.iter().fold(&mut self.state, |held, key| &mut held[*key]);
                held[kept] = field;
            }
            None => self.see(&[path, &[kept]].concat(), json!({})),
        }
    }

    /// The recorded state at `path`.
    pub(crate) fn seen(&self, path: &[&str]) -> &Value {
        path.iter().fold(&self.state, |value, key| &value[*key])
    }

    /// Adds a step, which contains all changes since the last step. Returns its number.
    pub(crate) fn record(
        &mut self,
        at: RunTime,
        server: Option<u64>,
        event: StepEvent,
        rule: Option<&'static str>,
        cause: Option<usize>,
    ) -> usize {
        let patch = mem::replace(&mut self.pending, json!({}));
        self.steps.push(Step { at, server, event, rule, cause, patch });
        self.steps.len() - 1
    }

    /// Removes the first steps. The recorded run begins after them.
    pub(crate) fn forget(&mut self, count: usize) {
        for step in self.steps.drain(..count) {
            merge(&mut self.start, &step.patch);
        }
    }

    /// Adds the changes since the last step to that step.
    pub(crate) fn flush(&mut self) {
        if let Some(last) = self.steps.last_mut()
            && !is_empty(&self.pending)
        {
            compose(&mut last.patch, mem::replace(&mut self.pending, json!({})));
        }
    }
}

/// Shows the effect of a decision that is not the last one of its input. The algorithm's own state
/// contains the later ones already.
pub(crate) fn see_decision(recorder: &mut Recorder, id: NodeId, decision: &Decision) {
    let key = id.0.to_string();
    let fields = match decision.note {
        Note::TermAdopted { to, .. } => {
            let cleared = ["vote", "leader", "votes", "followers", "leaseUntil"];
            let mut fields = Vec::from(cleared.map(|field| (field, Value::Null)));
            fields.extend([("term", json!(to.0)), ("role", json!("follower"))]);
            fields
        }
        Note::ElectionStarted { term, .. } => {
            vec![("term", json!(term.0)), ("role", json!("candidate")), ("vote", json!(id.0))]
        }
        Note::Elected { .. } => vec![("role", json!("leader")), ("votes", Value::Null)],
        Note::Committed { through } => {
            for follower in decision.counted.iter().flat_map(|(ids, _)| ids) {
                let path = ["servers", &key, "followers", &follower.0.to_string(), "match"];
                if recorder.seen(&path).as_u64().is_some_and(|known| known < through.0) {
                    recorder.see(&path, json!(through.0));
                }
            }
            vec![("commit", json!(through.0))]
        }
        _ => Vec::new(),
    };
    for (field, value) in fields {
        recorder.see(&["servers", &key, field], value);
    }
}

/// The number of values in this JSON value. Long texts count for more.
fn size(value: &Value) -> usize {
    match value {
        Value::Array(values) => 1 + values.iter().map(size).sum::<usize>(),
        Value::Object(fields) => 1 + fields.values().map(size).sum::<usize>(),
        Value::String(text) => 1 + text.len() / 16,
        _ => 1,
    }
}

fn is_empty(patch: &Value) -> bool {
    patch.as_object().is_some_and(Map::is_empty)
}

/// Sets a field of an object. Returns the patch that does so, if the field changes.
fn update(object: &mut Value, key: &str, now: Value) -> Option<Value> {
    let fields = object.as_object_mut()?;
    let before = fields.get(key).unwrap_or(&Value::Null);
    if *before == now {
        return None;
    }
    let patch = difference(before, &now);
    if now.is_null() {
        fields.remove(key);
    } else {
        fields.insert(key.to_owned(), now);
    }
    Some(patch)
}

/// The patch from one value to another.
fn difference(before: &Value, after: &Value) -> Value {
    let (Value::Object(before), Value::Object(after)) = (before, after) else {
        return after.clone();
    };
    let gone = before.keys().filter(|key| !after.contains_key(*key));
    let mut patch: Map<String, Value> = gone.map(|key| (key.clone(), Value::Null)).collect();
    for (key, value) in after {
        match before.get(key) {
            Some(same) if same == value => {}
            Some(other) => {
                patch.insert(key.clone(), difference(other, value));
            }
            None => {
                patch.insert(key.clone(), value.clone());
            }
        }
    }
    Value::Object(patch)
}

/// Adds `next`, a patch of the state after `patch`. No step removes an object and adds another in its
/// place, which a merge patch could not express.
fn compose(patch: &mut Value, next: Value) {
    match (patch, next) {
        (Value::Object(patch), Value::Object(next)) => {
            for (key, value) in next {
                match patch.get_mut(&key) {
                    Some(held) => compose(held, value),
                    None => {
                        patch.insert(key, value);
                    }
                }
            }
        }
        (patch, next) => *patch = next,
    }
}

/// Applies a patch, as the page does.
pub(crate) fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(fields) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    let Some(held) = target.as_object_mut() else { return };
    for (key, value) in fields {
        if value.is_null() {
            held.remove(key);
        } else {
            merge(held.entry(key.clone()).or_insert(Value::Null), value);
        }
    }
}

#[cfg(test)]
impl Step {
    pub(crate) fn patch(&self) -> &Value {
        &self.patch
    }
}

#[cfg(test)]
impl Recorder {
    pub(crate) fn pending(&self) -> &Value {
        &self.pending
    }
}

#[cfg(test)]
mod tests {
    use super::{Recorder, merge};
    use crate::event::StepEvent;
    use serde_json::{Value, json};

    #[test]
    fn patches_restore_the_state() {
        let mut recorder = Recorder::default();
        recorder.begin();
        let states = [
            json!({ "term": 1, "timeout": { "from": 1, "until": 2 } }),
            json!({ "term": 2, "votes": [1, 2] }),
            json!({ "term": 2, "votes": [1], "followers": { "2": { "match": 3 } } }),
            Value::Null,
        ];
        let mut restored = recorder.start.clone();
        for state in states {
            recorder.see(&["servers", "1"], state.clone());
            recorder.record(0, None, StepEvent::Heartbeat, None, None);
            merge(&mut restored, &recorder.steps.last().unwrap().patch);
            assert_eq!(restored["servers"].get("1").unwrap_or(&Value::Null), &state);
            assert_eq!(recorder.seen(&["servers", "1"]), &state);
        }
        recorder.see(&["mutation"], json!("VotesTwice"));
        recorder.flush();
        assert_eq!(recorder.steps.last().unwrap().patch["mutation"], json!("VotesTwice"));
    }
}
