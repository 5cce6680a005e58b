//! Clusters under the load of `driftless bench`.

use super::expectation::Expected;
use super::{MACHINE, three};
use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, Process, command, eventually, is_alive, metric};
use driftless_diagnosis::Cause::Overloaded;
use driftless_diagnosis::WINDOW_S;
use std::sync::PoisonError;
use std::thread;
use std::time::Duration;

/// Writes to one member as fast as it answers, until the result is dropped.
fn bench(cluster: &Cluster, name: &str, clients: &str) -> Process {
    let mut bench = command(DRIFTLESS);
    bench.args(["bench", "put", "--seconds=200", "--keyspace=1000", "--connections=8"]);
    bench.args(["--clients", clients, "--endpoints", &cluster.endpoint(name)]);
    let bench = Process::spawn(bench);
    eventually("the load has begun", || {
        metric(&cluster.endpoint(name), "driftless_proposals_total").filter(|count| *count > 1000)
    });
    bench
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn full_load_is_healthy_and_overload_names_the_client() {
    let _alone = MACHINE.lock().unwrap_or_else(PoisonError::into_inner);
    full_load();
    overload();
}

fn full_load() {
    let cluster = three(&[]);
    let bench = bench(&cluster, "n1", "64");
    // From then on, all measurements are of the time under load.
    thread::sleep(Duration::from_secs(WINDOW_S as u64));
    cluster.expect(&Expected::healthy());
    assert!(is_alive(bench.pid()));
}

/// The requests wait for each other. The threshold is so low that this holds on a fast machine too.
fn overload() {
    let cluster = three(&["--warning-unary-request-duration=5ms"]);
    let _bench = bench(&cluster, "n1", "2000");
    cluster.expect(&Expected::degraded(Overloaded, "n1", 1).saying("127.0.0.1"));
}
