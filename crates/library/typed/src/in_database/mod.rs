//! The store of an application in a database (ADR 18).
//!
//! Sessions and timers stay in memory, and note their changes. One transaction for each batch writes the effects of the
//! commands, these changes and the position.

pub(crate) mod database;
mod migrations;
mod stored_rows;

use crate::agenda::Agenda;
use crate::backend::{Purpose, Store};
use crate::backend_types::Outcome;
use crate::context::Context;
use crate::encoding::fingerprint;
use crate::failures::MemberError;
use crate::replica::{Execute, Output, Replica};
use crate::rows::Key;
use crate::state::State;
use crate::stored::needs_newer_program;
use database::{Behaviour, Conditions, Database, Syncer};
use driftless_machine::Batch;
use driftless_machine::internal::{ExportedState, Migrations, Trial};
use driftless_machine::{Durable, Failure, Snapshot, SyncJob};
use driftless_node::codec::Version;
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stored_rows::{Progress, load, save, take_position};

/// The [`Backend::Store`](crate::Backend) of a [`Database`].
pub struct InDatabase<A: Database> {
    /// Set while the database is open.
    state: Option<Arc<State<A>>>,
    syncer: Option<Syncer>,
}

impl<A: Database> Default for InDatabase<A> {
    fn default() -> Self {
        Self { state: None, syncer: None }
    }
}

/// Readers outlive their member, but its files must be free for the next one.
impl<A: Database> Drop for InDatabase<A> {
    fn drop(&mut self) {
        if let Some(state) = &self.state
            && let mut replica = state.write()
            && replica.is_ok()
        {
            *replica = Err("the member has stopped".into());
        }
    }
}

impl<A: Database> Execute<A> for InDatabase<A> {
    fn begin(replica: &mut Replica<A>, writer: u32, state: &[u8]) -> Result<(), MemberError> {
        if !state.is_empty() {
            return Err(
                "the cluster keeps its state in a struct: run the program that has begun it".into(),
            );
        }
        if writer > A::RULES.version {
            return Err(needs_newer_program("first schema", writer, A::RULES.version));
        }
        replica.version = replica.version.max(writer);
        migrate(replica)
    }

    fn execute(
        app: &mut A,
        command: A::Command,
        context: &mut Context<'_, A>,
    ) -> Result<Outcome<A>, MemberError> {
        let savepoint = context.agenda.savepoint();
        let earlier_events = context.held.as_ref().map_or(0, |events| events.len());
        let conditions = conditions(context.agenda, context.step);
        let outcome = app.execute(command, context, conditions)?;
        context.effects.changes = app.hash_of_changes();
        if outcome.as_ref().map_or(true, A::is_failure) {
            context.effects.has_failed = true;
            context.agenda.roll_back(savepoint);
            context.held.iter_mut().for_each(|events| events.truncate(earlier_events));
            context.inspected.iter_mut().for_each(Vec::clear);
        }
        Ok(outcome)
    }

    fn fingerprint(app: &A) -> Result<u64, MemberError> {
        app.fingerprint()
    }

    /// Each commit checks the timers that it stores.
    fn check_stored(_: &Replica<A>) -> Result<(), MemberError> {
        Ok(())
    }
}

impl<A: Database> Store<A> for InDatabase<A> {
    type TestDisk = A::TestDisk;

    const HAS_FILES: bool = true;

    fn empty() -> A {
        A::closed()
    }

    /// The version of its writer is all that the first entry needs.
    fn initial_state(_: &A) -> Option<Vec<u8>> {
        Some(Vec::new())
    }

    fn view(app: &A) -> Option<A> {
        app.view()
    }

    fn check_read(app: &A) -> Result<(), MemberError> {
        app.check_read()
    }

    fn check_database(file: &Path) -> Result<(), MemberError> {
        A::check_file(file)
    }

    fn export(state: &State<A>) -> Result<Option<ExportedState>, MemberError> {
        let job =
            state.read(|replica| replica.app.export()).map_err(|error| error.to_string())??;
        Ok(job(&Key::Position.encode())?.map(|(content, row)| ExportedState {
            position: take_position(&mut &row[..]).unwrap_or_default(),
            content,
        }))
    }

    fn digest_of_migrations(newest: u32) -> Option<u64> {
        Some(A::digest_of(&A::MIGRATIONS[..=newest as usize]))
    }

    fn update_migrations(replica: &Replica<A>, newest: u32, known: &mut Option<Arc<Migrations>>) {
        migrations::update(replica, newest, known);
    }

    fn try_migrations(state: &State<A>) -> Result<Trial, MemberError> {
        let job = state.read(|replica| replica.app.try_migrations(migration_conditions(replica)));
        job.map_err(|error| error.to_string())??()
    }

    fn open(
        &mut self,
        state: &Arc<State<A>>,
        directory: Option<&Path>,
    ) -> Result<Durable, MemberError> {
        self.state = Some(state.clone());
        change(state, |replica| {
            self.syncer = replica.app.open(directory)?;
            note_bytes(state, &replica.app);
            match load(replica)? {
                Progress::At(durable) => return Ok(durable),
                // The member still has the snapshot, and restores it again, unless a tool has emptied the position.
                Progress::Restored => replica.app.clear()?,
                // This may be the only copy of the data, so it is set aside.
                Progress::Unknown => {
                    replica.app.mark_as_damaged();
                    self.syncer = replica.app.open(directory)?;
                }
            }
            match load(replica)? {
                Progress::At(empty) => Ok(empty),
                _ => Err("the database is damaged, and cannot be set aside: check the disk".into()),
            }
        })
    }

    fn sync_job(&self) -> Option<SyncJob> {
        let sync = self.syncer.clone()?;
        if let Some(state) = &self.state {
            let _ = state.read(|replica| note_bytes(state, &replica.app));
        }
        Some(Box::new(move || sync()))
    }

    fn apply(
        &mut self,
        replica: &mut Replica<A>,
        batch: &Batch<'_>,
        output: &mut Output<'_, A>,
    ) -> Result<(), Failure> {
        while let Err(Failure { command, why }) = apply_once(replica, batch, output) {
            replica
                .app
                .abort(MemberError(why))
                .map_err(|MemberError(why)| Failure { command, why })?;
            load(replica).map_err(of_batch)?;
        }
        Ok(())
    }

    fn freeze(&mut self, state: &Arc<State<A>>, purpose: Purpose) -> Box<dyn Snapshot> {
        let frozen = state.read(|Replica { app, steps, agenda, .. }| {
            note_bytes(state, app);
            Ok(match purpose {
                Purpose::Snapshot => (Vec::new(), app.snapshot()?),
                Purpose::Comparison => {
                    (fingerprint(&(steps, agenda))?.to_le_bytes().to_vec(), app.data_to_compare()?)
                }
            })
        });
        Box::new(Frozen {
            parts: frozen.unwrap_or_else(|error| Err(error.to_string().into())),
            compared: (purpose == Purpose::Comparison).then(|| Arc::downgrade(state)),
        })
    }

    fn restore(&mut self, state: &State<A>, snapshot: &mut dyn Read) -> Result<(), MemberError> {
        // The position belongs to the sender's log, and only the next batch brings one for this member.
        let received = state.read(|replica| replica.app.receive(snapshot, &Key::Position.encode()));
        received.map_err(|error| error.to_string())??;
        change(state, |replica| {
            replica.app.install()?;
            note_bytes(state, &replica.app);
            load(replica).map(drop)
        })
    }
}

fn apply_once<A: Database>(
    replica: &mut Replica<A>,
    batch: &Batch<'_>,
    output: &mut Output<'_, A>,
) -> Result<(), Failure> {
    output.begin_transaction();
    let behaviour = if Version(batch.context.protocol) >= Version::RELEASE_0_3 {
        Behaviour::Release03
    } else {
        Behaviour::Release02
    };
    replica.app.begin(behaviour).map_err(of_batch)?;

    if let Some(attempt) = &batch.context.migration {
        migrations::attempt(replica, attempt, output).map_err(of_batch)?;
    }
    // Before protocol 5, the members migrate at their agreement, which begins a batch.
    replica.version = replica.version.max(batch.context.version);
    if replica.has_begun {
        migrate(replica).map_err(of_batch)?;
    }
    replica.apply::<InDatabase<A>>(batch, output)?;

    let sidecar = (batch.sidecar_with_outcomes)(&output.replies, &output.digests);
    let durable = Durable { position: batch.through, sidecar };
    save(replica, &durable).map_err(of_batch)?;
    replica.app.commit().map_err(of_batch)
}

fn migrate<A: Database>(replica: &mut Replica<A>) -> Result<(), MemberError> {
    replica.app.migrate(replica.version, migration_conditions(replica))
}

/// No command has this number, so none gets the same random numbers.
fn migration_conditions<A: Database>(replica: &Replica<A>) -> Conditions {
    conditions(&replica.agenda, !replica.steps)
}

fn conditions<C>(agenda: &Agenda<C>, step: u64) -> Conditions {
    Conditions {
        step,
        seed: agenda.seed_of(step),
        since_epoch: Duration::from_micros(agenda.stamp()),
    }
}

fn note_bytes<A: Database>(state: &State<A>, app: &A) {
    if let Ok(bytes) = app.bytes() {
        state.facts.lock().bytes = bytes as usize;
    }
}

fn of_batch(MemberError(why): MemberError) -> Failure {
    Failure { command: None, why }
}

/// Replaces the content of the replica. After an error, all reads of the replica fail.
fn change<A: Database, T>(
    state: &State<A>,
    change: impl FnOnce(&mut Replica<A>) -> Result<T, MemberError>,
) -> Result<T, MemberError> {
    let mut locked = state.replace();
    let changed = change(locked.as_mut().map_err(|why| why.clone())?);
    changed.inspect_err(|why| *locked = Err(why.clone()))
}

struct Frozen<A: Database> {
    /// The bytes of the library, and then those of the database.
    parts: Result<(Vec<u8>, Box<dyn Snapshot>), MemberError>,
    /// In a comparison: the state whose verdict shows a failure.
    compared: Option<Weak<State<A>>>,
}

impl<A: Database> Snapshot for Frozen<A> {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        let start = out.len();
        let result = match &mut self.parts {
            Ok((first, rest)) => {
                out.append(first);
                rest.read_chunk(bytes_max, out)
            }
            Err(why) => Err(io::Error::other(why.clone())),
        };

        let has_ended = result.is_err() || out.len() == start;
        if has_ended && let Some(state) = self.compared.as_ref().and_then(Weak::upgrade) {
            state.facts.lock().comparison_error = result.as_ref().err().map(ToString::to_string);
        }
        result
    }
}
