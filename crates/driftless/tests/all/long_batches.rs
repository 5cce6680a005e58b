//! A batch that the state machine declines is applied on another thread, while consensus continues.

use crate::support::recorder::{Recorder, soon};
use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless::{Bytes, LocalCluster};
use parking_lot::RwLock;
use std::sync::Arc;
use std::time::Duration;

/// The command "long" waits for the gate.
#[derive(Default)]
struct Gated {
    recorder: Recorder,
    gate: Arc<RwLock<()>>,
    /// The sidecar of the declined batch.
    declined: Bytes,
}

impl StateMachine for Gated {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn try_apply(&mut self, batch: &Batch<'_>) -> Option<Vec<Bytes>> {
        self.declined = (batch.sidecar)(batch.commands);
        batch.commands.iter().all(|command| command != "long").then(|| self.recorder.apply(batch))
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        assert!(self.gate.try_read_for(Duration::from_secs(60)).is_some(), "the gate opens");
        assert_eq!((batch.sidecar)(batch.commands), self.declined);
        self.recorder.apply(batch)
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.recorder.snapshot()
    }

    fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        self.recorder.restore(snapshot)
    }
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "only other threads wait for the gate")]
async fn heartbeats_continue_during_a_long_batch() {
    driftless_harness::limit_test_time();
    let gate = Arc::new(RwLock::new(()));
    let closed = gate.write();
    let cluster =
        LocalCluster::start(3, |_| Gated { gate: gate.clone(), ..Gated::default() }).unwrap();
    let members = [1, 2, 3].map(|id| cluster.handle(driftless::NodeId(id)));
    let heartbeats =
        || members.iter().map(|it| it.metrics().heartbeat_delay_us.count()).sum::<u64>();
    let leader = cluster.leader().await;
    let (long, ()) = tokio::join!(leader.propose("long".into(), soon()), async {
        until(|| members.iter().all(|member| member.metrics().long_batches == 1)).await;
        let before = heartbeats();
        until(|| heartbeats() >= before + 5).await;
        drop(closed);
    });
    let short = leader.propose("short".into(), soon()).await.unwrap();
    assert!(long.unwrap().position < short.position);
    assert_eq!(leader.metrics().long_batches, 1);
    cluster.stop().await;
}

async fn until(condition: impl Fn() -> bool) {
    let (deadline, mut checks) = (soon(), tokio::time::interval(Duration::from_millis(5)));
    while !condition() {
        assert!(checks.tick().await < deadline, "the condition holds in time");
    }
}
