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

        let mut answers = BTreeMap::new();
        let mut not_compared = 0;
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
                2 => view.state_problems.push((id, StateProblem::Differs as u8)),
                3 => {
                    view.state_problems.push((id, StateProblem::NotCompared as u8));
                    not_compared += 1;
                    good.push(id);
                }
                4 => {}
                _ => good.push(id),
            }
            let answer = if fault == 4 { Err("silent".into()) } else { Ok(Standing::Member(view)) };
            answers.insert(NodeId(id), answer);
        }

        let verdict = Verdict::of(NodeId(1), &members, &answers);
        let voters = size - u64::from(last_kind == MemberKind::Learner);
        let others = good.iter().filter(|id| (2..=voters).contains(*id)).count() as u64;
        assert_eq!(
            verdict.is_healthy(),
            good.len() as u64 == size && not_compared == 0,
            "{verdict}"
        );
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
    let verdict = Verdict::of(NodeId(1), &members, &answers);
    assert!(!verdict.may_stop && !verdict.is_healthy(), "{verdict}");
}

/// The verdict of member 1, after `change` has adapted the view of each of three healthy voters.
fn verdict_with(change: impl Fn(&mut MemberView)) -> Verdict {
    let members = Members::of(&Membership::of([1, 2, 3].map(NodeId)), |_| None);
    let answer = |id: u64| {
        let mut view = MemberView {
            id,
            is_current: true,
            members: (1..=3).map(|id| (id, String::new())).collect(),
            reached: (1..=3).collect(),
            ..MemberView::default()
        };
        change(&mut view);
        (NodeId(id), Ok(Standing::Member(view)))
    };
    Verdict::of(NodeId(1), &members, &[1, 2, 3].map(answer).into())
}

#[test]
fn the_only_member_of_a_required_zone_must_not_stop() {
    for (alone, commit_zones_min, may_stop) in [(1, 2, false), (2, 2, true), (1, 1, true)] {
        let verdict = verdict_with(|view| {
            view.zone = Some((view.id == alone).into());
            view.commit_zones_min = commit_zones_min;
        });
        assert_eq!((verdict.is_healthy(), verdict.may_stop), (true, may_stop), "{verdict}");
    }
}

#[test]
fn a_member_learns_what_the_others_know_of_the_comparisons() {
    let absent = verdict_with(|view| {
        view.state_problems.extend((view.id == 3).then_some((3, StateProblem::NotCompared as u8)));
    });
    assert!(
        absent.to_string().starts_with("DEGRADED  This member may stop.\nmember 3:"),
        "{absent}"
    );

    let undecided =
        verdict_with(|view| view.state_problems.push((view.id, StateProblem::NeedsChoice as u8)));
    assert!(undecided.to_string().starts_with("UNAVAILABLE  This member must not"), "{undecided}");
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
        let verdict = Verdict::of(NodeId(3), &members, &answers);
        assert!(verdict.to_string().contains(remedy), "{verdict}");
    }
}
