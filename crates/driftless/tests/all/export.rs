//! Snapshots and exports on demand, and new clusters that start from an export.

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless::{
    Builder, Bytes, ExportFileError, LocalCluster, NodeId, RequestError, SnapshotError, StartError,
};
use std::fs;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, mpsc};
use tokio::time::timeout_at;

/// Replies with the version in use. A test can decide when and how each snapshot ends.
#[derive(Default)]
struct Scripted {
    newest: u32,
    outcomes: Option<Arc<Mutex<mpsc::Receiver<io::Result<()>>>>>,
}

impl StateMachine for Scripted {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn newest_version(&self) -> u32 {
        self.newest
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        vec![batch.context.version.to_string().into(); batch.commands.len()]
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Self { outcomes: self.outcomes.clone(), ..Self::default() })
    }

    fn restore(&mut self, _: &mut dyn Read) -> Result<(), RestoreError> {
        Ok(())
    }
}

impl Snapshot for Scripted {
    fn read_chunk(&mut self, _: usize, _: &mut Vec<u8>) -> io::Result<()> {
        self.outcomes.as_ref().and_then(|it| it.lock().unwrap().recv().ok()).unwrap_or(Ok(()))
    }
}

#[tokio::test]
async fn a_snapshot_covers_what_was_applied_and_is_loaded_after_a_restart() {
    let cluster = Cluster::new(1, fast_elections);
    let handle = cluster.start(1).unwrap().handle();
    handle.snapshot().await.expect("it waits for the first entry");
    let applied = handle.propose("one".into(), soon()).await.unwrap();
    let saved = handle.snapshot().await.unwrap();
    assert!(saved >= applied.position);
    assert_eq!(handle.status().snapshot, Some(saved));
    handle.clone().stop().await;
    assert!(matches!(handle.snapshot().await, Err(SnapshotError::Request(RequestError::Stopped))));

    let handle = cluster.start(1).unwrap().handle();
    assert_eq!(contents(&handle).await, ["one"]);
    assert_eq!(handle.metrics().snapshots_loaded, 1);
    handle.stop().await;
}

#[tokio::test]
async fn commands_pass_a_slow_snapshot_and_its_failure_is_returned() {
    driftless_harness::limit_test_time();
    let (outcome, outcomes) = mpsc::channel();
    let outcomes = Some(Arc::new(Mutex::new(outcomes)));
    let machine = |_| Scripted { outcomes: outcomes.clone(), ..Scripted::default() };
    let cluster = LocalCluster::start(1, machine).unwrap();
    let handle = cluster.leader().await;
    let demand = || {
        let handle = handle.clone();
        tokio::spawn(async move { handle.snapshot().await })
    };
    let first = demand();
    while handle.metrics().snapshots_begun == 0 {
        tokio::task::yield_now().await;
    }
    let later = handle.propose("later".into(), soon()).await.unwrap().position;
    let second = demand();
    tokio::task::yield_now().await;
    handle.read_barrier(soon()).await.unwrap();
    assert!(!first.is_finished());

    // The snapshot in progress is too old for the second caller.
    outcome.send(Ok(())).unwrap();
    assert!(timeout_at(soon(), first).await.unwrap().unwrap().unwrap() < later);
    outcome.send(Err(io::Error::other("no space"))).unwrap();
    let error = timeout_at(soon(), second).await.unwrap().unwrap().unwrap_err();
    assert_eq!(error.to_string().matches("no space").count(), 1, "{error}");
    drop(outcome);
    assert!(timeout_at(soon(), handle.snapshot()).await.unwrap().unwrap() >= later);
}

#[tokio::test]
async fn a_new_cluster_continues_from_the_export_of_any_member() {
    let old = Cluster::new(3, fast_elections);
    let running = old.start_all();
    let file = old.directory.path().join("backup");
    let (mut written, mut exported) = (Vec::new(), None);
    for (at, member) in running.iter().enumerate() {
        written.push(Bytes::from(vec![at as u8; 300_000]));
        let other = running[(at + 1) % 3].handle();
        let applied = other.propose(written[at].clone(), soon()).await.unwrap();
        exported = Some(member.handle().export(&file).await.unwrap());
        assert!(exported >= Some(applied.position));
    }
    let missing = running[0].handle().export(old.directory.path().join("missing/backup")).await;
    assert!(matches!(missing, Err(SnapshotError::Export { .. })), "{missing:?}");
    running[0].handle().export(old.directory_of(2)).await.expect_err("it is a directory");
    assert_eq!(fs::read_dir(old.directory.path()).unwrap().count(), 4, "no partial file is left");
    for member in running {
        member.stop().await;
    }

    let new = Cluster::new(2, fast_elections);
    let start = |id| new.builder(id).start_from(&file).start().unwrap();
    let [first, second] = [1, 2].map(start);
    assert_eq!(contents(&second.handle()).await, written);
    assert_eq!(second.handle().members().members.len(), 2);
    let applied = first.handle().propose("new".into(), soon()).await.unwrap();
    assert!(applied.position.index > exported.unwrap().index);
    written.push("new".into());

    second.stop().await;
    fs::remove_file(&file).unwrap();
    let second = start(2);
    assert_eq!(contents(&second.handle()).await, written);
    first.stop().await;
    second.stop().await;
}

#[tokio::test]
async fn a_member_that_is_cut_off_exports_nothing() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let leader = cluster.leader().await;
    cluster.isolate(leader.status().node_id);
    let directory = driftless_harness::directory_for_members();
    let impatient = leader.with_timeout(std::time::Duration::from_millis(50));
    let exported = impatient.export(directory.path().join("backup")).await;
    assert!(matches!(exported, Err(SnapshotError::Request(_))), "{exported:?}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn every_damaged_or_truncated_export_is_refused_with_its_cause() {
    let old = LocalCluster::start(1, |_| Recorder::default()).unwrap();
    let handle = old.leader().await;
    handle.propose("one".into(), soon()).await.unwrap();
    let new = Cluster::new(1, fast_elections);
    let file = new.directory.path().join("backup");
    let start = || match new.builder(1).start_from(&file).start() {
        Err(StartError::Export { error, .. }) => error,
        other => panic!("{other:?}"),
    };
    assert!(matches!(start(), ExportFileError::Io(_)));
    handle.export(&file).await.unwrap();
    let whole = fs::read(&file).unwrap();
    let refusal = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        start()
    };
    for at in 0..whole.len() {
        assert!(matches!(refusal(&whole[..at]), ExportFileError::Truncated { .. }), "byte {at}");
        let mut damaged = whole.clone();
        damaged[at] ^= 0x10;
        match (at, refusal(&damaged)) {
            (..16, ExportFileError::NotAnExport)
            | (16..20, ExportFileError::NewerFormat(_))
            | (20.., ExportFileError::Damaged(_)) => {}
            (_, error) => panic!("byte {at}: {error}"),
        }
    }
    assert!(matches!(refusal(&[&whole[..], b"\n"].concat()), ExportFileError::Damaged(_)));
    assert!(!new.directory_of(1).exists());

    fs::write(&file, whole).unwrap();
    let other_file = new.directory_of(1).join("notes");
    fs::create_dir(new.directory_of(1)).and_then(|()| fs::write(&other_file, "kept")).unwrap();
    assert!(matches!(new.builder(1).start_from(&file).start(), Err(StartError::Restore(_))));
    assert!(other_file.exists());

    // The mark of a start that was interrupted.
    fs::rename(other_file, new.directory_of(1).join("restoring")).unwrap();
    let restored = new.builder(1).start_from(&file).start().unwrap();
    assert_eq!(contents(&restored.handle()).await, ["one"]);
    restored.stop().await;
}

#[tokio::test]
async fn the_agreed_version_does_not_go_back_in_the_new_cluster() {
    let machine = |newest| Scripted { newest, ..Scripted::default() };
    let old = LocalCluster::start(1, |_| machine(2)).unwrap();
    let handle = old.leader().await;
    handle.watch_versions().wait_for(|it| it.agreed.machine == 2).await.unwrap();
    let new = Cluster::new(3, fast_elections);
    let file = new.directory.path().join("backup");
    handle.export(&file).await.unwrap();

    let start = |id, newest| {
        let builder = Builder::new(NodeId(id), "new", new.directory_of(id), machine(newest));
        builder
            .options(fast_elections(NodeId(id)))
            .members(&new.addresses)
            .start_from(&file)
            .start()
    };
    let error = start(1, 1).unwrap_err();
    assert!(
        matches!(error, StartError::Export { error: ExportFileError::OlderProgram { .. }, .. }),
        "{error}"
    );
    // Without the third member, these two cannot agree on any version.
    let running = [1, 2].map(|id| start(id, 3).unwrap());
    assert_eq!(running[0].handle().propose("which".into(), soon()).await.unwrap().reply, "2");
    for member in running {
        member.stop().await;
    }
}
