//! When leases end in clusters of real processes, whose leaders fail or are suspended.

use crate::common::cluster::Cluster;
use crate::common::{TIMEOUT, eventually, metric, signal};
use driftless_harness::with_stretched_times;
use rustix::process::Signal;
use serde_json::Value;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Three members that have agreed to use leases.
fn cluster() -> Cluster {
    let cluster = Cluster::of_three();
    eventually("leases are available", || {
        cluster.run(&["lease", "list"]).status.success().then_some(())
    });
    cluster
}

/// Grants a lease and attaches a key to it.
fn grant(cluster: &Cluster, key: &str, ttl: &str) -> String {
    let granted = cluster.json(&["lease", "grant", ttl]);
    let id = granted["id"].as_str().expect("an ID").to_owned();
    cluster.exec(&["put", "--lease", &id, key, "v"]);
    id
}

/// The remaining seconds, once a leader answers.
fn left(cluster: &Cluster, id: &str) -> u64 {
    eventually("the remaining time is known", || {
        let output = cluster.run(&["lease", "timetolive", id, "--json"]);
        let left: Value = serde_json::from_slice(&output.stdout).ok()?;
        left["ttl"].as_u64()
    })
}

fn exists(cluster: &Cluster, key: &str) -> bool {
    eventually("a read is answered", || match cluster.run(&["get", key]).status.code() {
        Some(0) => Some(true),
        Some(4) => Some(false),
        _ => None,
    })
}

/// The test mostly waits, because an expiry is recorded after five minutes.
#[test]
#[ignore = "long: .ci/run runs it"]
fn the_remaining_time_of_an_idle_lease_survives_a_change_of_leader_and_a_restart() {
    let mut cluster = cluster();
    let granted = Instant::now();
    let id = grant(&cluster, "k", "600");
    sleep(Duration::from_secs(300));
    // The lease does not run down while a busy machine stalls the leader.
    let at_first =
        eventually("the expiry is recorded", || Some(left(&cluster, &id)).filter(|it| *it < 293));
    // The lease loses no time, and gets back at most the time since its last checkpoint.
    let check = |cluster: &Cluster, what: &str| {
        let left = left(cluster, &id);
        let expected = 598 - granted.elapsed().as_secs()..=at_first + 7;
        assert!(expected.contains(&left), "{what}: {left} s, not {expected:?}");
    };

    let leader = cluster.leader();
    cluster.kill(&leader);
    check(&cluster, "after a change of leader");
    cluster.restart(&leader, &[]);
    cluster.expect_ready(&leader);

    let names = ["n1", "n2", "n3"];
    for name in names {
        cluster.kill(name);
    }
    for name in names {
        cluster.restart(name, &[]);
    }
    for name in names {
        cluster.expect_ready(name);
    }
    check(&cluster, "after a restart of all members");
    assert!(exists(&cluster, "k"));
}

#[test]
fn a_lease_does_not_run_down_without_a_majority() {
    with_stretched_times(|stretch| {
        const TTL: u64 = 600;
        let outage = Duration::from_secs(8) * stretch;
        let mut cluster = cluster();
        let began = Instant::now();
        let id = grant(&cluster, "k", &TTL.to_string());
        let leader = cluster.leader();
        let followers = ["n1", "n2", "n3"].into_iter().filter(|name| *name != leader);
        let followers: Vec<_> = followers.map(|name| cluster.process(name).pid()).collect();
        for pid in &followers {
            signal(*pid, Signal::STOP);
        }
        sleep(outage);
        for pid in &followers {
            signal(*pid, Signal::CONT);
        }
        let left = left(&cluster, &id);
        let with_majority = began.elapsed().saturating_sub(outage).as_secs();
        assert!(
            left + with_majority + outage.as_secs() / 4 >= TTL,
            "{left} s left after {with_majority} s of service"
        );
    });
}

/// A leader is suspended until the lease would have expired, while its client renews it at the next
/// leader.
#[test]
#[ignore = "long: .ci/run runs it"]
fn a_suspended_leader_ends_no_lease_of_its_successor() {
    let mut cluster = cluster();
    let mut ttl = Duration::from_secs(3);
    let mut rounds = 0;
    while rounds < 3 {
        let mut renewed = Instant::now();
        let id = grant(&cluster, "k", &ttl.as_secs().to_string());
        let leader = cluster.leader();
        let suspended = cluster.process(&leader).pid();
        let others = ["n1", "n2", "n3"].into_iter().filter(|name| *name != leader);
        let others = others.map(|name| cluster.endpoint(name)).collect::<Vec<_>>().join(",");
        signal(suspended, Signal::STOP);
        let mut renew = || {
            eventually("the renewal is answered", || {
                let sent = Instant::now();
                let once = ["lease", "keep-alive", &id, "--once", "--endpoints", &others];
                let status = crate::common::driftless(once).status;
                if status.success() {
                    renewed = sent;
                }
                matches!(status.code(), Some(0 | 4)).then_some(status.success())
            })
        };
        let began = Instant::now();
        while began.elapsed() < ttl + Duration::from_secs(2) && renew() {
            sleep(Duration::from_millis(300));
        }
        signal(suspended, Signal::CONT);
        let mut is_alive = renew();
        let resumed = Instant::now();
        while is_alive && resumed.elapsed() < Duration::from_secs(2) {
            is_alive = exists(&cluster, "k");
        }
        if is_alive {
            rounds += 1;
        } else {
            assert!(renewed.elapsed() >= ttl, "the lease has ended early");
            // A busy machine has delayed the client, so the round shows nothing.
            ttl *= 3;
            assert!(ttl < TIMEOUT, "the lease cannot be renewed in time");
        }
        eventually("the lease ends", || (!exists(&cluster, "k")).then_some(()));
    }
}

/// Every member counts the leases that have expired.
#[test]
fn leases_that_are_not_renewed_end_after_their_ttl() {
    with_stretched_times(|stretch| {
        let ttl = (Duration::from_secs(4) * stretch).min(TIMEOUT / 2);
        let cluster = cluster();
        let mut granted = Instant::now();
        for number in 0..20 {
            granted = Instant::now();
            grant(&cluster, &format!("k/{number}"), &ttl.as_secs().to_string());
        }
        for name in ["n1", "n2", "n3"] {
            let expired =
                || metric(&cluster.endpoint(name), "etcd_debugging_server_lease_expired_total");
            eventually("all leases have ended", || (expired() == Some(20)).then_some(()));
        }
        assert!(granted.elapsed() >= ttl, "{:?}", granted.elapsed());
        assert_eq!(cluster.exec(&["get", "--prefix", "k/", "--count"]), "0\n");
    });
}
