//! The memory of a member stays within the formula of the manual, whatever its clients leave unread.

use crate::common::{DRIFTLESS, Process, command, metric};
use bytes::{Buf as _, Bytes, BytesMut};
use driftless_etcd_api as pb;
use driftless_harness::Cluster;
use driftless_server::grpc::encode;
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, RecvStream, SendStream};
use prost::Message;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

const MB: usize = 1_000_000;
const PATIENCE: Duration = Duration::from_secs(240);

/// The formula in `docs/operators/operations.md`, for a store whose values are all cached.
fn formula(store_bytes: usize, connections: usize, waiting_calls: usize) -> usize {
    2 * store_bytes + 200 * MB + 1_000 * MB + connections * MB / 2 + waiting_calls * MB / 50
}

struct Member {
    process: Process,
    address: String,
    _cluster: Cluster,
}

struct Call {
    response: ResponseFuture,
    _request: SendStream<Bytes>,
}

struct Messages {
    body: RecvStream,
    buffer: BytesMut,
    _request: SendStream<Bytes>,
}

impl Member {
    fn start() -> Self {
        let (cluster, process) = Cluster::of_one_server(command(DRIFTLESS).arg("serve"));
        Self { process, address: cluster.clients(), _cluster: cluster }
    }

    async fn connect(&self) -> SendRequest<Bytes> {
        let stream = TcpStream::connect(&self.address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let mut builder = h2::client::Builder::new();
        builder.initial_connection_window_size(1 << 30);
        let (client, connection) = builder.handshake(stream).await.unwrap();
        tokio::spawn(connection);
        client
    }

    /// 0 if the system does not report it.
    fn peak_bytes(&self) -> usize {
        if driftless_harness::skip_without_linux("the peak of the memory is in /proc") {
            return 0;
        }
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.pid()));
        let status = status.unwrap();
        let mut words = status.split_whitespace().skip_while(|word| *word != "VmHWM:");
        words.nth(1).unwrap().parse::<usize>().unwrap() << 10
    }
}

async fn call(client: &SendRequest<Bytes>, path: &str, body: Bytes, is_ended: bool) -> Call {
    let request = http::Request::post(format!("http://x/etcdserverpb.{path}"));
    let request = request.header("content-type", "application/grpc").body(()).unwrap();
    let mut client = client.clone().ready().await.unwrap();
    let (response, mut request) = client.send_request(request, false).unwrap();
    request.send_data(body, is_ended).unwrap();
    Call { response, _request: request }
}

impl Call {
    async fn messages(self) -> Result<Messages, h2::Error> {
        let Self { response, _request: request } = self;
        let body = timeout(PATIENCE, response).await.unwrap()?.into_body();
        Ok(Messages { body, buffer: BytesMut::new(), _request: request })
    }
}

impl Messages {
    async fn next<M: Message + Default>(&mut self) -> Result<M, h2::Error> {
        loop {
            if let Some(length) = self.buffer.get(1..5).map(|mut it| it.get_u32() as usize)
                && self.buffer.len() >= 5 + length
            {
                return Ok(M::decode(self.buffer.split_to(5 + length).freeze().slice(5..)).unwrap());
            }
            let piece = timeout(PATIENCE, self.body.data()).await.unwrap().unwrap()?;
            self.body.flow_control().release_capacity(piece.len())?;
            self.buffer.extend_from_slice(&piece);
        }
    }
}

fn put_request(key: &str, bytes: usize) -> Bytes {
    let (key, value) = (key.to_owned().into(), vec![7; bytes].into());
    encode(&pb::PutRequest { key, value, ..Default::default() })
}

async fn put(client: &SendRequest<Bytes>, key: &str, bytes: usize) {
    let put = call(client, "KV/Put", put_request(key, bytes), true).await;
    put.messages().await.unwrap().next::<pb::PutResponse>().await.unwrap();
}

async fn get(client: &SendRequest<Bytes>, key: &'static str) -> Call {
    let request = pb::RangeRequest { key: key.into(), ..Default::default() };
    call(client, "KV/Range", encode(&request), true).await
}

async fn watch(client: &SendRequest<Bytes>, key: &str, start_revision: i64) -> Messages {
    watch_range(client, key, "", start_revision).await
}

async fn watch_range(
    client: &SendRequest<Bytes>,
    key: &str,
    range_end: &str,
    start_revision: i64,
) -> Messages {
    let create = pb::WatchCreateRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let watch = call(client, "Watch/Watch", encode(&pb::WatchRequest { request_union }), false);
    let mut messages = watch.await.messages().await.unwrap();
    assert!(messages.next::<pb::WatchResponse>().await.unwrap().created);
    messages
}

#[tokio::test]
async fn watchers_that_do_not_read_share_their_events_and_miss_none() {
    let member = Member::start();
    let (writer, mut watchers) = (member.connect().await, Vec::new());
    for _ in 0..100 {
        watchers.push(watch(&member.connect().await, "k", 0).await);
    }
    for _ in 0..12 {
        put(&writer, "k", MB).await;
    }
    for _ in 0..50 {
        watchers.push(watch(&member.connect().await, "k", 2).await);
    }
    for number in [0, 149] {
        let mut next = 2;
        while next < 14 {
            for event in watchers[number].next::<pb::WatchResponse>().await.unwrap().events {
                assert_eq!(event.kv.unwrap().mod_revision, next);
                assert_eq!(event.prev_kv.map(|it| it.value.len()), (next > 2).then_some(MB));
                next += 1;
            }
        }
    }
    let peak = member.peak_bytes();
    println!("peak: {} MB", peak / MB);
    assert!(peak < 300 * MB, "{peak}");
}

#[tokio::test]
async fn the_events_of_a_watcher_that_reads_slowly_count_as_late() {
    let member = Member::start();
    let client = member.connect().await;
    let mut watcher = watch(&client, "k", 0).await;
    let late = || metric(&member.address, "driftless_watch_events_late_total").unwrap();
    assert_eq!(late(), 0);
    for _ in 0..60 {
        put(&client, "k", 100_000).await;
    }
    while late() == 0 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        watcher.next::<pb::WatchResponse>().await.unwrap();
    }
}

#[tokio::test]
async fn previous_values_count_in_the_size_of_a_response() {
    let member = Member::start();
    let client = member.connect().await;
    let keys = ["a", "b", "c", "d"];
    for bytes in [MB, 1] {
        for key in keys {
            put(&client, key, bytes).await;
        }
    }
    let (key, range_end) = ("a".into(), "z".into());
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: 6,
        prev_kv: true,
        ..Default::default()
    };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let watch = call(&client, "Watch/Watch", encode(&pb::WatchRequest { request_union }), false);
    let mut messages = watch.await.messages().await.unwrap();
    assert!(messages.next::<pb::WatchResponse>().await.unwrap().created);
    for revision in 6..10 {
        let response: pb::WatchResponse = messages.next().await.unwrap();
        assert_eq!((response.header.unwrap().revision, response.events.len()), (revision, 1));
    }
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn unread_ranges_add_little_and_others_are_served() {
    let member = Member::start();
    let reader = member.connect().await;
    for key in 0..100 {
        put(&reader, &format!("k{key}"), MB).await;
    }
    let before = member.peak_bytes();
    let all = pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let mut unread = Vec::new();
    for _ in 0..100 {
        let client = member.connect().await;
        let list = call(&client, "KV/Range", encode(&all), true).await;
        unread.push(list.messages().await.unwrap());
        for _ in 0..5 {
            unread.push(get(&client, "k0").await.messages().await.unwrap());
        }
    }
    let mut other = get(&reader, "k0").await.messages().await.unwrap();
    assert_eq!(other.next::<pb::RangeResponse>().await.unwrap().kvs[0].value.len(), MB);
    assert_eq!(unread[0].next::<pb::RangeResponse>().await.unwrap().kvs.len(), 100);
    let added = member.peak_bytes() - before;
    println!("added: {} MB", added / MB);
    assert!(added < 200 * MB, "{added}");
}

/// The client asks for 2 GB, and reads nothing until the member has stopped executing its writes.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn unread_responses_of_writes_stay_within_the_formula_and_all_arrive() {
    use pb::request_op::Request::{RequestPut, RequestRange};
    let member = Member::start();
    let client = member.connect().await;
    put(&client, "k", MB).await;
    let write = RequestPut(pb::PutRequest { key: "counter".into(), ..Default::default() });
    let read = RequestRange(pb::RangeRequest { key: "k".into(), ..Default::default() });
    let success = [write, read].map(|request| pb::RequestOp { request: Some(request) }).into();
    let txn = encode(&pb::TxnRequest { success, ..Default::default() });
    let mut begun = JoinSet::new();
    for _ in 0..2_000 {
        begun.spawn(call(&client, "KV/Txn", txn.clone(), true).await.messages());
    }
    let mut unread = Vec::new();
    // The budget has room for these responses, so an earlier pause is one of the machine.
    while unread.len() < 100 {
        unread.push(begun.join_next().await.unwrap().unwrap().unwrap());
    }
    while let Ok(Some(response)) = timeout(Duration::from_secs(2), begun.join_next()).await {
        unread.push(response.unwrap().unwrap());
    }
    put(&client, "other", MB / 4).await;
    for mut response in unread {
        response.next::<pb::TxnResponse>().await.unwrap();
    }
    let mut next = begun.join_next().await.unwrap().unwrap().unwrap();
    next.next::<pb::TxnResponse>().await.unwrap();
    let peak = member.peak_bytes();
    println!("peak: {} MB", peak / MB);
    assert!(peak < formula(4 * MB, 1, 2_000), "{peak}");
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn a_client_that_reads_gets_more_than_the_budget() {
    let member = Member::start();
    let client = member.connect().await;
    put(&client, "k", MB).await;
    let mut responses = JoinSet::new();
    for _ in 0..320 {
        let get = get(&client, "k").await;
        responses.spawn(async {
            let response: pb::RangeResponse = get.messages().await?.next().await?;
            Ok::<_, h2::Error>(response.kvs[0].value.len())
        });
    }
    while let Some(bytes) = responses.join_next().await {
        assert_eq!(bytes.unwrap().unwrap(), MB);
    }
}

#[tokio::test]
async fn incomplete_requests_are_taken_back() {
    let member = Member::start();
    let (incomplete, mut refusals) = (put_request("k", MB).slice(..100_000), JoinSet::new());
    let client = member.connect().await;
    for _ in 0..1_500 {
        let watch = call(&client, "Watch/Watch", incomplete.clone(), false).await;
        refusals.spawn(async { watch.messages().await?.next::<pb::WatchResponse>().await });
    }
    let error = refusals.join_next().await.unwrap().unwrap().unwrap_err();
    assert_eq!(error.reason(), Some(Reason::REFUSED_STREAM));
    put(&member.connect().await, "k", MB).await;
    let peak = member.peak_bytes();
    println!("peak: {} MB", peak / MB);
    assert!(peak < formula(MB, 2, 1_500), "{peak}");
}

/// Without the queue of long reads, all lists would be built at once. Without the budget, all would be kept.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn unread_sorted_lists_hold_the_budget_and_two_responses_for_each_core() {
    let member = Member::start();
    let client = member.connect().await;
    for key in 0..25 {
        put(&client, &format!("k{key}"), MB).await;
    }
    let sort_order = pb::SortOrder::Descend as i32;
    let sorted = pb::RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        sort_order,
        ..Default::default()
    };
    let mut lists = JoinSet::new();
    for _ in 0..100 {
        lists.spawn(call(&client, "KV/Range", encode(&sorted), true).await.messages());
    }
    // The budget has room for eleven, so the others get the memory of stalled ones.
    let mut unread = Vec::new();
    while unread.len() < 25 {
        unread.push(lists.join_next().await.unwrap().unwrap().unwrap());
    }
    let peak = member.peak_bytes();
    println!("peak: {} MB", peak / MB);
    let cores = std::thread::available_parallelism().unwrap().get();
    assert!(peak < 450 * MB + cores * 50 * MB, "{peak}");
}

/// Each small value follows a large one, which must neither be kept for the order nor with the small one.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn a_sorted_read_with_a_small_response_needs_little_memory() {
    let member = Member::start();
    let client = member.connect().await;
    for (suffix, bytes) in [("b", MB / 2), ("a", 1)] {
        for key in 0..300 {
            put(&client, &format!("k{key:03}{suffix}"), bytes).await;
        }
    }

    let before = member.peak_bytes();
    for (target, order, limit, keys_only) in [
        (pb::SortTarget::Value, pb::SortOrder::Descend, 0, true),
        (pb::SortTarget::Value, pb::SortOrder::Ascend, 299, false),
        (pb::SortTarget::Mod, pb::SortOrder::Descend, 299, false),
    ] {
        let sorted = pb::RangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            sort_target: target as i32,
            sort_order: order as i32,
            limit,
            keys_only,
            ..Default::default()
        };
        let mut messages =
            call(&client, "KV/Range", encode(&sorted), true).await.messages().await.unwrap();
        let response: pb::RangeResponse = messages.next().await.unwrap();
        assert_eq!(response.kvs.len(), if keys_only { 600 } else { 299 });
    }
    let added = member.peak_bytes() - before;
    assert!(added < 30 * MB, "{added}");
}

/// Each stream needs its own copy of a revision with many small events.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn stalled_watchers_of_a_large_revision_stay_within_the_formula_and_another_is_served() {
    const KEYS: usize = 600;
    let member = Member::start();
    let client = member.connect().await;
    for key in 0..KEYS {
        put(&client, &format!("k{key}"), 15_000).await;
    }
    let delete = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let delete = call(&client, "KV/DeleteRange", encode(&delete), true).await;
    let deleted: pb::DeleteRangeResponse = delete.messages().await.unwrap().next().await.unwrap();
    let revision = deleted.header.unwrap().revision;
    let mut stalled = Vec::new();
    for _ in 0..150 {
        stalled.push(watch_range(&client, "k", "l", revision).await);
    }
    let mut reading = watch_range(&member.connect().await, "k", "l", revision).await;
    assert_eq!(reading.next::<pb::WatchResponse>().await.unwrap().events.len(), KEYS);
    let peak = member.peak_bytes();
    println!("peak: {} MB", peak / MB);
    assert!(peak < formula(9 * MB, 2, 151), "{peak}");
}

/// A member with 300 values of 1 MB, of which it caches 64.
async fn member_with_large_prefix() -> (Member, SendRequest<Bytes>) {
    let member = Member::start();
    let client = member.connect().await;
    for key in 0..300 {
        put(&client, &format!("k{key}"), MB).await;
    }
    (member, client)
}

async fn is_refused(call: Call) -> bool {
    let response = timeout(PATIENCE, call.response).await.unwrap().unwrap();
    response.headers().get("grpc-status").is_some_and(|code| code != "0")
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn responses_beyond_their_limit_are_not_built() {
    use pb::request_op::Request::{RequestPut, RequestRange};
    let (member, client) = member_with_large_prefix().await;
    let before = member.peak_bytes();

    let write = RequestPut(pb::PutRequest { key: "counter".into(), ..Default::default() });
    let read = RequestRange(pb::RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..Default::default()
    });
    for requests in [vec![write, read.clone()], vec![read]] {
        let success = requests.into_iter().map(|it| pb::RequestOp { request: Some(it) }).collect();
        let txn = encode(&pb::TxnRequest { success, ..Default::default() });
        assert!(is_refused(call(&client, "KV/Txn", txn, true).await).await);
    }
    let delete = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    assert!(is_refused(call(&client, "KV/DeleteRange", encode(&delete), true).await).await);

    let kept: pb::RangeResponse =
        get(&client, "k0").await.messages().await.unwrap().next().await.unwrap();
    assert_eq!(kept.kvs.len(), 1);
    assert!(member.peak_bytes() - before < 100 * MB);
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn a_large_deletion_arrives_in_fragments_or_cancels_the_watch_as_compacted() {
    let (member, client) = member_with_large_prefix().await;
    let mut whole = watch_range(&client, "k", "l", 0).await;
    let create = pb::WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: true,
        fragment: true,
        ..Default::default()
    };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let watch = call(&client, "Watch/Watch", encode(&pb::WatchRequest { request_union }), false);
    let mut fragments = watch.await.messages().await.unwrap();
    assert!(fragments.next::<pb::WatchResponse>().await.unwrap().created);
    let before = member.peak_bytes();

    let delete = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    assert!(!is_refused(call(&client, "KV/DeleteRange", encode(&delete), true).await).await);
    let cancelled: pb::WatchResponse = whole.next().await.unwrap();
    assert!(cancelled.canceled && cancelled.compact_revision > 0 && cancelled.events.is_empty());

    let mut previous_bytes = 0;
    loop {
        let response: pb::WatchResponse = fragments.next().await.unwrap();
        previous_bytes += response
            .events
            .iter()
            .map(|it| it.prev_kv.as_ref().unwrap().value.len())
            .sum::<usize>();
        if !response.fragment {
            break;
        }
    }
    assert_eq!(previous_bytes, 300 * MB);
    assert!(member.peak_bytes() - before < 100 * MB);
}
