//! The interface between the library and an application, whose state is a struct or a database.
//!
//! Sessions, timers, events and clients are written for a [`Backend`]. Its [`Store`] does what differs between a struct
//! (`in_memory.rs`) and a database (`in_database/`).

use crate::backend_types::BackendTypes;
use crate::failures::MemberError;
use crate::replica::{Execute, Output, Replica};
use crate::state::State;
use driftless_machine::internal::{ExportedState, Migrations, Trial};
use driftless_machine::{Batch, Durable, Failure, Snapshot, SyncJob};
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

/// The state of a typed service: any [`App`](crate::App), or `Sqlite` of the crate `driftless-sqlite`. Applications do
/// not implement this trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not the state of a typed service",
    note = "implement `App` for it, or write `Sqlite<{Self}>` if it implements `SqlApp`"
)]
pub trait Backend: BackendTypes {
    #[doc(hidden)]
    type Store: Store<Self>;
}

/// Why a state is frozen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Snapshot,
    Comparison,
}

/// Keeps the state `A`.
pub trait Store<A: BackendTypes>: Execute<A> + Default + Send + 'static {
    /// The disk of a member in a simulation.
    type TestDisk: TestDisk<A>;

    /// Whether the state is in files.
    const HAS_FILES: bool = false;

    /// The state before [`Store::open`].
    fn empty() -> A;

    /// The content of the entry with which a cluster begins; `None` if `app` cannot be encoded.
    fn initial_state(app: &A) -> Option<Vec<u8>>;

    /// The current state for a read that commands need not wait for, if there is such a thing.
    fn view(_: &A) -> Option<A> {
        None
    }

    /// Fails if the read that has just ended has met a failure of this machine.
    fn check_read(_: &A) -> Result<(), MemberError> {
        Ok(())
    }

    /// See [`Abilities::check_database`](driftless_machine::internal::Abilities::check_database).
    fn check_database(_: &Path) -> Result<(), MemberError> {
        Err("this application keeps its state in a struct".into())
    }

    /// See [`Abilities::export`](driftless_machine::internal::Abilities::export).
    fn export(_: &State<A>) -> Result<Option<ExportedState>, MemberError> {
        Ok(None)
    }

    /// A hash of the migrations up to the version `newest`; `None` if the state has no migrations.
    fn digest_of_migrations(_newest: u32) -> Option<u64> {
        None
    }

    /// Replaces `known` if the migrations of the state have changed.
    fn update_migrations(_: &Replica<A>, _newest: u32, _known: &mut Option<Arc<Migrations>>) {}

    /// See [`Abilities::try_migrations`](driftless_machine::internal::Abilities::try_migrations).
    fn try_migrations(_: &State<A>) -> Result<Trial, MemberError> {
        Ok(Trial::default())
    }

    /// Loads what is on the disk into `state`.
    fn open(
        &mut self,
        _state: &Arc<State<A>>,
        _directory: Option<&Path>,
    ) -> Result<Durable, MemberError> {
        Ok(Durable::default())
    }

    /// See [`StateMachine::sync_job`](driftless_machine::StateMachine::sync_job).
    fn sync_job(&self) -> Option<SyncJob> {
        None
    }

    /// The member runs in a test, so `apply` may make slow checks.
    fn enable_checks(&mut self) {}

    /// Returns once no snapshot or comparison needs the state to stay as it is.
    fn release_state(&mut self) {}

    /// Applies a batch, or its first commands.
    fn apply(
        &mut self,
        replica: &mut Replica<A>,
        batch: &Batch<'_>,
        output: &mut Output<'_, A>,
    ) -> Result<(), Failure>;

    /// Freezes the state.
    fn freeze(&mut self, state: &Arc<State<A>>, purpose: Purpose) -> Box<dyn Snapshot>;

    /// Replaces the state. If a read of `snapshot` fails, nothing is changed.
    fn restore(&mut self, state: &State<A>, snapshot: &mut dyn Read) -> Result<(), MemberError>;
}

/// The storage in which a simulated member keeps its state `A` across restarts.
pub trait TestDisk<A>: Default + 'static {
    /// Whether the agreement on a version changes the stored state, so that simulations must include upgrades.
    const HAS_MIGRATIONS: bool;

    /// Lets `app`, which is not open yet, use this disk.
    fn attach(&mut self, app: &mut A);

    /// The next process finds only a part of the writes that were not synced. `pick` is a random number.
    fn cut_power(&mut self, pick: u64);
}

/// The [`TestDisk`] of a backend.
pub type TestDiskOf<A> = <<A as Backend>::Store as Store<A>>::TestDisk;
