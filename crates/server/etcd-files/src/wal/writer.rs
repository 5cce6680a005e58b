//! Writes a write-ahead log that begins at a snapshot, and the `.snap` file of that snapshot.
//!
//! etcd 3.7 takes the members from its database. Earlier versions need the `.snap` file, and etcd 3.5
//! reads the members from the v2 store in it.

use super::{CHECKSUM, ENTRY, HardState, LogEntry, METADATA, Metadata, Record, SNAPSHOT, STATE};
use super::{Reading, WalError, files, used_bytes};
use crate::schema::Member;
use prost::Message;
use serde_json::{Map, Value, json};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The name of the first file of a log.
pub const FIRST_FILE: &str = "0000000000000000-0000000000000000.wal";

/// The position in the log that a database has, and the members at that position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The term of the last entry that the database contains.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// The members.
    pub members: Vec<Member>,
    /// The IDs of the removed members.
    pub removed: Vec<u64>,
}

/// Writes the only file of a log.
#[derive(Debug)]
pub struct Writer<W> {
    output: W,
    checksum: u32,
}

/// Appends entries and a state to the log in `directory`, durably. etcd must not run.
pub fn append(directory: &Path, entries: &[LogEntry], state: HardState) -> io::Result<()> {
    let path =
        files(directory, u64::MAX).map_err(io::Error::other)?.pop().expect("a log has a file");
    let file = File::options().read(true).write(true).open(&path)?;
    let mut reading = Reading { after: u64::MAX, ..Reading::default() };
    let damaged = |(offset, what)| WalError::Damaged { file: path.clone(), offset, what };
    reading.read_file(&file, true)?.map_err(|damage| io::Error::other(damaged(damage)))?;
    // An interrupted record is cut off. Otherwise the file keeps its space, because the disk may be full.
    if used_bytes(&file)? > reading.end {
        file.set_len(reading.end).and_then(|()| file.sync_all())?;
    }
    let mut records = Vec::new();
    let mut writer = Writer { output: &mut records, checksum: reading.checksum };
    entries.iter().try_for_each(|entry| writer.entry(entry))?;
    writer.finish(state)?;
    file.write_all_at(&records, reading.end).and_then(|()| file.sync_all())
}

impl<W: Write> Writer<W> {
    /// Writes the first records. The entries after the snapshot follow.
    pub fn new(output: W, owner: Metadata, snapshot: &Snapshot) -> io::Result<Self> {
        let mut writer = Self { output, checksum: 0 };
        writer.record(CHECKSUM, Vec::new())?;
        writer.record(METADATA, owner.encode_to_vec())?;
        let (index, term, members) = (snapshot.index, snapshot.term, Some(snapshot.conf_state()));
        writer.record(SNAPSHOT, SnapshotRecord { index, term, members }.encode_to_vec())?;
        Ok(writer)
    }

    /// Appends the next entry.
    pub fn entry(&mut self, entry: &LogEntry) -> io::Result<()> {
        self.record(ENTRY, entry.encode_to_vec())
    }

    /// Ends the log with the state of Raft. etcd ignores a snapshot after the commit index.
    pub fn finish(mut self, state: HardState) -> io::Result<()> {
        self.record(STATE, state.encode_to_vec())?;
        self.output.flush()
    }

    fn record(&mut self, kind: i64, data: Vec<u8>) -> io::Result<()> {
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        let mut bytes = Record { kind, checksum: self.checksum, data: data.into() }.encode_to_vec();
        let len = bytes.len();
        bytes.resize(len.next_multiple_of(8), 0);
        let padding = (bytes.len() - len) as u64;
        let header = len as u64 | if padding == 0 { 0 } else { (0x80 | padding) << 56 };
        self.output.write_all(&header.to_le_bytes())?;
        self.output.write_all(&bytes)
    }
}

impl Snapshot {
    /// The name of its file in the folder `snap`.
    pub fn file_name(&self) -> String {
        format!("{:016x}-{:016x}.snap", self.term, self.index)
    }

    /// The content of that file, without a cluster version.
    pub fn file(&self) -> Vec<u8> {
        self.file_with_version(None)
    }

    /// The content of the file with a cluster version, such as `3.5.0`. Without it, etcd's leader
    /// chooses 3.0.0 if a member does not answer.
    pub fn file_with_version(&self, cluster_version: Option<&str>) -> Vec<u8> {
        let v2_store = self.v2_store(cluster_version).to_string();
        let (members, index, term) = (Some(self.conf_state()), self.index, self.term);
        let metadata = Some(SnapshotMetadata { members, index, term });
        let data = RaftSnapshot { v2_store, metadata }.encode_to_vec();
        SnapshotFile { checksum: crc32c::crc32c(&data), data }.encode_to_vec()
    }

    fn conf_state(&self) -> ConfState {
        let ids = |is_learner| {
            let members = self.members.iter().filter(|member| member.is_learner == is_learner);
            members.map(|member| member.id).collect()
        };
        ConfState { voters: ids(false), learners: ids(true) }
    }

    fn v2_store(&self, cluster_version: Option<&str>) -> Value {
        let member = |member: &Member| {
            let path = format!("/0/members/{:x}", member.id);
            let raft = json!({ "peerURLs": member.peer_urls, "isLearner": member.is_learner });
            let published = json!({ "name": member.name, "clientURLs": member.client_urls });
            let files = [("raftAttributes", raft), ("attributes", published)].map(
                |(name, value)| json!({ "Path": format!("{path}/{name}"), "Value": value.to_string() }),
            );
            v2_directory(&path, files)
        };
        let removed = |id| json!({ "Path": format!("/0/removed_members/{id:x}") });
        let members = v2_directory("/0/members", self.members.iter().map(member));
        let removed = v2_directory("/0/removed_members", self.removed.iter().map(removed));
        let version = cluster_version.map(|it| json!({ "Path": "/0/version", "Value": it }));
        let cluster = [members, removed].into_iter().chain(version);
        let namespaces = [v2_directory("/0", cluster), v2_directory("/1", [])];
        json!({ "Root": v2_directory("/", namespaces) })
    }
}

fn v2_directory(path: &str, children: impl IntoIterator<Item = Value>) -> Value {
    let named = |child: Value| {
        let name = child["Path"].as_str().and_then(|path| path.rsplit('/').next());
        (name.expect("each node has a path").to_owned(), child)
    };
    json!({ "Path": path, "Children": children.into_iter().map(named).collect::<Map<_, _>>() })
}

/// The last entry that a `.snap` file covers, and its v2 store. `None` if the file is damaged.
pub(super) fn v2_store_in(file: &[u8]) -> Option<(u64, Value)> {
    let file =
        SnapshotFile::decode(file).ok().filter(|it| crc32c::crc32c(&it.data) == it.checksum)?;
    let snapshot = RaftSnapshot::decode(&*file.data).ok()?;
    Some((snapshot.metadata?.index, serde_json::from_str(&snapshot.v2_store).ok()?))
}

/// `raftpb.ConfState`.
#[derive(Clone, PartialEq, Eq, Message)]
struct ConfState {
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, packed = "false", tag = "2")]
    learners: Vec<u64>,
}

/// `walpb.Snapshot`.
#[derive(Clone, PartialEq, Eq, Message)]
struct SnapshotRecord {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(message, optional, tag = "3")]
    members: Option<ConfState>,
}

/// `raftpb.SnapshotMetadata`.
#[derive(Clone, PartialEq, Eq, Message)]
struct SnapshotMetadata {
    #[prost(message, optional, tag = "1")]
    members: Option<ConfState>,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
}

/// `raftpb.Snapshot`.
#[derive(Clone, PartialEq, Eq, Message)]
struct RaftSnapshot {
    #[prost(string, tag = "1")]
    v2_store: String,
    #[prost(message, optional, tag = "2")]
    metadata: Option<SnapshotMetadata>,
}

/// `snappb.Snapshot`.
#[derive(Clone, PartialEq, Eq, Message)]
struct SnapshotFile {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "vec", tag = "2")]
    data: Vec<u8>,
}
