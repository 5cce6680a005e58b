//! The state of the store: all versions of all keys, and the operations that change them.
//!
//! The layers, from the bottom: [`arena`] stores records, [`index`] finds them by key,
//! [`StoreState`] implements revisions. This code uses no locks or threads.

pub(crate) mod arena;
pub(crate) mod index;
pub(crate) mod record;
pub(crate) mod value;

use crate::alarm::Alarm;
use crate::auth::AuthState;
use crate::command::{MemberAttributes, MemberIntent};
use crate::key_value::{KeyValue, RangeEnd};
use crate::lease::table::LeaseTable;
use crate::standby::StandbyState;
use arena::Kind;
use bytes::Bytes;
use index::{Entry, Index, Versioned, Versions};
use record::Record;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use value::{Value, ValueBuffer};

/// The state that a read sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum At {
    /// The newest one, including the writes of the current transaction.
    Latest,
    /// The state at a revision that is not compacted.
    Revision(i64),
}

/// Aligned, so that it shares no cache line with its lock, which every read changes.
#[repr(align(128))]
pub(crate) struct StoreState {
    pub(crate) index: Index,
    pub(crate) versioned: Versioned,
    /// The revision of the last write; initially 1.
    pub(crate) revision: i64,
    /// The oldest readable revision; -1 before the first compaction.
    pub(crate) compact_revision: i64,
    /// The number of keys at the latest revision.
    pub(crate) live_keys: usize,
    /// The number of records written by this process.
    pub(crate) written: u64,
    /// The operations that this process has applied.
    pub(crate) operations: crate::Operations,
    /// The published attributes of the members, by ID.
    pub(crate) members: BTreeMap<u64, MemberAttributes>,
    /// The members that were added as learners.
    pub(crate) learners: BTreeSet<u64>,
    pub(crate) leases: LeaseTable,
    pub(crate) auth: AuthState,
    /// `None`: this is no standby cluster.
    pub(crate) standby: Option<StandbyState>,
    pub(crate) alarms: BTreeSet<Alarm>,
    /// The progress of removing obsolete versions.
    pub(crate) sweep: Sweep,
    /// Whether the keys were removed together with their history, which readers must be told.
    pub(crate) is_cleared: bool,
}

/// The progress of removing obsolete versions. It does not influence any reply.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    /// The first record that has not been checked.
    pub(crate) cursor: arena::Cursor,
    /// The first record of the compacted revision itself that has not been checked.
    pub(crate) edge: arena::Cursor,
    /// The settled segment whose records are being moved, and the next record.
    pub(crate) evacuating: Option<(u32, usize)>,
    /// A reused buffer for keys.
    pub(crate) key: Vec<u8>,
    pub(crate) held: Held,
}

/// The compacted versions that only a snapshot of this member still needs, or needed until recently.
#[derive(Debug, Default)]
pub(crate) struct Held {
    /// The first record that has not been counted.
    pub(crate) cursor: arena::Cursor,
    pub(crate) records: usize,
    pub(crate) bytes: usize,
}

/// The writes of a new revision. If there are any, it becomes the revision of the store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Revision {
    pub(crate) main: i64,
    /// The number of writes.
    pub(crate) subs: i64,
}

/// How to read a revision when there may be newer ones.
pub(crate) fn read_at(state: &StoreState, revision: i64) -> At {
    if revision == state.revision { At::Latest } else { At::Revision(revision) }
}

impl StoreState {
    pub(crate) fn new(segment_bytes: usize) -> Self {
        Self {
            index: Index::new(segment_bytes),
            versioned: Versioned::new(segment_bytes),
            revision: 1,
            compact_revision: -1,
            live_keys: 0,
            written: 0,
            operations: crate::Operations::default(),
            members: BTreeMap::new(),
            learners: BTreeSet::new(),
            leases: LeaseTable::default(),
            auth: AuthState::default(),
            standby: None,
            alarms: BTreeSet::new(),
            sweep: Sweep::default(),
            is_cleared: false,
        }
    }

    /// The size of the records, except the compacted ones that only a snapshot needs.
    pub(crate) fn used_record_bytes(&self) -> usize {
        self.versioned.arena.bytes().1.saturating_sub(self.sweep.held.bytes)
    }

    /// The number of these records.
    pub(crate) fn used_records(&self) -> usize {
        self.versioned.arena.live_records().saturating_sub(self.sweep.held.records)
    }

    /// Removes all keys with their history, and all leases.
    pub(crate) fn clear(&mut self) {
        let segment_bytes = self.versioned.arena.segment_bytes();
        self.leases.clear();
        let empty = Self::new(segment_bytes);
        (self.index, self.versioned, self.sweep) = (empty.index, empty.versioned, empty.sweep);
        (self.revision, self.compact_revision) = (empty.revision, empty.compact_revision);
        self.live_keys = 0;
        self.is_cleared = true;
    }

    /// Sets the intended role of a member.
    pub(crate) fn declare(&mut self, id: u64, intent: MemberIntent) {
        match intent {
            MemberIntent::Learner => {
                self.learners.insert(id);
            }
            MemberIntent::Voter => {
                self.learners.remove(&id);
            }
            MemberIntent::Gone => {
                self.learners.remove(&id);
                self.members.remove(&id);
            }
        }
    }

    pub(crate) fn begin(&self) -> Revision {
        Revision { main: self.revision + 1, subs: 0 }
    }

    /// Completes the revision from [`StoreState::begin`].
    pub(crate) fn commit(&mut self, revision: Revision) {
        if revision.subs > 0 {
            self.revision = revision.main;
        }
    }

    pub(crate) fn get(&self, key: &[u8], at: At) -> Option<Record<'_>> {
        let entry = self.index.get(&self.versioned, key)?;
        self.versioned.visible(entry, at).map(|location| self.versioned.arena.record(location))
    }

    /// Writes a version of a key. Key and value are copied, so that the original buffer can be
    /// released.
    pub(crate) fn put(&mut self, revision: &mut Revision, key: &[u8], value: &[u8], lease: i64) {
        let (main, sub) = (revision.main, revision.subs);
        revision.subs += 1;
        self.written += 1;
        let (old_lease, created) =
            self.index.update(&mut self.versioned, key, |versioned, entry| {
                let previous = entry
                    .filter(|entry| !entry.is_deleted())
                    .map(|entry| versioned.arena.record(versioned.newest(entry)));
                let (create_revision, version) = match previous {
                    Some(previous) => (previous.create_revision, previous.version + 1),
                    None => (main, 1),
                };
                let old_lease = previous.map(|previous| previous.lease);
                let value = Some(Value::Resident(value));
                let record = Record { main, sub, create_revision, version, lease, key, value };
                let location = versioned.arena.append(Kind::Log, &record);
                let entry = match entry {
                    Some(entry) => versioned.push(entry, location, false),
                    None => Entry::new(key, Versions::One(location), false),
                };
                (Some(entry), (old_lease, create_revision))
            });
        self.live_keys += usize::from(old_lease.is_none());
        self.leases.move_key(key, old_lease.unwrap_or(0), lease, created);
    }

    /// Deletes the keys of a range. Calls `visitor` with each one first.
    pub(crate) fn delete_range(
        &mut self,
        revision: &mut Revision,
        key: &[u8],
        end: RangeEnd<'_>,
        mut visitor: impl FnMut(&Record<'_>),
    ) -> i64 {
        let mut deleted = Vec::new();
        self.index.visit_at(&self.versioned, key, end, At::Latest, |entries| {
            let live = entries.iter().filter(|entry| !entry.is_deleted());
            deleted.extend(live.map(|entry| self.versioned.newest(*entry)));
            ControlFlow::Continue(())
        });
        let mut key = Vec::new();
        for location in &deleted {
            let record = self.versioned.arena.record(*location);
            visitor(&record);
            key.clear();
            key.extend_from_slice(record.key);
            let lease = record.lease;
            self.write_tombstone(revision, &key);
            self.leases.move_key(&key, lease, 0, 0);
        }
        deleted.len() as i64
    }

    /// Marks an existing key as deleted. Its lease must be updated separately.
    pub(crate) fn write_tombstone(&mut self, revision: &mut Revision, key: &[u8]) {
        let record = Record::tombstone(revision.main, revision.subs, key);
        revision.subs += 1;
        self.written += 1;
        self.index.update(&mut self.versioned, key, |versioned, entry| {
            let location = versioned.arena.append(Kind::Log, &record);
            let entry = entry.map(|entry| versioned.push(entry, location, true));
            (entry, ())
        });
        self.live_keys -= 1;
    }

    /// Adds a record of an import, or of the source of a standby cluster. Returns false if its key has
    /// a later version.
    pub(crate) fn load(&mut self, record: &Record<'_>) -> bool {
        let mut added = 0_isize;
        let mut old_lease = 0;
        let in_order = self.index.update(&mut self.versioned, record.key, |versioned, entry| {
            let deleted = record.value.is_none();
            let was_deleted = entry.is_none_or(Entry::is_deleted);
            if let Some(entry) = entry {
                let newest = versioned.arena.record(versioned.newest(entry));
                let later = (newest.main, newest.sub) < (record.main, record.sub);
                if !later {
                    return (Some(entry), false);
                }
                old_lease = newest.attached_lease();
            }
            added = isize::from(!deleted) - isize::from(!was_deleted);
            let location = versioned.arena.append(Kind::Log, record);
            let entry = match entry {
                Some(entry) => versioned.push(entry, location, deleted),
                None => Entry::new(record.key, Versions::One(location), deleted),
            };
            (Some(entry), true)
        });
        self.live_keys = self.live_keys.saturating_add_signed(added);
        if in_order {
            let lease = record.attached_lease();
            self.leases.move_key(record.key, old_lease, lease, record.create_revision);
        }
        in_order
    }
}

/// Copies versions out of the arena. Many of them share one allocation.
#[derive(Default)]
pub(crate) struct Copier {
    buffer: ValueBuffer,
    heads: Vec<Head>,
}

struct Head {
    main: i64,
    create_revision: i64,
    version: i64,
    lease: i64,
    key_bytes: usize,
    value_bytes: usize,
}

impl Copier {
    pub(crate) fn len(&self) -> usize {
        self.heads.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.buffer.len()
    }

    pub(crate) fn push(&mut self, record: &Record<'_>, with_value: bool) {
        let value = record.value.filter(|_| with_value).unwrap_or_default();
        if self.heads.is_empty() {
            self.buffer.bytes_mut().reserve_exact(record.key.len() + value.len());
        }
        self.buffer.bytes_mut().extend_from_slice(record.key);
        self.buffer.push(value);
        self.heads.push(Head {
            main: record.main,
            create_revision: record.create_revision,
            version: record.version,
            lease: record.lease,
            key_bytes: record.key.len(),
            value_bytes: value.len(),
        });
    }

    /// Reads the evicted values. Returns false if it would have to wait for one.
    pub(crate) fn load_if_cached(&mut self) -> bool {
        self.buffer.load_if_cached()
    }

    /// Returns the copied versions in order, and starts again. This may wait for evicted values.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = KeyValue> + use<> {
        let buffer = Bytes::from(std::mem::take(self.buffer.load()));
        let mut at = 0;
        std::mem::take(&mut self.heads).into_iter().map(move |head| {
            let key = buffer.slice(at..at + head.key_bytes);
            at += head.key_bytes;
            let value = buffer.slice(at..at + head.value_bytes);
            at += head.value_bytes;
            KeyValue {
                key,
                create_revision: head.create_revision,
                mod_revision: head.main,
                version: head.version,
                value,
                lease: head.lease,
            }
        })
    }
}

/// A copied version.
pub(crate) fn key_value(record: &Record<'_>) -> KeyValue {
    let mut copier = Copier::default();
    copier.push(record, true);
    copier.take().next().expect("one was pushed")
}
