//! Faults of the network between the members. Clients reach all members.

use super::expectation::Expected;
use super::{NAMES, Repeated, TIMING, make_leader, together};
use crate::common::cluster::Cluster;
use crate::common::network::{Connections, Fault, Network};
use driftless_diagnosis::Cause::{Behind, CutOff, NoLeader, SlowNetwork};
use std::time::Duration;

#[test]
#[ignore = "long: .ci/run runs it"]
fn faults_of_the_network_are_named() {
    together!(
        cannot_send,
        cannot_receive,
        isolated,
        distant_follower,
        distant_leader,
        behind,
        no_leader,
    );
}

/// Three healthy members, and their IDs. n1 leads.
fn three() -> (Cluster, Network, [u64; 3]) {
    let (cluster, network, ids) = Cluster::on_a_network(&TIMING);
    make_leader(&cluster, "n1");
    cluster.expect(&Expected::healthy());
    (cluster, network, ids)
}

fn cannot_send() {
    cut_off(Connections::From, Some("n2"));
}

fn cannot_receive() {
    cut_off(Connections::To, Some("n2"));
}

/// Only a client can tell that the member still runs.
fn isolated() {
    cut_off(Connections::Of, None);
}

/// A firewall rejects the connections of a follower, and then drops the packets of the leader.
fn cut_off(connections: fn(u64) -> Connections, observer: Option<&'static str>) {
    let (cluster, network, [n1, _, n3]) = three();
    for (name, id, fault) in [("n3", n3, Fault::Reject), ("n1", n1, Fault::Drop)] {
        make_leader(&cluster, "n1");
        network.impair(connections(id), fault);
        cluster.expect(&Expected::degraded(CutOff, name, 0).observed_by(observer));
        network.heal();
        cluster.expect(&Expected::healthy());
    }
}

fn distant_follower() {
    distant(2, "n3");
}

/// All round trips are long then, but the followers are not the cause.
fn distant_leader() {
    distant(0, "n1");
}

fn distant(index: usize, name: &str) {
    let (cluster, network, ids) = three();
    let _writes = Repeated::writes(&cluster, "n2", 10);
    network.impair(Connections::Of(ids[index]), Fault::Delay(Duration::from_millis(60)));
    cluster.expect(&Expected::degraded(SlowNetwork, name, 1));
    network.heal();
    cluster.expect(&Expected::healthy());
}

/// The clients write more than the link to a follower carries.
fn behind() {
    let (cluster, network, [_, _, n3]) = three();
    let _writes = Repeated::writes(&cluster, "n1", 30_000);
    network.impair(Connections::To(n3), Fault::Narrow(30_000));
    cluster.expect(&Expected::degraded(Behind, "n3", 0));
    network.heal();
    cluster.expect(&Expected::healthy());
}

/// All members are connected, but none begins an election. A slow network would not do: a leader often outlasts it.
fn no_leader() {
    let mut cluster = super::three(&[]);
    let all = cluster.initial_cluster(3);
    let late_election = ["--pre-vote=false", "--election-timeout=50000"];
    for (options, expected) in
        [(late_election, Expected::unavailable(NoLeader, "", 0)), (TIMING, Expected::healthy())]
    {
        for name in NAMES {
            cluster.kill(name);
        }
        for name in NAMES {
            cluster.start(name, "new", &all, &options);
        }
        cluster.expect(&expected);
    }
}
