//! The file of a backup (`docs/contributors/log-format.md`). It is written in one pass, and is valid only with its
//! last record.

use crate::metadata::METADATA_GROUP;
use crate::summary::name_groups;
use crate::wire::{put_ids, read_ids};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_node::PortableEntry;
use driftless_node::codec::wire::{DecodeError, Reader, put_bytes, put_position};
use driftless_node::codec::{BootstrapId, EntryKind};
use driftless_node::raft::{GroupId, NodeId, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};

const MAGIC: &[u8; 16] = b"driftless groups";
const FORMAT: u32 = 1;

// The kinds of records.
const GROUP: u8 = 1;
const SNAPSHOT: u8 = 2;
const ENTRIES: u8 = 3;
const END: u8 = 4;

pub(super) enum Record {
    /// Begins a group. It replaces any earlier records of that group, which are incomplete.
    Group(GroupId, GroupHead),
    /// The next part of the group's snapshot file.
    Snapshot(Bytes),
    /// The next entries after that snapshot.
    Entries(Vec<PortableEntry>),
    /// The random ID of the backup, and the deleted groups.
    End(u64, BTreeSet<GroupId>),
}

#[derive(Clone, Debug)]
pub(super) struct GroupHead {
    /// The hosts of its voters.
    pub(super) hosts: BTreeSet<NodeId>,
    /// The last term of the group, and the index of its snapshot, which is 0 if there is none.
    pub(super) base: Position,
    /// Whether no data of the group has survived, or the operator has left it out.
    pub(super) is_lost: bool,
}

/// Encodes the records of a file.
#[derive(Debug)]
pub(super) struct Encoder {
    output: Vec<u8>,
    /// The length of the file before `output`.
    taken_bytes: u64,
}

impl Encoder {
    pub(super) fn new() -> Self {
        Self { output: [&MAGIC[..], &FORMAT.to_le_bytes()].concat(), taken_bytes: 0 }
    }

    pub(super) fn add(&mut self, record: &Record) {
        let body = record.encode();
        let checksum = checksum(self.taken_bytes + self.output.len() as u64, &body);
        self.output.put_u32_le(body.len() as u32);
        self.output.put_u32_le(checksum);
        self.output.put_slice(&body);
    }

    /// The next bytes of the file.
    pub(super) fn take(&mut self) -> Vec<u8> {
        self.taken_bytes += self.output.len() as u64;
        std::mem::take(&mut self.output)
    }
}

/// A file, or its bytes in memory.
pub trait ReadSeek: Read + Seek + Send {}

impl<T: Read + Seek + Send> ReadSeek for T {}

/// A backup that is complete, and whose checksums match.
pub struct BackupFile {
    file: Box<dyn ReadSeek>,
    /// The offset of the next record.
    offset: u64,
    pub(super) id: u64,
    pub(super) deleted: BTreeSet<GroupId>,
    pub(super) groups: BTreeMap<GroupId, StoredGroup>,
}

#[derive(Clone)]
pub(super) struct StoredGroup {
    pub(super) head: GroupHead,
    /// The offset of the record after the head.
    pub(super) offset: u64,
}

impl BackupFile {
    /// Reads the whole file. An error names the cause and the remedy.
    pub fn verify(mut file: Box<dyn ReadSeek>) -> io::Result<Self> {
        if read_exactly(&mut file, MAGIC.len() as u64)? != MAGIC {
            return Err(io::Error::other(
                "it is not a backup of hosts: write one with `driftless app export` on a host. \
                 The export of one group needs `Host::import_group`",
            ));
        }
        let format = read_u32(&mut file)?;
        if format != FORMAT {
            return Err(io::Error::other(format!(
                "it has format {format}, and this program reads format {FORMAT}: use a newer program"
            )));
        }
        let offset = file.stream_position()?;
        let mut backup =
            Self { file, offset, id: 0, deleted: BTreeSet::new(), groups: BTreeMap::new() };
        loop {
            match backup.next_record()? {
                Record::Group(group, head) => {
                    backup.groups.insert(group, StoredGroup { head, offset: backup.offset });
                }
                Record::Snapshot(_) | Record::Entries(_) => {}
                Record::End(id, deleted) => {
                    if backup.file.read(&mut [0])? > 0 {
                        return Err(backup.damaged("other bytes follow its end"));
                    }
                    backup.groups.retain(|group, _| !deleted.contains(group));
                    return Ok(Self { id, deleted, ..backup });
                }
            }
        }
    }

    /// The ID for a backup of the hosts with this `bootstrap` ID. Its upper half names their history.
    pub fn new_id(bootstrap: BootstrapId, random: u64) -> u64 {
        if !bootstrap.is_complete() {
            return random;
        }
        (bootstrap.0 ^ bootstrap.0 >> 32) << 32 | random >> 32
    }

    /// The ID of this backup.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Whether this backup, which was just written, has the history of `old`, and data for all groups that still exist.
    pub fn supersedes(&self, old: &Self) -> bool {
        let has_data =
            |file: &Self, group| file.groups.get(group).is_some_and(|it| !it.head.is_lost);
        let is_covered =
            |group| !has_data(old, group) || has_data(self, group) || self.deleted.contains(group);
        self.id >> 32 == old.id >> 32 && old.groups.keys().all(is_covered)
    }

    /// A text with which an operator can compare the files on several machines.
    pub fn describe(&self) -> String {
        let text = format!("the backup {:016x} of {} groups", self.id, self.groups.len());
        let lost: Vec<GroupId> =
            self.groups.iter().filter(|(_, it)| it.head.is_lost).map(|(group, _)| *group).collect();
        if lost.is_empty() {
            return text;
        }
        format!(
            "{text}, WITHOUT THE DATA of {}, which you must import or delete",
            name_groups(&lost)
        )
    }

    pub(super) fn seek(&mut self, offset: u64) -> io::Result<()> {
        self.offset = self.file.seek(SeekFrom::Start(offset))?;
        Ok(())
    }

    /// The next part of a snapshot. No bytes if another kind of record is next.
    pub(super) fn next_snapshot_part(&mut self) -> io::Result<Bytes> {
        let offset = self.offset;
        if let Record::Snapshot(part) = self.next_record()? {
            return Ok(part);
        }
        self.seek(offset)?;
        Ok(Bytes::new())
    }

    pub(super) fn next_record(&mut self) -> io::Result<Record> {
        let length = u64::from(read_u32(&mut self.file)?);
        let stored = read_u32(&mut self.file)?;
        let body = read_exactly(&mut self.file, length)?;
        if stored != checksum(self.offset, &body) {
            return Err(self.damaged("a checksum does not match"));
        }
        let record =
            Record::decode(body.into()).map_err(|error| self.damaged(&error.to_string()))?;
        self.offset += 8 + length;
        Ok(record)
    }

    fn damaged(&self, why: &str) -> io::Error {
        let text =
            format!("it is damaged at byte {}, because {why}: use another copy", self.offset);
        io::Error::new(ErrorKind::InvalidData, text)
    }
}

impl Record {
    fn encode(&self) -> BytesMut {
        let mut out = BytesMut::new();
        match self {
            Self::Group(group, GroupHead { hosts, base, is_lost }) => {
                out.put_u8(GROUP);
                out.put_u64_le(group.0);
                put_ids(&mut out, hosts.iter());
                put_position(&mut out, *base);
                out.put_u8((*is_lost).into());
            }
            Self::Snapshot(part) => {
                out.put_u8(SNAPSHOT);
                out.put_slice(part);
            }
            Self::Entries(entries) => {
                out.put_u8(ENTRIES);
                for entry in entries {
                    out.put_u8(entry.kind as u8);
                    put_bytes(&mut out, &entry.payload);
                }
            }
            Self::End(id, deleted) => {
                out.put_u8(END);
                out.put_u64_le(*id);
                for group in deleted {
                    out.put_u64_le(group.0);
                }
            }
        }
        out
    }

    fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        match reader.u8("the kind of a record")? {
            GROUP => {
                let group = GroupId(reader.u64("a group")?);
                let head = GroupHead {
                    hosts: read_ids(&mut reader)?,
                    base: reader.position("its snapshot")?,
                    is_lost: reader.bool("whether it is lost")?,
                };
                let could_overflow = head.base.term.0.max(head.base.index.0) > u64::MAX / 2;
                if group == METADATA_GROUP || head.hosts.is_empty() || could_overflow {
                    return Err(DecodeError::Invalid { what: "a group", value: group.0 });
                }
                Ok(Self::Group(group, head))
            }
            SNAPSHOT => Ok(Self::Snapshot(reader.rest())),
            ENTRIES => {
                let mut entries = Vec::new();
                while reader.remaining() > 0 {
                    let what = "the kind of an entry";
                    let byte = reader.u8(what)?;
                    let Some(kind @ (EntryKind::Command | EntryKind::Versions | EntryKind::Noop)) =
                        EntryKind::from_byte(byte)
                    else {
                        return Err(DecodeError::Invalid { what, value: byte.into() });
                    };
                    entries.push(PortableEntry { kind, payload: reader.bytes("an entry")? });
                }
                Ok(Self::Entries(entries))
            }
            END => {
                let id = reader.u64("the ID of the backup")?;
                let mut deleted = BTreeSet::new();
                while reader.remaining() > 0 {
                    deleted.insert(GroupId(reader.u64("a deleted group")?));
                }
                Ok(Self::End(id, deleted))
            }
            kind => Err(DecodeError::Invalid { what: "the kind of a record", value: kind.into() }),
        }
    }
}

/// The checksum covers the offset too, so that no record can be missing.
fn checksum(offset: u64, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&offset.to_le_bytes()), body)
}

fn read_u32(file: &mut dyn Read) -> io::Result<u32> {
    Ok(u32::from_le_bytes(read_exactly(file, 4)?.try_into().expect("four bytes were read")))
}

/// A damaged length allocates no more than the file has.
fn read_exactly(file: &mut dyn Read, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if (file.take(length).read_to_end(&mut bytes)? as u64) < length {
        return Err(io::Error::new(
            ErrorKind::UnexpectedEof,
            "it is incomplete: use a complete copy, or repeat the backup",
        ));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Vec<u8> {
        let mut encoder = Encoder::new();
        encoder.add(&Record::Group(
            GroupId(7),
            GroupHead { hosts: [NodeId(1)].into(), base: Position::new(2, 3), is_lost: false },
        ));
        encoder.add(&Record::Snapshot("state".into()));
        encoder.add(&Record::Entries(vec![PortableEntry {
            kind: EntryKind::Command,
            payload: "add".into(),
        }]));
        encoder.add(&Record::End(5, [GroupId(8)].into()));
        encoder.take()
    }

    #[test]
    fn no_truncated_or_changed_file_is_taken_for_a_backup() {
        let verify = |bytes: &[u8]| BackupFile::verify(Box::new(io::Cursor::new(bytes.to_vec())));
        let whole = example();
        assert!(verify(&whole).unwrap().groups.keys().eq([&GroupId(7)]));
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            assert!(verify(&changed).is_err(), "byte {at} was changed");
            assert!(verify(&whole[..at]).is_err(), "only {at} bytes were left");
        }
    }

    /// Files outlive programs.
    #[test]
    fn the_bytes_of_format_1_do_not_change() {
        assert_eq!((example().len(), crc32c::crc32c(&example())), (122, 0x9ea8_a64f));
    }
}
