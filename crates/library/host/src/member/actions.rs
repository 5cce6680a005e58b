//! Executes the actions of a member's node with the resources of the host.

use super::duties::CHANGE_TOKEN;
use super::exports::EXPORT_TOKENS;
use super::{Member, Phase};
use crate::catch_up::{Read, ReadJob};
use crate::job::Job;
use crate::log::LogTask;
use crate::metadata::host_of;
use crate::panics::catch_panic;
use crate::port::HostAction;
use crate::shared::{MetadataAnswer, OWN_TOKENS, Shared};
use driftless_node::codec::EntryKind;
use driftless_node::{
    Action, Answer, ApplyJob, Event, LogDone, LogJob, Memory, Report, RequestToken, SnapshotJob,
    StopReason, record_bytes,
};

impl Member {
    /// Executes the waiting actions, and those that the node adds meanwhile.
    pub(super) fn execute_all(&mut self, shared: &mut Shared) {
        while !self.actions.is_empty() {
            let mut actions = std::mem::take(&mut self.actions);
            // A node that stops answers its waiting requests afterwards. The application must get these
            // answers before it learns of the stop.
            let mut stops = Vec::new();
            for action in actions.drain(..) {
                if matches!(action, Action::Stop(_)) {
                    stops.push(action);
                } else {
                    self.execute(action, shared);
                }
            }
            for stop in stops {
                self.execute(stop, shared);
            }
            if self.actions.is_empty() {
                // Keep the allocation.
                self.actions = actions;
            }
        }
    }

    pub(super) fn execute(&mut self, action: Action, shared: &mut Shared) {
        match action {
            Action::Answer { token, answer } => self.deliver_answer(token, answer, shared),
            _ if self.has_stopped() => {}
            Action::Log(job) => self.submit_log_job(job, shared),
            Action::Apply(job) => self.apply(job, shared),
            Action::Snapshot(job) => self.submit_snapshot_job(job, shared),

            // The links of the metadata group's node are the connections.
            Action::Write { link, frame } if self.is_metadata_group() => {
                shared.connections.write(link, frame, &mut shared.actions);
            }
            Action::Close { link } if self.is_metadata_group() => shared.links_to_close.push(link),
            Action::Dial { peer, address } if self.is_metadata_group() => {
                shared.actions.push(HostAction::Dial(peer, address));
            }
            Action::LookUp { own, address } => {
                assert!(self.is_metadata_group(), "only the links of this node have addresses");
                shared.actions.push(HostAction::LookUp(own, address));
            }
            Action::HangUp { peer } if self.is_metadata_group() => {
                shared.actions.push(HostAction::HangUp(peer));
            }

            // The links of every other node are channels.
            Action::Write { link, frame } => self.channels.write(link, frame, shared),
            Action::Close { link } => self.channels.close(link, shared, &mut self.events),
            Action::Dial { peer, .. } => self.channels.dial(peer),
            Action::HangUp { peer } => self.channels.hang_up(peer, shared, &mut self.events),

            Action::Stop(reason) => self.stop(reason, shared),
            notification => {
                self.observe(&notification, shared);
                shared.actions.push(HostAction::Member(self.group, notification));
            }
        }
    }

    /// The token tells which part of the process has made the request.
    fn deliver_answer(&mut self, token: RequestToken, answer: Answer, shared: &mut Shared) {
        if token.0 < OWN_TOKENS {
            shared.actions.push(HostAction::Member(self.group, Action::Answer { token, answer }));
        } else if self.is_metadata_group() {
            shared.from_metadata.push(MetadataAnswer { token, answer });
        } else if token.0 >= EXPORT_TOKENS {
            self.on_export_barrier(token, &answer, shared);
        } else if token == CHANGE_TOKEN {
            self.duties.on_answer(&answer, shared);
        } else {
            self.balancer.on_answer(&answer, &self.node, shared);
        }
    }

    /// Queues a job for the log's thread. Its result returns in [`Member::on_log_done`].
    fn submit_log_job(&mut self, mut job: LogJob, shared: &mut Shared) {
        match &mut job {
            LogJob::Append { record, .. } => {
                shared.space.end_claim(self.slot);
                shared.space.reserve(record_bytes(record));
                // A membership is in force once it is appended, so a new member needs its place now.
                if record.entries.iter().any(|entry| entry.kind == EntryKind::Membership) {
                    self.duties.request_check(shared.now);
                }
            }
            LogJob::Read { id, bytes_max, .. } => {
                // Entries for a peer are paced like the chunks of a snapshot.
                if let Some(peer) = self.node.receiver_of_read(*id) {
                    let chunk_bytes = shared.settings.options.snapshot_chunk_bytes as u64;
                    *bytes_max = chunk_bytes.min(*bytes_max);
                    let job = ReadJob::Entries(job);
                    shared.catch_up.add(Read { slot: self.slot, host: host_of(peer), job });
                    return;
                }
            }
            // An empty claim only asks for the free space, which each turn tells the node anyway. The
            // file with the cluster's addresses belongs to the metadata group's node.
            LogJob::Claim { bytes: 0 } | LogJob::KnowCluster(_) if !self.is_metadata_group() => {
                return;
            }
            LogJob::Claim { bytes: bytes @ 1.. } => *bytes = shared.space.claim(self.slot, *bytes),
            // The handshake need not wait for the log: the metadata group's node has made the identity of the
            // peer's disk durable already.
            &mut LogJob::RememberPeer { peer, known } if !self.is_metadata_group() => {
                self.events.push_back(Event::Log(LogDone::PeerRemembered { peer, known }));
            }
            _ => {}
        }
        shared.actions.push(HostAction::Log(LogTask::Job(self.slot, job)));
    }

    /// Applies committed entries in a job, because a slow state machine would delay the heartbeats of all groups.
    fn apply(&mut self, job: Box<ApplyJob>, shared: &mut Shared) {
        let mut machine = self.jobs.take_machine();
        if self.is_metadata_group() {
            // Its commands are quick, and must not wait for those of applications.
            let outcome = job.run(machine.as_mut());
            self.on_applied(machine, outcome, shared);
        } else {
            self.is_applying = true;
            shared.actions.push(HostAction::Run(Job::apply(self.slot, machine, job)));
        }
    }

    fn submit_snapshot_job(&mut self, job: SnapshotJob, shared: &mut Shared) {
        if let SnapshotJob::ReadChunk { to, .. } = job {
            let job = ReadJob::Chunk(job);
            shared.catch_up.add(Read { slot: self.slot, host: host_of(to), job });
            return;
        }
        // Saving first freezes the state, which runs code of the application on this thread.
        if let Err(why) = catch_panic(|| self.jobs.add(job, shared)) {
            self.fail(why);
        }
    }

    /// Starts a read that has waited for the connection to its receiver.
    pub(crate) fn start_read(&mut self, job: ReadJob, shared: &mut Shared) {
        match job {
            ReadJob::Entries(job) => {
                shared.actions.push(HostAction::Log(LogTask::Job(self.slot, job)));
            }
            ReadJob::Chunk(job) => self.jobs.add(job, shared),
        }
    }

    /// Some notifications for the application concern the host too.
    fn observe(&mut self, notification: &Action, shared: &mut Shared) {
        match notification {
            Action::MembersChanged if self.is_metadata_group() => {
                shared.addresses.clear();
                for (host, member) in self.node.members().members {
                    if let Some(address) = member.address {
                        shared.addresses.insert(host, address);
                    }
                }
            }
            Action::MembersChanged => {
                self.duties.request_check(shared.now);
                self.balancer.plan(&self.node, shared);
            }
            Action::StatusChanged => {
                self.duties.request_check(shared.now);
                self.balancer.on_status_changed(&self.node, shared);
            }
            Action::Report(Report::SnapshotFailed(why)) => {
                self.exports.fail_all(&format!("cannot save a snapshot: {why}"), shared);
            }
            Action::Report(Report::PeerReached { peer }) => {
                self.channels.on_peer_reached(*peer);
                self.balancer.on_peer_reached(&self.node, shared);
            }
            _ => {}
        }
    }

    fn stop(&mut self, reason: StopReason, shared: &mut Shared) {
        if reason == StopReason::Removed && !self.is_metadata_group() {
            // The usual text is about the data directory, which the other groups still need.
            self.halt("it was removed from the group", shared);
        } else {
            self.halt(&reason.to_string(), shared);
        }
        shared.actions.push(HostAction::Member(self.group, Action::Stop(reason.clone())));
        // All members share the disk, and depend on the metadata group.
        let is_disk_refused = matches!(
            reason,
            StopReason::OlderDisk { .. }
                | StopReason::UnknownIncarnation { .. }
                | StopReason::LeaderLacksCommitted { .. }
        );
        if is_disk_refused || self.is_metadata_group() {
            shared.actions.push(HostAction::Stop(reason));
        }
    }

    /// Returns the resources of a member whose node has stopped.
    pub(super) fn halt(&mut self, why: &str, shared: &mut Shared) {
        self.phase = Phase::Stopped(why.into());
        self.exports.fail_all("has stopped its member", shared);
        self.channels.close_all(shared);
        self.node.limit_memory(Memory::default());
        shared.catch_up.forget(self.slot);
        shared.space.end_claim(self.slot);
    }
}
