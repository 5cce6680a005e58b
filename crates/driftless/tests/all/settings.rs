//! Every setting, with its smallest and largest value and with values that contradict others:
//! either a cluster works with it, or no member starts and the error names the setting.

use crate::support::recorder::{Recorder, contents, soon};
use driftless::{
    Builder, LocalCluster, LogOptions, NodeId, NodeOptions, NodeStartError, RequestError,
    StartError,
};
use std::time::Duration;
use tokio::time::sleep;

type Set = fn(&mut NodeOptions);

/// Early snapshots, so that their settings have an effect.
fn options(id: NodeId) -> NodeOptions {
    let mut options = LocalCluster::<Recorder>::options(id);
    (options.snapshot_every_entries, options.retained_entries) = (10, 0);
    options.raft.catch_up_entries_max = 5;
    options
}

/// Exercises a cluster: an election, replication, a snapshot, a member that catches up, and
/// reads.
async fn exercise(mut cluster: LocalCluster<Recorder>) {
    let away = cluster.leader().await.status().node_id;
    cluster.stop_member(away).await;
    let leader = cluster.leader().await;
    let mut written = Vec::new();
    for n in 0..30 {
        let command = (n % 10).to_string();
        // Some settings allow only few pending bytes.
        while let Err(error) = leader.propose(command.clone().into(), soon()).await {
            assert_eq!(error, RequestError::Busy);
            sleep(Duration::from_millis(1)).await;
        }
        written.push(command);
    }
    cluster.start_member(away, Recorder::default()).unwrap();
    assert_eq!(contents(&cluster.handle(away)).await, written);
    cluster.stop().await;
}

/// Runs each case on its own thread, because many wait for timeouts.
fn each<T: Copy + Send + Sync>(
    cases: &[(&'static str, T)],
    case: impl Fn(T) -> Result<(), String> + Sync,
) {
    let failed: Vec<String> = std::thread::scope(|scope| {
        let run = |&(name, what): &(&'static str, T)| {
            let case = &case;
            (name, scope.spawn(move || case(what)))
        };
        let threads: Vec<_> = cases.iter().map(run).collect();
        let failure = |(name, thread): (&str, std::thread::ScopedJoinHandle<'_, _>)| {
            let end = thread.join().unwrap_or_else(|_| Err("panicked".to_owned()));
            end.err().map(|why| format!("{name}: {why}"))
        };
        threads.into_iter().filter_map(failure).collect()
    });
    assert!(failed.is_empty(), "{failed:#?}");
}

fn run<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(future)
}

#[test]
fn a_cluster_works_with_every_accepted_setting() {
    let cases: &[(&str, Set)] = &[
        ("jitter 0", |it| it.raft.election_jitter_us = 0),
        ("jitter 1", |it| it.raft.election_jitter_us = 1),
        ("rank 1", |it| it.raft.election_rank = 1),
        ("heartbeat 1", |it| it.raft.heartbeat_interval_us = 1),
        ("heartbeat just below", |it| it.raft.heartbeat_interval_us = 199_999),
        ("no pre-vote, no check-quorum", |it| {
            (it.raft.pre_vote, it.raft.check_quorum) = (false, false);
        }),
        ("lease drift 0", |it| it.raft.lease_drift_ppm = Some(0)),
        ("lease drift 1", |it| it.raft.lease_drift_ppm = Some(1)),
        ("lease drift 999999", |it| it.raft.lease_drift_ppm = Some(999_999)),
        ("lease without check-quorum", |it| {
            (it.raft.lease_drift_ppm, it.raft.check_quorum) = (Some(100), false);
        }),
        ("zones 0", |it| it.raft.commit_zones_min = 0),
        ("zones max", |it| it.raft.commit_zones_min = usize::MAX),
        ("quiesce 0", |it| it.raft.quiesce_after_us = Some(0)),
        ("quiesce 1", |it| it.raft.quiesce_after_us = Some(1)),
        ("quiesce without pre-vote", |it| {
            (it.raft.quiesce_after_us, it.raft.pre_vote) = (Some(1_000), false);
        }),
        ("quiesce without check-quorum", |it| {
            (it.raft.quiesce_after_us, it.raft.check_quorum) = (Some(1_000), false);
        }),
        ("quiesce max", |it| it.raft.quiesce_after_us = Some(u64::MAX)),
        ("stall 1", |it| (it.raft.snapshot_stall_us, it.snapshot_chunk_bytes) = (1, 50)),
        ("stall max", |it| it.raft.snapshot_stall_us = u64::MAX),
        ("leaders send snapshots", |it| it.raft.snapshots_from_followers = false),
        ("catch up 0", |it| it.raft.catch_up_entries_max = 0),
        ("catch up 1", |it| it.raft.catch_up_entries_max = 1),
        ("catch up max", |it| it.raft.catch_up_entries_max = u64::MAX),
        ("in-flight bytes 1", |it| it.raft.inflight_bytes_max = 1),
        ("in-flight bytes max", |it| it.raft.inflight_bytes_max = u64::MAX),
        ("in-flight messages 1", |it| it.raft.inflight_messages_max = 1),
        ("in-flight messages max", |it| it.raft.inflight_messages_max = usize::MAX),
        ("message 0", |it| it.raft.message_bytes_max = 0),
        ("message 1", |it| it.raft.message_bytes_max = 1),
        ("command 1", |it| it.command_bytes_max = 1),
        ("pending 25", |it| it.pending_bytes_max = 25),
        ("pending max", |it| it.pending_bytes_max = usize::MAX),
        ("cache 0", |it| it.cache_bytes_max = 0),
        ("cache 1", |it| it.cache_bytes_max = 1),
        ("cache max", |it| it.cache_bytes_max = usize::MAX),
        ("apply 0", |it| it.apply_bytes_max = 0),
        ("apply 1", |it| it.apply_bytes_max = 1),
        ("apply max", |it| it.apply_bytes_max = u64::MAX),
        ("snapshot bytes 1", |it| it.snapshot_every_bytes = 1),
        ("snapshot bytes max", |it| it.snapshot_every_bytes = u64::MAX),
        ("snapshot entries 1", |it| it.snapshot_every_entries = 1),
        ("snapshot entries max", |it| it.snapshot_every_entries = u64::MAX),
        ("retained 1", |it| it.retained_entries = 1),
        ("retained max", |it| it.retained_entries = u64::MAX),
        ("chunk 1", |it| it.snapshot_chunk_bytes = 1),
        ("all small", |it| {
            (it.raft.inflight_bytes_max, it.raft.inflight_messages_max) = (1, 1);
            (it.raft.message_bytes_max, it.command_bytes_max, it.pending_bytes_max) = (0, 1, 25);
            (it.cache_bytes_max, it.apply_bytes_max) = (0, 0);
            (it.snapshot_every_entries, it.snapshot_chunk_bytes) = (1, 1);
        }),
    ];
    each(cases, |set: Set| {
        run(async {
            let options = move |id| {
                let mut options = options(id);
                set(&mut options);
                options
            };
            let cluster = LocalCluster::start_on_current(3, options, |_| Recorder::default());
            let exercise = exercise(cluster.map_err(|error| error.to_string())?);
            let done = tokio::time::timeout(Duration::from_secs(60), exercise).await;
            done.map_err(|_| "it makes no progress".to_owned())
        })
    });
}

#[test]
fn an_invalid_setting_is_refused_with_its_name() {
    let cases: &[(&str, Set)] = &[
        ("heartbeat interval (0 us)", |it| it.raft.heartbeat_interval_us = 0),
        ("election timeout (0 us)", |it| it.raft.election_timeout_us = 0),
        ("election timeout (1 us)", |it| it.raft.election_timeout_us = 1),
        ("heartbeat interval (200000 us)", |it| it.raft.heartbeat_interval_us = 200_000),
        ("raft.election_timeout_us", |it| it.raft.election_timeout_us = u64::MAX),
        ("raft.election_jitter_us", |it| it.raft.election_jitter_us = u64::MAX),
        ("raft.election_rank", |it| it.raft.election_rank = u32::MAX),
        ("raft.lease_drift_ppm", |it| it.raft.lease_drift_ppm = Some(u32::MAX)),
        ("raft.snapshot_stall_us", |it| it.raft.snapshot_stall_us = 0),
        ("raft.inflight_bytes_max", |it| it.raft.inflight_bytes_max = 0),
        ("raft.inflight_messages_max", |it| it.raft.inflight_messages_max = 0),
        ("raft.message_bytes_max", |it| it.raft.message_bytes_max = u64::MAX),
        ("command_bytes_max", |it| it.command_bytes_max = 0),
        ("command_bytes_max", |it| it.command_bytes_max = usize::MAX),
        ("pending_bytes_max", |it| it.pending_bytes_max = 0),
        ("pending_bytes_max", |it| it.pending_bytes_max = 24),
        ("snapshot_every_bytes", |it| it.snapshot_every_bytes = 0),
        ("snapshot_every_entries", |it| it.snapshot_every_entries = 0),
        ("snapshot_chunk_bytes", |it| it.snapshot_chunk_bytes = 0),
        ("snapshot_chunk_bytes", |it| it.snapshot_chunk_bytes = usize::MAX),
        ("addresses", |it| drop(it.addresses.insert(NodeId(2), "x".repeat(4097)))),
    ];
    for (name, set) in cases {
        let set = *set;
        let with = move |id| {
            let mut options = options(id);
            set(&mut options);
            options
        };
        let local = LocalCluster::start_with(3, with, |_| Recorder::default());
        let error = local.map(drop).unwrap_err();
        assert!(error.to_string().contains(name), "{name}: {error}");

        let directory = driftless_harness::directory_for_members();
        let data = directory.path().join("data");
        let mut builder = Builder::new(NodeId(1), "settings", &data, Recorder::default())
            .member(NodeId(1), "127.0.0.1:0")
            .options(with(NodeId(1)));
        if *name == "addresses" {
            builder = builder.member(NodeId(2), "x".repeat(4097));
        }
        let error = builder.start().map(drop).unwrap_err();
        assert!(error.to_string().contains(name), "{name}: {error}");
        assert!(!data.exists(), "{name}: something was written before it was refused");
    }
}

type SetLog = fn(&mut LogOptions);

/// Short segments, so that there are several.
fn log_options(set: SetLog) -> LogOptions {
    let mut options = LogOptions::small(16 << 10);
    set(&mut options);
    options
}

fn start(data: &std::path::Path, set: SetLog) -> Result<driftless::Running<Recorder>, StartError> {
    Builder::new(NodeId(1), "settings", data, Recorder::default())
        .member(NodeId(1), "127.0.0.1:0")
        .log_options(log_options(set))
        .options(options(NodeId(1)))
        .start()
}

#[test]
fn the_log_works_with_every_accepted_setting() {
    let cases: &[(&str, SetLog)] = &[
        ("segment 0", |it| it.segment_bytes = 0),
        ("segment 1", |it| it.segment_bytes = 1),
        ("first segment 0", |it| it.first_segment_bytes = 0),
        ("first segment max", |it| it.first_segment_bytes = u64::MAX),
        ("reserve 0", |it| it.reserve_bytes = 0),
        ("reserve 1", |it| it.reserve_bytes = 1),
        ("reserve above the segment", |it| it.reserve_bytes = 1 << 20),
        ("keep free 1", |it| it.keep_free_bytes = 1),
        ("low space 0", |it| it.low_space_bytes = 0),
        ("ready 0", |it| it.ready_segments_max = 0),
        ("ready max", |it| it.ready_segments_max = usize::MAX),
        ("drawn max", |it| it.drawn = u64::MAX),
    ];
    each(cases, |set: SetLog| {
        run(async {
            let directory = driftless_harness::directory_for_members();
            for restarts in 0..2 {
                let running = start(directory.path(), set).map_err(|error| error.to_string())?;
                for _ in 0..40 {
                    let command = vec![b'x'; 1_000].into();
                    let done = running.handle().propose(command, soon()).await;
                    done.map_err(|error| error.to_string())?;
                }
                assert_eq!(contents(&running.handle()).await.len(), 40 * (restarts + 1));
                running.stop().await;
            }
            Ok(())
        })
    });
}

#[test]
fn an_invalid_log_setting_is_refused_with_its_name() {
    let cases: &[(&str, SetLog)] = &[
        ("log.segment_bytes", |it| it.segment_bytes = u64::MAX),
        ("log.reserve_bytes", |it| it.reserve_bytes = u64::MAX),
        ("log.keep_free_bytes", |it| it.keep_free_bytes = u64::MAX),
        ("log.low_space_bytes", |it| it.low_space_bytes = u64::MAX),
    ];
    for (name, set) in cases {
        let directory = driftless_harness::directory_for_members();
        let data = directory.path().join("data");
        let error = start(&data, *set).map(drop).unwrap_err();
        let StartError::Node(NodeStartError::Setting(error)) = error else { panic!("{error}") };
        assert_eq!((error.setting, data.exists()), (*name, false));
    }
}
