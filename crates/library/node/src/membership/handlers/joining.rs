//! A new member that adds itself to the cluster: first as a learner, and as a voter once it has
//! caught up (thesis §4.2.1).
//!
//! It knows no leader before it is a member. So it asks all peers that it reaches, and each of them
//! requests the change as it would for a client. The requests are repeated until the log shows their
//! effect, and their replies are ignored.

use crate::Node;
use crate::port::{Action, MemberChange, Report};
use crate::retry::RETRY_AFTER_US;
use driftless_codec::PeerFrame;
use driftless_raft::{Change, Index, Membership, Moment, NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// A peer gives up the addition after this time, unless the new member asks again.
const ADDITION_TIMEOUT_US: u64 = 10 * RETRY_AFTER_US;

/// The last request of a member that adds itself.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    sent: Option<(Change, Time)>,
}

impl Node {
    /// Lets this member request its own addition and promotion, until it is a voter. To be called
    /// before the first event.
    pub fn add_itself(&mut self) {
        self.lifecycle.joining = Some(Joining::default());
    }

    /// Refuses the connections of nodes that cannot be members.
    ///
    /// Also refuses former members before their removal is applied again after a restart. After a
    /// recovery from one survivor, they may have a leader whose entries would replace that removal.
    pub(crate) fn close_cluster(&mut self) {
        let (log_terms, commit_index) = (self.raft.log_terms(), self.raft.commit_index());
        let committed = log_terms.membership_at(commit_index);
        let indexes = log_terms.base().index.0..commit_index.0;
        let earlier = indexes.map(|index| log_terms.membership_at(Index(index)));
        let earlier = earlier.filter(|it| !std::ptr::eq(*it, committed)).flat_map(Membership::iter);
        let mut former = BTreeSet::new();
        former.extend(earlier.filter(|id| !committed.contains(*id)));
        self.peers.former_members = Some(former);
    }

    /// Requests the next change that this member needs to become a voter.
    pub(crate) fn advance_joining(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let Some(joining) = &mut self.lifecycle.joining else { return };
        let (me, applied) = (self.raft.id(), self.applier.members().membership());
        if applied.is_voter(me) {
            self.lifecycle.joining = None;
            return;
        }
        let (change, asked): (Change, Vec<NodeId>) = if applied.contains(me) {
            (Change::Promote(me), self.raft.leader().into_iter().collect())
        } else {
            (Change::AddLearner(me), self.peers.reached().keys().copied().collect())
        };
        // The leader first waits for the answers to a heartbeat, which count only for an election timeout.
        let pause_us = match change {
            Change::Promote(_) => RETRY_AFTER_US.min(self.options.raft.election_timeout_us / 4),
            _ => RETRY_AFTER_US,
        };
        let is_recent = |(sent, at)| sent == change && moment.now.since(at) < pause_us;
        if asked.is_empty() || joining.sent.is_some_and(is_recent) {
            return;
        }
        joining.sent = Some((change, moment.now));
        let request = self.changes.next_request();
        let frame = PeerFrame::AskChange { request, changes: vec![change], forced: false };
        for peer in asked {
            self.peers.send(peer, &frame, actions);
        }
    }

    /// `peer`, which is not a member, asks to be added as a learner.
    pub(crate) fn on_join_request(&mut self, now: Time, peer: NodeId, actions: &mut Vec<Action>) {
        let Some(address) = self.peers.reported_address(peer).map(str::to_owned) else { return };
        if self.options.allows_joins {
            let contacts = BTreeMap::from([(peer, address)]);
            let change = MemberChange { contacts, ..Change::AddLearner(peer).into() };
            self.changes.submit_for_peer(change, now.after(ADDITION_TIMEOUT_US));
        } else {
            actions.push(Action::Report(Report::JoinRefused { peer, address }));
        }
    }
}
