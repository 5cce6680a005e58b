//! A member: its disk and clock, which survive its processes, and the current process, if one
//! runs.

use crate::application::AskResult;
use crate::cluster::disk::SimDisk;
use crate::engine::clock::{Clock, WorldTime};
use crate::engine::event::ToNode;
use crate::engine::network::{ConnectionId, PeerAddress, Process};
use crate::invariants::expected_log::ExpectedLog;
use crate::plan::{Plan, Sabotage};
use crate::random::Random;
use bytes::Bytes;
use driftless_node::log::{
    Identity, KnownPeer, Log, OpenError, Opened, Options, Owner, SnapshotMeta,
};
use driftless_node::machine::{Snapshot, StateMachine};
use driftless_node::raft::{GroupId, Index, LogTerms, Membership, Moment, NodeId, Time};
use driftless_node::{
    ApplyJob, ComparisonJob, LinkId, LogDone, LogJob, Node, SnapshotDone, SnapshotJob,
    SnapshotPort, StartMode, run_log_jobs,
};
use std::collections::{BTreeMap, VecDeque};

pub(crate) const CLUSTER_ID: u64 = 0x0064_7269_6674;

pub(crate) const GROUP: GroupId = GroupId(1);

/// A simulated member.
pub(crate) struct SimMember<M: StateMachine> {
    pub(crate) id: NodeId,
    pub(crate) disk: SimDisk,
    pub(crate) incarnation: u64,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
    /// Factor by which its disk is slower than normal.
    pub(crate) disk_slowness: u64,
    /// Its disk completes nothing before this time.
    pub(crate) disk_stalled_until: WorldTime,
    /// Another program has used up its disk, or nearly.
    pub(crate) disk_is_full: bool,
    /// The expected content of its disk.
    pub(crate) durable: ExpectedLog,
    /// The logs of its wiped disks, by incarnation: its peers relied on them when they were
    /// acknowledged.
    pub(crate) wiped: Vec<(u64, LogTerms)>,
    /// Its peer address.
    pub(crate) address: PeerAddress,
    /// Its announced address, at which it is reachable too.
    pub(crate) next_address: Option<PeerAddress>,
    /// Peer addresses that it is given at each start.
    pub(crate) known_addresses: BTreeMap<NodeId, String>,
    /// How a process starts on an empty disk.
    pub(crate) start_mode: StartMode,
    /// Set while it adds itself to the cluster.
    pub(crate) join: Option<Join>,
    /// Number of times that the disk was opened.
    pub(crate) boots: u64,
    /// The identity of this member that each peer has on disk.
    pub(crate) known_by: BTreeMap<NodeId, KnownPeer>,
    /// A copy of the disk, to be restored later.
    pub(crate) copy: Option<DiskCopy>,
    /// Whether its disk holds wrong data.
    pub(crate) damage: DiskDamage,
    /// Set while durable data is lost and the member has not recovered its role.
    pub(crate) lost: Option<Lost>,
    /// It has stopped because it was removed from the cluster. It does not restart.
    pub(crate) is_removed: bool,
    pub(super) runs: u64,
    pub(crate) running: Option<Running<M>>,
}

/// The damage that a disk may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskDamage {
    /// None.
    None,
    /// The payloads of some entries are damaged; their terms and indexes are intact.
    Entries,
    /// Any data may be damaged. The member must report it correctly.
    Disk,
}

/// A join that is not complete. It is lost with the member's disk.
pub(crate) struct Join {
    /// Whether the lookup has succeeded. Its result is in the member's `known_addresses`.
    pub(crate) has_found_members: bool,
    pub(crate) faults_left: u64,
    pub(crate) random: Random,
}

/// A member that lost durable state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lost {
    /// Whether it was a voter. If so, it has recovered when it is a voter again.
    pub(crate) was_voter: bool,
}

/// A copy of a disk, and its expected content.
pub(crate) struct DiskCopy {
    pub(crate) disk: SimDisk,
    pub(crate) durable: ExpectedLog,
    pub(crate) incarnation: u64,
    pub(crate) boots: u64,
    pub(crate) damage: DiskDamage,
}

/// A process of a member.
pub(crate) struct Running<M: StateMachine> {
    pub(crate) process: Process,
    pub(crate) node: Node,
    pub(crate) log: Log<SimDisk>,
    pub(crate) machine: M,
    pub(crate) snapshots: SnapshotPort<SimDisk>,
    /// Number of commands that the machine has applied.
    pub(crate) applied: usize,
    /// The last entry that it applied.
    pub(crate) applied_through: Index,
    pub(crate) paused: bool,
    /// Clock and timer at the time of the suspend, if the machine is suspended.
    pub(crate) suspended: Option<Suspended>,
    /// When it was started or last resumed.
    pub(crate) responsive_since: WorldTime,
    /// Events that arrived while it was paused.
    pub(crate) delayed: VecDeque<ToNode>,
    pub(crate) flush_scheduled: bool,
    pub(crate) wake_at: Option<WorldTime>,
    pub(crate) log_queue: VecDeque<LogJob>,
    /// The batch that the log executes; complete when its time is over.
    pub(crate) log_batch: VecDeque<LogJob>,
    pub(crate) apply: Option<ApplyJob>,
    pub(crate) snapshot_queue: VecDeque<SnapshotWork>,
    pub(crate) snapshot_busy: bool,
    pub(crate) comparing: Option<ComparisonJob>,
    pub(crate) links: BTreeMap<LinkId, ConnectionId>,
    pub(crate) next_link: u64,
    /// The peers that the node wants connections to, and their addresses.
    pub(crate) dials: BTreeMap<NodeId, DialTarget>,
    /// Results that the application has not seen.
    pub(crate) results: Vec<(u64, AskResult)>,
}

/// Clock and timer of a suspended machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suspended {
    /// The time on its clock.
    pub(crate) clock: Time,
    /// Time until the timer fires.
    pub(crate) timer_us: Option<u64>,
}

/// The address of a peer that a member dials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DialTarget {
    /// Tried in this order.
    pub(crate) at: Vec<PeerAddress>,
    /// Identifies the call: a call that was ended is not repeated.
    pub(crate) number: u64,
}

/// A snapshot job. The machine's state is frozen when the job is queued.
pub(crate) enum SnapshotWork {
    Save { meta: SnapshotMeta, sidecar: Bytes, maker: u64, frozen: Box<dyn Snapshot> },
    Other(SnapshotJob),
}

impl<M: StateMachine> SimMember<M> {
    /// Whether its disk may have lost any data.
    pub(crate) fn is_damaged(&self) -> bool {
        self.damage == DiskDamage::Disk
    }

    pub(crate) fn new(id: NodeId, plan: &Plan, start_mode: StartMode, mut random: Random) -> Self {
        let rate_ppm = plan.clock_rates_ppm.get(id.0 as usize - 1).copied();
        let clock = Clock::new(random.below(1 << 40), rate_ppm.unwrap_or(1_000_000));
        Self {
            id,
            disk: SimDisk::new(plan.sabotage == Some(Sabotage::DropSyncs)),
            incarnation: random.draw(),
            clock,
            random,
            disk_slowness: 1,
            disk_stalled_until: 0,
            disk_is_full: false,
            durable: ExpectedLog::default(),
            wiped: Vec::new(),
            address: PeerAddress { member: id, moves: 0 },
            next_address: None,
            known_addresses: BTreeMap::new(),
            start_mode,
            join: None,
            boots: 0,
            known_by: BTreeMap::new(),
            copy: None,
            damage: DiskDamage::None,
            lost: None,
            is_removed: false,
            runs: 0,
            running: None,
        }
    }

    /// The current process, if one runs.
    pub(crate) fn process(&self) -> Option<Process> {
        self.running.as_ref().map(|running| running.process)
    }

    pub(crate) fn moment(&mut self, now: WorldTime) -> Moment {
        Moment { now: self.clock.at(now), random: self.random.draw() }
    }

    /// All logs of this member that count as durable in `membership`: the log of a lost disk
    /// counts until the member has been re-admitted.
    pub(crate) fn copies(&self, membership: &Membership) -> Vec<&LogTerms> {
        let readmitted = membership.readmitted.get(&self.id);
        let present = (self.incarnation, self.durable.log_terms());
        let wiped = self.wiped.iter().map(|(incarnation, log_terms)| (*incarnation, log_terms));
        let counts = |of: u64| readmitted.is_none_or(|readmitted| *readmitted == of);
        wiped
            .chain([present])
            .filter(|(of, _)| counts(*of))
            .map(|(_, log_terms)| log_terms)
            .collect()
    }

    /// The peer addresses that it is given at its start, and its own.
    pub(super) fn start_addresses(&self) -> BTreeMap<NodeId, String> {
        let mut addresses = self.known_addresses.clone();
        addresses.insert(self.id, self.address.to_string());
        addresses
    }

    /// The membership with which its log begins.
    pub(crate) fn initial_membership(&self, initial: &Membership) -> Membership {
        match self.start_mode {
            StartMode::Bootstrap => initial.clone(),
            StartMode::Join | StartMode::ReplaceDisk => Membership::default(),
        }
    }
}

impl<M: StateMachine> Running<M> {
    /// Executes the batch. Jobs that must wait for disk space remain in it.
    pub(crate) fn run_log_batch(&mut self, done: &mut Vec<LogDone>) {
        run_log_jobs(&mut self.log, GROUP, &mut self.log_batch, done);
    }
}

impl<M: StateMachine> Running<M> {
    /// Executes the next snapshot job and returns its result, if any.
    pub(crate) fn run_snapshot_job(&mut self) -> Option<SnapshotDone> {
        if !std::mem::take(&mut self.snapshot_busy) {
            return None;
        }
        let job = match self.snapshot_queue.pop_front()? {
            SnapshotWork::Save { meta, sidecar, maker, mut frozen } => {
                return Some(self.snapshots.save(&meta, &sidecar, maker, frozen.as_mut()));
            }
            SnapshotWork::Other(job) => job,
        };
        match job {
            SnapshotJob::Save { .. } => {
                unreachable!("the state was frozen when the job was queued")
            }
            SnapshotJob::Load { meta } => Some(self.snapshots.load(&meta, &mut self.machine)),
            SnapshotJob::ReadChunk { to, snapshot, offset, bytes_max } => {
                Some(self.snapshots.read_chunk(to, snapshot, offset, bytes_max))
            }
            SnapshotJob::WriteChunk { meta, maker, offset, bytes, done } => {
                Some(self.snapshots.write_chunk(meta, maker, offset, &bytes, done))
            }
            SnapshotJob::RemoveOlder { keep } => {
                // Files that remain are removed with the next job.
                let _ = self.snapshots.remove_older(keep);
                None
            }
        }
    }
}

pub(crate) fn open<M: StateMachine>(
    member: &SimMember<M>,
    plan: &Plan,
    membership: &Membership,
) -> Result<Opened<SimDisk>, OpenError> {
    let disk = member.disk.clone();
    // In one of three simulations, logs keep space free for snapshots, as on real disks.
    let keeps_space = plan.seed.is_multiple_of(3);
    let options = Options {
        reserve_bytes: plan.reserve_bytes,
        keep_free_bytes: if keeps_space { plan.segment_bytes / 2 } else { 0 },
        drawn: member.runs,
        ..Options::small(plan.segment_bytes)
    };
    let node_id = member.id;
    if Log::exists(&disk).map_err(OpenError::Io)? {
        let owner = Owner { cluster_id: CLUSTER_ID, node_id };
        Log::open(disk, Some(owner), options)
    } else {
        let identity = Identity {
            boots: member.boots + 1,
            replacement: member.start_mode == StartMode::ReplaceDisk,
            ..Identity::new(CLUSTER_ID, node_id, member.incarnation)
        };
        Log::create(disk, &identity, &[(GROUP, member.initial_membership(membership))], options)
    }
}
