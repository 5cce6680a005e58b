//! A comparison in many steps, while snapshots follow each other without a pause.

use crate::support::{Cluster, fast_elections, soon};
use driftless::Bytes;
use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

const STEPS: u32 = 100;

#[derive(Default)]
struct Progress {
    snapshots: AtomicU32,
    /// The number of snapshots that were written between the first and the last step of the comparison.
    snapshots_meanwhile: AtomicU32,
    has_ended: AtomicBool,
}

struct Slow(Arc<Progress>);

struct SlowSnapshot(Arc<Progress>);

struct SlowComparison {
    progress: Arc<Progress>,
    steps: u32,
}

impl StateMachine for Slow {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        batch.commands.to_vec()
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(SlowSnapshot(self.0.clone()))
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(Box::new(SlowComparison { progress: self.0.clone(), steps: 0 }))
    }

    fn restore(&mut self, _: &mut dyn Read) -> Result<(), RestoreError> {
        Ok(())
    }
}

impl Snapshot for SlowSnapshot {
    fn read_chunk(&mut self, _: usize, _: &mut Vec<u8>) -> io::Result<()> {
        sleep(Duration::from_millis(200));
        self.0.snapshots.fetch_add(1, Relaxed);
        Ok(())
    }
}

impl Snapshot for SlowComparison {
    fn read_chunk(&mut self, _: usize, _: &mut Vec<u8>) -> io::Result<()> {
        let Progress { snapshots, snapshots_meanwhile, has_ended } = &*self.progress;
        if self.steps == 0 {
            snapshots.store(0, Relaxed);
        }

        sleep(Duration::from_millis(2));
        self.steps += 1;
        if self.steps < STEPS {
            return Err(io::ErrorKind::Interrupted.into());
        }
        snapshots_meanwhile.store(snapshots.load(Relaxed), Relaxed);
        has_ended.store(true, Relaxed);
        Ok(())
    }
}

#[tokio::test]
async fn snapshots_that_follow_each_other_do_not_starve_a_comparison() {
    let (cluster, progress) = (Cluster::new(1, fast_elections), Arc::<Progress>::default());
    let builder = cluster.builder_of(1, Slow(progress.clone()));
    let running = builder.snapshot_every_entries(1).start().unwrap();
    let handle = running.handle();
    while !handle.watch_comparison().borrow().is_confirmed {
        handle.propose("next".into(), soon()).await.unwrap();
    }

    // With equal turns, the steps and their pauses last as long as two snapshots.
    assert!(progress.has_ended.load(Relaxed));
    let snapshots = progress.snapshots_meanwhile.load(Relaxed);
    assert!((1..=10).contains(&snapshots), "{snapshots} snapshots");
    running.stop().await;
}
