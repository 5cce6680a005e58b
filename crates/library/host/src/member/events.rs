//! The inputs of a member: requests, frames, results of the log and of jobs, and the host's own requests.

use super::Member;
use super::jobs::Compared;
use crate::catch_up::Source;
use crate::job::{FilesOutcome, MemberOutcome};
use crate::log::LogTask;
use crate::metadata::host_of;
use crate::port::{HostAction, MemberEvent};
use crate::shared::Shared;
use bytes::Bytes;
use driftless_node::raft::{Change, ChangeRefusal, Index, NodeId};
use driftless_node::{
    Action, Answer, ClientRequest, Event, LinkId, LogDone, RequestError, SnapshotDone, StopReason,
};
use driftless_node::{BatchOutcome, Machine};

impl Member {
    /// Handles an input from the application.
    pub(crate) fn on_event(&mut self, event: MemberEvent, shared: &mut Shared) {
        match event {
            MemberEvent::Request(request) => self.on_request(request, shared),
            MemberEvent::LeaderReply(to, reply) => {
                self.handle(Event::LeaderReply { to, reply }, shared);
            }
            MemberEvent::Stop => {
                self.node.stop_for(None, &mut self.actions);
                self.halt("the application has stopped it", shared);
            }
            MemberEvent::Snapshot => {
                self.node.demand_snapshot(&mut self.actions);
            }
            MemberEvent::NewFile => {
                self.node.demand_file(&mut self.actions);
            }
            MemberEvent::ReadSnapshots(read) => self.jobs.use_snapshots(shared, |snapshots| {
                read(snapshots);
                FilesOutcome::Nothing
            }),
            MemberEvent::Import(import) => self.import(*import, shared),
        }
        self.advance(shared);
    }

    fn on_request(&mut self, request: ClientRequest, shared: &mut Shared) {
        let refusal = match &request {
            _ if shared.is_superseded && !self.is_metadata_group() => Some(RequestError::NoLeader),
            ClientRequest::Propose { command, .. } if self.lacks_memory_for(command, shared) => {
                Some(RequestError::Busy)
            }
            ClientRequest::Change { change, .. } if !self.is_metadata_group() => {
                self.check_hosts(&change.changes, shared).err()
            }
            _ => None,
        };
        if let Some(error) = refusal {
            self.execute(
                Action::Answer { token: request.token(), answer: Answer::Refused(error) },
                shared,
            );
        } else {
            self.handle(Event::Client(request), shared);
        }
    }

    /// Refuses a new member that no host would start.
    fn check_hosts(&self, changes: &[Change], shared: &Shared) -> Result<(), RequestError> {
        let mut members: Vec<NodeId> = self.node.raft().membership().iter().collect();
        members.retain(|id| !changes.contains(&Change::Remove(*id)));
        for change in changes {
            let (Change::AddVoter(id) | Change::AddLearner(id) | Change::AddWitness(id)) = *change
            else {
                continue;
            };
            let host = host_of(id);
            if !shared.addresses.contains_key(&host)
                || shared.metadata.read(|state| state.is_retired(host))
            {
                return Err(RequestError::NoSuchHost(host));
            }
            if let Some(&other) =
                members.iter().find(|other| **other != id && host_of(**other) == host)
            {
                return Err(RequestError::Change(ChangeRefusal::AlreadyMember(other)));
            }
            members.push(id);
        }
        Ok(())
    }

    fn lacks_memory_for(&self, command: &Bytes, shared: &Shared) -> bool {
        let options = &shared.settings.options;
        // The node has a better error for a command that can never fit.
        let is_too_large = command.len() > options.command_bytes_max.min(options.pending_bytes_max);
        if self.is_metadata_group() || is_too_large {
            return false;
        }
        self.counted_memory.pending + command.len() > shared.memory.free().pending
    }

    /// A member on `host` opens a channel.
    pub(crate) fn on_hello(
        &mut self,
        connection: LinkId,
        host: NodeId,
        hello: Bytes,
        shared: &mut Shared,
    ) {
        self.channels.accept(connection, host, &mut self.events);
        self.on_frame(connection, hello, shared);
    }

    /// A frame for this member has arrived. It is dropped if its channel is closed.
    pub(crate) fn on_frame(&mut self, connection: LinkId, frame: Bytes, shared: &mut Shared) {
        if let Some(link) = self.channels.receive(connection) {
            self.handle(Event::Frame { link, frame }, shared);
        }
    }

    pub(crate) fn on_channel_closed(&mut self, connection: LinkId, shared: &mut Shared) {
        self.channels.on_closed_by_peer(connection, shared, &mut self.events);
        self.advance(shared);
    }

    /// The log has done a job. With [`LogDone::Appended`], the node learns that its record is durable.
    pub(crate) fn on_log_done(&mut self, mut done: LogDone, shared: &mut Shared) {
        match &mut done {
            // The node must not count on space that the waiting records of other members need.
            LogDone::Appended { room, .. } | LogDone::Room(room) => {
                *room = shared.space.free_for(self.slot);
            }
            LogDone::Read { id, .. } => {
                if let Some(peer) = self.node.receiver_of_read(*id) {
                    shared.catch_up.done(host_of(peer), Source::Log, self.slot);
                }
            }
            _ => {}
        }
        self.handle(Event::Log(done), shared);
    }

    pub(crate) fn on_job_done(
        &mut self,
        outcome: MemberOutcome,
        busy_us: u64,
        shared: &mut Shared,
    ) {
        match outcome {
            MemberOutcome::Applied { machine, outcome } => {
                self.on_applied(machine, outcome, shared);
            }
            MemberOutcome::Files { snapshots, outcome } => {
                self.on_files_outcome(outcome, busy_us, shared);
                self.jobs.return_snapshots(snapshots, shared);
            }
        }
        self.advance(shared);
    }

    pub(crate) fn on_job_failed(&mut self, why: String, shared: &mut Shared) {
        self.is_applying = false;
        self.fail(why);
        self.advance(shared);
    }

    pub(super) fn on_applied(
        &mut self,
        machine: Box<dyn Machine>,
        outcome: BatchOutcome,
        shared: &mut Shared,
    ) {
        if !outcome.replies.bytes.is_empty() {
            self.node.commands_applied(shared.moment());
            self.batches_since_idle = self.batches_since_idle.saturating_add(1);
        }
        self.is_applying = false;
        self.jobs.return_machine(machine);
        self.events.push_back(Event::Applied(outcome));
    }

    fn on_files_outcome(&mut self, outcome: FilesOutcome, busy_us: u64, shared: &mut Shared) {
        match outcome {
            FilesOutcome::Nothing => {}
            FilesOutcome::Exported { call, chunk } => {
                if let Err(why) = &chunk {
                    self.node.replace_snapshot(why.to_string(), &mut self.actions);
                }
                self.exports.on_chunk_read(call, chunk, shared);
            }
            FilesOutcome::Imported(meta) => {
                self.node.begin_with_snapshot(shared.moment(), meta, &mut self.actions);
            }
            FilesOutcome::Done(done) => {
                if let SnapshotDone::Chunk { to, .. } = done {
                    shared.catch_up.done(host_of(to), Source::Snapshot, self.slot);
                }
                self.events.push_back(Event::Snapshot(done));
            }
            FilesOutcome::Loaded { machine, done, .. } => {
                self.jobs.return_machine(machine);
                self.events.push_back(Event::Snapshot(done));
            }
            FilesOutcome::Compared { job, done } => {
                let compared = self.jobs.on_comparison_step(job, done, busy_us);
                if let Some(Compared { done, total_us }) = compared {
                    self.node.comparison_done(shared.moment(), done, total_us, &mut self.actions);
                }
            }
        }
    }

    /// Stops the node, because its state machine has panicked.
    pub(super) fn fail(&mut self, why: String) {
        let entry = self.node.applied_position().index.next();
        self.node.stop_for(Some(StopReason::MachineFailed { entry, why }), &mut self.actions);
    }

    /// The oldest segment of the log has entries of this member up to `through`. The node compacts them
    /// or takes a snapshot. If it can do neither, the log writes the entries again.
    pub(crate) fn release_log(&mut self, through: Index, shared: &mut Shared) {
        let released = if self.has_stopped() {
            Index(u64::MAX)
        } else {
            let will_release = self.node.release_log(shared.moment(), through, &mut self.actions);
            self.advance(shared);
            if will_release {
                return;
            }
            self.node.raft().log_terms().base().index
        };
        shared.actions.push(HostAction::Log(LogTask::Rewrite(self.slot, released)));
    }

    /// The group counts as waking now, so a transfer of the leadership that is due may begin.
    pub(crate) fn on_left_backlog(&mut self, shared: &mut Shared) {
        if let Some(transfer) = self.balancer.take_transfer(&self.node, shared) {
            self.handle(Event::Client(transfer), shared);
        }
    }

    /// The metadata group may have a duty for this member.
    pub(crate) fn request_duty_check(&mut self, shared: &Shared) {
        self.duties.request_check(shared.now);
    }

    pub(crate) fn on_metadata_answer(&mut self, answer: &Answer, shared: &Shared) {
        self.duties.on_answer(answer, shared);
    }

    /// Stops the member, because the metadata group has dropped it. This needs no turn, because no flush follows.
    pub(crate) fn on_dropped(&mut self, shared: &mut Shared) {
        self.node.stop_for(Some(StopReason::Removed), &mut self.actions);
        self.advance(shared);
    }
}
