//! Tests of `ledger.rs`.

use super::*;
use crate::apply::history::History;
use driftless_machine::internal::OutcomeDigest;

const ME: NodeId = NodeId(1);
const ALL: Counted = Counted { counts_itself: true, counts_copies: true, last: Index(u64::MAX) };

/// The hashes after the entries 1, 2, ..., which have these changes and replies.
fn hashes(program: u32, outcomes: impl IntoIterator<Item = (u64, u64)>) -> Vec<OutcomeHash> {
    let mut history = History::default();
    history.use_program(Some(program));
    let add = |(entry, (changes, reply))| {
        history.add(Index(entry), &OutcomeDigest { command: None, changes, reply });
        history.hash
    };
    (1..).zip(outcomes).map(add).collect()
}

fn ledger_with(own: &[OutcomeHash]) -> Ledger {
    let mut ledger = Ledger::default();
    for hash in own {
        ledger.add(*hash);
    }
    ledger
}

fn report(own: OutcomeHash) -> Outcomes {
    Outcomes { own: Some(own), ..Outcomes::default() }
}

/// The model knows the outcomes of each member, and how many of them it has announced.
#[test]
fn exactly_the_outcomes_that_a_majority_shares_with_this_member_are_confirmed() {
    const ENTRIES: usize = 30;
    for seed in 0..2_000 {
        let random = &mut fastrand::Rng::with_seed(seed);
        let size = random.usize(1..=5);
        let members = Membership::of((1..=size as u64).map(NodeId));

        // Each member may have one other outcome. Some members have the same mistake.
        let mut outcomes = vec![[(0, 7); ENTRIES]; size];
        for own in &mut outcomes {
            if random.u8(..3) == 0 {
                own[7 * random.usize(..4)] = if random.bool() { (5, 7) } else { (0, 8) };
            }
        }
        let all: Vec<_> = outcomes.iter().map(|own| hashes(0, *own)).collect();

        let mut ledger = Ledger::default();
        let mut announced = vec![vec![0]; size];
        for _ in 0..100 {
            let member = random.usize(..size);
            let before = *announced[member].last().unwrap();
            let count = ENTRIES.min(before + random.usize(1..5));
            announced[member].push(count);
            if member == 0 {
                all[0][before..count].iter().for_each(|hash| ledger.add(*hash));
            } else {
                ledger.received(NodeId(member as u64 + 1), report(all[member][count - 1]));
            }

            let applied = *announced[0].last().unwrap();
            assert_eq!(ledger.judge(Index(applied as u64), Index(0)), None, "seed {seed}");
            ledger.count(ME, &members, ALL);

            let shares = |member: usize, through: usize| {
                let is_equal = |count: usize| outcomes[member][..count] == outcomes[0][..count];
                announced[member].iter().any(|it| (through..=applied).contains(it) && is_equal(*it))
            };
            let has_majority = |through: &usize| {
                2 * (0..size).filter(|member| shares(*member, *through)).count() > size
            };
            let expected = (0..=applied).rfind(has_majority).unwrap();
            assert_eq!(ledger.confirmed_through(), Index(expected as u64), "seed {seed}");
        }
    }
}

#[test]
fn only_the_changes_count_between_programs_and_the_record_says_so() {
    let members = Membership::of((1..=3).map(NodeId));
    for (program, outcome, expected) in
        [(0, (5, 7), Some(Some(0))), (0, (5, 8), None), (1, (5, 8), Some(None)), (1, (6, 7), None)]
    {
        let mut ledger = ledger_with(&hashes(0, [(5, 7)]));
        ledger.received(NodeId(2), report(hashes(program, [outcome])[0]));
        assert_eq!(ledger.judge(Index(1), Index(0)), None, "one peer refutes nothing");
        ledger.count(ME, &members, ALL);
        assert_eq!(ledger.confirmed().map(|hash| hash.program), expected, "{program} {outcome:?}");
    }
}

/// A state machine on bytes may hash some replies in one version, and others in the next.
#[test]
fn replies_do_not_count_once_another_program_has_applied_a_batch_even_without_a_digest() {
    for (programs, expected) in [
        (&[Some(1), Some(1)][..], Some(1)),
        (&[Some(0), Some(1)], None),
        (&[Some(0), Some(1), Some(0)], None),
        (&[None, Some(1)], None),
    ] {
        let mut history = History::default();
        for program in programs {
            history.use_program(*program);
        }
        assert_eq!(history.hash.program, expected, "{programs:?}");
    }
}

#[test]
fn a_majority_refutes_this_member_unless_its_state_was_chosen_later() {
    let of_majority = hashes(0, [(0, 7), (0, 7)])[1];
    for (program, last, chosen_at, expected) in [
        (0, (0, 7), 0, None),
        (0, (0, 8), 0, Some(Index(2))),
        (0, (0, 8), 3, None),
        (1, (0, 8), 0, None),
        (1, (5, 7), 0, Some(Index(2))),
    ] {
        let mut ledger = ledger_with(&hashes(program, [(0, 7), last]));
        ledger
            .received(NodeId(2), Outcomes { confirmed: Some(of_majority), ..Outcomes::default() });
        assert_eq!(ledger.judge(Index(1), Index(chosen_at)), None, "entry 2 is not applied");
        assert_eq!(ledger.judge(Index(2), Index(chosen_at)), expected, "{program} {last:?}");
    }
}

#[test]
fn a_learner_a_copy_in_a_dispute_and_a_withdrawn_hash_do_not_count() {
    let members = Membership::of((1..=3).map(NodeId));
    let hash = hashes(0, [(0, 7)])[0];
    let copy = Outcomes { is_copy: true, ..report(hash) };
    for (peer, reports, counts_copies, is_confirmed) in [
        (2, &[copy][..], true, true),
        (2, &[copy], false, false),
        (4, &[report(hash)], true, false),
        (2, &[report(hash), Outcomes::default()], true, false),
    ] {
        let mut ledger = ledger_with(&[hash]);
        for report in reports {
            ledger.received(NodeId(peer), *report);
            ledger.judge(Index(1), Index(0));
        }
        ledger.count(ME, &members, Counted { counts_copies, ..ALL });
        assert_eq!(ledger.confirmed().is_some(), is_confirmed, "{peer} {reports:?}");
    }
}

#[test]
fn a_snapshot_is_confirmed_by_a_hash_that_has_arrived_before_it() {
    let members = Membership::of((1..=3).map(NodeId));
    let hash = hashes(0, [(0, 7); 9])[8];
    let mut ledger = ledger_with(&hashes(0, [(0, 8); 9]));
    ledger.received(NodeId(2), report(hash));
    ledger.judge(Index(9), Index(0));
    assert!(ledger.differs_from(NodeId(2)));

    ledger.begin(hash);
    ledger.judge(Index(9), Index(0));
    ledger.count(ME, &members, ALL);
    assert_eq!(ledger.confirmed(), Some(hash));
}
