//! A member of the test cluster: its disk and its state machine, which execute every job
//! immediately.

use crate::Node;
use crate::port::{Action, Condition, Machine, SnapshotFailure, Unused};
use crate::port::{
    Answer, LogDone, LogJob, ReadFailure, ReplyTo, Report, SnapshotDone, SnapshotJob, StopReason,
};
use crate::{BatchOutcome, SnapshotPort};
use bytes::Bytes;
use driftless_codec::Entry;
use driftless_log::SnapshotStore;
use driftless_log::memory::MemoryDisk;
use driftless_log::{KnownCluster, KnownPeer, Room, SnapshotMeta};
use driftless_machine::internal::Abilities;
use driftless_machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless_raft::GroupId;
use driftless_raft::{HardState, Moment, NodeId, Position};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, BufRead};
use std::time::Duration;

/// A state machine that stores every command, and replies with the number of commands.
#[derive(Clone, Default, Debug, PartialEq)]
pub(super) struct Tally {
    pub(super) seen: Vec<Bytes>,
    pub(super) time_since: Option<u32>,
    pub(super) next_timer: Option<Duration>,
    /// Whether the members compare their states, and confirm their outcomes.
    pub(super) is_compared: bool,
    /// The version of its program.
    pub(super) version: u32,
}

impl StateMachine for Tally {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let first = self.seen.len() + 1;
        self.seen.extend_from_slice(batch.commands);
        (first..=self.seen.len()).map(|number| number.to_string().into()).collect()
    }

    fn reader(&self) {}

    /// The commands of the tests have no line breaks.
    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        let lines = self.seen.iter().flat_map(|command| command.iter().chain(b"\n"));
        Box::new(io::Cursor::new(lines.copied().collect::<Vec<u8>>()))
    }

    fn restore(&mut self, snapshot: &mut dyn io::Read) -> Result<(), RestoreError> {
        let lines = io::BufReader::new(snapshot).split(b'\n');
        self.seen = lines.map(|line| line.map(Bytes::from)).collect::<io::Result<_>>()?;
        Ok(())
    }

    fn newest_version(&self) -> u32 {
        self.version
    }

    fn time_since(&self) -> Option<u32> {
        self.time_since
    }

    fn next_timer(&self) -> Option<Duration> {
        self.next_timer
    }

    fn frees_space(command: &Bytes) -> bool {
        command.starts_with(b"free")
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        self.is_compared.then(|| StateMachine::snapshot(self))
    }

    fn reply_digest(&self, _: &Bytes) -> Option<u64> {
        self.is_compared.then_some(1)
    }

    fn abilities() -> Abilities<Self> {
        Abilities { confirms_outcomes: true, ..Abilities::default() }
    }
}

/// A disk without faults and delays.
#[derive(Default)]
pub(super) struct Disk {
    pub(super) hard_state: HardState,
    pub(super) entries: Vec<Entry>,
    pub(super) peers: BTreeMap<NodeId, KnownPeer>,
    /// The snapshot files, and the newest of them.
    pub(super) files: MemoryDisk,
    pub(super) snapshot: Option<SnapshotMeta>,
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
    pub(super) snapshots: SnapshotPort<MemoryDisk>,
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
    /// Whether the test itself reports applied batches. The outcome is in `batch` until then.
    pub(super) applies_wait: bool,
    pub(super) batch: Option<BatchOutcome>,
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
    /// The bytes of an incomplete snapshot after the last of these chunks.
    pub(super) received: u64,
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
        let disk = Disk::default();
        Self {
            node: None,
            machine: Tally::default(),
            snapshots: open_snapshots(&disk),
            disk,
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
            received: 0,
            saves_wait: false,
            waiting: Vec::new(),
            written_bytes: 0,
            asked: VecDeque::new(),
        }
    }

    /// Flushes the node if it runs, and computes the digests that it asks for.
    pub(super) fn flush(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let Some(node) = &mut self.node else { return };
        node.set_wall_clock(Duration::from_micros(moment.now.0));
        node.flush(moment, actions);
        while let Some(mut job) =
            node.freeze_for_comparison(moment, |it| it.of(&mut self.machine), actions)
        {
            let mut parts = std::iter::repeat_with(|| self.snapshots.compare(&mut job));
            node.comparison_done(moment, parts.find_map(|done| done).unwrap(), 0, actions);
            node.flush(moment, actions);
        }
        node.check_invariants();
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

/// Runs a job with the executor of real members, unless the test has injected a fault.
pub(super) fn snapshot_job(member: &mut TestMember, job: SnapshotJob) -> Option<SnapshotDone> {
    let damage = || SnapshotFailure::Io(io::Error::other("it is damaged"));
    match &job {
        SnapshotJob::Load { .. } if member.loads_hang => return None,
        SnapshotJob::Load { .. } if member.snapshot_damaged => {
            return Some(SnapshotDone::Loaded {
                result: Err(damage()),
                condition: Condition::default(),
            });
        }
        SnapshotJob::ReadChunk { .. } if member.stalled.is_some() => return None,
        SnapshotJob::ReadChunk { to, .. } if member.snapshot_damaged => {
            return Some(SnapshotDone::Chunk { to: *to, result: Err(damage()) });
        }
        SnapshotJob::Receive(chunk) => member.chunks.push(chunk.offset),
        SnapshotJob::Discard(Unused::Before(keep)) => member.disk.oldest_kept = *keep,
        _ => {}
    }

    let mut machine: &mut dyn Machine = &mut member.machine;
    let task = job.begin(&mut machine);
    let done = member.snapshots.run(task, Some(machine)).expect("the disk has no faults")?;

    match &done {
        SnapshotDone::Saved { result: Ok(meta), .. }
        | SnapshotDone::Written { meta, done: true, .. } => {
            member.disk.snapshot = Some(meta.clone());
            member.snapshot_damaged = false;
        }
        SnapshotDone::Written { received, .. } => member.received = *received,
        SnapshotDone::Loaded { result: Ok(_), .. } => member.loads += 1,
        _ => {}
    }
    if member.saves_wait && matches!(done, SnapshotDone::Saved { .. }) {
        member.waiting.push(done);
        return None;
    }
    Some(done)
}

/// The snapshots on `disk`, as a new process finds them.
pub(super) fn open_snapshots(disk: &Disk) -> SnapshotPort<MemoryDisk> {
    SnapshotPort::new(
        SnapshotStore::open(disk.files.clone()).expect("it has no faults"),
        GroupId(1),
    )
}
