//! Starts the process of a member from its disk.

use crate::cluster::Cluster;
use crate::cluster::member::DiskDamage;
use crate::cluster::running::Running;
use crate::engine::event::FaultEnd;
use crate::engine::event_text::describe_start;
use crate::engine::network::Process;
use crate::erased::Workloads;
use crate::observer::EventKind;
use crate::property::{Breach, Property};
use crate::random::Random;
use crate::scenario::{Sabotage, Scenario, zone};
use crate::situation::Situation;
use driftless_node::log::{Disk, Identity, Log, OpenError, Opened, Options, Owner, Recovered};
use driftless_node::raft::{Config, LogTerms, Membership, NodeId, Promotion};
use driftless_node::{NodeOptions, StartError, StartMode};
use std::io;

pub(crate) const CLUSTER_ID: u64 = 0x0064_7269_6674;

/// A start in progress.
pub(super) struct Start {
    pub(super) process: Process,
    /// Whether a member has a new address that is not committed yet.
    do_addresses_change: bool,
    /// The situations and the line of the event log, which count only if the start succeeds.
    situations: Vec<Situation>,
    text: String,
}

/// The reason why a process has not started.
pub(super) enum StartFailure {
    /// The files cannot be opened, which a fault may explain.
    Open(OpenError),
    /// A fault has damaged the disk beyond repair, in this way.
    NeedsDisk(String),
    Breach(Breach),
}

impl From<OpenError> for StartFailure {
    fn from(error: OpenError) -> Self {
        Self::Open(error)
    }
}

impl From<Breach> for StartFailure {
    fn from(breach: Breach) -> Self {
        Self::Breach(breach)
    }
}

impl Cluster<'_> {
    /// Starts a process of `id` from its disk. Returns `None` if a fault prevents the start.
    pub(crate) fn start_process(
        &mut self,
        workloads: &mut Workloads<'_>,
        id: NodeId,
        do_addresses_change: bool,
    ) -> Result<Option<Process>, Breach> {
        let member = self.member(id);
        member.runs += 1;
        let process = Process { member: id, run: member.runs };
        let failed_before = member.disk.memory.counters().failed_syncs;
        let mut start =
            Start { process, do_addresses_change, situations: Vec::new(), text: String::new() };
        let started = match self.scenario.host_settings {
            Some(settings) => self.start_host(&mut start, settings),
            None => self.start_single(&mut start, workloads.of(self.main_group())),
        };
        let running = match started {
            Ok(program) => Running::new(process, program, self.now),
            Err(StartFailure::Open(error)) => {
                let sync_failed =
                    self.members[&id].disk.memory.counters().failed_syncs > failed_before;
                self.on_start_failure(workloads, id, &error, sync_failed)?;
                return Ok(None);
            }
            Err(StartFailure::NeedsDisk(why)) => {
                self.replace_damaged_disk(workloads, id, &why);
                return Ok(None);
            }
            Err(StartFailure::Breach(breach)) => return Err(breach),
        };
        self.invariants.process_started(id, running.node().raft());
        self.member(id).running = Some(running);
        for situation in start.situations {
            self.count(situation);
        }
        let kind = if process.run > 1 { EventKind::Repair } else { EventKind::Phase };
        self.announce(kind, || start.text);
        Ok(Some(process))
    }

    /// The election rank of `id`. A quarter of the runs with default options have ranks.
    pub(crate) fn election_rank(&self, id: NodeId) -> u32 {
        let mut random = Random::new(self.scenario.seed ^ u64::from_le_bytes(*b"the rank"));
        let has_ranks = self.scenario.has_default_options && random.chance(1, 4);
        if has_ranks { Random::new(random.draw() ^ id.0).below(4) as u32 } else { 0 }
    }

    /// Opens the log of `id` on `disk`, or creates it.
    pub(crate) fn open_log<D: Disk>(&self, id: NodeId, disk: D) -> Result<Opened<D>, OpenError> {
        let member = &self.members[&id];
        let options = Options {
            reserve_bytes: self.scenario.reserve_bytes,
            keep_free_bytes: if self.keeps_space { self.scenario.segment_bytes / 2 } else { 0 },
            drawn: member.runs,
            ..Options::small(self.scenario.segment_bytes)
        };
        if Log::exists(&disk).map_err(OpenError::Io)? {
            return Log::open(disk, Some(Owner { cluster_id: CLUSTER_ID, node_id: id }), options);
        }
        let identity = Identity {
            boots: member.boots + 1,
            replacement: member.start_mode == StartMode::ReplaceDisk,
            ..Identity::new(CLUSTER_ID, id, member.incarnation)
        };
        let groups = [(self.main_group(), member.initial_membership(&self.initial))];
        Log::create(disk, &identity, &groups, options)
    }

    /// Checks what the log has recovered for the main group. Returns the options of that group's node.
    pub(super) fn recover<D: Disk>(
        &mut self,
        start: &mut Start,
        opened: &mut Opened<D>,
    ) -> Result<NodeOptions, StartFailure> {
        let id = start.process.member;
        let Opened { log, identity, groups } = opened;
        let mut options = options(id, &self.scenario);
        if self.scenario.has_default_options {
            let defaults = Config::new(id);
            options.raft.election_jitter_us = defaults.election_jitter_us;
            options.raft.catch_up_entries_max = defaults.catch_up_entries_max;
            options.raft.election_rank = self.election_rank(id);
        }
        options.apply_bytes_max = self.apply_bytes_max.unwrap_or(options.apply_bytes_max);
        options.compare_every_us = self.comparison_interval_us.unwrap_or(options.compare_every_us);
        // Half of the witnesses learn from their peers that they are witnesses.
        options.witness = self.witnesses.contains(&id) && id.0.is_multiple_of(2);
        let member = self.member(id);
        member.boots = identity.boots;
        if draw_different_leases(&mut options.raft, &mut member.random) {
            start.situations.push(Situation::DifferentLeases);
        }
        // The lease promise that it may give from now on is durable before it gives it.
        let promise_us = options.raft.prior_promise_us().max(identity.lease_promise_us);
        log.persist_lease_promise(promise_us).map_err(OpenError::Io)?;

        let main = groups.iter_mut().find(|recovered| recovered.group == self.main_group());
        let recovered = main.expect("the log was created with the main group");
        self.check_recovered(start, recovered)?;
        self.corrupt_recovered(id, recovered);
        start.text = describe_start(id, recovered);

        // The data directory is sufficient, unless a peer's address changed and the cluster
        // cannot report it.
        let member = &self.members[&id];
        let is_known = |id| identity.cluster.addresses.contains_key(&id);
        let is_enough = start.process.run > 1
            && member.join.is_none()
            && !start.do_addresses_change
            && recovered.membership.contains(id)
            && recovered.membership.iter().all(is_known);
        if !is_enough {
            options.addresses = member.start_addresses();
        }
        Ok(options)
    }

    fn check_recovered(
        &mut self,
        start: &mut Start,
        recovered: &Recovered,
    ) -> Result<(), StartFailure> {
        let is_single = !self.has_hosts();
        let member = self.member(start.process.member);
        // A snapshot may cover the damaged entries by now.
        if member.damage == DiskDamage::Entries && recovered.damaged.is_empty() {
            member.damage = DiskDamage::None;
        }
        if is_single && member.damage != DiskDamage::None {
            member.unrepaired.extend(&recovered.damaged);
        }
        let lacks_last_write = member.durable.lacks_only_last_write(recovered);
        let check = member.durable.recover(member.id, recovered);
        if check.is_err() && member.is_damaged() && lacks_last_write {
            let why = "its disk lost a write that it had reported as done";
            return Err(StartFailure::NeedsDisk(why.into()));
        }
        let (survived, lost) = self.enforce(self.in_group(self.main_group(), check), (0, 0))?;
        let has_snapshot = recovered.snapshot.as_ref().is_some_and(|meta| meta.last.index.0 > 0);
        for (situation, times) in [
            (Situation::Restart, usize::from(start.process.run > 1)),
            (Situation::SnapshotLoadedAtStart, usize::from(has_snapshot)),
            (Situation::RecordSurvivedUnsynced, survived),
            (Situation::RecordLost, lost),
        ] {
            start.situations.extend(std::iter::repeat_n(situation, times));
        }
        Ok(())
    }

    /// Mutations of the recovered state.
    fn corrupt_recovered(&self, id: NodeId, recovered: &mut Recovered) {
        match self.scenario.sabotage {
            Some(Sabotage::ForgetVote) => recovered.hard_state.voted_for = None,
            Some(Sabotage::ForgetTerm) => {
                recovered.hard_state.current_term = recovered.trail.last().term;
                recovered.hard_state.voted_for = None;
            }
            Some(Sabotage::ForgetMembership) => {
                let initial_membership = self.members[&id].initial_membership(&self.initial);
                recovered.trail = without_memberships(&recovered.trail, initial_membership);
            }
            _ => {}
        }
    }

    /// Only a damaged disk may keep the node of `id` from starting.
    pub(super) fn node_failure(&self, id: NodeId, error: &StartError) -> StartFailure {
        if matches!(error, StartError::EntryDamaged(_)) && self.members[&id].is_damaged() {
            StartFailure::NeedsDisk(error.to_string())
        } else {
            Breach::new(Property::Starts, format!("member {id}: {error}")).into()
        }
    }

    /// A start may fail without power or disk space; any other error is a bug.
    fn on_start_failure(
        &mut self,
        workloads: &mut Workloads<'_>,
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
            self.replace_damaged_disk(workloads, id, &error.to_string());
        } else {
            return Err(Breach::new(
                Property::Starts,
                format!("member {id} cannot start: {error}"),
            ));
        }
        self.after(again_us, FaultEnd::Start(id));
        Ok(())
    }
}

/// A copy of the positions, without the memberships.
fn without_memberships(log_terms: &LogTerms, initial_membership: Membership) -> LogTerms {
    let mut without = LogTerms::new(log_terms.base(), initial_membership);
    log_terms.runs().iter().for_each(|run| without.append(*run));
    without
}

/// The settings of a member may differ from those of its peers and change at a restart: a
/// member may have no leases, or a longer election timeout. Returns whether this member differs.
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

fn options(id: NodeId, scenario: &Scenario) -> NodeOptions {
    let mut options = NodeOptions::new(id);
    options.allows_joins = true;
    // The first member of these clusters is never wiped while it lists only itself: `neighbours` does that.
    options.first_listen_us = 0;
    options.raft = Config {
        election_timeout_us: scenario.election_timeout_us,
        election_jitter_us: scenario.election_timeout_us,
        heartbeat_interval_us: scenario.heartbeat_interval_us,
        pre_vote: scenario.pre_vote,
        check_quorum: scenario.check_quorum,
        lease_drift_ppm: scenario.lease_drift_ppm,
        quiesce_after_us: scenario.quiesce_after_us,
        zone: zone(id, scenario.zones),
        commit_zones_min: if scenario.zones == 1 || scenario.sabotage == Some(Sabotage::OneZone) {
            1
        } else {
            2
        },
        promotion: if scenario.readmits { Promotion::Readmitted } else { Promotion::ByHand },
        inflight_bytes_max: scenario.inflight_bytes_max,
        inflight_messages_max: scenario.inflight_messages_max,
        message_bytes_max: scenario.message_bytes_max,
        catch_up_entries_max: scenario.retained_entries,
        ..Config::new(id)
    };
    options.readmit_lost_disks = scenario.readmits;
    options.pending_bytes_max = scenario.pending_bytes_max;
    options.cache_bytes_max = scenario.cache_bytes_max;
    options.snapshot_every_entries = scenario.snapshot_every_entries;
    options.retained_entries = scenario.retained_entries;
    options.snapshot_chunk_bytes = scenario.snapshot_chunk_bytes;
    options
}
