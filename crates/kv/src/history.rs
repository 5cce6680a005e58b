//! [`History`]: reads all versions of all keys in the order of their revisions, for backups.
//!
//! The log contains the versions from the compacted revision on in this order. The older ones that are
//! still readable are stored in any order, and must be sorted. For a limited memory use, this takes
//! several scans of the index: each one finds the next million of them.

use crate::auth::AuthTable;
use crate::command::MemberAttributes;
use crate::key_value::RangeEnd;
use crate::lease::LeaseState;
use crate::reader::Reader;
use crate::shared::{Pin, Shared};
use crate::store::StoreState;
use crate::store::arena::{Cursor, Location};
use crate::store::record::Record;
use crate::store::value::ValueBuffer;
use crate::version::{Version, visit_record};
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The limits of a step, during which no command is applied.
const STEP_KEYS: usize = 512;
const STEP_BYTES: usize = 128 << 10;
/// The number of older versions that a scan finds. Each takes 24 bytes, and a scan needs up to twice as
/// many.
const SCAN_VERSIONS: usize = 1 << 20;

/// The state was replaced by a restored snapshot. Begin again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this member has received a new state meanwhile: try again")]
pub struct StateReplaced;

/// The content of a store at one moment, while more commands are applied. Its versions are kept until
/// this is dropped. The quota does not limit them, so the caller must ask [`Reader::holds_more_than`].
pub struct History {
    shared: Arc<Shared>,
    pin: Pin,
    revision: i64,
    compact_revision: i64,
    leases: Vec<LeaseState>,
    lease_clock_ms: u64,
    members: Vec<MemberAttributes>,
    auth: Arc<AuthTable>,
    scan: Scan,
    next: Next,
    /// The records of the current step.
    step: ValueBuffer,
}

/// The next step.
enum Next {
    /// Scan the index from this key on.
    Scan(Vec<u8>),
    /// Return the versions that the scan has found, from this one on.
    Scanned(usize),
    SeekLog,
    Log(Cursor),
    End,
}

/// Revision, position within the revision, and location of a version.
type Found = (i64, i64, Location);

fn order(found: &Found) -> (i64, i64) {
    (found.0, found.1)
}

/// A scan for the next versions from before the compacted revision.
#[derive(Default)]
struct Scan {
    /// The last version of the scans before.
    after: (i64, i64),
    found: Vec<Found>,
    /// Set if there are too many versions: those after this one are left for the next scan.
    until: Option<(i64, i64)>,
}

impl Scan {
    fn add(&mut self, version: Found, versions_max: usize) {
        let at = order(&version);
        if at <= self.after || self.until.is_some_and(|until| at > until) {
            return;
        }
        self.found.push(version);
        if self.found.len() == 2 * versions_max {
            let (_, last, _) = self.found.select_nth_unstable_by_key(versions_max - 1, order);
            self.until = Some(order(last));
            self.found.truncate(versions_max);
        }
    }
}

impl Reader {
    /// Reads the whole content, as of now.
    pub fn history(&self) -> History {
        let shared = Arc::clone(self.shared());
        let state = shared.state.read();
        let pin = shared.pin_locations(&state, state.compact_revision);
        let (revision, compact_revision) = (state.revision, state.compact_revision);
        let members = state.members.values().cloned().collect();
        let leases = state.leases.records.clone();
        let auth = Arc::clone(&state.auth.table);
        drop(state);
        let lease_clock_ms = leases.clock_ms;
        let mut leases = leases.states();
        leases.sort_unstable_by_key(|lease| lease.grant.id.cast_unsigned());
        let (scan, next) = (Scan::default(), Next::Scan(Vec::new()));
        History {
            shared,
            pin,
            revision,
            compact_revision,
            leases,
            lease_clock_ms,
            members,
            auth,
            scan,
            next,
            step: ValueBuffer::default(),
        }
    }
}

impl History {
    /// The revision of the last write.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The oldest readable revision; -1 before the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// All leases, ordered by ID as an unsigned number, and the value of the lease clock.
    pub fn leases(&self) -> (&[LeaseState], u64) {
        (&self.leases, self.lease_clock_ms)
    }

    /// The published attributes of the members.
    pub fn members(&self) -> &[MemberAttributes] {
        &self.members
    }

    /// The users and roles.
    pub fn auth(&self) -> &AuthTable {
        &self.auth
    }

    /// Starts again with the first version.
    pub fn restart(&mut self) {
        let is_scanned = !matches!(self.next, Next::Scan(_));
        if is_scanned && self.scan.after == (0, 0) && self.scan.until.is_none() {
            // One scan has found all versions, and their locations are still valid.
            self.next = Next::Scanned(0);
        } else {
            self.next = Next::Scan(Vec::new());
            self.scan = Scan::default();
        }
    }

    /// Calls `visit` with the next versions, in order. Returns false after the last one. Commands are applied while it
    /// waits for the value file.
    pub fn read(&mut self, visit: &mut dyn FnMut(Version<'_>)) -> Result<bool, StateReplaced> {
        self.read_with(visit, SCAN_VERSIONS)
    }

    /// Like [`Self::read`], but only the length of each value is correct. It does not read the value file.
    pub fn read_sizes(
        &mut self,
        visit: &mut dyn FnMut(Version<'_>),
    ) -> Result<bool, StateReplaced> {
        let has_more = self.collect(SCAN_VERSIONS)?;
        Record::all_in(self.step.bytes_mut()).for_each(|record| visit_record(record, visit));
        Ok(has_more)
    }

    fn read_with(
        &mut self,
        visit: &mut dyn FnMut(Version<'_>),
        scan_versions: usize,
    ) -> Result<bool, StateReplaced> {
        let has_more = self.collect(scan_versions)?;
        Record::all_in(self.step.load()).for_each(|record| visit_record(record, visit));
        Ok(has_more)
    }

    /// Takes the next step under the lock. Returns whether another one follows.
    fn collect(&mut self, scan_versions: usize) -> Result<bool, StateReplaced> {
        self.step.clear();
        let shared = Arc::clone(&self.shared);
        let state = shared.state.read();
        if self.pin.is_outdated() {
            return Err(StateReplaced);
        }
        self.next = match std::mem::replace(&mut self.next, Next::End) {
            // The first write has revision 2.
            Next::Scan(_) if self.compact_revision <= 2 => Next::SeekLog,
            Next::Scan(from) => self.scan(&state, &from, scan_versions),
            Next::Scanned(from) => self.scanned(&state, from),
            Next::SeekLog => Next::Log(state.versioned.arena.seek(self.compact_revision)),
            Next::Log(cursor) => self.log(&state, cursor),
            Next::End => Next::End,
        };
        Ok(!matches!(self.next, Next::End))
    }

    fn scan(&mut self, state: &StoreState, from: &[u8], scan_versions: usize) -> Next {
        let mut budget = STEP_KEYS;
        let mut stopped_at = None;
        state.index.visit(&state.versioned, from, RangeEnd::Open, |entries| {
            for entry in entries {
                if budget == 0 {
                    stopped_at = Some(*entry);
                    return ControlFlow::Break(());
                }
                budget -= 1;
                let retained =
                    state.versioned.retained(*entry, self.compact_revision, self.revision);
                if retained.is_empty() {
                    continue;
                }
                let location = state.versioned.get(*entry, retained.start);
                let record = state.versioned.arena.record(location);
                if record.main < self.compact_revision {
                    self.scan.add((record.main, record.sub, location), scan_versions);
                }
            }
            ControlFlow::Continue(())
        });
        if let Some(entry) = stopped_at {
            return Next::Scan(state.versioned.key(entry).to_vec());
        }
        self.scan.found.sort_unstable_by_key(order);
        Next::Scanned(0)
    }

    fn scanned(&mut self, state: &StoreState, from: usize) -> Next {
        let mut bytes = 0;
        for (n, (.., location)) in self.scan.found.iter().enumerate().skip(from) {
            if bytes >= STEP_BYTES || n - from == STEP_KEYS {
                return Next::Scanned(n);
            }
            let record = state.versioned.arena.record(*location);
            bytes += record.payload_bytes();
            record.encode(&mut self.step);
        }
        match (self.scan.until, self.scan.found.last()) {
            (Some(_), Some(last)) => {
                self.scan = Scan { after: order(last), ..Scan::default() };
                Next::Scan(Vec::new())
            }
            _ => Next::SeekLog,
        }
    }

    fn log(&mut self, state: &StoreState, mut cursor: Cursor) -> Next {
        let (mut bytes, mut records) = (0, 0);
        while let Some((_, record, next)) = state.versioned.arena.log_record(cursor)
            && record.main <= self.revision
        {
            if bytes >= STEP_BYTES || records == STEP_KEYS {
                return Next::Log(cursor);
            }
            bytes += record.payload_bytes();
            records += 1;
            record.encode(&mut self.step);
            cursor = next;
        }
        Next::End
    }
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History").field("revision", &self.revision).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, CompactionRequest, DeleteRangeRequest, PutRequest, Store, StoreBuilder};
    use driftless_machine::{AppliedPosition, Batch, StateMachine};

    fn apply(store: &mut Store, commands: &[Command]) {
        let commands: Vec<_> = commands.iter().map(Command::encode).collect();
        let through = AppliedPosition { term: 1, index: 1 };
        store.apply(&Batch { through, commands: &commands, sidecar: &|_| bytes::Bytes::new() });
    }

    fn put(key: u32, value: usize) -> Command {
        let (key, value) = (format!("k{key:03}").into(), vec![b'v'; value].into());
        Command::Put(PutRequest { key, value, ..PutRequest::default() })
    }

    /// A store with obsolete, compacted and deleted versions, and with moved records.
    fn example() -> Store {
        let mut store = Store::with_segment_bytes(4096);
        for round in 0..8 {
            let key = |n: u32| (n * 7 + round) % 300;
            apply(&mut store, &(0..300).map(|n| put(key(n), 20)).collect::<Vec<_>>());
            let deletion = DeleteRangeRequest {
                key: "k05".into(),
                range_end: "k07".into(),
                ..Default::default()
            };
            apply(&mut store, &[Command::DeleteRange(deletion)]);
            let revision = store.reader().revision() - 150;
            apply(&mut store, &[Command::Compact(CompactionRequest { revision, physical: false })]);
        }
        store
    }

    type Owned = (i64, i64, Vec<u8>, Option<Vec<u8>>);

    fn owned(version: Version<'_>) -> Owned {
        let Version { revision, sub_revision, key, value, .. } = version;
        (revision, sub_revision, key.to_vec(), value.map(<[u8]>::to_vec))
    }

    fn read_all(
        history: &mut History,
        scan_versions: usize,
        mut between: impl FnMut(),
    ) -> Vec<Owned> {
        let mut versions = Vec::new();
        let mut visit = |version: Version<'_>| versions.push(owned(version));
        while history.read_with(&mut visit, scan_versions).unwrap() {
            between();
        }
        versions
    }

    #[test]
    fn versions_are_sorted_and_stay_the_same_while_commands_are_applied() {
        let mut store = example();
        let expected = read_all(&mut store.reader().history(), SCAN_VERSIONS, || {});
        assert!(expected.is_sorted() && expected.len() > 400, "{}", expected.len());
        for scan_versions in [1, 7, 100, 149, 150, 151, SCAN_VERSIONS] {
            let mut history = store.reader().history();
            let before = read_all(&mut history, SCAN_VERSIONS, || {});
            let mut n = 0;
            for _ in 0..2 {
                history.restart();
                let versions = read_all(&mut history, scan_versions, || {
                    n += 1;
                    let compaction =
                        CompactionRequest { revision: store.reader().revision(), physical: false };
                    apply(&mut store, &[put(n % 300, 30), Command::Compact(compaction)]);
                });
                assert_eq!(versions, before, "{scan_versions}");
            }
        }
    }

    #[test]
    fn a_store_that_is_built_from_its_history_is_the_same() {
        let store = example();
        let mut history = store.reader().history();
        let mut builder = StoreBuilder::new();
        let mut add = |version: Version<'_>| builder.add_version(&version).unwrap();
        while history.read(&mut add).unwrap() {}
        let mut built = builder.finish(history.revision(), history.compact_revision());
        assert_eq!(built.reader().hash(0), store.reader().hash(0));
        // Its snapshot can be restored.
        let mut bytes = Vec::new();
        built.snapshot().read_chunk(usize::MAX, &mut bytes).unwrap();
        let mut restored = Store::new();
        restored.restore(&mut &bytes[..]).unwrap();
        assert_eq!(restored.reader().hash_all(), built.reader().hash_all());
    }

    #[test]
    fn a_restored_snapshot_ends_a_history() {
        let mut store = example();
        let mut history = store.reader().history();
        let mut bytes = Vec::new();
        store.snapshot().read_chunk(usize::MAX, &mut bytes).unwrap();
        assert_eq!(history.read(&mut |_| {}), Ok(true));
        store.restore(&mut &bytes[..]).unwrap();
        assert_eq!(history.read(&mut |_| {}), Err(StateReplaced));
    }
}
