//! Writes the library's part of a replica to the rows of a database, and reads it back.

use super::database::Database;
use crate::agenda::{Agenda, Clock};
use crate::encoding::{decode_strictly, encode, encode_checked};
use crate::entry::{ClientAddress, FORMAT};
use crate::failures::MemberError;
use crate::replica::{FailedMigration, Replica};
use crate::rows::Key;
use crate::sessions::{Counters, Sessions};
use crate::stored::{Stored, decode, foreign};
use bytes::{Buf, BufMut, Bytes};
use driftless_machine::{AppliedPosition, Durable};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Default, Serialize, Deserialize)]
struct Head {
    version: u32,
    steps: u64,
    clock: Clock,
    sessions: Counters,
    addresses: BTreeMap<u64, ClientAddress>,
    /// Since protocol 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failed_migration: Option<FailedMigration>,
}

/// How far a database has applied the log.
pub(super) enum Progress {
    At(Durable),
    /// It has the content of a snapshot, and no batch has followed.
    Restored,
    /// It has data, but lacks a row that each batch writes.
    Unknown,
}

/// Writes what a batch has changed, and its position.
pub(super) fn save<A: Database>(
    replica: &mut Replica<A>,
    durable: &Durable,
) -> Result<(), MemberError> {
    let Replica { version, steps, agenda, sessions, addresses, failed_migration, app, .. } =
        replica;
    let put = &mut |key: Key, value: Option<&[u8]>| app.put(&key.encode(), value);
    sessions.put_changes(put)?;
    agenda.put_changes(encode_timer::<A>, put)?;

    let head = Head {
        version: *version,
        steps: *steps,
        clock: agenda.clock(),
        sessions: sessions.counters(),
        addresses: addresses.clone(),
        failed_migration: failed_migration.clone(),
    };
    let mut value = vec![FORMAT];
    encode(&head, &mut value)?;
    put(Key::Head, Some(&value))?;

    value.clear();
    value.put_u64_le(durable.position.term);
    value.put_u64_le(durable.position.index);
    value.put_slice(&durable.sidecar);
    put(Key::Position, Some(&value))
}

fn encode_timer<A: Database>(command: &A::Command) -> Result<Vec<u8>, MemberError> {
    let mut value = A::RULES.version.to_le_bytes().to_vec();
    encode_checked(command, &mut value).map_err(|why| {
        format!(
            "the command of a timer cannot be stored: {why}; fix its type or its serde attributes"
        )
    })?;
    Ok(value)
}

/// Takes the position from the start of its row.
pub(super) fn take_position(row: &mut &[u8]) -> Option<AppliedPosition> {
    Some(AppliedPosition { term: row.try_get_u64_le().ok()?, index: row.try_get_u64_le().ok()? })
}

/// Replaces the library's part of `replica` with the stored one.
pub(super) fn load<A: Database>(replica: &mut Replica<A>) -> Result<Progress, MemberError> {
    let mut head = Head::default();
    let (mut agenda, mut sessions) =
        (Agenda::in_rows(head.clock), Sessions::in_rows(&head.sessions));
    let mut has_head = false;
    let mut progress = if replica.app.schema_version().is_some() {
        Progress::Unknown
    } else {
        Progress::At(Durable::default())
    };
    let damaged = || {
        replica.app.mark_as_damaged();
        MemberError::from(
            "the sessions or timers in the database are damaged: restart this member, which then gets the \
         data from the others",
        )
    };
    replica.app.rows(&mut |key, mut value| {
        match Key::decode(key).ok_or_else(damaged)? {
            Key::Head => {
                let encoded = value.strip_prefix(&[FORMAT]).ok_or_else(|| foreign("database"))?;
                head = decode_strictly(encoded).map_err(|_| damaged())?;
                has_head = true;
                (agenda, sessions) =
                    (Agenda::in_rows(head.clock), Sessions::in_rows(&head.sessions));
            }
            Key::Position if value.is_empty() => progress = Progress::Restored,
            Key::Position if !has_head => progress = Progress::Unknown,
            Key::Position => {
                let position = take_position(&mut value).ok_or_else(damaged)?;
                progress =
                    Progress::At(Durable { position, sidecar: Bytes::copy_from_slice(value) });
            }
            Key::Timer(due_us, number) => {
                let writer = value.try_get_u32_le().map_err(|_| damaged())?;
                agenda.add_row(due_us, number, decode::<A, _>(Stored::Timer, value, writer)?);
            }
            key @ (Key::Session(_) | Key::Record(_) | Key::Fingerprint(_)) => {
                sessions.add_row(key, value).ok_or_else(damaged)?;
            }
        }
        Ok(())
    })?;

    (replica.version, replica.has_begun, replica.steps) =
        (head.version, replica.app.schema_version().is_some(), head.steps);
    (replica.agenda, replica.sessions, replica.addresses) = (agenda, sessions, head.addresses);
    replica.failed_migration = head.failed_migration;
    Ok(progress)
}
