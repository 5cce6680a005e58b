//! Flow control by bytes and messages (thesis §10.2).

use crate::one_member::{BOB, CAROL, ME, Member, at, elected, permitted, stored};
use driftless_raft::progress::{Flow, Progress};
use driftless_raft::{Config, Effect, Index, Input, Membership, Message, NodeId, Round, Term};

/// The leader of term 1 with these settings. Bob and Carol have stored its first entry.
pub(crate) fn elected_leader(set: impl FnOnce(&mut Config)) -> Member {
    let mut config = Config { pre_vote: false, check_quorum: false, ..Config::new(ME) };
    set(&mut config);
    let mut me = elected(config, Membership::of([ME, BOB, CAROL]));
    me.use_permissions();
    me.hear(BOB, stored(1, 1));
    me.hear(CAROL, stored(1, 1));
    me
}

/// At most 100 bytes and 3 messages in flight to a follower, and 80 bytes per message.
fn small(config: &mut Config) {
    (config.inflight_bytes_max, config.inflight_messages_max) = (100, 3);
    config.message_bytes_max = 80;
}

/// The permission to send entries to Bob: the index before the first one, and the number of bytes.
pub(crate) fn to_bob(effects: &[Effect]) -> Option<(u64, u64)> {
    effects.iter().find_map(|effect| match effect {
        Effect::SendEntries { to: BOB, prev, bytes_max, .. } => Some((prev.index.0, *bytes_max)),
        _ => None,
    })
}

fn sent_to_bob(me: &mut Member, last: u64, bytes: u64) -> Option<(u64, u64)> {
    to_bob(&me.step(Input::Sent { to: BOB, term: Term(1), last: Index(last), bytes }))
}

pub(crate) fn bob(me: &Member) -> &Progress {
    me.raft.followers().find(|&(id, _)| id == BOB).unwrap().1
}

/// The number of bytes and of messages in flight to Bob.
fn in_flight(me: &Member) -> (u64, usize) {
    match bob(me).flow() {
        Flow::Replicate(window) => (window.bytes(), window.messages()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn inflight_bytes_are_limited_and_acknowledgements_free_whole_messages() {
    let mut me = elected_leader(small);
    assert_eq!(to_bob(&me.step(Input::Propose { count: 5 })), Some((1, 80)));
    assert_eq!(sent_to_bob(&mut me, 3, 60), Some((3, 40)));
    assert_eq!(in_flight(&me), (60, 1));
    assert_eq!(sent_to_bob(&mut me, 4, 40), None);
    assert_eq!(in_flight(&me), (100, 2));
    // This acknowledges a part of the first message.
    assert_eq!(to_bob(&me.hear(BOB, stored(1, 2))), None);
    assert_eq!(in_flight(&me), (100, 2));
    // This acknowledges the whole message.
    assert_eq!(to_bob(&me.hear(BOB, stored(1, 3))), Some((4, 60)));
    assert_eq!(in_flight(&me), (40, 1));
    // At least one entry is sent, even if it exceeds the limit.
    assert_eq!(sent_to_bob(&mut me, 5, 90), None);
    assert_eq!(in_flight(&me), (130, 2));
    assert_eq!(to_bob(&me.hear(BOB, stored(1, 4))), Some((5, 10)));
    assert_eq!(in_flight(&me), (90, 1));
}

#[test]
fn inflight_messages_are_limited() {
    let mut me = elected_leader(small);
    me.step(Input::Propose { count: 5 });
    assert_eq!(sent_to_bob(&mut me, 2, 1), Some((2, 80)));
    assert_eq!(sent_to_bob(&mut me, 3, 1), Some((3, 80)));
    assert_eq!(sent_to_bob(&mut me, 4, 1), None);
    assert_eq!(in_flight(&me), (3, 3));
    assert_eq!(to_bob(&me.hear(BOB, stored(1, 2))), Some((4, 80)));
}

#[test]
fn an_acknowledgement_does_not_void_a_permission_for_later_entries() {
    let mut me = elected_leader(small);
    me.step(Input::Propose { count: 4 });
    sent_to_bob(&mut me, 3, 10);
    // The entries from 4 on are permitted, and now all earlier ones are acknowledged.
    me.hear(BOB, stored(1, 3));
    sent_to_bob(&mut me, 5, 10);
    assert_eq!((bob(&me).next_index(), in_flight(&me)), (Index(6), (10, 1)));
}

#[test]
fn a_rejection_voids_the_open_permission() {
    let mut me = elected_leader(small);
    me.step(Input::Propose { count: 4 });
    sent_to_bob(&mut me, 3, 10);
    // The entries from 4 on are permitted. But Bob lacks entry 3, so the leader continues with
    // entry 2.
    let (prev_log, hint) = (at(1, 3), at(1, 1));
    let rejected = Message::AppendRejected { term: Term(1), round: Round(1), prev_log, hint };
    assert_eq!(to_bob(&me.hear(BOB, rejected)), None);
    // The entries that were sent with the old permission do not change next_index.
    assert_eq!(sent_to_bob(&mut me, 5, 10), Some((1, 80)));
    assert_eq!(*bob(&me).flow(), Flow::Probe { sent: false });
}

#[test]
fn a_probed_follower_is_sent_one_message_at_a_time() {
    let mut me = elected_leader(small);
    me.step(Input::Disconnected { peer: BOB });
    assert_eq!(to_bob(&me.step(Input::Propose { count: 2 })), None);
    // Bob responds to a heartbeat, and has the entries before next_index.
    assert_eq!(to_bob(&me.hear(BOB, stored(1, 1))), Some((1, 80)));
    assert_eq!(sent_to_bob(&mut me, 2, 1), Some((2, 80)));
}

#[test]
fn each_follower_has_its_own_window() {
    let mut me = elected_leader(small);
    me.step(Input::Propose { count: 2 });
    sent_to_bob(&mut me, 3, 100);
    let (term, last) = (Term(1), Index(2));
    let effects = me.step(Input::Sent { to: CAROL, term, last, bytes: 10 });
    let carol: Vec<(NodeId, _, _)> = permitted(&effects);
    assert_eq!(carol, [(CAROL, at(1, 2), Index(3))]);
}
