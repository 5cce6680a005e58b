//! The requests and responses between hosts as bytes. The first byte is the kind.

use super::{HostRequest, HostResponse};
use crate::report::{
    HostFacts, HostReport, Integrity, LogFacts, MachineRange, MemberReport, MemberState, Running,
};
use crate::wire::{ID_BYTES, put_ids, put_optional, read_ids, read_optional};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_node::SnapshotChunk;
use driftless_node::codec::wire::{DecodeError, Reader, put_bytes, put_membership, put_position};
use driftless_node::health::StateProblem;
use driftless_node::log::SnapshotMeta;
use driftless_node::raft::{GroupId, Index, NodeId, Term, Zone};

const MEMBERS: u8 = 1;
const EXPORT: u8 = 2;
const CHUNK: u8 = 3;
const FAILED: u8 = 4;

/// Each value is encoded as its position in this list, which has the order of the enum.
const INTEGRITIES: [Integrity; 3] = [Integrity::Intact, Integrity::NewDisk, Integrity::Damaged];

impl HostRequest {
    /// The body of its frame.
    pub fn encode(self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Members => out.put_u8(MEMBERS),
            Self::Export(group) => {
                out.put_u8(EXPORT);
                out.put_u64_le(group.0);
            }
            Self::Chunk(group, snapshot, offset) => {
                out.put_u8(CHUNK);
                out.put_u64_le(group.0);
                put_position(&mut out, snapshot);
                out.put_u64_le(offset);
            }
        }
        out.freeze()
    }

    /// Decodes the body of a frame. Later versions may append fields.
    pub fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        Ok(match reader.u8("the kind")? {
            MEMBERS => Self::Members,
            EXPORT => Self::Export(GroupId(reader.u64("the group")?)),
            CHUNK => Self::Chunk(
                GroupId(reader.u64("the group")?),
                reader.position("the snapshot")?,
                reader.u64("the offset")?,
            ),
            kind => return Err(DecodeError::Invalid { what: "the kind", value: kind.into() }),
        })
    }
}

impl HostResponse {
    /// The body of its frame.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Members(report) => {
                out.put_u8(MEMBERS);
                out.put_u32_le(report.members.len() as u32);
                for member in &report.members {
                    put_report(&mut out, member);
                }
                put_facts(&mut out, &report.facts);
            }
            Self::Chunk(chunk) => {
                out.put_u8(CHUNK);
                put_position(&mut out, chunk.meta.last);
                put_membership(&mut out, &chunk.meta.membership);
                out.put_u64_le(chunk.maker);
                out.put_u64_le(chunk.offset);
                out.put_u8(chunk.done.into());
                put_bytes(&mut out, &chunk.bytes);
            }
            Self::Failed(why) => {
                out.put_u8(FAILED);
                put_bytes(&mut out, why.as_bytes());
            }
        }
        out.freeze()
    }

    /// Decodes the body of a frame. Later versions may append fields.
    pub fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(body);
        Ok(match reader.u8("the kind")? {
            MEMBERS => Self::Members(Box::new(HostReport {
                members: read_list(reader, read_report)?,
                facts: read_facts(reader)?,
            })),
            CHUNK => Self::Chunk(Box::new(SnapshotChunk {
                meta: SnapshotMeta {
                    last: reader.position("the snapshot")?,
                    membership: reader.membership("its members")?,
                },
                maker: reader.u64("its maker")?,
                offset: reader.u64("the offset")?,
                done: reader.bool("whether the chunk is the last")?,
                bytes: reader.bytes("the chunk")?,
            })),
            FAILED => Self::Failed(read_text(reader)?),
            kind => return Err(DecodeError::Invalid { what: "the kind", value: kind.into() }),
        })
    }
}

fn put_facts(out: &mut BytesMut, facts: &HostFacts) {
    let HostFacts { zones, machines, agreed, problems, commit_zones_min, state_problems } = facts;
    out.put_u32_le(zones.len() as u32);
    for (host, zone) in zones {
        out.put_u64_le(host.0);
        out.put_u64_le(zone.0);
    }
    out.put_u32_le(machines.len() as u32);
    for MachineRange { groups, version } in machines {
        out.put_u64_le(groups.start);
        out.put_u64_le(groups.end);
        out.put_u32_le(*version);
    }
    out.put_u32_le(agreed.len() as u32);
    for (group, version) in agreed {
        out.put_u64_le(group.0);
        out.put_u32_le(*version);
    }
    out.put_u32_le(problems.len() as u32);
    for problem in problems {
        put_bytes(out, problem.as_bytes());
    }
    out.put_u32_le(*commit_zones_min);
    out.put_u32_le(state_problems.len() as u32);
    for (group, member, problem) in state_problems {
        out.put_u64_le(group.0);
        out.put_u64_le(member.0);
        out.put_u8(*problem as u8);
    }
}

fn read_facts(reader: &mut Reader) -> Result<HostFacts, DecodeError> {
    let mut facts = HostFacts::default();
    for _ in 0..reader.u32("the number of zones")? {
        facts.zones.insert(NodeId(reader.u64("a host")?), Zone(reader.u64("its zone")?));
    }
    for _ in 0..reader.u32("the number of state machines")? {
        let groups = reader.u64("the first group")?..reader.u64("the end of the groups")?;
        facts.machines.push(MachineRange { groups, version: reader.u32("their version")? });
    }
    for _ in 0..reader.u32("the number of agreed versions")? {
        facts.agreed.insert(GroupId(reader.u64("a group")?), reader.u32("its version")?);
    }
    for _ in 0..reader.u32("the number of problems")? {
        facts.problems.push(read_text(reader)?);
    }

    facts.commit_zones_min = reader.u32("the number of zones for a commit")?;
    for _ in 0..reader.u32("the number of results of comparisons")? {
        let group = GroupId(reader.u64("a group")?);
        let member = NodeId(reader.u64("a member")?);
        let problem = StateProblem::from_number(reader.u8("its result")?);
        facts.state_problems.extend(problem.map(|problem| (group, member, problem)));
    }
    Ok(facts)
}

fn put_report(out: &mut BytesMut, report: &MemberReport) {
    out.put_u64_le(report.group.0);
    out.put_u64_le(report.id.0);
    out.put_u8(matches!(report.state, MemberState::Running(_)).into());
    match &report.state {
        MemberState::Stopped(why) => put_bytes(out, why.as_bytes()),
        MemberState::Running(Running {
            term,
            leader,
            unreached,
            applied,
            is_low_on_space,
            log,
        }) => {
            out.put_u64_le(term.0);
            put_optional(out, leader.map(|id| id.0));
            put_ids(out, unreached.iter());
            out.put_u64_le(applied.0);
            out.put_u8((*is_low_on_space).into());
            out.put_u8(log.integrity as u8);
            out.put_u32_le(log.ends.len() as u32);
            for end in &log.ends {
                put_position(out, *end);
            }
            out.put_u32_le(log.memberships.len() as u32);
            for membership in &log.memberships {
                put_membership(out, membership);
            }
        }
    }
}

fn read_report(reader: &mut Reader) -> Result<MemberReport, DecodeError> {
    let group = GroupId(reader.u64("a group")?);
    let id = NodeId(reader.u64("a member")?);
    if !reader.bool("whether the member runs")? {
        return Ok(MemberReport { group, id, state: MemberState::Stopped(read_text(reader)?) });
    }
    let running = Running {
        term: Term(reader.u64("the term")?),
        leader: read_optional(reader)?.map(NodeId),
        unreached: read_ids(reader)?,
        applied: Index(reader.u64("the applied index")?),
        is_low_on_space: reader.bool("whether the disk is full")?,
        log: LogFacts {
            // A condition that only a later version knows does not count as good.
            integrity: *INTEGRITIES
                .get(usize::from(reader.u8("the integrity")?))
                .unwrap_or(&Integrity::Damaged),
            ends: read_list(reader, |reader| reader.position("an entry"))?,
            memberships: read_list(reader, |reader| reader.membership("a membership"))?,
        },
    };
    Ok(MemberReport { group, id, state: MemberState::Running(running) })
}

/// No list is empty: even a new host has the metadata group's member.
fn read_list<T>(
    reader: &mut Reader,
    read: impl Fn(&mut Reader) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let what = "the length of a list";
    match reader.count(ID_BYTES, what)? {
        0 => Err(DecodeError::Invalid { what, value: 0 }),
        count => (0..count).map(|_| read(reader)).collect(),
    }
}

fn read_text(reader: &mut Reader) -> Result<String, DecodeError> {
    Ok(String::from_utf8_lossy(&reader.bytes("a reason")?).into_owned())
}
