//! The campaigns of hosts, and of the search for new seeds.

use driftless_sim::Campaign;
use driftless_workload::run_campaign;
use driftless_workload::search::search;

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_search_runs_all_three_campaigns() {
    let text = search(0, &|seed| seed < 43).to_string();
    let summary = "30 seeds of members, 3 of hosts and 10 of a typed state machine: 0 failed";
    assert!(text.ends_with(summary), "{text}");
    assert!(text.contains("runs with default options"), "{text}");
}

/// The first seeds of `driftless sim --hosts`.
#[test]
#[ignore = "long: .ci/run runs it"]
fn simulations_of_hosts_succeed() {
    let verdict = run_campaign(&Campaign::new(0, 30), &driftless_sim::Scenario::on_hosts, &|_| {});
    assert_eq!(verdict.failures, []);
    assert_eq!(verdict.report.exceeded(), []);
}
