//! `etcdserverpb.Watch`: each of etcd's rules.

use crate::support::{
    MEMBER, Server, WatchStream, put_command, put_request, start, start_with, watch_request,
};
use driftless_etcd_api::{self as pb, FilterType, WatchCreateRequest, request_op::Request as Op};
use driftless_harness::with_stretched_times_async;
use driftless_kv::{Command, CompactionRequest};
use driftless_server::{ConnectionLimits, Limits};
use std::time::Duration;

const PUT: i32 = pb::EventType::Put as i32;
const DELETE: i32 = pb::EventType::Delete as i32;

fn event(kind: i32, key: &str, value: &str, revision: i64) -> (i32, String, String, i64) {
    (kind, key.to_owned(), value.to_owned(), revision)
}

/// Creates a watcher and reads the answer.
async fn create(stream: &mut WatchStream, create: WatchCreateRequest) -> i64 {
    stream.create(create).await;
    let created = stream.next().await;
    assert!(created.created && !created.canceled, "{created:?}");
    created.watch_id
}

#[tokio::test]
async fn watch_ids_start_at_zero_and_events_follow_created() {
    let server = start().await;
    server.put("k", "before").await;
    let mut stream = server.watch().await;
    stream.create(watch_request("k", "")).await;
    let created = stream.next().await;
    assert_eq!((created.watch_id, created.created), (0, true));
    let header = created.header.unwrap();
    assert_eq!((header.revision, header.member_id), (2, MEMBER));
    assert_eq!(create(&mut stream, watch_request("l", "")).await, 1);

    server.put("k", "v").await;
    let response = stream.next().await;
    assert_eq!((response.watch_id, response.header.unwrap().revision), (0, 3));
    assert_eq!(response.events.len(), 1);
    let kv = response.events[0].kv.as_ref().unwrap();
    assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (2, 3, 2));
    assert!(response.events[0].prev_kv.is_none());
    server.delete("k", "").await;
    assert_eq!(stream.events().await, [event(DELETE, "k", "", 4)]);
}

#[tokio::test]
async fn a_watch_can_start_at_any_revision_that_is_not_compacted() {
    let server = start().await;
    for n in 2..=9 {
        server.put("k", &n.to_string()).await;
    }
    let mut stream = server.watch().await;
    create(&mut stream, WatchCreateRequest { start_revision: 7, ..watch_request("k", "") }).await;
    let mut seen = Vec::new();
    while seen.len() < 3 {
        seen.extend(stream.events().await);
    }
    server.put("k", "10").await;
    seen.extend(stream.events().await);
    let expected: Vec<_> = (7..=10).map(|n| event(PUT, "k", &n.to_string(), n)).collect();
    assert_eq!(seen, expected);
}

#[tokio::test]
async fn a_watcher_of_a_future_revision_waits() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, WatchCreateRequest { start_revision: 4, ..watch_request("k", "") }).await;
    for n in 2..=4 {
        server.put("k", &n.to_string()).await;
    }
    assert_eq!(stream.events().await, [event(PUT, "k", "4", 4)]);
}

#[tokio::test]
async fn only_a_start_far_in_the_future_is_cancelled_as_compacted() {
    let server = start().await;
    let mut stream = server.watch().await;
    let from = |start_revision| WatchCreateRequest { start_revision, ..watch_request("k", "") };
    create(&mut stream, from(10_000_001)).await;
    create(&mut stream, from(10_000_002)).await;

    let cancelled = stream.next().await;
    assert_eq!((cancelled.watch_id, cancelled.canceled, cancelled.compact_revision), (1, true, 1));
}

#[tokio::test]
async fn a_compacted_start_is_created_then_cancelled() {
    let server = start().await;
    for n in 2..=6 {
        server.put("k", &n.to_string()).await;
    }
    server.compact(5).await;
    let mut stream = server.watch().await;
    create(&mut stream, WatchCreateRequest { start_revision: 3, ..watch_request("k", "") }).await;
    let canceled = stream.next().await;
    assert!(canceled.canceled && !canceled.created);
    assert_eq!((canceled.watch_id, canceled.compact_revision), (0, 5));
    // The compacted revision itself is still readable.
    create(&mut stream, WatchCreateRequest { start_revision: 5, ..watch_request("k", "") }).await;
    assert_eq!(stream.events().await, [event(PUT, "k", "5", 5), event(PUT, "k", "6", 6)]);
    // A negative start revision is before all events.
    stream.create(WatchCreateRequest { start_revision: -1, ..watch_request("k", "") }).await;
    let refused = stream.next().await;
    assert!(refused.created && refused.canceled);
    assert_eq!(refused.watch_id, -1);
    assert_eq!(refused.cancel_reason, "etcdserver: mvcc: required revision has been compacted");
}

#[tokio::test]
async fn bad_watchers_are_created_and_cancelled_with_id_minus_one() {
    let server = start().await;
    let mut stream = server.watch().await;
    let id = create(&mut stream, WatchCreateRequest { watch_id: 7, ..watch_request("a", "") });
    assert_eq!(id.await, 7);
    for (bad, reason) in [
        (
            WatchCreateRequest { watch_id: 7, ..watch_request("b", "") },
            "mvcc: duplicate watch ID provided on the WatchStream",
        ),
        (watch_request("b", "a"), "mvcc: watcher range is empty"),
        (watch_request("b", "b"), "mvcc: watcher range is empty"),
    ] {
        stream.create(bad).await;
        let refused = stream.next().await;
        assert_eq!((refused.watch_id, refused.created, refused.canceled), (-1, true, true));
        assert_eq!(refused.cancel_reason, reason);
    }
    // IDs chosen by the server skip those chosen by clients.
    for id in [0, 1, 2, 3, 4, 5, 6, 8] {
        assert_eq!(create(&mut stream, watch_request("c", "")).await, id);
    }
}

#[tokio::test]
async fn a_cancelled_watcher_gets_no_events_and_others_continue() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("a", "")).await;
    create(&mut stream, watch_request("a", "b")).await;
    stream.cancel(0).await;
    let canceled = stream.next().await;
    assert_eq!((canceled.watch_id, canceled.canceled, canceled.created), (0, true, false));
    assert_eq!((canceled.compact_revision, &*canceled.cancel_reason), (0, ""));
    // Cancelling an unknown watcher has no response.
    stream.cancel(0).await;
    server.put("a", "1").await;
    let response = stream.next().await;
    assert_eq!((response.watch_id, response.events.len()), (1, 1));
}

#[tokio::test]
async fn a_watch_id_can_be_reused_after_its_cancellation() {
    let server = start().await;
    let mut stream = server.watch().await;
    for key in ["a", "b"] {
        let request = WatchCreateRequest { watch_id: 7, ..watch_request(key, "") };
        assert_eq!(create(&mut stream, request).await, 7);
        server.put("a", "1").await;
        server.put("b", "2").await;
        let response = stream.next().await;
        assert_eq!((response.watch_id, response.events.len()), (7, 1));
        assert_eq!(response.events[0].kv.as_ref().unwrap().key, key);
        stream.cancel(7).await;
        assert!(stream.next().await.canceled);
    }
}

#[tokio::test]
async fn filtered_events_are_omitted_and_empty_batches_not_sent() {
    let server = start().await;
    let mut stream = server.watch().await;
    let filtered = |filter: FilterType| WatchCreateRequest {
        filters: vec![filter as i32],
        ..watch_request("k", "")
    };
    create(&mut stream, filtered(FilterType::Noput)).await;
    create(&mut stream, filtered(FilterType::Nodelete)).await;
    server.put("k", "1").await;
    server.delete("k", "").await;
    server.put("k", "2").await;
    server.delete("k", "").await;
    let mut seen = [Vec::new(), Vec::new()];
    while seen[0].len() < 2 || seen[1].len() < 2 {
        let response = stream.next().await;
        assert!(!response.events.is_empty(), "an empty batch was sent");
        for event in &response.events {
            seen[response.watch_id as usize]
                .push((event.r#type, event.kv.as_ref().unwrap().mod_revision));
        }
    }
    assert_eq!(seen, [vec![(DELETE, 3), (DELETE, 5)], vec![(PUT, 2), (PUT, 4)]]);
}

#[tokio::test]
async fn prev_kv_is_the_previous_version() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, WatchCreateRequest { prev_kv: true, ..watch_request("k", "") }).await;
    server.put("k", "1").await;
    server.put("k", "2").await;
    server.delete("k", "").await;
    server.put("k", "3").await;
    let mut previous = Vec::new();
    while previous.len() < 4 {
        for event in stream.next().await.events {
            previous.push(event.prev_kv.map(|kv| (kv.value, kv.mod_revision)));
        }
    }
    assert_eq!(previous, [None, Some(("1".into(), 2)), Some(("2".into(), 3)), None]);
}

/// The previous versions of many revisions are read together, in parts of a limited size.
#[tokio::test]
async fn each_event_of_a_large_batch_has_its_own_previous_version() {
    let server = start().await;
    let watch = |start_revision| WatchCreateRequest {
        prev_kv: true,
        start_revision,
        ..watch_request("a", "c")
    };
    let mut current = server.watch().await;
    create(&mut current, watch(0)).await;
    // The events of `c` have a watcher, but need no previous version.
    let mut plain = server.watch().await;
    create(&mut plain, watch_request("b", "d")).await;
    let value = |n: usize| n.to_string().repeat([1, 1, 30_000, 1, 500][n % 5]);
    let puts: Vec<_> = (0..120).map(|n| put_command(["a", "b", "c"][n % 3], &value(n))).collect();
    server.backend.apply_now(&puts);
    let mut lagging = server.watch().await;
    create(&mut lagging, watch(2)).await;
    for mut stream in [current, lagging] {
        let mut events = Vec::new();
        while events.len() < 80 {
            events.extend(stream.next().await.events);
        }
        for (n, event) in (0..120_usize).filter(|n| n % 3 != 2).zip(events) {
            let expected = n.checked_sub(3).map(|before| value(before).into());
            assert!(event.prev_kv.map(|kv| kv.value) == expected, "put {n}");
        }
    }
}

#[tokio::test]
async fn revisions_are_delivered_complete_and_in_order() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("\0", "\0")).await;
    let put = |key: &str| pb::RequestOp { request: Some(Op::RequestPut(put_request(key, "v"))) };
    let txn = pb::TxnRequest {
        success: ["c", "a", "b"].iter().map(|key| put(key)).collect(),
        ..pb::TxnRequest::default()
    };
    server.kv().txn(txn).await.unwrap();
    let expected = ["c", "a", "b"].map(|key| event(PUT, key, "v", 2));
    assert_eq!(stream.events().await, expected);
    server.delete("a", "c").await;
    assert_eq!(stream.events().await, [event(DELETE, "a", "", 3), event(DELETE, "b", "", 3)]);
}

#[tokio::test]
async fn a_progress_request_is_answered_once_all_watchers_are_up_to_date() {
    let server = start().await;
    for n in 2..=200 {
        server.put("k", &n.to_string()).await;
    }
    let mut stream = server.watch().await;
    create(&mut stream, WatchCreateRequest { start_revision: 2, ..watch_request("k", "") }).await;
    stream.create(watch_request("k", "")).await;
    stream.progress().await;
    stream.progress().await;
    let mut last = 1;
    let progress = loop {
        let response = stream.next().await;
        if response.created {
            continue;
        }
        if response.events.is_empty() {
            break response;
        }
        last = response.events.last().unwrap().kv.as_ref().unwrap().mod_revision;
    };
    assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, 200));
    assert_eq!(last, 200, "events arrive before the progress notification");
    server.put("k", "201").await;
    // The second request may have its own answer or share the first.
    let mut next = stream.next().await;
    if next.events.is_empty() {
        assert_eq!((next.watch_id, next.header.unwrap().revision), (-1, 200));
        next = stream.next().await;
    }
    assert_eq!(next.events[0].kv.as_ref().unwrap().mod_revision, 201);
}

#[test]
fn idle_watchers_get_periodic_progress_if_requested() {
    with_stretched_times_async(async |stretch| {
        let limits =
            Limits { progress_interval: Duration::from_millis(300) * stretch, ..Limits::default() };
        let server = start_with(limits, ConnectionLimits::default()).await;
        server.put("other", "1").await;
        let mut stream = server.watch().await;
        create(&mut stream, watch_request("k", "")).await;
        let notify = WatchCreateRequest { progress_notify: true, ..watch_request("k", "") };
        create(&mut stream, notify).await;
        let progress = stream.next().await;
        assert_eq!((progress.watch_id, progress.events.len()), (1, 0));
        assert_eq!(progress.header.unwrap().revision, 2);
        server.put("other", "2").await;
        assert_eq!(stream.next().await.header.unwrap().revision, 3);
    });
}

/// Kubernetes considers everything up to the revision of a progress notification as received.
#[tokio::test]
async fn progress_never_overtakes_the_events_of_a_slow_client() {
    const LAST: i64 = 200;
    let limits = Limits { progress_interval: Duration::from_millis(1), ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    let mut stream = server.watch().await;
    let notify = WatchCreateRequest {
        progress_notify: true,
        start_revision: 2,
        fragment: true,
        ..watch_request("k", "l")
    };
    for _ in 0..2 {
        stream.create(notify.clone()).await;
    }
    // More than all queues can hold, so the watchers lag behind and catch up.
    let value = "v".repeat(64 << 10);
    for revision in 2..=LAST {
        assert_eq!(server.put(&format!("k{revision}"), &value).await, revision);
        if revision % 20 == 0 {
            stream.progress().await;
        }
    }
    let mut next = [2, 2];
    let (mut for_watchers, mut for_streams) = (0, 0);
    while next != [LAST + 1; 2] || for_watchers == 0 || for_streams == 0 {
        let response = stream.next().await;
        if response.created {
            continue;
        }
        let revision = response.header.unwrap().revision;
        match usize::try_from(response.watch_id) {
            Ok(id) if response.events.is_empty() => {
                for_watchers += 1;
                assert_eq!(next[id], revision + 1);
            }
            Ok(id) => {
                for event in response.events {
                    assert_eq!(event.kv.unwrap().mod_revision, next[id]);
                    next[id] += 1;
                }
            }
            Err(_) => {
                for_streams += 1;
                assert_eq!(next, [revision + 1; 2]);
            }
        }
    }
}

#[tokio::test]
async fn half_closing_keeps_the_stream_open() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("k", "")).await;
    let WatchStream { requests, responses } = stream;
    drop(requests);
    // The answer to another call shows that the server has processed the half-close.
    server.put("warm", "up").await;
    server.put("k", "v").await;
    let (requests, _) = tokio::sync::mpsc::channel(1);
    let mut stream = WatchStream { requests, responses };
    assert_eq!(stream.events().await, [event(PUT, "k", "v", 3)]);
}

/// Writes more than all queues between the hub and the client can hold without reading, then
/// expects every event.
#[tokio::test]
async fn a_slow_client_gets_every_event() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("k", "l")).await;
    let value = "v".repeat(64 << 10);
    let count = 400;
    for n in 0..count {
        server.put(&format!("k{n}"), &value).await;
    }
    let metrics = driftless_server::render_metrics(&server.services);
    let slow = metrics.lines().find(|line| line.starts_with("etcd_debugging_mvcc_slow_watcher"));
    assert_eq!(
        slow,
        Some("etcd_debugging_mvcc_slow_watcher_total 1"),
        "25 MiB must not fit between hub and client"
    );
    let mut next = 2;
    while next < count + 2 {
        let events = stream.next().await.events;
        assert!(events.len() <= 2, "{} events of 64 KiB in one response", events.len());
        for event in events {
            assert_eq!(event.kv.unwrap().mod_revision, next);
            next += 1;
        }
    }
    server.put("k", "last").await;
    assert_eq!(stream.events().await, [event(PUT, "k", "last", count + 2)]);
}

#[tokio::test]
async fn a_slow_client_is_cancelled_when_its_revisions_are_compacted() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("k", "l")).await;
    let value = "v".repeat(64 << 10);
    for n in 0..400 {
        server.put(&format!("k{n}"), &value).await;
    }
    server.compact(401).await;
    let mut next = 2;
    let canceled = loop {
        let response = stream.next().await;
        if response.canceled {
            break response;
        }
        for event in response.events {
            assert_eq!(event.kv.unwrap().mod_revision, next);
            next += 1;
        }
    };
    assert_eq!((canceled.watch_id, canceled.compact_revision), (0, 401));
    assert!(next < 401, "it was cancelled without missing events");
}

/// A client that reads all responses at once is not slow, even if the server sends them late.
#[tokio::test]
async fn a_compaction_does_not_cancel_current_watchers() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("k", "")).await;
    let mut batch: Vec<Command> = (2..=100).map(|n| put_command("k", &n.to_string())).collect();
    batch.push(Command::Compact(CompactionRequest { revision: 100, physical: true }));
    server.backend.apply_now(&batch);
    for n in 101..=300 {
        server.put("other", &n.to_string()).await;
    }
    let mut seen = Vec::new();
    while seen.len() < 99 {
        seen.extend(stream.events().await);
    }
    let expected: Vec<_> = (2..=100).map(|n| event(PUT, "k", &n.to_string(), n)).collect();
    assert_eq!(seen, expected);
}

#[tokio::test]
async fn a_watcher_of_a_future_revision_gets_no_earlier_events() {
    let limits = Limits { progress_interval: Duration::from_millis(50), ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    let mut stream = server.watch().await;
    let notify = WatchCreateRequest { progress_notify: true, ..watch_request("k", "") };
    let future = WatchCreateRequest { start_revision: 4, ..notify.clone() };
    create(&mut stream, future).await;
    create(&mut stream, notify).await;
    for put in 2..=3 {
        for _round in 0..2 {
            let progress = stream.next().await;
            assert_eq!((progress.watch_id, progress.events.len()), (1, 0));
        }
        server.put("other", &put.to_string()).await;
    }
    server.put("other", "4").await;
    let mut response = stream.next().await;
    while response.watch_id == 1 {
        response = stream.next().await;
    }
    assert_eq!((response.watch_id, response.header.unwrap().revision), (0, 4));

    // A progress request on the stream waits as well.
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("k", "")).await;
    create(&mut stream, WatchCreateRequest { start_revision: 6, ..watch_request("k", "") }).await;
    stream.progress().await;
    stream.cancel(1).await;
    let canceled = stream.next().await;
    assert!(canceled.canceled, "nothing was answered before: {canceled:?}");
    let progress = stream.next().await;
    assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, 4));
}

#[tokio::test]
async fn large_revisions_are_fragmented_on_request() {
    let server = start().await;
    // Two transactions with five writes of 300 KiB each: with the previous values, one
    // revision has 3 MiB of events.
    let txn = |fill: &str| pb::TxnRequest {
        success: (0..5)
            .map(|n| {
                let put = put_request(&format!("k{n}"), &fill.repeat(300 << 10));
                pb::RequestOp { request: Some(Op::RequestPut(put)) }
            })
            .collect(),
        ..pb::TxnRequest::default()
    };
    server.kv().txn(txn("a")).await.unwrap();
    server.kv().txn(txn("b")).await.unwrap();
    let mut stream = server.watch().await;
    let request = WatchCreateRequest {
        start_revision: 3,
        prev_kv: true,
        fragment: true,
        ..watch_request("k", "l")
    };
    create(&mut stream, request).await;
    let mut pieces = Vec::new();
    loop {
        let response = stream.next().await;
        pieces.push((response.events.len(), response.fragment));
        if !response.fragment {
            break;
        }
    }
    assert!(pieces.len() > 1, "{pieces:?}");
    assert_eq!(pieces.iter().map(|piece| piece.0).sum::<usize>(), 5);
}

#[tokio::test]
async fn stopping_ends_streams_and_completes_calls() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("k", "")).await;
    server.put("k", "v").await;
    server.services.stop();
    server.stop.send_replace(true);
    // Either the last event is still delivered, or the stream ends before it.
    let mut last = stream.responses.message().await;
    while matches!(last, Ok(Some(_))) {
        last = stream.responses.message().await;
    }
    let status = last.unwrap_err();
    assert_eq!(status.message(), "etcdserver: server stopped");
    assert!(new_connection(&server).await.is_err(), "new connections are refused");
}

async fn new_connection(server: &Server) -> std::io::Result<tokio::net::TcpStream> {
    // A task of this runtime closes the listener: let it run.
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    tokio::net::TcpStream::connect(server.address).await
}

#[tokio::test]
async fn metrics_count_watchers_and_streams() {
    let server = start().await;
    let mut stream = server.watch().await;
    create(&mut stream, watch_request("k", "")).await;
    create(&mut stream, watch_request("k", "l")).await;
    let metrics = driftless_server::render_metrics(&server.services);
    assert!(metrics.contains("\netcd_debugging_mvcc_watcher_total 2\n"), "{metrics}");
    assert!(metrics.contains("\netcd_debugging_mvcc_watch_stream_total 1\n"), "{metrics}");
    drop(stream);
    for _ in 0..1000 {
        let metrics = driftless_server::render_metrics(&server.services);
        if metrics.contains("\netcd_debugging_mvcc_watcher_total 0\n") {
            assert!(metrics.contains("\netcd_debugging_mvcc_watch_stream_total 0\n"));
            return;
        }
        // Each call uses the same connection as the reset of the stream.
        server.put("k", "v").await;
    }
    panic!("a stream that its client closed is still counted");
}
