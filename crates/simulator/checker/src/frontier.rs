//! The frontier: states that were reached and not expanded yet. A state is an array of numbers:
//! four bytes for each member, each message and the history. Each distinct part is stored once.

use crate::bounds::Bounds;
use crate::envelope::Envelope;
use crate::fingerprint::{ByFingerprint, Shared};
use crate::history::History;
use crate::member::Member;
use crate::state::State;

/// The distinct parts of one kind.
struct Interned<T> {
    parts: Vec<Shared<T>>,
    numbers: ByFingerprint<u32>,
}

impl<T> Default for Interned<T> {
    fn default() -> Self {
        Self { parts: Vec::new(), numbers: ByFingerprint::default() }
    }
}

impl<T: Clone> Interned<T> {
    fn intern(&mut self, part: &Shared<T>) -> u32 {
        *self.numbers.entry(part.hash).or_insert_with(|| {
            self.parts.push(part.clone());
            self.parts.len() as u32 - 1
        })
    }
}

/// The states at one depth of a search.
#[derive(Default)]
pub(crate) struct Frontier {
    members: Interned<Member>,
    network: Interned<Envelope>,
    histories: Interned<History>,
    bounds: Vec<Bounds>,
    words: Vec<u32>,
    states: usize,
}

impl Frontier {
    pub(crate) fn is_empty(&self) -> bool {
        self.states == 0
    }

    pub(crate) fn len(&self) -> usize {
        self.states
    }

    pub(crate) fn bytes(&self) -> usize {
        self.words.len() * size_of::<u32>()
    }

    /// Adds a state, which has this number.
    pub(crate) fn push(&mut self, number: u32, state: &State) {
        let bounds = self.bounds.iter().rposition(|bounds| *bounds == state.budget);
        let bounds = bounds.unwrap_or_else(|| {
            self.bounds.push(state.budget);
            self.bounds.len() - 1
        });
        let history = self.histories.intern(&state.history);
        let length = state.network.len() as u32;
        self.words.extend([number, bounds as u32, history, length]);
        for member in &state.members {
            let part = self.members.intern(member);
            self.words.push(part);
        }
        for envelope in &state.network {
            let part = self.network.intern(envelope);
            self.words.push(part);
        }
        self.states += 1;
    }

    /// The state that is stored at `at`, with its number, and the position of the next state. `like`
    /// provides the fields that are equal in all states.
    pub(crate) fn unpack(&self, at: usize, like: &State) -> Option<(u32, State, usize)> {
        let (head, rest) = self.words.get(at..)?.split_at_checked(4)?;
        let (members, rest) = rest.split_at(like.members.len());
        let network = &rest[..head[3] as usize];
        let state = State {
            members: members
                .iter()
                .map(|&part| self.members.parts[part as usize].clone())
                .collect(),
            network: network
                .iter()
                .map(|&part| self.network.parts[part as usize].clone())
                .collect(),
            history: self.histories.parts[head[2] as usize].clone(),
            budget: self.bounds[head[1] as usize],
            rules: like.rules.clone(),
            profile: like.profile,
            cache: like.cache.clone(),
            setup: like.setup.clone(),
        };
        Some((head[0], state, at + head.len() + members.len() + network.len()))
    }
}
