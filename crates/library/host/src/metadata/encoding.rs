//! The commands, replies and snapshots of the metadata group as bytes (`docs/contributors/log-format.md`).

use super::command::{Command, Reply};
use super::ids::Slot;
use super::state::{GroupRecord, HostRecord, Move, Placement, State};
use crate::wire::{ID_BYTES, put_ids, put_optional, read_ids, read_optional};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_node::codec::wire::{DecodeError, Reader, put_bytes};
use driftless_node::machine::RestoreError;
use driftless_node::raft::{GroupId, NodeId};

/// The format of snapshots. Format 1 has no retired hosts, and format 2 neither imports nor recoveries.
const FORMAT: u32 = 3;

// The kinds of commands.
const REGISTER: u8 = 1;
const CREATE: u8 = 2;
const DELETE: u8 = 3;
const MOVE: u8 = 4;
const MOVED: u8 = 5;
const PLACE: u8 = 6;
const REMOVE: u8 = 7;
const RETIRE: u8 = 8;
const KEEP: u8 = 9;
const IMPORT: u8 = 10;
const RECOVER: u8 = 11;
const RECOVERED: u8 = 12;
const AFTER_RECOVERIES: u8 = 13;

// The sizes with which a count is checked against the remaining bytes.
const PLACEMENT_BYTES: usize = 24;
const HOST_BYTES_MIN: usize = 28;

/// A reply is one byte: its position in this list, which has the order of the enum.
const REPLIES: [Reply; 5] =
    [Reply::Done, Reply::Exists, Reply::Deleted, Reply::Unknown, Reply::Retired];

impl Command {
    /// The bytes to propose: the kind, the ID of the group or host, and the other fields.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Register { host, incarnation, client_address } => {
                put_head(&mut out, REGISTER, host.0);
                out.put_u64_le(*incarnation);
                put_bytes(&mut out, client_address.as_bytes());
            }
            Self::Create(group, hosts) => {
                put_head(&mut out, CREATE, group.0);
                put_ids(&mut out, hosts.iter());
            }
            Self::Delete(group) => put_head(&mut out, DELETE, group.0),
            Self::Move(group, hosts) => {
                put_head(&mut out, MOVE, group.0);
                put_ids(&mut out, hosts.iter());
            }
            Self::Moved(group, number) => {
                put_head(&mut out, MOVED, group.0);
                out.put_u64_le(*number);
            }
            Self::Place(group, member) => {
                put_head(&mut out, PLACE, group.0);
                out.put_u64_le(member.0);
            }
            Self::Remove(group, member) => {
                put_head(&mut out, REMOVE, group.0);
                out.put_u64_le(member.0);
            }
            Self::Retire(host) => put_head(&mut out, RETIRE, host.0),
            Self::Keep(host) => put_head(&mut out, KEEP, host.0),
            Self::Import(group, hosts, checksum) => {
                put_head(&mut out, IMPORT, group.0);
                put_ids(&mut out, hosts.iter());
                out.put_u64_le(*checksum);
            }
            Self::Recover(group, survivor, hosts) => {
                put_head(&mut out, RECOVER, group.0);
                out.put_u64_le(survivor.0);
                put_ids(&mut out, hosts.iter());
            }
            Self::Recovered(group) => put_head(&mut out, RECOVERED, group.0),
            Self::AfterRecoveries(count, command) => {
                put_head(&mut out, AFTER_RECOVERIES, *count);
                out.put_slice(&command.encode());
            }
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes.clone());
        let kind = reader.u8("the kind")?;
        let id = reader.u64("the ID")?;
        let command = match kind {
            REGISTER => Self::Register {
                host: NodeId(id),
                incarnation: reader.u64("the incarnation")?,
                client_address: reader.address("the address")?,
            },
            CREATE => Self::Create(GroupId(id), read_ids(&mut reader)?),
            DELETE => Self::Delete(GroupId(id)),
            MOVE => Self::Move(GroupId(id), read_ids(&mut reader)?),
            MOVED => Self::Moved(GroupId(id), reader.u64("the move")?),
            PLACE => Self::Place(GroupId(id), NodeId(reader.u64("the member")?)),
            REMOVE => Self::Remove(GroupId(id), NodeId(reader.u64("the member")?)),
            RETIRE => Self::Retire(NodeId(id)),
            KEEP => Self::Keep(NodeId(id)),
            IMPORT => {
                Self::Import(GroupId(id), read_ids(&mut reader)?, reader.u64("the checksum")?)
            }
            RECOVER => Self::Recover(
                GroupId(id),
                NodeId(reader.u64("the survivor")?),
                read_ids(&mut reader)?,
            ),
            RECOVERED => Self::Recovered(GroupId(id)),
            // Nested commands of this kind could overflow the stack.
            AFTER_RECOVERIES if bytes.get(1 + ID_BYTES) != Some(&AFTER_RECOVERIES) => {
                Self::AfterRecoveries(id, Box::new(Self::decode(&reader.rest())?))
            }
            _ => return Err(DecodeError::Invalid { what: "the kind", value: kind.into() }),
        };
        reader.end()?;
        Ok(command)
    }
}

impl Reply {
    pub(super) fn encode(self) -> Bytes {
        Bytes::copy_from_slice(&[self as u8])
    }

    /// Decodes the reply of the state machine.
    pub fn decode(bytes: &[u8]) -> Self {
        let reply = bytes.first().and_then(|byte| REPLIES.get(usize::from(*byte)));
        reply.copied().unwrap_or(Self::Unknown)
    }
}

impl State {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        // Hosts of 0.1.4 can read the snapshot until a command of a newer version has been applied.
        let is_newer = |group: &GroupRecord| group.imported.is_some() || group.recoveries.count > 0;
        let format = if self.groups.values().any(is_newer) { FORMAT } else { 2 };
        out.put_u32_le(format);
        out.put_u64_le(self.issued);
        out.put_u32_le(self.hosts.len() as u32);
        for (id, HostRecord { incarnation, replaced_disks, client_address }) in &self.hosts {
            for word in [id.0, *incarnation, *replaced_disks] {
                out.put_u64_le(word);
            }
            put_bytes(&mut out, client_address.as_bytes());
        }
        put_ids(&mut out, self.retired.iter());
        out.put_u32_le(self.deleted.len() as u32);
        for group in &self.deleted {
            out.put_u64_le(group.0);
        }
        for (id, group) in &self.groups {
            out.put_u64_le(id.0);
            group.put(&mut out, format);
        }
        out.into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, RestoreError> {
        let length = bytes.len();
        let mut reader = Reader::new(bytes);
        let state = match reader.u32("the format") {
            Ok(found) if found > FORMAT => {
                return Err(RestoreError::NewerVersion { found, known: FORMAT });
            }
            Ok(format) => Self::read(&mut reader, format),
            Err(error) => Err(error),
        };
        let offset = (length - reader.remaining()) as u64;
        state.map_err(|_| RestoreError::Damaged { offset, what: "it is no metadata group" })
    }

    fn read(reader: &mut Reader, format: u32) -> Result<Self, DecodeError> {
        let mut state = Self { issued: reader.u64("the number of slots")?, ..Self::default() };
        for _ in 0..reader.count(HOST_BYTES_MIN, "the number of hosts")? {
            let id = NodeId(reader.u64("a host")?);
            let host = HostRecord {
                incarnation: reader.u64("an incarnation")?,
                replaced_disks: reader.u64("the number of disks")?,
                client_address: reader.address("an address")?,
            };
            state.hosts.insert(id, host);
        }
        if format >= 2 {
            state.retired = read_ids(reader)?;
        }
        for _ in 0..reader.count(ID_BYTES, "the number of deleted groups")? {
            state.deleted.insert(GroupId(reader.u64("a deleted group")?));
        }
        while reader.remaining() > 0 {
            let id = GroupId(reader.u64("a group")?);
            state.groups.insert(id, GroupRecord::read(reader, format)?);
        }
        Ok(state)
    }
}

impl GroupRecord {
    fn put(&self, out: &mut BytesMut, format: u32) {
        let Self { initial_members, placed, removed, moving, imported, recoveries } = self;
        put_ids(out, initial_members.iter());
        put_ids(out, removed.iter());
        put_placements(out, placed);
        out.put_u8(moving.is_some().into());
        if let Some(Move { number, hosts }) = moving {
            out.put_u64_le(*number);
            put_ids(out, hosts.iter());
        }
        if format >= 3 {
            put_optional(out, *imported);
            out.put_u64_le(recoveries.count);
            put_optional(out, recoveries.survivor.map(|id| id.0));
            put_placements(out, &recoveries.set_aside);
        }
    }

    fn read(reader: &mut Reader, format: u32) -> Result<Self, DecodeError> {
        let initial_members = read_ids(reader)?;
        let removed = read_ids(reader)?;
        let placed = read_placements(reader)?;
        let mut record = Self { initial_members, placed, removed, ..Self::default() };
        if let Some(number) = read_optional(reader)? {
            record.moving = Some(Move { number, hosts: read_ids(reader)? });
        }
        if format >= 3 {
            record.imported = read_optional(reader)?;
            record.recoveries.count = reader.u64("the number of recoveries")?;
            record.recoveries.survivor = read_optional(reader)?.map(NodeId);
            record.recoveries.set_aside = read_placements(reader)?;
        }
        Ok(record)
    }
}

fn put_head(out: &mut BytesMut, kind: u8, id: u64) {
    out.put_u8(kind);
    out.put_u64_le(id);
}

fn put_placements(out: &mut BytesMut, placements: &[Placement]) {
    out.put_u32_le(placements.len() as u32);
    for placement in placements {
        out.put_u64_le(placement.member.0);
        out.put_u64_le(placement.slot.0);
        out.put_u64_le(placement.replaced_disks);
    }
}

fn read_placements(reader: &mut Reader) -> Result<Vec<Placement>, DecodeError> {
    let mut placements = Vec::new();
    for _ in 0..reader.count(PLACEMENT_BYTES, "the number of members")? {
        placements.push(Placement {
            member: NodeId(reader.u64("a member")?),
            slot: Slot(reader.u64("a slot")?),
            replaced_disks: reader.u64("the number of disks")?,
        });
    }
    Ok(placements)
}
