//! Suite G: random walks of five members, with all kinds of actions.
//!
//! Five members can reach too many states to visit them all. A walk takes one action after the
//! other, drawn by weight from a seed: the actions of the other suites, and also disks that
//! stall, links that break, and snapshots that arrive in part. Every state on the way is
//! checked. Further walks use the profiles of nodes, with calm periods in which a cluster can quiesce.

use super::random::Random;
use crate::coverage::Coverage;
use crate::envelope::{member_index, node_id};
use crate::invariants;
use crate::profile::{Profile, inform};
use crate::search::{Counterexample, Step};
use crate::situations::{
    CHANGED, COMMITTED, COMMITTED_EARLY, COMMITTED_OLD, COMPACTED, DELEGATED, INSTALLED,
    JOINT_LEFT, LEADER_REMOVED, LEASED, PROPOSED, QUIESCED, QUIESCED_ALONE, READ, READMITTED,
    REJECTED, SECOND_TERM, TRANSFERRED, TRUNCATED, TWO_LEADERS, WOKEN, WRITE_LOST,
};
use crate::state::NEW_DISK;
use crate::violation::{Check, catch};
use crate::{Action, Bounds, ClockStep, Rules, State};
use driftless_raft::{Change, Effects, Input, Message, Moment, Raft, Role, SnapshotOutcome};

const MEMBERS: usize = 5;
/// The maximum number of messages in flight. Others are lost.
const NETWORK_MAX: usize = 40;

/// How likely each kind of action is, relative to the others.
const WEIGHTS: &[(&str, u64)] = &[
    ("deliver", 460),
    ("sync", 260),
    ("heartbeat", 60),
    ("propose", 50),
    ("campaign", 5),
    ("advance clocks", 7),
    ("read", 30),
    ("retry reads", 30),
    ("deliver again", 20),
    ("change", 40),
    ("transfer", 5),
    ("begin snapshot", 10),
    ("finish snapshot", 30),
    ("compact", 30),
    ("crash", 8),
    ("lose disk", 4),
];

/// The average number of actions between two other inputs.
const INPUT_EVERY: u64 = 25;
/// With quiescence, periods of this number of actions are calm and busy in turn.
const PERIOD: usize = 100;

/// The situations that the walks of the plain algorithm must reach.
const SITUATIONS: &[&str] = &[
    CHANGED,
    COMMITTED,
    COMMITTED_EARLY,
    COMMITTED_OLD,
    COMPACTED,
    DELEGATED,
    INSTALLED,
    JOINT_LEFT,
    LEADER_REMOVED,
    LEASED,
    PROPOSED,
    READ,
    READMITTED,
    REJECTED,
    TRANSFERRED,
    TRUNCATED,
    TWO_LEADERS,
    WRITE_LOST,
];

/// All membership changes that a leader may be asked for.
fn changes() -> Vec<Vec<Change>> {
    let each = (0..MEMBERS).map(node_id);
    let single = each.clone().flat_map(|id| {
        [
            Change::AddVoter(id),
            Change::AddLearner(id),
            Change::AddWitness(id),
            Change::Promote(id),
            Change::Promote(id),
            Change::Demote(id),
            Change::Remove(id),
        ]
    });
    // Changes that a member needs after it lost its disk are more likely.
    let readmitted = each.clone().flat_map(|id| {
        let readmit = Change::Readmit { id, incarnation: NEW_DISK };
        [readmit; 6].into_iter().chain([Change::Promote(id); 2])
    });
    let single = single.chain(readmitted);
    let swaps = each.clone().flat_map(|one| {
        let others = each.clone().filter(move |other| *other != one);
        others.map(move |other| vec![Change::Remove(one), Change::AddVoter(other)])
    });
    single.map(|change| vec![change]).chain(swaps).collect()
}

/// Clocks run fast or slow by at most half. In some steps, a member is suspended.
fn clock_steps(random: &mut Random) -> Vec<ClockStep> {
    let mut clock_steps = Vec::new();
    for at in 0..12 {
        let mut steps: Vec<u64> = (0..MEMBERS).map(|_| 1 + random.below(3)).collect();
        let paused = (at < 2).then(|| random.below(MEMBERS as u64) as usize);
        if let Some(paused) = paused {
            steps[paused] = 0;
        }
        clock_steps.push((steps, paused));
    }
    clock_steps
}

/// The first state: five voters, or three voters and two members that may be added.
fn beginning(profile: Profile, random: &mut Random) -> State {
    let lease = random.below(2) == 0;
    let rules = Rules {
        pre_vote: random.below(2) == 0,
        check_quorum: lease || random.below(2) == 0,
        lease,
        append_heard: true,
        snapshots_from_followers: true,
        changes: changes(),
        clock_steps: clock_steps(random),
        ..Rules::default()
    };
    let voters = if random.below(2) == 0 { 5 } else { 3 };
    if profile == Profile::Plain {
        return State::with_leader(voters, MEMBERS - voters, Bounds::UNLIMITED, rules);
    }
    let rules = Rules { pre_vote: true, check_quorum: true, ..rules };
    State::with_leader_in(profile, voters, MEMBERS - voters, Bounds::UNLIMITED, rules)
}

/// Takes `length` steps, or fails with the first violation.
fn walk(
    profile: Profile,
    seed: u64,
    length: usize,
    coverage: &mut Coverage,
) -> Result<(), Counterexample> {
    let mut random = Random::new(seed);
    let mut state = beginning(profile, &mut random);
    let mut steps = Vec::new();
    for at in 0..length {
        state.budget = Bounds::UNLIMITED;
        if random.below(INPUT_EVERY) == 0 {
            let checked = catch(|| other_input(&mut state, &mut random, coverage));
            if let Err(violation) = checked {
                return Err(Counterexample { violation, steps });
            }
        }
        if profile.quiesces() && random.below(INPUT_EVERY) == 0 {
            assert_rebase_is_exact(&state, &mut random);
        }
        let is_calm = profile.quiesces() && (at / PERIOD).is_multiple_of(2);
        let calm = if is_calm { draw_calm(&state, &mut random) } else { None };
        let action = calm.unwrap_or_else(|| draw(&state, &mut random));
        let next = catch(|| state.checked_successor(action, coverage));
        steps.push(Step { state, action });
        match next {
            Ok(next) => state = next,
            Err(violation) => return Err(Counterexample { violation, steps }),
        }
        while state.network.len() > NETWORK_MAX {
            let at = random.below(state.network.len() as u64) as usize;
            if let Err(violation) = catch(|| lose(&mut state, at, coverage)) {
                return Err(Counterexample { violation, steps });
            }
        }
    }
    Ok(())
}

/// Asserts that a member takes the same step at a later time as after `Raft::rebase`, by which searches
/// advance clocks. This fails if `rebase` misses a time, or if a rule looks back further than it allows.
fn assert_rebase_is_exact(state: &State, random: &mut Random) {
    let step = |mut raft: Raft, now, input| {
        let mut effects = Effects::new();
        raft.step(Moment { now, random: 0 }, input, &mut effects);
        raft.rebase(now);
        (raft, effects.list)
    };
    for raft in state.members() {
        let later = state.rules.now().after(random.below(4 * raft.config().election_timeout_us));
        let mut rebased = raft.clone();
        let present = rebased.rebase(later);
        let inbox = state.messages().filter(|envelope| envelope.to == raft.id());
        let inbox = inbox.map(|it| Input::Receive { from: it.from, message: it.message.clone() });
        for input in inbox.chain([Input::Wake, Input::Forwarded]) {
            let real = step(raft.clone(), later, input.clone());
            assert_eq!(step(rebased.clone(), present, input.clone()), real, "after {input:?}");
        }
    }
}

/// Draws an action that brings the cluster closer to quiescence. `None` if no leader sends heartbeats.
fn draw_calm(state: &State, random: &mut Random) -> Option<Action> {
    let leader = state.members().position(|raft| raft.next_heartbeat().is_some())?;
    let mut actions = state.enabled();
    actions.retain(|action| matches!(action, Action::Deliver(_) | Action::Sync(_)));
    if actions.is_empty() {
        let clocks = Action::AdvanceClocks(state.rules.clock_steps.len() - 1);
        actions = vec![Action::Heartbeat(leader), Action::Heartbeat(leader), clocks];
    }
    Some(actions[random.below(actions.len() as u64) as usize])
}

/// Draws the next action.
fn draw(state: &State, random: &mut Random) -> Action {
    let mut actions = state.enabled();
    // At most two members lose their disks, each once.
    let lost = state.members.iter().filter(|it| it.value.disk.replacement.is_some()).count();
    actions.retain(|action| match action {
        Action::LoseDisk(id) => lost < 2 && state.members[*id].value.disk.replacement.is_none(),
        _ => true,
    });
    let is_enabled = |kind: &str| actions.iter().any(|action| action.name() == kind);
    let kinds: Vec<_> = WEIGHTS.iter().filter(|(kind, _)| is_enabled(kind)).collect();
    let mut drawn = random.below(kinds.iter().map(|(_, weight)| weight).sum());
    let kind = kinds.iter().find(|(_, weight)| {
        let is_drawn = drawn < *weight;
        drawn = drawn.saturating_sub(*weight);
        is_drawn
    });
    let kind = kind.expect("the number is below the sum of the weights").0;
    actions.retain(|action| action.name() == kind);
    actions[random.below(actions.len() as u64) as usize]
}

/// Loses a message. If it was a snapshot, its sender is notified.
fn lose(state: &mut State, at: usize, coverage: &mut Coverage) -> Check {
    let lost = state.network.remove(at);
    if let Message::InstallSnapshot { term, .. } = lost.value.message {
        let (to, outcome) = (lost.value.to, SnapshotOutcome::Failed);
        state.step(
            member_index(lost.value.from),
            Input::SnapshotSent { to, term, outcome },
            coverage,
        )?;
    }
    Ok(())
}

/// Passes an input to a member that no action represents.
fn other_input(state: &mut State, random: &mut Random, coverage: &mut Coverage) -> Check {
    let id = random.below(MEMBERS as u64) as usize;
    let to = node_id(random.below(MEMBERS as u64) as usize);
    let raft = &state.members[id].value.raft;
    let (term, base) = (raft.term(), raft.log_terms().base());
    let leads = raft.role() == Role::Leader;
    let input = match random.below(16) {
        0 => Input::DiskStalled,
        1..6 => Input::DiskRecovered,
        6..8 => Input::Wake,
        8..11 if leads => {
            Input::SnapshotProgress { to, term, snapshot: base, received: random.below(9) }
        }
        11 if state.profile.quiesces() => Input::Forwarded,
        12 if state.profile == Profile::Host => {
            state.alter(id, |member| inform(&mut member.raft, Input::WriteHardState));
            Input::Wake
        }
        13 if state.profile == Profile::Host => {
            // All links work from now on, except the link between these two members, if they differ.
            let cut = [(id, member_index(to)), (member_index(to), id)];
            let all = (0..MEMBERS).flat_map(|one| (0..one).map(move |other| (other, one)));
            let links = all.filter(|link| !cut.contains(link)).collect();
            *state = state.clone().with_rules(Rules { links, ..state.rules().clone() });
            Input::Forwarded
        }
        _ if to != node_id(id) => Input::Disconnected { peer: to },
        _ => return Ok(()),
    };
    *coverage.entry("another input of a driver").or_default() += 1;
    state.step(id, input, coverage)?;
    invariants::check(state, coverage)
}

/// Walks with each of these seeds. Asserts that these situations are reached.
fn walks(profile: Profile, seeds: std::ops::Range<u64>, length: usize, situations: &[&str]) {
    let mut coverage = Coverage::new();
    for seed in seeds.clone() {
        if let Err(counterexample) = walk(profile, seed, length, &mut coverage) {
            let (violation, actions) = (&counterexample.violation, counterexample.steps.len());
            println!("{}", counterexample.narration());
            panic!("seed {seed}: {violation} after {actions} actions");
        }
    }
    println!("{} walks of {length} actions; situations: {coverage:?}", seeds.end - seeds.start);
    for situation in situations {
        assert!(coverage.get(situation).is_some_and(|&times| times > 0), "never: {situation}");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn random_walks_of_five_members_in_ci() {
    // Only about one walk in 200 completes a re-admission.
    walks(Profile::Plain, 100..1_100, 1_500, SITUATIONS);
}

#[test]
fn random_walks_of_five_nodes() {
    let mut situations =
        vec![CHANGED, COMPACTED, LEASED, READ, SECOND_TERM, TRANSFERRED, WRITE_LOST];
    walks(Profile::Node, 0..30, 1_000, &situations);
    situations.extend([QUIESCED, QUIESCED_ALONE, WOKEN]);
    walks(Profile::Quiescing, 30..70, 1_000, &situations);
    walks(Profile::Host, 70..130, 1_000, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_g_random_walks_of_five_members() {
    walks(Profile::Plain, 1_000..2_000, 4_000, SITUATIONS);
}

#[test]
fn the_same_seed_gives_the_same_walk() {
    let coverage = |seed| {
        let mut coverage = Coverage::new();
        assert!(walk(Profile::Plain, seed, 300, &mut coverage).is_ok());
        format!("{coverage:?}")
    };
    assert_eq!(coverage(7), coverage(7));
    assert_ne!(coverage(7), coverage(8));
}
