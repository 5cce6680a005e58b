//! The options and the output of `bench kubernetes`.

use super::own_keys::SHARED_PREFIX;
use super::report::{latencies_json, latencies_text};
use crate::duration;
use crate::failure::Failure;
use crate::output::{Table, notify, print, print_json};
use driftless_bench::kubernetes::{ControlPlane, Outcome};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::KvClient;
use driftless_etcd_client::{Cluster, range_end_of_prefix};
use serde_json::json;
use std::time::Duration;

/// The default of kube-apiserver.
pub(super) const COMPACTION_INTERVAL: Duration = Duration::from_secs(300);

/// Parses a duration that may be 0.
pub(super) fn interval(text: &str) -> Result<Duration, String> {
    if duration::milliseconds(text) == Ok(0) { Ok(Duration::ZERO) } else { duration::seconds(text) }
}

/// Refuses a cluster with other keys, because a compaction would remove their history too.
pub(super) async fn check_may_compact(cluster: &Cluster) -> Result<(), Failure> {
    let after = range_end_of_prefix(SHARED_PREFIX.as_bytes());
    for (key, range_end) in [("\0".into(), SHARED_PREFIX.into()), (after, "\0".into())] {
        let request = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
        let answer = cluster.read("bench", async |channel| {
            KvClient::new(channel).range(cluster.request(request.clone())).await
        });
        let answer = answer.await.inspect_err(|_| {
            notify("bench: a compaction needs the role root; --compaction-interval 0 turns it off");
        });
        if answer?.into_inner().count > 0 {
            return Err(Failure::new(
                "bench: the cluster has keys outside of bench/, and a compaction would remove their \
                 history. Use an empty cluster, or --compaction-interval 0",
            ));
        }
    }
    Ok(())
}

/// Prints the results. Returns an error if an answer was wrong, or if no write succeeded.
pub(super) fn print_report(
    plane: &ControlPlane,
    time: Duration,
    outcome: &Outcome,
    json: bool,
) -> Result<(), Failure> {
    let Outcome { writes_us, events_us, pages_us, missing_events, wrong_answers, .. } = outcome;
    let (nodes, seconds, writes) = (plane.nodes, time.as_secs_f64(), writes_us.len() as f64);
    let cpu_us = outcome
        .cpu
        .map(|(all, thread)| [all, thread].map(|it| it.as_micros() as f64 / writes.max(1.0)));
    let generator_us = outcome.generator_cpu.as_micros() as f64 / writes.max(1.0);
    if json {
        let mut object = json!({
            "workload": "kubernetes",
            "nodes": nodes,
            "seconds": seconds,
            "writes_per_second": writes / seconds,
            "writes": latencies_json(writes_us),
            "events": latencies_json(events_us),
            "pages": latencies_json(pages_us),
            "failed_writes": outcome.failed_writes,
            "longest_pause_us": outcome.longest_pause.as_micros() as u64,
            "generator_cpu_us_per_write": generator_us,
            "compactions": outcome.compactions,
            "errors": outcome.errors.values().sum::<u64>(),
            "missing_events": missing_events,
            "wrong_answers": wrong_answers,
        });
        if let Some([all, thread]) = cpu_us {
            object["server_cpu_us_per_write"] = all.into();
            object["busiest_thread_cpu_us_per_write"] = thread.into();
        }
        print_json(&object)?;
    } else {
        let mut table = Table::without_headings();
        let mut row = |name: &str, value: String| table.row([name.to_owned(), value]);
        row("rate", format!("{:.0} writes/s", writes / seconds));
        row("longest pause", format!("{} ms", outcome.longest_pause.as_millis()));
        row("compactions", outcome.compactions.to_string());
        row(
            "watches",
            format!("{missing_events} events are missing, {wrong_answers} answers were wrong"),
        );
        if let Some([all, thread]) = cpu_us {
            row(
                "server CPU",
                format!("{all:.1} µs per write, {thread:.1} µs in the busiest thread"),
            );
        }
        row("generator CPU", format!("{generator_us:.1} µs per write"));
        for (error, count) in &outcome.errors {
            row("FAILED", format!("{count} times: {error}"));
        }
        let rows =
            [("writes", writes_us), ("watch events", events_us), ("pages of lists", pages_us)];
        let (figures, latencies) = (table.render("  "), latencies_text(&rows));
        print(&format!("kubernetes, nodes: {nodes}, {seconds} s\n\n{figures}{latencies}"))?;
    }
    if missing_events + wrong_answers > 0 {
        return Err(Failure::new(format!(
            "bench: {missing_events} events did not arrive, and {wrong_answers} events or pages were wrong"
        )));
    }
    match outcome.errors.keys().next() {
        Some(error) if events_us.is_empty() => {
            Err(Failure::new(format!("bench: no write succeeded: {error}")))
        }
        _ => Ok(()),
    }
}
