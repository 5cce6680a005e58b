//! A member: its disk and clock, which survive its processes, and the current process, if one
//! runs.

use crate::clients::application::AskResult;
use crate::cluster::disk::SimDisk;
use crate::engine::clock::{Clock, WorldTime};
use crate::engine::event_text::describe_start;
use crate::engine::network::{ConnectionId, PeerAddress, Process};
use crate::faults::rot::DiskDamage;
use crate::invariants::expected_log::ExpectedLog;
use crate::observer::EventKind;
use crate::operator::joining::Join;
use crate::plan::{Plan, Sabotage, zone};
use crate::property::{Breach, Property, ensure};
use crate::random::Random;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{FaultEnd, SimEvent, ToNode, World};
use bytes::Bytes;
use driftless_node::StartMode;
use driftless_node::log::{
    Identity, KnownPeer, Log, OpenError, Opened, Options, Owner, SnapshotMeta, SnapshotStore,
};
use driftless_node::machine::{Snapshot, StateMachine};
use driftless_node::raft::{
    Config, GroupId, Index, LogTerms, Membership, Moment, NodeId, Promotion, Time,
};
use driftless_node::{
    ApplyJob, ComparisonJob, LinkId, LogJob, Node, NodeOptions, SnapshotJob, SnapshotPort,
    StartError,
};
use std::collections::{BTreeMap, VecDeque};
use std::io;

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
    runs: u64,
    pub(crate) running: Option<Running<M>>,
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
    fn start_addresses(&self) -> BTreeMap<NodeId, String> {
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

/// Starting and ending processes.
impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    pub(crate) fn is_running(&self, process: Process) -> bool {
        self.members[&process.member].process() == Some(process)
    }

    /// The current process of a member that is known to run.
    pub(crate) fn running(&mut self, process: Process) -> &mut Running<M> {
        let member = self.members.get_mut(&process.member).expect("a member of this world");
        member.running.as_mut().expect("the process is running")
    }

    /// Starts a process of `id` from its disk, unless one runs.
    pub(crate) fn start(&mut self, id: NodeId) -> Result<(), Breach> {
        let member = &self.members[&id];
        if member.running.is_some() || member.is_removed || !self.look_up_members(id) {
            return Ok(());
        }
        let member = self.members.get_mut(&id).expect("a member of this world");
        member.runs += 1;
        let process = Process { member: id, run: member.runs };
        let failed_before = member.disk.memory.counters().failed_syncs;
        let opened = open(member, &self.plan, &self.cluster.initial);
        let opened = opened.and_then(|opened| {
            let store = SnapshotStore::open(member.disk.clone()).map_err(OpenError::Io)?;
            Ok((opened, store))
        });
        let (opened, store) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                let sync_failed = member.disk.memory.counters().failed_syncs > failed_before;
                return self.on_start_failure(id, &error, sync_failed);
            }
        };
        let Opened { mut log, identity, mut groups } = opened;
        member.boots = identity.boots;
        let mut options = options(id, &self.plan);
        let differs = draw_different_leases(&mut options.raft, &mut member.random);
        // The lease promise that it may give from now on is durable before it gives it.
        let promise_us = options.raft.prior_promise_us().max(identity.lease_promise_us);
        if let Err(error) = log.persist_lease_promise(promise_us) {
            let sync_failed = member.disk.memory.counters().failed_syncs > failed_before;
            return self.on_start_failure(id, &OpenError::Io(error), sync_failed);
        }
        let mut recovered = groups.pop().expect("every world has one group");
        // A snapshot may cover the damaged entries by now.
        if member.damage == DiskDamage::Entries && recovered.damaged.is_empty() {
            member.damage = DiskDamage::None;
        }
        let lacks_last_write = member.durable.lacks_only_last_write(&recovered);
        let check = member.durable.recover(id, &recovered);
        if check.is_err() && member.is_damaged() && lacks_last_write {
            self.replace_damaged_disk(id, "its disk lost a write that it had reported as done");
            return Ok(());
        }
        let (survived, lost) = self.enforce(check, (0, 0))?;
        let member = self.members.get_mut(&id).expect("a member of this world");
        let mut machine = self.workload.machine(id);
        let durable = machine.open();
        let applied_through = Index(durable.position.index);
        let applied = match applied_through {
            Index(0) => 0,
            through => self.invariants.check_restored(id, through)?,
        };
        match self.plan.sabotage {
            Some(Sabotage::ForgetVote) => recovered.hard_state.voted_for = None,
            Some(Sabotage::ForgetTerm) => {
                recovered.hard_state.current_term = recovered.trail.last().term;
                recovered.hard_state.voted_for = None;
            }
            Some(Sabotage::ForgetMembership) => {
                let initial_membership = member.initial_membership(&self.cluster.initial);
                recovered.trail = without_memberships(&recovered.trail, initial_membership);
            }
            _ => {}
        }
        let text = describe_start(id, &recovered);
        let has_snapshot = recovered.snapshot.as_ref().is_some_and(|meta| meta.last.index.0 > 0);
        let known = log.known_peers().clone();
        let moment = member.moment(self.now);
        // The data directory is sufficient, unless a peer's address changed and the cluster
        // cannot report it.
        let is_known = |id| identity.cluster.addresses.contains_key(&id);
        let is_enough = process.run > 1
            && member.join.is_none()
            && self.operator.address_changes.is_empty()
            && recovered.membership.contains(id)
            && recovered.membership.iter().all(is_known);
        if !is_enough {
            options.addresses = member.start_addresses();
        }
        // Half of the witnesses learn from their peers that they are witnesses.
        options.witness = self.cluster.witnesses.contains(&id) && id.0.is_multiple_of(2);
        let is_damaged = member.is_damaged();
        let node = match Node::new(options, identity, recovered, known, &durable, moment) {
            Ok(mut node) => {
                node.set_machine_version(machine.newest_version());
                node.set_frees_space(M::frees_space);
                node.observe_machine(&machine, &mut Vec::new());
                ensure!(
                    machine.failure().is_none(),
                    Starts,
                    "member {id}: {:?}",
                    machine.failure()
                );
                if let Some(command) = machine.initial_command() {
                    self.invariants.command_requested(&command);
                }
                if let Some(interval_us) = self.comparison_interval_us() {
                    node.compare_states(&mut machine, interval_us);
                }
                if self.observing.is_some() {
                    node.record_notes();
                }
                node
            }
            Err(error @ StartError::EntryDamaged(_)) if is_damaged => {
                self.replace_damaged_disk(id, &error.to_string());
                return Ok(());
            }
            Err(error) => {
                return Err(Breach(Property::Starts, format!("member {id}: {error}")));
            }
        };
        let member = self.members.get_mut(&id).expect("a member of this world");
        self.invariants.process_started(id, node.raft());
        member.running = Some(Running {
            process,
            node,
            log,
            machine,
            snapshots: SnapshotPort::new(store, GROUP),
            applied,
            applied_through,
            paused: false,
            suspended: None,
            responsive_since: self.now,
            delayed: VecDeque::new(),
            flush_scheduled: false,
            wake_at: None,
            log_queue: VecDeque::new(),
            log_batch: VecDeque::new(),
            apply: None,
            snapshot_queue: VecDeque::new(),
            snapshot_busy: false,
            comparing: None,
            links: BTreeMap::new(),
            next_link: 0,
            dials: BTreeMap::new(),
            results: Vec::new(),
        });
        self.continue_join(process);
        self.schedule_application(process);
        self.open_port(process);
        let is_restart = process.run > 1;
        for (situation, times) in [
            (Situation::Restart, usize::from(is_restart)),
            (Situation::DifferentLeases, usize::from(differs)),
            (Situation::SnapshotLoadedAtStart, usize::from(has_snapshot)),
            (Situation::RecordSurvivedUnsynced, survived),
            (Situation::RecordLost, lost),
        ] {
            for _ in 0..times {
                self.count(situation);
            }
        }
        self.announce(if is_restart { EventKind::Repair } else { EventKind::Phase }, || text);
        self.deliver(process, ToNode::Flush)
    }

    /// A start may fail without power or disk space; any other error is a bug.
    fn on_start_failure(
        &mut self,
        id: NodeId,
        error: &OpenError,
        sync_failed: bool,
    ) -> Result<(), Breach> {
        let member = self.members.get_mut(&id).expect("a member of this world");
        let seed = member.random.draw();
        let again_us = member.random.between(1_000, 500_000);
        if member.disk.memory.is_off() {
            member.disk.power_cut(seed);
            self.count(Situation::CrashInWrite);
            self.announce(EventKind::Fault, || format!("member {id} loses power while it starts"));
        } else if sync_failed {
            if member.random.chance(1, 2) {
                member.disk.power_cut(seed);
            }
            self.count(Situation::StoppedByLog);
            self.announce(EventKind::Fault, || format!("member {id} cannot start: a sync failed"));
        } else if matches!(error, OpenError::Io(e) if e.kind() == io::ErrorKind::StorageFull) {
            let text = || format!("member {id} cannot start: its disk is full");
            self.announce(EventKind::Fault, text);
        } else if member.is_damaged() && matches!(error, OpenError::Damaged(_)) {
            self.replace_damaged_disk(id, &error.to_string());
        } else {
            return Err(Breach(Property::Starts, format!("member {id} cannot start: {error}")));
        }
        self.after(again_us, SimEvent::FaultEnd(FaultEnd::Start(id)));
        Ok(())
    }

    /// Ends the process of `id` now.
    pub(crate) fn end_process(&mut self, id: NodeId, loses_power: bool) {
        let member = self.members.get_mut(&id).expect("a member of this world");
        let Some(mut running) = member.running.take() else { return };
        let disk = member.disk.clone();
        // Disk operations in progress may or may not be complete.
        if !disk.memory.is_off() && (loses_power || member.random.chance(1, 2)) {
            if loses_power {
                disk.memory.power_cut_after(member.random.below(10));
            }
            running.run_log_batch(&mut Vec::new());
            running.run_snapshot_job();
        }
        let in_between = disk.is_between_write_and_sync();
        let process = running.process;
        self.workload.process_ends(id, loses_power);
        drop(running);
        if in_between {
            self.count(Situation::CrashBetweenWriteAndSync);
        }
        if loses_power {
            self.cut_power(id);
        }
        self.close_links(process, loses_power);
        self.disconnect_clients(process);
    }

    fn cut_power(&mut self, id: NodeId) {
        let member = self.members.get_mut(&id).expect("a member of this world");
        let before = member.disk.memory.counters().power_cuts;
        let seed = member.random.draw();
        member.disk.power_cut(seed);
        if member.disk.memory.counters().power_cuts > before {
            self.count(Situation::TornWrite);
        }
    }
}

/// The same positions without the memberships.
fn without_memberships(log_terms: &LogTerms, initial_membership: Membership) -> LogTerms {
    let mut without = LogTerms::new(log_terms.base(), initial_membership);
    log_terms.runs().iter().for_each(|run| without.append(*run));
    without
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

/// The settings of a member may differ from those of its peers and change at a restart: a
/// member may have no leases, or a longer election timeout. Returns whether this one differs.
fn draw_different_leases(raft: &mut Config, random: &mut Random) -> bool {
    if raft.lease_drift_ppm.is_none() || !random.chance(1, 5) {
        return false;
    }
    if random.chance(1, 2) {
        raft.lease_drift_ppm = None;
    } else {
        raft.election_timeout_us *= 2;
    }
    true
}

fn options(id: NodeId, plan: &Plan) -> NodeOptions {
    NodeOptions {
        raft: Config {
            election_timeout_us: plan.election_timeout_us,
            election_jitter_us: plan.election_timeout_us,
            heartbeat_interval_us: plan.heartbeat_interval_us,
            pre_vote: plan.pre_vote,
            check_quorum: plan.check_quorum,
            lease_drift_ppm: plan.lease_drift_ppm,
            quiesce_after_us: plan.quiesce_after_us,
            zone: zone(id, plan.zones),
            commit_zones_min: if plan.zones == 1 || plan.sabotage == Some(Sabotage::OneZone) {
                1
            } else {
                2
            },
            promotion: if plan.readmits { Promotion::Readmitted } else { Promotion::ByHand },
            inflight_bytes_max: plan.inflight_bytes_max,
            inflight_messages_max: plan.inflight_messages_max,
            message_bytes_max: plan.message_bytes_max,
            catch_up_entries_max: plan.retained_entries,
            ..Config::new(id)
        },
        readmit_lost_disks: plan.readmits,
        pending_bytes_max: plan.pending_bytes_max,
        cache_bytes_max: plan.cache_bytes_max,
        snapshot_every_entries: plan.snapshot_every_entries,
        retained_entries: plan.retained_entries,
        snapshot_chunk_bytes: plan.snapshot_chunk_bytes,
        ..NodeOptions::new(id)
    }
}
