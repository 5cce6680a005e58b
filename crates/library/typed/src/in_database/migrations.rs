//! Attempts at a migration, whose texts come from the log (ADR 21). A failed attempt changes only its own record.

use super::database::Database;
use super::migration_conditions;
use crate::encoding::{decode_strictly, encode};
use crate::failures::{CommandError, MemberError};
use crate::replica::{FailedMigration, Output, Replica};
use crate::stored::foreign;
use driftless_machine::internal::Migrations;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// All migrations from the version of the schema to that of a program. They succeed or fail together, so that the previous
/// program can return.
#[derive(Serialize, Deserialize)]
struct Attempt {
    /// The attempt has an effect only on a state with this version, and with so many failed attempts.
    from: u32,
    failed_attempts: u64,
    texts: Vec<String>,
}

/// Runs the attempt with which a batch begins.
pub(super) fn attempt<A: Database>(
    replica: &mut Replica<A>,
    encoded: &[u8],
    output: &mut Output<'_, A>,
) -> Result<(), MemberError> {
    let Attempt { from, failed_attempts, texts } =
        decode_strictly(encoded).map_err(|_| foreign("migration"))?;
    if progress(replica) != Some((from, failed_attempts)) {
        return Ok(());
    }

    let texts = Vec::from_iter(texts.iter().map(String::as_str));
    let result = replica.app.attempt_migrations(&texts, migration_conditions(replica))?;
    output.add_migration(result.is_ok());
    replica.version = replica.version.max(replica.app.schema_version().unwrap_or(0));
    replica.failed_migration = result.err().map(|CommandError(why)| FailedMigration {
        attempts: failed_attempts + 1,
        digest: A::digest_of(&texts),
        why,
    });
    Ok(())
}

/// Lets `known` describe `replica`, for a program of the version `newest`.
pub(super) fn update<A: Database>(
    replica: &Replica<A>,
    newest: u32,
    known: &mut Option<Arc<Migrations>>,
) {
    if progress(replica) == known.as_ref().map(|it| (it.version, it.failed_attempts)) {
        return;
    }
    *known = progress(replica).map(|(version, failed_attempts)| {
        let pending = A::MIGRATIONS.get(version as usize + 1..=newest as usize).unwrap_or_default();
        let failed = replica.failed_migration.as_ref();
        let failure =
            failed.filter(|it| it.digest == A::digest_of(pending)).map(|it| it.why.clone());

        let texts = Vec::from_iter(pending.iter().copied().map(String::from));
        let mut next = Vec::new();
        encode(&Attempt { from: version, failed_attempts, texts }, &mut next)
            .expect("numbers and texts can be encoded");
        let next = (!pending.is_empty()).then(|| next.into());
        Arc::new(Migrations { version, failed_attempts, failure, next })
    });
}

/// The version of the schema, and the number of failed attempts to leave it.
fn progress<A: Database>(replica: &Replica<A>) -> Option<(u32, u64)> {
    let failed_attempts = replica.failed_migration.as_ref().map_or(0, |it| it.attempts);
    Some((replica.app.schema_version()?, failed_attempts))
}
