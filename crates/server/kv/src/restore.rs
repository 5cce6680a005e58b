//! Reads [snapshots](crate::snapshot) and [checkpoints](crate::checkpoint).

pub(crate) mod blocks;

use crate::alarm::Alarm;
use crate::auth::AuthTable;
use crate::checkpoint::Hold;
use crate::command::MemberAttributes;
use crate::encoding::{Decoder, get_varint, unzigzag};
use crate::eviction::Eviction;
use crate::key_value::RangeEnd;
use crate::lease::table::{Lease, LeaseRecords};
use crate::snapshot::{
    AUTH, END, LEASES, LOG, META, SEGMENT, SETTLED, STANDBY, VERSION_WITHOUT_ALARMS,
    VERSION_WITHOUT_AUTH, VERSION_WITHOUT_LEASES, VERSION_WITHOUT_STANDBY, position,
};
use crate::standby::StandbyState;
use crate::store::StoreState;
use crate::store::arena::{Kind, Location};
use crate::store::index::Unindexed;
use crate::store::record::{REVISION_MAX, Record};
use crate::store::value::Value;
use crate::value_file::{Extent, ValueFile};
use blocks::Blocks;
use bytes::Bytes;
use driftless_machine::RestoreError;
use std::io::Read;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Reads a snapshot and returns its state. The content is checked.
pub(crate) fn restore(
    input: &mut dyn Read,
    segment_bytes: usize,
    mut eviction: Option<&Eviction>,
) -> Result<StoreState, RestoreError> {
    let loading = read_blocks(input, segment_bytes, None, |loading| {
        eviction = eviction.filter(|eviction| eviction.evict_now(&mut loading.state));
    });
    Ok(loading?.state)
}

/// Reads a checkpoint, and begins to use the value file. Returns the state, and the extents that the checkpoint refers to.
pub(crate) fn load_checkpoint(
    input: &mut dyn Read,
    segment_bytes: usize,
    Eviction { file, resident_bytes_max, .. }: &Eviction,
) -> Result<(StoreState, Arc<Hold>), RestoreError> {
    let Loading { mut state, extents, .. } = read_blocks(input, segment_bytes, Some(file), |_| {})?;

    state.versioned.arena.end_loading(file, *resident_bytes_max)?;
    file.open(&extents)?;
    Ok((state, Hold::new(file, extents)))
}

/// Reads all blocks, and calls `before_block` for each one but the first. A checkpoint needs its `file`.
fn read_blocks(
    input: &mut dyn Read,
    segment_bytes: usize,
    file: Option<&Arc<ValueFile>>,
    mut before_block: impl FnMut(&mut Loading),
) -> Result<Loading, RestoreError> {
    let mut blocks = Blocks::new();
    let version = blocks.start(input)?;
    if blocks.next(input)? != META {
        return Err(blocks.damaged("the first block does not contain the revision"));
    }
    let mut loading = Loading::begin(blocks.payload(), version, segment_bytes)
        .map_err(|what| blocks.damaged(what))?;
    loading.records.is_checkpoint = file.is_some();
    let mut last = 0;
    loop {
        let kind = blocks.next(input)?;
        let Some(at) = position(kind) else {
            return Err(blocks.damaged("a block has an unknown kind"));
        };
        if at < last {
            return Err(blocks.damaged("the blocks are in the wrong order"));
        }
        last = at;
        before_block(&mut loading);
        let loaded = match (kind, file) {
            (LEASES, _) => loading.load_leases(blocks.payload()),
            (AUTH, _) => loading.load_auth(blocks.payload()),
            (STANDBY, _) => loading.load_standby(blocks.payload()),
            (SETTLED, None) => loading.load(Kind::Settled, blocks.payload()),
            (LOG, None) => loading.load(Kind::Log, blocks.payload()),
            (SEGMENT, Some(file)) => loading.load_segment(blocks.payload(), file),
            (END, _) => {
                loading.end(blocks.payload()).map_err(|what| blocks.damaged(what))?;
                blocks.end(input)?;
                loading.index_keys().map_err(|what| blocks.damaged(what))?;
                return Ok(loading);
            }
            _ => Err("a block is repeated, or belongs to another kind of file"),
        };
        loaded.map_err(|what| blocks.damaged(what))?;
    }
}

/// A state that is being restored.
struct Loading {
    state: StoreState,
    records: Records,
    /// The extents that a checkpoint refers to.
    extents: Vec<Arc<Extent>>,
    /// The number of leases in the snapshot.
    leases: u64,
    /// Whether users and roles are missing.
    needs_auth: bool,
    /// Whether the state of the standby cluster is missing.
    needs_standby: bool,
}

/// The records that were loaded so far.
struct Records {
    unindexed: Unindexed,
    count: u64,
    revision: i64,
    compact_revision: i64,
    /// A checkpoint may also have compacted versions that were still being read.
    is_checkpoint: bool,
    /// Whether any record is attached to a lease.
    has_attached: bool,
    /// Revision and sub-revision of the last record in the log.
    last: (i64, i64),
}

impl Records {
    fn check(&mut self, kind: Kind, record: &Record<'_>) -> Result<(), &'static str> {
        if !record.is_possible_at(self.revision) {
            return Err("a record has invalid values");
        }
        let is_compacted = record.main < self.compact_revision;
        match kind {
            Kind::Settled if !is_compacted || record.value.is_none() && !self.is_checkpoint => {
                Err("a settled record has invalid values")
            }
            Kind::Log
                if is_compacted && !self.is_checkpoint
                    || (record.main, record.sub) <= self.last =>
            {
                Err("the records are in the wrong order")
            }
            Kind::Settled => Ok(()),
            Kind::Log => {
                self.last = (record.main, record.sub);
                Ok(())
            }
        }
    }

    fn push(&mut self, record: &Record<'_>, location: Location) {
        self.unindexed.push(record, location);
        self.has_attached |= record.attached_lease() != 0;
        self.count += 1;
    }
}

impl Loading {
    fn begin(meta: &[u8], version: u32, segment_bytes: usize) -> Result<Self, &'static str> {
        let mut at = 0;
        let revision = get_varint(meta, &mut at).map(unzigzag);
        let compact_revision = get_varint(meta, &mut at).map(unzigzag);
        let (Some(revision), Some(compact_revision)) = (revision, compact_revision) else {
            return Err("the revision is invalid");
        };
        let rest = Bytes::copy_from_slice(&meta[at..]);
        let mut rest = Decoder::new(&rest);
        let (members, learners) = rest
            .list(MemberAttributes::decode)
            .and_then(|members| Ok((members, rest.list(Decoder::i64)?)))
            .map_err(|_| "the data about members is invalid")?;
        let (lease_records, leases) = if version == VERSION_WITHOUT_LEASES {
            (LeaseRecords::default(), 0)
        } else {
            LeaseRecords::decode_head(&mut rest)
                .and_then(|head| Ok((head, rest.u64()?)))
                .map_err(|_| "the data about leases is invalid")?
        };
        let (alarms, needs_standby) = if version > VERSION_WITHOUT_ALARMS {
            rest.list(Alarm::decode)
                .and_then(|alarms| Ok((alarms, rest.bool()?)))
                .map_err(|_| "the alarms are invalid")?
        } else {
            (Vec::new(), version > VERSION_WITHOUT_STANDBY)
        };
        rest.end().map_err(|_| "the first block has unknown data at its end")?;
        if !(1..=REVISION_MAX).contains(&revision) || !(-1..=revision).contains(&compact_revision) {
            return Err("the revisions are invalid");
        }
        let mut state = StoreState::new(segment_bytes);
        state.revision = revision;
        state.compact_revision = compact_revision;
        state.members = members.into_iter().map(|member| (member.id, member)).collect();
        state.learners = learners.into_iter().map(i64::cast_unsigned).collect();
        state.leases.records = lease_records;
        state.alarms = alarms.into_iter().collect();
        let needs_auth = version > VERSION_WITHOUT_AUTH;
        let records = Records {
            unindexed: Unindexed::default(),
            count: 0,
            revision,
            compact_revision,
            is_checkpoint: false,
            has_attached: false,
            last: (1, 0),
        };
        Ok(Self { state, records, extents: Vec::new(), leases, needs_auth, needs_standby })
    }

    fn load_leases(&mut self, payload: &[u8]) -> Result<(), &'static str> {
        let payload = Bytes::copy_from_slice(payload);
        let mut rest = Decoder::new(&payload);
        while rest.end().is_err() {
            let (grant, lease) = Lease::decode(&mut rest).map_err(|_| "a lease is invalid")?;
            if !self.state.leases.records.load(grant, lease) {
                return Err("a lease has invalid values");
            }
        }
        Ok(())
    }

    fn load_auth(&mut self, payload: &[u8]) -> Result<(), &'static str> {
        if !std::mem::take(&mut self.needs_auth) {
            return Err("the users and roles are repeated, or not part of this version");
        }
        let payload = Bytes::copy_from_slice(payload);
        let mut rest = Decoder::new(&payload);
        let table = AuthTable::decode(&mut rest).and_then(|table| rest.end().map(|()| table));
        self.state.auth.table = Arc::new(table.map_err(|_| "the users and roles are invalid")?);
        Ok(())
    }

    fn load_standby(&mut self, payload: &[u8]) -> Result<(), &'static str> {
        if !std::mem::take(&mut self.needs_standby) {
            return Err("the state of the standby is repeated, or not part of this version");
        }
        let payload = Bytes::copy_from_slice(payload);
        let mut rest = Decoder::new(&payload);
        let standby = StandbyState::decode(&mut rest).and_then(|it| rest.end().map(|()| it));
        self.state.standby = Some(standby.map_err(|_| "the state of the standby is invalid")?);
        Ok(())
    }

    fn load(&mut self, kind: Kind, payload: &[u8]) -> Result<(), &'static str> {
        let mut rest = payload;
        while !rest.is_empty() {
            let (record, size) = Record::decode(rest).ok_or("a record is invalid")?;
            let encoded;
            (encoded, rest) = rest.split_at(size);
            self.records.check(kind, &record)?;
            let (head, value) = encoded.split_at(size - record.value.map_or(0, Value::len));
            let location =
                self.state.versioned.arena.append_encoded(kind, record.main, head, value);
            self.records.push(&record, location);
        }
        Ok(())
    }

    fn load_segment(&mut self, payload: &[u8], file: &Arc<ValueFile>) -> Result<(), &'static str> {
        let extent = self.state.versioned.arena.load_segment(payload, file, |kind, record, at| {
            self.records.check(kind, record).map(|()| self.records.push(record, at))
        });
        self.extents.push(extent?);
        Ok(())
    }

    /// Builds the index, counts the keys, and attaches them to their leases.
    fn index_keys(&mut self) -> Result<(), &'static str> {
        let StoreState { index, versioned, leases, live_keys, compact_revision, .. } =
            &mut self.state;
        *index =
            std::mem::take(&mut self.records.unindexed).into_index(versioned, *compact_revision);
        let mut result = Ok(());
        index.visit(versioned, &[], RangeEnd::Open, |entries| {
            for &entry in entries {
                *live_keys += usize::from(!entry.is_deleted());
                if !self.records.is_checkpoint
                    && versioned.len(entry) > 1
                    && versioned.arena.record(versioned.get(entry, 1)).main < *compact_revision
                {
                    result = Err("a key has several settled records");
                }
                if self.records.has_attached {
                    let newest = versioned.arena.record(versioned.newest(entry));
                    leases.move_key(newest.key, 0, newest.attached_lease(), newest.create_revision);
                }
            }
            ControlFlow::Continue(())
        });
        if !self.state.leases.is_consistent() {
            return Err("a key is attached to a missing lease");
        }
        result
    }

    fn end(&self, payload: &[u8]) -> Result<(), &'static str> {
        let mut at = 0;
        if get_varint(payload, &mut at) != Some(self.records.count) || at != payload.len() {
            return Err("records are missing");
        }
        if self.state.leases.records.len() as u64 != self.leases {
            return Err("leases are missing");
        }
        if self.needs_auth {
            return Err("the users and roles are missing");
        }
        if self.needs_standby {
            return Err("the state of the standby is missing");
        }
        // All revisions from the compacted one on must be included.
        if self.records.last.0 != self.state.revision {
            return Err("the last revision is missing");
        }
        Ok(())
    }
}
