//! Work moves between the threads of a member, and values between its memory and its disk. Clients do
//! not notice.

use crate::support::RunningMember;
use driftless_etcd_api::{self as pb, client};
use driftless_harness::{ServerMember, eventually_async, initial_cluster};
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

const VALUE_BYTES: usize = 1 << 20;
const KEYS: u8 = 6;
const ON_FAST_PATH: &str = "driftless_fast_path_connections";

async fn put(channel: &Channel, key: Vec<u8>, value: Vec<u8>) {
    let request = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
    client::KvClient::new(channel.clone()).put(request).await.unwrap();
}

struct Member {
    url: String,
    channel: Channel,
    running: RunningMember,
}

impl Member {
    async fn start(home: &Path, client_threads: usize) -> Self {
        let member = ServerMember::on_loopback("default");
        let mut arguments = member.options(&home.join("data"), &initial_cluster([&member]));
        arguments.push(format!("--client-threads={client_threads}"));
        arguments.extend(["--value-cache-bytes=0", "--snapshot-count=5"].map(str::to_owned));
        let running = RunningMember::start(arguments);
        let endpoint = Channel::from_shared(member.client_url()).unwrap();
        let channel = eventually_async("it listens", async || endpoint.connect().await.ok()).await;
        Self { url: member.client_url(), channel, running }
    }

    fn stop(self) {
        drop(self.channel);
        self.running.stop();
    }

    async fn metric(&self, name: &str) -> usize {
        let mut socket = TcpStream::connect(self.url.trim_start_matches("http://")).await.unwrap();
        socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut page = String::new();
        socket.read_to_string(&mut page).await.unwrap();
        page.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap()
    }

    /// Makes short calls until the metric has this value.
    async fn read_until(&self, metric: &str, value: usize) {
        let mut kv = client::KvClient::new(self.channel.clone());
        let reached = timeout(Duration::from_secs(60), async {
            while self.metric(metric).await != value {
                for _ in 0..20 {
                    kv.range(pb::RangeRequest { key: "a".into(), ..Default::default() })
                        .await
                        .unwrap();
                }
            }
        });
        assert!(reached.await.is_ok(), "{metric} becomes {value}");
    }

    async fn fill(&self) {
        for key in 0..KEYS {
            put(&self.channel, vec![b'k', key], vec![key; VALUE_BYTES]).await;
        }
    }

    async fn assert_filled(&self) {
        let mut kv =
            client::KvClient::new(self.channel.clone()).max_decoding_message_size(64 << 20);
        let all = pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
        let found = kv.range(all).await.unwrap().into_inner().kvs;
        assert_eq!(found.len(), usize::from(KEYS));
        assert!(found.iter().all(|kv| kv.value == vec![kv.key[1]; VALUE_BYTES]));
    }
}

#[tokio::test]
async fn calls_continue_when_their_connection_moves() {
    let home = tempfile::tempdir().unwrap();
    let member = Member::start(home.path(), 0).await;
    let channel = member.channel.clone();
    member.fill().await;
    member.read_until(ON_FAST_PATH, 1).await;

    // All calls of this channel share a connection. An open stream keeps it on its client thread.
    let (requests, receiver) = mpsc::channel(1);
    let create = pb::WatchCreateRequest { key: "watched".into(), ..Default::default() };
    let create = pb::watch_request::RequestUnion::CreateRequest(create);
    requests.send(pb::WatchRequest { request_union: Some(create) }).await.unwrap();
    let mut watch = client::WatchClient::new(channel.clone());
    let mut events = watch.watch(ReceiverStream::new(receiver)).await.unwrap().into_inner();
    assert!(events.message().await.unwrap().unwrap().created);

    for _ in 0..40 {
        put(&channel, b"watched".to_vec(), b"new".to_vec()).await;
    }
    assert_eq!(member.metric(ON_FAST_PATH).await, 0);
    let event = timeout(Duration::from_secs(60), events.message()).await.unwrap().unwrap().unwrap();
    assert_eq!(event.events[0].kv.as_ref().unwrap().value, "new");
    drop((requests, events));

    // A call that may take long is answered by the client thread.
    member.read_until(ON_FAST_PATH, 1).await;
    let mut leases = client::LeaseClient::new(channel.clone());
    leases.lease_leases(pb::LeaseLeasesRequest::default()).await.unwrap();
    assert_eq!(member.metric(ON_FAST_PATH).await, 0);
    member.assert_filled().await;

    // So is a small request that turns out to be a long batch.
    member.read_until(ON_FAST_PATH, 1).await;
    let all = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    let mut kv = client::KvClient::new(channel.clone()).max_decoding_message_size(64 << 20);
    assert_eq!(kv.delete_range(all).await.unwrap().into_inner().prev_kvs.len(), usize::from(KEYS));
    assert_eq!(member.metric(ON_FAST_PATH).await, 0);

    member.read_until(ON_FAST_PATH, 1).await;
    member.stop();
}

#[tokio::test]
async fn the_consensus_thread_serves_a_limited_number_of_connections() {
    for (client_threads, places) in [(0, 64), (2, 1)] {
        let home = tempfile::tempdir().unwrap();
        let member = Member::start(home.path(), client_threads).await;
        let mut channels = Vec::new();
        for _ in 0..places + 2 {
            let channel =
                Channel::from_shared(member.url.clone()).unwrap().connect().await.unwrap();
            let mut maintenance = client::MaintenanceClient::new(channel.clone());
            for _ in 0..17 {
                maintenance.status(pb::StatusRequest::default()).await.unwrap();
            }
            channels.push(channel);
        }
        assert_eq!(member.metric(ON_FAST_PATH).await, places);
        drop(channels);
        member.stop();
    }
}

#[tokio::test]
async fn evicted_values_are_read_and_survive_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let disk = rustix::fs::statvfs(home.path()).unwrap();
    if disk.f_bavail * disk.f_frsize < 2 << 30 {
        return driftless_harness::report_skipped(
            "values are evicted only to a disk with enough free space",
        );
    }
    for is_new in [true, false] {
        let member = Member::start(home.path(), 0).await;
        if is_new {
            member.fill().await;
        }
        member.assert_filled().await;
        member.read_until("driftless_resident_value_bytes", 0).await;
        member.assert_filled().await;
        member.stop();
    }
}
