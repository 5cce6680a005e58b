//! The commands, replies and snapshots of the directory as bytes (`docs/contributors/log-format.md`).

use super::{Command, GroupRecord, HostRecord, Placement, Reply, Slot, State};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_node::codec::wire::{DecodeError, Reader, put_bytes};
use driftless_node::machine::RestoreError;
use driftless_node::raft::{GroupId, NodeId};

const FORMAT: u32 = 2;
const REPLIES: [Reply; 5] =
    [Reply::Done, Reply::Exists, Reply::Deleted, Reply::Unknown, Reply::Retired];

impl Command {
    /// The bytes to propose: the kind, the ID of the group or host, and the other fields.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        let mut begin = |kind: u8, words: &[u64]| {
            out.put_u8(kind);
            for word in words {
                out.put_u64_le(*word);
            }
        };
        match self {
            Self::Register { host, incarnation, client_address } => {
                begin(1, &[host.0, *incarnation]);
                put_bytes(&mut out, client_address.as_bytes());
            }
            Self::Create(group, hosts) | Self::Move(group, hosts) => {
                begin(if matches!(self, Self::Create(..)) { 2 } else { 4 }, &[group.0]);
                put_ids(&mut out, hosts.iter());
            }
            Self::Delete(group) => begin(3, &[group.0]),
            Self::Moved(group, number) => begin(5, &[group.0, *number]),
            Self::Place(group, member) => begin(6, &[group.0, member.0]),
            Self::Remove(group, member) => begin(7, &[group.0, member.0]),
            Self::Retire(host) => begin(8, &[host.0]),
            Self::Keep(host) => begin(9, &[host.0]),
        }
        out.freeze()
    }

    pub(super) fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes.clone());
        let (kind, id) = (reader.u8("the kind")?, reader.u64("the ID")?);
        let command = match kind {
            1 => Self::Register {
                host: NodeId(id),
                incarnation: reader.u64("the incarnation")?,
                client_address: reader.address("the address")?,
            },
            2 => Self::Create(GroupId(id), ids(&mut reader)?),
            3 => Self::Delete(GroupId(id)),
            4 => Self::Move(GroupId(id), ids(&mut reader)?),
            5 => Self::Moved(GroupId(id), reader.u64("the move")?),
            6 => Self::Place(GroupId(id), NodeId(reader.u64("the member")?)),
            7 => Self::Remove(GroupId(id), NodeId(reader.u64("the member")?)),
            8 => Self::Retire(NodeId(id)),
            9 => Self::Keep(NodeId(id)),
            _ => return Err(DecodeError::Invalid { what: "the kind", value: kind.into() }),
        };
        reader.end().map(|()| command)
    }

    pub(super) fn group(&self) -> Option<GroupId> {
        match *self {
            Self::Register { .. } | Self::Retire(_) | Self::Keep(_) => None,
            Self::Create(group, _)
            | Self::Delete(group)
            | Self::Move(group, _)
            | Self::Moved(group, _)
            | Self::Place(group, _)
            | Self::Remove(group, _) => Some(group),
        }
    }
}

impl Reply {
    pub(super) fn encode(self) -> Bytes {
        Bytes::from_static(&[0, 1, 2, 3, 4]).slice(self as usize..=self as usize)
    }

    /// Decodes the reply of the state machine.
    pub fn decode(bytes: &[u8]) -> Self {
        let reply = bytes.first().and_then(|byte| REPLIES.get(usize::from(*byte)));
        reply.copied().unwrap_or(Self::Unknown)
    }
}

impl State {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        out.put_u32_le(FORMAT);
        out.put_u64_le(self.issued);
        out.put_u32_le(self.hosts.len() as u32);
        for (id, HostRecord { incarnation, disk, client_address }) in &self.hosts {
            for word in [id.0, *incarnation, *disk] {
                out.put_u64_le(word);
            }
            put_bytes(&mut out, client_address.as_bytes());
        }
        put_ids(&mut out, self.retired.iter());
        out.put_u32_le(self.deleted.len() as u32);
        self.deleted.iter().for_each(|group| out.put_u64_le(group.0));
        for (id, GroupRecord { initial_members, placed, removed, moving }) in &self.groups {
            out.put_u64_le(id.0);
            put_ids(&mut out, initial_members.iter());
            put_ids(&mut out, removed.iter());
            out.put_u32_le(placed.len() as u32);
            let words = placed.iter().flat_map(|it| [it.member.0, it.slot.0, it.disk]);
            words.for_each(|word| out.put_u64_le(word));
            out.put_u8(moving.is_some().into());
            if let Some((number, hosts)) = moving {
                out.put_u64_le(*number);
                put_ids(&mut out, hosts.iter());
            }
        }
        out.into()
    }

    pub(super) fn decode(bytes: Bytes) -> Result<Self, RestoreError> {
        let (length, mut reader) = (bytes.len(), Reader::new(bytes));
        let state = match reader.u32("the format") {
            Ok(found) if found > FORMAT => {
                return Err(RestoreError::NewerVersion { found, known: FORMAT });
            }
            format => format.and_then(|format| Self::read(&mut reader, format)),
        };
        let offset = (length - reader.remaining()) as u64;
        state.map_err(|_| RestoreError::Damaged { offset, what: "it is no directory of groups" })
    }

    fn read(reader: &mut Reader, format: u32) -> Result<Self, DecodeError> {
        let mut state = Self { issued: reader.u64("the number of slots")?, ..Self::default() };
        for _ in 0..reader.count(28, "the number of hosts")? {
            let [id, incarnation, disk] = words(reader)?;
            let client_address = reader.address("an address")?;
            state.hosts.insert(NodeId(id), HostRecord { incarnation, disk, client_address });
        }
        if format >= 2 {
            state.retired = ids(reader)?;
        }
        state.deleted = ids::<Vec<_>>(reader)?.into_iter().map(|id| GroupId(id.0)).collect();
        while reader.remaining() > 0 {
            let id = GroupId(reader.u64("a group")?);
            let (initial_members, removed) = (ids(reader)?, ids(reader)?);
            let mut group = GroupRecord { initial_members, removed, ..GroupRecord::default() };
            for _ in 0..reader.count(24, "the number of members")? {
                let [member, slot, disk] = words(reader)?;
                group.placed.push(Placement { member: NodeId(member), slot: Slot(slot), disk });
            }
            if reader.bool("whether the group moves")? {
                group.moving = Some((reader.u64("the move")?, ids(reader)?));
            }
            state.groups.insert(id, group);
        }
        Ok(state)
    }
}

fn put_ids<'a>(out: &mut BytesMut, ids: impl ExactSizeIterator<Item = &'a NodeId>) {
    out.put_u32_le(ids.len() as u32);
    ids.for_each(|id| out.put_u64_le(id.0));
}

fn ids<C: FromIterator<NodeId>>(reader: &mut Reader) -> Result<C, DecodeError> {
    (0..reader.count(8, "the number of IDs")?).map(|_| reader.u64("an ID").map(NodeId)).collect()
}

fn words(reader: &mut Reader) -> Result<[u64; 3], DecodeError> {
    Ok([reader.u64("a number")?, reader.u64("a number")?, reader.u64("a number")?])
}
