//! The hashes with which operators compare members.

use super::Reader;
use crate::encoding::Encoder;
use crate::key_value::RangeEnd;
use crate::reply::ReadError;
use crate::store::record::Record;
use crate::store::value::ValueBuffer;
use crate::store::{At, StoreState};
use crate::version::{Version, visit_record};
use parking_lot::RwLockReadGuard;
use std::ops::ControlFlow;

/// The result of [`Reader::hash`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// A hash of all readable versions.
    pub hash: u64,
    /// The last revision in the hash.
    pub revision: i64,
    /// The compacted revision at that time; -1 before the first compaction.
    pub compact_revision: i64,
}

impl Reader {
    /// A hash of all versions that are readable up to `revision` (0: the latest). It is equal
    /// on all members with the same revision and compacted revision. It does not depend on
    /// which obsolete versions have been removed, or on restored snapshots.
    pub fn hash(&self, revision: i64) -> Result<StateHash, ReadError> {
        loop {
            if let Some(answer) = self.try_hash(revision, false) {
                return answer;
            }
        }
    }

    /// A hash of the whole store: the versions in [`Reader::hash`], the leases, the users and roles, the
    /// data about members, and the state of a standby.
    pub fn hash_all(&self) -> Result<StateHash, ReadError> {
        loop {
            if let Some(answer) = self.try_hash(0, true) {
                return answer;
            }
        }
    }

    fn try_hash(&self, revision: i64, is_whole: bool) -> Option<Result<StateHash, ReadError>> {
        let mut state = self.shared.state.read();
        let revision = match state.readable(revision) {
            Ok(At::Latest) => state.revision,
            Ok(At::Revision(revision)) => revision,
            Err(error) => return Some(Err(error)),
        };
        let compact_revision = state.compact_revision;
        let pin = self.shared.pin(&state, compact_revision);
        let mut hashing = Hashing::new(compact_revision, revision);
        if is_whole {
            hashing.tables(&state);
        }

        loop {
            let flow = hashing.collect(&state);
            // Commands are applied while the values are read.
            RwLockReadGuard::unlocked_fair(&mut state, || hashing.hash_collected());
            if flow.is_break() {
                break;
            }
            if pin.is_outdated() {
                return None;
            }
        }
        Some(Ok(StateHash { hash: hashing.finish(), revision, compact_revision }))
    }
}

/// A hash that is computed in several steps.
pub(crate) struct Hashing {
    compact_revision: i64,
    revision: i64,
    next_key: Vec<u8>,
    /// The number of this key's versions that are in the hash.
    hashed: usize,
    /// The records of the current step.
    step: ValueBuffer,
    hash: u64,
}

/// The approximate limits of a step.
const STEP_VERSIONS: usize = 512;
const STEP_BYTES: usize = 128 << 10;

impl Hashing {
    pub(crate) fn new(compact_revision: i64, revision: i64) -> Self {
        let mut hashing = Self {
            compact_revision,
            revision,
            next_key: Vec::new(),
            hashed: 0,
            step: ValueBuffer::default(),
            hash: 0,
        };
        hashing.word(compact_revision as u64);
        hashing.word(revision as u64);
        hashing
    }

    /// Finds the next records.
    fn collect(&mut self, state: &StoreState) -> ControlFlow<()> {
        let from = std::mem::take(&mut self.next_key);
        let mut budget = STEP_VERSIONS;
        let mut stopped_at = None;
        state.index.visit(&state.versioned, &from, RangeEnd::Open, |entries| {
            for entry in entries {
                if budget == 0 {
                    stopped_at = Some(*entry);
                    return ControlFlow::Break(());
                }
                budget -= 1;
                // The retained versions do not change while the revision is pinned.
                let retained =
                    state.versioned.retained(*entry, self.compact_revision, self.revision);
                for n in retained.skip(self.hashed) {
                    if budget == 0 || self.step.len() >= STEP_BYTES {
                        stopped_at = Some(*entry);
                        return ControlFlow::Break(());
                    }
                    budget -= 1;
                    self.hashed += 1;
                    let location = state.versioned.get(*entry, n);
                    state.versioned.arena.record(location).encode(&mut self.step);
                }
                self.hashed = 0;
            }
            ControlFlow::Continue(())
        });
        match stopped_at {
            Some(entry) => {
                self.next_key = state.versioned.key(entry).to_vec();
                ControlFlow::Continue(())
            }
            None => ControlFlow::Break(()),
        }
    }

    fn hash_collected(&mut self) {
        let mut step = std::mem::take(&mut self.step);
        for record in Record::all_in(step.load()) {
            visit_record(record, &mut |version| self.version(&version));
        }
        step.clear();
        self.step = step;
    }

    /// All content besides the versions.
    pub(crate) fn tables(&mut self, state: &StoreState) {
        self.members(state);
        self.leases(state);
        self.auth(state);
        self.standby(state);
    }

    fn members(&mut self, state: &StoreState) {
        for member in state.members.values() {
            self.word(member.id);
            self.bytes(&member.name);
            member.client_urls.iter().for_each(|url| self.bytes(url));
        }
        state.learners.iter().for_each(|learner| self.word(*learner));
    }

    fn leases(&mut self, state: &StoreState) {
        for (grant, lease) in state.leases.records.iter() {
            self.word(grant.id as u64);
            self.word(grant.number);
            self.word(lease.ttl as u64);
            self.word(lease.expiry_ms.unwrap_or(u64::MAX));
        }
    }

    fn auth(&mut self, state: &StoreState) {
        if !state.auth.table.is_unused() {
            let mut encoded = Encoder::with_capacity(0);
            state.auth.table.encode(&mut encoded);
            self.bytes(&encoded.finish());
        }
    }

    fn standby(&mut self, state: &StoreState) {
        if let Some(standby) = &state.standby {
            let mut encoded = Encoder::with_capacity(0);
            standby.encode(&mut encoded);
            self.bytes(&encoded.finish());
        }
    }

    pub(crate) fn version(&mut self, version: &Version<'_>) {
        self.word(version.revision as u64);
        self.word(version.sub_revision as u64);
        self.word(version.create_revision as u64);
        self.word(version.version as u64);
        self.word(version.lease as u64);
        self.bytes(version.key);
        self.word(u64::from(version.value.is_some()));
        self.bytes(version.value.unwrap_or_default());
    }

    fn word(&mut self, word: u64) {
        self.hash = (self.hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(31);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.word(u64::from_le_bytes(*word));
        }
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.word(u64::from_le_bytes(last));
    }

    pub(crate) fn finish(mut self) -> u64 {
        self.word(0);
        self.hash ^= self.hash >> 29;
        self.word(0);
        self.hash
    }
}
