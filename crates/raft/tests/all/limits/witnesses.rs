//! When a leader sends an entry to a witness. Carol is the witness. Bob and the leader are data
//! members.

use crate::one_member::{
    BOB, CAROL, ME, Member, TIMEOUT, append, at, elected, granted, permitted, plain, started,
    stored,
};
use driftless_raft::{
    Change, Config, Effect, Index, Input, Membership, Message, NodeId, Restored, Role, Term,
};

const DAVE: NodeId = NodeId(4);
const HEARTBEAT: u64 = 100_000;

fn with_witness(data: &[NodeId]) -> Membership {
    let mut membership = Membership::of(data.iter().copied().chain([CAROL]));
    membership.witnesses.insert(CAROL);
    membership
}

/// A leader whose second entry is not stored by any other member. All members have stored the first
/// one.
fn leading(config: Config) -> Member {
    let mut me = elected(config, with_witness(&[ME, BOB]));
    for follower in [BOB, CAROL] {
        me.hear(follower, stored(1, 1));
    }
    me.use_permissions();
    me.step(Input::Propose { count: 1 });
    me.step(Input::Sent { to: BOB, term: me.raft.term(), last: Index(2), bytes: 1 });
    me
}

/// The last entry that Carol may be sent.
fn sent_to_carol(effects: &[Effect]) -> Option<Index> {
    let sent = permitted(effects).into_iter().find(|(to, ..)| *to == CAROL);
    sent.map(|(.., last)| last)
}

#[test]
fn wi_1_a_witness_is_sent_only_entries_that_all_data_members_have_stored() {
    let mut me = leading(plain());
    assert_eq!(sent_to_carol(&me.sync()), None, "only the leader has stored it");
    assert_eq!(sent_to_carol(&me.hear(BOB, stored(1, 2))), Some(Index(2)));
    let mut me = leading(plain());
    assert_eq!(sent_to_carol(&me.hear(BOB, stored(1, 2))), None, "the leader has not stored it");
    assert_eq!(sent_to_carol(&me.sync()), Some(Index(2)));
}

/// The number of heartbeats until Carol is sent the entry that Bob has not stored.
fn heartbeats_until_sent(me: &mut Member, apart_us: u64, answers: bool) -> u64 {
    me.sync();
    for heartbeats in 1..20 {
        if sent_to_carol(&me.wait(apart_us)) == Some(Index(2)) {
            return heartbeats;
        }
        if answers {
            me.hear(BOB, stored(1, 1));
        }
    }
    panic!("the entry is never sent");
}

#[test]
fn wi_2_a_data_member_that_stores_nothing_goes_out_of_sync() {
    for answers in [false, true] {
        let heartbeats = heartbeats_until_sent(&mut leading(plain()), HEARTBEAT, answers);
        assert_eq!(heartbeats, 5, "half an election timeout; Bob responds: {answers}");
    }
    // If the leader itself was suspended, late responses do not show that a follower is down.
    assert_eq!(heartbeats_until_sent(&mut leading(plain()), 30 * HEARTBEAT, false), 5);
}

#[test]
fn a_disconnected_data_member_does_not_block_writes() {
    let mut me = leading(plain());
    me.sync();
    assert_eq!(sent_to_carol(&me.step(Input::Disconnected { peer: BOB })), Some(Index(2)));
    // Bob is connected again and has stored all entries, so the leader waits for him again.
    me.hear(BOB, stored(1, 2));
    me.use_permissions();
    me.step(Input::Propose { count: 1 });
    assert_eq!(sent_to_carol(&me.sync()), None);
}

#[test]
fn a_new_leader_does_not_wait_for_the_old_leader() {
    for is_reported in [true, false] {
        let config = Config { check_quorum: false, ..Config::new(ME) };
        let mut me = started(config, Restored::of(with_witness(&[ME, BOB])));
        me.hear(BOB, append(1, at(0, 0), &[], 0));
        if is_reported {
            me.step(Input::Disconnected { peer: BOB });
        }
        me.wait(3 * TIMEOUT);
        me.hear(CAROL, Message::PreVoteReply { term: Term(2), granted: true });
        me.sync();
        me.hear(CAROL, granted(2));
        assert_eq!(me.raft.role(), Role::Leader);
        assert_eq!(
            sent_to_carol(&me.sync()),
            Some(Index(1)),
            "connection loss reported: {is_reported}"
        );
    }
}

#[test]
fn a_leader_with_a_stalled_disk_does_not_wait_for_its_own_copy() {
    let mut me = leading(plain());
    me.hear(BOB, stored(1, 2));
    assert_eq!(sent_to_carol(&me.step(Input::DiskStalled)), Some(Index(2)));
}

#[test]
fn a_new_voter_does_not_block_writes_until_it_has_caught_up() {
    let mut me = leading(plain());
    me.sync();
    me.hear(BOB, stored(1, 2));
    me.use_permissions();
    me.hear(CAROL, stored(1, 2));
    let changes = vec![Change::AddVoter(DAVE)];
    me.step(Input::ChangeMembership { changes, forced: true });
    me.sync();
    assert_eq!(sent_to_carol(&me.hear(BOB, stored(1, 3))), Some(Index(3)));
    me.hear(DAVE, stored(1, 3));
    me.use_permissions();
    me.step(Input::Propose { count: 1 });
    me.sync();
    assert_eq!(sent_to_carol(&me.hear(BOB, stored(1, 4))), None, "Dave has not stored it");
    assert_eq!(sent_to_carol(&me.hear(DAVE, stored(1, 4))), Some(Index(4)));
}
