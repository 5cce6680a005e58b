//! Members in two zones, as real processes: acknowledged writes are in both.

use crate::common::cluster::Cluster;
use crate::common::{driftless, succeeded};

#[test]
fn no_acknowledged_write_is_lost_with_a_zone() {
    let mut cluster = Cluster::of(3);
    let all = cluster.initial_cluster(3);
    let start = |cluster: &mut Cluster, name: &str, zone: &str| {
        cluster.start(name, "new", &all, &["--commit-zones=2", &format!("--zone={zone}")]);
    };
    for (name, zone) in [("n1", "east"), ("n2", "east"), ("n3", "west")] {
        start(&mut cluster, name, zone);
    }
    for name in ["n1", "n2", "n3"] {
        cluster.expect_ready(name);
    }
    cluster.exec(&["put", "k/1", "in both"]);

    // Two of three are a majority, but not sufficient here.
    cluster.kill("n3");
    let alone = cluster.run(&["put", "k/2", "in one", "--timeout", "1"]);
    assert!(!alone.status.success(), "{alone:?}");
    start(&mut cluster, "n3", "west");
    cluster.expect_ready("n3");
    cluster.exec(&["put", "k/3", "in both"]);

    // The zone "east" is lost.
    for name in ["n1", "n2", "n3"] {
        cluster.kill(name);
    }
    for name in ["n1", "n2"] {
        std::fs::remove_dir_all(cluster.data_dir(name)).unwrap();
    }
    succeeded(&driftless(["recover", cluster.data_dir("n3").to_str().unwrap()]));
    cluster.start("n3", "new", &all, &["--commit-zones=2", "--zone=west"]);
    cluster.expect_ready("n3");
    for key in ["k/1", "k/3"] {
        assert_eq!(cluster.exec(&["get", key, "--value-only"]), "in both\n");
    }
    cluster.exec(&["put", "k/4", "in the only one"]);
}
