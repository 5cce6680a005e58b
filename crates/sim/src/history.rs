//! A record of client operations and their times: the input of the
//! [`linearizable`](crate::linearizable) checker.
//!
//! Times are nanoseconds on one clock that all clients share: the virtual clock of a
//! simulation, or the monotonic clock of one process in a test of real servers.

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<I, O> {
    /// The client; shown in reports only.
    pub client: u64,
    /// When it was sent.
    pub invoked_ns: u64,
    /// The request.
    pub input: I,
    /// The outcome that the client has observed.
    pub outcome: Outcome<O>,
}

/// The outcome of an operation that its client has observed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<O> {
    /// It was answered.
    Returned {
        /// When the answer arrived.
        at_ns: u64,
        /// The answer.
        output: O,
    },
    /// No answer: the operation may have taken effect, may take effect later, or may never take
    /// effect.
    Unknown,
    /// The operation certainly had no effect.
    Refused,
}

/// Identifies an operation of a [`History`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(usize);

/// A record of client operations.
///
/// The history of any system can be checked. In this history, a read misses a completed write:
///
/// ```
/// use driftless_sim::history::History;
/// use driftless_sim::linearizable::{Verdict, check};
/// use driftless_sim::register::{Access, Registers, Seen, Verb};
///
/// let mut history = History::new();
/// let write = history.invoke(1, Access { key: "x", verb: Verb::Write(5) }, 10);
/// history.respond(write, Seen::Written, 20);
/// let read = history.invoke(2, Access { key: "x", verb: Verb::Read }, 30);
/// history.respond(read, Seen::Value(0), 40);
///
/// assert!(matches!(check(&Registers::new(0), &history), Verdict::Violation(_)));
/// ```
#[derive(Clone, Debug)]
pub struct History<I, O> {
    operations: Vec<Operation<I, O>>,
}

impl<I, O> Default for History<I, O> {
    fn default() -> Self {
        Self { operations: Vec::new() }
    }
}

impl<I, O> History<I, O> {
    /// An empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a request. Its outcome is unknown until [`respond`](Self::respond) or
    /// [`refuse`](Self::refuse) is called.
    pub fn invoke(&mut self, client: u64, input: I, at_ns: u64) -> OperationId {
        let id = OperationId(self.operations.len());
        let outcome = Outcome::Unknown;
        self.operations.push(Operation { client, invoked_ns: at_ns, input, outcome });
        id
    }

    /// Records the answer.
    pub fn respond(&mut self, id: OperationId, output: O, at_ns: u64) {
        let operation = &mut self.operations[id.0];
        assert!(at_ns >= operation.invoked_ns, "the answer is older than the request");
        operation.outcome = Outcome::Returned { at_ns, output };
    }

    /// Records that the request certainly had no effect.
    pub fn refuse(&mut self, id: OperationId) {
        self.operations[id.0].outcome = Outcome::Refused;
    }

    /// The operations, in the order of the calls of [`invoke`](Self::invoke).
    pub fn operations(&self) -> &[Operation<I, O>] {
        &self.operations
    }

    /// Appends the history of another client that used the same clock.
    pub fn merge(&mut self, other: Self) {
        self.operations.extend(other.operations);
    }
}
