//! A step of a node, and the checks that follow it.

use crate::cluster::Cluster;
use crate::cluster::member::DiskDamage;
use crate::engine::clock::wall_clock;
use crate::engine::event::{SimEvent, ToNode};
use crate::engine::network::Process;
use crate::observer::StepInput;
use crate::property::{Breach, ensure};
use crate::report::Situation;
use driftless_node::codec::frame::HelloRefusal;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Membership, NodeId, Position, Role};
use driftless_node::{Action, Event, Report, SnapshotDone};

impl<M: StateMachine> Cluster<'_, M> {
    /// Passes an event to the node of a running process, and returns the node's actions.
    pub(crate) fn step_node(&mut self, process: Process, event: Event) -> Vec<Action> {
        let now = self.now;
        let moment = self.member(process.member).moment(now);
        let running = self.running(process);
        let mut actions = Vec::new();
        let input = StepInput::of(&event);
        if has_changed_machine(&event) {
            running.node.observe_machine(&running.machine, &mut actions);
        }
        running.node.handle(moment, event, &mut actions);
        self.observe_step(process, input, &actions);
        actions
    }

    /// Returns whether to complete the batch now. Usually a batch is a single event; sometimes the flush is
    /// delayed, so that several events are combined.
    pub(crate) fn flushes_at_once(&mut self, process: Process) -> bool {
        if !self.is_running(process) || self.running(process).flush_scheduled {
            return false;
        }
        if self.random.chance(2, 3) {
            return true;
        }
        self.running(process).flush_scheduled = true;
        let delay_us = self.random.below(300);
        self.after(delay_us, SimEvent::Node(process, ToNode::Flush));
        false
    }

    /// Completes the batch of a running process, and returns the node's actions.
    pub(crate) fn flush_node(&mut self, process: Process) -> Vec<Action> {
        let now = self.now;
        let moment = self.member(process.member).moment(now);
        let running = self.running(process);
        running.flush_scheduled = false;
        let mut actions = Vec::new();
        running.node.set_wall_clock(wall_clock(process.member, now));
        running.node.flush(moment, &mut actions);
        self.begin_comparing(process, &mut actions);
        self.observe_step(process, StepInput::Other, &actions);
        actions
    }

    /// Checks the invariants after a step of `id`. Returns whether the step has elected it.
    pub(crate) fn check_step(&mut self, id: NodeId) -> Result<bool, Breach> {
        let raft = self.members[&id].running.as_ref().expect("the process is running").node.raft();
        let (members, membership) = (&self.members, raft.membership());
        let copies = |id| members.get(&id).map_or_else(Vec::new, |peer| peer.copies(membership));
        let initial_membership = members[&id].initial_membership(&self.initial);
        let has_data = |id| {
            members.get(&id).is_some_and(|peer| peer.durable.log_terms().last() > Position::ZERO)
        };
        let check = self.invariants.check_step(id, raft, &initial_membership, copies, has_data);
        let elected = self.enforce(check, false)?;
        if std::mem::take(&mut self.invariants.truncated_memberships) > 0 {
            self.count(Situation::MembershipTruncated);
        }
        Ok(elected)
    }

    /// A leader with a lease must be the leader of the latest term. Only an election or a step of
    /// that leader can change this.
    pub(crate) fn check_leases(&mut self, stepped: NodeId, elected: bool) -> Result<(), Breach> {
        if self.plan.lease_drift_ppm.is_none() {
            return Ok(());
        }
        let holders: Vec<_> = self
            .members
            .values()
            .filter(|member| elected || member.id == stepped)
            .filter_map(|member| Some((member.id, member.clock, member.running.as_ref()?)))
            .filter(|(_, clock, running)| running.node.raft().has_lease(clock.at(self.now)))
            .map(|(id, _, running)| (id, running.node.raft().term()))
            .collect();
        for (id, term) in holders {
            let check = self.invariants.check_lease(id, term);
            self.enforce(check, ())?;
        }
        Ok(())
    }

    /// A new membership was committed. Returns the previous membership.
    pub(crate) fn membership_committed(&mut self, membership: Membership) -> Membership {
        let before = std::mem::replace(&mut self.committed, membership);
        let after = self.committed.clone();
        self.log(|| format!("committed: {after:?}"));
        if after.is_joint() {
            self.count(Situation::Joint);
        }
        for (id, incarnation) in &after.readmitted {
            if before.readmitted.get(id) != Some(incarnation) {
                self.count(Situation::Readmitted);
            }
            if after.voters.contains(id) && !before.voters.contains(id) {
                self.count(Situation::PromotedAgain);
            }
        }
        before
    }

    /// Counts the situations that a step of `id` has caused.
    pub(crate) fn count_step(&mut self, id: NodeId, elected: bool, is_under_load: bool) {
        let raft = self.members[&id].running.as_ref().expect("the process is running").node.raft();
        let is_quiesced = raft.is_quiesced();
        if elected {
            let (term, last) = (raft.term(), raft.last());
            self.on_election(id, term.0, last, is_under_load);
        }
        if is_quiesced {
            self.count(Situation::Quiesced);
        }
    }

    fn on_election(&mut self, id: NodeId, term: u64, last: Position, is_under_load: bool) {
        self.count(Situation::Election);
        if is_under_load {
            self.count(Situation::ElectionUnderLoad);
        }
        if self.members[&id].disk_is_full {
            self.count(Situation::ElectedOnFullDisk);
        }
        if term > 1 && !self.invariants.had_leader(driftless_node::raft::Term(term - 1)) {
            self.count(Situation::SplitTerm);
        }
        self.log(|| format!("member {id} LEADS in term {term}, its log ends at {last}"));
    }

    /// Counts and checks a report of a node.
    pub(crate) fn on_report(&mut self, id: NodeId, report: &Report) -> Result<(), Breach> {
        match *report {
            Report::SnapshotSaved { .. } => self.count(Situation::SnapshotSaved),
            Report::SnapshotSent { to, for_leader } => self.snapshot_sent(to, for_leader),
            Report::PeerReached { .. } | Report::PeerLost { .. } => {}
            Report::Mending { first, .. } => {
                let member = &self.members[&id];
                let expected = member.damage != DiskDamage::None;
                ensure!(expected, Starts, "member {id} finds entry {first} damaged");
                self.log(|| format!("member {id} reports: {report}"));
            }
            Report::HandsOverForSpace { .. } => {
                self.count(Situation::HandedOverFullDisk);
                self.log(|| format!("member {id} reports: {report}"));
            }
            Report::Mended => {
                // All other entries were verified when the member started.
                let member = self.member(id);
                member.damage = DiskDamage::None;
                self.count(Situation::EntriesRepaired);
                self.log(|| format!("member {id} reports: {report}"));
            }
            Report::CallerRefused { ref refusal, .. } => self.count(match refusal {
                HelloRefusal::Removed => Situation::RemovedRefused,
                HelloRefusal::OlderDisk => Situation::OldDiskRefused,
                _ => Situation::CallerRefused,
            }),
            _ => {
                self.check_comparison(id, report)?;
                if let Report::SnapshotNotSent { to, for_leader: Some(_), .. } = *report {
                    self.snapshots.without_delegate.insert(to);
                }
                self.log(|| format!("member {id} reports: {report}"));
            }
        }
        Ok(())
    }

    /// A snapshot arrived that a follower sent on behalf of the leader, or that the leader
    /// sent itself, perhaps after a follower had failed.
    fn snapshot_sent(&mut self, to: NodeId, for_leader: Option<NodeId>) {
        let had_none = self.snapshots.without_delegate.remove(&to);
        if for_leader.is_some() {
            self.count(Situation::SnapshotDelegated);
        } else if had_none {
            self.count(Situation::DelegateFailed);
        }
    }

    pub(crate) fn log_status(&mut self, process: Process) {
        if self.has_event_log() {
            let status = self.running(process).node.status();
            let leader = match (status.role, status.leader) {
                (Role::Leader, _) => return,
                (_, Some(leader)) => format!("follows member {leader}"),
                (Role::PreCandidate, None) => "has no leader and requests pre-votes".to_owned(),
                (Role::Candidate, None) => "is a candidate".to_owned(),
                (_, None) => "knows no leader".to_owned(),
            };
            let text = format!("member {} {leader} in term {}", process.member, status.term);
            self.log(|| text);
        }
    }
}

/// Whether the state machine has changed before this event.
pub(crate) fn has_changed_machine(event: &Event) -> bool {
    matches!(event, Event::Applied { .. } | Event::Snapshot(SnapshotDone::Loaded { .. }))
}
