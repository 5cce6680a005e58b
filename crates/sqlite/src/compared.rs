//! The tables that members compare, and the encoding of their values.

use rusqlite::types::ValueRef;

/// The condition for the compared tables in `pragma_table_list`. Of a full-text index, only the texts and their lengths are
/// compared, because its segments may depend on the batches.
pub(crate) const COMPARED_TABLES: &str = "
    schema = 'main' AND name NOT GLOB '_driftless*' AND (name NOT GLOB 'sqlite_*' OR name = 'sqlite_sequence')
    AND (type = 'table' OR type = 'shadow' AND (name GLOB '*_content' OR name GLOB '*_docsize' OR name GLOB '*_node'))";

/// Passes the encoding of `value` to `write`.
pub(crate) fn put(value: ValueRef<'_>, mut write: impl FnMut(&[u8])) {
    let (kind, number, bytes): (u8, u64, &[u8]) = match value {
        ValueRef::Null => (0, 0, &[]),
        ValueRef::Integer(number) => (1, number as u64, &[]),
        ValueRef::Real(number) => (2, number.to_bits(), &[]),
        ValueRef::Text(bytes) => (3, bytes.len() as u64, bytes),
        ValueRef::Blob(bytes) => (4, bytes.len() as u64, bytes),
    };
    write(&[kind]);
    write(&number.to_le_bytes());
    write(bytes);
}
