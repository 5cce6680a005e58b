//! The members and their addresses, as of the last applied entry. They are part of the replicated
//! state: all members have the same after the same entry, and snapshots contain them (see
//! `sidecar.rs`).
//!
//! The Raft algorithm uses the membership *in force*, which is the latest in the log, committed or
//! not. Everything that is reported to others, and everything that depends on a removal, uses the
//! applied membership instead.

use crate::apply::answers::{Sources, put_indexes, take_rows};
use crate::apply::history::History;
use crate::apply::owner::OWNER;
use crate::apply::tally::{ComparisonEntry, Tally};
use bytes::{BufMut, BytesMut};
use driftless_codec::wire::{DecodeError, Reader, put_bytes, put_membership};
use driftless_codec::{
    BootstrapId, Founders, PeerAddress, Version, Versions, is_successor_address,
};
use driftless_raft::{Change, Index, Membership, NodeId};
use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod tests;

/// The maximum number of addresses that are kept for nodes that are not members, or not yet.
const NON_MEMBERS_MAX: usize = 64;

/// The address of a member, and the index of the entry that set it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Address {
    text: String,
    set_at: Index,
}

/// The applied members, their addresses and the agreed versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedMembers {
    membership: Membership,
    /// Whether the entry that names the founders is applied. Members that join later learn the
    /// founders only from this entry.
    founded: bool,
    addresses: BTreeMap<NodeId, Address>,
    removed: BTreeSet<NodeId>,
    /// The versions that all members support and use.
    agreed: Versions,
    /// The comparison of the members' states.
    tally: Tally,
    /// The members that have computed this state. Unlike the rest, they differ from member to member.
    sources: Sources,
    /// The outcomes that have led to this state.
    pub(crate) history: History,
}

impl AppliedMembers {
    /// The initial state: no entry is applied, and the membership is `membership`.
    pub(crate) fn of(membership: Membership) -> Self {
        Self { membership, ..Self::default() }
    }

    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    pub(crate) fn tally(&self) -> &Tally {
        &self.tally
    }

    /// The member `me` applies the entries up to `last` to this state.
    pub(crate) fn add_source(&mut self, me: NodeId, last: Index) {
        self.sources.insert(me, last);
    }

    /// Whether [`AppliedMembers::copied_from`] has a member.
    pub(crate) fn is_copy(&self, me: NodeId) -> bool {
        self.sources.iter().any(|(source, last)| *source != me && *last > self.tally.agreed_at)
    }

    /// The other members that have computed the state of `me` since the last agreeing comparison.
    pub(crate) fn copied_from(&self, me: NodeId) -> Sources {
        let mut sources = self.sources.clone();
        sources.retain(|source, last| *source != me && *last > self.tally.agreed_at);
        sources
    }

    /// Adds members that the cluster has removed before its first snapshot.
    pub(crate) fn add_removed(&mut self, removed: &[NodeId]) {
        self.removed.extend(removed);
    }

    pub(crate) fn is_founded(&self) -> bool {
        self.founded
    }

    pub(crate) fn removed(&self) -> &BTreeSet<NodeId> {
        &self.removed
    }

    /// Whether `id` was removed. A removed ID is never used again.
    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.removed.contains(&id)
    }

    /// The address of `id`, if the log contains it.
    pub(crate) fn address(&self, id: NodeId) -> Option<&str> {
        self.addresses.get(&id).map(|address| address.text.as_str())
    }

    /// Whether an entry after `index` has set the address of `id`.
    pub(crate) fn has_address_after(&self, id: NodeId, index: Index) -> bool {
        self.addresses.get(&id).is_some_and(|address| address.set_at > index)
    }

    /// The bootstrap ID, or [`BootstrapId::UNKNOWN`] if the log does not contain it.
    pub(crate) fn founding(&self) -> BootstrapId {
        let id = BootstrapId::id();
        let founding = self.address(id).and_then(|address| BootstrapId::from_address(id, address));
        founding.unwrap_or_default()
    }

    /// Whether a restore or a recovery has created the bootstrap ID.
    pub(crate) fn is_successor(&self) -> bool {
        self.address(BootstrapId::id()).is_some_and(is_successor_address)
    }

    /// Applies the entry at `at`, which names the founders and their addresses. Addresses that an
    /// operator has set in earlier entries are kept.
    pub(crate) fn apply_founders(&mut self, at: Index, founders: Founders) {
        if std::mem::replace(&mut self.founded, true) {
            return;
        }
        let Founders { membership, contacts: addresses } = founders;
        if self.membership == Membership::default() {
            self.membership = membership;
        }
        for address in addresses {
            if !self.addresses.contains_key(&address.node_id) {
                self.apply_address(at, address);
            }
        }
    }

    /// The versions that the members have agreed on.
    pub(crate) fn agreed(&self) -> Versions {
        self.agreed
    }

    /// Applies an entry with the versions that all members support.
    pub(crate) fn agree(&mut self, versions: Versions) {
        self.agreed = self.agreed.max(versions);
    }

    pub(crate) fn apply_membership(&mut self, membership: Membership) {
        let before = std::mem::replace(&mut self.membership, membership);
        self.tally.change_members(&before, &self.membership);
        for id in before.iter().filter(|id| !self.membership.contains(*id)) {
            self.removed.insert(id);
            self.addresses.remove(&id);
        }
    }

    /// Applies the entry at `at`, which is a step of a comparison.
    pub(crate) fn apply_comparison(&mut self, at: Index, entry: ComparisonEntry) {
        self.tally.apply(at, entry, &self.membership);
        if let Some(choice) = self.tally.last_choice.filter(|choice| choice.entry == at) {
            self.history.choose(at, choice.was_refuted.then_some(choice.member));
        }
        self.sources.retain(|_, last| *last > self.tally.agreed_at);
    }

    /// Takes the membership from a snapshot. A witness receives nothing else of it.
    pub(crate) fn jump_to(&mut self, membership: Membership) {
        self.founded = true;
        self.apply_membership(membership);
    }

    /// Applies the entry at `at`, which sets the address of a member.
    pub(crate) fn apply_address(&mut self, at: Index, address: PeerAddress) {
        let PeerAddress { node_id, address } = address;
        if self.is_removed(node_id) {
            return;
        }
        self.addresses.insert(node_id, Address { text: address, set_at: at });
        let non_members =
            || self.addresses.iter().filter(|(id, _)| !self.membership.contains(**id));
        if non_members().count() > NON_MEMBERS_MAX {
            let oldest = non_members().min_by_key(|(_, address)| address.set_at);
            if let Some(id) = oldest.map(|(id, _)| *id) {
                self.addresses.remove(&id);
            }
        }
    }

    /// Only for the copy that becomes the sidecar of a batch: see `owner.rs`.
    pub(crate) fn set_owner(&mut self, owner: &str) {
        self.addresses.insert(OWNER, Address { text: owner.to_owned(), set_at: Index(0) });
    }

    pub(crate) fn take_owner(&mut self) -> Option<String> {
        self.addresses.remove(&OWNER).map(|address| address.text)
    }

    /// Whether all of `changes` are in effect.
    pub(crate) fn satisfies(&self, changes: &[Change]) -> bool {
        let now = &self.membership;
        let is_so = |change: &Change| match *change {
            Change::AddVoter(id) => now.voters.contains(&id) && !now.is_witness(id),
            Change::AddLearner(id) => now.contains(id),
            Change::AddWitness(id) => now.is_witness(id),
            Change::Promote(id) => now.voters.contains(&id),
            Change::Demote(id) => now.learners.contains(&id),
            Change::Remove(id) => !now.contains(id),
            Change::Readmit { id, incarnation } => now.readmitted.get(&id) == Some(&incarnation),
            _ => false,
        };
        !now.is_joint() && changes.iter().all(is_so)
    }

    pub(crate) fn put(&self, out: &mut BytesMut) {
        put_membership(out, &self.membership);
        out.put_u8(u8::from(self.founded));
        out.put_u32_le(self.addresses.len() as u32);
        for (id, address) in &self.addresses {
            out.put_u64_le(id.0);
            out.put_u64_le(address.set_at.0);
            put_bytes(out, address.text.as_bytes());
        }
        out.put_u32_le(self.removed.len() as u32);
        for id in &self.removed {
            out.put_u64_le(id.0);
        }
        if self.agreed != Versions::default() {
            self.agreed.put(out);
            if self.agreed.protocol >= Version::RELEASE_0_3 {
                put_indexes(out, &self.sources);
                self.history.put(out);
            }
            self.tally.put(out, self.agreed.protocol);
        }
    }

    /// Decodes what [`AppliedMembers::put`] has encoded. `has_agreed` tells whether it includes the
    /// agreed versions.
    pub(crate) fn take(reader: &mut Reader, has_agreed: bool) -> Result<Self, DecodeError> {
        let membership = reader.membership("the membership")?;
        let founded = reader.bool("the founders flag")?;
        let mut addresses = BTreeMap::new();
        for _ in 0..reader.count(20, "the number of addresses")? {
            let id = NodeId(reader.u64("a member ID")?);
            let set_at = Index(reader.u64("the index of its address")?);
            let text = reader.address("its address")?;
            addresses.insert(id, Address { text, set_at });
        }
        let mut removed = BTreeSet::new();
        for _ in 0..reader.count(8, "the number of removed members")? {
            removed.insert(NodeId(reader.u64("a removed member")?));
        }
        let agreed = if has_agreed { Versions::take(reader)? } else { Versions::default() };
        let (sources, history) = if agreed.protocol >= Version::RELEASE_0_3 {
            (take_rows(reader, Index)?, History::take(reader)?)
        } else {
            Default::default()
        };
        let has_tally = agreed.protocol >= Version::COMPARISON;
        let tally =
            if has_tally { Tally::take(reader, agreed.protocol)? } else { Tally::default() };
        Ok(Self { membership, founded, addresses, removed, agreed, tally, sources, history })
    }
}
