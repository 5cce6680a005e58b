//! The search for wide bounds. It uses the members, steps and invariants of the plain search. But
//! it stores a state as an array of numbers, and of two comparable states, it expands only the
//! greater state.
//!
//! **Greater.** Of two states with the same members and the same history, one is greater if it has
//! every message of the other, and if every action may occur at least as often. Messages may be
//! lost and actions need not occur, so every run that is possible from the lesser state is also
//! possible from the greater state. No action requires that a message is missing or that a bound is
//! used up, and no invariant depends on either. So a violation that follows from the lesser state
//! also follows from the greater state. A state is *maximal* if the search knows no greater state.
//!
//! Every distinct member, message, history and set of messages has a number. The step of a
//! member is computed once, by the code of the plain search, and looked up afterwards.

mod maximal;
mod numbers;
mod packed;
mod parts;
mod steps;

use crate::action::Action;
use crate::bounds::Bounds;
use crate::cache::StepOutcome;
use crate::envelope::{Envelope, member_index};
use crate::fingerprint::{ByFingerprint, Shared};
use crate::history::History;
use crate::invariants;
use crate::member::Member;
use crate::search::{Counterexample, Limits, SearchReport, Step};
use crate::state::State;
use crate::symmetry::Symmetry;
use crate::violation::{Check, Violation, catch};
use maximal::{Added, Extent, MaximalStates};
use numbers::{Interned, Sets};
use packed::{
    CLOCKS, DELIVER, DELIVER_AGAIN, OWN, PackedOutcome, PackedState, PackedStep, Queue, READ,
    REPORT, Traits,
};
use std::rc::Rc;

/// The maximum number of members in a deep search.
pub(crate) const MEMBERS_MAX: usize = 4;

/// Visits every maximal state that can be reached from `start`. This proves as much as a plain
/// [`search`](crate::search()) of all states, and reaches wider bounds with the same memory.
///
/// # Panics
///
/// If the cluster has more than four members.
pub fn search_deep(start: &State, limits: Limits<'_>) -> SearchReport {
    let start = start.clone().with_crashes_ruled_out();
    let mut search = DeepSearch::new(&start);
    search.run(limits);
    search.report.actions = search.counts.into_iter().collect();
    search.report
}

/// The fingerprints of the members and histories of all states that a deep search visits.
#[cfg(test)]
pub(crate) fn visited(start: &State) -> std::collections::BTreeSet<u64> {
    let start = start.clone().with_crashes_ruled_out();
    let mut search = DeepSearch::new(&start);
    search.run(Limits::NONE);
    search.maximal.fingerprints()
}

struct DeepSearch<'a> {
    start: &'a State,
    size: usize,
    /// Whether a member has replaced its first disk, or may replace it.
    replaces_disks: bool,
    symmetry: Symmetry,
    report: SearchReport,

    members: Interned<Member>,
    traits: Vec<Traits>,
    /// The actions of each member that concern no other member.
    own: Vec<Box<[Action]>>,
    messages: Interned<Envelope>,
    /// The number of each message under each renaming.
    renamed_messages: Vec<u32>,
    by_renamed: ByFingerprint<u32>,
    histories: Interned<History>,
    budgets: Vec<Bounds>,

    inboxes: Sets,
    /// The number in `renamed` of each inbox under each renaming, once it is known.
    renamed_inboxes: Vec<u32>,
    renamed: Sets,
    /// All messages in flight: an inbox for each member, renamed.
    networks: Vec<[u32; MEMBERS_MAX]>,
    /// The kinds of messages in each network, as bits.
    kinds: Vec<u32>,
    network_numbers: ByFingerprint<u32>,

    /// The results that were computed before, by the numbers of the parts that they depend on.
    steps: ByFingerprint<u32>,
    outcomes: Vec<PackedOutcome>,
    sent: Vec<u32>,
    recorded: Vec<Rc<StepOutcome>>,
    situations: Vec<&'static str>,
    history_after: ByFingerprint<u32>,
    inbox_with: ByFingerprint<u32>,
    inbox_without: ByFingerprint<u32>,
    inbox_without_ignored: ByFingerprint<u32>,
    ignored: ByFingerprint<bool>,

    maximal: MaximalStates,
    /// How often each kind of action was taken.
    counts: Vec<(&'static str, u64)>,
    /// The state from which each state was first reached, and the step that led there.
    predecessors: Vec<(u32, PackedStep)>,
}

impl<'a> DeepSearch<'a> {
    fn new(start: &'a State) -> Self {
        assert!(start.members.len() <= MEMBERS_MAX, "a deep search has at most 4 members");
        let has_new_disk = |member: &Shared<Member>| member.value.disk.replacement.is_some();
        let mut symmetry = Symmetry::of(start);
        let report = SearchReport { symmetry: symmetry.size(), ..SearchReport::default() };
        let mut histories = Interned::default();
        histories.intern(&start.history, &mut symmetry, 3);
        let mut search = Self {
            start,
            size: start.members.len(),
            replaces_disks: start.budget.lost_disks > 0 || start.members.iter().any(has_new_disk),
            symmetry,
            report,
            members: Interned::default(),
            traits: Vec::new(),
            own: Vec::new(),
            messages: Interned::default(),
            renamed_messages: Vec::new(),
            by_renamed: ByFingerprint::default(),
            histories,
            budgets: vec![start.budget],
            inboxes: Sets::default(),
            renamed_inboxes: Vec::new(),
            renamed: Sets::default(),
            networks: Vec::new(),
            kinds: Vec::new(),
            network_numbers: ByFingerprint::default(),
            steps: ByFingerprint::default(),
            outcomes: Vec::new(),
            sent: Vec::new(),
            recorded: Vec::new(),
            situations: Vec::new(),
            history_after: ByFingerprint::default(),
            inbox_with: ByFingerprint::default(),
            inbox_without: ByFingerprint::default(),
            inbox_without_ignored: ByFingerprint::default(),
            ignored: ByFingerprint::default(),
            maximal: MaximalStates::default(),
            counts: Vec::new(),
            predecessors: Vec::new(),
        };
        search.inboxes.intern(Vec::new());
        search
    }

    fn first(&mut self) -> PackedState {
        let mut state = PackedState {
            members: [0; MEMBERS_MAX],
            inboxes: [0; MEMBERS_MAX],
            history: 0,
            budget: 0,
            number: 0,
        };
        for (id, member) in self.start.members.iter().enumerate() {
            state.members[id] = self.intern_member(member);
        }
        for envelope in &self.start.network {
            let message = self.intern_message(envelope);
            let to = member_index(envelope.value.to);
            state.inboxes[to] = self.with(state.inboxes[to], message);
        }
        state
    }

    fn run(&mut self, limits: Limits<'_>) {
        let first = self.first();
        let key = self.key(&first);
        self.maximal.add(key.fingerprint, key.extent, |_, _| false);
        self.predecessors.push((0, PackedStep(0)));
        let mut frontier = Queue::default();
        frontier.push(first);
        while frontier.len > 0 {
            let mut next = Queue::default();
            for state in frontier.chunks.into_iter().flatten() {
                if let Err((violation, step)) = self.expand(&state, &mut next) {
                    let mut steps = self.steps_to(state.number);
                    let state = self.unpack(&state);
                    let action = self.action(&state, step);
                    steps.push(Step { state, action });
                    self.report.counterexample = Some(Counterexample { violation, steps });
                    return;
                }
                self.report.maximal = self.maximal.count;
                if !limits.allow(&self.report, self.report.states) {
                    return;
                }
            }
            self.report.depth += usize::from(next.len > 0);
            self.report.widest = self.report.widest.max(next.len);
            let bytes = next.len.max(frontier.len) * size_of::<PackedState>()
                + self.maximal.bytes()
                + self.predecessors.len() * size_of::<(u32, PackedStep)>();
            self.report.bytes = self.report.bytes.max(bytes);
            frontier = next;
        }
        self.report.exhausted = true;
    }

    /// Takes every possible step from a state, unless a greater state has been found since.
    fn expand(
        &mut self,
        state: &PackedState,
        next: &mut Queue,
    ) -> Result<(), (Violation, PackedStep)> {
        let key = self.key(state);
        if !self.maximal.contains(key.fingerprint, key.extent) {
            return Ok(());
        }
        self.report.states += 1;
        let budget = self.budgets[state.budget as usize];
        let mut take = |search: &mut Self, step, action| {
            search.take(state, step, action, next).map_err(|violation| (violation, step))
        };
        for id in 0..self.size {
            let member = state.members[id] as usize;
            for at in 0..self.own[member].len() {
                let action = self.own[member][at];
                if !budget.allows(action) || !self.is_possible(state, action) {
                    continue;
                }
                let step = match action {
                    Action::Read(_) => PackedStep::new(id, READ, self.next_read(state.history)),
                    _ => PackedStep::new(id, OWN, at as u32),
                };
                take(self, step, action)?;
            }
            for at in 0..self.inboxes.get(state.inboxes[id]).len() {
                let inbox = self.inboxes.get(state.inboxes[id]);
                let message = inbox[at];
                let is_repeated = at > 0 && inbox[at - 1] == message;
                if is_repeated || !self.is_accepted(state, message) {
                    continue;
                }
                take(self, PackedStep::new(id, DELIVER, message), Action::Deliver(0))?;
                if budget.redeliveries > 0 {
                    let step = PackedStep::new(id, DELIVER_AGAIN, message);
                    take(self, step, Action::DeliverAgain(0))?;
                }
            }
        }
        if budget.clock_steps > 0 {
            for which in 0..self.start.rules.clock_steps.len() {
                let step = PackedStep::new(0, CLOCKS, which as u32);
                take(self, step, Action::AdvanceClocks(which))?;
            }
        }
        Ok(())
    }

    fn next_read(&self, history: u32) -> u32 {
        let history = &self.histories.parts[history as usize].value;
        history.next_read(self.start.rules.mutation).0 as u32
    }

    fn is_possible(&self, state: &PackedState, action: Action) -> bool {
        let Action::Change(_, which) = action else { return true };
        let member = |id: usize| &*self.members.parts[state.members[id] as usize].value;
        self.start.rules.names_known_disks(which, member)
    }

    fn is_accepted(&self, state: &PackedState, message: u32) -> bool {
        let envelope = &self.messages.parts[message as usize].value;
        let member = |id: usize| &*self.members.parts[state.members[id] as usize].value;
        !self.replaces_disks || self.start.rules.accepts_link(envelope, member)
    }

    /// Takes one step, and stores the next state if no greater state is known.
    fn take(
        &mut self,
        state: &PackedState,
        step: PackedStep,
        action: Action,
        next: &mut Queue,
    ) -> Check {
        self.count(action.name());
        let Some(mut reached) = self.reach(state, step, action)? else { return Ok(()) };
        let key = self.key(&reached);
        let Self { maximal, renamed, networks, budgets, size, .. } = self;
        let is_within = |one: Extent, other: Extent| {
            if !one.may_be_within(other) {
                return false;
            }
            let inboxes = |extent: Extent| &networks[extent.network as usize];
            let budget = |extent: Extent| &budgets[extent.budget() as usize];
            let (ours, theirs) = (inboxes(one), inboxes(other));
            (one.budget() == other.budget() || budget(one).is_within(budget(other)))
                && (one.network == other.network
                    || (0..*size).all(|id| renamed.is_within(ours[id], theirs[id])))
        };
        match maximal.add(key.fingerprint, key.extent, is_within) {
            Added::Not => return Ok(()),
            Added::First => {
                let state = self.without_messages(&reached);
                let coverage = &mut self.report.coverage;
                catch(|| invariants::check(&state, coverage))?;
            }
            Added::Beside => {}
        }
        reached.number = self.predecessors.len() as u32;
        self.predecessors.push((state.number, step));
        next.push(reached);
        Ok(())
    }

    fn count(&mut self, name: &'static str) {
        // The names are constants, so it is enough to compare their addresses.
        match self.counts.iter_mut().find(|(known, _)| std::ptr::eq(*known, name)) {
            Some((_, count)) => *count += 1,
            None => self.counts.push((name, 1)),
        }
    }

    /// The state after a step. `None` if the step changes nothing.
    fn reach(
        &mut self,
        state: &PackedState,
        step: PackedStep,
        action: Action,
    ) -> Result<Option<PackedState>, Violation> {
        let budget = self.budget_after(state.budget, action);
        if let Action::LoseDisk(_) = action {
            return self.reach_by_state(state, budget, action).map(Some);
        }
        let mut reached = PackedState { budget, ..*state };
        let mut sent = Vec::new();
        let (id, kind, detail) = (step.id(), step.kind(), step.detail() as u32);
        let is_delivered = matches!(kind, DELIVER | DELIVER_AGAIN);
        if kind == READ {
            reached.history = self.ask_read(state.history, detail);
        }
        if kind == CLOCKS {
            for id in 0..self.size {
                self.follow(&mut reached, PackedStep::new(id, CLOCKS, detail), &mut sent)?;
            }
        } else {
            let kind = if is_delivered { DELIVER } else { kind };
            let changes =
                self.follow(&mut reached, PackedStep::new(id, kind, detail), &mut sent)?;
            if is_delivered && !changes {
                return Ok(None);
            }
        }
        if kind == DELIVER && !self.start.rules.keeps_delivered {
            reached.inboxes[id] = self.without(reached.inboxes[id], detail);
        }
        if is_delivered {
            let envelope = &self.messages.parts[detail as usize].value;
            if envelope.report().is_some() {
                let step = PackedStep::new(member_index(envelope.from), REPORT, detail);
                self.follow(&mut reached, step, &mut sent)?;
            }
        }
        if self.start.rules.is_crash_free(&self.budgets[budget as usize]) {
            for member in &mut reached.members[..self.size] {
                *member = self.without_crashes(*member);
            }
        }
        for id in 0..self.size {
            if reached.members[id] != state.members[id] {
                reached.inboxes[id] =
                    self.without_ignored(reached.inboxes[id], reached.members[id]);
            }
        }
        for message in sent {
            let to = member_index(self.messages.parts[message as usize].value.to);
            if !self.is_ignored(message, reached.members[to]) {
                reached.inboxes[to] = self.with(reached.inboxes[to], message);
            }
        }
        self.trim_history(&mut reached);
        Ok(Some(reached))
    }
}
