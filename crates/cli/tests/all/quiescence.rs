//! Quiescence of an idle cluster of real processes.

use crate::common::cluster::Cluster;
use crate::common::{driftless, eventually, get, metric, signal, succeeded};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// Longer than the second after which busy members exchange their measurements.
const SILENCE: Duration = Duration::from_millis(1700);

/// Waits until the members send no more messages to each other.
fn wait_for_quiescence(cluster: &Cluster) {
    let sent = || {
        let of = |name| metric(&cluster.endpoint(name), "driftless_peer_frames_sent_total");
        ["n1", "n2", "n3"].map(of)
    };
    let (mut last, mut since) = (sent(), Instant::now());
    eventually("the members send no messages", || {
        let now = sent();
        if now != last {
            (last, since) = (now, Instant::now());
        }
        (since.elapsed() >= SILENCE).then_some(())
    });
}

#[test]
fn an_idle_cluster_is_quiesced_until_a_request_or_failure() {
    let mut cluster = Cluster::of(3);
    let all = cluster.initial_cluster(3);
    for name in ["n1", "n2", "n3"] {
        cluster.start(name, "new", &all, &["--quiesce-after=300"]);
    }
    for name in ["n1", "n2", "n3"] {
        cluster.expect_ready(name);
    }
    wait_for_quiescence(&cluster);
    for name in ["n1", "n2", "n3"] {
        let report = get(&cluster.endpoint(name), "/status").expect("the member answers");
        assert!(!report.contains("\"hung\"") && !report.contains("mixed-versions"), "{report}");
    }
    let leader = cluster.leader();
    cluster.exec(&["put", "a", "1"]);
    wait_for_quiescence(&cluster);
    assert_eq!(cluster.leader(), leader, "there was no election meanwhile");

    // The kernel answers for a process that hangs. The failure of the leader is detected with
    // the next request.
    signal(cluster.process(&leader).pid(), Signal::STOP);
    let other = if leader == "n1" { "n2" } else { "n1" };
    let endpoint = cluster.endpoint(other);
    succeeded(&driftless(["put", "a", "2", "--timeout", "1m", "--endpoints", &endpoint]));
    signal(cluster.process(&leader).pid(), Signal::CONT);
    wait_for_quiescence(&cluster);

    let leader = cluster.leader();
    cluster.kill(&leader);
    assert_eq!(cluster.exec(&["get", "a", "--value-only"]), "2\n");
}
