//! A version of a key, and its encoding.
//!
//! The *head* of a record consists of a byte of flags, the revision and optional fields as LEB128,
//! the lengths of key and value, and the key. Usually it is seven bytes longer than the key. In a
//! snapshot, the value follows the head. The [arena](super::arena) stores values separately.

use super::value::{Value, ValueBuffer};
use crate::encoding::{get_varint, put_varint, unzigzag, zigzag};

/// A version of a key, or its deletion.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    /// The revision that wrote it.
    pub(crate) main: i64,
    /// Its position within the writes of that revision, from 0.
    pub(crate) sub: i64,
    pub(crate) create_revision: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) key: &'a [u8],
    /// `None` for a deletion.
    pub(crate) value: Option<Value<'a>>,
}

/// No store can reach this revision, so higher numbers mean damage.
pub(crate) const REVISION_MAX: i64 = i64::MAX / 2;

const DELETED: u8 = 1;
const HAS_SUB: u8 = 1 << 1;
/// It is not the key's first version: create revision and version follow.
const NOT_FIRST: u8 = 1 << 2;
const HAS_LEASE: u8 = 1 << 3;
const KNOWN_FLAGS: u8 = DELETED | HAS_SUB | NOT_FIRST | HAS_LEASE;

impl<'a> Record<'a> {
    /// A deletion.
    pub(crate) fn tombstone(main: i64, sub: i64, key: &'a [u8]) -> Self {
        Self { main, sub, create_revision: 0, version: 0, lease: 0, key, value: None }
    }

    /// Whether a store at this revision can contain the record.
    pub(crate) fn is_possible_at(&self, revision: i64) -> bool {
        // The first write has revision 2.
        (2..=revision).contains(&self.main)
            && (0..=REVISION_MAX).contains(&self.sub)
            && (self.value.is_none()
                || (1..=self.main).contains(&self.create_revision)
                    && (1..=REVISION_MAX).contains(&self.version))
    }

    /// The lease that the key is attached to after this version; 0: none.
    pub(crate) fn attached_lease(&self) -> i64 {
        if self.value.is_some() { self.lease } else { 0 }
    }

    /// The length of key and value.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.key.len() + self.value.map_or(0, Value::len)
    }

    /// Appends the head to `out`.
    pub(crate) fn encode_head(&self, out: &mut Vec<u8>) {
        let first = self.version == 1 && self.create_revision == self.main;
        let mut flags = 0;
        if self.value.is_none() {
            flags |= DELETED;
        } else if !first {
            flags |= NOT_FIRST;
        }
        if self.sub != 0 {
            flags |= HAS_SUB;
        }
        if self.lease != 0 {
            flags |= HAS_LEASE;
        }
        out.push(flags);
        put_varint(out, self.main as u64);
        if flags & HAS_SUB != 0 {
            put_varint(out, self.sub as u64);
        }
        if flags & NOT_FIRST != 0 {
            put_varint(out, self.create_revision as u64);
            put_varint(out, self.version as u64);
        }
        if flags & HAS_LEASE != 0 {
            put_varint(out, zigzag(self.lease));
        }
        put_varint(out, self.key.len() as u64);
        if let Some(value) = self.value {
            put_varint(out, value.len() as u64);
        }
        out.extend_from_slice(self.key);
    }

    /// Appends the record to `out`.
    pub(crate) fn encode(&self, out: &mut ValueBuffer) {
        self.encode_head(out.bytes_mut());
        out.push(self.value.unwrap_or_default());
    }

    /// The records that [`Self::encode`] has appended to a buffer.
    pub(crate) fn all_in(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            if bytes.is_empty() {
                return None;
            }
            let (record, size) = Self::decode(bytes).expect("all records in memory are valid");
            bytes = &bytes[size..];
            Some(record)
        })
    }

    /// Decodes the record at the start of `bytes`, and returns its length. `None` if it is
    /// invalid, which is possible in snapshots.
    #[inline]
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let (record, head_bytes) =
            Self::decode_head(bytes, |rest, length| rest.get(..length).map(Value::Resident))?;
        Some((record, head_bytes + record.value.map_or(0, Value::len)))
    }

    /// Decodes the head at the start of `bytes`, and returns its length. `find_value` gets the bytes
    /// after the head, and the length of the value.
    #[inline]
    pub(super) fn decode_head(
        bytes: &'a [u8],
        find_value: impl FnOnce(&'a [u8], usize) -> Option<Value<'a>>,
    ) -> Option<(Self, usize)> {
        let flags = *bytes.first()?;
        if flags & !KNOWN_FLAGS != 0 {
            return None;
        }
        let mut at = 1;
        let main = get_varint(bytes, &mut at)? as i64;
        let sub = if flags & HAS_SUB == 0 { 0 } else { get_varint(bytes, &mut at)? as i64 };
        let (create_revision, version) = if flags & NOT_FIRST != 0 {
            (get_varint(bytes, &mut at)? as i64, get_varint(bytes, &mut at)? as i64)
        } else if flags & DELETED != 0 {
            (0, 0)
        } else {
            (main, 1)
        };
        let lease = if flags & HAS_LEASE == 0 { 0 } else { unzigzag(get_varint(bytes, &mut at)?) };
        let key_bytes = usize::try_from(get_varint(bytes, &mut at)?).ok()?;
        let value_bytes = if flags & DELETED == 0 {
            usize::try_from(get_varint(bytes, &mut at)?).ok()?
        } else {
            0
        };
        let until = at.checked_add(key_bytes)?;
        let key = bytes.get(at..until)?;
        let value = if flags & DELETED == 0 {
            Some(find_value(&bytes[until..], value_bytes)?)
        } else {
            None
        };
        Some((Self { main, sub, create_revision, version, lease, key, value }, until))
    }
}
