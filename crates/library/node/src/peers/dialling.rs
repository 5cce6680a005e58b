//! Decides which peers this member connects to, and at which addresses. This follows from the
//! membership in force and from the known addresses.

use crate::apply::applied_members::AppliedMembers;
use crate::port::{Action, NodeOptions};
use driftless_codec::ADDRESS_BYTES_MAX;
use driftless_log::KnownCluster;
use driftless_raft::{Index, Membership, NodeId, Position, Raft, Term, Time};
use std::collections::{BTreeMap, BTreeSet};

/// Of the addresses that lookups have found for one peer, a member keeps this many.
const FOUND_MAX: usize = 8;

/// The members, as far as links need to know them.
#[derive(Clone, Copy)]
pub(crate) struct MembershipView<'a> {
    pub(crate) me: NodeId,
    /// The current term of this member. `last` is the last index of its log.
    pub(crate) term: Term,
    pub(crate) last: Index,
    pub(crate) in_force: &'a Membership,
    /// The entry that contains this membership.
    pub(crate) in_force_at: Position,
    /// The membership as of the commit index, and the position at that index.
    pub(crate) committed: (&'a Membership, Position),
    pub(crate) applied_members: &'a AppliedMembers,
    /// The addresses from the options.
    pub(crate) named: &'a BTreeMap<NodeId, String>,
    pub(crate) leader: Option<NodeId>,
}

impl<'a> MembershipView<'a> {
    pub(crate) fn of(
        raft: &'a Raft,
        applied_members: &'a AppliedMembers,
        options: &'a NodeOptions,
    ) -> Self {
        let log_terms = raft.log_terms();
        let at = |index: Index| log_terms.position_at(index).unwrap_or(log_terms.base());
        let commit_index = raft.commit_index();
        Self {
            me: raft.id(),
            term: raft.term(),
            last: raft.last().index,
            in_force: log_terms.membership(),
            in_force_at: at(log_terms.membership_index()),
            committed: (log_terms.membership_at(commit_index), at(commit_index)),
            applied_members,
            named: &options.addresses,
            leader: raft.leader(),
        }
    }

    /// The address of `id` from the applied entries, or else from the options.
    pub(crate) fn address(&self, id: NodeId) -> Option<&'a str> {
        self.applied_members.address(id).or_else(|| self.named.get(&id).map(String::as_str))
    }

    /// The address of this member that it sends to the peers that it connects to. It combines the
    /// addresses from the options, the applied entries and the data directory, because any of them
    /// may be the newest.
    pub(crate) fn own_address(&self, known: &KnownCluster) -> String {
        let named = self.named.get(&self.me).map(String::as_str);
        let known = known.addresses.get(&self.me).map(String::as_str);
        let all = joined([named, self.applied_members.address(self.me), known]);
        if all.len() <= ADDRESS_BYTES_MAX {
            return all;
        }
        self.address(self.me).or(known).unwrap_or_default().to_owned()
    }

    /// Whether the options give this member an address that its data directory lacks. `None` if
    /// either has no address of it.
    fn has_moved(&self, known: &KnownCluster) -> Option<bool> {
        let (now, before) = (self.named.get(&self.me)?, known.addresses.get(&self.me)?);
        Some(joined([Some(before), Some(now)]) != joined([Some(before)]))
    }

    /// Whether `id` is a member, or was one until an entry that may still be truncated.
    fn may_be_member(&self, id: NodeId) -> bool {
        self.in_force.contains(id) || self.applied_members.membership().contains(id)
    }

    pub(super) fn is_only_voter(&self) -> bool {
        self.in_force.voters.iter().eq([&self.me]) && !self.in_force.is_joint()
    }

    /// Whether `id` was removed for good.
    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.applied_members.is_removed(id) && !self.in_force.contains(id)
    }
}

/// The addresses in a list, in which commas separate them.
pub(super) fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|address| !address.is_empty())
}

/// The addresses in several lists, without duplicates.
fn distinct<'a>(lists: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let mut all = Vec::new();
    for address in lists.into_iter().flat_map(split) {
        if !all.contains(&address) {
            all.push(address);
        }
    }
    all
}

/// Joins lists of addresses into one list without duplicates.
fn joined<const COUNT: usize>(lists: [Option<&str>; COUNT]) -> String {
    distinct(lists.into_iter().flatten()).join(",")
}

/// The peers that this member connects to. It tries all known addresses of a peer: from the applied
/// entries, the data directory and the options, the one that the peer itself has reported, and those from lookups.
#[derive(Debug, Default)]
pub(crate) struct Dialling {
    dialled: BTreeMap<NodeId, String>,
    /// The addresses that callers have reported for themselves. With them, this member can reply to
    /// a caller that has moved or is unknown, before the log contains its address. A member that
    /// lags behind could not catch up otherwise.
    reported: BTreeMap<NodeId, String>,
    /// The addresses that lookups have found, the newest first.
    found: BTreeMap<NodeId, String>,
    /// Removed members that are still connected, so that they learn of their removal, and the time
    /// at which their links are closed.
    leaving: BTreeMap<NodeId, Time>,
    /// Addresses of peers whose IDs are not known, separated by commas.
    pub(super) unassigned: String,
}

impl Dialling {
    /// Stores the address that a caller has reported for itself.
    pub(crate) fn set_reported_address(&mut self, caller: NodeId, address: &str) {
        if !address.is_empty() {
            self.reported.insert(caller, address.to_owned());
        }
    }

    /// The address that a caller has last reported for itself.
    pub(crate) fn reported_address(&self, caller: NodeId) -> Option<&str> {
        self.reported.get(&caller).map(String::as_str)
    }

    /// Adds the addresses that a lookup has returned for `peer`, unless they are all tried already.
    pub(super) fn add_found(&mut self, peer: NodeId, addresses: &str) {
        let tried = distinct(self.dialled.get(&peer).map(String::as_str));
        if split(addresses).any(|address| !tried.contains(&address)) {
            let earlier = self.found.remove(&peer).unwrap_or_default();
            let mut all = distinct([addresses, &earlier]);
            all.truncate(FOUND_MAX);
            self.found.insert(peer, all.join(","));
        }
    }

    /// All addresses at which another member may answer. Those of the options come first, because they are often newer.
    pub(super) fn all_addresses(&self, view: MembershipView<'_>) -> Vec<String> {
        let named = view.named.iter().filter(|(id, _)| **id != view.me).map(|(_, list)| list);
        let lists = named.chain([&self.unassigned]).chain(self.dialled.values());
        distinct(lists.map(String::as_str)).into_iter().map(str::to_owned).collect()
    }

    /// The addresses of this member and its peers, as far as possible in their own words.
    pub(super) fn current_addresses(
        &self,
        view: MembershipView<'_>,
        known: &KnownCluster,
    ) -> BTreeMap<NodeId, String> {
        let mut addresses = BTreeMap::from([(view.me, view.own_address(known))]);
        for &peer in self.dialled.keys() {
            let logged = known.addresses.get(&peer).map(String::as_str).or(view.address(peer));
            let all = joined([self.reported_address(peer), logged]);
            if all.len() <= ADDRESS_BYTES_MAX {
                addresses.insert(peer, all);
            }
        }
        addresses
    }

    pub(super) fn dials(&self, peer: NodeId) -> bool {
        self.dialled.contains_key(&peer)
    }

    /// Whether there are no links to close later.
    pub(crate) fn is_idle(&self) -> bool {
        self.leaving.is_empty()
    }

    /// Opens and closes links according to the members and their addresses. `callers` are the peers
    /// that have connected to this member. Returns the peers whose links must be closed.
    pub(crate) fn update(
        &mut self,
        now: Time,
        grace_us: u64,
        view: MembershipView<'_>,
        known: &KnownCluster,
        callers: &BTreeSet<NodeId>,
        actions: &mut Vec<Action>,
    ) -> Vec<NodeId> {
        let mut wanted: BTreeSet<NodeId> = view.in_force.iter().collect();
        if !view.is_only_voter() {
            // Their removal may still be truncated. That of the only voter is final, and it may be a recovered copy.
            wanted.extend(view.committed.0.iter());
        }
        if wanted.is_empty() {
            // This member does not know any members yet. It may learn them from the peers that the
            // options or the data directory name.
            wanted.extend(view.named.keys().chain(known.addresses.keys()));
        }
        if view.leader != Some(view.me) {
            // A caller may lead a membership that this member does not know yet, and must receive
            // replies. A leader knows the members better than its callers.
            wanted.extend(callers);
        }
        if view.leader.is_none() {
            // The members of such a membership cannot call if this member has moved.
            wanted.extend(self.found.keys());
        }
        wanted.retain(|id| *id != view.me && !view.is_removed(*id));
        // Keep the addresses of callers that a leader does not connect to. This member may need
        // them when it no longer leads, and a caller reports its address only in its hello.
        self.reported.retain(|id, _| wanted.contains(id) || callers.contains(id));
        self.found.retain(|id, _| wanted.contains(id));
        // Moved peers before 0.1.7 do not name their new addresses in a lookup. They find a member that has not moved.
        let unassigned = (view.has_moved(known) != Some(false)).then_some(self.unassigned.as_str());
        for &peer in &wanted {
            let reported = self.reported.get(&peer).map(String::as_str);
            let named = view.named.get(&peer).map(String::as_str);
            let known = known.addresses.get(&peer).map(String::as_str);
            let applied = view.applied_members.address(peer);
            let found = self.found.get(&peer).map(String::as_str);
            let address = joined([applied, known, named, reported, found, unassigned]);
            if !address.is_empty() && self.dialled.get(&peer) != Some(&address) {
                self.dialled.insert(peer, address.clone());
                actions.push(Action::Dial { peer, address });
            }
        }
        self.leaving.retain(|id, _| view.is_removed(*id));
        for &id in self.dialled.keys().chain(callers).filter(|id| view.is_removed(**id)) {
            self.leaving.entry(id).or_insert(now.after(grace_us));
        }
        let leaving = &self.leaving;
        let mut to_close: Vec<NodeId> =
            leaving.iter().filter(|(_, until)| **until <= now).map(|(id, _)| *id).collect();
        let unwanted = |id: &&NodeId| {
            !wanted.contains(id) && !leaving.contains_key(id) && !view.may_be_member(**id)
        };
        to_close.extend(self.dialled.keys().filter(unwanted));
        for &peer in &to_close {
            self.leaving.remove(&peer);
            if self.dialled.remove(&peer).is_some() {
                actions.push(Action::HangUp { peer });
            }
        }
        to_close
    }
}
