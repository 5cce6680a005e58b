//! A process: the steps of its node, and the work that the node requests.

use crate::cluster::member::SnapshotWork;
use crate::engine::clock::wall_clock;
use crate::engine::network::Process;
use crate::faults::rot::DiskDamage;
use crate::observer::{EventKind, StepInput};
use crate::operator::quorum_loss::VOTERS_AFTER_RECOVERY;
use crate::plan::Sabotage;
use crate::property::{Breach, ensure};
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{SimEvent, ToNode, World};
use driftless_node::codec::frame::HelloRefusal;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Membership, NodeId, Position, Role};
use driftless_node::{Action, Event, Report, SnapshotDone, SnapshotJob, StopReason};

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// Delivers an event to a process. Events for an earlier process are dropped, events for a
    /// paused one wait.
    pub(crate) fn deliver(&mut self, process: Process, what: ToNode) -> Result<(), Breach> {
        if !self.is_running(process) {
            return Ok(());
        }
        let now = self.now;
        self.trace.digest.word(process.member.0);
        let running = self.running(process);
        if running.paused {
            // The timer of a suspended machine is stopped as well.
            if running.suspended.is_none() || !matches!(what, ToNode::Wake) {
                if let ToNode::Frame { number, .. } = &what {
                    self.observe_waiting_frame(process, *number);
                }
                self.running(process).delayed.push_back(what);
            }
            return Ok(());
        }
        match what {
            ToNode::Event(Event::Client(request)) => {
                if self.on_request_arrival(&request)? {
                    self.handle(process, Event::Client(request))?;
                }
                Ok(())
            }
            ToNode::Event(event) => self.handle(process, event),
            ToNode::Frame { link, frame, number } => {
                self.observe_arrival(number);
                self.handle(process, Event::Frame { link, frame })
            }
            // The node was woken since, and has a new deadline.
            ToNode::Wake if running.wake_at.is_none_or(|at| at > now) => Ok(()),
            ToNode::Wake => {
                running.wake_at = None;
                let deadline = running.node.deadline();
                let clock = self.members[&process.member].clock;
                match deadline {
                    Some(deadline) if clock.at(now) >= deadline => {
                        self.handle(process, Event::Wake)
                    }
                    _ => {
                        self.schedule_wake(process);
                        Ok(())
                    }
                }
            }
            ToNode::Flush => {
                running.flush_scheduled = false;
                self.flush(process)
            }
            ToNode::LogWork => self.log_work(process),
            ToNode::LogIdle => self.log_idle(process),
            ToNode::Apply => self.apply(process),
            ToNode::Application => self.run_application(process),
            ToNode::Port(event) => {
                self.on_port_event(process, event);
                Ok(())
            }
            ToNode::SnapshotWork => self.snapshot_work(process),
            ToNode::Compare => self.compare(process),
        }
    }

    pub(crate) fn handle(&mut self, process: Process, event: Event) -> Result<(), Breach> {
        let now = self.now;
        let member = self.members.get_mut(&process.member).expect("a member of this world");
        let moment = member.moment(now);
        let Some(running) = &mut member.running else { return Ok(()) };
        let mut actions = Vec::new();
        let input = StepInput::of(&event);
        let has_changed_machine =
            matches!(event, Event::Applied { .. } | Event::Snapshot(SnapshotDone::Loaded { .. }));
        if has_changed_machine {
            running.node.observe_machine(&running.machine, &mut actions);
        }
        running.node.handle(moment, event, &mut actions);
        if has_changed_machine {
            self.wake_port(process);
        }
        self.observe_step(process, input, &actions);
        self.after_step(process, actions)?;
        // Usually the batch is this one event; sometimes several are combined.
        if !self.is_running(process) || self.running(process).flush_scheduled {
            return Ok(());
        }
        if self.random.chance(2, 3) {
            return self.flush(process);
        }
        self.running(process).flush_scheduled = true;
        let delay_us = self.random.below(300);
        self.after(delay_us, SimEvent::Node(process, ToNode::Flush));
        Ok(())
    }

    fn flush(&mut self, process: Process) -> Result<(), Breach> {
        let now = self.now;
        let member = self.members.get_mut(&process.member).expect("a member of this world");
        let moment = member.moment(now);
        let Some(running) = &mut member.running else { return Ok(()) };
        let mut actions = Vec::new();
        running.node.set_wall_clock(wall_clock(process.member, now));
        running.node.flush(moment, &mut actions);
        self.begin_comparing(process, &mut actions);
        self.observe_step(process, StepInput::Other, &actions);
        self.after_step(process, actions)
    }

    /// Checks the state of a node after a step, and executes its actions.
    pub(crate) fn after_step(
        &mut self,
        process: Process,
        actions: Vec<Action>,
    ) -> Result<(), Breach> {
        let id = process.member;
        let raft = self.members[&id].running.as_ref().expect("the process is running").node.raft();
        let (members, membership) = (&self.members, raft.membership());
        let copies = |id| members.get(&id).map_or_else(Vec::new, |peer| peer.copies(membership));
        let initial_membership = members[&id].initial_membership(&self.cluster.initial);
        let has_data = |id| {
            members.get(&id).is_some_and(|peer| peer.durable.log_terms().last() > Position::ZERO)
        };
        let check = self.invariants.check_step(id, raft, &initial_membership, copies, has_data);
        let elected = self.enforce(check, false)?;
        if std::mem::take(&mut self.invariants.truncated_memberships) > 0 {
            self.count(Situation::MembershipTruncated);
        }
        if let Some(membership) = self.invariants.newly_committed() {
            self.membership_committed(membership);
        }
        self.check_leases(id, elected)?;
        let raft = self.members[&id].running.as_ref().expect("the process is running").node.raft();
        let is_quiesced = raft.is_quiesced();
        if elected {
            let (term, last) = (raft.term(), raft.last());
            self.on_election(id, term.0, last);
        }
        if is_quiesced {
            self.count(Situation::Quiesced);
        }
        let mut stop = None;
        for action in actions {
            match action {
                Action::Stop(reason) => stop = Some(reason),
                action => self.execute(process, action)?,
            }
        }
        if let Some(reason) = stop {
            self.on_stop(process, &reason)?;
        } else {
            self.schedule_wake(process);
        }
        Ok(())
    }

    /// A leader with a lease must be the leader of the latest term. Only an election or a step of
    /// that leader can change this.
    fn check_leases(&mut self, stepped: NodeId, elected: bool) -> Result<(), Breach> {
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

    /// A new membership was committed.
    fn membership_committed(&mut self, membership: Membership) {
        let before = std::mem::replace(&mut self.cluster.committed, membership);
        let after = self.cluster.committed.clone();
        self.quorum_loss.is_recovering = false;
        self.log(|| format!("committed: {after:?}"));
        if after.is_joint() {
            self.count(Situation::Joint);
        }
        if self.quorum_loss.was_recovered && before.voters.len() < VOTERS_AFTER_RECOVERY {
            let is_the_first = self.report.of(Situation::VotersRestored) == 0;
            let is_grown = after.voters.len() >= VOTERS_AFTER_RECOVERY && is_the_first;
            is_grown.then(|| self.count(Situation::VotersRestored));
        }
        for (id, incarnation) in &after.readmitted {
            if before.readmitted.get(id) != Some(incarnation) {
                self.count(Situation::Readmitted);
            }
            if after.voters.contains(id) && !before.voters.contains(id) {
                self.count(Situation::PromotedAgain);
            }
        }
    }

    fn on_election(&mut self, id: NodeId, term: u64, last: Position) {
        self.count(Situation::Election);
        if !self.clients.pending.is_empty() {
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

    fn execute(&mut self, process: Process, action: Action) -> Result<(), Breach> {
        let id = process.member;
        match action {
            Action::Log(job) => self.queue_log_job(process, job),
            Action::Apply(job) => {
                let member = &self.members[&id];
                let running = member.running.as_ref().expect("the process is running");
                let (raft, durable) = (running.node.raft(), member.durable.log_terms());
                let check = self.invariants.check_apply(id, raft, durable, job.through);
                self.enforce(check, ())?;
                let running = self.running(process);
                assert!(running.apply.is_none(), "one apply is outstanding at most");
                running.apply = Some(job);
                let takes_us = self.random.below(200);
                self.after(takes_us, SimEvent::Node(process, ToNode::Apply));
                Ok(())
            }
            Action::Snapshot(job) => {
                let job = self.corrupt_snapshot(process, job);
                let running = self.running(process);
                let work = match job {
                    SnapshotJob::Save { meta, sidecar, maker } => {
                        let frozen = running.machine.snapshot();
                        SnapshotWork::Save { meta, sidecar, maker, frozen }
                    }
                    job => {
                        running.comparing.take_if(|_| matches!(job, SnapshotJob::Load { .. }));
                        SnapshotWork::Other(job)
                    }
                };
                running.snapshot_queue.push_back(work);
                self.schedule_snapshot_work(process);
                Ok(())
            }
            Action::Write { link, frame } => self.write(process, link, &frame),
            Action::Close { link } => {
                self.close(process, link);
                Ok(())
            }
            Action::Answer { token, answer } => {
                let is_dropped = self.plan.sabotage == Some(Sabotage::SwallowAnswer)
                    && self.random.chance(1, 40);
                if is_dropped { Ok(()) } else { self.on_answer(process, token, answer) }
            }
            Action::PassRequest { request, reply_to } => {
                self.reply_as_application(process, request, reply_to);
                Ok(())
            }
            Action::Dial { peer, address } => {
                self.on_dial_request(process, peer, &address);
                Ok(())
            }
            Action::HangUp { peer } => {
                self.on_hang_up(process, peer);
                Ok(())
            }
            Action::MembersChanged => {
                self.complete_join_if_voter(process);
                Ok(())
            }
            Action::ReachedChanged => Ok(()),
            Action::StatusChanged => {
                self.log_status(process);
                Ok(())
            }
            Action::Report(report) => {
                match report {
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
                    Report::CallerRefused { refusal, .. } => self.count(match refusal {
                        HelloRefusal::Removed => Situation::RemovedRefused,
                        HelloRefusal::OlderDisk => Situation::OldDiskRefused,
                        _ => Situation::CallerRefused,
                    }),
                    _ => {
                        self.check_comparison(id, &report)?;
                        if let Report::SnapshotNotSent { to, for_leader: Some(_), .. } = report {
                            self.snapshots.without_delegate.insert(to);
                        }
                        self.log(|| format!("member {id} reports: {report}"));
                    }
                }
                Ok(())
            }
            Action::Stop(_) => unreachable!("handled above"),
        }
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

    fn log_status(&mut self, process: Process) {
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

    /// Schedules the node's next deadline.
    fn schedule_wake(&mut self, process: Process) {
        let now = self.now;
        let member = self.members.get_mut(&process.member).expect("a member of this world");
        let Some(running) = &mut member.running else { return };
        let Some(deadline) = running.node.deadline() else { return };
        let at = member.clock.when(deadline).max(now);
        if running.wake_at.is_none_or(|earlier| earlier > at) {
            running.wake_at = Some(at);
            self.at(at, SimEvent::Node(process, ToNode::Wake));
        }
    }

    /// The clock changed, so the deadline is at another time.
    pub(crate) fn reschedule_wake(&mut self, process: Process) {
        self.running(process).wake_at = None;
        self.schedule_wake(process);
    }

    fn on_stop(&mut self, process: Process, reason: &StopReason) -> Result<(), Breach> {
        let id = process.member;
        self.announce(EventKind::Fault, || format!("member {id} STOPS: {reason}"));
        let has_failed = matches!(reason, StopReason::MachineFailed { .. });
        ensure!(!has_failed, Machine, "member {id} stops: {reason}");
        let is_damaged = self.members[&id].is_damaged();
        if matches!(reason, StopReason::SnapshotUnusable(_)) && is_damaged {
            self.replace_damaged_disk(id, &reason.to_string());
        } else if let StopReason::Removed = reason {
            self.on_member_removed(id)?;
        } else if let StopReason::UnknownIncarnation { .. } | StopReason::OlderDisk { .. } = reason
        {
            let member = &self.members[&id];
            ensure!(
                member.lost.is_some() || member.is_damaged(),
                Starts,
                "member {id} never lost its disk, but stops: {reason}"
            );
            self.count(Situation::LostDiskRefused);
            self.end_process(id, false);
            self.replace_disk(id);
        } else {
            // The member restarts, with or without a reboot: data of a failed sync is read
            // again from the page cache, or lost with the power.
            self.count(Situation::StoppedByLog);
            let loses_power = self.random.chance(1, 2);
            self.end_process(id, loses_power);
            self.schedule_start(id, 500_000);
        }
        Ok(())
    }

    pub(crate) fn resume(&mut self, process: Process) -> Result<(), Breach> {
        if !self.is_running(process) || !self.running(process).paused {
            return Ok(());
        }
        self.announce(EventKind::Repair, || format!("member {} resumes", process.member));
        let now = self.now;
        let running = self.running(process);
        running.paused = false;
        running.responsive_since = now;
        let delayed = std::mem::take(&mut running.delayed);
        if let Some(suspended) = running.suspended.take() {
            self.resume_suspended(process, suspended);
        }
        for what in delayed {
            self.deliver(process, what)?;
        }
        Ok(())
    }
}
