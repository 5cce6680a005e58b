//! Lookups: a caller that knows only an address asks for the members of the cluster.
//!
//! A member without a leader asks all addresses that it knows, one at a time. It may have missed an addition, or the
//! members may have moved. An answer only adds addresses to try, in memory, and the handshake still decides.

use super::{LinkStage, Peers};
use crate::peers::dialling::{MembershipView, split};
use crate::port::{Action, LinkId};
use driftless_codec::PeerFrame;
use driftless_raft::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A member gives this as its own address, to also get the addresses that are not in the log.
const ALL_ADDRESSES: &str = "*";
/// The election timeouts before each round of lookups. An ordinary election ends sooner.
const PAUSE_TIMEOUTS: u64 = 2;

/// The lookups of a member without a leader.
#[derive(Debug)]
pub(super) struct Search {
    /// The addresses that this round has not finished. The first one is being asked.
    remaining: VecDeque<String>,
    /// When to ask the next address.
    next_at: Time,
}

impl Peers {
    /// This member has no leader. Asks the next address, if that is due.
    pub(crate) fn search(
        &mut self,
        now: Time,
        election_timeout_us: u64,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) {
        let after_pause = now.after(PAUSE_TIMEOUTS * election_timeout_us);
        let search =
            self.search.get_or_insert(Search { remaining: VecDeque::new(), next_at: after_pause });
        if now < search.next_at {
            return;
        }

        if search.remaining.pop_front().is_some() {
            actions.push(Action::HangUp { peer: view.me });
        } else {
            search.remaining = self.dialling.all_addresses(view).into();
        }

        search.next_at = after_pause;
        if let Some(address) = search.remaining.front() {
            actions.push(Action::LookUp { own: view.me, address: address.clone() });
            search.next_at = now.after(election_timeout_us);
        }
    }

    /// This member has a leader, from which it gets the addresses.
    pub(crate) fn end_search(&mut self, actions: &mut Vec<Action>) {
        if self.search.take().is_some_and(|search| !search.remaining.is_empty()) {
            actions.push(Action::HangUp { peer: self.identity.node_id });
        }
    }

    pub(crate) fn search_deadline(&self) -> Option<Time> {
        self.search.as_ref().map(|search| search.next_at)
    }

    pub(super) fn send_lookup(&mut self, link: LinkId, actions: &mut Vec<Action>) {
        self.stages.insert(link, LinkStage::LookupSent);
        self.write(link, &PeerFrame::Lookup { address: ALL_ADDRESSES.to_owned() }, actions);
    }

    pub(super) fn on_lookup_reply(
        &mut self,
        link: LinkId,
        cluster_id: u64,
        addresses: &BTreeMap<NodeId, String>,
        actions: &mut Vec<Action>,
    ) {
        actions.push(Action::Close { link });
        self.stages.remove(&link);
        if let Some(search) = self.search.as_mut().filter(|search| !search.remaining.is_empty()) {
            search.next_at = Time(0);
        }
        if cluster_id != self.identity.cluster_id {
            return;
        }

        // A new address would replace a link that works.
        for (&id, address) in addresses {
            if !self.reaches(id) {
                self.dialling.add_found(id, address);
            }
        }
        self.mark_due();
    }

    /// Replies to a caller that has the address `own`.
    pub(super) fn on_lookup(
        &mut self,
        link: LinkId,
        own: &str,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) {
        let membership = view.applied_members.membership().clone();
        let mut addresses = BTreeMap::new();
        if own == ALL_ADDRESSES {
            addresses = self.dialling.current_addresses(view, &self.cluster.known);
        } else {
            for id in membership.iter() {
                addresses.extend(self.address(view, id).map(|address| (id, address.to_owned())));
            }
        }

        let own = comparable(own);
        let member = addresses.iter().find(|(_, address)| !own.is_disjoint(&comparable(address)));
        let member = member.map(|(id, _)| *id);
        let cluster_id = self.identity.cluster_id;
        let reply = PeerFrame::LookupReply { cluster_id, member, membership, addresses };
        self.write(link, &reply, actions);
        actions.push(Action::Close { link });
        self.stages.remove(&link);
    }
}

fn comparable(addresses: &str) -> BTreeSet<&str> {
    split(addresses).map(|address| address.trim_end_matches('/')).collect()
}
