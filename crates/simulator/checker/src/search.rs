//! A breadth-first search. It visits every state that can be reached from an initial state. The run
//! to the first violation that it finds is a shortest run. Visited states are stored as 64-bit
//! fingerprints. If two states have the same fingerprint, the search misses a state. Among three
//! million states, the probability of this is below one in a million.

use crate::action::Action;
use crate::coverage::Coverage;
use crate::fingerprint::VisitedSet;
use crate::frontier::Frontier;
use crate::invariants;
use crate::state::State;
use crate::symmetry::Symmetry;
use crate::violation::{Violation, catch};
use std::collections::BTreeMap;
use std::mem;

/// The result of a search.
#[derive(Clone, Debug, Default)]
pub struct SearchReport {
    /// The number of distinct states.
    pub states: usize,
    /// How many of them are maximal (see [`search_deep`](crate::search_deep)); 0 in a plain
    /// search.
    pub maximal: usize,
    /// The maximum number of actions between the initial state and another state.
    pub depth: usize,
    /// The maximum number of states at one depth.
    pub widest: usize,
    /// Whether the search visited every state within the bounds.
    pub exhausted: bool,
    /// The memory for the data of each state, in bytes. The parts that states share are not
    /// included.
    pub bytes: usize,
    /// The number of permutations of the members that make no difference, including the identity.
    pub symmetry: usize,
    /// How often each kind of action was taken, by [`Action::name`].
    pub actions: BTreeMap<&'static str, u64>,
    /// The situations that were reached.
    pub coverage: Coverage,
    /// The first violation, with a shortest run that leads to it.
    pub counterexample: Option<Counterexample>,
}

/// A violation, and a shortest run that leads to it.
#[derive(Clone, Debug)]
pub struct Counterexample {
    /// The violated invariant.
    pub violation: Violation,
    /// The actions that lead to it, at least one. Each can be repeated with [`State::next`]; the
    /// last one returns the violation.
    pub steps: Vec<Step>,
}

/// An action, and the state in which it is taken.
#[derive(Clone, Debug)]
pub struct Step {
    /// The state before the action.
    pub state: State,
    /// The action.
    pub action: Action,
}

/// The limits at which an unfinished search stops.
#[derive(Clone, Copy)]
pub struct Limits<'a> {
    /// The maximum number of states.
    pub states_max: usize,
    /// The maximum of [`SearchReport::bytes`].
    pub bytes_max: usize,
    /// The number of computed steps that a plain search caches.
    pub cached_max: usize,
    /// Called from time to time with the report so far. The search ends if it returns false.
    pub proceed: &'a dyn Fn(&SearchReport) -> bool,
}

impl Limits<'_> {
    /// No limits, except for the size of the cache.
    pub const NONE: Self = Self {
        states_max: usize::MAX,
        bytes_max: usize::MAX,
        cached_max: 3_000_000,
        proceed: &|_| true,
    };

    /// At most this number of states.
    pub const fn states(states_max: usize) -> Self {
        Self { states_max, ..Self::NONE }
    }

    /// Whether to continue after this number of states were expanded.
    pub(crate) fn allow(&self, report: &SearchReport, expanded: usize) -> bool {
        const STATES_BETWEEN_CALLS: usize = 1 << 16;
        report.states < self.states_max
            && report.bytes < self.bytes_max
            && (!expanded.is_multiple_of(STATES_BETWEEN_CALLS) || (self.proceed)(report))
    }
}

/// Visits every state that can be reached from `start`. Of several states that differ only by a
/// permutation of equal members, it visits one.
pub fn search(start: &State, limits: Limits<'_>) -> SearchReport {
    let mut report = SearchReport::default();
    let start = &start.clone().with_crashes_ruled_out();
    let mut symmetry = Symmetry::of(start);
    report.symmetry = symmetry.size();
    let mut visited = VisitedSet::default();
    visited.insert(symmetry.fingerprint(start));
    let mut predecessors = Predecessors::default();
    predecessors.push(0, 0);
    let mut frontier = Frontier::default();
    frontier.push(0, start);
    let mut expanded = 0;
    while !frontier.is_empty() {
        let mut next = Frontier::default();
        let mut at = 0;
        while let Some((number, state, behind)) = frontier.unpack(at, start) {
            at = behind;
            for (choice, action) in state.enabled().into_iter().enumerate() {
                *report.actions.entry(action.name()).or_default() += 1;
                let reached = catch(|| {
                    let reached = state.successor(action, &mut report.coverage)?;
                    let is_new = visited.insert(symmetry.fingerprint(&reached));
                    if is_new {
                        invariants::check(&reached, &mut report.coverage)?;
                    }
                    Ok(is_new.then_some(reached))
                });
                match reached {
                    Err(violation) => {
                        let mut steps = predecessors.steps_to(number, start);
                        steps.push(Step { state, action });
                        report.counterexample = Some(Counterexample { violation, steps });
                        return report;
                    }
                    Ok(None) => {}
                    Ok(Some(reached)) => {
                        next.push(predecessors.len() as u32, &reached);
                        predecessors.push(number, choice as u16);
                    }
                }
            }
            report.states = predecessors.len();
            expanded += 1;
            if !limits.allow(&report, expanded) {
                return report;
            }
        }
        report.depth += usize::from(!next.is_empty());
        report.widest = report.widest.max(next.len());
        let bytes = next.bytes() + frontier.bytes() + visited.bytes() + predecessors.bytes();
        report.bytes = report.bytes.max(bytes);
        frontier = next;
        symmetry.limit_cache(limits.cached_max);
        start.cache.borrow_mut().limit(limits.cached_max);
    }
    report.exhausted = true;
    report
}

/// For each state, the state from which it was first reached, and the index of the action.
#[derive(Default)]
struct Predecessors {
    states: Vec<u32>,
    choices: Vec<u16>,
}

impl Predecessors {
    fn push(&mut self, state: u32, choice: u16) {
        self.states.push(state);
        self.choices.push(choice);
    }

    fn len(&self) -> usize {
        self.states.len()
    }

    fn bytes(&self) -> usize {
        self.states.len() * (size_of::<u32>() + size_of::<u16>())
    }

    /// The steps from `start` to the state with this number.
    fn steps_to(&self, mut number: u32, start: &State) -> Vec<Step> {
        let mut choices = Vec::new();
        while number != 0 {
            choices.push(self.choices[number as usize]);
            number = self.states[number as usize];
        }
        let choices = choices.into_iter().rev();
        steps(start, choices, |state, choice| state.enabled()[usize::from(choice)])
    }
}

/// Repeats a sequence of steps from `start` on.
pub(crate) fn steps<T>(
    start: &State,
    taken: impl Iterator<Item = T>,
    action: impl Fn(&State, T) -> Action,
) -> Vec<Step> {
    let mut state = start.clone();
    let step = |taken| {
        let action = action(&state, taken);
        let reached = state.successor(action, &mut Coverage::new());
        let reached = reached.expect("the search took this step before");
        Step { state: mem::replace(&mut state, reached), action }
    };
    taken.map(step).collect()
}
