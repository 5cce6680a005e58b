//! Verdicts on generated groups.

use super::*;
use crate::net::inquiry::{EmptyProcess, MemberView, Stage};
use driftless_node::raft::Membership;

/// Up to five members, of which the last may be a witness or a learner. Member 1 asks.
#[test]
fn a_member_may_stop_only_beside_a_healthy_quorum_with_data() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..2_000 {
        let size = random.u64(1..=5);
        let mut members = Members::of(&Membership::of((1..=size).map(NodeId)), |_| None);
        let kinds = [MemberKind::Voter, MemberKind::Witness, MemberKind::Learner];
        let last_kind = if size > 1 { kinds[random.usize(..3)] } else { MemberKind::Voter };
        members.members.get_mut(&NodeId(size)).unwrap().kind = last_kind;

        let (mut answers, mut comparison) = (BTreeMap::new(), Comparison::default());
        let mut good = Vec::new();
        for id in 1..=size {
            let mut view = MemberView {
                id,
                is_current: true,
                members: (1..=size).map(|id| (id, String::new())).collect(),
                reached: (1..=size).collect(),
                ..MemberView::default()
            };
            let fault = random.u8(..20);
            match fault {
                0 => view.problem = Some("it is catching up".into()),
                1 => view.id += 10,
                2 => comparison.differing.extend([NodeId(id)]),
                3 => comparison.absent.extend([NodeId(id)]),
                4 => {}
                _ => good.push(id),
            }
            let answer = if fault == 4 { Err("silent".into()) } else { Ok(Standing::Member(view)) };
            answers.insert(NodeId(id), answer);
        }

        let verdict = Verdict::of(NodeId(1), &members, &comparison, &answers);
        let voters = size - u64::from(last_kind == MemberKind::Learner);
        let others = good.iter().filter(|id| (2..=voters).contains(*id)).count() as u64;
        assert_eq!(verdict.is_healthy(), good.len() as u64 == size, "{verdict}");
        assert_eq!(verdict.may_stop, 2 * others > voters, "{verdict}");
        seen.insert((verdict.is_healthy(), verdict.may_stop));
    }
    assert_eq!(seen.len(), 4);
}

#[test]
fn voters_that_cannot_reach_each_other_elect_no_successor() {
    let members = Members::of(&Membership::of([1, 2, 3].map(NodeId)), |_| None);
    let answer = |id: u64| {
        let view = MemberView {
            id,
            is_current: true,
            members: (1..=3).map(|id| (id, String::new())).collect(),
            reached: if id == 1 { [2, 3].into() } else { [1].into() },
            ..MemberView::default()
        };
        (NodeId(id), Ok(Standing::Member(view)))
    };
    let answers = [1, 2, 3].map(answer).into();
    let verdict = Verdict::of(NodeId(1), &members, &Comparison::default(), &answers);
    assert!(!verdict.may_stop && !verdict.is_healthy(), "{verdict}");
}

#[test]
fn a_lost_majority_gets_another_remedy_than_one_lost_disk() {
    let members = Members::of(&Membership::of([1, 2, 3].map(NodeId)), |_| None);
    let empty = EmptyProcess {
        address: String::new(),
        initial: BTreeMap::new(),
        restores: false,
        stage: Stage::New,
    };
    for (lost, remedy) in [(1, "replace-disk"), (2, "a-lost-majority")] {
        let answers =
            (1..=lost).map(|id| (NodeId(id), Ok(Standing::Empty(empty.clone())))).collect();
        let verdict = Verdict::of(NodeId(3), &members, &Comparison::default(), &answers);
        assert!(verdict.to_string().contains(remedy), "{verdict}");
    }
}
