//! Starts the process of a member from its disk.

use crate::cluster::Cluster;
use crate::cluster::member::{DiskDamage, GROUP, Running, open};
use crate::engine::event::FaultEnd;
use crate::engine::event_text::describe_start;
use crate::engine::network::Process;
use crate::observer::EventKind;
use crate::plan::{Plan, Sabotage, zone};
use crate::property::{Breach, Property, ensure};
use crate::random::Random;
use crate::report::Situation;
use crate::workload::Workload;
use driftless_node::log::{OpenError, Opened, SnapshotStore};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Config, Index, LogTerms, Membership, NodeId, Promotion};
use driftless_node::{Node, NodeOptions, SnapshotPort, StartError};
use std::collections::{BTreeMap, VecDeque};
use std::io;

impl<M: StateMachine> Cluster<'_, M> {
    /// Starts a process of `id` from its disk. Returns `None` if a fault prevents the start.
    pub(crate) fn start_process(
        &mut self,
        workload: &mut impl Workload<M>,
        id: NodeId,
        do_addresses_change: bool,
    ) -> Result<Option<Process>, Breach> {
        let member = self.members.get_mut(&id).expect("a member of this world");
        member.runs += 1;
        let process = Process { member: id, run: member.runs };
        let failed_before = member.disk.memory.counters().failed_syncs;
        let opened = open(member, &self.plan, &self.initial);
        let opened = opened.and_then(|opened| {
            let store = SnapshotStore::open(member.disk.clone()).map_err(OpenError::Io)?;
            Ok((opened, store))
        });
        let (opened, store) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                let sync_failed = member.disk.memory.counters().failed_syncs > failed_before;
                return self.on_start_failure(workload, id, &error, sync_failed).map(|()| None);
            }
        };
        let Opened { mut log, identity, mut groups } = opened;
        member.boots = identity.boots;
        let mut options = options(id, &self.plan);
        options.apply_bytes_max = self.apply_bytes_max.unwrap_or(options.apply_bytes_max);
        let differs = draw_different_leases(&mut options.raft, &mut member.random);
        // The lease promise that it may give from now on is durable before it gives it.
        let promise_us = options.raft.prior_promise_us().max(identity.lease_promise_us);
        if let Err(error) = log.persist_lease_promise(promise_us) {
            let sync_failed = member.disk.memory.counters().failed_syncs > failed_before;
            return self
                .on_start_failure(workload, id, &OpenError::Io(error), sync_failed)
                .map(|()| None);
        }
        let mut recovered = groups.pop().expect("every world has one group");
        // A snapshot may cover the damaged entries by now.
        if member.damage == DiskDamage::Entries && recovered.damaged.is_empty() {
            member.damage = DiskDamage::None;
        }
        let lacks_last_write = member.durable.lacks_only_last_write(&recovered);
        let check = member.durable.recover(id, &recovered);
        if check.is_err() && member.is_damaged() && lacks_last_write {
            self.replace_damaged_disk(
                workload,
                id,
                "its disk lost a write that it had reported as done",
            );
            return Ok(None);
        }
        let (survived, lost) = self.enforce(check, (0, 0))?;
        let member = self.members.get_mut(&id).expect("a member of this world");
        let mut machine = workload.machine(id);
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
                let initial_membership = member.initial_membership(&self.initial);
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
            && !do_addresses_change
            && recovered.membership.contains(id)
            && recovered.membership.iter().all(is_known);
        if !is_enough {
            options.addresses = member.start_addresses();
        }
        // Half of the witnesses learn from their peers that they are witnesses.
        options.witness = self.witnesses.contains(&id) && id.0.is_multiple_of(2);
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
                if let Some(interval_us) = self.comparison_interval_us {
                    node.compare_states(&mut machine, interval_us);
                }
                if self.observing.is_some() {
                    node.record_notes();
                }
                node
            }
            Err(error @ StartError::EntryDamaged(_)) if is_damaged => {
                self.replace_damaged_disk(workload, id, &error.to_string());
                return Ok(None);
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
        Ok(Some(process))
    }

    /// A start may fail without power or disk space; any other error is a bug.
    fn on_start_failure(
        &mut self,
        workload: &mut impl Workload<M>,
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
            self.replace_damaged_disk(workload, id, &error.to_string());
        } else {
            return Err(Breach(Property::Starts, format!("member {id} cannot start: {error}")));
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

pub(crate) fn options(id: NodeId, plan: &Plan) -> NodeOptions {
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
