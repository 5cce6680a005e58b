//! The buckets in the database of etcd, and their entries.
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `key` | [`RevisionKey`] | [`KeyValue`]: a version of a key, or its deletion |
//! | `lease` | the lease ID, 8 bytes | [`Lease`] |
//! | `meta` | see [`Meta`] | |
//! | `members` | the member ID in hexadecimal | [`Member`] as JSON |
//! | `members_removed` | the member ID in hexadecimal | |
//! | `cluster` | `clusterVersion` and others | text |
//! | `auth`, `authUsers`, `authRoles` | see [`RawAuth`] | |
//! | `alarm` | an alarm | none |
//!
//! Numbers in keys are big-endian, so that their order is that of the bytes. Messages are encoded as
//! protocol buffers.

use crate::bbolt::{Database, DatabaseError, Entries, Entry, ReadAt};
use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint,
    encoded_len_varint, skip_field,
};
use serde::{Deserialize, Serialize};

/// The bucket with all versions of all keys.
pub const KEY: &str = "key";
/// The bucket of the leases.
pub const LEASE: &str = "lease";
/// The bucket with the position in the log and the compacted revision.
pub const META: &str = "meta";
/// The bucket of the members.
pub const MEMBERS: &str = "members";
/// The bucket of the removed members.
pub const MEMBERS_REMOVED: &str = "members_removed";
/// The bucket with data about the cluster.
pub const CLUSTER: &str = "cluster";
/// The bucket with the state of authentication.
pub const AUTH: &str = "auth";
/// The bucket of the users.
pub const AUTH_USERS: &str = "authUsers";
/// The bucket of the roles.
pub const AUTH_ROLES: &str = "authRoles";
/// The bucket of the alarms.
pub const ALARM: &str = "alarm";

/// An entry of Driftless in the bucket [`CLUSTER`], which etcd ignores: the cluster ID, and the IDs of
/// the members. etcd stores the cluster ID only in its write-ahead log, which snapshots lack.
const CLUSTER_ID: &str = "driftlessClusterID";

/// Why the content of a database is not that of etcd.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SchemaError {
    /// The database cannot be read.
    #[error("{0}")]
    Database(#[from] DatabaseError),
    /// A bucket is missing.
    #[error("this is not a database of etcd: it has no bucket `{0}`")]
    NoBucket(&'static str),
    /// An entry is invalid.
    #[error("the database is damaged: in the bucket `{bucket}`, {what} is invalid")]
    Invalid {
        /// Its bucket.
        bucket: &'static str,
        /// The item that is invalid.
        what: &'static str,
    },
}

/// The key of a version: its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RevisionKey {
    /// The revision of the store.
    pub main: i64,
    /// The position within the writes of that revision, from 0.
    pub sub: i64,
    /// Whether it deletes the key.
    pub is_deletion: bool,
}

const REVISION_BYTES: usize = 17;

impl RevisionKey {
    /// Calls `use_key` with the encoded key.
    pub fn encoded<T>(self, use_key: impl FnOnce(&[u8]) -> T) -> T {
        let mut bytes = [b'_'; REVISION_BYTES + 1];
        bytes[..8].copy_from_slice(&self.main.to_be_bytes());
        bytes[9..REVISION_BYTES].copy_from_slice(&self.sub.to_be_bytes());
        bytes[REVISION_BYTES] = b't';
        use_key(if self.is_deletion { &bytes } else { &bytes[..REVISION_BYTES] })
    }

    /// `None` if the key is invalid.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (revision, mark) = bytes.split_at_checked(REVISION_BYTES)?;
        let is_deletion = match mark {
            [] => false,
            [b't'] => true,
            _ => return None,
        };
        let number =
            |at: usize| i64::from_be_bytes(revision[at..at + 8].try_into().expect("8 bytes"));
        let (main, sub) = (number(0), number(9));
        (revision[8] == b'_' && main >= 0 && sub >= 0).then_some(Self { main, sub, is_deletion })
    }
}

/// A version of a key. A deletion has only the key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyValue<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The revision that created the key.
    pub create_revision: i64,
    /// The revision that wrote this version.
    pub mod_revision: i64,
    /// The number of the version since the key was created, from 1.
    pub version: i64,
    /// The value.
    pub value: &'a [u8],
    /// The attached lease; 0: none.
    pub lease: i64,
}

impl<'a> KeyValue<'a> {
    fn numbers(&self) -> [(u32, i64); 4] {
        let Self { create_revision, mod_revision, version, lease, .. } = *self;
        [(2, create_revision), (3, mod_revision), (4, version), (6, lease)]
    }

    /// The length of the encoded message.
    pub fn encoded_len(&self) -> usize {
        // All tags have one byte.
        let bytes = |bytes: &[u8]| match bytes.len() {
            0 => 0,
            len => 1 + encoded_len_varint(len as u64) + len,
        };
        let number = |(_, number): (u32, i64)| match number {
            0 => 0,
            number => 1 + encoded_len_varint(number as u64),
        };
        bytes(self.key) + bytes(self.value) + self.numbers().map(number).iter().sum::<usize>()
    }

    /// Appends the encoded message to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let put_bytes = |tag, bytes: &[u8], out: &mut Vec<u8>| {
            if !bytes.is_empty() {
                encode_key(tag, WireType::LengthDelimited, out);
                encode_varint(bytes.len() as u64, out);
                out.put_slice(bytes);
            }
        };
        let put_number = |(tag, number): (u32, i64), out: &mut Vec<u8>| {
            if number != 0 {
                encode_key(tag, WireType::Varint, out);
                encode_varint(number as u64, out);
            }
        };
        let [create_revision, mod_revision, version, lease] = self.numbers();
        put_bytes(1, self.key, out);
        for number in [create_revision, mod_revision, version] {
            put_number(number, out);
        }
        put_bytes(5, self.value, out);
        put_number(lease, out);
    }

    /// `None` if the message is invalid.
    pub fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let mut kv = Self::default();
        while bytes.has_remaining() {
            let (tag, wire_type) = decode_key(&mut bytes).ok()?;
            match (tag, wire_type) {
                (1 | 5, WireType::LengthDelimited) => {
                    let len = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                    let (content, rest) = bytes.split_at_checked(len)?;
                    bytes = rest;
                    *(if tag == 1 { &mut kv.key } else { &mut kv.value }) = content;
                }
                (2 | 3 | 4 | 6, WireType::Varint) => {
                    let number = decode_varint(&mut bytes).ok()? as i64;
                    *(match tag {
                        2 => &mut kv.create_revision,
                        3 => &mut kv.mod_revision,
                        4 => &mut kv.version,
                        _ => &mut kv.lease,
                    }) = number;
                }
                _ => skip_field(wire_type, tag, &mut bytes, DecodeContext::default()).ok()?,
            }
        }
        Some(kv)
    }
}

/// A lease.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Lease {
    /// Its ID.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Its TTL in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    /// The seconds until it expires, if etcd has recorded them; otherwise 0.
    #[prost(int64, tag = "3")]
    pub remaining_ttl: i64,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its ID.
    pub id: u64,
    /// The URLs for the other members.
    #[serde(rename = "peerURLs", default)]
    pub peer_urls: Vec<String>,
    /// Whether it is a learner.
    #[serde(rename = "isLearner", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_learner: bool,
    /// Its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The URLs for clients.
    #[serde(rename = "clientURLs", default, skip_serializing_if = "Vec::is_empty")]
    pub client_urls: Vec<String>,
}

impl Member {
    /// The entry in the bucket [`MEMBERS`].
    pub fn entry(&self) -> Entry {
        let value = serde_json::to_vec(self).expect("a member has only text and numbers");
        Entry { key: format!("{:x}", self.id).into(), value: value.into() }
    }
}

/// The content of the bucket [`META`], as far as it matters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// The last log entry that the database contains.
    pub consistent_index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The revision of the last compaction, even if obsolete versions still exist; 0: none.
    pub compact_revision: i64,
}

const CONSISTENT_INDEX: &str = "consistent_index";
const TERM: &str = "term";
const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";
const FINISHED_COMPACTION: &str = "finishedCompactRev";
const STORAGE_VERSION: &str = "storageVersion";
/// etcd 3.6 and later can use this version, and etcd 3.5 ignores it.
const OLDEST_STORAGE_VERSION: &str = "3.6.0";

impl Meta {
    /// The entries of the bucket, in order.
    pub fn entries(&self) -> Vec<Entry> {
        let entry =
            |key: &'static str, value: Vec<u8>| Entry { key: key.into(), value: value.into() };
        let mut entries =
            vec![entry(CONSISTENT_INDEX, self.consistent_index.to_be_bytes().to_vec())];
        if self.compact_revision > 0 {
            let key = RevisionKey { main: self.compact_revision, sub: 0, is_deletion: false };
            let revision = key.encoded(<[u8]>::to_vec);
            entries.push(entry(FINISHED_COMPACTION, revision.clone()));
            entries.push(entry(SCHEDULED_COMPACTION, revision));
        }
        entries.push(entry(STORAGE_VERSION, OLDEST_STORAGE_VERSION.into()));
        entries.push(entry(TERM, self.term.to_be_bytes().to_vec()));
        entries
    }

    /// Reads the bucket.
    pub fn read(database: &Database<impl ReadAt>) -> Result<Self, SchemaError> {
        let mut meta = Self::default();
        let invalid = |what| SchemaError::Invalid { bucket: META, what };
        for entry in bucket(database, META)? {
            let Entry { key, value } = entry?;
            let number = || Some(u64::from_be_bytes(*value.first_chunk()?));
            match &*key {
                key if key == CONSISTENT_INDEX.as_bytes() => {
                    meta.consistent_index = number().ok_or(invalid("the last log entry"))?;
                }
                key if key == TERM.as_bytes() => {
                    meta.term = number().ok_or(invalid("the term"))?;
                }
                key if key == SCHEDULED_COMPACTION.as_bytes()
                    || key == FINISHED_COMPACTION.as_bytes() =>
                {
                    let revision = RevisionKey::decode(&value);
                    let revision = revision.ok_or(invalid("the compacted revision"))?.main;
                    meta.compact_revision = meta.compact_revision.max(revision);
                }
                _ => {}
            }
        }
        Ok(meta)
    }
}

/// Users, roles and the state of authentication, as etcd stores them.
///
/// `auth` contains `authEnabled` (one byte: 0 or 1) and `authRevision` (8 bytes). The other two
/// contain messages of `authpb` (`User` and `Role`) by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawAuth {
    /// The entries of the bucket [`AUTH`], in order.
    pub state: Vec<Entry>,
    /// The entries of the bucket [`AUTH_USERS`], in order.
    pub users: Vec<Entry>,
    /// The entries of the bucket [`AUTH_ROLES`], in order.
    pub roles: Vec<Entry>,
}

const AUTH_ENABLED: &str = "authEnabled";
const AUTH_REVISION: &str = "authRevision";

impl RawAuth {
    /// The entries of etcd in the bucket [`AUTH`], in order.
    pub fn state_entries(is_enabled: bool, revision: u64) -> Vec<Entry> {
        let enabled = vec![u8::from(is_enabled)];
        let revision = revision.to_be_bytes().to_vec();
        let entries = [(AUTH_ENABLED, enabled), (AUTH_REVISION, revision)];
        entries.map(|(key, value)| Entry { key: key.into(), value: value.into() }).into()
    }

    /// Reads the three buckets.
    pub fn read(database: &Database<impl ReadAt>) -> Result<Self, SchemaError> {
        let read = |name| entries(database, name)?.collect::<Result<Vec<_>, _>>();
        Ok(Self { state: read(AUTH)?, users: read(AUTH_USERS)?, roles: read(AUTH_ROLES)? })
    }

    /// Whether clients must authenticate.
    pub fn is_enabled(&self) -> bool {
        self.state_entry(AUTH_ENABLED).is_some_and(|value| **value == [1])
    }

    /// The number of changes of users and roles. 0 if it is missing.
    pub fn revision(&self) -> u64 {
        let revision = self.state_entry(AUTH_REVISION).and_then(|value| value.first_chunk());
        revision.map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }

    /// The value of an entry in the bucket [`AUTH`].
    pub fn state_entry(&self, key: &str) -> Option<&Bytes> {
        self.state.iter().find(|entry| entry.key == key).map(|entry| &entry.value)
    }
}

/// Reads all versions of all keys, in the order of their revisions.
pub fn versions<S: ReadAt>(
    database: &Database<S>,
) -> Result<impl Iterator<Item = Result<(RevisionKey, Entry), SchemaError>>, SchemaError> {
    Ok(versions_with_offsets(database)?.map(|version| version.map(|(key, entry, _)| (key, entry))))
}

/// Like [`versions`], with the offset of each entry's value in the file.
pub fn versions_with_offsets<S: ReadAt>(
    database: &Database<S>,
) -> Result<impl Iterator<Item = Result<(RevisionKey, Entry, u64), SchemaError>>, SchemaError> {
    let mut entries = bucket(database, KEY)?;
    Ok(std::iter::from_fn(move || entries.next_with_offset()).map(|entry| {
        let (entry, offset) = entry?;
        let invalid = SchemaError::Invalid { bucket: KEY, what: "a revision" };
        Ok((RevisionKey::decode(&entry.key).ok_or(invalid)?, entry, offset))
    }))
}

/// The revision of the store, without reading its content.
pub fn revision(database: &Database<impl ReadAt>) -> Result<i64, SchemaError> {
    let versions = database.bucket(KEY)?.ok_or(SchemaError::NoBucket(KEY))?;
    let last = match versions.last_key()? {
        Some(key) => {
            let invalid = SchemaError::Invalid { bucket: KEY, what: "a revision" };
            RevisionKey::decode(&key).ok_or(invalid)?.main
        }
        None => 1,
    };
    // A compaction can remove the last version, if that is a deletion.
    Ok(last.max(Meta::read(database)?.compact_revision))
}

/// Reads the leases.
pub fn leases(database: &Database<impl ReadAt>) -> Result<Vec<Lease>, SchemaError> {
    let invalid = |_| SchemaError::Invalid { bucket: LEASE, what: "a lease" };
    entries(database, LEASE)?.map(|entry| Lease::decode(entry?.value).map_err(invalid)).collect()
}

/// Reads the members.
pub fn members(database: &Database<impl ReadAt>) -> Result<Vec<Member>, SchemaError> {
    let invalid = |_| SchemaError::Invalid { bucket: MEMBERS, what: "a member" };
    let member = |entry: Entry| serde_json::from_slice(&entry.value).map_err(invalid);
    entries(database, MEMBERS)?.map(|entry| member(entry?)).collect()
}

/// The IDs of the members that etcd has removed.
pub fn removed_members(database: &Database<impl ReadAt>) -> Result<Vec<u64>, SchemaError> {
    let id = |entry: Entry| {
        let id =
            str::from_utf8(&entry.key).ok().and_then(|text| u64::from_str_radix(text, 16).ok());
        id.ok_or(SchemaError::Invalid { bucket: MEMBERS_REMOVED, what: "a member ID" })
    };
    entries(database, MEMBERS_REMOVED)?.map(|entry| id(entry?)).collect()
}

/// The voters in the state of Raft. After `etcdutl snapshot restore`, they are those of the old cluster.
pub fn voters(database: &Database<impl ReadAt>) -> Result<Vec<u64>, SchemaError> {
    let state =
        database.bucket(META)?.map(|bucket| bucket.get(b"confState")).transpose()?.flatten();
    let state: serde_json::Value = serde_json::from_slice(state.as_deref().unwrap_or(b"{}"))
        .map_err(|_| SchemaError::Invalid { bucket: META, what: "the list of voters" })?;
    Ok(state["voters"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(serde_json::Value::as_u64)
        .collect())
}

/// The cluster ID, if the snapshot is one of Driftless.
///
/// etcd keeps the entry when it restores the snapshot, although that creates a new cluster. So the entry
/// counts only if the members are still those that it names.
pub fn cluster_id(database: &Database<impl ReadAt>) -> Result<Option<u64>, SchemaError> {
    let Some(bucket) = database.bucket(CLUSTER)? else { return Ok(None) };
    let Some(found) = bucket.get(CLUSTER_ID.as_bytes())? else { return Ok(None) };
    let id = std::str::from_utf8(&found).ok().and_then(|text| text.split(' ').next());
    let id = id.and_then(|id| u64::from_str_radix(id, 16).ok());
    let members = members(database)?;
    Ok(id.filter(|id| cluster_id_entry(*id, &members).value == found))
}

/// The entry for [`cluster_id`] in the bucket [`CLUSTER`].
pub fn cluster_id_entry(cluster_id: u64, members: &[Member]) -> Entry {
    let mut ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    ids.sort_unstable();
    let ids = std::iter::once(cluster_id).chain(ids).map(|id| format!("{id:x}"));
    Entry { key: CLUSTER_ID.into(), value: ids.collect::<Vec<_>>().join(" ").into() }
}

/// The oldest version of etcd that can use the database. `None` before etcd 3.6.
pub fn storage_version(database: &Database<impl ReadAt>) -> Result<Option<String>, SchemaError> {
    let meta = database.bucket(META)?.ok_or(SchemaError::NoBucket(META))?;
    Ok(meta.get(STORAGE_VERSION.as_bytes())?.map(|it| String::from_utf8_lossy(&it).into_owned()))
}

/// The active alarms as encoded messages (`etcdserverpb.AlarmMember`).
pub fn alarms(database: &Database<impl ReadAt>) -> Result<Vec<Bytes>, SchemaError> {
    entries(database, ALARM)?.map(|entry| Ok(entry?.key)).collect()
}

fn bucket<'a, S: ReadAt>(
    database: &'a Database<S>,
    name: &'static str,
) -> Result<Entries<'a, S>, SchemaError> {
    let bucket = database.bucket(name)?.ok_or(SchemaError::NoBucket(name))?;
    Ok(bucket.entries()?)
}

/// The entries of a bucket that may be missing.
fn entries<'a, S: ReadAt>(
    database: &'a Database<S>,
    name: &'static str,
) -> Result<impl Iterator<Item = Result<Entry, SchemaError>> + 'a, SchemaError> {
    let bucket = database.bucket(name)?;
    let entries = bucket.map(|bucket| bucket.entries()).transpose()?;
    Ok(entries.into_iter().flatten().map(|entry| Ok(entry?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_are_ordered_like_their_bytes() {
        let key = |main, sub, is_deletion| RevisionKey { main, sub, is_deletion };
        let keys = [key(1, 0, false), key(1, 0, true), key(1, 1, false), key(256, 0, true)];
        let encoded = keys.map(|key| key.encoded(<[u8]>::to_vec));
        assert!(encoded.is_sorted());
        assert_eq!(encoded.map(|bytes| RevisionKey::decode(&bytes).unwrap()), keys);
        assert_eq!(
            key(1, 0, true).encoded(<[u8]>::to_vec),
            b"\0\0\0\0\0\0\0\x01_\0\0\0\0\0\0\0\0t"
        );
        for invalid in [&[0; 16][..], &[0; 17], b"\0\0\0\0\0\0\0\x01_\0\0\0\0\0\0\0\0x"] {
            assert_eq!(RevisionKey::decode(invalid), None);
        }
        let negative = key(-1, 0, false).encoded(<[u8]>::to_vec);
        assert_eq!(RevisionKey::decode(&negative), None);
    }

    #[test]
    fn versions_are_encoded_as_messages() {
        let kv = KeyValue {
            key: b"k",
            create_revision: 2,
            mod_revision: 300,
            version: 2,
            value: b"value",
            lease: -1,
        };
        let mut bytes = Vec::new();
        kv.encode(&mut bytes);
        assert_eq!(bytes.len(), kv.encoded_len());
        assert_eq!(bytes[..11], *b"\x0a\x01k\x10\x02\x18\xac\x02\x20\x02\x2a");
        assert_eq!(KeyValue::decode(&bytes), Some(kv));
        for len in 0..bytes.len() {
            assert_ne!(KeyValue::decode(&bytes[..len]), Some(kv));
        }
        assert_eq!(KeyValue::default().encoded_len(), 0);
    }

    #[test]
    fn members_are_stored_as_json() {
        let json =
            r#"{"id":255,"peerURLs":["http://a:1"],"name":"n1","clientURLs":["http://a:2"]}"#;
        let member = Member {
            id: 255,
            peer_urls: vec!["http://a:1".into()],
            is_learner: false,
            name: "n1".into(),
            client_urls: vec!["http://a:2".into()],
        };
        assert_eq!(member.entry(), Entry { key: "ff".into(), value: json.into() });
        assert_eq!(serde_json::from_str::<Member>(json).unwrap(), member);
    }
}
