//! Tests of the handshake of peers, and of the changes of links.

use super::*;
use crate::apply::applied_members::AppliedMembers;
use crate::port::StopReason;
use driftless_codec::PeerAddress;
use driftless_codec::Version;
use driftless_codec::frame::{BootHistory, DiskId, DiskOrigin, Hello, HelloRefusal, HelloReply};
use driftless_raft::{Index, Membership, Position, Term, Zone};

pub(super) const HISTORY: BootHistory = BootHistory([0; BootHistory::KEPT]);
pub(super) const A: NodeId = NodeId(1);
pub(super) const B: NodeId = NodeId(2);
pub(super) const SETUP: Setup = Setup { promise_us: 1_000_000, zone: Zone(3) };

pub(super) fn links(node_id: NodeId, incarnation: u64, known_peers: &[(NodeId, u64)]) -> Peers {
    let identity = Identity::new(9, node_id, incarnation);
    let known = |&(id, incarnation): &(NodeId, u64)| {
        (id, KnownPeer { incarnation, boots: 1, ..known_peer() })
    };
    Peers::new(identity, 0, SETUP, GroupId(1), known_peers.iter().map(known).collect())
}

/// A peer that has acknowledged nothing.
pub(super) fn known_peer() -> KnownPeer {
    KnownPeer::default()
}

/// The members of the cluster of A and B, as one of them knows them.
pub(super) struct Group {
    pub(super) in_force: Membership,
    pub(super) in_force_at: Position,
    pub(super) applied_members: AppliedMembers,
    pub(super) named: BTreeMap<NodeId, String>,
}

impl Group {
    pub(super) fn new() -> Self {
        let in_force = Membership::of([A, B]);
        let applied_members = AppliedMembers::of(in_force.clone());
        Self { in_force, in_force_at: Position::ZERO, applied_members, named: BTreeMap::new() }
    }

    pub(super) fn view(&self, me: NodeId) -> MembershipView<'_> {
        let Self { in_force, in_force_at, applied_members, named } = self;
        let committed = (applied_members.membership(), *in_force_at);
        let (in_force_at, term, last) = (*in_force_at, Term(3), Index(8));
        MembershipView {
            me,
            term,
            last,
            in_force,
            in_force_at,
            committed,
            applied_members,
            named,
            leader: None,
        }
    }
}

/// The hello of A to B, with a data directory of this incarnation.
pub(super) fn hello(incarnation: u64) -> Hello {
    let disk = DiskId {
        incarnation,
        boots: 1,
        nonce: 0,
        boot_history: HISTORY,
        origin: DiskOrigin::First,
    };
    let address = String::new();
    let (term, last) = (Term(3), Index(8));
    let version = Version::NEWEST;
    Hello { cluster_id: 9, node_id: A, disk, to: B, address, setup: SETUP, term, last, version }
}

/// Whether B accepts this hello of A. The link is closed again.
pub(super) fn is_accepted(b: &mut Peers, group: &Group, hello: Hello) -> bool {
    let mut actions = Vec::new();
    b.accepted(LinkId(5));
    b.on_handshake(LinkId(5), &PeerFrame::Hello(hello), group.view(B), &mut actions);
    for action in std::mem::take(&mut actions) {
        if let Action::Log(LogJob::RememberPeer { peer, known }) = action {
            b.peer_persisted(peer, known, group.view(B), &mut actions);
        }
    }
    let is_accepted = b.sender(LinkId(5)) == Some(A);
    b.closed(LinkId(5), &mut actions);
    is_accepted
}

/// Returns the frames that `actions` write, decoded, and the other actions.
pub(super) fn split(actions: &mut Vec<Action>) -> (Vec<PeerFrame>, Vec<Action>) {
    let mut frames = Vec::new();
    let mut rest = Vec::new();
    for action in actions.drain(..) {
        match action {
            Action::Write { frame, .. } => {
                let bytes = frame.parts.concat().into();
                frames.push(PeerFrame::decode(&bytes).expect("a valid frame").1);
            }
            other => rest.push(other),
        }
    }
    (frames, rest)
}

/// A connects to B. The link has the number 1 at A, and the number 5 at B.
pub(super) fn call(a: &mut Peers, b: &mut Peers) -> (Vec<Action>, Vec<Action>, LinkChange) {
    let group = Group::new();
    let mut actions = Vec::new();
    a.connected(LinkId(1), B, group.view(A), &mut actions);
    let (hello, _) = split(&mut actions);
    b.accepted(LinkId(5));
    b.on_handshake(LinkId(5), &hello[0], group.view(B), &mut actions);
    let (mut reply, mut at_b) = split(&mut actions);
    if reply.is_empty() {
        let Some(Action::Log(LogJob::RememberPeer { known, .. })) = at_b.first() else {
            panic!("{at_b:?}")
        };
        b.peer_persisted(A, *known, group.view(B), &mut actions);
        let (late, more) = split(&mut actions);
        reply = late;
        at_b.extend(more);
    }
    let mut change = a.on_handshake(LinkId(1), &reply[0], group.view(A), &mut actions);
    if let Some(Action::Log(LogJob::RememberPeer { known, .. })) = actions.last() {
        let known = *known;
        change = a.peer_persisted(B, known, group.view(A), &mut actions)[0];
    }
    (actions, at_b, change)
}

#[test]
fn a_hello_for_another_cluster_or_member_is_refused_with_the_reason() {
    let (mut b, group) = (links(B, 22, &[]), Group::new());
    let good = hello(1);
    for (hello, refusal) in [
        (Hello { cluster_id: 8, ..good.clone() }, HelloRefusal::Cluster),
        (Hello { to: A, ..good.clone() }, HelloRefusal::NotMe),
        (Hello { node_id: B, ..good.clone() }, HelloRefusal::NotAMember),
    ] {
        let mut actions = Vec::new();
        b.accepted(LinkId(7));
        b.on_handshake(LinkId(7), &PeerFrame::Hello(hello), group.view(B), &mut actions);
        let (frames, _) = split(&mut actions);
        assert!(
            matches!(frames[0], PeerFrame::HelloReply(HelloReply { refusal: Some(r), .. }) if r == refusal)
        );
        assert!(!b.is_open(LinkId(7)));
    }
}

#[test]
fn a_new_connection_replaces_the_old_one() {
    let (mut b, group) = (links(B, 22, &[(A, 11)]), Group::new());
    let hello = PeerFrame::Hello(hello(11));
    let mut actions = Vec::new();
    for link in [LinkId(5), LinkId(6)] {
        b.accepted(link);
        b.on_handshake(link, &hello, group.view(B), &mut actions);
    }
    assert_eq!(b.sender(LinkId(5)), None, "frames of the older link are ignored");
    assert_eq!(b.sender(LinkId(6)), Some(A));
    assert_eq!(b.closed(LinkId(5), &mut actions), LinkChange::None);
    assert_eq!(b.closed(LinkId(6), &mut actions), LinkChange::Lost(A));
}

#[test]
fn an_unexpected_frame_closes_the_link() {
    let (mut b, group) = (links(B, 22, &[(A, 11)]), Group::new());
    let mut actions = Vec::new();
    b.accepted(LinkId(5));
    b.on_handshake(LinkId(5), &PeerFrame::Forward { entries: vec![] }, group.view(B), &mut actions);
    assert!(matches!(actions.last(), Some(Action::Close { link: LinkId(5) })));
    assert!(!b.is_open(LinkId(5)));
}

/// The log contains a new address of A. B lags behind, and has received only the old address.
#[test]
fn a_peer_with_an_outdated_address_is_connected_to_again() {
    let (mut a, mut group) = (links(A, 11, &[(B, 22)]), Group::new());
    group.named = [(A, "a:1".into()), (B, "b:1".into())].into();
    let call = |a: &mut Peers, group: &Group, link| {
        let mut actions = Vec::new();
        a.connected(link, B, group.view(A), &mut actions);
        let disk = DiskId {
            incarnation: 22,
            boots: 1,
            nonce: 0,
            boot_history: HISTORY,
            origin: DiskOrigin::First,
        };
        let (version, machine_version) = (Version::NEWEST, Some(0));
        let reply = HelloReply {
            cluster_id: 9,
            node_id: B,
            disk,
            refusal: None,
            is_too_old: false,
            version,
            machine_version,
            founding: 0,
        };
        a.on_handshake(link, &PeerFrame::HelloReply(reply), group.view(A), &mut actions);
        assert!(a.reaches(B));
        let frames = split(&mut actions).0;
        let [PeerFrame::Hello(hello)] = &frames[..] else { panic!("{frames:?}") };
        hello.address.clone()
    };
    let update = |a: &mut Peers, group: &Group| {
        let mut actions = Vec::new();
        let lost = a.update(Time(0), 0, group.view(A), &mut actions);
        let closed = actions.iter().any(|it| matches!(it, Action::Close { link: LinkId(1) }));
        assert_eq!(lost, if closed { vec![LinkChange::Lost(B)] } else { vec![] });
        closed
    };
    update(&mut a, &group);
    assert_eq!(call(&mut a, &group, LinkId(1)), "a:1");
    assert!(!update(&mut a, &group), "the address is unchanged");
    group
        .applied_members
        .apply_address(Index(1), PeerAddress { node_id: A, address: "a:2".into() });
    // While B is connected to A, it needs no new address.
    let mut actions = Vec::new();
    a.accepted(LinkId(9));
    let disk = DiskId {
        incarnation: 22,
        boots: 1,
        nonce: 0,
        boot_history: HISTORY,
        origin: DiskOrigin::First,
    };
    let hello = Hello { node_id: B, to: A, disk, ..hello(22) };
    a.on_handshake(LinkId(9), &PeerFrame::Hello(hello), group.view(A), &mut actions);
    assert_eq!(a.sender(LinkId(9)), Some(B));
    assert!(!update(&mut a, &group));
    a.closed(LinkId(9), &mut actions);
    assert!(update(&mut a, &group));
    assert!(!a.reaches(B));
    assert_eq!(call(&mut a, &group, LinkId(2)), "a:1,a:2");
    assert!(!update(&mut a, &group), "B has received both addresses");
}

/// A leader does not connect to callers that are not members. When it no longer leads, the caller
/// may be the new leader, and must receive replies.
#[test]
fn a_former_leader_connects_to_its_callers() {
    let (mut b, mut group) = (links(B, 22, &[(A, 11)]), Group::new());
    group.in_force = Membership::of([B]);
    group.applied_members = AppliedMembers::of(group.in_force.clone());
    let mut actions = Vec::new();
    b.accepted(LinkId(5));
    let hello = Hello { address: "a:1".into(), ..hello(11) };
    b.on_handshake(LinkId(5), &PeerFrame::Hello(hello), group.view(B), &mut actions);
    if let Some(Action::Log(LogJob::RememberPeer { peer, known })) = actions.pop() {
        b.peer_persisted(peer, known, group.view(B), &mut actions);
    }
    assert_eq!(b.sender(LinkId(5)), Some(A));
    let dials = |b: &mut Peers, leader| {
        let mut actions = Vec::new();
        b.update(Time(0), 0, MembershipView { leader, ..group.view(B) }, &mut actions);
        actions.iter().any(|it| matches!(it, Action::Dial { peer: A, address } if address == "a:1"))
    };
    assert!(!dials(&mut b, Some(B)));
    assert!(dials(&mut b, None));
}

/// The peers and the addresses that these actions dial.
fn dials_in(actions: &[Action]) -> Vec<(u64, &str)> {
    let mut dials = Vec::new();
    for action in actions {
        if let Action::Dial { peer, address } = action {
            dials.push((peer.0, address.as_str()));
        }
    }
    dials
}

#[test]
fn a_member_without_a_leader_asks_each_address_in_turn() {
    let mut b = links(B, 22, &[]);
    let mut group = Group::new();
    group.named = BTreeMap::from([(A, "a:1,a:2".into()), (B, "b:1".into())]);
    let mut actions = Vec::new();
    for (now, expected) in
        [(0, None), (19, None), (20, Some("a:1")), (30, Some("a:2")), (40, None), (60, Some("a:1"))]
    {
        actions.clear();
        b.search(Time(now), 10, group.view(B), &mut actions);
        let asked = actions.iter().find_map(|action| match action {
            Action::LookUp { own: B, address } => Some(address.as_str()),
            _ => None,
        });
        assert_eq!(asked, expected, "at {now}");
    }

    b.end_search(&mut actions);
    assert!(matches!(actions.last(), Some(Action::HangUp { peer: B })));
    assert_eq!(b.search_deadline(), None);
}

#[test]
fn a_lookup_adds_addresses_only_from_the_own_cluster_and_stores_none() {
    for (cluster_id, expected) in [(9, vec![(1, "a:1,a:2"), (3, "c:1")]), (8, vec![(1, "a:1")])] {
        let mut b = links(B, 22, &[]);
        let mut group = Group::new();
        group.named = BTreeMap::from([(A, "a:1".into())]);
        let addresses =
            BTreeMap::from([(A, "a:2".into()), (B, "b:9".into()), (NodeId(3), "c:1".into())]);
        let membership = group.in_force.clone();
        let reply = PeerFrame::LookupReply { cluster_id, member: None, membership, addresses };

        let mut actions = Vec::new();
        b.connected(LinkId(1), B, group.view(B), &mut actions);
        b.on_handshake(LinkId(1), &reply, group.view(B), &mut actions);
        b.update(Time(0), 0, group.view(B), &mut actions);
        assert_eq!(dials_in(&actions), expected);
        assert!(!actions.iter().any(|action| matches!(action, Action::Log(_))));
    }
}

#[test]
fn a_removed_member_is_refused_and_stops() {
    let (mut a, mut b) = (links(A, 11, &[(B, 22)]), links(B, 22, &[(A, 11)]));
    let (at_a, mut at_b) = (Group::new(), Group::new());
    at_b.in_force = Membership::of([B]);
    let mut actions = Vec::new();
    a.connected(LinkId(1), B, at_a.view(A), &mut actions);
    let (hello, _) = split(&mut actions);
    b.accepted(LinkId(5));
    b.on_handshake(LinkId(5), &hello[0], at_b.view(B), &mut actions);
    assert_eq!(b.sender(LinkId(5)), Some(A), "its removal is not applied yet");
    at_b.applied_members.apply_membership(Membership::of([B]));
    actions.clear();
    b.accepted(LinkId(6));
    b.on_handshake(LinkId(6), &hello[0], at_b.view(B), &mut actions);
    let (reply, _) = split(&mut actions);
    a.on_handshake(LinkId(1), &reply[0], at_a.view(A), &mut actions);
    assert!(matches!(actions.last(), Some(Action::Stop(StopReason::Removed))), "{actions:?}");
}

#[test]
fn a_lookup_by_address_returns_the_members() {
    let (mut b, mut group) = (links(B, 22, &[]), Group::new());
    group.named = BTreeMap::from([(A, "http://a:1,http://a:2/".into()), (B, "b:1".into())]);
    for (own, expected) in [("http://a:2", Some(A)), ("b:1", Some(B)), ("c:1", None), ("", None)] {
        let mut actions = Vec::new();
        b.accepted(LinkId(5));
        let lookup = PeerFrame::Lookup { address: own.into() };
        b.on_handshake(LinkId(5), &lookup, group.view(B), &mut actions);
        let (frames, rest) = split(&mut actions);
        let [PeerFrame::LookupReply { cluster_id: 9, member, membership, addresses }] = &frames[..]
        else {
            panic!("{frames:?}")
        };
        assert_eq!((*member, membership, addresses), (expected, &group.in_force, &group.named));
        assert!(matches!(rest[..], [Action::Close { link: LinkId(5) }]));
    }
}
