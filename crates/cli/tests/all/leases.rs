//! Lease reads in clusters of real processes: when a leader uses its lease, which members
//! count for it, and that a suspended leader returns no stale data.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, command, driftless, eventually, metric, signal, succeeded};
use rustix::process::Signal;
use std::process::{Child, Stdio};

/// More than enough on one machine, where all members use the same clock.
const LEASES: &str = "--read-lease-drift-ppm=500";

/// Three members; those in `with_leases` have leases enabled.
fn cluster(with_leases: &[&str]) -> Cluster {
    let mut cluster = Cluster::of(3);
    let all = cluster.initial_cluster(3);
    for name in ["n1", "n2", "n3"] {
        let more = if with_leases.contains(&name) { &[LEASES][..] } else { &[] };
        cluster.start(name, "new", &all, more);
    }
    for name in ["n1", "n2", "n3"] {
        cluster.expect_ready(name);
    }
    cluster
}

/// Number of linearizable reads that this member received, and of those that it served by its
/// lease.
fn reads(cluster: &Cluster, name: &str) -> (u64, u64) {
    let of = |what| metric(&cluster.endpoint(name), what).expect("metric exists");
    (of("driftless_reads_total"), of("driftless_reads_by_lease_total"))
}

fn read_at(cluster: &Cluster, name: &str, key: &str) -> String {
    succeeded(&driftless(["get", key, "--value-only", "--endpoints", &cluster.endpoint(name)]))
}

/// Reads once from this member. Returns whether it used its lease.
fn reads_by_lease(cluster: &Cluster, name: &str) -> bool {
    let before = reads(cluster, name);
    assert_eq!(read_at(cluster, name, "a"), "1\n");
    let after = reads(cluster, name);
    assert!(after.0 > before.0);
    after.1 > before.1
}

#[test]
fn a_leader_with_a_lease_serves_reads_without_a_quorum_round() {
    let cluster = cluster(&["n1", "n2", "n3"]);
    cluster.exec(&["put", "a", "1"]);
    let leader = cluster.leader();
    eventually("a read is answered by lease", || reads_by_lease(&cluster, &leader).then_some(()));
    // A follower requests a read index from the leader; its lease counter does not change.
    let follower = if leader == "n1" { "n2" } else { "n1" };
    assert!(!reads_by_lease(&cluster, follower));
}

/// A member without leases may vote at any time, so its acknowledgments do not extend a lease.
/// They count as soon as it is restarted with leases, and only as long.
#[test]
fn members_without_leases_are_not_counted_for_a_lease() {
    let mut cluster = cluster(&["n1"]);
    cluster.exec(&["put", "a", "1"]);
    let lead = |cluster: &Cluster| {
        eventually("n1 is the leader", || {
            cluster.run(&["move-leader", "n1"]);
            (cluster.leader() == "n1").then_some(())
        });
    };
    lead(&cluster);
    for _ in 0..20 {
        assert!(!reads_by_lease(&cluster, "n1"), "no other member has leases");
    }
    let all = cluster.initial_cluster(3);
    let restart = |cluster: &mut Cluster, more: &[&str]| {
        cluster.stop("n2");
        cluster.start("n2", "new", &all, more);
        cluster.expect_ready("n2");
        lead(cluster);
    };
    restart(&mut cluster, &[LEASES]);
    eventually("n2 counts for the lease", || reads_by_lease(&cluster, "n1").then_some(()));
    restart(&mut cluster, &[]);
    // n2 is ready, so n1 has received messages from its new process.
    for _ in 0..20 {
        assert!(!reads_by_lease(&cluster, "n1"), "n2 does not count for the lease");
    }
}

/// The leader is isolated while it holds a lease, and in every other round paused as well;
/// another leader is elected and a write acknowledged. Then the old leader receives a read; if
/// it was paused, the read is the first thing that it sees after it resumes. It does not know
/// of the new leader, but must not return the old value, because its lease has expired and a
/// leader without contact to a quorum steps down.
#[test]
fn an_isolated_or_suspended_leader_serves_no_stale_reads() {
    let (cluster, network, ids) = Cluster::on_a_network(&[LEASES]);
    let names = ["n1", "n2", "n3"];
    cluster.exec(&["put", "a", "1"]);
    for round in 0..4 {
        let (old, new) = (format!("{round} before"), format!("{round} after"));
        let old_leader = cluster.leader();
        cluster.exec(&["put", "k", &old]);
        eventually("it has a lease", || reads_by_lease(&cluster, &old_leader).then_some(()));
        let paused_pid = (round % 2 == 1).then(|| pid_of(&cluster, &old_leader));
        let at = names.iter().position(|name| **name == *old_leader).expect("leader is a member");
        network.cut(ids[at]);
        if let Some(pid) = paused_pid {
            signal(pid, Signal::STOP);
        }
        let others = names.into_iter().filter(|name| *name != old_leader);
        let others: Vec<_> = others.map(|name| cluster.endpoint(name)).collect();
        eventually("a write is acknowledged", || {
            let put = driftless(["put", "k", &new, "--endpoints", &others.join(",")]);
            put.status.success().then_some(())
        });
        // Where it sleeps, these wait in its sockets: the first that it sees when it wakes.
        let waiting: Vec<Child> = (0..3).map(|_| begin_reading(&cluster, &old_leader)).collect();
        if let Some(pid) = paused_pid {
            signal(pid, Signal::CONT);
        }
        for reader in waiting {
            let output = reader.wait_with_output().expect("child process");
            let read = String::from_utf8_lossy(&output.stdout);
            assert!(!output.status.success() && read.is_empty(), "{read:?} in round {round}");
        }
        network.heal();
        eventually("the old leader serves reads", || {
            let read = read_now(&cluster, &old_leader);
            assert_ne!(read, format!("{old}\n"), "in round {round}");
            (read == format!("{new}\n")).then_some(())
        });
    }
}

/// The output of a read from this member, possibly empty.
fn read_now(cluster: &Cluster, name: &str) -> String {
    let reader = begin_reading(cluster, name).wait_with_output().expect("child process");
    String::from_utf8_lossy(&reader.stdout).into_owned()
}

fn pid_of(cluster: &Cluster, name: &str) -> i32 {
    let id = cluster.members.id_of(name);
    cluster.members.running().find(|it| it.0 == id).expect("member is running").1.pid()
}

fn begin_reading(cluster: &Cluster, name: &str) -> Child {
    let mut get = command(DRIFTLESS);
    get.args(["get", "k", "--value-only", "--timeout", "2"]);
    get.args(["--endpoints", &cluster.endpoint(name)]);
    get.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("program is built")
}
