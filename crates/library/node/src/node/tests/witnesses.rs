//! A member that learns only from the log or from a snapshot that it is a witness.

use super::cluster::elected;
use super::members::named;
use crate::port::{ClientRequest, Event, MemberChange, NodeOptions, RequestToken};
use driftless_raft::{Change, NodeId, Time};

#[test]
fn a_batch_that_ends_after_a_snapshot_does_not_take_a_witness_back() {
    let mut cluster = elected(3, |id| {
        let mut options =
            NodeOptions { snapshot_every_entries: 20, retained_entries: 0, ..named(id) };
        // The new member then applies its first entry before it receives the one that adds it.
        (options.raft.message_bytes_max, options.raft.inflight_messages_max) = (1, 1);
        options
    });
    let leader = cluster.leader();
    cluster.join(4);
    cluster.block([4]);
    let changes = vec![Change::AddWitness(NodeId(4))];
    let change =
        MemberChange { changes, contacts: [(NodeId(4), "4".into())].into(), forced: false };
    let deadline = Time(cluster.now + 20_000_000);
    let request = ClientRequest::Change { token: RequestToken(101), change, deadline };
    cluster.queue.push_back((leader, Event::Client(request)));
    cluster.run_until(|cluster| cluster.members[&4].batch.is_some());

    cluster.isolated = vec![4];
    cluster.unlink(4);
    cluster.advance(5_000_000);
    for token in 0..60 {
        cluster.propose(leader, token, "secret");
    }
    cluster.isolated.clear();
    cluster.advance(5_000_000);
    assert!(cluster.members[&4].disk.base.is_some(), "the witness has received a snapshot");

    cluster.unblock(4);
    cluster.propose(leader, 100, "secret");
    cluster.advance(1_000_000);
    assert_eq!(cluster.members[&4].stopped, None);
    let applied = |id| cluster.members[&id].node.as_ref().expect("it runs").applied_position();
    assert_eq!(applied(4), applied(leader));
}
