//! [`History`]: reads all versions of all keys in the order of their revisions, for backups.

use crate::auth::AuthTable;
use crate::command::MemberAttributes;
use crate::frozen_versions::{Content, FrozenVersions, Order};
use crate::lease::LeaseState;
use crate::reader::Reader;
use crate::shared::StateReplaced;
use crate::store::record::Record;
use crate::store::value::ValueBuffer;
use crate::version::{Version, visit_record};
use std::fmt;
use std::sync::Arc;

/// The size of the versions in one read.
const STEP_BYTES: usize = 128 << 10;

/// The content of a store at one moment, while more commands are applied. Its versions are kept until
/// this is dropped. The quota does not limit them, so the caller must watch [`Reader::kept`].
pub struct History {
    versions: FrozenVersions,
    revision: i64,
    compact_revision: i64,
    leases: Vec<LeaseState>,
    lease_clock_ms: u64,
    members: Vec<MemberAttributes>,
    auth: Arc<AuthTable>,
    /// The records of the current step.
    step: ValueBuffer,
}

impl Reader {
    /// Reads the whole content, as of now.
    pub fn history(&self) -> History {
        let state = self.shared().state.read();
        let versions = FrozenVersions::new(self.shared(), &state, Order::Revision);
        let (revision, compact_revision) = (state.revision, state.compact_revision);
        let members = state.members.values().cloned().collect();
        let leases = state.leases.records.clone();
        let auth = Arc::clone(&state.auth.table);
        drop(state);
        let lease_clock_ms = leases.clock_ms;
        let mut leases = leases.states();
        leases.sort_unstable_by_key(|lease| lease.grant.id.cast_unsigned());
        History {
            versions,
            revision,
            compact_revision,
            leases,
            lease_clock_ms,
            members,
            auth,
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
        self.versions.restart();
    }

    /// Calls `visit` with the next versions, in order. Returns false after the last one. Commands are applied while it
    /// waits for the value file.
    pub fn read(&mut self, visit: &mut dyn FnMut(Version<'_>)) -> Result<bool, StateReplaced> {
        let has_more = self.collect()?;
        self.versions.load(&mut self.step)?;
        Record::all_in(self.step.bytes_mut()).for_each(|record| visit_record(record, visit));
        Ok(has_more)
    }

    /// Like [`Self::read`], but only the length of each value is correct. It does not read the value file.
    pub fn read_sizes(
        &mut self,
        visit: &mut dyn FnMut(Version<'_>),
    ) -> Result<bool, StateReplaced> {
        let has_more = self.collect()?;
        Record::all_in(self.step.bytes_mut()).for_each(|record| visit_record(record, visit));
        Ok(has_more)
    }

    /// Takes the next step. Returns whether another one follows.
    fn collect(&mut self) -> Result<bool, StateReplaced> {
        self.step.clear();
        let (_, remaining) = self.versions.remaining()?;
        Ok(self.versions.encode(remaining, Content::Value, STEP_BYTES, &mut self.step)? < remaining)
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
        store.apply(&Batch { through, ..Batch::new(&commands) });
    }

    fn put(key: u32, value: usize) -> Command {
        let (key, value) = (format!("k{key:03}").into(), vec![b'v'; value].into());
        Command::Put(PutRequest { key, value, ..PutRequest::default() })
    }

    /// A store with obsolete, compacted and deleted versions, and with moved records.
    fn example() -> Store {
        let mut store = Store::with_segment_bytes(4096);
        for round in 0..8 {
            let key = |n: u32| (n * 7 + round) % 900;
            apply(&mut store, &(0..900).map(|n| put(key(n), 20)).collect::<Vec<_>>());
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

    fn read_all(history: &mut History, mut between: impl FnMut()) -> Vec<Owned> {
        let mut versions = Vec::new();
        let mut visit = |version: Version<'_>| versions.push(owned(version));
        while history.read(&mut visit).unwrap() {
            between();
        }
        versions
    }

    #[test]
    fn versions_are_sorted_and_stay_the_same_while_commands_are_applied() {
        let mut store = example();
        let expected = read_all(&mut store.reader().history(), || {});
        assert!(expected.is_sorted() && expected.len() > 1000, "{}", expected.len());

        let mut history = store.reader().history();
        let mut overwrite = || {
            apply(&mut store, &(0..900).map(|n| put(n, 30)).collect::<Vec<_>>());
            let revision = store.reader().revision();
            apply(&mut store, &[Command::Compact(CompactionRequest { revision, physical: false })]);
            while store.reader().sweep() {}
        };
        overwrite();
        for _ in 0..2 {
            assert_eq!(read_all(&mut history, &mut overwrite), expected);
            history.restart();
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
