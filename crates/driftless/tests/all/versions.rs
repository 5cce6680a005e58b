//! A cluster whose members support different versions of the state machine.

use crate::support::soon;
use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless::{Bytes, Handle, LocalCluster, NodeFailure, NodeId, StopReason};
use std::io::{Cursor, Read};
use std::sync::{Arc, Mutex};

/// Stores each command with the version in which it was applied.
#[derive(Default)]
struct Journal {
    newest: u32,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Journal {
    fn new(newest: u32) -> Self {
        Self { newest, ..Self::default() }
    }
}

impl StateMachine for Journal {
    type Reader = Arc<Mutex<Vec<String>>>;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn newest_version(&self) -> u32 {
        self.newest
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let mut lines = self.lines.lock().unwrap();
        let mut apply = |command: &Bytes| {
            lines.push(format!(
                "{} in version {}",
                String::from_utf8_lossy(command),
                batch.context.version
            ));
            Bytes::new()
        };
        batch.commands.iter().map(&mut apply).collect()
    }

    fn reader(&self) -> Self::Reader {
        self.lines.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Cursor::new(self.lines.lock().unwrap().join("\n").into_bytes()))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut text = String::new();
        snapshot.read_to_string(&mut text)?;
        *self.lines.lock().unwrap() = text.lines().map(str::to_owned).collect();
        Ok(())
    }
}

async fn agreed(handle: &Handle<Journal>, machine: u32) {
    let mut versions = handle.watch_versions();
    let agreed = versions.wait_for(|versions| versions.agreed.machine == machine);
    tokio::time::timeout_at(soon(), agreed).await.expect("the members agree").unwrap();
}

#[tokio::test]
async fn a_newer_version_is_used_once_all_members_support_it() {
    driftless_harness::limit_test_time();
    let newest = |id: NodeId| Journal::new(if id.0 == 3 { 1 } else { 2 });
    let mut cluster = LocalCluster::start(3, newest).unwrap();
    let ids = [1, 2, 3].map(NodeId);
    for id in ids {
        agreed(&cluster.handle(id), 1).await;
    }
    cluster.handle(NodeId(1)).propose("first".into(), soon()).await.unwrap();

    cluster.stop_member(NodeId(3)).await;
    cluster.start_member(NodeId(3), Journal::new(2)).unwrap();
    agreed(&cluster.handle(NodeId(1)), 2).await;
    cluster.handle(NodeId(1)).propose("second".into(), soon()).await.unwrap();
    for id in ids {
        let handle = cluster.handle(id);
        handle.read_barrier(soon()).await.unwrap();
        let lines = handle.reader().lock().unwrap().clone();
        assert_eq!(lines, ["first in version 1", "second in version 2"], "member {id:?}");
    }

    // The older member stops before it applies an entry of a newer version; the others
    // continue.
    cluster.stop_member(NodeId(3)).await;
    cluster.start_member(NodeId(3), Journal::new(1)).unwrap();
    let ended = tokio::time::timeout_at(soon(), cluster.handle(NodeId(3)).ended()).await.unwrap();
    let Err(NodeFailure::Stopped(StopReason::OlderProgram { supported, agreed })) = ended else {
        panic!("{ended:?}")
    };
    assert_eq!((supported.machine, agreed.machine), (1, 2));
    cluster.handle(NodeId(1)).propose("third".into(), soon()).await.unwrap();
    cluster.stop().await;
}
