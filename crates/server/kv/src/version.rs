//! [`Version`]: a record with its value, as backups and hashes read it.

use crate::store::record::Record;
use crate::store::value::Value;

/// A version of a key, or its deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version<'a> {
    /// The revision that wrote it.
    pub revision: i64,
    /// Its position within the writes of that revision, from 0.
    pub sub_revision: i64,
    /// The key.
    pub key: &'a [u8],
    /// The value; `None` for a deletion.
    pub value: Option<&'a [u8]>,
    /// The revision that created the key; 0 for a deletion.
    pub create_revision: i64,
    /// The number of the version since then, from 1; 0 for a deletion.
    pub version: i64,
    /// The attached lease; 0: none.
    pub lease: i64,
}

pub(crate) fn visit_record(record: Record<'_>, visit: &mut dyn FnMut(Version<'_>)) {
    let Record { main, sub, create_revision, version, lease, key, value } = record;
    let value = value.map(Value::load);
    let (revision, sub_revision, value) = (main, sub, value.as_deref());
    visit(Version { revision, sub_revision, key, value, create_revision, version, lease });
}
