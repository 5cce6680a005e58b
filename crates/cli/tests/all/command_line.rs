//! The command line of the release at commit 117c33d, as scripts use it: every option,
//! variable and metric keeps its name and its meaning. These tests are only extended, never
//! changed.

use crate::common::{
    DRIFTLESS, Process, Up, command, failed, first_ports, get, once_healthy, signal, succeeded,
};
use rustix::process::Signal;
use serde_json::Value;
use std::path::Path;

/// Runs `driftless` with the arguments in `line`.
fn run(line: &str) -> std::process::Output {
    command(DRIFTLESS).args(line.split_whitespace()).output().expect("program is built")
}

#[track_caller]
fn exec(line: &str) -> String {
    succeeded(&run(line))
}

#[track_caller]
fn json(line: &str) -> Value {
    serde_json::from_str(&exec(line)).expect("one line of JSON")
}

/// Every option of `serve`, with `=` between its name and its value.
fn options_of_serve(data: &Path, (client, peer): (u16, u16)) -> Vec<String> {
    let data = data.display();
    let options = format!(
        "name=m1 data-dir={data} listen-client-urls=http://127.0.0.1:{client} \
         advertise-client-urls=http://127.0.0.1:{client} listen-peer-urls=http://127.0.0.1:{peer} \
         listen-metrics-urls=http://127.0.0.1:0 heartbeat-interval=50 election-timeout=500 \
         election-rank=0 pre-vote=true read-lease-drift-ppm=1000 quiesce-after=0 zone=a \
         commit-zones=1 snapshot-count=100000 snapshot-catchup-entries=1000 \
         quota-backend-bytes=100000000 initial-advertise-peer-urls=http://127.0.0.1:{peer} \
         initial-cluster=m1=http://127.0.0.1:{peer} initial-cluster-state=new \
         initial-cluster-token=released strict-reconfig-check=false max-learners=2 \
         readmit-lost-disks=true replace-lost-disk=false max-request-bytes=1000000 max-txn-ops=64 \
         max-concurrent-streams=1000 grpc-keepalive-interval=1h grpc-keepalive-timeout=10s \
         watch-progress-notify-interval=5m log-level=info"
    );
    options.split_whitespace().map(str::to_owned).collect()
}

fn ready(serve: std::process::Command) -> Process {
    let mut process = Process::spawn(serve);
    process.expect("ready to serve client requests");
    process
}

fn stop(mut process: Process) {
    signal(process.pid(), Signal::TERM);
    assert_eq!(process.ended().code(), Some(0), "{}", process.output.join("\n"));
}

#[test]
fn serve_accepts_options_as_flags_variables_and_file() {
    let home = tempfile::tempdir().unwrap();
    let ports = first_ports();
    let at = format!("--endpoints 127.0.0.1:{}", ports.0);
    let options = options_of_serve(&home.path().join("data"), ports);

    let mut flags = command(DRIFTLESS);
    let flag = |option: &String| format!("--{option}");
    let process = ready({
        flags.arg("serve").args(options.iter().map(flag));
        flags
    });
    exec(&format!("put {at} a 1"));
    stop(process);

    let mut variables = command(DRIFTLESS);
    for option in &options {
        let (name, value) = option.split_once('=').unwrap();
        variables.env(format!("ETCD_{}", name.to_uppercase().replace('-', "_")), value);
    }
    variables.arg("serve");
    let process = ready(variables);
    assert_eq!(exec(&format!("get {at} --value-only a")), "1\n");
    stop(process);

    let file = home.path().join("config.yaml");
    let entry = |option: &String| option.replacen('=', ": ", 1) + "\n";
    std::fs::write(&file, options.iter().map(entry).collect::<String>()).unwrap();
    let mut with_file = command(DRIFTLESS);
    with_file.arg("serve").arg("--config-file").arg(&file);
    let process = ready(with_file);
    assert_eq!(exec(&format!("get {at} --value-only a")), "1\n");
    metrics(&format!("127.0.0.1:{}", ports.0));
    stop(process);

    let data = home.path().join("data");
    exec(&format!("log verify {}", data.display()));
    let alone = failed(&run(&format!("recover {} --json", data.display())), 1);
    assert!(alone.contains("only voter"), "{alone}");
}

/// Dashboards and alerts use these names.
fn metrics(endpoint: &str) {
    let text = get(endpoint, "/metrics").expect("member answers");
    let names = "etcd_server_has_leader etcd_server_is_leader etcd_server_is_learner \
         etcd_server_leader_changes_seen_total etcd_server_proposals_committed_total \
         etcd_server_proposals_applied_total etcd_server_proposals_failed_total \
         etcd_server_version etcd_cluster_version etcd_server_id \
         etcd_disk_wal_fsync_duration_seconds_bucket etcd_disk_wal_write_bytes_total \
         driftless_is_witness driftless_raft_term driftless_raft_first_index \
         driftless_raft_last_index driftless_raft_durable_index driftless_snapshot_index \
         driftless_snapshot_under_way driftless_low_space driftless_proposals_total \
         driftless_reads_total driftless_reads_by_lease_total driftless_applied_total \
         driftless_elections_won_total driftless_peer_frames_sent_total \
         driftless_peer_frames_received_total driftless_peer_writes_total \
         driftless_peer_links_total driftless_snapshots_saved_total \
         driftless_snapshots_failed_total driftless_snapshots_loaded_total \
         driftless_snapshots_received_total driftless_snapshot_chunks_received_total \
         driftless_snapshots_sent_total driftless_snapshots_sent_for_leader_total \
         driftless_snapshot_chunks_sent_total etcd_mvcc_db_total_size_in_bytes \
         etcd_mvcc_db_total_size_in_use_in_bytes etcd_server_quota_backend_bytes \
         etcd_debugging_mvcc_current_revision etcd_debugging_mvcc_compact_revision \
         etcd_debugging_mvcc_keys_total etcd_debugging_mvcc_watch_stream_total \
         etcd_debugging_mvcc_watcher_total etcd_debugging_mvcc_slow_watcher_total \
         etcd_debugging_mvcc_events_total grpc_server_started_total grpc_server_handled_total \
         grpc_server_handling_seconds_bucket";
    let has = |name: &&str| {
        text.lines()
            .any(|line| line.strip_prefix(name).is_some_and(|it| it.starts_with([' ', '{'])))
    };
    let missing: Vec<&str> = names.split_whitespace().filter(|name| !has(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn commands_accept_their_options() {
    let home = tempfile::tempdir().unwrap();
    let (client, peer) = first_ports();
    let up = Up::start_with(
        home.path(),
        &[
            "--nodes",
            "1",
            "--client-port",
            &client.to_string(),
            "--peer-port",
            &peer.to_string(),
            "--heartbeat-interval",
            "50",
            "--election-timeout",
            "500",
            "--read-lease-drift-ppm",
            "1000",
        ],
    );
    let at = format!("--endpoints http://127.0.0.1:{client} --timeout 60");
    exec(&format!("put {at} a/1 one"));
    assert!(exec(&format!("put {at} --prev-kv a/1 uno")).contains("one"));
    let revision = json(&format!("put {at} --json a/2 two"))["revision"].as_i64().unwrap();
    assert_eq!(exec(&format!("get {at} --rev {} --value-only a/1", revision - 2)), "one\n");
    assert_eq!(exec(&format!("get {at} --prefix --limit 1 --keys-only a/")), "a/1\n");
    assert_eq!(exec(&format!("get {at} --prefix --count --serializable a/")), "2\n");
    assert_eq!(json(&format!("get {at} --json a/2"))["kvs"][0]["value"], "two");
    assert_eq!(run(&format!("get {at} a/3")).status.code(), Some(4));

    let mut watch = command(DRIFTLESS);
    let line = format!("watch {at} --prefix --rev 1 --prev-kv --json a/");
    watch.args(line.split_whitespace());
    let mut watch = Process::spawn(watch);
    watch.expect("\"uno\"");
    assert!(exec(&format!("del {at} --prefix --prev-kv a/")).contains("two"));
    watch.expect("\"delete\"");
    watch.kill();

    assert_eq!(json(&format!("status {at} --json"))["members"][0]["role"], "leader");
    let members = json(&format!("members {at} --json"));
    assert_eq!(members["members"][0]["kind"], "voter");
    let changes = |line: &str| succeeded(&once_healthy(|| run(line)));
    let peer_urls = "--peer-urls http://127.0.0.1:1";
    let added = changes(&format!("member add {at} n2 {peer_urls} --learner --json"));
    let added: Value = serde_json::from_str(&added).unwrap();
    let id = added["member"]["id"].as_str().unwrap();
    changes(&format!("member update {at} {id} --peer-urls http://127.0.0.1:2"));
    failed(&run(&format!("member promote {at} {id}")), 1);
    changes(&format!("member remove {at} {id}"));
    failed(&run(&format!("move-leader {at} nobody")), 1);

    let pid = up.pids[0];
    let bench = json(&format!(
        "bench mixed --endpoints 127.0.0.1:{client} --clients 4 --connections 2 --value-size 16 \
         --keyspace 10 --seconds 0.2 --warmup 0.1 --read-percent 50 --load --pids {pid} \
         --during-snapshots --json"
    ));
    assert!(bench.is_object(), "{bench}");
    up.stop();

    exec("sim --seed 7 --faults 1,2");
    exec("sim --seeds 2 --from 3 --jobs 1");
}

#[test]
fn environment_variables_name_the_cluster() {
    let home = tempfile::tempdir().unwrap();
    let (client, peer) = first_ports();
    let (client, peer) = (client.to_string(), peer.to_string());
    let up = Up::start_with(
        home.path(),
        &["--nodes", "1", "--client-port", &client, "--peer-port", &peer],
    );
    for variable in ["DRIFTLESS_ENDPOINTS", "ETCDCTL_ENDPOINTS"] {
        let mut put = command(DRIFTLESS);
        put.env(variable, format!("127.0.0.1:{client}")).args(["put", "a", variable]);
        succeeded(&put.output().unwrap());
    }
    up.stop();
}
