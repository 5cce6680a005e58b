//! The node: it takes events, returns actions, and owns all state of a member.

pub(crate) mod addresses;
pub(crate) mod apply;
pub(crate) mod bootstrap;
pub(crate) mod clients;
pub(crate) mod effects;
pub(crate) mod eligibility;
pub(crate) mod frames;
pub(crate) mod leadership_transfer;
pub(crate) mod lifecycle;
pub(crate) mod log_events;
pub(crate) mod log_repair;
pub(crate) mod machine_port;
pub(crate) mod member_changes;
pub(crate) mod snapshots;
pub(crate) mod steps;
pub(crate) mod versions;

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::Sessions;
use crate::apply::sidecar;
use crate::comparison::Comparer;
use crate::node::apply::Applier;
use crate::node::clients::{refuse, refuse_all};
use crate::node::eligibility::WhileCorrupt;
use crate::node::lifecycle::Lifecycle;
use crate::node::log_repair::{LogRepair, can_be_repaired};
use crate::node::member_changes::Changes;
use crate::node::steps::Steps;
use crate::node::versions::VersionAgreement;
use crate::peers::Links;
use crate::peers::dialling::MembershipView;
use crate::port::{
    Action, Answer, Event, LogJob, Members, NodeOptions, RequestError, SettingError, Status,
    StopReason,
};
use crate::replication::Replication;
use crate::requests::forwarded::Forwarded;
use crate::requests::leader_replies::LeaderReplies;
use crate::requests::leader_requests::LeaderRequests;
use crate::requests::proposals::Proposals;
use crate::requests::reads::Reads;
use crate::snapshots::Snapshots;
use crate::storage::log_space::LogSpace;
use crate::storage::payloads::Payloads;
use crate::storage::stall_detector::StallDetector;
use driftless_codec::frame::{ForwardRefusal, Setup};
use driftless_log::{Identity, KnownPeer, Recovered};
use driftless_machine::Durable;
use driftless_raft::{
    Index, Input, Moment, NodeId, Note, Position, Promotion, Raft, RestartError, Restored, Time,
};
use std::collections::BTreeMap;
use std::fmt;

/// How often deadlines and retries are checked, while there are any.
pub(crate) const HOUSEKEEPING_US: u64 = 50_000;

/// The minimum time to wait for the confirmation of a read.
const READ_RETRY_US_MIN: u64 = 500_000;

/// Why a node does not start.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// The data directory belongs to another member than the options.
    AnotherMember {
        /// The member according to the options.
        options: NodeId,
        /// The member according to the data directory.
        directory: NodeId,
    },
    /// The recovered state is inconsistent, or the heartbeat interval does not fit the election
    /// timeout.
    Restart(RestartError),
    /// A durable entry is damaged, and no other member can supply it. A witness also fails with
    /// this error, because it stores no data that is worth a repair.
    EntryDamaged(Position),
    /// The sidecar of the state machine is missing or cannot be decoded, or the state machine is
    /// ahead of the log.
    Machine(&'static str),
    /// An option exceeds the size of a message between members.
    TooLarge {
        /// The option.
        option: &'static str,
        /// The largest value.
        bytes_max: u64,
    },
    /// A setting has a value that does not work.
    Setting(SettingError),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AnotherMember { options, directory } => write!(
                f,
                "the data directory belongs to member {directory}, not {options}: check the \
                 directory"
            ),
            Self::Restart(error) => error.fmt(f),
            Self::EntryDamaged(position) => write!(
                f,
                "entry {position} is damaged on this disk, and no other member can supply it: \
                 restart a witness with an empty directory; if this member is the only one, \
                 restore its directory from a backup"
            ),
            Self::TooLarge { option, bytes_max } => write!(
                f,
                "{option} exceeds the size of a message between members: set at most {bytes_max} \
                 bytes"
            ),
            Self::Setting(error) => error.fmt(f),
            Self::Machine(what) => write!(f, "the state machine cannot be used: {what}"),
        }
    }
}

impl std::error::Error for StartError {}

/// Hosts one member of one group. It is deterministic: its state depends only on the events.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Node {
    pub(crate) options: NodeOptions,
    pub(crate) raft: Raft,
    pub(crate) steps: Steps,
    pub(crate) links: Links,
    pub(crate) payloads: Payloads,
    pub(crate) repair: LogRepair,
    pub(crate) replication: Replication,
    pub(crate) proposals: Proposals,
    pub(crate) forwarded: Forwarded,
    pub(crate) reads: Reads,
    pub(crate) leader_requests: LeaderRequests,
    pub(crate) leader_replies: LeaderReplies,
    pub(crate) sessions: Sessions,
    pub(crate) applied_members: AppliedMembers,
    pub(crate) changes: Changes,
    pub(crate) versions: VersionAgreement,
    pub(crate) comparer: Comparer,
    pub(crate) while_corrupt: Option<WhileCorrupt>,
    pub(crate) applier: Applier,
    pub(crate) snapshots: Snapshots,
    pub(crate) space: LogSpace,
    pub(crate) stalls: StallDetector,
    pub(crate) lifecycle: Lifecycle,
}

impl NodeOptions {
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
        let mut snapshots = Snapshots::new(snapshot);
        if let Some(newest) = &snapshots.newest
            && newest.last.index > in_machine.index
            && !is_witness
        {
            snapshots.to_load = Some(newest.clone());
        }
        let mut hard_state = hard_state;
        if let Some(newest) = &snapshots.newest {
            hard_state.commit_index = hard_state.commit_index.max(newest.last.index);
        }
        let nonce = moment.random.rotate_left(16);
        let committed_at_start = hard_state.commit_index;
        let setup = Setup { promise_us: options.raft.promise_us(), zone: options.raft.zone };
        let links = Links::new(identity, (nonce, setup), group, known_peers);
        let replacement = replacement.then_some(incarnation);
        let restored = Restored { hard_state, trail: log_terms, replacement };
        let mut config = options.raft.clone();
        if options.readmit_lost_disks && config.promotion == Promotion::ByHand {
            config.promotion = Promotion::Readmitted;
        }
        config.catch_up_entries_max = options.catch_up_entries_max();
        let mut raft = Raft::new(config, restored, moment).map_err(StartError::Restart)?;
        raft.restore_lease_promise(lease_promise_us, moment.now);
        let reported_members = applied_members.membership().clone();
        Ok(Self {
            steps: Steps::new(),
            links,
            payloads: Payloads::new(group, options.cache_bytes_max),
            repair: LogRepair::new(damaged),
            replication: Replication::new(group),
            forwarded: Forwarded::default(),
            proposals: Proposals::new(node_id, moment.random, options.pending_bytes_max),
            reads: Reads::new(
                moment.random.rotate_left(32),
                options.raft.election_timeout_us.max(READ_RETRY_US_MIN),
            ),
            leader_requests: LeaderRequests::new(
                moment.random.rotate_left(8),
                options.pending_bytes_max,
            ),
            leader_replies: LeaderReplies::new(options.pending_bytes_max),
            sessions,
            applied_members,
            changes: Changes::new(moment.random.rotate_left(48)),
            versions: VersionAgreement::new(committed_at_start),
            comparer: Comparer::default(),
            while_corrupt: None,
            applier: Applier::new(applied, reported_members),
            snapshots,
            space: LogSpace::default(),
            stalls: StallDetector::new(options.raft.election_timeout_us),
            lifecycle: Lifecycle::default(),
            options,
            raft,
        })
    }

    /// Sets addresses at which any peer may be found if this member has moved. The handshake shows
    /// which one answers. To be called before the first event.
    pub fn set_unassigned_addresses(&mut self, addresses: &[String]) {
        self.links.dialling.unassigned = addresses.join(",");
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
        let is_repairing = self.is_repairing();
        let (raft, stalls, housekeeping) =
            (&self.raft, &mut self.stalls, self.lifecycle.housekeeping_at);
        let of_raft = || raft.deadline().filter(|_| !is_repairing);
        let deadline = || of_raft().into_iter().chain(housekeeping).min();
        if self.lifecycle.has_started() && stalls.was_paused(moment.now, deadline) {
            self.step(moment, Input::Paused, actions);
        }
        match event {
            Event::Wake => self.wake(moment, actions),
            Event::Client(request) => self.on_client_request(moment, request, actions),
            Event::Accepted { link } => self.links.accepted(link),
            Event::Connected { link, peer } => {
                let view = MembershipView::of(&self.raft, &self.applied_members, &self.options);
                self.links.connected(link, peer, view, actions);
            }
            Event::Frame { link, frame } => self.frame(moment, link, frame, actions),
            Event::Closed { link } => {
                let change = self.links.closed(link, actions);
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
            if self.is_repairing() {
                self.begin_repair(moment, actions);
            } else {
                self.step(moment, Input::Wake, actions);
            }
            self.pump(actions);
        }
        self.request_repair(moment.now, actions);
        self.advance_changes(moment, actions);
        self.update_links(moment, actions);
        self.agree_on_versions(moment, actions);
        self.yield_while_corrupt(moment, actions);
        self.advance_comparison(moment, actions);
        self.manage_full_disks(moment, actions);
        let has_requests = !self.proposals.is_idle() || !self.reads.is_idle();
        if has_requests && (self.is_witness() || self.is_corrupt()) {
            // This member may have learnt of it while requests were waiting.
            let error =
                if self.is_witness() { RequestError::Witness } else { RequestError::Corrupt };
            refuse_all(self.proposals.refuse_unsent(error), actions);
            refuse_all(self.reads.stop(error), actions);
        }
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
        self.send_leader_replies(actions);
        if !self.is_repairing()
            && let Some(id) = self.reads.next_batch(moment.now)
        {
            let deadline = self.reads.requested_until();
            // With a lease, the same step confirms the read.
            let has_lease = self.raft.has_lease(moment.now);
            self.step(moment, Input::Read { id, deadline }, actions);
            if has_lease {
                self.reads.count_by_lease(id);
            }
            self.serve_reads(actions);
        }
        let idle = self.proposals.is_idle()
            && self.reads.is_idle()
            && self.leader_requests.is_idle()
            && self.changes.is_idle()
            && self.versions.is_idle()
            && self.links.is_idle()
            && self.lifecycle.stops_at.is_none()
            && self.repair.is_done()
            && self.while_corrupt.is_none()
            && !self.snapshots.yields
            && self.space.yielded_at.is_none()
            && self.snapshots.sending.is_empty()
            && self.snapshots.retry_at.is_none()
            && (self.proposals.session().is_some() || self.is_witness());
        if idle {
            self.lifecycle.housekeeping_at = None;
        } else if self.lifecycle.housekeeping_at.is_none() {
            self.lifecycle.housekeeping_at = Some(moment.now.after(HOUSEKEEPING_US));
        }
    }

    /// When to send [`Event::Wake`] at the latest. `None`: never.
    pub fn deadline(&self) -> Option<Time> {
        if self.lifecycle.has_stopped() {
            return None;
        }
        let own = self.lifecycle.housekeeping_at.into_iter().chain(self.stalls.deadline());
        let own = own.chain(self.replication.notices.deadline()).chain(self.comparison_deadline());
        self.raft.deadline().filter(|_| !self.is_repairing()).into_iter().chain(own).min()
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
            applied_index: self.applier.applied.index,
            snapshot: self.snapshots.newest.as_ref().map(|newest| newest.last),
            low_space: self.space.is_low(),
            is_witness: self.is_witness(),
        }
    }

    /// The members, as of the last entry that this member has applied.
    pub fn members(&self) -> Members {
        let address = |id| self.address(id).map(str::to_owned);
        let removed = self.applied_members.removed().clone();
        Members { removed, ..Members::of(self.applied_members.membership(), address) }
    }

    /// The peers to which this member has a link, and since when.
    pub fn reached(&self) -> &BTreeMap<NodeId, Time> {
        &self.links.reached
    }

    /// The number of reads that this member has served by its lease, as leader.
    pub fn reads_by_lease(&self) -> u64 {
        self.reads.by_lease
    }

    /// Whether a batch of reads waits for its confirmation. A new read cannot start before that ends,
    /// so it may be passed to the node together with the next other event.
    pub fn is_confirming_reads(&self) -> bool {
        self.reads.is_confirming()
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
        self.applier.applied
    }

    /// Adapts the links to changes of members and addresses. If this member was removed, it stops
    /// after a grace period, in which the others can receive its last messages.
    fn update_links(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        if std::mem::take(&mut self.links.due) {
            self.update_cluster(moment, actions);
            let grace_us = self.options.raft.election_timeout_us;
            let view = MembershipView::of(&self.raft, &self.applied_members, &self.options);
            let is_removed = view.is_removed(view.me);
            for change in self.links.update(now, grace_us, view, actions) {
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

    /// Stops the node, and answers all waiting requests.
    pub(crate) fn stop(&mut self, actions: &mut Vec<Action>) {
        self.lifecycle.stop();
        let removed = |action: &Action| matches!(action, Action::Stop(StopReason::Removed));
        if actions.iter().any(removed) {
            let answer = |token| Action::Answer { token, answer: Answer::Changed };
            actions.extend(self.changes.removed(self.raft.id()).into_iter().map(answer));
        }
        refuse_all(self.proposals.stop(RequestError::Stopped), actions);
        refuse_all(self.reads.stop(RequestError::Stopped), actions);
        refuse_all(self.leader_requests.stop(RequestError::Stopped), actions);
        refuse_all(self.changes.stop(RequestError::Stopped), actions);
    }
}
