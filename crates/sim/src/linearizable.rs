//! A linearizability checker (Herlihy and Wing, 1990).
//!
//! The search is Lowe's just-in-time refinement of the algorithm of Wing and Gong ("Testing
//! for linearizability", 2017): it walks through the history in time and keeps every state
//! that the object may be in. An operation takes effect only when its answer is due, after
//! those open operations that must precede it. Keys are checked separately, since
//! linearizability is a local property. Four reductions keep histories with thousands of
//! operations and hundreds of unknown outcomes fast; each drops only configurations that
//! another configuration makes redundant:
//!
//! 1. equal configurations are kept once;
//! 2. a read whose answer fits the current state takes effect immediately;
//! 3. of two configurations that differ only in the operations of unknown outcome that they
//!    have used, the configuration that used fewer is enough;
//! 4. equal operations of unknown outcome are used in the order of their invocation, and none
//!    is used only to be overwritten before any operation observes it.

use crate::history::{History, Operation, Outcome};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The sequential specification of the object, against which a history is checked.
pub trait Model {
    /// The state of one key.
    type State: Clone + Eq + Hash + Debug;
    /// A request.
    type Input: Clone + PartialEq + Debug;
    /// An answer.
    type Output: Clone + Debug;
    /// Identifies an independent part of the object, which no operation shares with another
    /// part; `()` if the object has none.
    type Key: Ord + Clone + Debug;

    /// The part that `input` concerns.
    fn key(&self, input: &Self::Input) -> Self::Key;

    /// The initial state of `key`.
    fn initial(&self, key: &Self::Key) -> Self::State;

    /// The state after `input` if `output` is a valid answer to it in `state`, otherwise
    /// `None`. Without an output (outcome unknown) every answer is valid.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// Whether this operation, given this answer, changes no state. `false` is always correct,
    /// but slower.
    fn reads_only(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
        let _ = (input, output);
        false
    }

    /// Whether the state after this operation, given this answer, does not depend on the state
    /// before it. `false` is always correct, but slower.
    fn overwrites(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
        let _ = (input, output);
        false
    }
}

/// An operation on the object of model `M`.
pub type Done<M> = Operation<<M as Model>::Input, <M as Model>::Output>;

/// The result of a check.
#[derive(Clone, Debug)]
pub enum Verdict<M: Model> {
    /// There is a sequential order that explains every answer.
    Linearizable,
    /// There is no such order.
    Violation(Violation<M>),
    /// The search exceeded the allowed number of configurations; the result is unknown.
    Undecided {
        /// The key with too many concurrent operations.
        key: M::Key,
        /// Number of configurations when the search gave up.
        configurations: usize,
    },
}

impl<M: Model> Verdict<M> {
    /// Whether the history is linearizable.
    pub fn is_linearizable(&self) -> bool {
        matches!(self, Self::Linearizable)
    }
}

/// The answer that no sequential order explains, and its context.
#[derive(Clone, Debug)]
pub struct Violation<M: Model> {
    /// The key.
    pub key: M::Key,
    /// The first operation whose answer cannot be explained.
    pub operation: Done<M>,
    /// The possible states of the key before it.
    pub states: Vec<M::State>,
    /// The operations that were open when its answer came, and may have taken effect before
    /// it.
    pub open: Vec<Done<M>>,
}

impl<M: Model> fmt::Display for Violation<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "no sequential order explains this answer for key {:?}:", self.key)?;
        writeln!(f, "  {}", Line(&self.operation))?;
        writeln!(f, "possible states before it:")?;
        for state in self.states.iter().take(LISTED_MAX) {
            writeln!(f, "  {state:?}")?;
        }
        writeln!(f, "operations open at that time, which may have taken effect before it:")?;
        for operation in self.open.iter().take(LISTED_MAX) {
            writeln!(f, "  {}", Line(operation))?;
        }
        Ok(())
    }
}

const LISTED_MAX: usize = 20;

struct Line<'a, I, O>(&'a Operation<I, O>);

impl<I: Debug, O: Debug> fmt::Display for Line<'_, I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation { client, invoked_ns, input, outcome } = self.0;
        write!(f, "client {client}: {input:?} at {invoked_ns} ns, ")?;
        match outcome {
            Outcome::Returned { at_ns, output } => write!(f, "answered {output:?} at {at_ns} ns"),
            Outcome::Unknown => f.write_str("outcome unknown"),
            Outcome::Refused => f.write_str("refused"),
        }
    }
}

/// Number of configurations of one key at which [`check`] gives up.
pub const CONFIGURATIONS_MAX: usize = 1_000_000;

/// Checks a history against a model, key by key.
pub fn check<M: Model>(model: &M, history: &History<M::Input, M::Output>) -> Verdict<M> {
    check_within(model, history, CONFIGURATIONS_MAX)
}

/// [`check`] with your own limit.
pub fn check_within<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    configurations_max: usize,
) -> Verdict<M> {
    let mut by_key: BTreeMap<M::Key, Vec<&Done<M>>> = BTreeMap::new();
    for operation in history.operations() {
        let drop = match &operation.outcome {
            Outcome::Refused => true,
            Outcome::Unknown => model.reads_only(&operation.input, None),
            Outcome::Returned { .. } => false,
        };
        if !drop {
            by_key.entry(model.key(&operation.input)).or_default().push(operation);
        }
    }
    for (key, operations) in by_key {
        match Search::new(model, operations, configurations_max).run(&key) {
            Verdict::Linearizable => {}
            verdict => return verdict,
        }
    }
    Verdict::Linearizable
}

/// A possible state at one moment of the history.
#[derive(Clone)]
struct Configuration<S> {
    state: S,
    /// Operations that have taken effect and are not answered yet; sorted.
    early: Vec<u32>,
    /// Operations of unknown outcome that have taken effect; sorted.
    spent: Vec<u32>,
}

struct Search<'a, M: Model> {
    model: &'a M,
    operations: Vec<&'a Done<M>>,
    traits: Vec<Traits>,
    configurations_max: usize,
}

/// Properties of an operation, computed once.
#[derive(Clone, Copy)]
struct Traits {
    unknown: bool,
    reads_only: bool,
    overwrites: bool,
}

/// Operations that were sent and not answered yet, in order.
#[derive(Default)]
struct Open {
    all: Vec<u32>,
    reads: Vec<u32>,
}

impl<'a, M: Model> Search<'a, M> {
    fn new(model: &'a M, operations: Vec<&'a Done<M>>, configurations_max: usize) -> Self {
        let traits = operations.iter().map(|operation| {
            let output = output(operation);
            Traits {
                unknown: output.is_none(),
                reads_only: model.reads_only(&operation.input, output),
                overwrites: model.overwrites(&operation.input, output),
            }
        });
        Self { model, traits: traits.collect(), operations, configurations_max }
    }

    fn run(&self, key: &M::Key) -> Verdict<M> {
        let state = self.model.initial(key);
        let mut configurations =
            vec![Configuration { state, early: Vec::new(), spent: Vec::new() }];
        let mut open = Open::default();
        for (_, is_return, operation) in self.moments() {
            let reads_only = self.traits[operation as usize].reads_only;
            if !is_return {
                open.all.push(operation);
                if reads_only {
                    open.reads.push(operation);
                    for configuration in &mut configurations {
                        self.take_reads(configuration, &[operation]);
                    }
                }
                continue;
            }
            open.all.retain(|candidate| *candidate != operation);
            open.reads.retain(|candidate| *candidate != operation);
            match self.returned(&configurations, operation, &open) {
                Err(configurations) => {
                    return Verdict::Undecided { key: key.clone(), configurations };
                }
                Ok(next) if next.is_empty() => {
                    return self.violation(key, configurations, operation, &open.all);
                }
                Ok(next) => configurations = next,
            }
        }
        Verdict::Linearizable
    }

    /// Invocations and answers in time order. At the same instant invocations come first:
    /// operations that touch count as concurrent, so that a coarse clock causes no false
    /// violation.
    fn moments(&self) -> Vec<(u64, bool, u32)> {
        let mut moments = Vec::with_capacity(self.operations.len() * 2);
        for (number, operation) in self.operations.iter().enumerate() {
            moments.push((operation.invoked_ns, false, number as u32));
            if let Outcome::Returned { at_ns, .. } = operation.outcome {
                moments.push((at_ns, true, number as u32));
            }
        }
        moments.sort_unstable();
        moments
    }

    /// All possible configurations after `due` has taken effect, if necessary after some of
    /// the `open` operations.
    fn returned(
        &self,
        configurations: &[Configuration<M::State>],
        due: u32,
        open: &Open,
    ) -> Result<Vec<Configuration<M::State>>, usize> {
        let mut after = Frontier::default();
        let mut before = Frontier::default();
        let mut queue = VecDeque::new();
        for configuration in configurations {
            if let Ok(index) = configuration.early.binary_search(&due) {
                let mut done = configuration.clone();
                done.early.remove(index);
                after.insert(done);
            } else if let Some(index) = before.insert(configuration.clone()) {
                queue.push_back((index, false));
            }
        }
        while let Some((index, unseen)) = queue.pop_front() {
            let Some(configuration) = before.kept[index].clone() else { continue };
            let useless = |next: u32| unseen && self.traits[next as usize].overwrites;
            if !useless(due)
                && let Some(state) = self.step(&configuration.state, due)
            {
                let mut done = Configuration { state, ..configuration.clone() };
                self.take_reads(&mut done, &open.reads);
                after.insert(done);
            }
            for &candidate in open.all.iter().filter(|candidate| !useless(**candidate)) {
                let Some(next) = self.advance(&configuration, candidate, open) else { continue };
                let unseen = self.traits[candidate as usize].unknown
                    && next.early.len() == configuration.early.len();
                if let Some(index) = before.insert(next) {
                    queue.push_back((index, unseen));
                }
            }
            if before.kept.len() + after.kept.len() > self.configurations_max {
                return Err(before.kept.len() + after.kept.len());
            }
        }
        Ok(after.kept.into_iter().flatten().collect())
    }

    /// `configuration` after the open operation `candidate`, if that is possible and useful
    /// next.
    fn advance(
        &self,
        configuration: &Configuration<M::State>,
        candidate: u32,
        open: &Open,
    ) -> Option<Configuration<M::State>> {
        let unknown = self.traits[candidate as usize].unknown;
        let used = if unknown { &configuration.spent } else { &configuration.early };
        let Err(index) = used.binary_search(&candidate) else { return None };
        let state = self.step(&configuration.state, candidate)?;
        if unknown
            && (state == configuration.state || self.has_equal_unused(used, candidate, &open.all))
        {
            return None;
        }
        let mut next = Configuration { state, ..configuration.clone() };
        let used = if unknown { &mut next.spent } else { &mut next.early };
        used.insert(index, candidate);
        self.take_reads(&mut next, &open.reads);
        Some(next)
    }

    /// Whether an earlier, equal operation of unknown outcome is still unused.
    fn has_equal_unused(&self, spent: &[u32], candidate: u32, open: &[u32]) -> bool {
        let input = &self.operations[candidate as usize].input;
        open.iter().take_while(|other| **other != candidate).any(|other| {
            self.traits[*other as usize].unknown
                && self.operations[*other as usize].input == *input
                && spent.binary_search(other).is_err()
        })
    }

    /// Applies those of the open `reads` whose answers fit the current state.
    fn take_reads(&self, configuration: &mut Configuration<M::State>, reads: &[u32]) {
        for read in reads {
            if let Err(index) = configuration.early.binary_search(read)
                && self.step(&configuration.state, *read).is_some()
            {
                configuration.early.insert(index, *read);
            }
        }
    }

    fn step(&self, state: &M::State, operation: u32) -> Option<M::State> {
        let operation = self.operations[operation as usize];
        self.model.step(state, &operation.input, output(operation))
    }

    fn violation(
        &self,
        key: &M::Key,
        configurations: Vec<Configuration<M::State>>,
        operation: u32,
        open: &[u32],
    ) -> Verdict<M> {
        let mut states: Vec<M::State> = Vec::new();
        for configuration in configurations {
            if !states.contains(&configuration.state) {
                states.push(configuration.state);
            }
        }
        Verdict::Violation(Violation {
            key: key.clone(),
            operation: self.operations[operation as usize].clone(),
            states,
            open: open.iter().map(|number| self.operations[*number as usize].clone()).collect(),
        })
    }
}

fn output<I, O>(operation: &Operation<I, O>) -> Option<&O> {
    match &operation.outcome {
        Outcome::Returned { output, .. } => Some(output),
        Outcome::Unknown | Outcome::Refused => None,
    }
}

/// A set of configurations, none of which is redundant.
struct Frontier<S> {
    kept: Vec<Option<Configuration<S>>>,
    /// Indexes into `kept`, by the hash of state and early operations.
    alike: BTreeMap<u64, Vec<usize>>,
}

impl<S> Default for Frontier<S> {
    fn default() -> Self {
        Self { kept: Vec::new(), alike: BTreeMap::new() }
    }
}

impl<S: Clone + Eq + Hash> Frontier<S> {
    /// Adds `new`, unless there is an equal configuration that used no more operations of unknown
    /// outcome. Returns the index.
    fn insert(&mut self, new: Configuration<S>) -> Option<usize> {
        let mut hasher = DefaultHasher::new();
        (&new.state, &new.early).hash(&mut hasher);
        let alike = self.alike.entry(hasher.finish()).or_default();
        let kept = &mut self.kept;
        let is_like = |old: &Configuration<S>| old.state == new.state && old.early == new.early;
        let enough = |old: &Configuration<S>| is_like(old) && is_subset(&old.spent, &new.spent);
        if alike.iter().any(|index| kept[*index].as_ref().is_some_and(enough)) {
            return None;
        }
        alike.retain(|&index| {
            let worse = |old: &Configuration<S>| is_like(old) && is_subset(&new.spent, &old.spent);
            let is_worse = kept[index].as_ref().is_some_and(worse);
            if is_worse {
                kept[index] = None;
            }
            !is_worse
        });
        alike.push(kept.len());
        kept.push(Some(new));
        Some(kept.len() - 1)
    }
}

fn is_subset(small: &[u32], large: &[u32]) -> bool {
    let mut large = large.iter();
    small.len() <= large.len() && small.iter().all(|wanted| large.any(|have| have == wanted))
}

#[cfg(test)]
mod tests;
