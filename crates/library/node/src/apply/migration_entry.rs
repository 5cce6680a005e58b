//! The entry with an attempt at a migration (ADR 21). Its kind is `Noop`, only a leader appends it, and it begins a batch.

use bytes::Bytes;
use driftless_codec::{Entry, EntryKind};

/// The first byte of the payload. The state machine defines the rest.
const MIGRATION: u8 = 7;

pub(crate) fn migration_payload(attempt: &[u8]) -> Bytes {
    [&[MIGRATION], attempt].concat().into()
}

/// `None` for any other entry.
pub(crate) fn migration_in(entry: &Entry) -> Option<Bytes> {
    let is_migration = entry.kind == EntryKind::Noop && entry.payload.first() == Some(&MIGRATION);
    is_migration.then(|| entry.payload.slice(1..))
}
