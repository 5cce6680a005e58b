//! The core of the node: it passes each event to the handlers of its subject, and runs the algorithm.

mod effects;
pub(crate) mod invariants;
pub(crate) mod lifecycle;
pub(crate) mod shared;
pub(crate) mod sharing;
pub(crate) mod start;
pub(crate) mod steps;
pub(crate) mod stopping;

use crate::Node;
use crate::peers::dialling::MembershipView;
use crate::port::{
    Action, Answer, Event, Members, RequestError, Status, StopReason, VersionStatus,
};
use crate::requests::{refuse, refuse_all};
use crate::retry::HOUSEKEEPING_US;
use driftless_codec::Versions;
use driftless_raft::{Input, Moment, NodeId, Note, Position, Raft, Time};
use std::collections::BTreeMap;

impl Node {
    /// Handles one event. Adds actions to `actions`, to be executed in order.
    pub fn handle(&mut self, moment: Moment, event: Event, actions: &mut Vec<Action>) {
        if self.lifecycle.has_stopped() {
            if let Event::Client(request) = event {
                refuse(request.token(), RequestError::Stopped, actions);
            }
            return;
        }
        let first_action = actions.len();

        // The algorithm must learn of a pause before all events that have arrived during it.
        if self.was_paused(moment.now) {
            self.slow_apply.resumed(moment.now);
            self.step(moment, Input::Paused, actions);
        }

        match event {
            Event::Wake => self.wake(moment, actions),
            Event::Client(request) => self.on_client_request(moment, request, actions),
            Event::Accepted { link } => self.peers.accepted(link),
            Event::Connected { link, peer } => {
                let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
                self.peers.connected(link, peer, view, actions);
            }
            Event::Frame { link, frame } => self.frame(moment, link, frame, actions),
            Event::Closed { link } => {
                let change = self.peers.closed(link, actions);
                self.links_changed(moment, change, actions);
            }
            Event::Log(done) => self.log_done(moment, done, actions),
            Event::Applied(outcome) => self.applied(outcome, actions),
            Event::Snapshot(done) => self.snapshot_done(moment, done, actions),
            Event::LeaderReply { to, reply } => {
                self.on_application_reply(moment, to, reply, actions);
            }
        }

        if actions[first_action..].iter().any(|action| matches!(action, Action::Stop(_))) {
            self.stop(actions);
        }
    }

    /// Whether the process was suspended since the last event, which shows in a deadline that has long passed.
    fn was_paused(&mut self, now: Time) -> bool {
        let host_was_paused = self.sharing.take_pause();
        if !self.lifecycle.has_started() {
            return false;
        }

        let has_no_timers =
            self.storage.repair.is_repairing() || self.lifecycle.listens_until.is_some();
        self.storage.stalls.was_paused(now, || match host_was_paused {
            // A busy host serves its members late, so only the host can tell a pause.
            Some(true) => Some(Time(0)),
            Some(false) => None,
            None if has_no_timers => self.lifecycle.housekeeping_at,
            None => self.raft.deadline().into_iter().chain(self.lifecycle.housekeeping_at).min(),
        })
    }

    /// Call this after all waiting events were handled. Proposes, forwards and confirms the
    /// requests among them, each kind as one batch.
    pub fn flush(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.lifecycle.has_stopped() {
            return;
        }
        if self.lifecycle.start() {
            self.begin(moment, actions);
        }

        // The node's own duties come first, because they queue entries that join the proposal below.
        self.request_repair(moment.now, actions);
        self.advance_changes(moment, actions);
        self.look_for_members(moment.now, actions);
        self.follow_membership(moment, actions);
        self.advance_joining(moment, actions);
        self.agree_on_versions(moment, actions);
        self.advance_comparison(moment, actions);
        self.advance_outcomes(moment, actions);
        self.report_refusal(moment.now, actions);

        self.flush_requests(moment, actions);
        self.advance_stop(moment.now, actions);
        self.take_snapshot_turns(moment.now, actions);

        // The timers come last, because they depend on what still waits.
        self.review_leadership(moment, actions);
        self.schedule_housekeeping(moment.now);
    }

    /// Requests and retries have no timers of their own. One timer checks them all, for as long as any is pending.
    fn schedule_housekeeping(&mut self, now: Time) {
        if !self.has_pending_requests() && !self.has_pending_duties() {
            self.lifecycle.housekeeping_at = None;
        } else if self.lifecycle.housekeeping_at.is_none() {
            let mut after_us = HOUSEKEEPING_US;
            if !self.sharing.is_alone() {
                // Thousands of groups may wait at once, and must not occupy their host with these checks.
                after_us = after_us.max(self.options.raft.election_timeout_us / 4);
            }
            self.lifecycle.housekeeping_at = Some(now.after(after_us));
        }
    }

    /// Whether a client or the operator waits for an answer, or this member for its session.
    fn has_pending_requests(&self) -> bool {
        let lacks_session = self.requests.proposals.session().is_none() && !self.is_witness();
        lacks_session || self.has_requests()
    }

    /// Whether the node has work of its own that may have to be repeated.
    fn has_pending_duties(&self) -> bool {
        let is_joining_or_leaving =
            self.lifecycle.joining.is_some() || self.lifecycle.stops_at.is_some();
        let needs_repair = !self.storage.repair.is_done() || self.is_corrupt();
        let is_busy_with_snapshots = !self.snapshots.is_idle() || !self.turns.is_idle();
        let is_busy_with_peers = !self.peers.is_idle() || !self.changes.versions.is_idle();
        is_joining_or_leaving || needs_repair || is_busy_with_snapshots || is_busy_with_peers
    }

    /// When to send [`Event::Wake`] at the latest. `None`: never.
    pub fn deadline(&self) -> Option<Time> {
        if self.lifecycle.has_stopped() {
            return None;
        }

        let deadlines = [
            self.raft_deadline(),
            self.lifecycle.housekeeping_at,
            self.lifecycle.stopping.as_ref().and_then(|stopping| stopping.drains_until),
            self.storage.stalls.deadline(self.raft.role()),
            self.replication.notices.deadline(),
            self.comparison_deadline(),
            self.outcomes.deadline,
            self.tick_deadline(),
            self.peers.search_deadline(),
            self.leadership_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// The deadline of the algorithm. Its timers do not run while the log is being repaired, or while the member listens.
    fn raft_deadline(&self) -> Option<Time> {
        if self.storage.repair.is_repairing() {
            return None;
        }
        self.lifecycle.listens_until.or_else(|| self.raft.deadline())
    }

    /// The current status.
    pub fn status(&self) -> Status {
        Status {
            node_id: self.raft.id(),
            role: self.raft.role(),
            term: self.raft.term(),
            leader: self.raft.leader(),
            first_index: self.raft.log_terms().base().index.next(),
            last: self.raft.last(),
            commit_index: self.raft.commit_index(),
            durable_index: self.raft.durable_index(),
            applied_index: self.applier.applied().index,
            snapshot: self.snapshots.newest().map(|newest| newest.last),
            low_space: self.storage.space.is_low(),
            is_witness: self.is_witness(),
            has_lost_vote: !self.raft.may_vote(),
        }
    }

    /// The members, as of the last entry that this member has applied.
    pub fn members(&self) -> Members {
        let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
        let address = |id| self.peers.address(view, id).map(str::to_owned);
        let removed = self.applier.members().removed().clone();
        Members { removed, ..Members::of(self.applier.members().membership(), address) }
    }

    /// The peers to which this member has a link, and since when.
    pub fn reached(&self) -> &BTreeMap<NodeId, Time> {
        self.peers.reached()
    }

    /// The number of reads that this member has served by its lease, as leader.
    pub fn reads_by_lease(&self) -> u64 {
        self.requests.reads.by_lease()
    }

    /// Whether a batch of reads waits for its confirmation. A new read cannot start before that ends,
    /// so it may be passed to the node together with the next other event.
    pub fn is_confirming_reads(&self) -> bool {
        self.requests.reads.is_confirming()
    }

    /// The versions that all members support and use, as of the last entry that this member has applied.
    ///
    /// All members must handle an entry in the same way. Where entries are applied, this is
    /// decided by the versions as of that entry.
    pub fn agreed_versions(&self) -> Versions {
        self.applier.members().agreed()
    }

    /// The agreed versions, and the newest versions that this member supports.
    pub fn version_status(&self) -> VersionStatus {
        VersionStatus {
            agreed: self.agreed_versions(),
            supported: self.changes.versions.supported(),
        }
    }

    /// Whether this member votes but stores no data.
    pub(crate) fn is_witness(&self) -> bool {
        let says_so = self.options.witness || self.lifecycle.joins_as_witness;
        says_so || self.raft.membership().is_witness(self.raft.id())
    }

    /// The state of the Raft algorithm, for inspection.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Records the reasons for the decisions of the Raft algorithm from now on.
    pub fn record_notes(&mut self) {
        self.steps.record_notes();
    }

    /// The reasons that were recorded since the last call, in order.
    pub fn take_notes(&mut self) -> Vec<Note> {
        self.steps.take_notes()
    }

    /// The last entry that the state machine has applied.
    pub fn applied_position(&self) -> Position {
        self.applier.applied()
    }

    /// Does the work whose time has come.
    fn wake(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.raft_deadline().is_some_and(|deadline| deadline <= moment.now) {
            self.lifecycle.listens_until = None;
            self.step(moment, Input::Wake, actions);
            self.serve_reads(actions);
        }
        if self.tick_deadline().is_some_and(|deadline| deadline <= moment.now) {
            self.timekeeper.mark_due(moment.now);
        }

        self.send_due_notices(moment.now, actions);
        self.check_disk_stall(moment, actions);
        self.review_leadership(moment, actions);
        self.look_for_members(moment.now, actions);
        self.advance_comparison(moment, actions);
        self.advance_outcomes(moment, actions);
        self.advance_stop(moment.now, actions);

        if self.lifecycle.housekeeping_at.is_some_and(|at| at <= moment.now) {
            self.do_housekeeping(moment, actions);
        }
    }

    /// Ends the requests and transfers whose time is over, and lets the next flush repeat the others.
    fn do_housekeeping(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        self.lifecycle.housekeeping_at = None;
        self.changes.mark_due();
        self.peers.mark_due();
        self.requests.expire(moment.now, self.raft.leader().is_some(), actions);
        self.outcomes.held.expire(moment.now, actions);

        if self.snapshots.end_pause(moment.now) {
            self.advance_state_machine(actions);
        }
        self.remove_unused_copies(moment.now, actions);
        let stall_us = self.options.raft.snapshot_stall_us;
        for (to, term) in self.snapshots.stalled(moment.now, stall_us) {
            self.sending_failed(moment, to, term, "the follower timed out".into(), actions);
        }
    }

    /// If the members or their addresses may have changed, stores them and adapts the links. A leader also proposes
    /// the missing ones. If this member was removed, it stops after a grace period, in which the others can receive
    /// its last messages.
    fn follow_membership(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        let is_outdated = self.peers.take_due();
        if is_outdated {
            self.record_cluster(moment, actions);

            let grace_us = self.options.raft.election_timeout_us;
            let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
            let is_removed = view.is_removed(view.me);
            for change in self.peers.update(now, grace_us, view, actions) {
                self.links_changed(moment, change, actions);
            }
            if is_removed {
                self.lifecycle.stops_at.get_or_insert(now.after(grace_us));
            } else {
                self.lifecycle.stops_at = None;
            }
        }

        if self.lifecycle.stops_at.is_some_and(|at| at <= now) {
            actions.push(Action::Stop(StopReason::Removed));
            self.stop(actions);
        }
    }

    /// Asks for the current addresses while there is no leader. A hosted group uses the connections of its hosts.
    fn look_for_members(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.raft.leader().is_none() && self.sharing.is_alone() {
            let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
            self.peers.search(now, self.options.raft.election_timeout_us, view, actions);
        } else {
            self.peers.end_search(actions);
        }
    }

    /// Stops the node, and answers all waiting requests.
    pub(crate) fn stop(&mut self, actions: &mut Vec<Action>) {
        self.lifecycle.stop();
        let removed = |action: &Action| matches!(action, Action::Stop(StopReason::Removed));
        if actions.iter().any(removed) {
            let answer = |token| Action::Answer { token, answer: Answer::Changed };
            actions.extend(self.changes.removed(self.raft.id()).into_iter().map(answer));
        }
        self.requests.stop(actions);
        self.outcomes.held.refuse(RequestError::Stopped, actions);
        self.choices.refuse(RequestError::Stopped, actions);
        self.answer_stop_requests(&Answer::Refused(RequestError::Stopped), actions);
        refuse_all(self.changes.stop(RequestError::Stopped), actions);
    }
}

#[cfg(test)]
mod tests;
