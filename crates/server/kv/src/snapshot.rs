//! Snapshots: the readable content of a store, as a stream of bytes. [`restore`](crate::restore) reads
//! them.
//!
//! Format: a magic number and the version, then blocks:
//!
//! ```text
//! kind     1 byte    1 meta, 2 settled, 3 log, 4 end, 5 leases, 6 segment, 16 auth, 17 standby
//! length   8 bytes   of the payload, little-endian, as the next
//! crc32c   4 bytes   over the block's number, its kind, length and payload
//! payload
//! ```
//!
//! The order of the blocks is:
//!
//! 1. One *meta* block: revision, compacted revision, the attributes of the members, and which
//!    of them were added as learners. Since version 2 also the lease clock, the term of the lessor,
//!    and the number of leases. Since version 5 also the alarms, and whether there is a standby block.
//! 2. *Lease* blocks, since version 2: all leases.
//! 3. One *auth* block, since version 3: the users and roles.
//! 4. One *standby* block, since version 4: the state of a standby cluster.
//! 5. *Settled* blocks: the versions from before the compacted revision that are readable at
//!    it, sorted by key.
//! 6. *Log* blocks: all records from the compacted revision on, sorted by revision, because
//!    watchers need their events.
//! 7. One *end* block: the number of records.
//!
//! A [checkpoint](crate::checkpoint) has *segment* blocks instead of the settled and log blocks.
//!
//! A store is written in the lowest version that has all of its content: version 1 without leases,
//! version 2 without users and roles, version 3 if it is no standby, version 4 without alarms. Programs
//! that do not know them can then read it. Each of these is added only after all members have agreed on
//! a version that has it.
//!
//! The block boundaries depend only on the content, so the same state has the same snapshot on
//! every member. Members [compare](crate::comparison) these bytes, so any change of them needs a new
//! version of the state machine.
//!
//! The [versions](crate::frozen_versions) are read in steps while more commands are applied.

use crate::alarm::Alarm;
use crate::auth::AuthTable;
use crate::checkpoint::{FrozenSegments, Hold};
use crate::command::MemberAttributes;
use crate::encoding::{Encoder, put_varint, zigzag};
use crate::frozen_versions::{Content, FrozenVersions, Order};
use crate::lease::table::LeaseRecords;
use crate::shared::Shared;
use crate::standby::StandbyState;
use crate::store::value::ValueBuffer;
use driftless_machine::Snapshot;
use driftless_machine::internal::Forkable;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

pub(crate) const MAGIC: [u8; 8] = *b"DRIFTLKV";
/// The length of the magic number and the version.
pub(crate) const START_BYTES: usize = MAGIC.len() + size_of::<u32>();
pub(crate) const VERSION: u32 = 5;
pub(crate) const VERSION_WITHOUT_ALARMS: u32 = 4;
pub(crate) const VERSION_WITHOUT_STANDBY: u32 = 3;
pub(crate) const VERSION_WITHOUT_AUTH: u32 = 2;
pub(crate) const VERSION_WITHOUT_LEASES: u32 = 1;
/// A block is complete at this size. Only a single large record can make one larger.
pub(crate) const BLOCK_BYTES: usize = 64 << 10;
pub(crate) const BLOCK_HEAD_BYTES: usize = 13;

pub(crate) const META: u8 = 1;
pub(crate) const SETTLED: u8 = 2;
pub(crate) const LOG: u8 = 3;
pub(crate) const END: u8 = 4;
pub(crate) const LEASES: u8 = 5;
pub(crate) const SEGMENT: u8 = 6;
pub(crate) const AUTH: u8 = 16;
pub(crate) const STANDBY: u8 = 17;

/// The position of a kind of block in a snapshot. `None` if the kind is unknown.
pub(crate) fn position(kind: u8) -> Option<usize> {
    [META, LEASES, AUTH, STANDBY, SETTLED, LOG, SEGMENT, END]
        .iter()
        .position(|known| *known == kind)
}

/// A frozen state.
#[derive(Clone)]
pub(crate) struct FrozenState {
    revision: i64,
    compact_revision: i64,
    members: Vec<MemberAttributes>,
    learners: BTreeSet<u64>,
    leases: LeaseRecords,
    auth: Arc<AuthTable>,
    standby: Option<StandbyState>,
    alarms: BTreeSet<Alarm>,
    /// The blocks after those of the tables, until they are next.
    records_part: Next,
    content: Content,
    next: Next,
    /// The records of the current block.
    block: ValueBuffer,
    blocks: u64,
    records: u64,
    /// Encoded bytes that have not been read, from `ready_from` on.
    ready: Vec<u8>,
    ready_from: usize,
}

/// The next part of the snapshot.
#[derive(Clone)]
enum Next {
    Meta,
    /// From this shard on.
    Leases(usize),
    Auth,
    Versions(FrozenVersions),
    Segments(FrozenSegments),
    End,
    Nothing,
}

impl FrozenState {
    /// With `hold`, it is a checkpoint, which adds its extents there.
    pub(crate) fn new(shared: &Arc<Shared>, hold: Option<Arc<Hold>>) -> Self {
        let state = shared.state.read();
        let records_part = match hold {
            Some(hold) => Next::Segments(FrozenSegments::new(shared, &state, hold)),
            None => Next::Versions(FrozenVersions::new(shared, &state, Order::Key)),
        };
        let (revision, compact_revision) = (state.revision, state.compact_revision);
        let members = state.members.values().cloned().collect();
        let learners = state.learners.clone();
        let leases = state.leases.records.clone();
        let auth = Arc::clone(&state.auth.table);
        let standby = state.standby.clone();
        let alarms = state.alarms.clone();
        drop(state);
        Self {
            revision,
            compact_revision,
            members,
            learners,
            leases,
            auth,
            standby,
            alarms,
            records_part,
            content: Content::Value,
            next: Next::Meta,
            block: ValueBuffer::default(),
            blocks: 0,
            records: 0,
            ready: Vec::new(),
            ready_from: 0,
        }
    }

    /// The state for a comparison, which reads no values.
    pub(crate) fn with_hashes(shared: &Arc<Shared>) -> Self {
        Self { content: Content::Hash, ..Self::new(shared, None) }
    }

    /// The lowest version that has all of the content.
    fn version(&self) -> u32 {
        match () {
            () if !self.alarms.is_empty() => VERSION,
            () if self.standby.is_some() => VERSION_WITHOUT_ALARMS,
            () if !self.auth.is_unused() => VERSION_WITHOUT_STANDBY,
            () if !self.leases.are_unused() => VERSION_WITHOUT_AUTH,
            () => VERSION_WITHOUT_LEASES,
        }
    }

    /// Encodes the next bytes.
    fn step(&mut self) -> io::Result<()> {
        self.next = match std::mem::replace(&mut self.next, Next::Nothing) {
            Next::Meta => {
                // This ends the pin, which must not wait until a slow reader has the tables.
                if let Next::Versions(versions) = &self.records_part {
                    versions.remaining()?;
                }

                let version = self.version();
                self.ready.extend_from_slice(&MAGIC);
                self.ready.extend_from_slice(&version.to_le_bytes());
                put_varint(self.block.bytes_mut(), zigzag(self.revision));
                put_varint(self.block.bytes_mut(), zigzag(self.compact_revision));
                let mut members = Encoder::with_capacity(64);
                members.count(self.members.len());
                for attributes in &self.members {
                    attributes.encode(&mut members);
                }
                members.count(self.learners.len());
                for learner in &self.learners {
                    members.i64(learner.cast_signed());
                }
                if version != VERSION_WITHOUT_LEASES {
                    self.leases.encode_head(&mut members);
                    members.count(self.leases.len());
                }
                if version > VERSION_WITHOUT_ALARMS {
                    members.count(self.alarms.len());
                    for alarm in &self.alarms {
                        alarm.encode(&mut members);
                    }
                    members.u8(u8::from(self.standby.is_some()));
                }
                self.block.bytes_mut().extend_from_slice(&members.finish());
                self.close_block(META);
                Next::Leases(0)
            }
            Next::Leases(shard) => self.leases(shard),
            Next::Auth => {
                if self.version() > VERSION_WITHOUT_AUTH {
                    let mut auth = Encoder::with_capacity(1024);
                    self.auth.encode(&mut auth);
                    self.block.bytes_mut().extend_from_slice(&auth.finish());
                    self.close_block(AUTH);
                }
                if let Some(state) = &self.standby {
                    let mut standby = Encoder::with_capacity(64);
                    state.encode(&mut standby);
                    self.block.bytes_mut().extend_from_slice(&standby.finish());
                    self.close_block(STANDBY);
                }
                std::mem::replace(&mut self.records_part, Next::Nothing)
            }
            Next::Segments(segments) => self.segment(segments)?,
            Next::Versions(versions) => self.versions(versions)?,
            Next::End => {
                put_varint(self.block.bytes_mut(), self.records);
                self.close_block(END);
                Next::Nothing
            }
            Next::Nothing => Next::Nothing,
        };
        Ok(())
    }

    /// Adds a segment to a checkpoint.
    fn segment(&mut self, segments: FrozenSegments) -> io::Result<Next> {
        let Some((segments, records)) = segments.next(self.block.bytes_mut())? else {
            return Ok(Next::End);
        };
        self.records += records;
        self.close_block(SEGMENT);
        Ok(Next::Segments(segments))
    }

    /// Adds leases.
    fn leases(&mut self, mut shard: usize) -> Next {
        while self.block.len() < BLOCK_BYTES {
            let Some(leases) = self.leases.shard(shard) else {
                self.close_block(LEASES);
                return Next::Auth;
            };
            let mut encoded = Encoder::with_capacity(0);
            leases.for_each(|(grant, lease)| lease.encode(grant.id, &mut encoded));
            self.block.bytes_mut().extend_from_slice(&encoded.finish());
            shard += 1;
        }
        self.close_block(LEASES);
        Next::Leases(shard)
    }

    /// Adds versions to a settled block or a log block.
    fn versions(&mut self, mut versions: FrozenVersions) -> io::Result<Next> {
        let (settled, all) = versions.remaining()?;
        let (kind, of_kind) = if settled > 0 { (SETTLED, settled) } else { (LOG, all) };
        let added = versions.encode(of_kind, self.content, BLOCK_BYTES, &mut self.block)?;
        self.records += added as u64;

        if added == of_kind || self.block.len() >= BLOCK_BYTES {
            versions.load(&mut self.block)?;
            self.close_block(kind);
        }
        Ok(if added < all { Next::Versions(versions) } else { Next::End })
    }

    fn close_block(&mut self, kind: u8) {
        let block = self.block.bytes_mut();
        if block.is_empty() {
            return;
        }
        put_block(&mut self.ready, self.blocks, kind, block);
        block.clear();
        self.blocks += 1;
    }
}

impl Snapshot for FrozenState {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        let mut wanted = bytes_max.max(1);
        while wanted > 0 {
            if self.ready_from == self.ready.len() {
                self.ready.clear();
                self.ready_from = 0;
                if matches!(self.next, Next::Nothing) {
                    return Ok(());
                }
                // Each segment may cost a MiB of writes, so the caller gets the chance to pause.
                if matches!(self.next, Next::Segments(_)) && wanted < bytes_max {
                    return Ok(());
                }
                self.step()?;
                continue;
            }
            let ready = &self.ready[self.ready_from..];
            let taken = ready.len().min(wanted);
            out.extend_from_slice(&ready[..taken]);
            self.ready_from += taken;
            wanted -= taken;
        }
        Ok(())
    }
}

impl Forkable for FrozenState {
    fn fork(&self) -> Box<dyn Forkable> {
        Box::new(self.clone())
    }
}

/// Appends the block with this number to `out`.
pub(crate) fn put_block(out: &mut Vec<u8>, number: u64, kind: u8, payload: &[u8]) {
    let length = (payload.len() as u64).to_le_bytes();
    out.push(kind);
    out.extend_from_slice(&length);
    out.extend_from_slice(&checksum(number, kind, length, payload).to_le_bytes());
    out.extend_from_slice(payload);
}

/// The checksum of a block.
pub(crate) fn checksum(number: u64, kind: u8, length: [u8; 8], payload: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&number.to_le_bytes());
    let crc = crc32c::crc32c_append(crc, &[kind]);
    let crc = crc32c::crc32c_append(crc, &length);
    crc32c::crc32c_append(crc, payload)
}
