//! The verdict, and what `driftless status` shows of each member, as this member sees it.

use driftless::internal::MetricsText;
use driftless_diagnosis::{Member, State, StatusReport};
use std::collections::BTreeSet;

pub(super) fn cluster(text: &mut MetricsText, report: &StatusReport) {
    let verdict = &report.verdict;
    let name = "driftless_verdict";
    text.head(name, "gauge", "1 for the state of the cluster.");
    for state in [State::Healthy, State::Degraded, State::Unavailable] {
        let is_state = u8::from(state == verdict.state);
        text.sample(name, &format!("state=\"{}\"", state.name()), is_state);
    }
    text.gauge(
        "driftless_failures_survived",
        "How many more voters may fail without stopping the cluster.",
        verdict.survives,
    );
    let name = "driftless_problem";
    text.head(name, "gauge", "1 for each problem of the verdict.");
    // Members may have the same name, but a series must be unique.
    let problems = verdict.problems.iter().map(|it| (it.cause.name(), it.member.as_deref()));
    for (cause, member) in problems.collect::<BTreeSet<_>>() {
        let member = label(member.unwrap_or_default());
        text.sample(name, &format!("cause=\"{cause}\",member=\"{member}\""), 1);
    }
    let mut by_member = |name, help, value: fn(&Member) -> Option<f64>| {
        text.head(name, "gauge", help);
        for member in &report.members {
            if let Some(value) = value(member) {
                let labels = format!("member=\"{}\",id=\"{}\"", label(&member.name), member.id);
                text.sample(name, &labels, value);
            }
        }
    };
    by_member("driftless_member_lag_entries", "Committed entries that it has not applied.", |it| {
        it.lag.map(|lag| lag as f64)
    });
    by_member("driftless_member_last_contact_seconds", "Time since it was heard from.", |it| {
        it.last_contact_ms.map(|ms| ms as f64 / 1e3)
    });
    by_member(
        "driftless_member_sync_seconds",
        "Mean time of its recent writes to the log.",
        |it| it.facts.as_ref()?.disk.sync_ms.map(|ms| ms / 1e3),
    );
    by_member("driftless_member_round_trip_seconds", "Its round trip to the leader.", |it| {
        it.facts.as_ref()?.round_trip_ms.map(|ms| ms / 1e3)
    });
    by_member("driftless_member_certificate_seconds", "Time until a certificate expires.", |it| {
        it.facts.as_ref()?.certificates.iter().map(|it| it.left_s as f64).reduce(f64::min)
    });
}

/// The value of a label.
fn label(text: &str) -> String {
    driftless_etcd_api::escape::escape_controls(text).replace('\\', "\\\\").replace('"', "\\\"")
}
