//! Peers are authenticated but not trusted. A message that no correct member can send is ignored,
//! and noted.

use crate::one_member::{BOB, CAROL, ME, at, follower};
use driftless_raft::{
    DelegateReport, Effects, Index, Input, Membership, Message, Moment, NodeId, Note, Position,
    Round, Term, TermRange,
};

/// Terms and indexes from this value on are considered malformed.
const IMPLAUSIBLE: u64 = 1 << 62;

/// Whether a follower in term 5 with four entries ignores the message as malformed. Checks that it
/// then has no effect.
fn is_ignored(from: NodeId, message: Message) -> bool {
    let mut me = follower(5, &[TermRange::new(5, 1, 4)]);
    let before = me.raft.clone();
    let mut effects = Effects::with_notes();
    let moment = Moment { now: me.now, random: 7 };
    me.raft.step(moment, Input::Receive { from, message }, &mut effects);
    let ignored = effects.notes.unwrap() == [Note::Malformed { from }];
    assert!(!ignored || (effects.list.is_empty() && me.raft == before));
    ignored
}

fn append(
    term: u64,
    prev_log: Position,
    runs: &[TermRange],
    memberships: &[(u64, &[u64])],
) -> Message {
    let memberships = memberships.iter().map(|&(index, voters)| {
        let membership = Membership::of(voters.iter().copied().map(NodeId));
        driftless_raft::MembershipEntry { index: Index(index), membership }
    });
    Message::Append {
        term: Term(term),
        prev_log,
        runs: runs.iter().copied().collect(),
        memberships: memberships.collect(),
        leader_commit: Index(0),
        round: Round(1),
    }
}

#[test]
fn a_message_from_the_member_itself_is_ignored() {
    let honest = append(5, at(5, 4), &[], &[]);
    assert!(is_ignored(ME, honest.clone()));
    assert!(!is_ignored(BOB, honest));
}

#[test]
fn implausibly_high_terms_and_indexes_are_ignored() {
    type Build = fn(Term, Position) -> Message;
    let with_term: [Build; 9] = [
        |term, _| Message::PreVote { term, last_log: at(1, 1) },
        |term, _| Message::RequestVote { term, last_log: at(1, 1), transfer: false },
        |term, _| Message::PreVoteReply { term, granted: false },
        |term, _| Message::VoteReply { term, vote_granted: true },
        |term, _| Message::AppendHeard { term, round: Round(1) },
        |term, _| Message::AppendStored { term, last: Index(1) },
        |term, _| Message::TimeoutNow { term },
        |term, _| append(term.0, at(5, 4), &[], &[]),
        |term, position| rejected(term, position, position),
    ];
    for (number, build) in with_term.iter().enumerate() {
        assert!(is_ignored(BOB, build(Term(IMPLAUSIBLE), at(1, 1))), "{number}");
        assert!(!is_ignored(BOB, build(Term(IMPLAUSIBLE - 1), at(1, 1))), "{number}");
    }
    let with_position: [Build; 5] = [
        |term, last_log| Message::PreVote { term, last_log },
        |term, last_log| Message::RequestVote { term, last_log, transfer: true },
        |term, position| append(term.0, position, &[], &[]),
        |term, position| rejected(term, position, at(1, 1)),
        |term, position| rejected(term, at(1, 1), position),
    ];
    for (number, build) in with_position.iter().enumerate() {
        for position in [at(1, IMPLAUSIBLE), at(IMPLAUSIBLE, 1)] {
            assert!(is_ignored(BOB, build(Term(IMPLAUSIBLE - 1), position)), "{number}");
        }
        let position = at(IMPLAUSIBLE - 2, IMPLAUSIBLE - 1);
        assert!(!is_ignored(BOB, build(Term(IMPLAUSIBLE - 1), position)), "{number}");
    }
}

fn rejected(term: Term, prev_log: Position, hint: Position) -> Message {
    Message::AppendRejected { term, round: Round(1), prev_log, hint }
}

#[test]
fn a_candidate_with_an_entry_of_the_requested_term_is_ignored() {
    for pre in [false, true] {
        let ask = |term, last_log| {
            let (term, transfer) = (Term(term), false);
            if pre {
                Message::PreVote { term, last_log }
            } else {
                Message::RequestVote { term, last_log, transfer }
            }
        };
        assert!(is_ignored(BOB, ask(6, at(6, 9))));
        assert!(!is_ignored(BOB, ask(6, at(5, 9))));
    }
}

#[test]
fn entries_with_gaps_or_decreasing_terms_are_ignored() {
    let after = at(5, 4);
    let good: [&[TermRange]; 3] = [
        &[TermRange::new(5, 5, 5)],
        &[TermRange::new(5, 5, 6), TermRange::new(7, 7, 9)],
        &[TermRange::new(5, 5, IMPLAUSIBLE - 1)],
    ];
    for runs in good {
        assert!(!is_ignored(BOB, append(7, after, runs, &[])), "{runs:?}");
    }
    let bad: [&[TermRange]; 7] = [
        &[TermRange::new(5, 6, 6)],
        &[TermRange::new(5, 4, 6)],
        &[TermRange::new(5, 5, 4)],
        &[TermRange::new(4, 5, 5)],
        &[TermRange::new(6, 5, 6), TermRange::new(5, 7, 7)],
        &[TermRange::new(8, 5, 5)],
        &[TermRange::new(5, 5, IMPLAUSIBLE)],
    ];
    for runs in bad {
        assert!(is_ignored(BOB, append(7, after, runs, &[])), "{runs:?}");
    }
    assert!(is_ignored(BOB, append(5, at(6, 4), &[], &[])), "an entry of a later term");
}

#[test]
fn memberships_out_of_order_or_without_voters_are_ignored() {
    let build = |memberships: &[(u64, &[u64])]| {
        append(5, at(5, 4), &[TermRange::new(5, 5, 7)], memberships)
    };
    assert!(!is_ignored(BOB, build(&[(5, &[1, 2]), (7, &[1, 2, 3])])));
    for memberships in [
        &[(4, &[1, 2][..])][..],
        &[(8, &[1, 2])],
        &[(5, &[])],
        &[(6, &[1, 2]), (5, &[1, 2])],
        &[(6, &[1, 2]), (6, &[1, 2, 3])],
    ] {
        assert!(is_ignored(BOB, build(memberships)), "{memberships:?}");
    }
    let without_entries = append(5, at(5, 4), &[], &[(5, &[1, 2])]);
    assert!(is_ignored(BOB, without_entries));
}

#[test]
fn a_snapshot_without_voters_or_of_a_later_term_is_ignored() {
    let build = |term, last, voters: &[NodeId]| {
        let membership = Box::new(Membership::of(voters.iter().copied()));
        Message::InstallSnapshot { term: Term(term), leader: BOB, last, membership }
    };
    let all = [ME, BOB, CAROL];
    assert!(!is_ignored(BOB, build(6, at(6, 9), &all)));
    assert!(!is_ignored(BOB, build(6, at(5, IMPLAUSIBLE - 1), &all)));
    assert!(is_ignored(BOB, build(6, at(7, 9), &all)));
    assert!(is_ignored(BOB, build(6, at(6, 9), &[])));
    assert!(is_ignored(BOB, build(6, at(6, IMPLAUSIBLE), &all)));
    assert!(is_ignored(BOB, build(IMPLAUSIBLE, at(6, 9), &all)));
}

#[test]
fn delegation_messages_with_implausible_terms_or_indexes_are_ignored() {
    let order = |term, least, last| Message::DelegateSnapshot {
        term: Term(term),
        to: CAROL,
        least: Index(least),
        resume: (last, u64::MAX),
    };
    assert!(!is_ignored(BOB, order(6, IMPLAUSIBLE - 1, at(5, 9))));
    assert!(is_ignored(BOB, order(IMPLAUSIBLE, 4, at(5, 9))));
    assert!(is_ignored(BOB, order(6, IMPLAUSIBLE, at(5, 9))));
    assert!(is_ignored(BOB, order(6, 4, at(5, IMPLAUSIBLE))));
    let recall = |term| Message::RecallSnapshot { term: Term(term), to: CAROL };
    assert!(!is_ignored(BOB, recall(6)));
    assert!(is_ignored(BOB, recall(IMPLAUSIBLE)));
    let report = |term, snapshot| {
        let report = DelegateReport::Progress { snapshot, received: u64::MAX };
        Message::DelegateReport { term: Term(term), to: CAROL, report }
    };
    assert!(!is_ignored(BOB, report(6, at(5, 9))));
    assert!(is_ignored(BOB, report(IMPLAUSIBLE, at(5, 9))));
    assert!(is_ignored(BOB, report(6, at(IMPLAUSIBLE, 9))));
}
