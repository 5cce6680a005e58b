//! The rules that keep a leader, or find one, while disks stay slow and links stay cut.

use crate::one_member::*;
use driftless_raft::*;

fn member() -> Member {
    started(Config::new(ME), Restored::of(Membership::of([ME, BOB, CAROL])))
}

/// A candidate of term 1, whose vote is not durable yet.
fn slow_candidate() -> Member {
    let mut me = member();
    me.step(Input::Campaign);
    me.hear(BOB, Message::PreVoteReply { term: Term(1), granted: true });
    me
}

/// A member whose vote for Bob is not durable yet.
fn slow_voter() -> Member {
    let mut me = member();
    me.hear(BOB, request(1, at(0, 0)));
    me
}

fn pre_vote(term: u64) -> Message {
    Message::PreVote { term: Term(term), last_log: at(0, 0) }
}

#[test]
fn sd_1_a_member_starts_no_election_while_its_vote_waits_for_the_disk() {
    for mut me in [slow_candidate(), slow_voter()] {
        for _ in 0..10 {
            assert_eq!(me.wait(2 * TIMEOUT), []);
        }
        me.sync();
        me.wait(2 * TIMEOUT);
        assert_eq!((me.raft.role(), me.raft.term()), (Role::PreCandidate, Term(1)));
    }
}

#[test]
fn sd_2_a_member_grants_no_pre_vote_while_its_vote_waits_for_the_disk() {
    for mut me in [slow_candidate(), slow_voter()] {
        let reply = |term, granted| [(CAROL, Message::PreVoteReply { term: Term(term), granted })];
        assert_eq!(sent(&me.hear(CAROL, pre_vote(2))), reply(1, false));
        me.sync();
        assert_eq!(sent(&me.hear(CAROL, pre_vote(2))), reply(2, true));
    }
}

#[test]
fn sd_3_a_late_vote_elects_a_candidate_that_has_timed_out() {
    let mut me = slow_candidate();
    me.sync();
    let disk =
        Restored { hard_state: me.raft.hard_state(), ..Restored::of(me.raft.membership().clone()) };
    for _ in 0..10 {
        me.wait(2 * TIMEOUT);
    }
    me.hear(BOB, granted(1));
    assert_eq!((me.raft.role(), me.raft.term()), (Role::Leader, Term(1)));

    // It has sent entries of term 1 that its disk lacks, so it must not lead that term again.
    let mut restarted = started(Config::new(ME), disk);
    restarted.wait(2 * TIMEOUT);
    restarted.hear(BOB, granted(1));
    restarted.hear(CAROL, granted(1));
    assert_eq!(restarted.raft.role(), Role::PreCandidate);
}

#[test]
fn qu_3_a_follower_that_is_asked_for_its_vote_wakes_its_leader() {
    let mut me = member();
    me.hear(BOB, append(1, at(0, 0), &[], 0));
    me.hear(BOB, Message::Quiesce { term: Term(1) });
    assert!(sent(&me.hear(CAROL, pre_vote(2))).contains(&(BOB, pre_vote(2))));
    assert_eq!(sent(&me.hear(CAROL, pre_vote(2))).len(), 1, "once is enough");
}

/// The former leader may never win, for example because its disk hangs.
#[test]
fn a_quiesced_follower_campaigns_after_its_leader_has_asked_for_a_vote() {
    let mut me = member();
    me.hear(BOB, append(1, at(0, 0), &[], 0));
    me.hear(BOB, Message::Quiesce { term: Term(1) });
    me.hear(BOB, pre_vote(2));
    assert!(me.raft.deadline().is_some(), "it would wait for ever");
}

/// The link to Carol stays cut, so this member never learns the zone of her new disk.
#[test]
fn a_zone_counts_again_when_another_leader_has_readmitted_its_member() {
    let mut membership = Membership::of([ME, BOB, CAROL]);
    let mut me =
        started(Config { commit_zones_min: 2, ..plain() }, Restored::of(membership.clone()));
    me.step(Input::Located { peer: BOB, zone: Some(me.raft.config().zone) });
    me.step(Input::Located { peer: CAROL, zone: None });
    membership.readmitted.insert(CAROL, 7);
    me.hear(
        BOB,
        Message::InstallSnapshot {
            term: Term(1),
            leader: BOB,
            last: at(1, 5),
            membership: membership.into(),
        },
    );
    me.step(Input::Campaign);
    me.sync();
    me.hear(BOB, granted(2));
    me.sync();
    me.hear(BOB, stored(2, 6));
    assert_eq!((me.raft.role(), me.raft.commit_index()), (Role::Leader, Index(5)));
}
