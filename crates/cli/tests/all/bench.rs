//! `driftless bench` leaves the keys of a cluster as they were.

use crate::common::cluster::Cluster;
use crate::common::{eventually, failed, signal};
use rustix::process::Signal;

#[test]
fn a_run_deletes_its_keys_and_no_others() {
    let cluster = Cluster::of_one();
    let client = cluster.client();
    client.exec(&["put", "bench/0000000001", "of the user"]);
    client.exec(&["user", "add", "root:secret"]);
    let all = ["get", "--prefix", "", "--user", "root:secret", "--timeout", "1m"];
    let before = client.exec(&all);
    let bench = ["bench", "put", "--clients=8", "--warmup=1ms", "--timeout=1m"];
    let endless = ["--seconds=10m", "--user=root:secret"];
    for (more, stop, code) in [
        (&["--keyspace=50"][..], Signal::INT, 130),
        (&["--load", "--keyspace=99999999"], Signal::TERM, 143),
    ] {
        let mut running = client.spawn(&[&bench[..], &endless, more].concat());
        eventually("it writes", || (client.exec(&all) != before).then_some(()));
        signal(running.pid(), stop);
        assert_eq!(running.ended().code(), Some(code), "{:?}", running.output);
        assert_eq!(client.exec(&all), before);
    }

    // On a slow machine, no request may end within the measurement. The keys are written before it.
    client.exec(&["auth", "enable"]);
    let short = [&bench[..], &["--load", "--keyspace=3", "--seconds=100ms"]].concat();
    let text = failed(&client.run(&short), 1);
    assert!(text.contains("--user"), "{text}");
    assert_eq!(text.contains("unoptimised build"), cfg!(debug_assertions), "{text}");
    let output = client.run(&[&short[..], &["--user=root:secret", "--json"]].concat());
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["errors"], 0);
    assert_eq!(client.exec(&all), before);
    client.run(&[&short[..], &["--user=root:secret", "--keep-keys"]].concat());
    assert_eq!(client.exec(&[&all[..], &["--count"]].concat()), "3\n");
}

#[test]
fn the_kubernetes_workload_checks_its_events_and_spares_other_keys() {
    let cluster = Cluster::of_one();
    let client = cluster.client();
    let bench = ["bench", "kubernetes", "--nodes=400", "--seconds=2", "--timeout=1m", "--json"];
    let run = |interval: &str| -> serde_json::Value {
        let output = client.exec(&[&bench[..], &["--compaction-interval", interval]].concat());
        serde_json::from_str(&output).unwrap()
    };
    // A slow machine delays the requests, but does not change their number.
    let report = run("3");
    let writes = report["writes"]["operations"].as_u64().unwrap();
    assert!((110..=122).contains(&writes), "80 renewals and 4 pods of 9 writes: {report}");
    assert_eq!(report["events"]["operations"], 3 * writes, "{report}");
    assert!(report["events"]["max_us"].as_u64().unwrap() < 60_000_000, "{report}");
    assert_eq!(client.exec(&["get", "--prefix", "", "--count"]), "0\n");

    client.exec(&["put", "of the user", "v"]);
    assert!(
        failed(&client.run(&[&bench[..], &["--compaction-interval=3"]].concat()), 1)
            .contains("--compaction-interval 0")
    );
    assert_eq!(run("0")["compactions"], 0);
    for wrong in [&["bench", "kubernetes"][..], &["bench", "put", "--nodes=5"]] {
        assert!(failed(&client.run(wrong), 2).contains("--nodes"));
    }
}

#[test]
fn the_api_servers_of_the_kubernetes_workload_fail_over() {
    let mut cluster = Cluster::of_three();
    let bench = ["bench", "kubernetes", "--nodes=400", "--seconds=4", "--warmup=1ms", "--json"];
    let mut running =
        cluster.client().spawn(&[&bench[..], &["--keep-keys", "--timeout=1m"]].concat());
    // The first event is written after all keys are loaded.
    let keys = ["get", "--prefix", "bench/", "--count"];
    eventually("it measures", || {
        (cluster.exec(&keys).trim().parse::<u64>().unwrap() > 4_400).then_some(())
    });
    cluster.kill(&cluster.leader());
    assert!(running.ended().success(), "{:?}", running.output);
    let lines = running.output.iter().skip_while(|line| !line.starts_with('{'));
    let text: String = lines.cloned().collect();
    let mut values = serde_json::Deserializer::from_str(&text).into_iter::<serde_json::Value>();
    let report = values.next().unwrap().unwrap();
    assert_eq!(report["missing_events"], 0, "{report}");
    assert!(
        report["errors"].as_u64().unwrap() >= 3,
        "the watches of an API server broke: {report}"
    );
}
