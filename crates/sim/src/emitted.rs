//! The events of a typed state machine in one simulation, by which its subscribers are judged.

use bytes::Bytes;
use driftless_typed::{Delivery, Emitted};
use std::collections::BTreeMap;

/// The topics and the fingerprints of the events of one step.
type Summary = Vec<(Bytes, u64)>;

/// Every event that any member has emitted.
#[derive(Default)]
pub(crate) struct EventLog {
    steps: Vec<Summary>,
    /// The fingerprint of each encoding. Members may encode a hash map in different orders.
    fingerprints: BTreeMap<Bytes, u64>,
    /// The topics, once for each event.
    pub(crate) topics: Vec<Bytes>,
}

impl EventLog {
    /// A member has applied a step. Returns whether the first member to apply it has emitted the same.
    pub(crate) fn record(&mut self, step: u64, events: &[Emitted]) -> Result<bool, String> {
        let mut summary = Summary::new();
        for Emitted { topic, content, .. } in events {
            let (bytes, fingerprint) = content
                .clone()
                .map_err(|why| format!("its event does not reach the subscribers: {why}"))?;
            self.fingerprints.insert(bytes, fingerprint);
            summary.push((topic.clone(), fingerprint));
        }
        if let Some(first) = self.steps.get(step as usize - 1) {
            return Ok(*first == summary);
        }
        self.topics.extend(summary.iter().map(|(topic, _)| topic.clone()));
        self.steps.push(summary);
        Ok(true)
    }

    /// The steps and the fingerprints of the events of a topic after a step.
    pub(crate) fn after(&self, topic: &[u8], after: u64) -> impl Iterator<Item = (u64, u64)> {
        let steps = (1..).zip(&self.steps).skip(after as usize);
        steps.flat_map(move |(step, events)| {
            events.iter().filter(move |it| it.0 == topic).map(move |it| (step, it.1))
        })
    }

    /// Whether a delivery is a gap, or has exactly the events of its steps.
    pub(crate) fn is_right(&self, topic: &[u8], after: u64, delivery: &Delivery) -> bool {
        let expected = self.after(topic, after).take_while(|(step, _)| *step <= delivery.through);
        (after..=self.steps.len() as u64).contains(&delivery.through)
            && delivery.events.as_ref().is_none_or(|events| {
                let found = events.iter().map(|event| self.fingerprints.get(event).copied());
                found.eq(expected.map(|(_, fingerprint)| Some(fingerprint)))
            })
    }
}
