//! A state of a cluster: its members with their disks, the messages in flight, and the remaining
//! bounds. `transition.rs` computes the states that follow from it.
//!
//! - Messages arrive in any order. A lost message never arrives, so no action
//!   represents a loss.
//! - A write is durable after `Action::Sync`. A crash completes any number of the writes in
//!   flight, and the member restarts from its disk at once.
//! - A member starts an election, and a leader sends a heartbeat, at any time. With leases or
//!   election timeouts every member has a clock, and `Action::AdvanceClocks` moves it.
//! - When a member loses its disk, the messages from and to it are lost. The others accept it
//!   again when their membership names its new disk, as in the node's handshake.

use crate::bounds::Bounds;
use crate::cache::Cache;
use crate::envelope::Envelope;
use crate::fingerprint::Shared;
use crate::history::History;
use crate::member::Member;
use crate::profile::Profile;
use crate::rules::Rules;
use driftless_raft::{Position, Raft, ReadId};
use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

/// A state of a cluster. For the initial state of a search, see [`State::new`], [`State::with_leader`]
/// and [`Mutation::scene`](crate::Mutation::scene).
#[derive(Clone, Debug)]
pub struct State {
    pub(crate) members: Vec<Shared<Member>>,
    /// In the order of their hashes.
    pub(crate) network: Vec<Shared<Envelope>>,
    pub(crate) history: Shared<History>,
    /// The remaining bounds.
    pub(crate) budget: Bounds,
    pub(crate) rules: Arc<Rules>,
    pub(crate) profile: Profile,
    pub(crate) cache: Rc<RefCell<Cache>>,
    /// The commands that create the initial state, in the format of a story.
    pub(crate) setup: Rc<Vec<String>>,
}

/// The incarnation of the disk that replaces a lost disk.
pub(crate) const NEW_DISK: u64 = 7;

impl State {
    /// The members, in order.
    pub fn members(&self) -> impl Iterator<Item = &Raft> {
        self.members.iter().map(|member| &member.value.raft)
    }

    /// The messages in flight.
    pub fn messages(&self) -> impl Iterator<Item = &Envelope> {
        self.network.iter().map(|envelope| &*envelope.value)
    }

    /// The ID of the next read.
    pub(crate) fn next_read(&self) -> ReadId {
        self.history.value.next_read(self.rules.mutation)
    }

    pub(crate) fn alter(&mut self, id: usize, change: impl FnOnce(&mut Member)) {
        let mut member = (*self.members[id].value).clone();
        change(&mut member);
        self.members[id] = Shared::new(member);
    }

    /// If no member can crash any more within the bounds, clears the state that only a restart
    /// would read. States that differ only in it become equal.
    pub(crate) fn with_crashes_ruled_out(mut self) -> Self {
        if self.rules.is_crash_free(&self.budget) {
            for id in 0..self.members.len() {
                if self.members[id].value.may_crash {
                    self.alter(id, Member::rule_out_crashes);
                }
            }
        }
        self
    }

    pub(crate) fn change_history(&mut self, change: impl FnOnce(&mut History)) {
        let mut history = (*self.history.value).clone();
        change(&mut history);
        self.history = Shared::new(history);
    }

    /// A hash that distinguishes this state from others.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for member in &self.members {
            member.hash.hash(&mut hasher);
        }
        for envelope in &self.network {
            envelope.hash.hash(&mut hasher);
        }
        self.history.hash.hash(&mut hasher);
        self.budget.hash(&mut hasher);
        hasher.finish()
    }

    /// Whether all members are still equal, because none has campaigned.
    pub(crate) fn is_untouched(&self) -> bool {
        self.members.iter().all(|member| {
            let Member { raft, disk, .. } = &*member.value;
            disk.trail.last() == Position::ZERO && raft.term().0 == 0
        })
    }
}
