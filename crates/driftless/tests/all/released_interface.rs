//! Compares the metrics of the library with those of the releases.

#[path = "../../../../checks/released/interface/record.rs"]
mod record;

use crate::support::{Cluster, fast_elections};
use driftless_harness::eventually_async;
use record::Record;

#[tokio::test]
async fn the_library_has_all_released_metrics() {
    let mut record = Record::of("library");
    let cluster = Cluster::new(2, fast_elections);
    let members = cluster.start_all();
    // Only a leader has series for its followers.
    let text = eventually_async("a member leads", async || {
        members.iter().map(driftless::Running::handle).find_map(|member| {
            let leading = || member.followers().map(|_| member.term());
            let (before, text, after) = (leading(), member.prometheus(), leading());
            (before.is_some() && before == after).then_some(text)
        })
    })
    .await;
    for member in members {
        member.stop().await;
    }
    record.add_metrics(&text);
    record.finish();
}
