//! Verdicts for digests of several memberships, and their revision.

use super::*;

const AT: Index = Index(5);

impl ComparisonEntry {
    /// The digest of a state that is no copy.
    pub(crate) fn digest(at: u64, member: u64, digest: u64) -> Self {
        Self::Digest { at: Index(at), member: NodeId(member), digest, sources: Sources::new() }
    }

    /// The digest of a state that the member `source` has computed up to entry `last`.
    pub(crate) fn digest_of_copy(
        at: u64,
        member: u64,
        digest: u64,
        (source, last): (u64, u64),
    ) -> Self {
        let sources = Sources::from([(NodeId(source), Index(last))]);
        Self::Digest { at: Index(at), member: NodeId(member), digest, sources }
    }
}

/// The tally after members 1, 2, ... have reported these digests. 0 stands for no report.
fn tally(members: &Membership, digests: &[u64]) -> Tally {
    let mut tally = Tally::default();
    tally.apply(AT, ComparisonEntry::Begin { after: Index(0) }, members);
    report(&mut tally, members, digests);
    tally
}

fn report(tally: &mut Tally, members: &Membership, digests: &[u64]) {
    for (member, &digest) in (1..).zip(digests).filter(|(_, digest)| **digest != 0) {
        apply(tally, members, ComparisonEntry::digest(tally.at.0, member, digest));
    }
}

/// Applies `entry`, and checks that the entry and the tally survive their encodings.
fn apply(tally: &mut Tally, members: &Membership, entry: ComparisonEntry) {
    assert_eq!(ComparisonEntry::decode(&entry.encode()).as_ref(), Some(&entry));
    tally.apply(Index(99), entry, members);

    let mut encoded = BytesMut::new();
    tally.put(&mut encoded, Version::NEWEST);
    let stored = Tally { out_of_step: OutOfStep::default(), last_choice: None, ..tally.clone() };
    assert_eq!(Tally::take(&mut Reader::new(encoded.freeze()), Version::NEWEST), Ok(stored));
}

fn begin(tally: &mut Tally, members: &Membership, at: u64) {
    tally.apply(Index(at), ComparisonEntry::Begin { after: tally.at }, members);
}

fn verdict(tally: &Tally) -> (Vec<u64>, bool) {
    (tally.differing.keys().map(|id| id.0).collect(), tally.is_undecided)
}

fn voters(count: u64) -> Membership {
    Membership::of((1..=count).map(NodeId))
}

#[test]
fn only_a_majority_of_the_voters_with_data_decides() {
    let mut with_learners = voters(2);
    with_learners.learners.extend([NodeId(3), NodeId(4)]);
    let mut with_witness = voters(3);
    with_witness.witnesses.insert(NodeId(3));
    for (members, digests, differing, is_undecided) in [
        (voters(3), &[7, 7, 7][..], &[][..], false),
        (voters(3), &[8, 7, 7], &[1], false),
        (voters(3), &[7, 7, 8], &[3], false),
        (voters(3), &[7, 0, 0], &[], false),
        (voters(3), &[8, 7, 0], &[], true),
        (voters(3), &[7, 8, 9], &[], true),
        (voters(4), &[7, 7, 8, 8], &[], true),
        (voters(5), &[7, 7, 8, 0, 0], &[], true),
        (voters(5), &[8, 7, 9, 7, 7], &[1, 3], false),
        (voters(2), &[7, 7, 8], &[], false),
        (with_learners.clone(), &[7, 7, 8, 8], &[3, 4], false),
        (with_learners, &[7, 8, 8, 8], &[], true),
        (with_witness, &[7, 8], &[], true),
    ] {
        let found = verdict(&tally(&members, digests));
        assert_eq!(found, (differing.to_vec(), is_undecided), "{digests:?} of {members:?}");
    }
}

#[test]
fn a_verdict_lasts_until_a_majority_revises_it() {
    let members = voters(3);
    let mut tally = tally(&members, &[8, 7, 7]);
    tally.apply(Index(10), ComparisonEntry::Begin { after: AT }, &members);
    tally.apply(Index(11), ComparisonEntry::Begin { after: AT }, &members);
    assert_eq!(tally.at, Index(10), "two requests share one comparison");
    let late = ComparisonEntry::digest(AT.0, 3, 7);
    tally.apply(Index(12), late, &members);
    report(&mut tally, &members, &[7, 6]);
    assert_eq!(verdict(&tally), (vec![1], false));
    assert!(!tally.confirms(NodeId(1), &members));

    tally.apply(Index(20), ComparisonEntry::Begin { after: Index(10) }, &members);
    report(&mut tally, &members, &[6, 6]);
    assert_eq!(verdict(&tally), (vec![], false));
    assert!(tally.confirms(NodeId(1), &members) && !tally.confirms(NodeId(3), &members));
}

#[test]
fn the_removal_of_a_member_can_decide() {
    let mut tally = tally(&voters(2), &[7, 8]);
    assert_eq!(verdict(&tally), (vec![], true));
    tally.change_members(&voters(2), &voters(1));
    assert_eq!(verdict(&tally), (vec![], false));
}

#[test]
fn void_digests_make_no_majority_and_stop_no_possible_one() {
    let [one, two, three] = [1, 2, 3].map(|id| void_digest(NodeId(id)));
    for (size, digests, differing, is_undecided) in [
        (3, &[one, 7, 7][..], &[1][..], false),
        (3, &[one, 7, 0], &[], false),
        (3, &[one, two, 7], &[], true),
        (3, &[one, two, three], &[], true),
        (2, &[one, 7], &[], true),
        (1, &[one], &[], true),
    ] {
        let found = verdict(&tally(&voters(size), digests));
        assert_eq!(found, (differing.to_vec(), is_undecided), "{digests:?}");
    }
}

fn choose(tally: &mut Tally, members: &Membership, member: u64) {
    apply(tally, members, ComparisonEntry::Choice { at: tally.at, member: NodeId(member) });
}

#[test]
fn the_first_choice_decides_unless_a_majority_agrees() {
    for (size, digests, differing) in [
        (3, &[7, 8, 9][..], &[2, 3][..]),
        (4, &[7, 8, 7, 8], &[2, 4]),
        (3, &[8, 7, 7], &[1]),
        (3, &[0, 8, 9], &[3]),
    ] {
        let members = voters(size);
        let mut tally = tally(&members, digests);
        choose(&mut tally, &members, 1);
        choose(&mut tally, &members, 2);
        assert_eq!(verdict(&tally), (differing.to_vec(), false), "{digests:?}");
    }
}

#[test]
fn a_late_digest_does_not_reverse_a_choice() {
    let members = voters(3);
    let mut tally = tally(&members, &[7, 8]);
    choose(&mut tally, &members, 1);
    tally.apply(Index(100), ComparisonEntry::digest(AT.0, 3, 8), &members);
    assert_eq!(verdict(&tally), (vec![2], true));
}

/// After an agreeing comparison at entry 5, the members answer the next one in this `order`. Each answer is a
/// digest, and the member whose state was copied at entry `copied_at`, or 0.
fn with_copies(answers: &[(u64, u64)], order: &[usize], copied_at: u64) -> Tally {
    let members = voters(answers.len() as u64);
    let mut tally = tally(&members, &vec![1; answers.len()]);
    begin(&mut tally, &members, 10);
    for &number in order {
        let member = number as u64 + 1;
        let entry = match answers[number] {
            (digest, 0) => ComparisonEntry::digest(10, member, digest),
            (digest, source) => {
                ComparisonEntry::digest_of_copy(10, member, digest, (source, copied_at))
            }
        };
        apply(&mut tally, &members, entry);
    }
    tally
}

#[test]
fn a_copy_counts_once_with_its_original_in_each_order_of_the_digests() {
    let mut random = fastrand::Rng::with_seed(1);
    for (answers, differing, is_undecided) in [
        (&[(7, 0), (8, 0), (8, 2)][..], &[][..], true),
        (&[(7, 0), (7, 1), (7, 1)], &[], false),
        (&[(7, 0), (8, 9), (8, 9)], &[], true),
        (&[(7, 2), (8, 0), (7, 0)], &[2], false),
        (&[(7, 0), (7, 0), (8, 0), (8, 3), (8, 4)], &[], true),
        (&[(7, 0), (7, 0), (7, 0), (7, 1), (8, 0)], &[5], false),
    ] {
        let mut order: Vec<usize> = (0..answers.len()).collect();
        for _ in 0..50 {
            random.shuffle(&mut order);
            let found = verdict(&with_copies(answers, &order, 8));
            assert_eq!(found, (differing.to_vec(), is_undecided), "{answers:?} in {order:?}");
        }
    }
}

#[test]
fn a_copy_from_before_the_last_agreement_counts_like_an_original() {
    let tally = with_copies(&[(7, 0), (8, 0), (8, 2)], &[0, 1, 2], AT.0);
    assert_eq!(verdict(&tally), (vec![1], false));
}

#[test]
fn copies_confirm_a_state_only_if_all_voters_agree() {
    let answers = [(7, 0), (7, 1), (7, 1)];
    assert_eq!(with_copies(&answers, &[0, 1], 8).agreed_at, AT);
    assert_eq!(with_copies(&answers, &[0, 1, 2], 8).agreed_at, Index(10));
}

#[test]
fn only_a_choice_ends_a_dispute_in_which_one_state_has_replaced_the_other() {
    let members = voters(3);
    let mut tally = tally(&members, &[7, 8]);
    begin(&mut tally, &members, 10);
    report(&mut tally, &members, &[0, 8]);
    for member in [1, 3] {
        apply(&mut tally, &members, ComparisonEntry::digest_of_copy(10, member, 8, (2, 8)));
    }
    assert_eq!(verdict(&tally), (vec![], true));
    assert!(tally.has_majority_of_copies(&members));

    choose(&mut tally, &members, 2);
    assert_eq!(verdict(&tally), (vec![], false));
}

#[test]
fn the_losers_of_a_choice_are_a_majority_only_with_the_chosen_state() {
    let members = voters(3);
    let mut tally = with_copies(&[(7, 0), (8, 0), (8, 2)], &[0, 1, 2], 8);
    choose(&mut tally, &members, 1);

    begin(&mut tally, &members, 20);
    report(&mut tally, &members, &[0, 8]);
    apply(&mut tally, &members, ComparisonEntry::digest_of_copy(20, 3, 8, (2, 8)));
    assert_eq!(verdict(&tally), (vec![2, 3], false));

    begin(&mut tally, &members, 30);
    for member in [2, 3] {
        apply(&mut tally, &members, ComparisonEntry::digest_of_copy(30, member, 7, (1, 25)));
    }
    assert_eq!(verdict(&tally), (vec![], false));
}

#[test]
fn only_digests_of_a_majority_for_unknown_comparisons_prove_another_history() {
    for (size, digests, has_other_history) in [
        (3, &[(2, 20), (3, 20)][..], true),
        (3, &[(2, 8), (3, 8)], true),
        (3, &[(2, 5), (3, 5)], false),
        (3, &[(2, 20), (3, 20), (3, 10)], false),
        (3, &[(2, 20)], false),
        (3, &[], false),
        (4, &[(2, 20), (3, 20)], false),
    ] {
        let members = voters(size);
        let mut tally = tally(&members, &[]);
        begin(&mut tally, &members, 10);
        for &(member, at) in digests {
            apply(&mut tally, &members, ComparisonEntry::digest(at, member, 7));
        }
        assert_eq!(tally.has_other_history(&members), has_other_history, "{digests:?}");
    }
}
