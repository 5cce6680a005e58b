//! The second half of a turn: the actions of the `HostCore` are executed.
//!
//! The work for other threads and hosts is collected first. So the log gets one batch, each link one write, and each
//! pool one wake-up, however many groups have worked. A member's status is published soon after its turn,
//! while its state is in the CPU's cache.

use super::HostConsensus;
use crate::host::inbox::MemberInbox;
use crate::host::member::RunningMember;
use crate::host::view::{MemberStart, MetadataProgress};
use driftless_host::{HostAction, Job, LogTask, METADATA_GROUP, host_of, name_hosts};
use driftless_node::raft::{GroupId, Role, Time};
use driftless_node::{Action, Report, StopReason};
use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// The states of this many members fit into the CPU's cache.
const GROUPS_PER_PART: usize = 8;

/// The actions of one turn, by the step that executes them. Each list keeps the order of the core.
#[derive(Default)]
struct SortedActions {
    log_tasks: Vec<LogTask>,
    jobs: Vec<Job>,
    started: Vec<StartedMember>,
    /// The actions for which neither the disk nor another host waits, such as answers.
    deferred: Vec<HostAction>,
    /// The groups whose status must be published.
    worked: Vec<GroupId>,
    stop: Option<StopReason>,
}

struct StartedMember {
    group: GroupId,
    reader: Box<dyn Any + Send>,
}

impl HostConsensus {
    /// Ends the turns of the members, and executes their actions. Fails if the host must stop.
    pub(super) fn finish_turn(&mut self) -> Result<(), StopReason> {
        assert!(self.actions.is_empty(), "actions of the previous turn were not executed");
        let wall_clock = UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut sorted = SortedActions::default();
        let mut now = self.clock.now();
        while self.core.flush_part(GROUPS_PER_PART, now, wall_clock, &mut self.actions) {
            self.sort_actions(&mut sorted);
            self.inform_application(now, &mut sorted);
            now = self.clock.now();
        }
        self.core.flush(self.clock.now(), wall_clock, &mut self.actions);
        self.sort_actions(&mut sorted);

        // Disk and peers first, because they work in parallel with the rest.
        self.workers.submit_log_tasks(std::mem::take(&mut sorted.log_tasks));
        for link in self.links.values() {
            link.flush();
        }
        self.workers.submit_jobs(std::mem::take(&mut sorted.jobs));
        self.inform_application(now, &mut sorted);
        // Last, so that a caller finds the status that belongs to its answer.
        self.answers.flush();
        match sorted.stop {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    fn inform_application(&mut self, now: Time, sorted: &mut SortedActions) {
        // A member that has just started may have further actions in this turn.
        for started in sorted.started.drain(..) {
            self.add_member(started);
        }
        for action in sorted.deferred.drain(..) {
            self.execute_deferred(action);
        }
        for group in sorted.worked.drain(..) {
            if let Some(member) = self.members.get_mut(&group)
                && let Some(node) = self.core.node(group)
            {
                member.front.publish(node, now);
            }
        }
    }

    /// Queues the frames in their links, and adds all other actions to `sorted`.
    fn sort_actions(&mut self, sorted: &mut SortedActions) {
        for action in self.actions.drain(..) {
            match action {
                HostAction::Log(task) => sorted.log_tasks.push(task),
                HostAction::Run(job) => sorted.jobs.push(job),
                HostAction::Write(link, frame) => {
                    // The link may have closed later in this turn.
                    if let Some(link) = self.links.get(&link) {
                        link.queue(frame);
                    }
                }
                HostAction::Close(link) => {
                    if let Some(link) = self.links.get(&link) {
                        link.close();
                    }
                }
                HostAction::Started(group, reader) => {
                    sorted.started.push(StartedMember { group, reader });
                }
                HostAction::Stop(reason) => sorted.stop = Some(reason),
                HostAction::Worked(group) => sorted.worked.push(group),
                action => sorted.deferred.push(action),
            }
        }
    }

    fn execute_deferred(&mut self, action: HostAction) {
        match action {
            HostAction::Member(group, action) => self.execute_for_member(group, action),
            HostAction::Dial(peer, address) => self.dialler.dial(peer, address),
            HostAction::LookUp(own, address) => self.dialler.look_up(own, address),
            HostAction::HangUp(peer) => {
                self.dialler.hang_up(peer);
                self.counters.forget_peer(peer);
            }
            HostAction::NotStarted(group, why) => {
                log::error!("the member of group {} cannot start: {why}", group.0);
                self.publish_start(group, MemberStart::Failed { why });
            }
            HostAction::Erased(group) => self.remove_member(group),
            HostAction::Response(number, response) => {
                // The caller may have stopped waiting.
                let _ = self
                    .calls
                    .remove(&number)
                    .expect("each request gets one response")
                    .send(response);
            }
            HostAction::LogPinned(group) => log::warn!(
                "the log cannot be freed, because the member of group {} takes no snapshot, and its \
                 entries are damaged or too large for the free disk space: fix its state machine, or move or \
                 delete the group",
                group.0
            ),
            HostAction::Serving { applied, applied_by_all } => {
                let progress = MetadataProgress { this_host: applied, all_hosts: applied_by_all };
                self.view.send_modify(|view| view.progress = Some(progress));
            }
            // `sort_actions` does not defer these.
            HostAction::Log(_)
            | HostAction::Run(_)
            | HostAction::Write(..)
            | HostAction::Close(_)
            | HostAction::Started(..)
            | HostAction::Worked(_)
            | HostAction::Stop(_) => {}
        }
    }

    /// Executes an action of a node that concerns its application.
    fn execute_for_member(&mut self, group: GroupId, action: Action) {
        match action {
            // The core stops the whole host in this case.
            Action::Stop(_) if group == METADATA_GROUP => {}
            Action::Stop(reason) => {
                if reason != StopReason::Removed {
                    log::error!("the member of group {} stops: {reason}", group.0);
                }
                self.end_member(group, Err(reason));
            }
            Action::Report(report) => self.report(group, &report),
            action => {
                if matches!(action, Action::StatusChanged) {
                    self.summary.on_status_changed(group);
                }
                // A member that has ended has already failed its requests.
                if let Some(member) = self.members.get_mut(&group) {
                    member.front.execute(action, self.core.node(group), &mut self.answers);
                }
            }
        }
    }

    fn report(&mut self, group: GroupId, report: &Report) {
        if let Some(member) = self.members.get(&group) {
            member.front.counters.reported(report);
        }
        if group == METADATA_GROUP {
            let node = self.core.node(METADATA_GROUP).expect("a host is in the metadata group");
            self.report_logger.report(&node.status(), report, None);
        } else if let Report::Members(members) = report
            && !members.is_joint()
            && self.core.node(group).is_some_and(|node| node.raft().role() == Role::Leader)
        {
            let hosts: BTreeSet<_> = members.voters.iter().copied().map(host_of).collect();
            log::info!(
                "group {} has changed its members: voters on {}; learners: {}",
                group.0,
                name_hosts(&hosts),
                members.learners.len()
            );
        } else {
            self.report_logger.report_of_group(group, report);
        }
    }

    /// Creates the inbox and the handle of a member that the core has started.
    fn add_member(&mut self, StartedMember { group, reader }: StartedMember) {
        // The member may have been erased in the turn in which it started.
        let Some(node) = self.core.node(group) else { return };
        let inbox = MemberInbox::new(group, &self.inbox, self.pending_bytes_max);
        let counters = Arc::default();
        let (member, parts) = RunningMember::new(group, node, reader, inbox, counters, self.clock);
        self.members.insert(group, Box::new(member));
        let kind = self.kinds.of(group).expect("this kind has created the state machine");
        let handle = (kind.new_handle)(parts);
        self.publish_start(group, MemberStart::Started(Arc::new(handle)));
    }

    fn publish_start(&self, group: GroupId, start: MemberStart) {
        assert!(group != METADATA_GROUP, "the metadata group's member starts with the host");
        self.view.send_modify(|view| {
            view.members.insert(group, start);
        });
    }

    /// Forgets a member that the core has erased.
    fn remove_member(&mut self, group: GroupId) {
        let was_running = self.members.contains_key(&group);
        self.end_member(group, Err(StopReason::Removed));
        let mut handle = None;
        self.view.send_modify(|view| {
            handle = view.members.remove(&group);
            if let Some(MemberStart::Started(member)) = &handle {
                view.of_erased_members.add(member.any().counters());
            }
        });
        assert!(handle.is_some() || !was_running, "a running member was not in the view");
        // The handle may have the last reference to a large state.
        self.workers.drop_in_background(handle);
    }
}
