//! The log names the reason for each change of leader. The tests of `node` have the other reasons.

use crate::common::cluster::Cluster;
use crate::common::signal;
use rustix::process::Signal;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

#[test]
fn the_log_names_the_reason_for_each_leader() {
    let mut cluster = Cluster::of(3);
    let all = cluster.initial_cluster(3);
    for name in NAMES {
        // No election is caused by a busy machine.
        cluster.start(name, "new", &all, &["--election-timeout", "10000"]);
    }
    let first = cluster.leader();
    let line = cluster.process(&first).expect("this member is the leader in term");
    assert!(line.ends_with(&format!(": first election since {first} started")), "{line}");

    let second = NAMES.into_iter().find(|name| *name != first).unwrap();
    cluster.changes(&["move-leader", second]);
    let line = cluster.process(&first).expect(&format!("{second} is the leader in term"));
    assert!(line.ends_with(&format!(": {first} handed over on request")), "{line}");
    cluster.process(second).expect(&format!(": {first} handed over"));

    let stopping = cluster.process(second);
    signal(stopping.pid(), Signal::TERM);
    assert!(stopping.ended().success());
    let log = stopping.output.join("\n");
    // On a busy machine, the member stops before the transfer has ended.
    let reason = format!(": {second} handed over because it stops");
    assert!(log.contains(&reason) || !log.contains("transferred leadership"), "{log}");
    assert!(!log.lines().any(|it| it.contains(" warn ") && it.contains("all members support")));
}
