//! Reads [snapshots](crate::snapshot).

use crate::auth::AuthTable;
use crate::command::MemberAttributes;
use crate::encoding::{Decoder, get_varint, unzigzag};
use crate::eviction::Eviction;
use crate::lease::table::{Lease, LeaseRecords};
use crate::snapshot::{
    AUTH, BLOCK_BYTES, BLOCK_HEAD_BYTES, END, LEASES, LOG, MAGIC, META, SETTLED, STANDBY, VERSION,
    VERSION_WITHOUT_AUTH, VERSION_WITHOUT_LEASES, VERSION_WITHOUT_STANDBY, checksum, position,
};
use crate::standby::StandbyState;
use crate::store::State;
use crate::store::arena::Kind;
use crate::store::record::{REVISION_MAX, Record};
use bytes::Bytes;
use driftless_machine::RestoreError;
use std::io::{self, Read};
use std::sync::Arc;

/// Reads a snapshot and returns its state. The content is checked.
pub(crate) fn restore(
    input: &mut dyn Read,
    segment_bytes: usize,
    mut eviction: Option<&Eviction>,
) -> Result<State, RestoreError> {
    let mut blocks = Blocks::new(input);
    let version = blocks.start()?;
    if blocks.next()? != META {
        return Err(blocks.damaged("the first block does not contain the revision"));
    }
    let mut loading = Loading::begin(blocks.payload(), version, segment_bytes)
        .map_err(|what| blocks.damaged(what))?;
    let mut last = 0;
    loop {
        let kind = blocks.next()?;
        let Some(at) = position(kind) else {
            return Err(blocks.damaged("a block has an unknown kind"));
        };
        if at < last {
            return Err(blocks.damaged("the blocks are in the wrong order"));
        }
        last = at;
        let loaded = match kind {
            LEASES => loading.load_leases(blocks.payload()),
            AUTH => loading.load_auth(blocks.payload()),
            STANDBY => loading.load_standby(blocks.payload()),
            SETTLED => loading.load(Kind::Settled, blocks.payload()),
            LOG => loading.load(Kind::Log, blocks.payload()),
            END => {
                let state = loading.end(blocks.payload()).map_err(|what| blocks.damaged(what))?;
                blocks.end()?;
                return Ok(state);
            }
            _ => Err("the first block is repeated"),
        };
        loaded.map_err(|what| blocks.damaged(what))?;
        eviction = eviction.filter(|eviction| eviction.evict_now(&mut loading.state));
    }
}

/// Reads the blocks of a snapshot.
struct Blocks<'a> {
    input: &'a mut dyn Read,
    offset: u64,
    number: u64,
    /// Begins with the payload of the last block.
    buffer: Vec<u8>,
    length: usize,
}

impl<'a> Blocks<'a> {
    fn new(input: &'a mut dyn Read) -> Self {
        // Nearly all blocks fit into this buffer.
        Self { input, offset: 0, number: 0, buffer: vec![0; 2 * BLOCK_BYTES], length: 0 }
    }

    /// The payload of the last block.
    fn payload(&self) -> &[u8] {
        &self.buffer[..self.length]
    }

    fn damaged(&self, what: &'static str) -> RestoreError {
        RestoreError::Damaged { offset: self.offset, what }
    }

    /// Reads the version.
    fn start(&mut self) -> Result<u32, RestoreError> {
        let mut magic = [0; 8];
        self.read_exact(&mut magic)?;
        if magic != MAGIC {
            return Err(self.damaged("this is not a snapshot of a key-value store"));
        }
        let mut version = [0; 4];
        self.read_exact(&mut version)?;
        match u32::from_le_bytes(version) {
            0 => Err(self.damaged("format 0 does not exist")),
            found @ ..=VERSION => Ok(found),
            found => Err(RestoreError::NewerVersion { found, known: VERSION }),
        }
    }

    /// Reads the next block and returns its kind.
    fn next(&mut self) -> Result<u8, RestoreError> {
        let mut head = [0; BLOCK_HEAD_BYTES];
        self.read_exact(&mut head)?;
        let kind = head[0];
        let length: [u8; 8] = head[1..9].try_into().expect("eight bytes");
        let expected: [u8; 4] = head[9..].try_into().expect("four bytes");
        let limit = u64::from_le_bytes(length);
        self.length = if limit <= self.buffer.len() as u64 {
            read_up_to(self.input, &mut self.buffer[..limit as usize])?
        } else {
            // Allocate memory while reading, and not by the length, which may be wrong.
            self.buffer.clear();
            (&mut *self.input).take(limit).read_to_end(&mut self.buffer)?
        };
        self.offset += self.length as u64;
        if self.length as u64 != limit {
            return Err(self.damaged("the snapshot ends too early"));
        }
        if checksum(self.number, kind, length, self.payload()) != u32::from_le_bytes(expected) {
            return Err(self.damaged("a block does not match its checksum"));
        }
        self.number += 1;
        Ok(kind)
    }

    fn end(&mut self) -> Result<(), RestoreError> {
        let mut byte = [0];
        match self.input.read(&mut byte)? {
            0 => Ok(()),
            _ => Err(self.damaged("there is data after the end")),
        }
    }

    fn read_exact(&mut self, bytes: &mut [u8]) -> Result<(), RestoreError> {
        self.input.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged("the snapshot ends too early"),
            _ => RestoreError::Io(error),
        })?;
        self.offset += bytes.len() as u64;
        Ok(())
    }
}

/// Reads until `bytes` is full or the input ends. Returns the number of bytes.
fn read_up_to(input: &mut dyn Read, bytes: &mut [u8]) -> io::Result<usize> {
    let mut length = 0;
    while length < bytes.len() {
        match input.read(&mut bytes[length..]) {
            Ok(0) => break,
            Ok(read) => length += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(length)
}

/// A state that is being restored.
struct Loading {
    state: State,
    records: u64,
    /// The number of leases in the snapshot.
    leases: u64,
    /// Whether users and roles are missing.
    needs_auth: bool,
    /// Whether the state of the standby cluster is missing.
    needs_standby: bool,
    /// Revision and sub-revision of the last record in the log.
    last: (i64, i64),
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
        rest.end().map_err(|_| "the first block has unknown data at its end")?;
        if !(1..=REVISION_MAX).contains(&revision) || !(-1..=revision).contains(&compact_revision) {
            return Err("the revisions are invalid");
        }
        let mut state = State::new(segment_bytes);
        state.revision = revision;
        state.compact_revision = compact_revision;
        state.members = members.into_iter().map(|member| (member.id, member)).collect();
        state.learners = learners.into_iter().map(i64::cast_unsigned).collect();
        state.leases.records = lease_records;
        let needs_auth = version > VERSION_WITHOUT_AUTH;
        let needs_standby = version > VERSION_WITHOUT_STANDBY;
        Ok(Self { state, records: 0, leases, needs_auth, needs_standby, last: (1, 0) })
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
            self.check(kind, &record)?;
            if !self.state.load_encoded(kind, &record, encoded) {
                return Err("the records are in the wrong order");
            }
            self.records += 1;
        }
        Ok(())
    }

    fn check(&mut self, kind: Kind, record: &Record<'_>) -> Result<(), &'static str> {
        let compacted = self.state.compact_revision;
        if !record.is_possible_at(self.state.revision) {
            return Err("a record has invalid values");
        }
        match kind {
            Kind::Settled if record.main >= compacted || record.value.is_none() => {
                Err("a settled record has invalid values")
            }
            Kind::Log if record.main < compacted || (record.main, record.sub) <= self.last => {
                Err("the records are in the wrong order")
            }
            Kind::Settled => Ok(()),
            Kind::Log => {
                self.last = (record.main, record.sub);
                Ok(())
            }
        }
    }

    fn end(self, payload: &[u8]) -> Result<State, &'static str> {
        let mut at = 0;
        if get_varint(payload, &mut at) != Some(self.records) || at != payload.len() {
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
        if !self.state.leases.is_consistent() {
            return Err("a key is attached to a missing lease");
        }
        // All revisions from the compacted one on must be included.
        if self.last.0 != self.state.revision {
            return Err("the last revision is missing");
        }
        Ok(self.state)
    }
}
