//! A snapshot that is slow to begin, or whose file is damaged, harms nothing else. A failed sync shortens no log.

use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine, SyncJob};
use driftless::{Builder, Bytes, NodeId, Role};
use driftless_harness::{Cluster, TIMEOUT, eventually};
use std::io::{Cursor, Read};
use std::sync::{Arc, Barrier};
use std::{fs, thread};
use tokio::time::Instant;

/// Its batches are declined. With a barrier, a snapshot waits for the test, twice.
#[derive(Default)]
struct Constant {
    barrier: Option<Arc<Barrier>>,
    /// The results of the next calls of `sync_job`.
    syncs: Vec<Option<SyncJob>>,
}

impl StateMachine for Constant {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        batch.commands.to_vec()
    }

    fn try_apply(&mut self, _: &Batch<'_>) -> Option<Vec<Bytes>> {
        None
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        if let Some(barrier) = &self.barrier {
            barrier.wait();
            barrier.wait();
        }
        Box::new(Cursor::new(vec![7; 100_000]))
    }

    fn sync_job(&mut self) -> Option<SyncJob> {
        self.syncs.pop()?
    }

    fn restore(&mut self, _: &mut dyn Read) -> Result<(), RestoreError> {
        Ok(())
    }
}

fn builder(cluster: &Cluster, id: usize, machine: Constant) -> Builder<Constant> {
    Builder::new(NodeId(id as u64), "freezing", cluster.data_dir(id), machine)
        .members(cluster.peers().split(','))
}

#[tokio::test]
async fn a_member_stores_entries_while_its_state_machine_begins_a_snapshot() {
    let (cluster, barrier) = (Cluster::of(2), Arc::new(Barrier::new(2)));
    let members = [1, 2].map(|id| {
        builder(&cluster, id, Constant { barrier: Some(barrier.clone()), syncs: Vec::new() })
            .start()
            .unwrap()
            .handle()
    });
    let leader =
        eventually("a leader", || members.iter().position(|it| it.status().role == Role::Leader));
    let (leader, follower) = (&members[leader], members[1 - leader].clone());
    follower.propose("first".into(), Instant::now() + TIMEOUT).await.unwrap();

    let snapshot = thread::spawn(move || {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(follower.snapshot())
    });
    barrier.wait();
    // The quorum needs the follower.
    leader.propose("second".into(), Instant::now() + TIMEOUT).await.unwrap();
    barrier.wait();
    snapshot.join().unwrap().unwrap();
}

#[tokio::test]
async fn an_export_replaces_a_damaged_snapshot() {
    let cluster = Cluster::of(1);
    let member = builder(&cluster, 1, Constant::default()).start().unwrap().handle();
    let [first, second] = ["first", "second"].map(|name| cluster.home().join(name));
    member.propose("first".into(), Instant::now() + TIMEOUT).await.unwrap();
    member.export(&first).await.unwrap();

    let file =
        cluster.data_dir(1).join("snapshots").read_dir().unwrap().next().unwrap().unwrap().path();
    let mut bytes = fs::read(&file).unwrap();
    bytes[90_000] ^= 1;
    fs::write(&file, bytes).unwrap();

    member.export(&second).await.unwrap();
    assert!(fs::read(second).unwrap() == fs::read(first).unwrap());
}

#[tokio::test]
async fn a_sync_that_fails_or_is_missing_stops_the_member_before_it_shortens_its_log() {
    let working = || Some(Box::new(|| Ok(())) as SyncJob);
    let failing: SyncJob = Box::new(|| Err(std::io::Error::other("bad sector")));
    for (second, cause) in [(Some(failing), "bad sector"), (None, "always or never")] {
        // The start takes the first job, and a later sync would succeed.
        let syncs = vec![working(), second, working()];
        let cluster = Cluster::of(1);
        let member =
            builder(&cluster, 1, Constant { barrier: None, syncs }).start().unwrap().handle();

        let why =
            tokio::time::timeout(TIMEOUT, member.ended()).await.unwrap().unwrap_err().to_string();
        assert!(why.contains("`sync_job` has failed") && why.contains(cause), "{why}");
        assert_eq!(member.status().snapshot, None);
    }
}
