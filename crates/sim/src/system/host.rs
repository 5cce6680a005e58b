//! Passes events to a host, and executes its actions.

use crate::cluster::JobOutcome;
use crate::cluster::host::machine::INJECTED_FAILURE;
use crate::engine::event::{HostWork, Input, SimEvent};
use crate::engine::network::{Process, Replica};
use crate::property::{Breach, Check, Property, ensure};
use crate::situation::Situation;
use crate::system::{APPLY_RETRY_US, System};
use driftless_host::{
    HostAction, HostEvent, Job, JobDone, JobKind, LogReport, METADATA_GROUP, MemberEvent, host_of,
};
use driftless_node::raft::GroupId;
use driftless_node::{Action, StopReason};
use std::collections::BTreeSet;

/// The work that remains after the actions of a turn.
#[derive(Default)]
struct TurnEnd {
    /// The groups whose members must be checked.
    worked: BTreeSet<GroupId>,
    /// The groups whose members have stopped. Their last answers may follow in this turn.
    ended: BTreeSet<GroupId>,
    /// The reason why the host stops.
    stop: Option<StopReason>,
    /// The failure of a member that only a damaged disk can explain.
    damage: Option<String>,
}

impl System<'_> {
    pub(super) fn pass_to_host(&mut self, process: Process, input: Input) -> Check {
        let event = match input {
            Input::Accepted(link) => HostEvent::Accepted(link),
            Input::Connected { link, peer } => HostEvent::Connected(link, peer),
            Input::Frame { link, frame, .. } => HostEvent::Frame(link, frame),
            Input::Closed(link) => HostEvent::Closed(link),
            Input::Request(group, request) => {
                if let Some(member) = self.cluster.host(process).members.get_mut(&group) {
                    member.open_requests.insert(request.token());
                }
                HostEvent::Member(group, MemberEvent::Request(request))
            }
            Input::LeaderReply { group, to, reply, asked_at } => {
                // The inbox of a member ends with it, so no reply reaches the next member of its group.
                if self
                    .cluster
                    .host(process)
                    .members
                    .get(&group)
                    .is_some_and(|member| member.started_at > asked_at)
                {
                    return Ok(());
                }
                HostEvent::Member(group, MemberEvent::LeaderReply(to, Ok(reply)))
            }
        };
        self.cluster.step_host(process, event);
        self.flush_soon(process)
    }

    pub(super) fn do_host_work(&mut self, process: Process, work: HostWork) -> Check {
        match work {
            HostWork::LogWork => {
                let outcome = self.cluster.host_log_work(process);
                self.pass_log_report(process, outcome)
            }
            HostWork::LogIdle => {
                let outcome = self.cluster.host_log_idle(process);
                self.pass_log_report(process, outcome)
            }
            HostWork::Job(job) => self.run_job(process, job),
            HostWork::LateResult(done) => self.complete_job(process, *done),
            HostWork::Operator(event) => {
                if let HostEvent::Member(group, MemberEvent::Stop) = *event {
                    self.cluster.host(process).stopping.insert(group);
                }
                self.cluster.step_host(process, *event);
                self.flush_soon(process)
            }
        }
    }

    fn pass_log_report(&mut self, process: Process, outcome: JobOutcome<LogReport>) -> Check {
        let Some(report) = self.result_of(process, outcome) else { return Ok(()) };
        self.cluster.step_host(process, HostEvent::Log(report));
        self.flush_soon(process)
    }

    fn run_job(&mut self, process: Process, job: Job) -> Check {
        if job.kind == JobKind::Apply
            && let Some(group) = self.cluster.host(process).core.group_in(job.slot)
            && self.clients.blocks_apply(Replica { process, group })
        {
            self.cluster.after(APPLY_RETRY_US, SimEvent::host(process, HostWork::Job(job)));
            return Ok(());
        }
        let outcome = self.cluster.run_job(self.clients.workloads(), process, job);
        let Some(done) = self.result_of(process, outcome) else { return Ok(()) };
        self.complete_job(process, done)
    }

    fn complete_job(&mut self, process: Process, done: JobDone) -> Check {
        self.cluster.complete_job(process, done)?;
        self.flush_soon(process)
    }

    /// Ends the turn of a host: executes its actions, and checks the members that have worked.
    pub(super) fn flush_host(&mut self, process: Process) -> Check {
        let id = process.member;
        let ended = std::mem::take(&mut self.cluster.host(process).stopping);
        let mut end = TurnEnd { ended, ..TurnEnd::default() };
        for action in self.cluster.flush_host(process) {
            self.execute(process, action, &mut end)?;
        }
        for group in end.worked {
            let replica = Replica { process, group };
            if let Some(node) = self.cluster.node(replica) {
                self.operator.groups.promotions.check_step(group, node)?;
                self.check_step(replica).map_err(|breach| breach.in_group(group))?;
            }
        }
        for group in end.ended {
            self.end_replica(Replica { process, group })?;
        }
        if let Some(reason) = end.stop {
            self.on_stop(process, &reason)?;
        } else if let Some(why) = end.damage {
            ensure!(self.cluster.members[&id].is_damaged(), Starts, "host {id}: {why}");
            self.end_process(id, false);
            self.cluster.replace_damaged_disk(self.clients.workloads(), id, &why);
        } else {
            self.cluster.schedule_wake(process);
        }
        Ok(())
    }

    fn execute(&mut self, process: Process, action: HostAction, end: &mut TurnEnd) -> Check {
        let replica = |group| Replica { process, group };
        let cluster = &mut self.cluster;
        match action {
            HostAction::Log(task) => cluster.queue_log_task(process, task)?,
            HostAction::Run(job) => cluster.queue_job(process, job),
            HostAction::Write(link, frame) => cluster.write(process, link, &frame)?,
            HostAction::Close(link) => cluster.close(process, link),
            HostAction::Dial(peer, address) | HostAction::LookUp(peer, address) => {
                cluster.on_dial_request(process, peer, &address);
            }
            HostAction::HangUp(peer) => cluster.on_hang_up(process, peer),
            HostAction::Started(group, reader) => {
                // A host that resumes its members may not have learned of a deletion.
                let host = cluster.host(process);
                if host.core.is_serving() {
                    self.operator.groups.check_start(replica(group), host.started_at)?;
                }
                cluster.hosted_member_started(replica(group), reader)?;
                self.clients.on_replica_start(cluster, replica(group));
            }
            HostAction::NotStarted(group, why) => {
                end.damage = Some(format!("the member of group {} does not start: {why}", group.0));
            }
            HostAction::Member(group, Action::Stop(reason)) if group != METADATA_GROUP => {
                self.on_member_stop(replica(group), reason, end)?;
            }
            HostAction::Member(group, action) => {
                self.on_member_action(replica(group), action)
                    .map_err(|breach| breach.in_group(group))?;
            }
            HostAction::Worked(group) => {
                end.worked.insert(group);
            }
            HostAction::LogPinned(group) => {
                cluster.log_about(replica(group), |name| {
                    format!("{name} keeps the log from shrinking")
                });
            }
            HostAction::Erased(group) => {
                cluster.log_about(replica(group), |name| format!("{name} is erased"));
                end.ended.insert(group);
            }
            HostAction::Serving { .. } => {
                cluster.hosted.check_serving(process.member)?;
                cluster.host(process).is_serving = true;
            }
            HostAction::Response(number, response) => {
                self.operator.backups.on_response(
                    cluster,
                    self.clients.workloads(),
                    number,
                    response,
                )?;
            }
            HostAction::Stop(reason) => end.stop = Some(reason),
        }
        Ok(())
    }

    fn on_member_stop(&mut self, replica: Replica, reason: StopReason, end: &mut TurnEnd) -> Check {
        end.ended.insert(replica.group);
        let text = format!("{} stops: {reason}", self.cluster.name(replica));
        self.cluster.log(|| text.clone());
        match reason {
            StopReason::Removed => {}
            StopReason::OlderProgram { .. } if !self.cluster.host(replica.process).is_upgraded => {
                self.cluster.count(Situation::OldLearnerStopped);
                let is_here = |id| host_of(id) == replica.process.member;
                let votes = self
                    .cluster
                    .leader_of(replica.group)
                    .is_some_and(|leader| leader.raft().membership().every_voter().any(is_here));
                ensure!(!votes, ChangeIsDone, "a move has promoted a member, and now {text}");
            }
            StopReason::MachineFailed { why, .. } if why == INJECTED_FAILURE => {
                self.cluster.count(Situation::MachineFailed);
            }
            StopReason::MachineFailed { .. } => return Err(Breach::new(Property::Machine, text)),
            StopReason::LeaderLacksCommitted { .. } => {
                return Err(Breach::new(Property::LeaderCompleteness, text));
            }
            _ => end.damage = Some(text),
        }
        Ok(())
    }

    fn on_member_action(&mut self, replica: Replica, action: Action) -> Check {
        if replica.group != METADATA_GROUP {
            let Some(member) = self.cluster.host(replica.process).members.get_mut(&replica.group)
            else {
                return Ok(());
            };
            if let Action::Answer { token, .. } = &action {
                ensure!(
                    member.open_requests.remove(token),
                    AnsweredOnce,
                    "{} answers request {} once more",
                    self.cluster.name(replica),
                    token.0
                );
            }
        }
        self.notify(replica, action)
    }

    fn end_replica(&mut self, replica: Replica) -> Check {
        let Some(member) = self.cluster.host(replica.process).members.remove(&replica.group) else {
            return Ok(());
        };
        ensure!(
            member.open_requests.is_empty(),
            AnsweredOnce,
            "{} has stopped without answering {} requests",
            self.cluster.name(replica),
            member.open_requests.len()
        );
        self.clients.on_replica_end(&mut self.cluster, replica);
        Ok(())
    }
}
