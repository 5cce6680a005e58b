//! `get` prints a long range while it arrives.

use crate::common::cluster::Cluster;
use crate::common::{Client, DRIFTLESS, command, failed};
use std::io::Read as _;
use std::process::Stdio;

const GET: [&str; 3] = ["get", "--prefix", "bench/"];

/// Its keys fill one part of a response, and half of the next.
fn with_long_range() -> Cluster {
    let cluster = Cluster::of_one();
    let load = ["--load", "--keep-keys", "--keyspace=500", "--value-size=100000", "--seconds=1"];
    cluster.exec(&[&["bench", "get", "--warmup=1ms", "--clients=4"], &load[..]].concat());
    cluster
}

#[test]
fn the_parts_of_a_range_look_like_one_response() {
    let cluster = with_long_range();
    // A range in another order is one response.
    let whole = |options: &[&'static str]| [&GET[..], options, &["--sort-by=version"]].concat();
    let in_parts = |options: &[&'static str]| [&GET[..], options].concat();

    for (options, lines, end) in [
        (&["--limit=450"][..], 452, "\nand 50 more keys (--limit)\n"),
        (&["--value-only"], 500, "\n"),
        (&["-w", "simple"], 1000, "\n"),
    ] {
        let output = cluster.exec(&in_parts(options));
        assert_eq!(output.lines().count(), lines, "{options:?}");
        assert!(output.ends_with(end), "{options:?}");
        assert!(output.len() > 45_000_000, "{options:?}");
        assert!(output == cluster.exec(&whole(options)), "{options:?}");
    }

    let json = cluster.json(&in_parts(&["--limit=450"]));
    assert_eq!((json["count"].as_u64(), json["more"].as_bool()), (Some(500), Some(true)));
    assert!(json == cluster.json(&whole(&["--limit=450"])));
}

#[test]
fn get_fails_if_its_member_stops_before_the_last_part() {
    let mut cluster = with_long_range();
    let mut get = command(DRIFTLESS);
    get.args(GET).args(["--value-only", "--timeout=60", "--endpoints", &cluster.endpoint("n1")]);
    let mut get = get.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    get.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();

    cluster.kill("n1");

    let mut output = get.wait_with_output().unwrap();
    assert!((30_000_000..40_000_000).contains(&output.stdout.len()));
    output.stdout.clear();
    assert!(failed(&output, 3).contains("the output is incomplete"));
}

#[test]
fn get_of_a_range_names_the_remedy_for_a_lost_majority() {
    let mut cluster = Cluster::of_three();
    for name in ["n1", "n2", "n3"] {
        cluster.kill(name);
    }
    cluster.restart("n1", &[]);
    cluster.process("n1").expect("serving clients");

    let survivor = Client { endpoints: cluster.endpoint("n1") };
    let text = failed(&survivor.run(&[&GET[..], &["--timeout=2"]].concat()), 3);
    assert!(text.contains("driftless recover"), "{text}");
}
