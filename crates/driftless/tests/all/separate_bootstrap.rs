//! Two clusters with the same name that were bootstrapped separately.

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::{Builder, NodeId};
use driftless_harness::wait_until;
use std::fs;
use std::sync::Mutex;

/// Collects log lines.
struct Lines(Mutex<Vec<String>>);

static LINES: Lines = Lines(Mutex::new(Vec::new()));

impl log::Log for Lines {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        metadata.level() <= log::Level::Warn
    }

    fn log(&self, record: &log::Record<'_>) {
        self.0.lock().unwrap().push(record.args().to_string());
    }

    fn flush(&self) {}
}

/// Waits until `member` has refused a member of another founding.
async fn wait_for_refusal(member: u64) {
    let is_refusal = |line: &String| {
        line.starts_with(&format!("member {member}: ")) && line.contains("bootstrapped separately")
    };
    wait_until("the refusal is logged", || LINES.0.lock().unwrap().iter().any(is_refusal)).await;
}

#[tokio::test]
async fn separately_bootstrapped_clusters_refuse_each_other() {
    log::set_logger(&LINES).unwrap();
    log::set_max_level(log::LevelFilter::Warn);
    // A member is first started alone, and later listed with two others.
    let cluster = Cluster::new(3, fast_elections);
    let alone = Builder::new(NodeId(1), "test", cluster.directory_of(1), Recorder::default())
        .member(NodeId(1), &cluster.addresses[0])
        .options(fast_elections(NodeId(1)))
        .start()
        .unwrap();
    alone.handle().propose("old".into(), soon()).await.unwrap();
    alone.stop().await;
    let others = [2, 3].map(|id| cluster.start(id).unwrap());
    others[0].handle().propose("new".into(), soon()).await.unwrap();

    let survivor = cluster.start(1).unwrap();
    for member in 1..=3 {
        wait_for_refusal(member).await;
    }
    assert_eq!(contents(&survivor.handle()).await, ["old"]);
    assert_eq!(survivor.handle().members().members.len(), 1);
    for other in &others {
        assert_eq!(contents(&other.handle()).await, ["new"]);
    }

    // Without its data it starts as listed.
    survivor.stop().await;
    fs::remove_dir_all(cluster.directory_of(1)).unwrap();
    let joined = cluster.start(1).unwrap();
    assert_eq!(contents(&joined.handle()).await, ["new"]);
    for member in others.into_iter().chain([joined]) {
        member.stop().await;
    }
}
