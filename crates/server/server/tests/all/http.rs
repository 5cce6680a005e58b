//! The HTTP pages on the client port, and the gRPC health protocol.

use crate::support::{MEMBER, Server, put_request, range_request, start, start_with};
use driftless::RequestError;
use driftless_etcd_api::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmType, DefragmentRequest, DowngradeInfo,
    HashRequest, HealthCheckRequest, MemberListRequest, ServingStatus, StatusRequest, client,
};
use driftless_harness::TIMEOUT;
use driftless_kv::{Command, MemberAttributes};
use driftless_server::{ConnectionLimits, Limits};
use std::fmt::Write as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;

/// Sends an HTTP/1.1 request. Returns the status code and the body.
async fn get(server: &Server, path: &str) -> (u16, String) {
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    exchange(server, request.as_bytes()).await
}

async fn exchange(server: &Server, request: &[u8]) -> (u16, String) {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(request).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
    (code, body.to_owned())
}

#[tokio::test]
async fn health_responses_match_etcd() {
    let server = start().await;
    let healthy = (200, "{\"health\":\"true\",\"reason\":\"\"}".to_owned());
    assert_eq!(get(&server, "/health").await, healthy);
    server.backend.refuse_next(RequestError::TimedOut);
    let (code, body) = get(&server, "/health").await;
    assert_eq!(code, 503);
    assert!(body.starts_with("{\"health\":\"false\",\"reason\":\"RANGE ERROR:"), "{body}");
    server.backend.refuse_next(RequestError::TimedOut);
    assert_eq!(get(&server, "/health?serializable=true").await, healthy);
    assert_eq!(get(&server, "/health").await.0, 503, "the serializable read used the barrier");
    server.backend.set_leader(None);
    let no_leader = (503, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}".to_owned());
    assert_eq!(get(&server, "/health").await, no_leader);
    // Otherwise a probe would restart the remaining members.
    assert_eq!(get(&server, "/health?serializable=true").await, healthy);
}

#[tokio::test]
async fn livez_reports_the_member_and_readyz_the_cluster() {
    let server = start().await;
    assert_eq!(get(&server, "/livez").await, (200, "ok\n".into()));
    assert_eq!(get(&server, "/readyz").await, (200, "ok\n".into()));
    assert_eq!(
        get(&server, "/livez?verbose").await,
        (200, "[+]serializable_read ok\nlivez check passed\n".into())
    );
    let all = "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n\
               [+]non_learner ok\nreadyz check passed\n";
    assert_eq!(get(&server, "/readyz?verbose").await, (200, all.into()));
    server.backend.refuse_next(RequestError::NoLeader);
    assert_eq!(get(&server, "/livez").await.0, 200);
    let (code, body) = get(&server, "/readyz").await;
    assert_eq!(code, 503);
    assert!(body.contains("[+]serializable_read ok\n[-]linearizable_read failed: "), "{body}");
    assert_eq!(get(&server, "/readyz/serializable_read").await, (200, "ok\n".into()));
    server.backend.refuse_next(RequestError::NoLeader);
    assert_eq!(get(&server, "/readyz?exclude=linearizable_read").await.0, 200);
    assert_eq!(get(&server, "/readyz/nothing").await.0, 404);
}

#[tokio::test]
async fn a_learner_is_not_ready() {
    let server = start().await;
    assert_eq!(get(&server, "/readyz/non_learner").await, (200, "ok\n".into()));
    server.backend.make_learner();
    let text = "[-]non_learner failed: not supported for learner\nreadyz check failed\n";
    let refused =
        async { while get(&server, "/readyz/non_learner").await != (503, text.into()) {} };
    tokio::time::timeout(TIMEOUT, refused).await.unwrap();
}

#[tokio::test]
async fn the_version_page_and_unknown_pages() {
    let server = start().await;
    let version = r#"{"etcdserver":"3.7.0","etcdcluster":"3.7.0","storage":"3.7.0"}"#.to_owned();
    assert_eq!(get(&server, "/version").await, (200, version));
    assert_eq!(get(&server, "/v2/keys").await.0, 404);
    let post =
        b"POST /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    assert_eq!(exchange(&server, post).await.0, 405);
}

#[tokio::test]
async fn both_ports_serve_the_page_with_a_strict_policy() {
    for operator_only in [false, true] {
        let limits = ConnectionLimits { operator_only, ..ConnectionLimits::default() };
        let server = start_with(Limits::default(), limits).await;
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        for part in [
            "HTTP/1.1 200 ",
            "content-type: text/html",
            "content-security-policy: default-src 'none'; script-src 'self';",
            "x-content-type-options: nosniff",
            "<title>Driftless</title>",
        ] {
            assert!(answer.contains(part), "{part} is missing in {answer}");
        }
        assert_eq!(get(&server, "/page/status/main.js").await.0, 200);
        assert_eq!(get(&server, "/page/../Cargo.toml").await.0, 404);
    }
}

#[tokio::test]
async fn metrics_have_the_names_of_etcd() {
    let server = start().await;
    server.put("k", "v").await;
    server.kv().put(put_request("", "")).await.unwrap_err();
    let (code, body) = get(&server, "/metrics").await;
    assert_eq!(code, 200);
    for line in [
        "etcd_server_has_leader 1",
        "etcd_server_is_leader 1",
        "etcd_debugging_mvcc_current_revision 2",
        "etcd_debugging_mvcc_keys_total 1",
        "grpc_server_started_total{grpc_type=\"unary\",grpc_service=\"etcdserverpb.KV\",grpc_method=\"Put\"} 2",
        "grpc_server_handled_total{grpc_type=\"unary\",grpc_service=\"etcdserverpb.KV\",grpc_method=\"Put\",grpc_code=\"OK\"} 1",
        "grpc_server_handled_total{grpc_type=\"unary\",grpc_service=\"etcdserverpb.KV\",grpc_method=\"Put\",grpc_code=\"InvalidArgument\"} 1",
        "etcd_disk_wal_fsync_duration_seconds_count 0",
    ] {
        assert!(body.lines().any(|found| found == line), "{line} is missing in\n{body}");
    }
    if !driftless_harness::skip_without_linux("the metrics of the process come from /proc") {
        for name in ["resident_memory_bytes", "cpu_seconds_total", "open_fds"] {
            assert!(body.contains(&format!("\nprocess_{name} ")), "{name} is missing in\n{body}");
        }
    }
    // Every sample belongs to a metric with a TYPE line.
    for line in body.lines().filter(|line| !line.starts_with('#')) {
        let name = line.split(['{', ' ']).next().unwrap();
        let announced = ["", "_bucket", "_sum", "_count"].iter().any(|suffix| {
            name.strip_suffix(suffix)
                .is_some_and(|family| body.contains(&format!("# TYPE {family} ")))
        });
        assert!(announced, "{name} has no type");
        let value = line.rsplit(' ').next().unwrap();
        assert!(value.parse::<f64>().is_ok(), "{line}");
    }
}

/// The metrics that the alerts and the dashboard in etcd's `contrib/mixin` use.
#[tokio::test]
async fn the_metrics_of_etcds_dashboard_and_alerts_exist() {
    if driftless_harness::skip_without_linux("the metrics of the process come from /proc") {
        return;
    }
    let server = start().await;
    server.put("k", &"v".repeat(10_000)).await;
    server.kv().range(range_request("k", "")).await.unwrap();
    let body = get(&server, "/metrics").await.1;
    for (name, kind) in [
        ("etcd_disk_backend_commit_duration_seconds", "histogram"),
        ("etcd_disk_wal_fsync_duration_seconds", "histogram"),
        ("etcd_mvcc_db_total_size_in_bytes", "gauge"),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", "gauge"),
        ("etcd_network_client_grpc_received_bytes_total", "counter"),
        ("etcd_network_client_grpc_sent_bytes_total", "counter"),
        ("etcd_network_peer_received_bytes_total", "counter"),
        ("etcd_network_peer_round_trip_time_seconds", "histogram"),
        ("etcd_network_peer_sent_bytes_total", "counter"),
        ("etcd_network_peer_sent_failures_total", "counter"),
        ("etcd_server_has_leader", "gauge"),
        ("etcd_server_leader_changes_seen_total", "counter"),
        ("etcd_server_proposals_applied_total", "gauge"),
        ("etcd_server_proposals_committed_total", "gauge"),
        ("etcd_server_proposals_failed_total", "counter"),
        ("etcd_server_proposals_pending", "gauge"),
        ("etcd_server_quota_backend_bytes", "gauge"),
        ("grpc_server_handled_total", "counter"),
        ("grpc_server_handling_seconds", "histogram"),
        ("grpc_server_started_total", "counter"),
        ("process_resident_memory_bytes", "gauge"),
    ] {
        let line = format!("# TYPE {name} {kind}");
        assert!(body.lines().any(|found| found == line), "{line} is missing in\n{body}");
    }
    for direction in ["received", "sent"] {
        let name = format!("etcd_network_client_grpc_{direction}_bytes_total");
        let bytes: u64 = server.metric(&name).parse().unwrap();
        assert!((10_000..11_000).contains(&bytes), "{name} {bytes}");
    }
    // The kernel reports the same value in kB, independent of the page size.
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    let resident: f64 = line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() * 1024.0;
    let reported: f64 = server.metric("process_resident_memory_bytes").parse().unwrap();
    assert!((0.5..2.0).contains(&(reported / resident)), "{reported} {resident}");
}

#[tokio::test]
async fn operations_are_counted_as_in_etcd() {
    use driftless_etcd_api::{PutRequest, RequestOp, TxnRequest, request_op::Request};
    let server = start().await;
    let counts = || {
        ["range", "put", "delete", "txn"].map(|it| server.metric(&format!("etcd_mvcc_{it}_total")))
    };
    let txn = |requests: Vec<Request>| TxnRequest {
        success: requests.into_iter().map(|it| RequestOp { request: Some(it) }).collect(),
        ..TxnRequest::default()
    };
    server.put("a", "1").await;
    server.kv().range(range_request("a", "")).await.unwrap();
    server.delete("x", "z").await;
    assert_eq!(counts()[1..3], ["1", "1"]);
    let before = counts().map(|count| count.parse::<u64>().unwrap());
    let read = || Request::RequestRange(range_request("a", ""));
    server.kv().txn(txn(vec![read(), read()])).await.unwrap();
    server.kv().txn(txn(vec![read(), Request::RequestPut(put_request("b", "2"))])).await.unwrap();
    server.kv().range(range_request("a", "z")).await.unwrap();
    server.grant(7, 600).await;
    server.kv().put(PutRequest { lease: 7, ..put_request("c", "3") }).await.unwrap();
    server.revoke(7).await;
    assert_eq!(counts(), [before[0] + 4, 3, 2, before[3] + 2].map(|count| count.to_string()));
    assert_eq!(server.metric("etcd_debugging_mvcc_total_put_size_in_bytes"), "6");
}

#[tokio::test]
async fn a_missing_quota_is_reported_as_minus_one_as_in_etcd() {
    let limits = Limits { quota_bytes: 0, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    assert_eq!(server.metric("etcd_server_quota_backend_bytes"), "-1");
    let mut maintenance = client::MaintenanceClient::new(server.channel.clone());
    let status = maintenance.status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.db_size_quota, -1);
}

/// etcd's documentation, "Maintenance": fill the store, see the alarm, compact, defragment,
/// disarm, write again.
#[tokio::test]
async fn a_store_at_its_quota_raises_an_alarm_until_there_is_space() {
    let limits = Limits { quota_bytes: 4 << 20, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    let mut maintenance = client::MaintenanceClient::new(server.channel.clone());
    let list = AlarmRequest::default();
    let disarm = AlarmRequest { action: AlarmAction::Deactivate as i32, ..list };
    for request in [list, disarm] {
        let alarms = maintenance.alarm(request).await.unwrap().into_inner().alarms;
        assert_eq!(alarms, [], "there is none, and none is disarmed");
    }
    let value = "v".repeat(1 << 20);
    let mut revision = 1;
    while let Ok(put) = server.kv().put(put_request("k", &value)).await {
        revision = put.into_inner().header.unwrap().revision;
        assert!(revision < 10, "the quota was never reached");
    }

    let nospace = AlarmType::Nospace as i32;
    let raised = [AlarmMember { member_id: MEMBER, alarm: nospace }];
    for alarm in [AlarmType::None, AlarmType::Nospace] {
        let request = AlarmRequest { alarm: alarm as i32, ..list };
        assert_eq!(maintenance.alarm(request).await.unwrap().into_inner().alarms, raised);
    }
    let corrupt = AlarmRequest { alarm: AlarmType::Corrupt as i32, ..list };
    assert_eq!(maintenance.alarm(corrupt).await.unwrap().into_inner().alarms, []);
    let unhealthy = (503, "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}".to_owned());
    assert_eq!(get(&server, "/health").await, unhealthy);
    assert_eq!(get(&server, "/health?exclude=NOSPACE").await.0, 200);
    assert_eq!((get(&server, "/livez").await.0, get(&server, "/readyz").await.0), (200, 200));
    let errors = maintenance.status(StatusRequest {}).await.unwrap().into_inner().errors;
    assert_eq!(errors[0], format!("memberID:{MEMBER} alarm:NOSPACE"));
    assert!(errors[1].contains("--quota-backend-bytes"), "{errors:?}");
    assert_eq!(server.metric("driftless_writes_refused{full=\"quota\"}"), "1");
    let alarm =
        format!("etcd_debugging_server_alarms{{alarm_type=\"NOSPACE\",server_id=\"{MEMBER:x}\"}}");
    assert_eq!(server.metric(&alarm), "1");

    server.compact(revision).await;
    maintenance.defragment(DefragmentRequest {}).await.unwrap();
    maintenance.alarm(disarm).await.unwrap();
    assert_eq!(maintenance.alarm(list).await.unwrap().into_inner().alarms, []);
    assert_eq!(get(&server, "/health").await.0, 200);
    server.put("k", "v").await;
}

#[tokio::test]
async fn the_hash_covers_the_whole_store() {
    let server = start().await;
    let mut maintenance = client::MaintenanceClient::new(server.channel.clone());
    let mut hashes = Vec::new();
    for (key, value) in [("a", "1"), ("a", "2"), ("b", "2")] {
        server.put(key, value).await;
        let answer = maintenance.hash(HashRequest {}).await.unwrap().into_inner();
        assert_eq!(answer, maintenance.hash(HashRequest {}).await.unwrap().into_inner());
        assert_eq!(answer.header.unwrap().revision, hashes.len() as i64 + 2);
        hashes.push(answer.hash);
    }
    let member = MemberAttributes { id: MEMBER, name: "n".into(), client_urls: Vec::new() };
    server.backend.apply_now(&[Command::Publish(member)]);
    hashes.push(maintenance.hash(HashRequest {}).await.unwrap().into_inner().hash);
    hashes.sort_unstable();
    hashes.dedup();
    assert_eq!(hashes.len(), 4, "each change has another hash");
}

#[tokio::test]
async fn invalid_bytes_on_the_client_port_are_tolerated() {
    let server = start().await;
    for invalid in [
        &b"\0\0\0\0\0\0\0\0\r\n\r\n"[..],
        b"PRI",
        b"PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n\xff\xff\xff\xff",
    ] {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(invalid).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut answer = Vec::new();
        // The connection must end, in any way.
        let _ = stream.read_to_end(&mut answer).await;
    }
    let mut long = b"GET /version HTTP/1.1\r\nHost: x\r\n".to_vec();
    for n in 0..10_000 {
        long.extend_from_slice(format!("X-{n}: {n}\r\n").as_bytes());
    }
    long.extend_from_slice(b"\r\n");
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let _ = stream.write_all(&long).await;
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    assert!(!answer.starts_with(b"HTTP/1.1 200"));
    server.put("k", "v").await;
}

#[tokio::test]
async fn the_health_protocol_says_serving_without_a_leader() {
    let server = start().await;
    let mut health = client::HealthClient::new(server.channel.clone());
    let request = HealthCheckRequest::default();
    let check = health.check(request.clone()).await.unwrap().into_inner();
    assert_eq!(check.status(), ServingStatus::Serving);
    let unknown = HealthCheckRequest { service: "no.Such".into() };
    assert_eq!(health.check(unknown.clone()).await.unwrap_err().code(), Code::NotFound);

    let mut watch = health.watch(request.clone()).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().status(), ServingStatus::Serving);
    server.backend.set_leader(None);
    let check = health.check(request).await.unwrap().into_inner();
    assert_eq!(check.status(), ServingStatus::Serving);

    let mut watch = health.watch(unknown).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().status(), ServingStatus::ServiceUnknown);
}

#[tokio::test]
async fn members_and_status() {
    let server = start().await;
    server.put("k", "v").await;
    let mut cluster = client::ClusterClient::new(server.channel.clone());
    let members = cluster.member_list(MemberListRequest::default()).await.unwrap().into_inner();
    assert_eq!(members.header.unwrap().revision, 0);
    assert_eq!(members.members, server.services.identity().members);

    let mut maintenance = client::MaintenanceClient::new(server.channel.clone());
    let status = maintenance.status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.header.unwrap().revision, 2);
    assert_eq!((&*status.version, &*status.storage_version), ("3.7.0", "3.7.0"));
    assert_eq!(
        (status.db_size_quota, status.downgrade_info),
        (2 << 30, Some(DowngradeInfo::default()))
    );
    assert_eq!(status.leader, crate::support::MEMBER);
    assert_eq!((status.raft_term, status.raft_index, status.raft_applied_index), (2, 2, 2));
    assert!(status.db_size >= status.db_size_in_use && status.db_size_in_use > 0);
    assert!(status.errors.is_empty());
    server.backend.set_leader(None);
    let status = maintenance.status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.leader, &status.errors[..]), (0, &["etcdserver: no leader".to_owned()][..]));
}

/// `DRIFTLESS_WRITE_MANUAL=1 cargo test -p driftless-server manual` writes the page.
#[tokio::test]
async fn the_manual_lists_every_metric() {
    let server = start().await;
    server.put("k", "v").await;
    let body = get(&server, "/metrics").await.1;
    let mut page = "# Metrics\n\n`/metrics` on the client port, and on `--listen-metrics-urls`, \
                    serves these metrics to Prometheus. Those that begin with `etcd_` and\n`grpc_` \
                    have the same meaning as in etcd, so its dashboard and alerts work \
                    unchanged.\n\nThis page is generated from the metrics of a member.\n\n\
                    | metric | type | |\n|---|---|---|\n"
        .to_owned();
    let mut lines = body.lines();
    while let Some(line) = lines.next() {
        let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|line| line.split_once(' '))
        else {
            continue;
        };
        let kind = lines.next().and_then(|line| line.rsplit(' ').next()).unwrap();
        writeln!(page, "| `{name}` | {kind} | {help} |").unwrap();
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/operators/metrics.md");
    if std::env::var_os("DRIFTLESS_WRITE_MANUAL").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let written = std::fs::read_to_string(path).unwrap();
    assert!(written == page, "docs/operators/metrics.md is outdated; see the comment on this test");
}

#[tokio::test]
async fn a_body_that_is_not_read_does_not_reset_the_connection() {
    let server = start().await;
    let body = "x".repeat(60_000);
    let request = format!(
        "POST /v3/nothing HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 404"), "{answer}");
    assert!(stream.take_error().unwrap().is_none());
}
