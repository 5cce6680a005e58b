//! The requests of the clients and their results.

use crate::error::Error;
use driftless_sim::history::{History, OperationId};
use driftless_sim::register::{Access, Seen};
use std::collections::BTreeMap;
use tonic::{Code, Status};

/// A register: epoch and number.
pub(crate) type Register = (u32, u32);

/// An operation on a register; `None` is a missing key.
pub(crate) type RegisterAccess = Access<Register, Option<u64>>;

/// The result of an operation.
pub(crate) type RegisterSeen = Seen<Option<u64>>;

/// The history of one epoch.
pub(crate) type RegisterHistory = History<RegisterAccess, RegisterSeen>;

/// The result of the single put of a ledger key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LedgerOutcome {
    /// It has this revision.
    Acknowledged(i64),
    /// It may or may not have been executed.
    Unknown,
}

/// An operation that has been sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    epoch: u32,
    id: OperationId,
    invoked_ns: u64,
    changes: bool,
}

/// All requests and results of a run.
#[derive(Default)]
pub(crate) struct Record {
    epochs: BTreeMap<u32, Epoch>,
    /// Keys that are put only once: (client, number).
    ledger: BTreeMap<(u32, u32), LedgerOutcome>,
    latest_acknowledged_invocation_ns: u64,
    reads: u64,
    changes: u64,
    refused: u64,
    unknown: u64,
    unexpected: Option<String>,
}

#[derive(Default)]
struct Epoch {
    history: RegisterHistory,
    pending: usize,
}

/// The meaning of an error for its operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ErrorClass {
    /// It was certainly not executed.
    Refused,
    /// It may have been executed, or may be executed later.
    Unknown,
    /// The server must never answer like this.
    Unexpected,
}

fn classify(status: &Status) -> ErrorClass {
    // Before the code is read: tonic also reports a reset stream as `ResourceExhausted`.
    if driftless_etcd_client::is_unanswered(status) {
        return ErrorClass::Unknown;
    }
    match status.code() {
        Code::ResourceExhausted => ErrorClass::Refused,
        // etcd's status for too many requests in progress: nothing was proposed.
        Code::Unknown if status.message().ends_with("too many requests") => ErrorClass::Refused,
        _ => ErrorClass::Unexpected,
    }
}

impl Record {
    /// Records an operation that is being sent.
    pub(crate) fn invoke(&mut self, client: u32, input: RegisterAccess, now_ns: u64) -> Sent {
        let epoch = input.key.0;
        let changes = !matches!(input.verb, driftless_sim::register::Verb::Read);
        let in_epoch = self.epochs.entry(epoch).or_default();
        in_epoch.pending += 1;
        let id = in_epoch.history.invoke(u64::from(client), input, now_ns);
        Sent { epoch, id, invoked_ns: now_ns, changes }
    }

    /// Records its result.
    pub(crate) fn returned(
        &mut self,
        sent: Sent,
        answer: Result<RegisterSeen, Status>,
        now_ns: u64,
    ) {
        let Some(epoch) = self.epochs.get_mut(&sent.epoch) else { return };
        epoch.pending -= 1;
        match answer {
            Ok(seen) => {
                epoch.history.respond(sent.id, seen, now_ns);
                if sent.changes {
                    self.acknowledged(sent.invoked_ns);
                } else {
                    self.reads += 1;
                }
            }
            Err(status) => {
                if classify(&status) == ErrorClass::Refused {
                    epoch.history.refuse(sent.id);
                }
                self.failed(&status);
            }
        }
    }

    /// Records the put of a ledger key that is being sent.
    pub(crate) fn ledger_put(&mut self, client: u32, number: u32) {
        let before = self.ledger.insert((client, number), LedgerOutcome::Unknown);
        assert!(before.is_none(), "a key of the ledger is put once");
    }

    /// Records its result.
    pub(crate) fn ledger_returned(
        &mut self,
        client: u32,
        number: u32,
        invoked_ns: u64,
        answer: Result<i64, Status>,
    ) {
        match answer {
            Ok(revision) => {
                self.ledger.insert((client, number), LedgerOutcome::Acknowledged(revision));
                self.acknowledged(invoked_ns);
            }
            Err(status) => {
                if classify(&status) == ErrorClass::Refused {
                    self.ledger.remove(&(client, number));
                }
                self.failed(&status);
            }
        }
    }

    fn acknowledged(&mut self, invoked_ns: u64) {
        self.changes += 1;
        self.latest_acknowledged_invocation_ns =
            self.latest_acknowledged_invocation_ns.max(invoked_ns);
    }

    fn failed(&mut self, status: &Status) {
        match classify(status) {
            ErrorClass::Refused => self.refused += 1,
            ErrorClass::Unknown => self.unknown += 1,
            ErrorClass::Unexpected => {
                self.unexpected.get_or_insert(format!(
                    "a client received an unexpected {:?}: {}",
                    status.code(),
                    status.message()
                ));
            }
        }
    }

    /// When the newest of all acknowledged changes was sent.
    pub(crate) fn latest_acknowledged_invocation_ns(&self) -> u64 {
        self.latest_acknowledged_invocation_ns
    }

    /// Removes and returns the histories of epochs before `current` without pending
    /// operations.
    pub(crate) fn take_past(&mut self, current: u32) -> Vec<RegisterHistory> {
        let is_past = |number: u32, epoch: &Epoch| number < current && epoch.pending == 0;
        let past: Vec<u32> = self
            .epochs
            .iter()
            .filter(|(number, epoch)| is_past(**number, epoch))
            .map(|(number, _)| *number)
            .collect();
        let taken = past.iter().filter_map(|number| self.epochs.remove(number));
        taken.map(|epoch| epoch.history).collect()
    }

    /// Ends all pending operations, whose clients have stopped.
    pub(crate) fn abandon(&mut self) {
        for epoch in self.epochs.values_mut() {
            epoch.pending = 0;
        }
    }

    /// The puts of ledger keys, and their results.
    pub(crate) fn ledger(&self) -> &BTreeMap<(u32, u32), LedgerOutcome> {
        &self.ledger
    }

    /// The number of acknowledged puts.
    pub(crate) fn ledger_acknowledged(&self) -> usize {
        let acknowledged = |outcome: &&LedgerOutcome| **outcome != LedgerOutcome::Unknown;
        self.ledger.values().filter(acknowledged).count()
    }

    /// Fails if a client has received an unexpected status.
    pub(crate) fn check_unexpected(&self) -> Result<(), Error> {
        self.unexpected.clone().map_or(Ok(()), |unexpected| Err(Error::check(unexpected)))
    }

    /// Fails if too few operations were executed.
    pub(crate) fn check_coverage(&self) -> Result<(), Error> {
        for (what, count) in [("reads", self.reads), ("writes", self.changes)] {
            if count < 100 {
                return Err(Error::check(format!(
                    "only {count} {what}, which is too few for a result"
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn summary(&self) -> String {
        let Self { reads, changes, refused, unknown, .. } = self;
        format!(
            "{changes} changes and {reads} reads answered, {refused} refused, {unknown} with \
             unknown result"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{ErrorClass, classify};
    use std::io;
    use std::sync::Arc;
    use tonic::Status;

    #[test]
    fn a_write_whose_stream_was_reset_may_have_been_executed() {
        let mut status = Status::resource_exhausted("");
        assert_eq!(classify(&status), ErrorClass::Refused);
        status.set_source(Arc::new(io::Error::other("ENHANCE_YOUR_CALM")));
        assert_eq!(classify(&status), ErrorClass::Unknown);
    }
}
