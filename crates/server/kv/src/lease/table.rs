//! The replicated state of the leases.

use super::changes::{ChangeQueue, LeaseChange, LeaseState};
use super::command::{Checkpoint, GrantId, TTL_MAX, decode_expiry, encode_expiry};
use super::queues::Queues;
use super::shared_map::SharedMap;
use crate::encoding::{DecodeError, Decoder, Encoder};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

/// The approximate memory for a lease, and for an attached key without its bytes.
const LEASE_BYTES: usize = 64;
const ATTACHED_KEY_BYTES: usize = 48;

/// A lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    /// See [`GrantId::number`].
    pub(crate) number: u64,
    /// In seconds.
    pub(crate) ttl: i64,
    /// The value of the lease clock at which it expires, if this is recorded.
    pub(crate) expiry_ms: Option<u64>,
}

/// The part of the state that snapshots contain. Cloning it takes constant time.
#[derive(Clone, Default)]
pub(crate) struct LeaseRecords {
    /// The term of the lessor that manages the leases; 0 before the first one.
    pub(crate) term: u64,
    /// The lease clock.
    pub(crate) clock_ms: u64,
    /// The number of leases that were ever granted.
    granted: u64,
    leases: SharedMap<Lease>,
}

/// The number of events since the process started, including those that it applied again from its
/// log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseCounts {
    /// Leases that were granted.
    pub granted: u64,
    /// Leases that ended, for any reason.
    pub revoked: u64,
    /// Leases that ended because they were not renewed in time.
    pub expired: u64,
}

/// All leases and the keys that are attached to them.
#[derive(Default)]
pub(crate) struct LeaseTable {
    pub(crate) records: LeaseRecords,
    /// The attached keys of each lease that has any. Not in snapshots, because each key's newest
    /// version names its lease.
    attached: BTreeMap<i64, BTreeSet<Box<[u8]>>>,
    attached_bytes: usize,
    pub(crate) queues: Queues,
    /// Receives the changes while a lessor needs them.
    pub(crate) changes: Weak<ChangeQueue>,
    pub(crate) counts: LeaseCounts,
    /// The number of executed lease commands.
    pub(crate) commands: u64,
}

impl LeaseTable {
    pub(crate) fn contains(&self, id: i64) -> bool {
        self.records.leases.get(id).is_some()
    }

    /// The approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.records.leases.len() * LEASE_BYTES + self.attached_bytes
    }

    /// The keys that are attached to a lease, in order.
    pub(crate) fn keys(&self, id: i64) -> impl Iterator<Item = &[u8]> {
        self.attached_keys(id).into_iter().flatten().map(|key| &**key)
    }

    /// The set of the keys that are attached to a lease. `None` if there are none.
    pub(crate) fn attached_keys(&self, id: i64) -> Option<&BTreeSet<Box<[u8]>>> {
        self.attached.get(&id)
    }

    /// The keys of each lease that has any.
    pub(crate) fn all_attached_keys(&self) -> impl Iterator<Item = &BTreeSet<Box<[u8]>>> {
        self.attached.values()
    }

    /// Adds a lease. Returns false if its ID is 0 or in use.
    pub(crate) fn grant(&mut self, id: i64, ttl: i64) -> bool {
        if id == 0 || self.contains(id) {
            return false;
        }
        let ttl = ttl.clamp(1, TTL_MAX);
        self.records.granted = self.records.granted.saturating_add(1);
        let number = self.records.granted;
        self.records.leases.insert(id, Lease { number, ttl, expiry_ms: None });
        self.counts.granted += 1;
        self.report(LeaseChange::Granted { grant: GrantId { id, number }, ttl });
        true
    }

    /// Executes a checkpoint. Returns whether it had an effect.
    pub(crate) fn record(&mut self, checkpoint: &Checkpoint) -> bool {
        let records = &mut self.records;
        if records.term != checkpoint.term || records.clock_ms >= checkpoint.clock_ms {
            return false;
        }
        records.clock_ms = checkpoint.clock_ms;
        for (grant, expiry_ms) in &checkpoint.records {
            if records.get(*grant).is_some_and(|lease| lease.expiry_ms != *expiry_ms)
                && let Some(lease) = records.leases.get_mut(grant.id)
            {
                lease.expiry_ms = *expiry_ms;
            }
        }
        true
    }

    /// Removes a lease. Returns its keys, which must be deleted.
    pub(crate) fn remove(&mut self, id: i64) -> BTreeSet<Box<[u8]>> {
        if let Some(lease) = self.records.leases.remove(id) {
            self.counts.revoked += 1;
            self.report(LeaseChange::Ended(GrantId { id, number: lease.number }));
        }
        let keys = self.attached.remove(&id).unwrap_or_default();
        for key in &keys {
            self.attached_bytes -= attached_bytes(key);
            self.queues.remove(key, id);
        }
        keys
    }

    fn report(&self, change: LeaseChange) {
        if let Some(changes) = self.changes.upgrade() {
            changes.lock().push(change);
        }
    }

    /// A key has a new version, which may have another lease than the previous one; 0 is none.
    #[inline]
    pub(crate) fn move_key(&mut self, key: &[u8], from: i64, to: i64, create_revision: i64) {
        if from != 0 {
            self.queues.remove(key, from);
        }
        if to != 0 {
            self.queues.insert(key, to, create_revision);
        }
        if from == to {
            return;
        }
        if from != 0
            && let Some(keys) = self.attached.get_mut(&from)
            && keys.remove(key)
        {
            self.attached_bytes -= attached_bytes(key);
            if keys.is_empty() {
                self.attached.remove(&from);
            }
        }
        if to != 0 && self.attached.entry(to).or_default().insert(key.into()) {
            self.attached_bytes += attached_bytes(key);
        }
    }

    /// Adds a lease of another database, whose times are in seconds. Returns false if its ID is invalid.
    pub(crate) fn load(&mut self, id: i64, ttl: i64, remaining: Option<i64>) -> bool {
        let is_new = self.grant(id, ttl);
        if is_new
            && let (Some(remaining), Some(lease)) = (remaining, self.records.leases.get_mut(id))
        {
            lease.expiry_ms = Some(expiry_ms(self.records.clock_ms, remaining));
        }
        is_new
    }

    /// Adds or updates a lease of the source of a standby cluster. Its times are in seconds.
    pub(crate) fn copy(&mut self, id: i64, ttl: i64, remaining: Option<i64>) {
        if !self.load(id, ttl, remaining)
            && let Some(lease) = self.records.leases.get_mut(id)
        {
            lease.ttl = ttl.clamp(1, TTL_MAX);
            lease.expiry_ms = remaining.map(|seconds| expiry_ms(self.records.clock_ms, seconds));
        }
    }

    /// Adds a lease of the source that is known only from an attached key. Its TTL follows later.
    pub(crate) fn copy_if_missing(&mut self, id: i64) {
        if id != 0 && !self.contains(id) {
            self.load(id, TTL_MAX, None);
        }
    }

    /// Removes all leases. Their keys must be removed too.
    pub(crate) fn clear(&mut self) {
        let ids: Vec<i64> = self.records.iter().map(|(grant, _)| grant.id).collect();
        for id in ids {
            self.remove(id);
        }
    }

    /// Removes a lease that has no keys.
    pub(crate) fn remove_unattached(&mut self, id: i64) {
        if self.attached_keys(id).is_none() {
            self.remove(id);
        }
    }

    /// Advances the lease clock after a time in which it stood still, so that members of earlier
    /// releases estimate it from now on.
    pub(crate) fn start_clock(&mut self) {
        // A snapshot of unused records may omit the clock, so that members would differ.
        if !self.records.are_unused() {
            self.records.clock_ms = self.records.clock_ms.saturating_add(1);
        }
        self.commands += 1;
    }

    /// The IDs of missing leases to which keys are attached.
    pub(crate) fn missing(&self) -> Vec<i64> {
        self.attached.keys().copied().filter(|id| !self.contains(*id)).collect()
    }

    /// Whether all keys are attached to existing leases. To be checked after a restore.
    pub(crate) fn is_consistent(&self) -> bool {
        self.attached.keys().all(|id| self.contains(*id))
    }
}

/// The value of the lease clock after this many seconds.
fn expiry_ms(clock_ms: u64, remaining: i64) -> u64 {
    clock_ms.saturating_add(remaining.clamp(1, TTL_MAX).cast_unsigned() * 1000)
}

fn attached_bytes(key: &[u8]) -> usize {
    key.len() + ATTACHED_KEY_BYTES
}

impl LeaseRecords {
    /// Whether there was never a lease or a lessor, as in stores of programs without leases.
    pub(crate) fn are_unused(&self) -> bool {
        self.term == 0 && self.granted == 0
    }

    pub(crate) fn len(&self) -> usize {
        self.leases.len()
    }

    /// All leases, in an order that depends only on their IDs.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (GrantId, Lease)> {
        self.leases.iter().map(with_grant)
    }

    /// Numbers the leases as if they were the only ones ever granted, in the order of their IDs.
    pub(crate) fn renumber(&mut self) {
        let mut ids: Vec<i64> = self.leases.iter().map(|(id, _)| id).collect();
        ids.sort_unstable();
        self.granted = ids.len() as u64;
        for (number, id) in (1..).zip(ids) {
            self.leases.get_mut(id).expect("listed above").number = number;
        }
    }

    /// A part of the leases. `None` after the last one.
    pub(crate) fn shard(&self, number: usize) -> Option<impl Iterator<Item = (GrantId, Lease)>> {
        Some(self.leases.shard(number)?.map(with_grant))
    }

    pub(crate) fn state(&self, id: i64) -> Option<LeaseState> {
        let Lease { number, ttl, expiry_ms } = *self.leases.get(id)?;
        Some(LeaseState { grant: GrantId { id, number }, ttl, expiry_ms })
    }

    /// All leases, in any order.
    pub(crate) fn states(&self) -> Vec<LeaseState> {
        let state = |(grant, Lease { ttl, expiry_ms, .. })| LeaseState { grant, ttl, expiry_ms };
        self.iter().map(state).collect()
    }

    /// The lease of this grant, unless it has ended.
    pub(crate) fn get(&self, grant: GrantId) -> Option<&Lease> {
        self.leases.get(grant.id).filter(|lease| lease.number == grant.number)
    }

    /// Encodes everything but the leases.
    pub(crate) fn encode_head(&self, out: &mut Encoder) {
        out.u64(self.term);
        out.u64(self.clock_ms);
        out.u64(self.granted);
    }

    pub(crate) fn decode_head(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (term, clock_ms, granted) = (input.u64()?, input.u64()?, input.u64()?);
        let records = Self { term, clock_ms, granted, leases: SharedMap::default() };
        // A release has started the clock of unused records too, and not kept it on every member.
        Ok(if records.are_unused() { Self::default() } else { records })
    }

    /// Adds a lease of a snapshot. Returns false if it is invalid.
    pub(crate) fn load(&mut self, grant: GrantId, lease: Lease) -> bool {
        grant.id != 0
            && (1..=self.granted).contains(&grant.number)
            && (1..=TTL_MAX).contains(&lease.ttl)
            && self.leases.insert(grant.id, lease).is_none()
    }
}

fn with_grant((id, lease): (i64, &Lease)) -> (GrantId, Lease) {
    (GrantId { id, number: lease.number }, *lease)
}

impl Lease {
    pub(crate) fn encode(self, id: i64, out: &mut Encoder) {
        GrantId { id, number: self.number }.encode(out);
        out.i64(self.ttl);
        encode_expiry(out, self.expiry_ms);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<(GrantId, Self), DecodeError> {
        let grant = GrantId::decode(input)?;
        let (ttl, expiry_ms) = (input.i64()?, decode_expiry(input)?);
        Ok((grant, Self { number: grant.number, ttl, expiry_ms }))
    }
}
