//! Starts the host, and then keeps its members equal to those that the metadata group has placed on it.
//!
//! 1. The host waits until its copy of the metadata is current. An older copy could name a member that
//!    the host has erased, or a group that was deleted while the host was down.
//! 2. It registers its disk. The metadata group then tells a new member from a member that has lost its data.
//! 3. It serves: after each change of the metadata group, it starts and erases members.
//!
//! Step 1 needs a majority of all hosts, and a group needs only its own. So if that step takes long, the host *resumes*
//! the members whose data it has. It then is like a running host that is cut off from that majority.
//!
//! That majority may be missing because the cluster was restored from a backup. The commands that the old members
//! acknowledged would then be lost. So a *superseded* host resumes no member, and its members refuse all requests.

use super::{HostCore, RESUME_TIMEOUTS, Stage};
use crate::metadata::METADATA_GROUP;
use crate::port::{HostAction, MemberEvent};
use crate::shared::{MetadataAnswer, MetadataRequest, Operation, Requester};
use driftless_node::raft::GroupId;
use driftless_node::{Answer, ClientRequest, RequestToken};

/// A request to the metadata group fails after this many election timeouts. Its requester then repeats it.
const METADATA_TIMEOUTS: u64 = 4;

impl HostCore {
    /// Makes the request for step 1 or 2, if one is needed. Each tick calls this, which repeats a failed request.
    pub(super) fn register(&mut self) {
        if self.metadata_requests.values().any(|from| *from == Requester::Host) {
            return;
        }
        if self.stage == Stage::Starting {
            self.shared.ask_metadata(Requester::Host, Operation::ReadBarrier);
            return;
        }
        let address = &self.shared.settings.client_address;
        let command = self.metadata().read(|state| self.placements.registration(state, address));
        if let Some(command) = command {
            self.shared.ask_metadata(Requester::Host, Operation::Propose(command));
        }
    }

    /// One restored peer supersedes a starting host, until it reaches a majority of its own cluster. Afterwards, it takes a
    /// majority of such peers. So a restored copy never stops a cluster that has its own majority.
    pub(super) fn is_superseded(&self) -> bool {
        let node = self.metadata_node();
        node.is_outvoted() || self.stage == Stage::Starting && node.has_met_other_bootstrap()
    }

    /// Resumes the members, if it is time for that. The metadata is as the host last saw it, so it names no member
    /// that the host has erased.
    pub(super) fn resume(&mut self) {
        let Some(resume_at) = self.resume_at else { return };
        let node = self.metadata_node();
        // Only another host can tell this disk from an old copy, and it does so in its handshake. So the wait
        // begins with the first connection. A host that has joined since this disk was in use may know no newer disk.
        let is_checked = node.reached().keys().any(|host| node.raft().membership().contains(*host));
        if !is_checked || self.shared.is_superseded {
            let wait_us = RESUME_TIMEOUTS * self.shared.election_timeout_us();
            self.resume_at = Some(self.shared.now.after(wait_us));
            return;
        }
        let applied = node.applied_position().index;
        let has_replayed = applied >= node.raft().commit_index();
        if self.shared.now < resume_at
            || !has_replayed
            || !self.metadata().read(|state| self.placements.knows_disk(state))
        {
            return;
        }
        self.resume_at = None;
        for (group, placement) in self.metadata().read(|state| self.placements.resumable(state)) {
            self.placements.place(group, placement, &mut self.shared);
        }
        self.shared.connections.announce_serving(applied, &mut self.shared.actions);
        let applied_by_all = self.shared.connections.metadata_index_of_all();
        self.shared.actions.push(HostAction::Serving { applied, applied_by_all });
    }

    /// Exchanges requests and answers with the metadata group's node, and acts on the metadata group's changes.
    pub(super) fn reconcile(&mut self) {
        for answer in std::mem::take(&mut self.shared.from_metadata) {
            self.on_metadata_answer(answer);
        }
        for request in std::mem::take(&mut self.shared.to_metadata) {
            self.send_to_metadata(request);
        }
        let begins_to_serve = self.stage == Stage::Current
            && self.metadata().read(|state| self.placements.knows_disk(state));
        if !begins_to_serve && !self.is_serving() {
            return;
        }
        // The first time, these are all groups. So any data that is unplaced afterwards has no owner.
        for group in self.metadata().take_changed() {
            self.reconcile_group(group);
        }
        if begins_to_serve {
            self.resume_at = None;
            self.placements.erase_unplaced(&mut self.shared);
        }
        self.announce_serving();
    }

    fn send_to_metadata(&mut self, MetadataRequest { from, operation }: MetadataRequest) {
        self.last_token += 1;
        let token = RequestToken(self.last_token);
        let deadline = self.shared.now.after(METADATA_TIMEOUTS * self.shared.election_timeout_us());
        let request = match operation {
            Operation::Propose(command) => {
                ClientRequest::Propose { token, command: command.encode(), deadline }
            }
            Operation::ReadBarrier => ClientRequest::Read { token, deadline },
        };
        self.metadata_requests.insert(token, from);
        let turn =
            self.turn_of(METADATA_GROUP).expect("the metadata group's member is never erased");
        turn.member.on_event(MemberEvent::Request(request), turn.shared);
    }

    fn on_metadata_answer(&mut self, MetadataAnswer { token, answer }: MetadataAnswer) {
        let Some(requester) = self.metadata_requests.remove(&token) else { return };
        match requester {
            Requester::Host if answer == Answer::ReadReady => {
                self.stage = Stage::Current;
                self.shared.is_superseded = self.is_superseded();
                self.register();
            }
            // The state of the metadata group shows whether a registration has succeeded.
            Requester::Host => {}
            Requester::Leader(group) => {
                if let Some(turn) = self.turn_of(group) {
                    turn.member.on_metadata_answer(&answer, turn.shared);
                }
            }
        }
    }

    /// The record of `group` may have changed.
    fn reconcile_group(&mut self, group: GroupId) {
        assert!(self.stage != Stage::Starting, "the metadata group may be outdated");
        self.placements.update_set_aside(group, &mut self.shared);
        let wanted = self.metadata().read(|state| self.placements.wanted(state, group));
        if wanted != self.placements.current(group) {
            self.erase_member(group);
            if let Some(placement) = wanted {
                self.placements.place(group, placement, &mut self.shared);
            }
        } else if self.metadata().read(|state| state.is_moving(group))
            && let Some(turn) = self.turn_of(group)
        {
            turn.member.request_duty_check(turn.shared);
        }
    }

    fn erase_member(&mut self, group: GroupId) {
        assert!(self.arrivals.is_empty(), "an input could reach the next member of the group");
        self.schedule.forget(group);
        let mut started = self.members.remove(&group);
        if let Some(member) = &mut started {
            member.on_dropped(&mut self.shared);
            self.abandoned_batches.extend(member.applying_in().map(|slot| (slot, self.shared.now)));
        }
        self.placements.erase(group, started, &mut self.shared);
    }

    /// Tells the other hosts and the application how far the metadata group is in effect.
    fn announce_serving(&mut self) {
        let applied = self.metadata_node().applied_position().index;
        self.shared.connections.announce_serving(applied, &mut self.shared.actions);
        let applied_by_all = self.shared.connections.metadata_index_of_all();
        let stage = Stage::Serving { applied, applied_by_all };
        if self.stage != stage {
            self.stage = stage;
            self.shared.actions.push(HostAction::Serving { applied, applied_by_all });
        }
    }
}
