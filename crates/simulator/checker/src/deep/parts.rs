//! The numbers of the parts of a state, and the key of a state.

use super::maximal::{Extent, KINDS};
use super::numbers::{hash_list, pair};
use super::packed::{Key, NONE, PackedState, Traits};
use super::{DeepSearch, MEMBERS_MAX};
use crate::action::Action;
use crate::envelope::{Envelope, member_index};
use crate::fingerprint::{Shared, mix};
use crate::history::History;
use crate::ignored::is_ignored;
use crate::member::Member;

impl DeepSearch<'_> {
    pub(super) fn intern_member(&mut self, member: &Shared<Member>) -> u32 {
        let (number, is_new) = self.members.intern(member, &mut self.symmetry, 1);
        if is_new {
            let rules = &self.start.rules;
            let id = member_index(member.value.raft.id());
            let own = rules.enabled(id, self.size, &member.value, &self.start.budget);
            self.own.push(own.into());
            let Member { may_crash, .. } = *member.value;
            let electable_from = member.value.electable_from();
            self.traits.push(Traits { may_crash, electable_from });
        }
        number
    }

    pub(super) fn intern_message(&mut self, envelope: &Shared<Envelope>) -> u32 {
        let (number, is_new) = self.messages.intern(envelope, &mut self.symmetry, 2);
        if is_new {
            let renamings = self.symmetry.size();
            for under in &self.messages.under[number as usize * renamings..] {
                let next = self.by_renamed.len() as u32;
                let renamed = *self.by_renamed.entry(*under).or_insert(next);
                self.renamed_messages.push(renamed);
            }
        }
        number
    }

    pub(super) fn intern_history(&mut self, history: History) -> u32 {
        self.histories.intern(&Shared::new(history), &mut self.symmetry, 3).0
    }

    pub(super) fn budget_after(&mut self, budget: u32, action: Action) -> u32 {
        let mut after = self.budgets[budget as usize];
        if !after.spend(action) {
            return budget;
        }
        let known = self.budgets.iter().position(|known| *known == after);
        let number = known.unwrap_or_else(|| {
            self.budgets.push(after);
            self.budgets.len() - 1
        });
        number as u32
    }

    /// An inbox with one more message.
    pub(super) fn with(&mut self, inbox: u32, message: u32) -> u32 {
        let key = pair(inbox, message);
        if let Some(&inbox) = self.inbox_with.get(&key) {
            return inbox;
        }
        let mut set = self.inboxes.get(inbox).to_vec();
        let at = set.partition_point(|other| *other < message);
        if !self.start.rules.keeps_delivered || set.get(at) != Some(&message) {
            set.insert(at, message);
        }
        let inbox = self.inboxes.intern(set);
        self.inbox_with.insert(key, inbox);
        inbox
    }

    /// An inbox without one message.
    pub(super) fn without(&mut self, inbox: u32, message: u32) -> u32 {
        let key = pair(inbox, message);
        if let Some(&inbox) = self.inbox_without.get(&key) {
            return inbox;
        }
        let mut set = self.inboxes.get(inbox).to_vec();
        let at = set.partition_point(|other| *other < message);
        set.remove(at);
        let inbox = self.inboxes.intern(set);
        self.inbox_without.insert(key, inbox);
        inbox
    }

    /// An inbox without the messages that this member ignores.
    pub(super) fn without_ignored(&mut self, inbox: u32, member: u32) -> u32 {
        let key = pair(inbox, member);
        if let Some(&inbox) = self.inbox_without_ignored.get(&key) {
            return inbox;
        }
        let mut set = self.inboxes.get(inbox).to_vec();
        set.retain(|&message| !self.is_ignored(message, member));
        let inbox = self.inboxes.intern(set);
        self.inbox_without_ignored.insert(key, inbox);
        inbox
    }

    pub(super) fn is_ignored(&mut self, message: u32, member: u32) -> bool {
        let envelope = &self.messages.parts[message as usize].value;
        let receiver = &self.members.parts[member as usize].value;
        *self.ignored.entry(pair(message, member)).or_insert_with(|| is_ignored(envelope, receiver))
    }

    /// The key of a state: the lowest one under all renamings.
    pub(super) fn key(&mut self, state: &PackedState) -> Key {
        let renamings = self.symmetry.size();
        let mut least = (u64::MAX, 0);
        let mut is_tie = false;
        for at in 0..renamings {
            let under = |pool: &[u64], part: u32| pool[part as usize * renamings + at];
            let mut sum = under(&self.histories.under, state.history);
            for &member in &state.members[..self.size] {
                sum = sum.wrapping_add(under(&self.members.under, member));
            }
            let sum = mix(sum);
            is_tie = sum == least.0 || is_tie && sum > least.0;
            least = least.min((sum, at));
        }
        let (fingerprint, at) = least;
        let mut network = self.network(state, at);
        if is_tie {
            // Several renamings result in the same members. Use the lowest network.
            for at in at + 1..renamings {
                let under = |pool: &[u64], part: u32| pool[part as usize * renamings + at];
                let members = state.members[..self.size].iter();
                let sum = members
                    .map(|&member| under(&self.members.under, member))
                    .fold(under(&self.histories.under, state.history), u64::wrapping_add);
                if mix(sum) == fingerprint {
                    network = network.min(self.network(state, at));
                }
            }
        }
        let next = self.networks.len() as u32;
        let key = hash_list(&network);
        let network = *self.network_numbers.entry(key).or_insert_with(|| {
            self.networks.push(network);
            let messages = network[..self.size].iter().flat_map(|&inbox| self.renamed.get(inbox));
            self.kinds.push(messages.fold(0, |kinds, message| kinds | 1 << (message % KINDS)));
            next
        });
        let extent = Extent::new(network, state.budget, self.kinds[network as usize]);
        Key { fingerprint, extent }
    }

    /// All messages in flight, renamed.
    pub(super) fn network(&mut self, state: &PackedState, renaming: usize) -> [u32; MEMBERS_MAX] {
        let mut network = [0; MEMBERS_MAX];
        for (id, inbox) in state.inboxes[..self.size].iter().enumerate() {
            let to = self.symmetry.renamings()[renaming][id];
            network[to] = self.renamed_inbox(*inbox, renaming);
        }
        network
    }

    pub(super) fn renamed_inbox(&mut self, inbox: u32, renaming: usize) -> u32 {
        let renamings = self.symmetry.size();
        let known = self.inboxes.sets.len() * renamings;
        if self.renamed_inboxes.len() < known {
            self.renamed_inboxes.resize(known, NONE);
        }
        let at = inbox as usize * renamings + renaming;
        if self.renamed_inboxes[at] == NONE {
            let messages = self.inboxes.get(inbox).iter();
            let renamed =
                |&message: &u32| self.renamed_messages[message as usize * renamings + renaming];
            let mut set: Vec<u32> = messages.map(renamed).collect();
            set.sort_unstable();
            self.renamed_inboxes[at] = self.renamed.intern(set);
        }
        self.renamed_inboxes[at]
    }
}
