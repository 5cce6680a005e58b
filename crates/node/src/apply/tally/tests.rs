//! Verdicts for digests of several memberships, and their revision.

use super::*;

const AT: Index = Index(5);

/// The tally after members 1, 2, ... have reported these digests. 0 stands for no report.
fn tally(members: &Membership, digests: &[u64]) -> Tally {
    let mut tally = Tally::default();
    tally.apply(AT, ComparisonEntry::Begin { after: Index(0) }, members);
    report(&mut tally, members, digests);
    tally
}

fn report(tally: &mut Tally, members: &Membership, digests: &[u64]) {
    for (member, &digest) in (1..).map(NodeId).zip(digests).filter(|(_, digest)| **digest != 0) {
        let entry = ComparisonEntry::Digest { at: tally.at, member, digest };
        assert_eq!(ComparisonEntry::decode(&entry.encode()), Some(entry));
        tally.apply(Index(99), entry, members);
        let mut encoded = BytesMut::new();
        tally.put(&mut encoded);
        assert_eq!(Tally::take(&mut Reader::new(encoded.freeze())).as_ref(), Ok(&*tally));
    }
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
    let late = ComparisonEntry::Digest { at: AT, member: NodeId(3), digest: 7 };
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
    let entry = ComparisonEntry::Choice { at: tally.at, member: NodeId(member) };
    assert_eq!(ComparisonEntry::decode(&entry.encode()), Some(entry));
    tally.apply(Index(99), entry, members);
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
    tally.apply(
        Index(100),
        ComparisonEntry::Digest { at: AT, member: NodeId(3), digest: 8 },
        &members,
    );
    assert_eq!(verdict(&tally), (vec![2], true));
}
