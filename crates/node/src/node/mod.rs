//! The node: it takes events, returns actions, and owns all state of a member.

mod apply;
mod bootstrap;
mod clients;
pub(crate) mod comparison;
mod effects;
mod elections;
pub(crate) mod forced;
mod frames;
mod full_disks;
mod joining;
mod leader_requests;
pub(crate) mod leadership;
mod lifecycle;
mod log_events;
mod log_repair;
pub(crate) mod machine_port;
pub(crate) mod member_changes;
pub(crate) mod shared;
mod sharing;
pub(crate) mod snapshot_turns;
mod snapshots;
pub(crate) mod steps;
mod waits;

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::Sessions;
use crate::apply::{Applier, sidecar};
use crate::comparison::Comparer;
use crate::membership::Changes;
use crate::membership::slow_apply::SlowApply;
use crate::node::elections::Elections;
use crate::node::leadership::Leadership;
use crate::node::lifecycle::Lifecycle;
use crate::node::sharing::Sharing;
use crate::node::steps::Steps;
use crate::peers::Peers;
use crate::peers::dialling::MembershipView;
use crate::port::{
    Action, Answer, Event, LogJob, MemberOptions, Members, NodeOptions, RequestError, Status,
    StopReason, VersionStatus,
};
use crate::replication::Replication;
use crate::requests::{Requests, refuse, refuse_all};
use crate::retry::HOUSEKEEPING_US;
use crate::snapshots::Snapshots;
use crate::snapshots::turns::Turns;
use crate::storage::Storage;
use crate::storage::log_repair::can_be_repaired;
use crate::timekeeper::Timekeeper;
use driftless_codec::frame::{ForwardRefusal, Setup};
use driftless_codec::{Version, Versions};
use driftless_log::{Identity, KnownPeer, Recovered};
use driftless_machine::Durable;
use driftless_raft::internal::{DriverInput, inform};
use driftless_raft::{
    Index, Input, Moment, NodeId, Note, Position, Promotion, Raft, Restored, Time,
};
use std::collections::BTreeMap;

// The path of this type in earlier releases.
pub use crate::port::StartError;

/// Runs one member of one group. It is deterministic: its state depends only on the events.
#[derive(Debug)]
pub struct Node {
    options: MemberOptions,
    raft: Raft,
    steps: Steps,
    lifecycle: Lifecycle,
    peers: Peers,
    storage: Storage,
    replication: Replication,
    requests: Requests,
    changes: Changes,
    applier: Applier,
    snapshots: Snapshots,
    turns: Turns,
    comparer: Comparer,
    timekeeper: Timekeeper,
    elections: Elections,
    leadership: Leadership,
    slow_apply: SlowApply,
    sharing: Sharing,
}

impl MemberOptions {
    /// How many entries are kept for followers that answer: derived from `retained_entries`, so
    /// that one option determines the size of the log.
    fn catch_up_entries_max(&self) -> u64 {
        const RETAINED_FACTOR: u64 = 10;
        const CATCH_UP_ENTRIES_MIN: u64 = 10_000;
        let derived = self.retained_entries.saturating_mul(RETAINED_FACTOR);
        self.raft.catch_up_entries_max.min(derived.max(CATCH_UP_ENTRIES_MIN))
    }
}

impl Node {
    /// Creates a node from the content of its log and its state machine. `known_peers` are the
    /// identities that the log remembers. Call [`Node::flush`] immediately afterwards.
    pub fn new(
        options: NodeOptions,
        identity: Identity,
        recovered: Recovered,
        known_peers: BTreeMap<NodeId, KnownPeer>,
        machine: &Durable,
        moment: Moment,
    ) -> Result<Self, StartError> {
        Self::with_options(options.into(), identity, recovered, known_peers, machine, moment)
    }

    pub(crate) fn with_options(
        options: MemberOptions,
        identity: Identity,
        recovered: Recovered,
        known_peers: BTreeMap<NodeId, KnownPeer>,
        machine: &Durable,
        moment: Moment,
    ) -> Result<Self, StartError> {
        if options.raft.id != identity.node_id {
            return Err(StartError::AnotherMember {
                options: options.raft.id,
                directory: identity.node_id,
            });
        }
        options.check()?;
        let Identity { node_id, incarnation, replacement, lease_promise_us, .. } = identity;
        let Recovered { group, hard_state, trail: log_terms, membership: _, snapshot, damaged } =
            recovered;
        let is_witness = options.witness || log_terms.membership().is_witness(node_id);
        if let Some(position) = damaged.first()
            && !can_be_repaired(node_id, is_witness, log_terms.membership())
        {
            return Err(StartError::EntryDamaged(*position));
        }
        let snapshot = snapshot.filter(|snapshot| snapshot.last > Position::ZERO);
        let in_machine = Position::new(machine.position.term, machine.position.index);
        // The log cannot check a position before its base. The entries there are committed.
        if in_machine.index >= log_terms.base().index && !log_terms.contains(in_machine) {
            return Err(StartError::Machine(
                "it has applied entries that the log does not contain",
            ));
        }
        let own = sidecar::decode(&machine.sidecar)
            .map_err(|_| StartError::Machine("its sidecar cannot be decoded"))?;
        if own.is_none() && in_machine.index > Index(0) {
            // Without the sessions, this member would apply other commands than the other
            // members.
            return Err(StartError::Machine("it has a state, but no sidecar"));
        }
        let at_base =
            || AppliedMembers::of(log_terms.membership_at(log_terms.base().index).clone());
        let (sessions, applied_members) = own.unwrap_or_else(|| (Sessions::default(), at_base()));
        let at_snapshot = snapshot.as_ref().map_or(Position::ZERO, |snapshot| snapshot.last);
        let applied = if is_witness { in_machine.max(at_snapshot) } else { in_machine };
        let mut snapshots = Snapshots::new(snapshot.clone());
        let mut hard_state = hard_state;
        if let Some(newest) = snapshot {
            hard_state.commit_index = hard_state.commit_index.max(newest.last.index);
            if newest.last.index > in_machine.index && !is_witness {
                snapshots.request_load(newest);
            }
        }
        let nonce = moment.random.rotate_left(16);
        let committed_at_start = hard_state.commit_index;
        let setup = Setup { promise_us: options.raft.promise_us(), zone: options.raft.zone };
        let mut peers = Peers::new(identity, nonce, setup, group, known_peers);
        peers.set_unassigned_addresses(&options.unassigned_addresses);
        let replacement = replacement.then_some(incarnation);
        let restored = Restored { hard_state, trail: log_terms, replacement };
        let mut config = options.raft.clone();
        if options.readmit_lost_disks && config.promotion == Promotion::ByHand {
            config.promotion = Promotion::Readmitted;
        }
        config.catch_up_entries_max = options.catch_up_entries_max();
        let mut raft = Raft::new(config, restored, moment).map_err(StartError::Restart)?;
        raft.restore_lease_promise(lease_promise_us, moment.now);
        inform(&mut raft, DriverInput::AllowForRetransmissions);
        let mut node = Self {
            steps: Steps::new(),
            lifecycle: Lifecycle::default(),
            peers,
            storage: Storage::new(group, &options, damaged, committed_at_start),
            replication: Replication::new(group),
            requests: Requests::new(&options, moment.random),
            changes: Changes::new(moment.random.rotate_left(48), committed_at_start),
            applier: Applier::new(applied, sessions, applied_members),
            snapshots,
            turns: Turns::new(&options.raft),
            comparer: Comparer::default(),
            timekeeper: Timekeeper::default(),
            elections: Elections::default(),
            leadership: Leadership::default(),
            slow_apply: SlowApply::new(options.raft.election_timeout_us),
            sharing: Sharing::Alone,
            options,
            raft,
        };
        if node.options.is_cluster_closed {
            node.close_cluster();
        }
        Ok(node)
    }

    /// Sets addresses at which any peer may be found if this member has moved. The handshake shows
    /// which one answers. To be called before the first event.
    pub fn set_unassigned_addresses(&mut self, addresses: &[String]) {
        self.peers.set_unassigned_addresses(addresses);
    }

    /// Handles one event. Adds actions to `actions`, to be executed in order.
    pub fn handle(&mut self, moment: Moment, event: Event, actions: &mut Vec<Action>) {
        if self.lifecycle.has_stopped() {
            if let Event::Client(request) = event {
                refuse(request.token(), RequestError::Stopped, actions);
            }
            return;
        }
        let from = actions.len();
        let is_repairing = self.storage.repair.is_repairing();
        let (raft, stalls, housekeeping) =
            (&self.raft, &mut self.storage.stalls, self.lifecycle.housekeeping_at);
        let of_raft = || raft.deadline().filter(|_| !is_repairing);
        let of_host = self.sharing.take_pause();
        let deadline = || match of_host {
            Some(was_paused) => was_paused.then_some(Time(0)),
            None => of_raft().into_iter().chain(housekeeping).min(),
        };
        if self.lifecycle.has_started() && stalls.was_paused(moment.now, deadline) {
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
            Event::Applied { replies } => self.applied(&replies, actions),
            Event::Snapshot(done) => self.snapshot_done(moment, done, actions),
            Event::LeaderReply { to, reply } => {
                self.on_application_reply(moment, to, reply, actions);
            }
        }
        if actions[from..].iter().any(|action| matches!(action, Action::Stop(_))) {
            self.stop(actions);
        }
    }

    /// Call this after all waiting events were handled. Proposes, forwards and confirms the
    /// requests among them, each kind as one batch.
    pub fn flush(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.lifecycle.has_stopped() {
            return;
        }
        if self.lifecycle.start() {
            // No entries are handed to the log before it has reported its free space.
            actions.push(Action::Log(LogJob::Claim { bytes: 0 }));
            if self.storage.repair.is_repairing() {
                self.report_repair(actions);
            } else {
                self.step(moment, Input::Wake, actions);
            }
            self.advance_state_machine(actions);
        }
        self.request_repair(moment.now, actions);
        self.advance_changes(moment, actions);
        self.look_for_members(moment.now, actions);
        self.update_links(moment, actions);
        self.advance_joining(moment, actions);
        self.agree_on_versions(moment, actions);
        self.advance_comparison(moment, actions);
        self.report_refusal(moment.now, actions);
        let has_requests = !self.requests.proposals.is_idle() || !self.requests.reads.is_idle();
        if has_requests && (self.is_witness() || self.is_corrupt()) {
            // This member may have learnt of it while requests were waiting.
            let error =
                if self.is_witness() { RequestError::Witness } else { RequestError::Corrupt };
            refuse_all(self.requests.proposals.refuse_unsent(error), actions);
            refuse_all(self.requests.reads.stop(error), actions);
        }
        self.requests.proposals.submit_initial();
        match self.raft.leader() {
            Some(leader) if leader == self.raft.id() => self.propose(moment, actions),
            leader => {
                self.refuse_forwarded(ForwardRefusal::NotLeader, actions);
                if let Some(leader) = leader {
                    self.forward(moment, leader, actions);
                }
            }
        }
        self.send_leader_requests(moment, actions);
        self.requests.leader_replies.send(&self.peers, actions);
        if !self.storage.repair.is_repairing()
            && let Some(id) = self.requests.reads.next_batch(moment.now)
        {
            let deadline = self.requests.reads.requested_until();
            // With a lease, the same step confirms the read.
            let has_lease = self.raft.has_lease(moment.now);
            self.step(moment, Input::Read { id, deadline }, actions);
            if has_lease {
                self.requests.reads.count_by_lease(id);
            }
            self.serve_reads(actions);
        }
        self.take_turns(moment.now, actions);
        self.review_leadership(moment, actions);
        let idle = self.requests.is_idle()
            && self.changes.is_idle()
            && self.changes.versions.is_idle()
            && self.peers.is_idle()
            && self.lifecycle.stops_at.is_none()
            && self.lifecycle.joining.is_none()
            && self.storage.repair.is_done()
            && !self.is_corrupt()
            && self.snapshots.is_idle()
            && self.turns.is_idle()
            && (self.requests.proposals.session().is_some() || self.is_witness());
        if idle {
            self.lifecycle.housekeeping_at = None;
        } else if self.lifecycle.housekeeping_at.is_none() {
            // Thousands of groups may wait at once, and must not occupy their host with these checks.
            let of_host =
                if self.sharing.is_alone() { 0 } else { self.options.raft.election_timeout_us / 4 };
            let after_us = HOUSEKEEPING_US.max(of_host);
            self.lifecycle.housekeeping_at = Some(moment.now.after(after_us));
        }
    }

    /// When to send [`Event::Wake`] at the latest. `None`: never.
    pub fn deadline(&self) -> Option<Time> {
        if self.lifecycle.has_stopped() {
            return None;
        }
        let own = self
            .lifecycle
            .housekeeping_at
            .into_iter()
            .chain(self.storage.stalls.deadline(self.raft.role()));
        let own = own.chain(self.replication.notices.deadline()).chain(self.comparison_deadline());
        self.raft
            .deadline()
            .filter(|_| !self.storage.repair.is_repairing())
            .into_iter()
            .chain(own)
            .chain(self.tick_deadline())
            .chain(self.peers.search_deadline())
            .chain(self.leadership_deadline())
            .min()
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
    #[doc(hidden)]
    pub fn is_confirming_reads(&self) -> bool {
        self.requests.reads.is_confirming()
    }

    /// Sets the newest version that the state machine supports. The default is 0. To be called
    /// before the first event.
    pub fn set_machine_version(&mut self, version: u32) {
        self.changes.versions.set_machine_version(version);
        self.peers.set_machine_version(version);
    }

    /// The version that all members support and use, as of the last entry that this member has
    /// applied.
    ///
    /// All members must handle an entry in the same way. Where entries are applied, this is
    /// decided by the version as of that entry.
    pub fn agreed_version(&self) -> Version {
        self.agreed_versions().protocol
    }

    /// The agreed versions of the protocol and of the state machine.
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
    fn is_witness(&self) -> bool {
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
        let deadline = self.raft.deadline().filter(|_| !self.storage.repair.is_repairing());
        if deadline.is_some_and(|deadline| deadline <= moment.now) {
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
        if self.lifecycle.housekeeping_at.is_some_and(|at| at <= moment.now) {
            self.lifecycle.housekeeping_at = None;
            self.changes.mark_due();
            self.peers.mark_due();
            self.requests.expire(moment.now, self.raft.leader().is_some(), actions);
            if self.snapshots.end_pause(moment.now) {
                self.advance_state_machine(actions);
            }
            let stall_us = self.options.raft.snapshot_stall_us;
            for (to, term) in self.snapshots.stalled(moment.now, stall_us) {
                self.sending_failed(moment, to, term, "the follower timed out".into(), actions);
            }
        }
    }

    /// Adapts the links to changes of members and addresses. If this member was removed, it stops
    /// after a grace period, in which the others can receive its last messages.
    fn update_links(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        if self.peers.take_due() {
            self.update_cluster(moment, actions);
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
    fn stop(&mut self, actions: &mut Vec<Action>) {
        self.lifecycle.stop();
        let removed = |action: &Action| matches!(action, Action::Stop(StopReason::Removed));
        if actions.iter().any(removed) {
            let answer = |token| Action::Answer { token, answer: Answer::Changed };
            actions.extend(self.changes.removed(self.raft.id()).into_iter().map(answer));
        }
        self.requests.stop(actions);
        refuse_all(self.changes.stop(RequestError::Stopped), actions);
    }
}

#[cfg(test)]
mod tests;
