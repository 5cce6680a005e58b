//! A member's state, as its machine shares it with its readers (ADR 10).

use crate::agenda::AgreedTime;
use crate::backend_types::BackendTypes;
use crate::confirmation::{AwaitedStep, Gate};
use crate::entry::ClientAddress;
use crate::error::{CallError, unavailable};
use crate::failures::MemberError;
use crate::feed::Feed;
use crate::interrupt::{Interrupt, Stopwatch};
use crate::replica::Replica;
use parking_lot::{Mutex, RecursiveRwLock, RecursiveRwLockWriteGuard};
use slab::Slab;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The parts of a machine that it shares with its readers.
pub struct State<A: BackendTypes> {
    /// After a failure has left the state half changed, this is the cause.
    replica: RecursiveRwLock<Result<Replica<A>, MemberError>>,
    /// A thread holds this while it waits for `replica`, whose readers could otherwise delay a command for ever.
    turn: Mutex<()>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) facts: Mutex<Facts>,
}

/// The facts about the state that the port and the metrics need. They never wait for a command or a
/// query.
#[derive(Default)]
pub(crate) struct Facts {
    pub(crate) addresses: BTreeMap<u64, ClientAddress>,
    pub(crate) sessions: u64,
    pub(crate) timers: u64,
    pub(crate) failed_timers: u64,
    /// The size of the state at its last snapshot, checkpoint, comparison or start.
    pub(crate) bytes: usize,
    pub(crate) apply_time: Duration,
    /// The time of the last tick, and since when this member has it.
    pub(crate) time: Option<(AgreedTime, Stopwatch)>,
    pub(crate) failure: Option<String>,
    /// The reads that have the state, and can be interrupted.
    pub(crate) reads: Slab<Interrupt>,
    /// Why the last comparison could not read the state.
    pub(crate) comparison_error: Option<String>,
}

thread_local!(static IS_READING: Cell<bool> = const { Cell::new(false) });

/// Restores `IS_READING`, also after a panic.
struct Reading(bool);

impl Drop for Reading {
    fn drop(&mut self) {
        IS_READING.set(self.0);
    }
}

impl<A: BackendTypes> State<A> {
    pub(crate) fn new(replica: Replica<A>) -> Self {
        let (turn, feed, gate, facts) = Default::default();
        Self { replica: RecursiveRwLock::new(Ok(replica)), turn, feed, gate, facts }
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Replica<A>) -> T) -> Result<T, CallError> {
        let outer = Reading(IS_READING.replace(true));
        // A read lets a waiting command go first, unless that command waits for an outer read.
        let turn = (!outer.0).then(|| self.turn.lock());
        let replica = self.replica.read();
        drop(turn);
        replica.as_ref().map(read).map_err(|why| failed(&why.0, false))
    }

    pub(crate) fn write(&self) -> RecursiveRwLockWriteGuard<'_, Result<Replica<A>, MemberError>> {
        let _turn = self.turn.lock();
        self.replica.write()
    }

    /// Like [`Self::write`], for a state from a snapshot or from the disk.
    pub(crate) fn replace(&self) -> RecursiveRwLockWriteGuard<'_, Result<Replica<A>, MemberError>> {
        let locked = self.write();
        self.gate.replace_state();
        locked
    }

    /// The confirmation that a read of `replica` still needs.
    pub(crate) fn awaited_by(&self, replica: &Replica<A>) -> Option<AwaitedStep> {
        if (A::RULES.confirms_outcomes)() { self.gate.awaited(replica.steps) } else { None }
    }
}

pub(crate) fn failed(why: &str, may_be_done: bool) -> CallError {
    unavailable(format!("the state machine of this member has failed: {why}"), may_be_done)
}
