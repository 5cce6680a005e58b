//! The log of a member: each batch takes virtual time and is executed at its end, so that a
//! crash before then leaves it half done.

use crate::cluster::member::SimMember;
use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{SimEvent, ToNode};
use crate::engine::network::Process;
use crate::plan::Sabotage;
use crate::property::{Breach, ensure};
use crate::report::Situation;
use driftless_node::log::Room;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Index, Membership, NodeId, Position, Raft, Ticket};
use driftless_node::{Event, LogDone, LogJob, StartMode};
use std::collections::{BTreeMap, VecDeque};

/// How often an idle log on a full disk checks for free space.
const FREE_SPACE_CHECK_US: u64 = 200_000;

impl<M: StateMachine> Cluster<'_, M> {
    pub(crate) fn queue_log_job(&mut self, process: Process, job: LogJob) -> Result<(), Breach> {
        let id = process.member;
        let member = &self.members[&id];
        let mut early = None;
        let mut situations = Vec::new();
        match &job {
            LogJob::Append { ticket, record } => {
                let raft = member.running.as_ref().map(|running| running.node.raft());
                let check = self.invariants.check_record(id, &member.durable, record);
                self.enforce(check, ())?;
                let (old, new) = (member.durable.requested_hard_state(), record.hard_state);
                let votes = new.voted_for.is_some()
                    && (old.current_term, old.voted_for) != (new.current_term, new.voted_for);
                let check = raft.map_or(Ok(()), |raft| check_new_disk_vote(member, raft, votes));
                self.enforce(check, ())?;
                let member = self.members.get_mut(&id).expect("a member of this world");
                let last = member.durable.requested_last();
                if record.truncate_from.is_some_and(|from| from <= last.index) {
                    situations.push(Situation::FollowerTruncated);
                }
                if record.snapshot.as_ref().is_some_and(|meta| meta.last > Position::ZERO) {
                    situations.push(Situation::SnapshotInstalled);
                }
                member.durable.request_write(*ticket, record);
                if self.plan.sabotage == Some(Sabotage::AcknowledgeEarly) {
                    let room = Room { claimed_bytes: u64::MAX, low_space: false };
                    early = Some(LogDone::Appended { ticket: *ticket, room });
                }
            }
            LogJob::Read { .. } => situations.push(Situation::LogRead),
            LogJob::Compact { .. } => situations.push(Situation::Compacted),
            LogJob::Mend { .. }
            | LogJob::RememberPeer { .. }
            | LogJob::KnowCluster(_)
            | LogJob::Claim { bytes: 0 } => {}
            LogJob::Claim { .. } => situations.push(Situation::SpaceReserved),
        }
        for situation in situations {
            self.count(situation);
            self.log(|| format!("member {id}: {}", situation.text()));
        }
        self.running(process).log_queue.push_back(job);
        self.schedule_log_work(process);
        if let Some(done) = early {
            self.after(0, SimEvent::Node(process, ToNode::Event(Event::Log(done))));
        }
        Ok(())
    }

    /// The time that the disk takes for a batch.
    pub(crate) fn disk_us(&mut self, id: NodeId) -> u64 {
        let usual_us = match self.random.below(10) {
            0..8 => self.plan.disk_us_max / 10,
            _ => self.plan.disk_us_max,
        };
        let slowness = self.members[&id].disk_slowness;
        (20 + self.random.below(usual_us)) * slowness
    }

    /// Postpones work if the disk of `process` is stalled.
    pub(super) fn is_postponed_by_disk(&mut self, process: Process, work: ToNode) -> bool {
        let until = self.members[&process.member].disk_stalled_until;
        let waits = until > self.now;
        if waits {
            self.at(until, SimEvent::Node(process, work));
        }
        waits
    }

    fn schedule_log_work(&mut self, process: Process) {
        let running = self.running(process);
        if running.log_batch.is_empty() && !running.log_queue.is_empty() {
            running.log_batch = std::mem::take(&mut running.log_queue);
            let takes_us = self.disk_us(process.member);
            self.after(takes_us, SimEvent::Node(process, ToNode::LogWork));
        }
    }

    /// Executes the batch. Returns its results, and whether jobs wait for disk space.
    pub(crate) fn log_work(
        &mut self,
        process: Process,
    ) -> Result<JobOutcome<(Vec<LogDone>, bool)>, Breach> {
        let id = process.member;
        if self.is_postponed_by_disk(process, ToNode::LogWork) {
            return Ok(JobOutcome::Nothing);
        }
        let member = self.members.get_mut(&id).expect("a member of this world");
        let Some(running) = &mut member.running else { return Ok(JobOutcome::Nothing) };
        let is_append = |job: &&LogJob| matches!(job, LogJob::Append { .. });
        if running.log_batch.iter().filter(is_append).count() > 1 {
            self.report.count(Situation::GroupCommit);
        }
        let mut compacted = running
            .log_batch
            .iter()
            .filter_map(|job| match job {
                LogJob::Compact { through, .. } => Some(*through),
                _ => None,
            })
            .collect::<Vec<_>>()
            .into_iter();
        let mut done = Vec::new();
        let ends = last_indexes(&running.log_batch);
        running.run_log_batch(&mut done);
        // The records that are durable. A mutation may report others to the node.
        let last_ticket = done.iter().rev().find_map(|what| match what {
            LogDone::Appended { ticket, .. } => Some(*ticket),
            _ => None,
        });
        corrupt_completions(self.plan.sabotage, &ends, &running.log_queue, &mut done);
        if member.disk.memory.is_off() {
            return Ok(JobOutcome::PowerLost);
        }
        for what in &done {
            match what {
                LogDone::Appended { ticket, .. } => {
                    let really = last_ticket.map_or(*ticket, |last| last.min(*ticket));
                    member.durable.acknowledge(really);
                }
                LogDone::Compacted { .. } => {
                    if let Some(through) = compacted.next() {
                        member.durable.compacted(through);
                    }
                }
                _ => {}
            }
        }
        // Votes alone may use up the reserve, which is small here, if the disk stays full for
        // many terms.
        let blocked_bytes = running.log_batch.iter().find_map(|job| match job {
            LogJob::Append { record, .. } => Some(record.entries.payload_bytes()),
            _ => None,
        });
        ensure!(
            blocked_bytes.unwrap_or(0) == 0,
            AppendsFit,
            "member {id} gave its log entries that do not fit on its full disk"
        );
        // Jobs without disk space wait, ahead of later jobs.
        let waits = !running.log_batch.is_empty();
        running.log_batch.append(&mut running.log_queue);
        running.log_queue = std::mem::take(&mut running.log_batch);
        Ok(JobOutcome::Done((done, waits)))
    }

    /// Records a result of the log. Returns whether to pass it to the node.
    pub(crate) fn record_log_result(&mut self, process: Process, what: &LogDone) -> bool {
        let id = process.member;
        if let LogDone::PeerRemembered { peer, known } = *what
            && let Some(peer) = self.members.get_mut(&peer)
        {
            peer.known_by.insert(id, known);
        }
        if let LogDone::Room(room) = what
            && !room.low_space
            && self.is_running(process)
            && self.members[&id].disk_is_full
            && self.running(process).node.status().low_space
        {
            self.count(Situation::SpaceFreed);
        }
        let is_reported = self.plan.sabotage == Some(Sabotage::AcknowledgeEarly)
            && matches!(what, LogDone::Appended { .. });
        !is_reported && self.is_running(process)
    }

    /// Schedules the work of the log after a batch. `waits`: jobs of the batch wait for disk space.
    pub(crate) fn continue_log_work(&mut self, process: Process, waits: bool) {
        if !self.is_running(process) {
            return;
        }
        if waits {
            let running = self.running(process);
            if running.log_batch.is_empty() {
                running.log_batch = std::mem::take(&mut running.log_queue);
                let again_us = self.random.between(5_000, 100_000);
                self.after(again_us, SimEvent::Node(process, ToNode::LogWork));
            }
        } else if self.running(process).log_queue.is_empty() {
            let idle_us = self.random.below(5_000);
            self.after(idle_us, SimEvent::Node(process, ToNode::LogIdle));
        } else {
            self.schedule_log_work(process);
        }
    }

    /// The log is idle: it records what is durable and prepares a segment.
    pub(crate) fn log_idle(&mut self, process: Process) -> JobOutcome<Event> {
        if self.is_postponed_by_disk(process, ToNode::LogIdle) {
            return JobOutcome::Nothing;
        }
        let running = self.running(process);
        if !running.log_batch.is_empty() || !running.log_queue.is_empty() {
            return JobOutcome::Nothing;
        }
        let failed = match running.log.idle().and_then(|()| running.log.prepare_spare()) {
            Ok(more) => {
                if more {
                    let again_us = self.random.below(2_000);
                    self.after(again_us, SimEvent::Node(process, ToNode::LogIdle));
                }
                None
            }
            Err(_) if !running.log.is_poisoned() => None,
            Err(error) => Some(LogDone::Failed(error.to_string())),
        };
        if self.members[&process.member].disk.memory.is_off() {
            return JobOutcome::PowerLost;
        }
        if let Some(done) = failed {
            return JobOutcome::Done(Event::Log(done));
        }
        let running = self.running(process);
        let room = running.log.room();
        if room.low_space != running.node.status().low_space {
            self.after(FREE_SPACE_CHECK_US, SimEvent::Node(process, ToNode::LogIdle));
            return JobOutcome::Done(Event::Log(LogDone::Room(room)));
        }
        if room.low_space {
            self.after(FREE_SPACE_CHECK_US, SimEvent::Node(process, ToNode::LogIdle));
        }
        JobOutcome::Nothing
    }
}

/// The last index of each record in `jobs`.
fn last_indexes(jobs: &VecDeque<LogJob>) -> BTreeMap<Ticket, Index> {
    let end = |job: &LogJob| match job {
        LogJob::Append { ticket, record } => Some((*ticket, record.entries.last()?.position.index)),
        _ => None,
    };
    jobs.iter().filter_map(end).collect()
}

/// A mutation: reports later writes as complete.
fn corrupt_completions(
    sabotage: Option<Sabotage>,
    done_ends: &BTreeMap<Ticket, Index>,
    waiting: &VecDeque<LogJob>,
    done: &mut [LogDone],
) {
    for what in done.iter_mut().rev() {
        let LogDone::Appended { ticket, .. } = what else { continue };
        let end = done_ends.get(ticket).copied();
        let mut later = last_indexes(waiting).into_iter();
        let taken = match sabotage {
            Some(Sabotage::CompleteAhead) => later.next(),
            Some(Sabotage::CompleteByIndex) => later.rfind(|(_, at)| Some(*at) <= end),
            _ => return,
        };
        if let Some((later, _)) = taken {
            *ticket = later;
        }
        return;
    }
}

/// A member with a replaced disk must not vote before its own log contains a membership that
/// names it as a voter with this disk.
fn check_new_disk_vote<M: StateMachine>(
    member: &SimMember<M>,
    raft: &Raft,
    votes: bool,
) -> Result<(), Breach> {
    let (id, incarnation, log_terms) = (member.id, member.incarnation, raft.log_terms());
    let named = |membership: &Membership| {
        membership.is_voter(id) && membership.readmitted.get(&id) == Some(&incarnation)
    };
    let may_vote = member.start_mode != StartMode::ReplaceDisk
        || named(log_terms.membership_at(log_terms.base().index))
        || log_terms.memberships().iter().any(|entry| named(&entry.membership));
    ensure!(
        may_vote || !votes,
        NoAmnesia,
        "member {id} votes, but no membership in its log names its disk {incarnation:x}: {:?}",
        log_terms.membership()
    );
    Ok(())
}
