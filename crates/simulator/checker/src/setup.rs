//! Initial states: a cluster with given disks, and the actions before the search.

use crate::action::Action;
use crate::bounds::Bounds;
use crate::envelope::{Envelope, node_id};
use crate::fingerprint::Shared;
use crate::history::History;
use crate::member::Member;
use crate::mutation::Mutation;
use crate::profile::Profile;
use crate::rules::Rules;
use crate::state::State;
use crate::story;
use driftless_raft::{LogTerms, Membership, Message, NodeId, Restored, Role, Term, TermRange};
use std::rc::Rc;
use std::sync::Arc;

/// The disk of a member with this term, vote and log.
pub fn disk(membership: &Membership, term: u64, vote: Option<u64>, log: &[TermRange]) -> Restored {
    let mut disk = Restored::of(membership.clone());
    disk.hard_state.current_term = Term(term);
    disk.hard_state.voted_for = vote.map(NodeId);
    for &run in log {
        disk.trail.append(run);
    }
    disk
}

/// The disk of a process that does not belong to a cluster yet.
pub(crate) fn empty_disk() -> Restored {
    Restored { trail: LogTerms::of(Membership::default()), ..Restored::default() }
}

impl State {
    /// A cluster of members with these disks, in which no entry is known to be committed.
    pub fn new(disks: Vec<Restored>, bounds: Bounds, rules: Rules) -> Self {
        Self::new_in(Profile::Plain, disks, bounds, rules)
    }

    /// [`new`](Self::new) with a profile.
    pub(crate) fn new_in(
        profile: Profile,
        disks: Vec<Restored>,
        bounds: Bounds,
        rules: Rules,
    ) -> Self {
        let mut history = History::default();
        let mut members = Vec::new();
        let setup = Rc::new(story::beginning(&disks, &rules, profile));
        for (id, disk) in disks.into_iter().enumerate() {
            history.start(node_id(id), &disk);
            let raft = profile.start(&rules, id, &disk);
            members.push(Shared::new(Member::new(raft, disk)));
        }
        Self {
            members,
            network: Vec::new(),
            history: Shared::new(history),
            budget: bounds,
            rules: Arc::new(rules),
            profile,
            cache: Rc::default(),
            setup,
        }
    }

    /// A cluster of `voters`, and `others` that may be added to it. S1 leads term 1, and all
    /// voters know that its first entry is committed.
    pub fn with_leader(voters: usize, others: usize, bounds: Bounds, rules: Rules) -> Self {
        Self::with_leader_by(Profile::Plain, voters, others, bounds, rules, Self::settled)
    }

    /// A cluster that S1 leads with the votes of all voters. So its followers are equal, and a
    /// search can treat them as interchangeable.
    pub fn with_leader_by_all(voters: usize, others: usize, bounds: Bounds, rules: Rules) -> Self {
        Self::with_leader_in(Profile::Plain, voters, others, bounds, rules)
    }

    /// [`with_leader_by_all`](Self::with_leader_by_all) with a profile.
    pub(crate) fn with_leader_in(
        profile: Profile,
        voters: usize,
        others: usize,
        bounds: Bounds,
        rules: Rules,
    ) -> Self {
        Self::with_leader_by(profile, voters, others, bounds, rules, |state| {
            let state =
                state.settled_until(|it| it.members[0].value.raft.role() != Role::PreCandidate);
            let mut state = state.after(Action::Sync(0));
            let is_request =
                |envelope: &Envelope| matches!(envelope.message, Message::RequestVote { .. });
            loop {
                let request = state.messages().position(is_request);
                let Some(at) = request else { return state.settled() };
                state = state.after(Action::Deliver(at));
            }
        })
    }

    fn with_leader_by(
        profile: Profile,
        voters: usize,
        others: usize,
        bounds: Bounds,
        rules: Rules,
        elect: impl FnOnce(Self) -> Self,
    ) -> Self {
        let membership = Membership::of((0..voters).map(node_id));
        let mut disks = vec![disk(&membership, 0, None, &[]); voters];
        disks.extend(vec![empty_disk(); others]);
        let before = Bounds { term_max: 1, elections: 1, heartbeats: 1, ..Bounds::NOTHING };
        let (mutation, keeps_delivered) = (rules.mutation, rules.keeps_delivered);
        let rules = Rules { mutation: None, keeps_delivered: false, ..rules };
        let state = Self::new_in(profile, disks, before, rules.clone());
        let state = elect(state.after(Action::Campaign(0)));
        let state = state.after(Action::Heartbeat(0)).settled().with_bounds(bounds);
        state.with_rules(Rules { keeps_delivered, ..rules }).with_mutation(mutation)
    }

    /// Sets the mutation that the algorithm has from this state on. `None` removes it.
    #[must_use]
    pub fn with_mutation(mut self, mutation: Option<Mutation>) -> Self {
        let rules = Rules { mutation, ..(*self.rules).clone() };
        for id in 0..self.members.len() {
            let drift = rules.lease_drift_ppm();
            self.alter(id, |member| member.raft.state_mut().config.lease_drift_ppm = drift);
        }
        self.with_rules(rules)
    }

    /// Replaces the rules of this state.
    #[must_use]
    pub fn with_rules(mut self, rules: Rules) -> Self {
        if self.rules.links != rules.links {
            let setup = story::links(self.members.len(), &rules.links);
            self = self.with_setup(setup);
        }
        self.rules = Arc::new(rules);
        self.cache = Rc::default();
        self
    }

    /// The rules of this state.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Replaces the bounds of this state.
    #[must_use]
    pub fn with_bounds(mut self, bounds: Bounds) -> Self {
        self.budget = bounds;
        self
    }

    /// The remaining bounds.
    pub fn bounds(&self) -> &Bounds {
        &self.budget
    }

    /// The state after `action`, as the beginning of a search.
    ///
    /// # Panics
    ///
    /// If the action violates an invariant: see [`next`](Self::next) for that.
    #[must_use]
    pub fn after(&self, action: Action) -> Self {
        let setup = self.describe(action).into_iter().map(|line| format!("quietly {line}"));
        let after = self.next(action).expect("the setup violates no invariant");
        after.with_setup(setup)
    }

    /// Drops all messages in flight.
    #[must_use]
    pub(crate) fn without_messages(mut self) -> Self {
        let lost: Vec<String> = self
            .messages()
            .map(|envelope| format!("quietly drop {}", story::sent(envelope)))
            .collect();
        self.network.clear();
        self.with_setup(lost)
    }

    /// Puts a message that was delivered before in flight again.
    pub(crate) fn with_message(mut self, envelope: Shared<Envelope>) -> Self {
        let setup = format!("again {}", story::sent(&envelope.value));
        self.network.push(envelope);
        self.network.sort_by_key(|envelope| envelope.hash);
        self.with_setup([setup])
    }

    fn with_setup(mut self, setup: impl IntoIterator<Item = String>) -> Self {
        Rc::make_mut(&mut self.setup).extend(setup);
        self
    }

    /// The state after all messages have arrived and all writes are durable.
    #[must_use]
    pub fn settled(self) -> Self {
        self.settled_until(|_| false)
    }

    /// Delivers messages and completes writes until `is_done`, or until nothing is left to do.
    #[must_use]
    pub(crate) fn settled_until(mut self, is_done: impl Fn(&Self) -> bool) -> Self {
        while !is_done(&self) {
            let next = self.enabled().into_iter().find(|action| {
                matches!(
                    action,
                    Action::Deliver(_)
                        | Action::Sync(_)
                        | Action::SendEntries(..)
                        | Action::Apply(_)
                )
            });
            let Some(next) = next else { break };
            self = self.after(next);
        }
        self
    }
}
