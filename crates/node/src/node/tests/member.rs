//! A member of the test cluster: its disk and its state machine, which execute every job
//! immediately.

use crate::Node;
use crate::port::{
    Answer, LogDone, LogJob, ReadFailure, ReplyTo, Report, SnapshotChunk, SnapshotDone,
    SnapshotJob, StopReason,
};
use bytes::Bytes;
use driftless_codec::Entry;
use driftless_log::{KnownCluster, KnownPeer, Room, SnapshotMeta};
use driftless_raft::{HardState, NodeId, Position};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A state machine that stores every command, and replies with the number of commands.
#[derive(Clone, Default, Debug, PartialEq)]
pub(super) struct Tally {
    pub(super) seen: Vec<Bytes>,
}

/// A disk without faults and delays.
#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) hard_state: HardState,
    pub(super) entries: Vec<Entry>,
    pub(super) peers: BTreeMap<NodeId, KnownPeer>,
    pub(super) snapshot: Option<(SnapshotMeta, Bytes, Tally)>,
    /// The received part of another snapshot. `partial_of` is its author and its last entry.
    pub(super) partial: Vec<u8>,
    partial_of: (u64, Position),
    /// The author of the snapshot file.
    maker: u64,
    /// The snapshot that the log refers to. A witness has no file of it.
    pub(super) base: Option<SnapshotMeta>,
    /// The files of older snapshots than this one are removed.
    pub(super) oldest_kept: Position,
    /// The members' addresses and the bootstrap, as the data directory stores them.
    pub(super) cluster: KnownCluster,
    /// How often it was opened.
    pub(super) boots: u64,
    /// Whether it replaces a lost one.
    pub(super) replacement: bool,
}

pub(super) const AMPLE: Room = Room { claimed_bytes: 1 << 40, low_space: false };

#[expect(clippy::struct_excessive_bools, reason = "each is a fault of its own")]
pub(super) struct TestMember {
    pub(super) node: Option<Node>,
    pub(super) machine: Tally,
    pub(super) disk: Disk,
    pub(super) incarnation: u64,
    /// Whether it joined later.
    pub(super) joined: bool,
    /// The peers that it keeps links to.
    pub(super) dials: BTreeSet<u64>,
    /// The space that its log reports.
    pub(super) room: Room,
    /// The indexes of damaged entries on its disk.
    pub(super) damaged: BTreeSet<u64>,
    /// Whether its state machine returns no replies.
    pub(super) drops_replies: bool,
    /// Whether the test itself reports applied batches. The replies are in `batch` until then.
    pub(super) applies_wait: bool,
    pub(super) batch: Option<Vec<Bytes>>,
    /// Set while its disk stalls. The results of its log jobs wait here.
    pub(super) stalled: Option<Vec<LogDone>>,
    /// Whether its state machine never finishes loading a snapshot.
    pub(super) loads_hang: bool,
    /// Whether its log never finishes a compaction.
    pub(super) compactions_hang: bool,
    /// Whether its snapshot is damaged.
    pub(super) snapshot_damaged: bool,
    pub(super) answers: BTreeMap<u64, Answer>,
    pub(super) stopped: Option<StopReason>,
    pub(super) reports: Vec<Report>,
    pub(super) loads: u32,
    /// How often its log was read.
    pub(super) reads: usize,
    /// The offsets of the received snapshot chunks.
    pub(super) chunks: Vec<u64>,
    /// Whether the test itself reports saved snapshots, which are in `waiting` until then.
    pub(super) saves_wait: bool,
    pub(super) waiting: Vec<SnapshotDone>,
    /// The total size of the frames that it has written.
    pub(super) written_bytes: usize,
    /// The requests that its application has not answered. The test itself answers them.
    pub(super) asked: VecDeque<(Bytes, ReplyTo)>,
}

impl TestMember {
    pub(super) fn new(id: u64, joined: bool) -> Self {
        Self {
            node: None,
            machine: Tally::default(),
            disk: Disk::default(),
            incarnation: id * 100,
            joined,
            dials: BTreeSet::new(),
            room: AMPLE,
            damaged: BTreeSet::new(),
            drops_replies: false,
            applies_wait: false,
            batch: None,
            stalled: None,
            loads_hang: false,
            compactions_hang: false,
            snapshot_damaged: false,
            answers: BTreeMap::new(),
            stopped: None,
            reports: Vec::new(),
            loads: 0,
            reads: 0,
            chunks: Vec::new(),
            saves_wait: false,
            waiting: Vec::new(),
            written_bytes: 0,
            asked: VecDeque::new(),
        }
    }
}

pub(super) fn log_job(member: &mut TestMember, job: LogJob) -> LogDone {
    let disk = &mut member.disk;
    match job {
        LogJob::Append { ticket, record } => {
            let payloads: usize = record.entries.iter().map(|entry| entry.payload.len()).sum();
            let fits = payloads == 0 || payloads as u64 + 100 <= member.room.claimed_bytes;
            assert!(fits, "{payloads} bytes do not fit: {:?}", member.room);
            disk.hard_state = record.hard_state;
            if let Some(from) = record.truncate_from {
                disk.entries.retain(|entry| entry.position.index < from);
            }
            if let Some(meta) = &record.snapshot {
                disk.entries.retain(|entry| entry.position.index > meta.last.index);
                disk.base = Some(meta.as_ref().clone());
            }
            disk.entries.extend(record.entries.iter().cloned());
            LogDone::Appended { ticket, room: member.room }
        }
        LogJob::Read { id, first, last, .. } => {
            member.reads += 1;
            let wanted = |entry: &&Entry| (first..=last).contains(&entry.position.index);
            let wanted = disk.entries.iter().filter(wanted).take(3);
            let is_whole = |entry: &&Entry| !member.damaged.contains(&entry.position.index.0);
            let first_is_whole = wanted.clone().next().is_none_or(|entry| is_whole(&entry));
            let kept = wanted.enumerate().take_while(|(at, entry)| *at == 0 || is_whole(entry));
            let entries: Vec<Entry> = kept.map(|(_, entry)| entry.clone()).collect();
            let entries = match entries.first().map(|entry| entry.position) {
                Some(position) if !first_is_whole => Err(ReadFailure::Damaged(position)),
                Some(position) if position.index == first => Ok(entries),
                _ => Err(ReadFailure::Gone),
            };
            LogDone::Read { id, entries }
        }
        LogJob::Compact { .. } if member.compactions_hang => LogDone::Room(member.room),
        LogJob::Compact { snapshot, through } => {
            disk.entries.retain(|entry| entry.position.index > through.index);
            disk.base = Some(snapshot.clone());
            LogDone::Compacted { snapshot: snapshot.last }
        }
        LogJob::Claim { .. } => LogDone::Room(member.room),
        LogJob::ShrinkClaim { .. } => LogDone::ClaimShrunk,
        LogJob::KnowCluster(known) => {
            disk.cluster = known;
            LogDone::Room(member.room)
        }
        LogJob::Mend { entries } => {
            let is_right = |entry: &&Entry| disk.entries.contains(entry);
            let positions: Vec<Position> =
                entries.iter().filter(is_right).map(|entry| entry.position).collect();
            member.damaged.retain(|index| !positions.iter().any(|at| at.index.0 == *index));
            LogDone::Mended { positions }
        }
        LogJob::RememberPeer { peer, known } => {
            disk.peers.insert(peer, known);
            LogDone::PeerRemembered { peer, known }
        }
    }
}

pub(super) fn snapshot_job(member: &mut TestMember, job: SnapshotJob) -> Option<SnapshotDone> {
    let disk = &mut member.disk;
    Some(match job {
        SnapshotJob::RemoveOlder { keep } => {
            disk.oldest_kept = keep;
            return None;
        }
        SnapshotJob::Copy { .. }
        | SnapshotJob::Checkpoint { .. }
        | SnapshotJob::Sync { .. }
        | SnapshotJob::RemoveCopy
        | SnapshotJob::EndTransfers => {
            unreachable!("it has no checkpoints")
        }
        SnapshotJob::Save { meta, sidecar, maker } => {
            disk.maker = maker;
            disk.snapshot = Some((meta.clone(), sidecar, member.machine.clone()));
            member.snapshot_damaged = false;
            let done = SnapshotDone::Saved { result: Ok(meta) };
            if member.saves_wait {
                member.waiting.push(done);
                return None;
            }
            done
        }
        SnapshotJob::Load { .. } if member.loads_hang => return None,
        SnapshotJob::Load { .. } if member.snapshot_damaged => {
            SnapshotDone::Loaded { result: Err("it is damaged".into()) }
        }
        SnapshotJob::Load { meta } => {
            let Some((newest, sidecar, machine)) = disk.snapshot.as_ref() else {
                return Some(SnapshotDone::Loaded { result: Ok(None) });
            };
            assert_eq!(newest.last, meta.last);
            member.machine = machine.clone();
            member.loads += 1;
            SnapshotDone::Loaded { result: Ok(Some(sidecar.clone())) }
        }
        SnapshotJob::ReadChunk { .. } if member.stalled.is_some() => return None,
        SnapshotJob::ReadChunk { to, .. } if member.snapshot_damaged => {
            SnapshotDone::Chunk { to, result: Err("it is damaged".into()) }
        }
        SnapshotJob::ReadChunk { to, .. } if disk.snapshot.is_none() => {
            SnapshotDone::Chunk { to, result: Err("there is no snapshot".into()) }
        }
        SnapshotJob::ReadChunk { to, snapshot, offset, bytes_max } => {
            let (meta, file) = encode_snapshot(disk);
            let offset = if meta.last == snapshot { offset } else { 0 };
            let end = file.len().min(offset as usize + bytes_max);
            let bytes = Bytes::copy_from_slice(&file[offset as usize..end]);
            let done = end == file.len();
            SnapshotDone::Chunk {
                to,
                result: Ok(SnapshotChunk { meta, maker: disk.maker, offset, bytes, done }),
            }
        }
        SnapshotJob::WriteChunk { meta, maker, offset, bytes, done } => {
            member.chunks.push(offset);
            if disk.partial_of != (maker, meta.last) {
                disk.partial_of = (maker, meta.last);
                disk.partial.clear();
            }
            let done = done && disk.partial.len() as u64 == offset;
            if disk.partial.len() as u64 == offset {
                disk.partial.extend(&bytes);
            }
            let received = disk.partial.len() as u64;
            if done {
                let file = std::mem::take(&mut disk.partial);
                disk.maker = maker;
                decode_snapshot(disk, meta.clone(), &file);
                member.snapshot_damaged = false;
            }
            SnapshotDone::Written { meta, received, done }
        }
    })
}

pub(super) fn encode_snapshot(disk: &Disk) -> (SnapshotMeta, Vec<u8>) {
    let (meta, sidecar, machine) = disk.snapshot.as_ref().expect("there is a snapshot");
    let mut file = (sidecar.len() as u32).to_le_bytes().to_vec();
    file.extend(sidecar);
    for command in &machine.seen {
        // The length of a long command begins with a byte of 255 for each 255 bytes.
        file.extend(std::iter::repeat_n(u8::MAX, command.len() / 255));
        file.push((command.len() % 255) as u8);
        file.extend(command);
    }
    (meta.clone(), file)
}

pub(super) fn decode_snapshot(disk: &mut Disk, meta: SnapshotMeta, file: &[u8]) {
    let (length, rest) = file.split_at(4);
    let length = u32::from_le_bytes(length.try_into().expect("four bytes")) as usize;
    let (sidecar, mut rest) = rest.split_at(length);
    let mut seen = Vec::new();
    while !rest.is_empty() {
        let chunks = rest.iter().take_while(|byte| **byte == u8::MAX).count();
        let length = chunks * 255 + rest[chunks] as usize;
        let (command, tail) = rest[chunks + 1..].split_at(length);
        seen.push(Bytes::copy_from_slice(command));
        rest = tail;
    }
    disk.snapshot = Some((meta, Bytes::copy_from_slice(sidecar), Tally { seen }));
}
