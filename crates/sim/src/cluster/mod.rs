//! The simulated cluster: its members, the network between them, and virtual time.
//!
//! The members of the cluster form its *main group*. Either each of them is a single member of that
//! group (`single/`), or it is a host (`host/`). The main group of hosts is their metadata group, and their
//! other groups are *hosted groups*. The remaining files serve both kinds.
//!
//! The cluster calls neither clients nor faults. A method that produces an event for a node returns
//! it, and the [`System`](crate::system::System) delivers it.

pub(crate) mod changed_programs;
pub(crate) mod disk;
mod durations;
pub(crate) mod host;
pub(crate) mod lasting;
mod links;
mod lost_disks;
pub(crate) mod member;
mod observed;
mod observing;
mod process;
mod replicas;
pub(crate) mod running;
pub(crate) mod single;
pub(crate) mod start;
mod step;

use crate::allowance::{Allowance, UsedAllowances};
use crate::cluster::changed_programs::ChangedPrograms;
use crate::cluster::host::SimHost;
use crate::cluster::lasting::LastingFaults;
use crate::cluster::member::SimMember;
use crate::cluster::observed::Observing;
use crate::cluster::running::Running;
use crate::cluster::single::{GROUP, SingleMember};
use crate::engine::clock::WorldTime;
use crate::engine::event::{FaultEnd, Phase, SimEvent};
use crate::engine::network::{Network, PeerAddress, Process};
use crate::engine::schedule::Schedule;
use crate::engine::trace::Trace;
use crate::invariants::InvariantChecker;
use crate::invariants::hosted::HostedGroups;
use crate::observer::Observer;
use crate::scenario::outage::{MemberFault, StepKind};
use driftless_host::METADATA_GROUP;

use crate::property::Breach;
use crate::random::Random;
use crate::report::RunReport;
use crate::scenario::{PlannedFault, Scenario, Target};
use crate::situation::Situation;
use bytes::Bytes;
use driftless_node::raft::{GroupId, Membership, NodeId, Role};
use driftless_node::{RequestToken, StartMode};
use std::collections::{BTreeMap, BTreeSet};

/// The state that clients, operator, faults and checks act on.
pub(crate) struct Cluster<'a> {
    pub(crate) scenario: Scenario,
    /// Replaces the default of the members' option.
    pub(crate) apply_bytes_max: Option<u64>,
    /// Whether the outage makes disks or state machines slow.
    pub(crate) has_slow_outage: bool,
    /// Whether logs keep space free for snapshots, as by default. Otherwise they notice a full disk only when
    /// their own space is used up.
    keeps_space: bool,
    pub(crate) now: WorldTime,
    pub(crate) phase: Phase,
    pub(crate) faults_ended_at: WorldTime,
    pub(crate) random: Random,
    pub(crate) members: BTreeMap<NodeId, SimMember>,
    /// The membership with which the cluster was bootstrapped.
    pub(crate) initial: Membership,
    /// The newest committed membership.
    pub(crate) committed: Membership,
    /// Members that store no payloads.
    pub(crate) witnesses: BTreeSet<NodeId>,
    pub(crate) network: Network,
    /// The faults of the scenario that only delay work or frames.
    delays: Vec<PlannedFault>,
    pub(crate) lasting: LastingFaults,
    /// Checks the main group.
    pub(crate) invariants: InvariantChecker,
    pub(crate) hosted: HostedGroups,
    /// The hosted groups whose deletion the operator has requested.
    pub(crate) doomed_groups: BTreeSet<GroupId>,
    /// The hosts that start with the newer version of the application.
    pub(crate) upgraded_hosts: BTreeSet<NodeId>,
    pub(crate) report: RunReport,
    pub(crate) allowances: UsedAllowances,
    pub(crate) trace: Trace<'a>,
    /// The time between two comparisons of the members' states, if they compare them.
    pub(crate) comparison_interval_us: Option<u64>,
    /// Whether a fault has changed the state of a member.
    pub(crate) has_spoiled_state: bool,
    pub(crate) changed_programs: ChangedPrograms,
    snapshots: SnapshotRecords,
    observing: Option<Observing<'a>>,
    schedule: Schedule,
    last_token: u64,
}

/// Information about snapshots for mutations and situations.
#[derive(Default)]
struct SnapshotRecords {
    /// The first sidecar that was saved, for a mutation to save again.
    first_sidecar: Option<Bytes>,
    /// Members to which a follower failed to send a snapshot on behalf of the leader.
    without_delegate: BTreeSet<NodeId>,
}

/// The outcome of a job that uses a member's disk.
pub(crate) enum JobOutcome<T> {
    /// The node has nothing to process.
    Nothing,
    /// The member lost power in the middle of the job.
    PowerLost,
    /// The job has a result for the node.
    Done(T),
}

impl<'a> Cluster<'a> {
    /// The initial members of `scenario`, before their processes start.
    pub(crate) fn new(scenario: Scenario, mut random: Random) -> Self {
        let outage = &scenario.outage;
        let stays_full = outage
            .iter()
            .any(|step| matches!(step.kind, StepKind::Fail { how: MemberFault::FullDisk, .. }));
        let ids = (1..=scenario.members).map(NodeId);
        let initial = Membership::of(ids.clone());
        let initial_member = |id| {
            let mut member = SimMember::new(id, &scenario, StartMode::Bootstrap, random.split());
            let address = |member| (member, PeerAddress { member, moves: 0 }.to_string());
            member.known_addresses = initial.iter().map(address).collect();
            (id, member)
        };
        let members = ids.map(initial_member).collect();
        Self {
            keeps_space: scenario.has_default_options
                || stays_full
                || scenario.seed.is_multiple_of(3),
            now: 0,
            phase: Phase::Faults,
            faults_ended_at: 0,
            lasting: LastingFaults::default(),
            random,
            members,
            committed: initial.clone(),
            initial,
            witnesses: BTreeSet::new(),
            network: Network::new(),
            delays: scenario.faults.iter().copied().filter(|it| it.fault.is_delay()).collect(),
            hosted: HostedGroups::default(),
            doomed_groups: BTreeSet::new(),
            upgraded_hosts: BTreeSet::new(),
            invariants: InvariantChecker::new(scenario.zones),
            report: RunReport::of_one_world(),
            allowances: UsedAllowances::default(),
            trace: Trace::default(),
            comparison_interval_us: None,
            has_spoiled_state: false,
            changed_programs: ChangedPrograms::default(),
            snapshots: SnapshotRecords::default(),
            observing: None,
            schedule: Schedule::default(),
            last_token: 0,
            apply_bytes_max: None,
            has_slow_outage: outage.iter().any(|step| {
                matches!(step.kind, StepKind::SlowDisk { .. } | StepKind::SlowMachine { .. })
            }),
            scenario,
        }
    }

    pub(crate) fn set_observer(&mut self, observer: &'a mut dyn Observer) {
        self.observing = Some(Observing::new(observer));
    }
}

impl Cluster<'_> {
    pub(crate) fn has_hosts(&self) -> bool {
        self.scenario.host_settings.is_some()
    }

    pub(crate) fn main_group(&self) -> GroupId {
        if self.has_hosts() { METADATA_GROUP } else { GROUP }
    }

    /// Whether the clients of `group` still begin requests of their own accord.
    pub(crate) fn has_load(&self, group: GroupId) -> bool {
        (self.phase < Phase::Outage || self.lasting.has_load)
            && !self.doomed_groups.contains(&group)
    }

    /// Takes the earliest event, and advances the time to it.
    pub(crate) fn next_event(&mut self) -> Option<SimEvent> {
        let (at, what) = self.schedule.next()?;
        assert!(at >= self.now, "time went back");
        self.now = at;
        self.report.events += 1;
        self.trace.digest.word(at);
        Some(what)
    }

    /// A token for a new request to a node.
    pub(crate) fn new_token(&mut self) -> RequestToken {
        self.last_token += 1;
        RequestToken(self.last_token)
    }

    pub(crate) fn is_observed(&self) -> bool {
        self.observing.is_some()
    }

    pub(crate) fn at(&mut self, at: WorldTime, what: impl Into<SimEvent>) {
        self.schedule.add(at, what.into());
    }

    /// Schedules `what`, `delay_us` from now.
    pub(crate) fn after(&mut self, delay_us: u64, what: impl Into<SimEvent>) {
        self.at(self.now + delay_us, what);
    }

    pub(crate) fn schedule_start(&mut self, id: NodeId, in_us: u64) {
        let in_us = if self.phase == Phase::Faults { in_us } else { in_us.min(100_000) };
        self.after(in_us, FaultEnd::Start(id));
    }

    /// The result of a check, or `otherwise` if its property is not checked in this run.
    pub(crate) fn enforce<T>(&self, check: Result<T, Breach>, otherwise: T) -> Result<T, Breach> {
        match check {
            Err(breach) if self.scenario.unchecked.contains(&breach.property) => Ok(otherwise),
            check => check,
        }
    }

    pub(crate) fn count(&mut self, situation: Situation) {
        self.report.count(situation);
    }

    /// Records that a check has made an exception.
    pub(crate) fn allow(&self, allowance: Allowance) {
        self.allowances.add(allowance);
    }

    /// Writes a line to the event log, if the run is narrated.
    pub(crate) fn log(&mut self, what: impl FnOnce() -> String) {
        self.trace.log(self.now, what);
    }

    pub(crate) fn has_event_log(&self) -> bool {
        self.trace.narrator.is_some()
    }

    pub(crate) fn member(&mut self, id: NodeId) -> &mut SimMember {
        self.members.get_mut(&id).expect("a member of this world")
    }

    /// The current process of a member that is known to run.
    pub(crate) fn running(&mut self, process: Process) -> &mut Running {
        let member = self.members.get_mut(&process.member).expect("a member of this world");
        member.running.as_mut().expect("the process is running")
    }

    /// A running process that is known to be a single member.
    pub(crate) fn single(&mut self, process: Process) -> &mut SingleMember {
        self.running(process).as_single_mut().expect("the process is a single member")
    }

    /// A running process that is known to be a host.
    pub(crate) fn host(&mut self, process: Process) -> &mut SimHost {
        self.running(process).as_host_mut().expect("the process is a host")
    }

    /// The hosts that run.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = (Process, &SimHost)> {
        let processes = self.members.values().filter_map(|member| member.running.as_ref());
        processes.filter_map(|running| Some((running.process, running.as_host()?)))
    }

    pub(crate) fn is_running(&self, process: Process) -> bool {
        self.members[&process.member].process() == Some(process)
    }

    pub(crate) fn all_members(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// All members that were not removed for good.
    pub(crate) fn current_members(&self) -> impl Iterator<Item = NodeId> {
        self.members.values().filter(|member| !member.is_removed).map(|member| member.id)
    }

    /// The members that still add themselves. A removed member has stopped.
    pub(crate) fn joining_members(&self) -> impl Iterator<Item = NodeId> {
        self.current_members().filter(|id| self.members[id].join.is_some())
    }

    /// A running member of the cluster that is not in `except`.
    pub(crate) fn any_member(&self, pick: u64, except: &[NodeId]) -> Option<Process> {
        let membership = self.newest_membership();
        let running = self.members.values().filter(|member| {
            !except.contains(&member.id) && !member.is_removed && membership.contains(member.id)
        });
        let running: Vec<Process> = running.filter_map(SimMember::process).collect();
        Random::new(pick).pick(&running).copied()
    }

    /// The leader of the main group.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader_of(self.main_group()).map(|node| node.raft().id())
    }

    pub(crate) fn resolve_target(&self, target: Target) -> NodeId {
        let (number, leads) = match target {
            Target::Member(number) => (number, None),
            // Hosts have many leaders. That of the metadata group is hit less often than that of the busiest group.
            Target::Leader(number) if self.has_hosts() && number % 2 == 1 => {
                (number, self.busiest_leader())
            }
            Target::Leader(number) => (number, self.leader()),
        };
        // Members by number, unless members were added or removed.
        let members: Vec<NodeId> = self.current_members().collect();
        let at = number.saturating_sub(1) as usize % members.len().max(1);
        leads.unwrap_or_else(|| members.get(at).copied().unwrap_or(NodeId(1)))
    }

    /// The membership of the leader with the highest term, or else of the most up-to-date
    /// member.
    pub(crate) fn newest_membership(&self) -> Membership {
        let running = self.members.values().filter_map(|member| member.running.as_ref());
        let rafts = running.map(|running| running.node().raft());
        let newest = rafts.max_by_key(|raft| (raft.role() == Role::Leader, raft.term()));
        let newest = newest.map_or_default(|raft| raft.membership().clone());
        if newest.voters.is_empty() { self.initial.clone() } else { newest }
    }

    /// The current addresses of all members.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        let members = self.invariants.membership(&self.initial);
        let address = |id| Some((id, self.members.get(&id)?.address.to_string()));
        members.iter().filter_map(address).collect()
    }
}
