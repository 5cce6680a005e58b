//! Clusters with the same name that were bootstrapped separately.

use super::tests::{A, B, Group, SETUP, call, hello, is_accepted, links, split};
use super::*;
use driftless_codec::BootstrapId;
use driftless_raft::Membership;

/// A member of the cluster that these members founded.
fn founder(id: NodeId, incarnation: u64, founders: &[NodeId], random: u64) -> Peers {
    let mut identity = Identity::new(9, id, incarnation);
    let members = Membership::of(founders.iter().copied());
    identity.cluster.founding = BootstrapId::by(&members).completed(random);
    Peers::new(identity, 0, SETUP, GroupId(1), BTreeMap::new())
}

#[test]
fn members_of_two_foundings_refuse_each_other() {
    for founders in [&[A][..], &[A, B]] {
        let mut a = founder(A, 11, founders, 1);
        let mut b = founder(B, 22, &[A, B], 2);
        let (mut at_a, _, change) = call(&mut a, &mut b);
        assert_eq!(change, LinkChange::None);
        let (frames, at_a) = split(&mut at_a);
        assert!(
            matches!(
                at_a[..],
                [Action::Report(Report::FoundedSeparately { peer: B }), Action::Close { .. }]
            ),
            "{at_a:?}"
        );

        // B receives the refusal, and forgets the identity of A.
        let [PeerFrame::HelloReply(refusal)] = &frames[..] else { panic!("{frames:?}") };
        let (group, mut at_b) = (Group::new(), Vec::new());
        b.refused_by_caller(LinkId(5), refusal, group.view(B), &mut at_b);
        assert!(
            matches!(at_b[0], Action::Report(Report::FoundedSeparately { peer: A })),
            "{at_b:?}"
        );
        let forgets = |action: &Action| match action {
            Action::Log(LogJob::RememberPeer { peer: A, known }) => *known == KnownPeer::default(),
            _ => false,
        };
        assert!(at_b.iter().any(forgets), "{at_b:?}");

        // From now on, B refuses this data directory of A, and accepts only a new one.
        assert!(!is_accepted(&mut b, &group, hello(11)));
        assert!(is_accepted(&mut b, &group, hello(12)));
    }
}

#[test]
fn a_new_member_keeps_only_the_links_to_the_bootstrap_that_it_learns() {
    for (random, keeps_link) in [(2, true), (3, false)] {
        let mut a = links(A, 11, &[]);
        let mut b = founder(B, 22, &[A, B], 2);
        call(&mut a, &mut b);
        assert!(a.reaches(B));

        a.cluster.known.founding = BootstrapId::by(&Membership::of([A, B])).completed(random);
        a.update(Time(0), 0, Group::new().view(A), &mut Vec::new());
        assert_eq!(a.reaches(B), keeps_link);
    }
}

/// The bootstrap IDs that `actions` send.
fn offers(actions: Vec<Action>) -> Vec<BootstrapId> {
    let offer = |action| {
        let Action::Write { frame, .. } = action else { return None };
        match PeerFrame::decode_owned(frame.parts.concat().into()) {
            Ok((_, PeerFrame::Bootstrap(id))) => Some(id),
            _ => None,
        }
    };
    actions.into_iter().filter_map(offer).collect()
}

#[test]
fn a_new_member_takes_the_bootstrap_id_from_a_delegate_that_was_empty_at_their_handshake() {
    let (leader, stranger) = (NodeId(3), NodeId(4));
    let recovered = BootstrapId::by(&Membership::of([leader])).completed(7);
    let (mut delegate, mut joiner) = (links(A, 11, &[]), links(B, 22, &[]));
    call(&mut delegate, &mut joiner);

    let mut actions = Vec::new();
    delegate.note_offered_bootstrap(leader, recovered);
    delegate.adopt_bootstrap(leader, &mut actions);
    assert_eq!(offers(actions), [recovered]);

    // Only the sender of the first data counts.
    joiner.note_offered_bootstrap(stranger, BootstrapId(1));
    joiner.note_offered_bootstrap(A, recovered);
    joiner.adopt_bootstrap(A, &mut Vec::new());
    joiner.adopt_bootstrap(stranger, &mut Vec::new());
    assert_eq!(joiner.cluster.known.founding, recovered);
}

#[test]
fn only_a_member_without_a_bootstrap_id_is_offered_one() {
    for (mut b, expected) in [(links(B, 22, &[]), 1), (founder(B, 22, &[A, B], 1), 0)] {
        let (mut a, mut actions) = (founder(A, 11, &[A, B], 1), Vec::new());
        call(&mut a, &mut b);
        a.offer_bootstrap(B, &mut actions);
        assert_eq!(offers(actions).len(), expected);
    }
}

#[test]
fn a_refusal_by_another_bootstrap_does_not_stop_a_member() {
    // B knows another data directory of A, from an earlier cluster.
    let mut a = founder(A, 11, &[A, B], 1);
    let mut b = founder(B, 22, &[A, B], 2);
    let group = Group::new();
    assert!(is_accepted(&mut b, &group, hello(10)));
    let (at_a, ..) = call_refused(&mut a, &mut b, &group);
    assert!(!at_a.iter().any(|action| matches!(action, Action::Stop(_))), "{at_a:?}");
    let expected = Action::Report(Report::FoundedSeparately { peer: B });
    assert_eq!(format!("{:?}", at_a[0]), format!("{expected:?}"));
}

/// A connects to B, which refuses it.
fn call_refused(a: &mut Peers, b: &mut Peers, group: &Group) -> (Vec<Action>, Vec<Action>) {
    let mut actions = Vec::new();
    a.connected(LinkId(1), B, group.view(A), &mut actions);
    let (hello, _) = split(&mut actions);
    b.accepted(LinkId(6));
    b.on_handshake(LinkId(6), &hello[0], group.view(B), &mut actions);
    let (reply, at_b) = split(&mut actions);
    a.on_handshake(LinkId(1), &reply[0], group.view(A), &mut actions);
    (actions, at_b)
}
