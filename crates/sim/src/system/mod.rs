//! The system that faults and checks act on: the cluster, its clients and its operator.
//!
//! It has no state of its own. It delivers events to the nodes, and passes each action of a node to the
//! part that executes it. `single.rs` and `host.rs` have the events and actions that differ between a single
//! member and a host.

mod host;
mod single;

use crate::clients::Clients;

use crate::cluster::changed_programs::ChangedPrograms;
use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{FaultEnd, Input, LinkEvent, ToProcess};
use crate::engine::network::{Process, Replica};
use crate::observer::EventKind;
use crate::operator::Operator;
use crate::operator::joining::{complete_join_if_voter, continue_join, look_up_members};
use crate::progress::hand_over::check_transfer_target;
use crate::property::{Breach, Check, ensure};
use crate::scenario::Sabotage;
use crate::situation::Situation;
use driftless_node::raft::NodeId;
use driftless_node::{Action, Report, StartMode, StopReason};

/// How often a batch that waits for a query or for the budget of its port is tried again.
const APPLY_RETRY_US: u64 = 5_000;

/// How long the operator takes to follow the advice in a report.
const OPERATOR_REACTS_US: u64 = 5_000_000;

/// The cluster, its clients and its operator.
pub(crate) struct System<'a> {
    pub(crate) cluster: Cluster<'a>,
    pub(crate) clients: Clients<'a>,
    pub(crate) operator: Operator,
}

impl System<'_> {
    pub(crate) fn start_initial_members(&mut self) -> Check {
        for id in self.cluster.initial.voters.clone() {
            self.start(id)?;
        }
        Ok(())
    }

    /// Starts a process of `id` from its disk, unless a process runs.
    pub(crate) fn start(&mut self, id: NodeId) -> Result<(), Breach> {
        let member = &self.cluster.members[&id];
        if member.running.is_some() || member.is_removed || !look_up_members(&mut self.cluster, id)
        {
            return Ok(());
        }
        let do_addresses_change = self.operator.changes_addresses();
        let Some(process) =
            self.cluster.start_process(self.clients.workloads(), id, do_addresses_change)?
        else {
            return Ok(());
        };
        continue_join(&mut self.cluster, process);
        if !self.cluster.has_hosts() {
            let replica = self.cluster.main_replica(process);
            self.clients.on_replica_start(&mut self.cluster, replica);
        }
        self.deliver(process, ToProcess::Flush)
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
    pub(crate) fn deliver(&mut self, process: Process, what: ToProcess) -> Result<(), Breach> {
        let Some(what) = self.cluster.admit(process, what) else { return Ok(()) };
        match what {
            ToProcess::Input(input) => {
                if self.admit_input(process, &input)? {
                    self.pass_input(process, input)?;
                }
                Ok(())
            }
            ToProcess::Wake if !self.cluster.on_timer(process) => Ok(()),
            ToProcess::Wake if self.cluster.has_hosts() => self.flush_host(process),
            ToProcess::Wake => self.wake_single(process),
            ToProcess::Flush => self.flush(process),
            ToProcess::Application(group) => self.give_application_turn(Replica { process, group }),
            ToProcess::Port { group, generation, event } => self.clients.on_port(
                &mut self.cluster,
                Replica { process, group },
                generation,
                event,
            ),
            ToProcess::Socket(event) => self.clients.on_socket(&mut self.cluster, event),
            ToProcess::Single(work) => self.do_single_work(process, work),
            ToProcess::Host(work) => self.do_host_work(process, work),
        }
    }

    /// Returns whether to pass an input on. A request is dropped if its replica or its sender is gone.
    fn admit_input(&mut self, process: Process, input: &Input) -> Result<bool, Breach> {
        let Input::Request(group, request) = input else { return Ok(true) };
        if self.cluster.node(Replica { process, group: *group }).is_none() {
            return Ok(false);
        }
        Ok(self.operator.has_request(request.token())
            || self.clients.admit_request(&mut self.cluster, *group, request)?)
    }

    fn pass_input(&mut self, process: Process, input: Input) -> Check {
        if self.cluster.has_hosts() {
            self.pass_to_host(process, input)
        } else {
            self.pass_to_single(process, input)
        }
    }

    /// Completes the batch of events now, or schedules that.
    fn flush_soon(&mut self, process: Process) -> Check {
        if self.cluster.flushes_at_once(process) { self.flush(process) } else { Ok(()) }
    }

    fn flush(&mut self, process: Process) -> Check {
        self.cluster.running(process).flush_scheduled = false;
        if self.cluster.has_hosts() { self.flush_host(process) } else { self.flush_single(process) }
    }

    fn give_application_turn(&mut self, replica: Replica) -> Check {
        for (number, ask) in self.clients.application_turn(&mut self.cluster, replica)? {
            let request = self.clients.application_request(&mut self.cluster, replica, number, ask);
            self.pass_input(replica.process, Input::Request(replica.group, request))?;
            if self.cluster.node(replica).is_none() {
                break;
            }
        }
        Ok(())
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

    /// Checks the node of a running replica after a step.
    fn check_step(&mut self, replica: Replica) -> Check {
        let elected = self.cluster.check_step(replica)?;
        if replica.group == self.cluster.main_group()
            && let Some(membership) = self.cluster.invariants.newly_committed()
        {
            let before = self.cluster.membership_committed(membership);
            self.operator.on_membership_committed(&mut self.cluster, &before);
        }
        self.cluster.check_leases(replica, elected)?;
        check_transfer_target(&self.cluster, replica)?;
        ChangedPrograms::observe(&mut self.cluster, replica);
        self.clients.on_machine_change(&mut self.cluster, replica);
        let is_under_load = elected && self.clients.pending_count() > 0;
        self.cluster.count_step(replica, elected, is_under_load);
        Ok(())
    }

    /// Executes an action that concerns the application of a running replica, and ignores other actions.
    fn notify(&mut self, replica: Replica, action: Action) -> Check {
        let cluster = &mut self.cluster;
        ChangedPrograms::check_action(cluster, replica, &action)?;
        match action {
            Action::Answer { token, answer } => {
                let is_dropped = cluster.scenario.sabotage == Some(Sabotage::SwallowAnswer)
                    && cluster.random.chance(1, 40);
                if !is_dropped
                    && !self.operator.on_operator_answer(cluster, replica, token, &answer)?
                {
                    self.clients.pass_answer(cluster, replica, token, answer)?;
                }
            }
            Action::PassRequest { request, reply_to } => {
                self.clients.pass_request(cluster, replica, request, reply_to);
            }
            Action::MembersChanged if replica.group == cluster.main_group() => {
                complete_join_if_voter(cluster, replica.process);
            }
            Action::StatusChanged => cluster.log_status(replica),
            Action::Report(report) => {
                // A disk from before a recovery has the former bootstrap ID, so no refusal stops it.
                let has_lost_disk = cluster.awaits_readmission(replica.process.member);
                if has_lost_disk && matches!(report, Report::FoundedSeparately { .. }) {
                    cluster.after(OPERATOR_REACTS_US, FaultEnd::ReplaceOldDisk(replica.process));
                }
                cluster.on_report(replica, &report)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// A process stops by itself.
    fn on_stop(&mut self, process: Process, reason: &StopReason) -> Result<(), Breach> {
        let id = process.member;
        self.cluster.announce(EventKind::Fault, || format!("member {id} STOPS: {reason}"));
        let has_failed = matches!(reason, StopReason::MachineFailed { .. });
        ensure!(!has_failed, Machine, "member {id} stops: {reason}");
        let has_lost_entries = matches!(reason, StopReason::LeaderLacksCommitted { .. });
        ensure!(!has_lost_entries, LeaderCompleteness, "member {id} stops: {reason}");
        let is_damaged = self.cluster.members[&id].is_damaged();
        if matches!(reason, StopReason::SnapshotUnusable(_)) && is_damaged {
            self.end_process(id, false);
            self.cluster.replace_damaged_disk(self.clients.workloads(), id, &reason.to_string());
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
            // A run of hosts loses at most one disk, so the replacement is never outdated.
            let is_replaced_host = self.cluster.scenario.host_settings.is_some()
                && member.start_mode == StartMode::ReplaceDisk;
            ensure!(
                !is_replaced_host,
                Starts,
                "host {id} has replaced its disk, but stops: {reason}"
            );
            self.cluster.count(Situation::LostDiskRefused);
            self.end_process(id, false);
            self.cluster.replace_disk(self.clients.workloads(), id);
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
