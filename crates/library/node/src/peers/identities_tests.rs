//! Tests of `identities.rs`, through the handshake: which data directories of a peer are
//! accepted.

use super::tests::{A, B, Group, HISTORY, call, hello, is_accepted, known_peer, links, split};
use super::*;
use crate::apply::applied_members::AppliedMembers;
use crate::port::StopReason;
use driftless_codec::BootstrapId;
use driftless_codec::frame::{DiskOrigin, HelloRefusal, HelloReply};
use driftless_raft::{Index, Membership, Position, Term};

#[test]
fn new_peers_are_persisted_before_their_frames_are_accepted() {
    let (mut a, mut b) = (links(A, 11, &[]), links(B, 22, &[]));
    let (at_a, at_b, change) = call(&mut a, &mut b);
    assert!(
        matches!(at_a[0], Action::Log(LogJob::RememberPeer { peer: B, known }) if known.incarnation == 22)
    );
    assert!(
        matches!(at_b[0], Action::Log(LogJob::RememberPeer { peer: A, known }) if known.incarnation == 11)
    );
    assert_eq!(change, LinkChange::Reached(B));
    assert_eq!(b.sender(LinkId(5)), Some(A));
    assert_eq!(a.sender(LinkId(1)), None, "A only writes to the link that it opened");
}

#[test]
fn a_member_with_a_new_data_directory_is_refused_and_stops() {
    let (mut a, mut b) = (links(A, 12, &[]), links(B, 22, &[(A, 11)]));
    let (at_a, _, change) = call(&mut a, &mut b);
    assert_eq!(change, LinkChange::None);
    assert!(
        matches!(at_a.last(), Some(Action::Stop(StopReason::UnknownIncarnation { peer: B }))),
        "{at_a:?}"
    );
    assert_eq!(b.sender(LinkId(5)), None);
}

#[test]
fn a_peer_that_replies_with_a_new_data_directory_is_disconnected() {
    let (mut a, mut b) = (links(A, 11, &[(B, 21)]), links(B, 22, &[(A, 11)]));
    let (at_a, _, change) = call(&mut a, &mut b);
    assert_eq!(change, LinkChange::None);
    assert!(at_a.iter().any(|action| {
        matches!(action, Action::Report(Report::PeerLostItsDisk { peer: B, .. }))
    }));
    assert!(!a.reaches(B));
}

/// The peers that it would connect to may all be gone. Then it learns this from its callers.
#[test]
fn a_member_with_a_new_data_directory_stops_if_a_caller_refuses_it() {
    let group = Group::new();
    let others = Group { in_force: Membership::of([NodeId(8), B]), ..Group::new() };
    let stop = |action: &Action| {
        matches!(action, Action::Stop(StopReason::UnknownIncarnation { peer: A }))
    };
    let mut without_a = Group { in_force: others.in_force.clone(), ..Group::new() };
    without_a.applied_members.apply_membership(others.in_force.clone());
    for (known, stops) in [(&group, true), (&others, true), (&without_a, false)] {
        let (mut a, mut b) = (links(A, 11, &[(B, 21)]), links(B, 22, &[(A, 11)]));
        let (at_a, at_b, _) = call_and_refuse(&mut a, &mut b);
        assert!(at_a.iter().any(|it| matches!(it, Action::Close { link: LinkId(1) })));
        let [PeerFrame::HelloReply(refusal)] = &at_b[..] else { panic!("{at_b:?}") };
        let mut actions = Vec::new();
        let change = b.refused_by_caller(LinkId(5), refusal, known.view(B), &mut actions);
        assert_eq!(change, LinkChange::Lost(A));
        assert_eq!(actions.iter().any(stop), stops, "{actions:?}");
        assert!(!b.is_open(LinkId(5)));
    }
    // A reply without a refusal is unexpected on an open link.
    let (mut b, mut actions) = (links(B, 22, &[(A, 11)]), Vec::new());
    b.accepted(LinkId(5));
    b.on_handshake(LinkId(5), &PeerFrame::Hello(hello(11)), group.view(B), &mut actions);
    let (mut frames, _) = split(&mut actions);
    let Some(PeerFrame::HelloReply(reply)) = frames.pop() else { panic!("no reply") };
    let reply = HelloReply { node_id: A, ..reply };
    b.refused_by_caller(LinkId(5), &reply, group.view(B), &mut actions);
    assert!(!actions.iter().any(|it| matches!(it, Action::Stop(_))));
    assert!(!b.is_open(LinkId(5)));
}

/// A connects to B. Returns the actions of A, and the frames that it writes after B's reply.
fn call_and_refuse(a: &mut Peers, b: &mut Peers) -> (Vec<Action>, Vec<PeerFrame>, LinkChange) {
    let (group, mut actions) = (Group::new(), Vec::new());
    a.connected(LinkId(1), B, group.view(A), &mut actions);
    let (hello, _) = split(&mut actions);
    b.accepted(LinkId(5));
    b.on_handshake(LinkId(5), &hello[0], group.view(B), &mut actions);
    let (reply, _) = split(&mut actions);
    let change = a.on_handshake(LinkId(1), &reply[0], group.view(A), &mut actions);
    let (frames, rest) = split(&mut actions);
    (rest, frames, change)
}

/// The link of the first one may close before its identity is persisted. The second one must not be
/// accepted when that write completes.
#[test]
fn the_first_of_two_data_directories_with_one_id_is_accepted() {
    let (mut b, group) = (links(B, 22, &[]), Group::new());
    let hello = |incarnation| PeerFrame::Hello(hello(incarnation));
    let mut actions = Vec::new();
    b.accepted(LinkId(5));
    b.on_handshake(LinkId(5), &hello(11), group.view(B), &mut actions);
    b.closed(LinkId(5), &mut actions);
    b.accepted(LinkId(6));
    b.on_handshake(LinkId(6), &hello(12), group.view(B), &mut actions);
    let first = KnownPeer { incarnation: 11, boots: 1, ..known_peer() };
    b.peer_persisted(A, first, group.view(B), &mut actions);
    assert!(!b.is_open(LinkId(6)), "it was refused");
    b.accepted(LinkId(7));
    b.on_handshake(LinkId(7), &hello(11), group.view(B), &mut actions);
    assert_eq!(b.sender(LinkId(7)), Some(A));
    let remembers = |action: &&Action| matches!(action, Action::Log(LogJob::RememberPeer { .. }));
    assert_eq!(actions.iter().filter(remembers).count(), 1);
}

/// An older copy of a data directory may lack votes and acknowledgements of the member. So may
/// copies that two processes use.
#[test]
fn an_older_copy_of_a_data_directory_is_refused() {
    let (mut b, group) = (links(B, 22, &[]), Group::new());
    let mut call = |boots, nonce| {
        let mut actions = Vec::new();
        let mut hello = hello(11);
        (hello.disk.boots, hello.disk.nonce) = (boots, nonce);
        b.accepted(LinkId(5));
        b.on_handshake(LinkId(5), &PeerFrame::Hello(hello), group.view(B), &mut actions);
        for action in std::mem::take(&mut actions) {
            match action {
                Action::Log(LogJob::RememberPeer { peer, known }) => {
                    b.peer_persisted(peer, known, group.view(B), &mut actions);
                }
                other => actions.push(other),
            }
        }
        let accepted = b.sender(LinkId(5)) == Some(A);
        b.closed(LinkId(5), &mut actions);
        (accepted, split(&mut actions).0)
    };
    let older = |frames: Vec<PeerFrame>| {
        let refusal = Some(HelloRefusal::OlderDisk);
        matches!(&frames[..], [PeerFrame::HelloReply(reply)] if reply.refusal == refusal)
    };
    assert!(call(4, 1).0);
    assert!(call(4, 1).0, "another link of the same process");
    assert!(call(6, 2).0, "it was restarted several times");
    let (accepted, frames) = call(5, 3);
    assert!(!accepted && older(frames), "restarted with an older copy");
    let (accepted, frames) = call(6, 4);
    assert!(!accepted && older(frames), "started with a copy of the directory in use");
    assert!(call(6, 2).0);
}

/// A member with a new disk is accepted only after the cluster has re-admitted it as a learner.
#[test]
fn a_replaced_disk_is_accepted_after_its_readmission() {
    let (mut b, mut group) = (links(B, 22, &[(A, 11)]), Group::new());
    let call_with = |b: &mut Peers, group: &Group, incarnation, origin| {
        let mut hello = hello(incarnation);
        hello.disk.origin = origin;
        is_accepted(b, group, hello)
    };
    let call = |b: &mut Peers, group: &Group, origin| call_with(b, group, 12, origin);
    let readmitted = |index| DiskOrigin::Readmitted { as_of: Position::new(1, index) };
    let readmit = |group: &mut Group, incarnation, index| {
        let readmit = driftless_raft::Change::Readmit { id: A, incarnation };
        group.in_force = group.in_force.changed(&[readmit]).unwrap();
        group.in_force_at = Position::new(1, index);
    };
    assert!(!call(&mut b, &group, DiskOrigin::Replacement));
    assert_eq!(b.identities.lost(&group.in_force), [(A, 12)], "the leader can re-admit it");
    assert!(!call(&mut b, &group, DiskOrigin::First), "it does not report a replacement");
    readmit(&mut group, 12, 5);
    assert!(b.identities.lost(&group.in_force).is_empty());
    assert!(call(&mut b, &group, DiskOrigin::Replacement));

    // A member without that entry may have to receive it from A itself.
    let (mut behind, mut group) = (links(B, 22, &[(A, 11)]), Group::new());
    assert!(call(&mut behind, &group, readmitted(5)));
    // Now the old disk is refused.
    let mut actions = Vec::new();
    behind.accepted(LinkId(6));
    behind.on_handshake(LinkId(6), &PeerFrame::Hello(hello(11)), group.view(B), &mut actions);
    assert!(!behind.is_open(LinkId(6)));

    // The member loses this disk as well, and later another one. The disk that knows more of the
    // log is the latest.
    readmit(&mut group, 12, 5);
    assert!(!call_with(&mut behind, &group, 13, DiskOrigin::First));
    assert!(!call_with(&mut behind, &group, 13, readmitted(4)), "re-admitted before");
    assert!(call_with(&mut behind, &group, 13, readmitted(6)), "re-admitted after");
    readmit(&mut group, 14, 9);
    assert!(!call_with(&mut behind, &group, 13, readmitted(8)), "although it was accepted before");
    assert!(call_with(&mut behind, &group, 14, readmitted(9)));
}

#[test]
fn a_replaced_disk_must_call_again_after_the_readmission_of_another_one() {
    let (mut b, mut group) = (links(B, 22, &[(A, 11)]), Group::new());
    let mut replacement = hello(12);
    replacement.disk.origin = DiskOrigin::Replacement;
    assert!(!is_accepted(&mut b, &group, replacement.clone()));

    let readmit = driftless_raft::Change::Readmit { id: A, incarnation: 13 };
    group.in_force = group.in_force.changed(&[readmit]).unwrap();
    assert_eq!(b.identities.waiting(&group.in_force).next(), None);
    assert!(!is_accepted(&mut b, &group, replacement));
    assert_eq!(b.identities.waiting(&group.in_force).next(), Some((A, 12)));
}

/// A peer that lags may not know of the re-admission yet, and refuse the member. The member
/// continues as long as the other peers form a quorum.
#[test]
fn a_readmitted_member_stops_only_if_no_quorum_can_accept_it() {
    const C: NodeId = NodeId(3);
    let readmit = driftless_raft::Change::Readmit { id: A, incarnation: 12 };
    let in_force = Membership::of([A, B, C]).changed(&[readmit]).unwrap();
    let in_force = in_force.changed(&[driftless_raft::Change::Promote(A)]).unwrap();
    let applied_members = AppliedMembers::of(in_force.clone());
    let group = Group { in_force, applied_members, ..Group::new() };
    let identity = Identity { replacement: true, ..Identity::new(9, A, 12) };
    for (refusals, stops) in [
        (&[B][..], false),
        (&[B, B], false),
        (&[B, C], true),
        // C accepts the member after it has learned of the re-admission.
        (&[C, B], false),
    ] {
        let mut a = Peers::new(identity.clone(), 0, Setup::default(), GroupId(1), BTreeMap::new());
        let mut actions = Vec::new();
        for (at, &peer) in refusals.iter().enumerate() {
            if at > 0 && refusals[0] == C {
                a.open(LinkId(9), C, false, group.view(A), &mut actions);
            }
            let refusal = HelloRefusal::Incarnation;
            a.refused(LinkId(at as u64), peer, &reply_of_b(), refusal, group.view(A), &mut actions);
        }
        let stop = |it: &Action| matches!(it, Action::Stop(StopReason::UnknownIncarnation { .. }));
        assert_eq!(actions.iter().any(stop), stops, "{refusals:?}: {actions:?}");
    }

    // Refusals count only if their links were opened after the re-admission.
    for (at_hello, stops) in [(&Group::new(), false), (&group, true)] {
        let mut a = Peers::new(identity.clone(), 0, Setup::default(), GroupId(1), BTreeMap::new());
        let mut actions = Vec::new();
        for peer in [B, C] {
            a.connected(LinkId(peer.0), peer, at_hello.view(A), &mut actions);
        }
        for peer in [B, C] {
            a.refused(
                LinkId(peer.0),
                peer,
                &reply_of_b(),
                HelloRefusal::Incarnation,
                group.view(A),
                &mut actions,
            );
        }
        assert_eq!(actions.iter().any(|it| matches!(it, Action::Stop(_))), stops, "{actions:?}");
    }
}

fn reply_of_b() -> HelloReply {
    links(B, 22, &[]).hello_reply(None, Group::new().view(B))
}

#[test]
fn only_a_peer_that_may_have_entries_stops_an_established_member() {
    let empty = 1 << 32;
    let established = empty + 1;
    for (own, founding, stops) in [
        (established, established, true),
        (empty, empty, true),
        (empty, established, true),
        (established, empty, false),
        (established, 0, false),
    ] {
        let mut a = links(A, 11, &[]);
        a.cluster.known.founding = BootstrapId(own);
        let reply = HelloReply { founding, ..reply_of_b() };
        let mut actions = Vec::new();
        a.refused(
            LinkId(1),
            B,
            &reply,
            HelloRefusal::OlderDisk,
            Group::new().view(A),
            &mut actions,
        );
        let has_stopped = actions.iter().any(|action| matches!(action, Action::Stop(_)));
        assert_eq!(has_stopped, stops, "{own:x}, {reply:?}");
    }
}

/// A copy that was made after the last start has the same number of starts. But it lacks what the
/// member has acknowledged since.
#[test]
fn a_copy_that_lacks_acknowledged_state_is_refused() {
    let check_disk = |acknowledged: &[((u64, u64), u64)], (term, last)| {
        let (mut b, group) = (links(B, 22, &[(A, 11)]), Group::new());
        for &((term, stored), commit_index) in acknowledged {
            let acknowledged = (Term(term), Index(stored));
            b.identities.record_acknowledged(
                A,
                acknowledged.0,
                acknowledged.1,
                Index(commit_index),
            );
        }
        // The acknowledged state survives a restart of B.
        let known = b.identities.disconnected(A).expect("B knows A");
        b.identities = PeerIdentities::new([(A, known)].into());
        let mut hello = hello(11);
        (hello.disk.boots, hello.term, hello.last) = (2, Term(term), Index(last));
        let mut actions = Vec::new();
        b.accepted(LinkId(5));
        b.on_handshake(LinkId(5), &PeerFrame::Hello(hello), group.view(B), &mut actions);
        let is_refused = |it: &Action| {
            let refusal = HelloRefusal::OlderDisk;
            matches!(it, Action::Report(Report::CallerRefused { refusal: why, .. }) if *why == refusal)
        };
        !actions.iter().any(is_refused)
    };
    let stored = &[((3, 9), 7)];
    assert!(check_disk(stored, (3, 9)));
    assert!(!check_disk(stored, (3, 8)), "it has stored entry 9 in this term");
    assert!(check_disk(stored, (4, 8)), "a later leader may have truncated entries");
    assert!(!check_disk(stored, (4, 6)), "committed entries are never truncated");
    assert!(!check_disk(stored, (2, 9)), "it has been in term 3");
    let voted = &[((3, 9), 7), ((5, 0), 7)];
    assert!(!check_disk(voted, (4, 9)), "it has voted in term 5");
    assert!(check_disk(voted, (5, 7)));
}

#[test]
fn acknowledged_state_is_kept_when_a_peer_reconnects() {
    let (mut b, group) = (links(B, 22, &[(A, 11)]), Group::new());
    b.identities.record_acknowledged(A, Term(3), Index(8), Index(8));
    let mut call = |boots, last| {
        let mut hello = hello(11);
        (hello.disk.boots, hello.last) = (boots, Index(last));
        is_accepted(&mut b, &group, hello)
    };
    assert!(call(2, 8));
    assert!(!call(3, 7));
}

/// The write may take long or wait for a full disk. The peer must be able to reconnect meanwhile.
#[test]
fn a_known_peer_can_reconnect_before_its_state_is_persisted() {
    let (mut b, group) = (links(B, 22, &[(A, 11)]), Group::new());
    let mut actions = Vec::new();
    for link in [LinkId(5), LinkId(6)] {
        b.accepted(link);
        b.on_handshake(link, &PeerFrame::Hello(hello(11)), group.view(B), &mut actions);
        assert_eq!(b.sender(link), Some(A));
        b.identities.record_acknowledged(A, Term(3), Index(link.0), Index(0));
        actions.clear();
        b.closed(link, &mut actions);
        assert!(matches!(actions[..], [Action::Log(LogJob::RememberPeer { peer: A, .. })]));
    }
}

/// A copy counts its starts too, and soon reaches the number of the newest directory.
#[test]
fn an_older_copy_is_refused_after_any_number_of_starts() {
    let (mut b, group) = (links(B, 22, &[]), Group::new());
    let mut call = |boots, boot_history| {
        let mut hello = hello(11);
        (hello.disk.boots, hello.disk.boot_history) = (boots, boot_history);
        is_accepted(&mut b, &group, hello)
    };
    let mut boot_history = HISTORY;
    boot_history.begin(100);
    let mut copy = boot_history;
    assert!(call(2, boot_history));
    for (boots, log_end) in [(3, 200), (4, 200), (5, 300)] {
        boot_history.begin(log_end);
        assert!(boots == 4 || call(boots, boot_history), "B does not learn of every start");
    }
    for boots in 3..20 {
        copy.begin(100);
        assert!(!call(boots, copy), "{boots} starts");
    }
    boot_history.begin(300);
    assert!(call(6, boot_history));
}
