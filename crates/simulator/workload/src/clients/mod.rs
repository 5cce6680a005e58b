//! The key-value store in the simulator: clients that put, delete, read and compare a few
//! keys, and the model of their results. Other clients use leases (`leases.rs`).
//!
//! Each key is checked as a separate register. The revision, which all keys share, is checked
//! in addition: it must increase with every write, in real time.

mod leases;

pub use leases::LeaseEvents;

use crate::value_file;
use crate::{StoreRun, SyncFault};
use bytes::Bytes;
use driftless_kv::{
    Command, CompactionRequest, Compare, CompareResult, CompareTarget, DeleteRangeRequest,
    KeyValue, PutRequest, RangeRequest, Reader, Reply, RequestOp, Response, ResponseOp, Store,
    TxnRequest,
};
use driftless_node::log::memory::MemoryDisk;
use driftless_node::raft::NodeId;
use driftless_sim::history::{History, Outcome};
use driftless_sim::linearizable::Model;
use driftless_sim::random::Random;
use driftless_sim::{Ask, Host, Request, Scenario, Workload};
use leases::Leases;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// An operation on one key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Access {
    key: u64,
    verb: Verb,
}

/// The operation. Values are numbers, and each is written only once.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verb {
    Get,
    Put {
        value: u64,
        with_previous: bool,
    },
    Delete,
    /// Puts `to` if the key has the value `from` (`None`: if it does not exist). Otherwise
    /// reads it.
    PutIf {
        from: Option<u64>,
        to: u64,
    },
    /// Affects only old revisions, not the current value of any key.
    Compact {
        revision: i64,
    },
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key;
        match &self.verb {
            Verb::Get => write!(f, "get key/{key}"),
            Verb::Put { value, with_previous: false } => write!(f, "put key/{key} {value}"),
            Verb::Put { value, .. } => {
                write!(f, "put key/{key} {value}, return the previous value")
            }
            Verb::Delete => write!(f, "delete key/{key}"),
            Verb::PutIf { from: Some(from), to } => {
                write!(f, "put key/{key} {to} if the value is {from}")
            }
            Verb::PutIf { from: None, to } => write!(f, "put key/{key} {to} if it does not exist"),
            Verb::Compact { revision } => write!(f, "compact revision {revision}"),
        }
    }
}

/// The result for a client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Answer {
    /// The store's revision.
    revision: i64,
    result: OpResult,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpResult {
    /// It was executed.
    Done,
    /// The value of the key, and the revision that wrote it.
    Value(Option<(u64, i64)>),
    /// Whether the key existed.
    Deleted(bool),
    /// The condition was false. Contains the value of the key.
    NotMet(Option<(u64, i64)>),
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let held = |held: Option<(u64, i64)>| match held {
            Some((value, revision)) => format!("{value} (of revision {revision})"),
            None => "nothing".to_owned(),
        };
        match self.result {
            OpResult::Done => write!(f, "done")?,
            OpResult::Value(found) => write!(f, "{}", held(found))?,
            OpResult::Deleted(true) => write!(f, "deleted")?,
            OpResult::Deleted(false) => write!(f, "nothing to delete")?,
            OpResult::NotMet(found) => write!(f, "condition false, the value is {}", held(found))?,
        }
        write!(f, ", revision {}", self.revision)
    }
}

/// The sequential behaviour of the store for each key.
pub(crate) struct KvModel;

impl Model for KvModel {
    type State = Option<u64>;
    type Input = Access;
    type Output = Answer;
    type Key = u64;

    fn key(&self, input: &Access) -> u64 {
        match input.verb {
            Verb::Compact { .. } => u64::MAX,
            _ => input.key,
        }
    }

    fn initial(&self, _key: &u64) -> Option<u64> {
        None
    }

    fn step(
        &self,
        state: &Option<u64>,
        input: &Access,
        output: Option<&Answer>,
    ) -> Option<Option<u64>> {
        let value = |held: Option<(u64, i64)>| held.map(|(value, _)| value);
        let result = output.map(|answer| answer.result);
        let (next, agrees) = match (&input.verb, result) {
            (Verb::Get, Some(OpResult::Value(held))) => (*state, value(held) == *state),
            (Verb::Put { value: to, .. }, Some(OpResult::Value(held))) => {
                (Some(*to), value(held) == *state)
            }
            (Verb::Put { value, .. }, _) => (Some(*value), true),
            (Verb::Delete, Some(OpResult::Deleted(deleted))) => (None, deleted == state.is_some()),
            (Verb::Delete, _) => (None, true),
            (Verb::PutIf { from, .. }, Some(OpResult::NotMet(held))) => {
                (*state, value(held) == *state && state != from)
            }
            (Verb::PutIf { from, to }, Some(_)) => (Some(*to), state == from),
            (Verb::PutIf { from, to }, None) if state == from => (Some(*to), true),
            (Verb::Get | Verb::PutIf { .. } | Verb::Compact { .. }, _) => (*state, true),
        };
        agrees.then_some(next)
    }

    fn reads_only(&self, input: &Access, output: Option<&Answer>) -> bool {
        let result = output.map(|answer| answer.result);
        matches!(input.verb, Verb::Get | Verb::Compact { .. })
            || matches!(result, Some(OpResult::NotMet(_) | OpResult::Deleted(false)))
    }

    fn overwrites(&self, input: &Access, output: Option<&Answer>) -> bool {
        let result = output.map(|answer| answer.result);
        match input.verb {
            Verb::Put { .. } => !matches!(result, Some(OpResult::Value(_))),
            Verb::Delete => result.is_none(),
            _ => false,
        }
    }
}

/// The clients of the store.
pub(crate) struct KvWorkload {
    keys: u64,
    padding_max: u64,
    last_value: u64,
    last_revision: i64,
    leases: Leases,
    /// Decides about the value file, if the stores have one.
    of_value_file: Option<Random>,
    sync_fault: Option<SyncFault>,
}

impl KvWorkload {
    /// The clients for the simulation of `scenario`.
    pub(crate) fn new(scenario: &Scenario, run: &StoreRun<'_>) -> Self {
        let mut leases = Leases::new(scenario);
        leases.events = Arc::clone(&run.lease_events);
        if run.ignores_drift {
            leases.options.drift_ppm = 0;
        }
        let mut random = Random::new(scenario.seed ^ 0x6b76);
        Self {
            keys: random.between(1, 5),
            padding_max: *random.pick(&[0, 40, 400]).expect("not empty"),
            last_value: 0,
            last_revision: 1,
            leases,
            of_value_file: run.has_value_file.then(|| Random::new(random.draw())),
            sync_fault: run.sync_fault,
        }
    }

    fn verb(&mut self, random: &mut Random) -> Verb {
        self.last_value += 1;
        let value = self.last_value;
        match random.below(100) {
            0..40 => Verb::Get,
            40..75 => Verb::Put { value, with_previous: random.chance(1, 2) },
            75..83 => Verb::Delete,
            83..98 => {
                // A recent value, so that the condition is sometimes true.
                let late = random.between(1, 12);
                let from = random.chance(3, 4).then(|| value.saturating_sub(late));
                Verb::PutIf { from, to: value }
            }
            _ => Verb::Compact { revision: (self.last_revision - random.below(40) as i64).max(1) },
        }
    }

    fn command(&self, access: &Access, random: &mut Random) -> Option<Command> {
        let key = key(access.key);
        let put = |value: u64, prev_kv: bool| PutRequest {
            key: key.clone(),
            value: self.encode(value),
            prev_kv,
            ..PutRequest::default()
        };
        Some(match access.verb {
            Verb::Get => return None,
            Verb::Put { value, with_previous } => Command::Put(put(value, with_previous)),
            Verb::Delete => Command::DeleteRange(DeleteRangeRequest {
                key: key.clone(),
                ..DeleteRangeRequest::default()
            }),
            Verb::PutIf { from, to } => {
                let target = match from {
                    Some(from) => CompareTarget::Value(self.encode(from)),
                    None => CompareTarget::Version(0),
                };
                let condition = Compare {
                    result: CompareResult::Equal,
                    target,
                    key: key.clone(),
                    range_end: Bytes::new(),
                };
                Command::Txn(TxnRequest {
                    compare: vec![condition],
                    success: vec![RequestOp::Put(put(to, false))],
                    failure: vec![RequestOp::Range(read(access.key))],
                })
            }
            Verb::Compact { revision } => {
                Command::Compact(CompactionRequest { revision, physical: random.chance(1, 2) })
            }
        })
    }

    /// Encodes a value: its number, and padding that depends on it.
    fn encode(&self, value: u64) -> Bytes {
        let padding = Random::new(value).below(self.padding_max + 1);
        let mut bytes = value.to_be_bytes().to_vec();
        bytes.resize(8 + padding as usize, b'.');
        bytes.into()
    }

    fn parse_response(&self, input: &Access, response: Response) -> Result<Answer, String> {
        let (revision, result) = match (&input.verb, response) {
            (Verb::Put { with_previous, .. }, Response::Put(put)) => {
                let result = if *with_previous {
                    OpResult::Value(self.held(put.prev_kv.as_ref())?)
                } else {
                    OpResult::Done
                };
                (put.revision, result)
            }
            (Verb::Delete, Response::DeleteRange(deleted)) => {
                (deleted.revision, OpResult::Deleted(deleted.deleted == 1))
            }
            (Verb::PutIf { .. }, Response::Txn(txn)) => {
                let result = match txn.responses.as_slice() {
                    [ResponseOp::Put(_)] if txn.succeeded => OpResult::Done,
                    [ResponseOp::Range(range)] if !txn.succeeded => {
                        OpResult::NotMet(self.held(range.kvs.first())?)
                    }
                    other => return Err(format!("a transaction returned {other:?}")),
                };
                (txn.revision, result)
            }
            (Verb::Compact { .. }, Response::Compact(compact)) => {
                (compact.revision, OpResult::Done)
            }
            (_, other) => return Err(format!("the store returned {other:?}")),
        };
        Ok(Answer { revision, result })
    }

    fn held(&self, found: Option<&KeyValue>) -> Result<Option<(u64, i64)>, String> {
        let Some(found) = found else { return Ok(None) };
        let number = found.value.first_chunk().map(|number| u64::from_be_bytes(*number));
        match number {
            Some(number) if self.encode(number) == found.value => {
                Ok(Some((number, found.mod_revision)))
            }
            _ => Err(format!("no client wrote {found:?}")),
        }
    }
}

impl Workload<Store> for KvWorkload {
    type Model = KvModel;

    fn model(&self) -> KvModel {
        KvModel
    }

    fn machine(&mut self, _member: NodeId) -> Store {
        Store::with_segment_bytes(4 << 10)
    }

    fn use_disk(&mut self, store: &mut Store, disk: &MemoryDisk) {
        if let Some(random) = &mut self.of_value_file {
            value_file::attach(store, disk, self.sync_fault, random);
        }
    }

    fn next(&mut self, random: &mut Random) -> Request<Access> {
        let input = Access { key: random.below(self.keys), verb: self.verb(random) };
        let ask = match self.command(&input, random) {
            Some(command) => Ask::Command(command.encode()),
            None => Ask::Read,
        };
        Request { input, ask }
    }

    fn output(&mut self, input: &Access, reply: &Bytes) -> Result<Answer, String> {
        let Reply(reply) = Reply::decode(reply).map_err(|error| error.to_string())?;
        let answer = match (reply, &input.verb) {
            (Ok(response), _) => self.parse_response(input, response)?,
            // The revision may have been compacted already.
            (Err(_), Verb::Compact { .. }) => {
                Answer { revision: self.last_revision, result: OpResult::Done }
            }
            (Err(error), _) => return Err(format!("the store returned {error}")),
        };
        self.last_revision = self.last_revision.max(answer.revision);
        Ok(answer)
    }

    fn read(&self, input: &Access, reader: &Reader) -> Answer {
        let range = reader.range(&read(input.key)).expect("the latest revision is always there");
        let held = self.held(range.kvs.first()).expect("replies are checked before reads");
        Answer { revision: range.revision, result: OpResult::Value(held) }
    }

    fn application_interval_us(&self) -> Option<u64> {
        Some(leases::INTERVAL_US)
    }

    fn run_application(&mut self, host: Host<'_, Reader>) -> Result<Vec<(u64, Ask)>, String> {
        if let Some(random) = &mut self.of_value_file {
            value_file::maintain(host.reader, random);
        }
        self.leases.run(host)
    }

    fn last_reads(&self) -> Vec<Access> {
        (0..self.keys).map(|key| Access { key, verb: Verb::Get }).collect()
    }

    /// Members may encode the same state differently in snapshots, but the readable content
    /// must be the same.
    fn digest(&self, machine: &mut Store) -> u64 {
        use driftless_node::machine::StateMachine as _;
        let hash = machine.reader().hash_all().expect("the latest revision is always there");
        hash.hash ^ (hash.revision as u64).rotate_left(32) ^ hash.compact_revision as u64
    }

    fn examine_history(&self, history: &History<Access, Answer>) -> Result<(), String> {
        check_revisions(history)?;
        check_value_revisions(history)
    }
}

fn key(number: u64) -> Bytes {
    format!("key/{number}").into()
}

fn read(key_number: u64) -> RangeRequest {
    RangeRequest { key: key(key_number), ..RangeRequest::default() }
}

/// Whether the operation created a revision.
fn writes(input: &Access, answer: &Answer) -> bool {
    match input.verb {
        Verb::Put { .. } => true,
        Verb::Delete => answer.result == OpResult::Deleted(true),
        Verb::PutIf { .. } => answer.result == OpResult::Done,
        Verb::Get | Verb::Compact { .. } => false,
    }
}

/// A request that starts after an answer must see at least its revision, and a write must
/// create a higher revision. No two writes have the same revision.
fn check_revisions(history: &History<Access, Answer>) -> Result<(), String> {
    let mut moments = Vec::new();
    let mut written_by = BTreeMap::new();
    for operation in history.operations() {
        let Outcome::Returned { at_ns, output } = &operation.outcome else { continue };
        if matches!(operation.input.verb, Verb::Compact { .. }) {
            continue;
        }
        moments.push((operation.invoked_ns, false, operation, output));
        moments.push((*at_ns, true, operation, output));
        if writes(&operation.input, output)
            && let Some(other) = written_by.insert(output.revision, operation)
        {
            return Err(format!(
                "writes of the clients {} and {} have the same revision, {}",
                other.client, operation.client, output.revision
            ));
        }
    }
    // At the same time, requests come before answers, because they overlap.
    moments.sort_by_key(|(at_ns, answers, ..)| (*at_ns, *answers));
    let mut answered = 0;
    let mut least: BTreeMap<*const _, i64> = BTreeMap::new();
    for (_, answers, operation, output) in moments {
        let name = std::ptr::from_ref(operation);
        if !answers {
            least.insert(name, answered);
            continue;
        }
        let least = least.get(&name).copied().unwrap_or_default();
        let grows = output.revision > least
            || (output.revision == least && !writes(&operation.input, output));
        if !grows {
            return Err(format!(
                "client {} got revision {} for its request at {:.6} s, although revision {least} had been returned before",
                operation.client,
                output.revision,
                operation.invoked_ns as f64 / 1e9
            ));
        }
        answered = answered.max(output.revision);
    }
    Ok(())
}

/// A value must always be read with the revision at which it was written.
fn check_value_revisions(history: &History<Access, Answer>) -> Result<(), String> {
    let mut revisions: BTreeMap<u64, i64> = BTreeMap::new();
    let mut see = |value: u64, revision: i64| match revisions.insert(value, revision) {
        Some(other) if other != revision => {
            Err(format!("value {value} has the revisions {revision} and {other}"))
        }
        _ => Ok(()),
    };
    for operation in history.operations() {
        let Outcome::Returned { output, .. } = &operation.outcome else { continue };
        match (&operation.input.verb, output.result) {
            (Verb::Put { value, .. }, _) | (Verb::PutIf { to: value, .. }, OpResult::Done) => {
                see(*value, output.revision)?;
            }
            _ => {}
        }
        if let OpResult::Value(Some((value, revision)))
        | OpResult::NotMet(Some((value, revision))) = output.result
        {
            see(value, revision)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
