//! Members that are down, hung, or of another release.

use super::expectation::{Expected, client_of_all};
use super::{TIMING, run_by, three, three_with, together};
use crate::common::{DRIFTLESS, Process, eventually, report_skipped, signal};
use driftless_diagnosis::Cause::{Down, Hung, MixedVersions};
use rustix::process::Signal;
use std::path::Path;
use std::time::{Duration, Instant};

#[test]
#[ignore = "long: .ci/run runs it"]
fn faults_of_processes_are_named() {
    together!(down, never_started, hung_follower, hung_leader, mixed_versions);
}

fn down() {
    let mut cluster = three(&[]);
    cluster.kill("n3");
    cluster.expect(&Expected::degraded(Down, "n3", 0));
    cluster.kill("n1");
    cluster.expect(&Expected::unavailable(Down, "n1", 0).and(Down, "n3"));
    cluster.restart("n1", &TIMING);
    cluster.restart("n3", &TIMING);
    cluster.expect(&Expected::healthy());
}

/// The new member has no vote yet, so the cluster still survives a failure.
fn never_started() {
    let mut cluster = three(&[]);
    cluster.changes(&["member", "add", "n4", "--peer-urls", &cluster.peer_url("n4")]);
    let list = cluster.listed("n1");
    let mut members = list.as_array().expect("a list").iter();
    let added = members.find(|it| it.to_string().contains(&cluster.peer_url("n4"))).expect("n4");
    let name = added["name"].as_str().filter(|name| !name.is_empty()).or(added["id"].as_str());
    cluster.expect(&Expected::degraded(Down, name.expect("an ID"), 1));
    cluster.start("n4", "existing", &cluster.initial_cluster(4), &TIMING);
    cluster.expect(&Expected::healthy());
}

fn hung_follower() {
    hung("n3");
}

/// It is also the first endpoint of the command.
fn hung_leader() {
    hung("n1");
}

fn hung(name: &str) {
    let mut cluster = three(&[]);
    let pid = cluster.process(name).pid();
    signal(pid, Signal::STOP);
    cluster.expect(&Expected::degraded(Hung, name, 0));
    // The delay is at most a second. The rest is for a busy machine.
    eventually("the hung member hardly delays the status", || {
        let begun = Instant::now();
        client_of_all(&cluster).run(&["status"]);
        println!("the status took {:.2?} while {name} hung", begun.elapsed());
        (begun.elapsed() < Duration::from_secs(2)).then_some(())
    });
    signal(pid, Signal::CONT);
    cluster.expect(&Expected::healthy());
}

fn mixed_versions() {
    let release = Path::new(DRIFTLESS).with_file_name("../upgrade/driftless-b9ccd0d");
    if !release.exists() {
        return report_skipped("the earlier release is missing: `cargo xtask upgrade` builds it");
    }
    let release = release.to_str().expect("UTF-8");
    let adapt =
        |_: &_, name: &str, serve| if name == "n3" { run_by(release, &[], &serve) } else { serve };
    let mut cluster = three_with(&[], adapt);
    cluster.expect(&Expected::degraded(MixedVersions, "n3", 1));
    // The members exchange their measurements through the leader, which this release cannot do.
    super::make_leader(&cluster, "n3");
    cluster.expect(&Expected::degraded(MixedVersions, "n3", 1));
    cluster.stop("n3");
    let upgraded = cluster.command("n3", "new", &cluster.initial_cluster(3), &TIMING);
    cluster.running.push(("n3".to_owned(), Process::spawn(upgraded)));
    cluster.expect(&Expected::healthy());
}
