//! Executes the actions of a member's node with the resources of the host.

use super::{Member, OWN_TOKENS, Phase};
use crate::directory::{DIRECTORY, host_of};
use crate::job::{Job, JobKind, Outcome, catching};
use crate::log::LogTask;
use crate::port::HostAction;
use crate::shared::{Read, Shared};
use driftless_node::codec::EntryKind;
use driftless_node::internal::{Memory, SharedNode, record_bytes};
use driftless_node::raft::Role;
use driftless_node::{Action, Event, LogDone, LogJob, Report, SnapshotJob, StopReason};
use std::collections::BTreeMap;

impl Member {
    pub(super) fn execute_all(&mut self, shared: &mut Shared) {
        while !self.actions.is_empty() {
            let mut actions = std::mem::take(&mut self.actions);
            // The answers of a node that stops follow its stop.
            let is_stop = |action: &mut Action| matches!(action, Action::Stop(_));
            let stops: Vec<Action> = actions.extract_if(.., is_stop).collect();
            actions.drain(..).chain(stops).for_each(|action| self.execute(action, shared));
            if self.actions.is_empty() {
                self.actions = actions;
            }
        }
    }

    pub(super) fn execute(&mut self, action: Action, shared: &mut Shared) {
        let is_directory = self.group == DIRECTORY;
        match action {
            Action::Answer { token, answer } if token.0 >= OWN_TOKENS => match (token, answer) {
                (token, answer) if is_directory => self.own_answers.push((token, answer)),
                (token, answer) => self.on_own_answer(token, &answer, shared),
            },
            Action::Answer { .. } => shared.actions.push(HostAction::Member(self.group, action)),
            _ if self.has_stopped() => {}
            Action::Log(job) => self.submit(job, shared),
            Action::Apply(job) => {
                let apply = self.jobs.take_machine().apply(&self.node, job);
                let job = Job::new(JobKind::Apply, self.slot, || {
                    let (machine, applied) = apply();
                    Outcome::Applied(machine, applied)
                });
                if is_directory {
                    // Its commands are quick, and must not wait for those of applications.
                    let Outcome::Applied(machine, applied) = job.run().outcome else {
                        panic!("the directory has panicked");
                    };
                    self.machine_returned(machine, applied, shared);
                } else {
                    shared.actions.push(HostAction::Run(job));
                }
            }
            Action::Snapshot(job @ SnapshotJob::ReadChunk { to, .. }) => {
                shared.transfers.add(host_of(to), self.slot, Read::Chunk(job));
            }
            Action::Snapshot(job) => {
                if let Err(why) = catching(|| self.jobs.add(job, shared)) {
                    self.fail(why);
                }
            }
            Action::Write { link, frame } if is_directory => {
                shared.connections.write(link, frame, &mut shared.actions);
            }
            Action::Close { link } if is_directory => shared.closed.push(link),
            Action::Dial { peer, address } if is_directory => {
                shared.actions.push(HostAction::Dial(peer, address));
            }
            Action::HangUp { peer } if is_directory => {
                shared.actions.push(HostAction::HangUp(peer));
            }
            Action::Write { link, frame } => self.channels.write(link, frame, shared),
            Action::Close { link } => self.channels.close(link, shared, &mut self.events),
            Action::Dial { peer, .. } => self.channels.dial(peer),
            Action::HangUp { peer } => self.channels.hang_up(peer, shared, &mut self.events),
            Action::Stop(reason) => self.stop(reason, shared),
            action => {
                self.notice(&action, shared);
                shared.actions.push(HostAction::Member(self.group, action));
            }
        }
    }

    fn submit(&mut self, mut job: LogJob, shared: &mut Shared) {
        match &mut job {
            LogJob::Append { record, .. } => {
                shared.space.waiting_bytes += record_bytes(record);
                if record.entries.iter().any(|entry| entry.kind == EntryKind::Membership) {
                    self.on_directory(None, shared);
                }
            }
            LogJob::Read { id, bytes_max, .. } => {
                if let Some(peer) = self.node.receiver_of_read(*id) {
                    *bytes_max =
                        (shared.settings.options.snapshot_chunk_bytes as u64).min(*bytes_max);
                    return shared.transfers.add(host_of(peer), self.slot, Read::Entries(job));
                }
            }
            _ if self.group == DIRECTORY => {}
            LogJob::Claim { bytes: 0 } | LogJob::KnowCluster(_) => return,
            // The directory's node has made the identity of the peer's disk durable already.
            &mut LogJob::RememberPeer { peer, known } => {
                self.events.push_back(Event::Log(LogDone::PeerRemembered { peer, known }));
            }
            _ => {}
        }
        shared.actions.push(HostAction::Log(LogTask::Job(self.slot, job)));
    }

    fn notice(&mut self, action: &Action, shared: &mut Shared) {
        match action {
            Action::MembersChanged if self.group == DIRECTORY => {
                let members = self.node.members().members.into_iter();
                let addresses = members.filter_map(|(id, member)| Some((id, member.address?)));
                shared.addresses = addresses.collect::<BTreeMap<_, _>>();
            }
            Action::MembersChanged => {
                self.on_directory(None, shared);
                self.plan_balance(shared);
            }
            Action::StatusChanged => {
                self.on_directory(None, shared);
                // A transfer has no pre-vote. The previous leader or the application had a reason for it.
                match self.node.raft().role() {
                    Role::PreCandidate => self.has_pre_voted = true,
                    Role::Follower => self.has_pre_voted = false,
                    Role::Leader if self.has_pre_voted => self.plan_balance(shared),
                    _ => {}
                }
            }
            Action::Report(Report::PeerReached { peer }) => {
                self.channels.reached(*peer);
                self.transfers = 0;
                self.plan_balance(shared);
            }
            _ => {}
        }
    }

    pub(super) fn halt(&mut self, shared: &mut Shared) {
        self.phase = Phase::Stopped;
        self.channels.close_all(shared);
        self.node.limit_memory(Memory::default());
        shared.transfers.forget(self.slot);
    }

    fn stop(&mut self, reason: StopReason, shared: &mut Shared) {
        self.halt(shared);
        // All members share the disk.
        let concerns_all = self.group == DIRECTORY
            || matches!(
                reason,
                StopReason::OlderDisk { .. } | StopReason::UnknownIncarnation { .. }
            );
        shared.actions.push(HostAction::Member(self.group, Action::Stop(reason.clone())));
        shared.actions.extend(concerns_all.then_some(HostAction::Stop(reason)));
    }
}
