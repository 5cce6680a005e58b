//! The system that faults and checks act on: the cluster, its clients and its operator.
//!
//! It has no state of its own. It delivers events to the nodes, and passes each action of a node to the
//! part that executes it.

use crate::clients::Clients;
use crate::cluster::step::has_changed_machine;
use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{LinkEvent, ToNode};
use crate::engine::network::Process;
use crate::observer::EventKind;
use crate::operator::Operator;
use crate::operator::joining::{complete_join_if_voter, continue_join, look_up_members};
use crate::plan::Sabotage;
use crate::property::{Breach, ensure};
use crate::report::Situation;
use crate::workload::Workload;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_node::{Action, Event, StopReason};

/// The cluster, its clients and its operator.
pub(crate) struct System<'a, M: StateMachine, W: Workload<M>> {
    pub(crate) cluster: Cluster<'a, M>,
    pub(crate) clients: Clients<'a, M, W>,
    pub(crate) operator: Operator,
}

impl<M: StateMachine, W: Workload<M>> System<'_, M, W> {
    /// Starts a process of `id` from its disk, unless a process runs.
    pub(crate) fn start(&mut self, id: NodeId) -> Result<(), Breach> {
        let member = &self.cluster.members[&id];
        if member.running.is_some() || member.is_removed || !look_up_members(&mut self.cluster, id)
        {
            return Ok(());
        }
        let do_addresses_change = self.operator.changes_addresses();
        let Some(process) =
            self.cluster.start_process(self.clients.workload(), id, do_addresses_change)?
        else {
            return Ok(());
        };
        continue_join(&mut self.cluster, process);
        self.clients.on_process_start(&mut self.cluster, process);
        self.deliver(process, ToNode::Flush)
    }

    /// Ends the process of `id` now, if it runs.
    pub(crate) fn end_process(&mut self, id: NodeId, loses_power: bool) {
        self.operator.stop_process(&mut self.cluster, &mut self.clients, id, loses_power);
    }

    /// Resumes a process if it is paused, and delivers the events that have waited.
    pub(crate) fn resume(&mut self, process: Process) -> Result<(), Breach> {
        self.cluster.unpause(process).into_iter().try_for_each(|what| self.deliver(process, what))
    }

    pub(crate) fn on_link_event(&mut self, event: &LinkEvent) -> Result<(), Breach> {
        let mut delivery = None;
        match *event {
            LinkEvent::Dial(call) => self.cluster.dial(call),
            LinkEvent::KeepAlive(id) => self.cluster.keep_alive(id),
            LinkEvent::CallArrives(call) => delivery = self.cluster.accept_call(call),
            LinkEvent::LinkEnds(id, end) => delivery = self.cluster.link_ends(id, end),
            LinkEvent::FramesArrive(id, reader) => {
                if self.cluster.begin_arrival(id, reader) {
                    while let Some((process, frame)) = self.cluster.take_frame(id, reader) {
                        self.deliver(process, frame)?;
                    }
                    delivery = self.cluster.end_arrival(id, reader);
                }
            }
        }
        delivery.map_or(Ok(()), |(process, what)| self.deliver(process, what))
    }

    /// Delivers an event to a process.
    pub(crate) fn deliver(&mut self, process: Process, what: ToNode) -> Result<(), Breach> {
        let Some(what) = self.cluster.admit(process, what) else { return Ok(()) };
        let event = match what {
            ToNode::Event(Event::Client(request)) => {
                let is_admitted = self.operator.has_request(request.token())
                    || self.clients.admit_request(&mut self.cluster, &request)?;
                is_admitted.then_some(Event::Client(request))
            }
            ToNode::Event(event) => Some(event),
            ToNode::Frame { link, frame, number } => {
                self.cluster.observe_arrival(number);
                Some(Event::Frame { link, frame })
            }
            ToNode::Wake => self.cluster.on_timer(process).then_some(Event::Wake),
            ToNode::Apply if self.clients.delay_apply(&mut self.cluster, process) => None,
            ToNode::Apply => self.cluster.apply(process)?,
            ToNode::LogIdle => {
                let outcome = self.cluster.log_idle(process);
                self.result_of(process, outcome)
            }
            ToNode::SnapshotWork => {
                let outcome = self.cluster.snapshot_work(process)?;
                self.result_of(process, outcome)
            }
            ToNode::Port(event) => {
                self.clients.on_port(&mut self.cluster, process, event)?;
                None
            }
            ToNode::Flush => return self.flush(process),
            ToNode::LogWork => return self.complete_log_batch(process),
            ToNode::Application => return self.give_application_turn(process),
            ToNode::Compare => return self.continue_comparison(process),
        };
        event.map_or(Ok(()), |event| self.handle(process, event))
    }

    fn handle(&mut self, process: Process, event: Event) -> Result<(), Breach> {
        let wakes_port = has_changed_machine(&event);
        let actions = self.cluster.step_node(process, event);
        if wakes_port {
            self.clients.on_machine_change(&mut self.cluster, process);
        }
        self.after_step(process, actions)?;
        if self.cluster.flushes_at_once(process) { self.flush(process) } else { Ok(()) }
    }

    fn flush(&mut self, process: Process) -> Result<(), Breach> {
        let actions = self.cluster.flush_node(process);
        self.after_step(process, actions)
    }

    fn complete_log_batch(&mut self, process: Process) -> Result<(), Breach> {
        let outcome = self.cluster.log_work(process)?;
        let Some((done, waits)) = self.result_of(process, outcome) else { return Ok(()) };
        for what in done {
            if self.cluster.record_log_result(process, &what) {
                self.handle(process, Event::Log(what))?;
            }
        }
        self.cluster.continue_log_work(process, waits);
        Ok(())
    }

    fn give_application_turn(&mut self, process: Process) -> Result<(), Breach> {
        for (number, ask) in self.clients.application_turn(&mut self.cluster, process)? {
            let request = self.clients.application_request(&mut self.cluster, process, number, ask);
            self.handle(process, Event::Client(request))?;
            if !self.cluster.is_running(process) {
                break;
            }
        }
        Ok(())
    }

    fn continue_comparison(&mut self, process: Process) -> Result<(), Breach> {
        let outcome = self.cluster.compare(process);
        let Some(actions) = self.result_of(process, outcome) else { return Ok(()) };
        self.after_step(process, actions)?;
        self.deliver(process, ToNode::Flush)
    }

    /// The result of a job for the node. Ends the process if its disk has lost power.
    fn result_of<T>(&mut self, process: Process, outcome: JobOutcome<T>) -> Option<T> {
        match outcome {
            JobOutcome::Done(result) => return Some(result),
            JobOutcome::PowerLost => self.on_power_failure(process.member),
            JobOutcome::Nothing => {}
        }
        None
    }

    /// A disk lost power in the middle of its work.
    fn on_power_failure(&mut self, id: NodeId) {
        self.cluster.count(Situation::CrashInWrite);
        let text = || format!("member {id} loses power in the middle of its disk's work");
        self.cluster.announce(EventKind::Fault, text);
        self.end_process(id, true);
        let back_us = self.cluster.random.below(2_000_000);
        self.cluster.schedule_start(id, back_us);
    }

    /// Checks the state of a node after a step, and executes its actions.
    fn after_step(&mut self, process: Process, actions: Vec<Action>) -> Result<(), Breach> {
        let id = process.member;
        let elected = self.cluster.check_step(id)?;
        if let Some(membership) = self.cluster.invariants.newly_committed() {
            let before = self.cluster.membership_committed(membership);
            self.operator.on_membership_committed(&mut self.cluster, &before);
        }
        self.cluster.check_leases(id, elected)?;
        let is_under_load = self.clients.pending_count() > 0;
        self.cluster.count_step(id, elected, is_under_load);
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
            self.cluster.schedule_wake(process);
        }
        Ok(())
    }

    fn execute(&mut self, process: Process, action: Action) -> Result<(), Breach> {
        match action {
            Action::Log(job) => self.cluster.queue_log_job(process, job)?,
            Action::Apply(job) => self.cluster.queue_apply_job(process, job)?,
            Action::Snapshot(job) => self.cluster.queue_snapshot_job(process, job),
            Action::Write { link, frame } => self.cluster.write(process, link, &frame)?,
            Action::Close { link } => self.cluster.close(process, link),
            Action::Answer { token, answer } => {
                let is_dropped = self.cluster.plan.sabotage == Some(Sabotage::SwallowAnswer)
                    && self.cluster.random.chance(1, 40);
                if !is_dropped
                    && !self.operator.on_operator_answer(
                        &mut self.cluster,
                        process,
                        token,
                        &answer,
                    )?
                {
                    self.clients.pass_answer(&mut self.cluster, process, token, answer)?;
                }
            }
            Action::PassRequest { request, reply_to } => {
                self.clients.pass_request(&mut self.cluster, process, request, reply_to);
            }
            Action::Dial { peer, address } => self.cluster.on_dial_request(process, peer, &address),
            Action::HangUp { peer } => self.cluster.on_hang_up(process, peer),
            Action::MembersChanged => complete_join_if_voter(&mut self.cluster, process),
            Action::ReachedChanged => {}
            Action::StatusChanged => self.cluster.log_status(process),
            Action::Report(report) => self.cluster.on_report(process.member, &report)?,
            Action::Stop(_) => unreachable!("`after_step` handles it"),
        }
        Ok(())
    }

    fn on_stop(&mut self, process: Process, reason: &StopReason) -> Result<(), Breach> {
        let id = process.member;
        self.cluster.announce(EventKind::Fault, || format!("member {id} STOPS: {reason}"));
        let has_failed = matches!(reason, StopReason::MachineFailed { .. });
        ensure!(!has_failed, Machine, "member {id} stops: {reason}");
        let is_damaged = self.cluster.members[&id].is_damaged();
        if matches!(reason, StopReason::SnapshotUnusable(_)) && is_damaged {
            self.end_process(id, false);
            self.cluster.replace_damaged_disk(self.clients.workload(), id, &reason.to_string());
        } else if let StopReason::Removed = reason {
            self.operator.on_member_removed(&mut self.cluster, &mut self.clients, id)?;
        } else if let StopReason::UnknownIncarnation { .. } | StopReason::OlderDisk { .. } = reason
        {
            let member = &self.cluster.members[&id];
            ensure!(
                member.lost.is_some() || member.is_damaged(),
                Starts,
                "member {id} never lost its disk, but stops: {reason}"
            );
            self.cluster.count(Situation::LostDiskRefused);
            self.end_process(id, false);
            self.cluster.replace_disk(self.clients.workload(), id);
        } else {
            // The member restarts, with or without a reboot: data of a failed sync is read
            // again from the page cache, or lost with the power.
            self.cluster.count(Situation::StoppedByLog);
            let loses_power = self.cluster.random.chance(1, 2);
            self.end_process(id, loses_power);
            self.cluster.schedule_start(id, 500_000);
        }
        Ok(())
    }
}
