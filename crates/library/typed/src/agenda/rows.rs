//! The timers as rows of a database, and the undoing of a command that has failed.

use super::{Agenda, TimerId};
use crate::failures::MemberError;
use crate::rows::{Key, Put};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const IN_DATABASE: &str = "the timers are in a database";

/// The agenda without its timers.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Clock {
    elapsed_us: u64,
    since_epoch_us: u64,
    random: u64,
    timers_set: u64,
}

/// The agenda before a command.
#[derive(Clone, Copy)]
pub(crate) struct Savepoint {
    clock: Clock,
    changes: usize,
}

impl<C> Agenda<C> {
    pub(crate) fn clock(&self) -> Clock {
        let Self { elapsed_us, since_epoch_us, random, timers_set, .. } = *self;
        Clock { elapsed_us, since_epoch_us, random, timers_set }
    }

    /// An agenda without timers that notes its changes. [`Agenda::add_row`] fills it.
    pub(crate) fn in_rows(Clock { elapsed_us, since_epoch_us, random, timers_set }: Clock) -> Self {
        let (timers, changes) = (BTreeMap::new(), Some(Vec::new()));
        Self { elapsed_us, since_epoch_us, random, timers_set, timers, changes }
    }

    pub(crate) fn add_row(&mut self, due_us: u64, number: u64, command: C) {
        self.timers.insert(TimerId(due_us, number), command);
    }

    /// Writes the rows that have changed since the last call.
    pub(crate) fn put_changes(
        &mut self,
        encode: impl Fn(&C) -> Result<Vec<u8>, MemberError>,
        put: &mut Put<'_>,
    ) -> Result<(), MemberError> {
        for (timer, _) in self.changes.as_mut().expect(IN_DATABASE).drain(..) {
            let value = self.timers.get(&timer).map(&encode).transpose()?;
            put(Key::Timer(timer.0, timer.1), value.as_deref())?;
        }
        Ok(())
    }

    pub(crate) fn savepoint(&self) -> Savepoint {
        Savepoint { clock: self.clock(), changes: self.changes.as_ref().expect(IN_DATABASE).len() }
    }

    /// Undoes what a command has done since `savepoint`. It can only have set and cancelled timers.
    pub(crate) fn roll_back(&mut self, Savepoint { clock, changes }: Savepoint) {
        (self.random, self.timers_set) = (clock.random, clock.timers_set);
        for (timer, cancelled) in self.changes.as_mut().expect(IN_DATABASE).drain(changes..).rev() {
            match cancelled {
                Some(command) => self.timers.insert(timer, command),
                None => self.timers.remove(&timer),
            };
        }
    }
}
