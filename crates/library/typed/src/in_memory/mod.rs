//! The store of an [`App`]: its state is a struct, and each snapshot encodes all of it.

mod checks;
mod frozen;
mod snapshots;

use crate::app::App;
use crate::backend::{Backend, Purpose, Store, TestDisk};
use crate::backend_types::Outcome;
use crate::context::Context;
use crate::encoding::{encode_checked, encode_state, fingerprint, summarize};
use crate::failures::MemberError;
use crate::panics::catching;
use crate::replica::{Execute, Output, Replica};
use crate::state::State;
use crate::stored::{Stored, decode};
use checks::Checks;
use driftless_machine::Batch;
use driftless_machine::{Failure, Snapshot};
use frozen::{Freeze, MakeCopy};
use snapshots::unstorable;
use std::io::Read;
use std::sync::{Arc, Weak};

impl<A: App> Backend for A {
    type Store = InMemory<A>;
}

pub struct InMemory<A: App> {
    /// The requests for the current state.
    freezes: Vec<Weak<Freeze<A>>>,
    pub(crate) make_copy: Option<MakeCopy<A>>,
    checks: Option<Box<Checks<A>>>,
}

impl<A: App> Default for InMemory<A> {
    fn default() -> Self {
        Self { freezes: Vec::new(), make_copy: None, checks: None }
    }
}

impl<A: App> Execute<A> for InMemory<A> {
    fn begin(replica: &mut Replica<A>, writer: u32, state: &[u8]) -> Result<(), MemberError> {
        let app = decode::<A, A>(Stored::InitialState, state, writer)?;
        // `Default` may have set fields that are not serialized.
        if summarize(&app) != summarize(&replica.app) {
            replica.app = app;
            replica.app.after_restore();
        }
        Ok(())
    }

    #[inline]
    fn execute(
        app: &mut A,
        command: A::Command,
        context: &mut Context<'_, A>,
    ) -> Result<Outcome<A>, MemberError> {
        Ok(Ok(app.apply(command, context)))
    }

    fn fingerprint(app: &A) -> Result<u64, MemberError> {
        Ok(fingerprint(app)?)
    }

    fn check_stored(replica: &Replica<A>) -> Result<(), MemberError> {
        let encoded = replica.encode(0);
        let decoded = encoded.and_then(|(bytes, it)| Replica::<A>::decode_again(&bytes, it));
        decoded.map(drop).map_err(|why| unstorable::<A>(&why).into())
    }
}

impl<A: App> Store<A> for InMemory<A> {
    type TestDisk = NoDisk;

    fn empty() -> A {
        A::default()
    }

    /// A state that cannot be stored is reported with each attempt at a snapshot.
    fn initial_state(app: &A) -> Option<Vec<u8>> {
        let mut state = Vec::new();
        let encoded = catching(|| {
            encode_checked(app, &mut Vec::new())?;
            encode_state(app, A::DROPPED_FIELDS, &mut state)
        });
        matches!(encoded, Ok(Ok(_))).then_some(state)
    }

    fn release_state(&mut self) {
        self.freezes.drain(..).filter_map(|it| it.upgrade()).for_each(|it| it.capture());
    }

    fn apply(
        &mut self,
        replica: &mut Replica<A>,
        batch: &Batch<'_>,
        output: &mut Output<'_, A>,
    ) -> Result<(), Failure> {
        replica.apply::<Self>(batch, output)?;
        let Some(checks) = &mut self.checks else { return Ok(()) };

        // The batch may have ended early.
        let commands = &batch.commands[..output.replies.len()];
        let mut context = batch.context.clone();
        if commands.len() < batch.commands.len() {
            context.later_ticks.retain(|(commands_before, _)| *commands_before < commands.len());
        }
        checks.check::<Self>(replica, &Batch { commands, context: &context, ..*batch }, output.hash)
    }

    fn enable_checks(&mut self) {
        self.checks = Some(Box::new(Checks::new()));
    }

    fn freeze(&mut self, state: &Arc<State<A>>, purpose: Purpose) -> Box<dyn Snapshot> {
        let freeze = Freeze::new(state.clone(), purpose, self.make_copy);
        self.freezes.retain(|freeze| freeze.strong_count() > 0);
        self.freezes.push(Arc::downgrade(&freeze));
        freeze.into_snapshot()
    }

    fn restore(&mut self, state: &State<A>, snapshot: &mut dyn Read) -> Result<(), MemberError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        self.release_state();
        let replica = Replica::decode(&bytes)?;
        if self.checks.is_some() {
            self.enable_checks();
        }
        state.facts.lock().bytes = bytes.len();
        // The old state is freed without the lock.
        let _old = std::mem::replace(&mut *state.replace(), Ok(replica));
        Ok(())
    }
}

/// A struct has no files.
#[derive(Default)]
pub struct NoDisk;

impl<A> TestDisk<A> for NoDisk {
    const HAS_MIGRATIONS: bool = false;

    fn attach(&mut self, _: &mut A) {}

    fn cut_power(&mut self, _: u64) {}
}
