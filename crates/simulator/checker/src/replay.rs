//! Replays a story: repeats every action in it, with all checks.

use crate::action::Action;
use crate::bounds::Bounds;
use crate::coverage::Coverage;
use crate::envelope::{Envelope, member_index, node_id};
use crate::fingerprint::Shared;
use crate::invariants;
use crate::profile::Profile;
use crate::rules::Rules;
use crate::setup::{disk, empty_disk};
use crate::state::State;
use crate::story::sent;
use crate::violation::{Violation, catch};
use driftless_raft::{
    Change, Index, Input, Membership, MembershipEntry, NodeId, Restored, TermRange,
};
use std::collections::BTreeMap;

/// Why a replay ended before the end of the story.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// An invariant does not hold.
    #[error("{0}")]
    Violation(Violation),
    /// This line is not possible here: the members have behaved differently.
    #[error("the run differs from the story at: {0}")]
    Impossible(String),
    /// This line does not have the format of a search.
    #[error("not a line of a counterexample: {0}")]
    Malformed(String),
}

impl From<Violation> for ReplayError {
    fn from(violation: Violation) -> Self {
        Self::Violation(violation)
    }
}

/// Replays the story of a [`Counterexample`](crate::Counterexample) under these rules, and
/// returns the state at its end. The mutation begins where the search did, at `show`.
pub fn replay(story: &str, rules: &Rules) -> Result<State, ReplayError> {
    let lines = story.lines().filter_map(|line| line.strip_prefix("> "));
    let lines = lines.map(|line| line.trim_start_matches("quietly "));
    let (setup, actions): (Vec<&str>, Vec<&str>) = lines.partition(|line| {
        let word = line.split(' ').next();
        ["members", "join", "log"].iter().any(|setup| word == Some(setup))
    });
    let mut state = set_up(&setup, rules)?;
    // All messages that have been in flight, by their text.
    let mut past: BTreeMap<String, Shared<Envelope>> = BTreeMap::new();
    for line in actions {
        let messages = state.network.iter();
        past.extend(messages.map(|envelope| (sent(&envelope.value), envelope.clone())));
        if line == "show" {
            state = state.with_mutation(rules.mutation);
        }
        let next = Parser { state: &state, past: &past, line }.next()?;
        state = match next {
            Next::State(next) => next,
            Next::Input(id, input) => {
                let mut next = state.clone();
                catch(|| next.step(id, input, &mut Coverage::new()))?;
                next
            }
            Next::Action(next, action) => catch(|| next.successor(action, &mut Coverage::new()))?,
        };
        catch(|| invariants::check(&state, &mut Coverage::new()))?;
    }
    Ok(state)
}

fn set_up(lines: &[&str], rules: &Rules) -> Result<State, ReplayError> {
    let mut disks: Vec<Restored> = Vec::new();
    let mut rules =
        Rules { append_heard: true, links: Vec::new(), mutation: None, ..rules.clone() };
    let mut profile = Profile::Plain;
    for &line in lines {
        let malformed = || ReplayError::Malformed(line.to_owned());
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["members", size, ref flags @ ..] => {
                let size = size.parse().map_err(|_| malformed())?;
                rules.pre_vote = !flags.contains(&"no-pre-vote");
                rules.check_quorum = !flags.contains(&"no-check-quorum");
                rules.lease = flags.contains(&"lease");
                rules.snapshots_from_followers = flags.contains(&"delegate");
                profile = Profile::from_flags(flags);
                disks = vec![Restored::of(Membership::of((0..size).map(node_id))); size];
            }
            ["join", _] => disks.push(empty_disk()),
            _ => {
                let first = disks.first().ok_or_else(malformed)?.trail.membership_at(Index(0));
                let (id, restored) = parse_disk(line, &first.clone()).ok_or_else(malformed)?;
                *disks.get_mut(id).ok_or_else(malformed)? = restored;
            }
        }
    }
    if disks.is_empty() {
        return Err(ReplayError::Malformed("no members".to_owned()));
    }
    Ok(State::new_in(profile, disks, Bounds::UNLIMITED, rules))
}

/// `log S1 term 3 vote S3: 1 1, 2 is S1 S2`
fn parse_disk(line: &str, first: &Membership) -> Option<(usize, Restored)> {
    let (head, tail) = line.split_once(':')?;
    let head: Vec<&str> = head.split(' ').collect();
    let term = head.get(3)?.parse().ok()?;
    let vote = match head.get(5) {
        Some(vote) => Some(member(vote)? as u64 + 1),
        None => None,
    };
    let mut tail = tail.split(", ");
    let terms = tail.next()?.split_whitespace().zip(1..);
    let runs: Option<Vec<TermRange>> =
        terms.map(|(term, at)| Some(TermRange::new(term.parse().ok()?, at, at))).collect();
    let mut restored = disk(first, term, vote, &runs?);
    for entry in tail {
        let (index, voters) = entry.split_once(" is ")?;
        let voters: Option<Vec<NodeId>> =
            voters.split(' ').map(|voter| member(voter).map(node_id)).collect();
        let (index, membership) = (Index(index.parse().ok()?), Membership::of(voters?));
        restored.trail.append_membership(MembershipEntry { index, membership });
    }
    Some((member(head.get(1)?)?, restored))
}

fn member(word: &str) -> Option<usize> {
    let id: u64 = word.strip_prefix('S')?.parse().ok()?;
    (id > 0).then(|| member_index(NodeId(id)))
}

fn parse_change(word: &str) -> Option<Change> {
    let id = |word| member(word).map(node_id);
    Some(match word.split(':').collect::<Vec<_>>()[..] {
        ["learner", word] => Change::AddLearner(id(word)?),
        ["witness", word] => Change::AddWitness(id(word)?),
        ["promote", word] => Change::Promote(id(word)?),
        ["demote", word] => Change::Demote(id(word)?),
        ["readmit", word, incarnation] => {
            Change::Readmit { id: id(word)?, incarnation: incarnation.parse().ok()? }
        }
        [word] => match word.split_at_checked(1)? {
            ("+", word) => Change::AddVoter(id(word)?),
            ("-", word) => Change::Remove(id(word)?),
            _ => return None,
        },
        _ => return None,
    })
}

/// The effect of a line of a story.
enum Next {
    State(State),
    Input(usize, Input),
    /// An action, and the state in which it is taken.
    Action(State, Action),
}

struct Parser<'a> {
    state: &'a State,
    past: &'a BTreeMap<String, Shared<Envelope>>,
    line: &'a str,
}

impl Parser<'_> {
    fn next(&self) -> Result<Next, ReplayError> {
        let next = self.parse()?.ok_or_else(|| ReplayError::Malformed(self.line.to_owned()))?;
        let Next::Action(state, action) = &next else { return Ok(next) };
        let is_possible = match *action {
            Action::Crash(id, writes) => {
                state.members.get(id).is_some_and(|member| writes <= member.value.writes.len())
            }
            // A story may ask members that do not lead.
            Action::Heartbeat(id)
            | Action::Propose(id)
            | Action::Transfer(id, _)
            | Action::Change(id, _)
            | Action::Read(id) => id < state.members.len(),
            action => state.enabled().contains(&action),
        };
        if is_possible { Ok(next) } else { Err(self.impossible()) }
    }

    fn impossible(&self) -> ReplayError {
        ReplayError::Impossible(self.line.to_owned())
    }

    /// `None` if the line is malformed.
    fn parse(&self) -> Result<Option<Next>, ReplayError> {
        let rest = self.line.split_once(' ').map_or("", |(_, rest)| rest);
        let state = || self.state.clone();
        Ok(match self.line.split(' ').next() {
            Some("show" | "restart") => Some(Next::State(state())),
            Some("heal") => Some(Next::State(self.without_link(None))),
            Some("drop") => {
                let mut next = state();
                next.network.remove(self.in_flight(rest)?);
                Some(Next::State(next))
            }
            Some("again") => {
                let envelope = self.past.get(rest).ok_or_else(|| self.impossible())?;
                Some(Next::State(state().with_message(envelope.clone())))
            }
            Some("deliver") => Some(Next::Action(state(), Action::Deliver(self.in_flight(rest)?))),
            Some("repeat") => {
                Some(Next::Action(state(), Action::DeliverAgain(self.in_flight(rest)?)))
            }
            _ => self.parse_own(),
        })
    }

    /// Parses lines that concern members, not messages.
    fn parse_own(&self) -> Option<Next> {
        let mut state = self.state.clone();
        let action = match self.line.split(' ').collect::<Vec<_>>()[..] {
            ["cut", one, other] => {
                let (one, other) = (member(one)?, member(other)?);
                let link = (one.min(other), one.max(other));
                return Some(Next::State(self.without_link(Some(link))));
            }
            ["clock", id, step] => {
                let now = state.rules.now().after(step.parse().ok()?);
                state.members.get(member(id)?)?;
                state.alter(member(id)?, |member| {
                    member.raft.rebase(now);
                });
                return Some(Next::State(state));
            }
            ["pause", id] => return Some(Next::Input(member(id)?, Input::Paused)),
            ["change", id, ref words @ ..] => {
                let words = words.iter().filter(|&&word| word != "forced");
                let changes: Option<Vec<Change>> = words.map(|word| parse_change(word)).collect();
                let rules = Rules { changes: vec![changes?], ..(*state.rules).clone() };
                state = state.with_rules(rules);
                Action::Change(member(id)?, 0)
            }
            ["campaign", id] => Action::Campaign(member(id)?),
            ["beat", id] => Action::Heartbeat(member(id)?),
            ["timeout", id] => Action::RetryReads(member(id)?),
            ["propose", id, _] => Action::Propose(member(id)?),
            ["read", id] => Action::Read(member(id)?),
            ["send", id, to, at] => Action::SendEntries(member(id)?, member(to)?, at.parse().ok()?),
            ["apply", id, "one"] => Action::Apply(member(id)?),
            ["sync", id, "one"] => Action::Sync(member(id)?),
            ["snapshot", id] => Action::BeginSnapshot(member(id)?),
            ["store", id] => Action::FinishSnapshot(member(id)?),
            ["compact", id, _] => Action::Compact(member(id)?),
            ["wipe", id, _] => Action::LoseDisk(member(id)?),
            ["transfer", id, to, _] => Action::Transfer(member(id)?, member(to)?),
            ["crash", id, writes] => Action::Crash(member(id)?, writes.parse().ok()?),
            _ => return None,
        };
        Some(Next::Action(state, action))
    }

    /// The position of the message with this text in the network.
    fn in_flight(&self, text: &str) -> Result<usize, ReplayError> {
        let mut messages = self.state.network.iter();
        messages.position(|envelope| sent(&envelope.value) == text).ok_or_else(|| self.impossible())
    }

    /// A copy of the state without one link, or with all links.
    fn without_link(&self, cut: Option<(usize, usize)>) -> State {
        let size = self.state.members.len();
        let every = (0..size).flat_map(|one| (one + 1..size).map(move |other| (one, other)));
        let old = &self.state.rules.links;
        let kept =
            every.filter(|link| (old.is_empty() || old.contains(link)) && Some(*link) != cut);
        let links = cut.map_or(Vec::new(), |_| kept.collect());
        self.state.clone().with_rules(Rules { links, ..(*self.state.rules).clone() })
    }
}
