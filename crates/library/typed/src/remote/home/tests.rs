//! Both kinds of client, at addresses whose clusters change.

use crate::error::unavailable;
use crate::remote::link::Link;
use crate::remote::wire::{ClusterIdentity, Frame, Welcome, welcome_frame};
use crate::{Acceptor, ConnectionId, KnownHosts, Multiplexer, SocketOrder, StreamRead};
use driftless_node::Lineage;
use driftless_node::codec::BootstrapId;
use driftless_node::raft::{GroupId, NodeId, Time};
use std::collections::BTreeMap;

const fn lineage(bootstrap: u64, is_successor: Option<bool>) -> Lineage {
    Lineage { bootstrap: BootstrapId(bootstrap), is_successor }
}

const OWN: Lineage = lineage(1, Some(false));
const RESTORED: Lineage = lineage(2, Some(true));
const STAGING: Lineage = lineage(3, Some(false));
const STARTING: Lineage = lineage(3, None);
const EMPTY: Lineage = lineage(0, None);

/// The cluster at each of the addresses "0" to "2". The client is given only the first.
type Addresses = [Option<Lineage>; 3];

/// Makes one attempt to connect, and returns the cluster that may get commands.
type Attempt = Box<dyn FnMut(Time, Addresses) -> Option<Lineage>>;

/// The addresses that a member names. A client that learnt those of another cluster would lose its own.
fn named_by(cluster: Lineage) -> Vec<String> {
    (0..if cluster == OWN { 3 } else { 1 }).map(|number| number.to_string()).collect()
}

fn client_of_members() -> Attempt {
    let mut link = Link::new(1, vec!["0".into()]);
    Box::new(move |now, addresses| {
        link.disconnected(now, unavailable("closed", false), &mut Vec::new());
        link.advance(now, true, &mut Vec::new());
        let cluster = addresses[link.wanted()?.1.parse::<usize>().unwrap()]?;
        let welcome = Welcome {
            identity: Some(ClusterIdentity::from(cluster)),
            members: (1..).zip(named_by(cluster)).collect(),
            ..Welcome::default()
        };
        link.received(now, &welcome_frame(&welcome), &mut Vec::new());
        link.welcome().map(|_| cluster)
    })
}

fn client_of_hosts() -> Attempt {
    let mut known = KnownHosts::new(1, vec!["0".into()]);
    let mut random = fastrand::Rng::with_seed(1);
    Box::new(move |now, addresses| {
        let id = known.choose(now, "another host", random.u64(..)).ok()?;
        let Some(SocketOrder::Dial(_, address)) = known.next_order() else {
            panic!("it has no connection")
        };
        let number: usize = address.parse().unwrap();
        let Some(cluster) = addresses[number] else {
            known.ended(now, id);
            return None;
        };
        let mut client = Multiplexer::default();
        let mut host = Multiplexer::default();
        client.open(1, GroupId(1));
        host.receive(&client.take_output());
        let all_hosts = || (1..).map(NodeId).zip(named_by(cluster)).collect();
        Acceptor::new(1, NodeId(number as u64 + 1)).accept(&mut host, cluster, all_hosts).unwrap();
        for byte in host.take_output() {
            client.receive(&[byte]);
            known.handle_frames(now, id, &mut client).unwrap();
        }
        known.ended(now, id);
        (!client.is_shut_down()).then_some(cluster)
    })
}

#[test]
fn a_client_changes_only_to_a_successor_and_only_if_its_own_cluster_is_gone() {
    let kinds = [None, Some(OWN), Some(RESTORED), Some(STAGING), Some(STARTING), Some(EMPTY)];
    for number in 0..6 * 6 * 6 {
        let addresses = [number % 6, number / 6 % 6, number / 36].map(|kind| kinds[kind]);
        let expected = [OWN, RESTORED].into_iter().find(|it| addresses.contains(&Some(*it)));

        for mut attempt in [client_of_members(), client_of_hosts()] {
            assert_eq!(attempt(Time(0), [Some(EMPTY); 3]), Some(EMPTY));
            assert_eq!(attempt(Time(0), [Some(OWN); 3]), Some(OWN));
            let mut used: Vec<_> =
                (1..100).filter_map(|step| attempt(Time(step * 100_000), addresses)).collect();
            used.dedup();
            assert_eq!(used, expected.as_slice(), "{addresses:?}");
        }
    }
}

#[test]
fn a_member_must_name_its_cluster_except_on_a_stream() {
    for (identity, is_of_group, is_used) in
        [(Some(OWN.into()), false, true), (None, false, false), (None, true, true)]
    {
        let mut link = Link::new(1, vec!["0".into()]);
        link.is_of_group = is_of_group;
        link.advance(Time(0), true, &mut Vec::new());

        let welcome = welcome_frame(&Welcome { identity, ..Welcome::default() });
        link.received(Time(0), &welcome, &mut Vec::new());
        assert_eq!(link.welcome().is_some(), is_used, "{identity:?}, {is_of_group}");
    }
}

/// Hosts before 0.2.0 greet with a frame of kind 5, and some of them do not name their cluster.
#[test]
fn a_retired_kind_of_frame_ends_the_connection_and_a_later_kind_does_not() {
    for (kind, is_accepted) in [(5, false), (8, true)] {
        let mut frames = Vec::new();
        Frame::put(&mut frames, 0, |out| out.push(kind));

        let mut client = Multiplexer::default();
        client.open(1, GroupId(1));
        client.receive(&frames);
        let mut known = KnownHosts::new(1, vec!["0".into()]);
        assert_eq!(known.handle_frames(Time(0), ConnectionId(0), &mut client).is_ok(), is_accepted);
    }
}

#[test]
fn a_refusal_does_not_become_a_part_of_an_unfinished_answer() {
    let mut known = KnownHosts::new(1, vec!["0".into()]);
    let mut acceptor = Acceptor::new(1, NodeId(1));
    let mut client = Multiplexer::default();
    let mut host = Multiplexer::default();
    let mut open_stream = |client: &mut Multiplexer, cluster| {
        let stream = client.open(1, GroupId(1));
        host.receive(&client.take_output());
        acceptor.accept(&mut host, cluster, BTreeMap::new).unwrap();
        assert_eq!(host.write(stream, b"half"), Some(4));
        client.receive(&host.take_output());
        known.handle_frames(Time(0), ConnectionId(0), client).unwrap();
        stream
    };

    let first = open_stream(&mut client, OWN);
    open_stream(&mut client, EMPTY);
    assert_eq!(client.read(first, 1_000), StreamRead::Data("half".into()));
    assert_eq!(client.read(first, 1_000), StreamRead::Ended);
}
