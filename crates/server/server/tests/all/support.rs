//! A server with a single copy of the store as its backend, its clients and their requests.

use crate::local_backend::LocalBackend;
use bytes::Bytes;
use driftless_etcd_api::{self as pb, client};
use driftless_harness::TIMEOUT;
use driftless_kv::{Command, PutRequest};
use driftless_server::config::CommandLine;
use driftless_server::{
    Backend, ConnectionLimits, Identity, Limits, Metrics, Services, render_metrics,
    serve_connections,
};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;

pub const MEMBER: u64 = 0x8e9e_05c5_2164_694d;
pub const CLUSTER: u64 = 0xcdf8_1819_4e3a_8c32;

/// A running server.
pub struct Server {
    pub backend: LocalBackend,
    pub services: Services<LocalBackend>,
    pub address: SocketAddr,
    pub channel: Channel,
    pub stop: watch::Sender<bool>,
    connections_max: usize,
    slots: Arc<Semaphore>,
}

/// Limits that close no connection within a test. A test shortens the limit that it checks.
pub fn patient_connections() -> ConnectionLimits {
    let hour = Duration::from_secs(3600);
    ConnectionLimits {
        first_word: hour,
        write_timeout: hour,
        ping_timeout: hour,
        ..ConnectionLimits::default()
    }
}

/// A complete member in a thread of this process.
pub struct RunningMember {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl RunningMember {
    pub fn start(arguments: Vec<String>) -> Self {
        driftless_harness::limit_test_time();
        let CommandLine::Serve(config) = CommandLine::read(arguments, []).unwrap() else {
            panic!("the options start a member");
        };
        let (stop, stopped) = oneshot::channel();
        let member = move || driftless_server::run(*config, async { drop(stopped.await) }).unwrap();
        Self { stop, thread: std::thread::spawn(member) }
    }

    pub fn stop(self) {
        drop(self.stop);
        self.thread.join().unwrap();
    }
}

pub async fn start() -> Server {
    start_with(Limits::default(), ConnectionLimits::default()).await
}

pub async fn start_with(limits: Limits, connections: ConnectionLimits) -> Server {
    start_on(LocalBackend::new(), limits, connections).await
}

pub async fn start_on(
    backend: LocalBackend,
    limits: Limits,
    connections: ConnectionLimits,
) -> Server {
    let identity = Identity {
        cluster_id: CLUSTER,
        member_id: MEMBER,
        members: vec![pb::Member {
            id: MEMBER,
            name: "default".into(),
            peer_urls: vec!["http://localhost:2380".into()],
            client_urls: vec!["http://localhost:2379".into()],
            is_learner: false,
            role: pb::MemberRole::Voter as i32,
        }],
    };
    let services = Services::new(backend.clone(), identity, limits, Arc::new(Metrics::default()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = watch::channel(false);
    let connections_max = connections.connections_max;
    let slots = Arc::new(Semaphore::new(connections_max));
    let serving = Arc::clone(&slots);
    let attending = services.clone();
    tokio::spawn(async move { attending.attend_members().await });
    backend.answer_requests(services.leader_request_handler());
    let leases = services.clone();
    tokio::spawn(async move { leases.manage_leases().await });
    let tidying = services.clone();
    tokio::spawn(async move { tidying.reclaim_compacted().await });
    tokio::spawn(serve_connections(listener, services.clone(), connections, serving, stopped));
    let channel =
        Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
    Server { backend, services, address, channel, stop, connections_max, slots }
}

impl Server {
    /// Number of open connections.
    pub fn open_connections(&self) -> usize {
        // One slot is reserved for the next connection.
        self.connections_max - self.slots.available_permits() - 1
    }

    /// Waits until the stopped server has no more connections.
    pub async fn connections_end(&self) {
        drop(self.slots.acquire_many(self.connections_max as u32).await.unwrap());
    }

    /// The value of this metric, or an empty string.
    pub fn metric(&self, name: &str) -> String {
        let text = render_metrics(&self.services);
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_default().to_owned()
    }

    pub fn kv(&self) -> client::KvClient {
        client::KvClient::new(self.channel.clone()).max_decoding_message_size(64 << 20)
    }

    pub fn leases(&self) -> client::LeaseClient {
        client::LeaseClient::new(self.channel.clone())
    }

    pub fn locks(&self) -> client::LockClient {
        client::LockClient::new(self.channel.clone())
    }

    pub fn elections(&self) -> client::ElectionClient {
        client::ElectionClient::new(self.channel.clone())
    }

    pub fn maintenance(&self) -> client::MaintenanceClient {
        client::MaintenanceClient::new(self.channel.clone())
    }

    /// Grants a lease.
    pub async fn grant(&self, id: i64, ttl: i64) -> pb::LeaseGrantResponse {
        let request = pb::LeaseGrantRequest { id, ttl };
        self.leases().lease_grant(request).await.unwrap().into_inner()
    }

    /// Ends a lease.
    pub async fn revoke(&self, id: i64) {
        self.leases().lease_revoke(pb::LeaseRevokeRequest { id }).await.unwrap();
    }

    /// The keys with this prefix, in the order of their creation.
    pub async fn keys(&self, prefix: &str) -> Vec<String> {
        let mut request = range_request(prefix, &format!("{prefix}\u{7f}"));
        request.sort_target = pb::SortTarget::Create as i32;
        request.sort_order = pb::SortOrder::Ascend as i32;
        let response = self.kv().range(request).await.unwrap().into_inner();
        response.kvs.iter().map(|kv| text(&kv.key)).collect()
    }

    /// Waits until these are the keys with a prefix, in the order of their creation.
    pub async fn keys_become(&self, prefix: &str, expected: &[&str]) {
        let began = Instant::now();
        loop {
            let keys = self.keys(prefix).await;
            if keys == expected {
                return;
            }
            assert!(began.elapsed() < TIMEOUT, "{keys:?}, not {expected:?}");
            sleep(Duration::from_millis(5)).await;
        }
    }

    pub fn cluster(&self) -> client::ClusterClient {
        client::ClusterClient::new(self.channel.clone())
    }

    pub async fn put(&self, key: &str, value: &str) -> i64 {
        let put = put_request(key, value);
        self.kv().put(put).await.unwrap().into_inner().header.unwrap().revision
    }

    pub async fn delete(&self, key: &str, range_end: &str) -> pb::DeleteRangeResponse {
        let request = pb::DeleteRangeRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            range_end: Bytes::copy_from_slice(range_end.as_bytes()),
            prev_kv: false,
        };
        self.kv().delete_range(request).await.unwrap().into_inner()
    }

    pub async fn compact(&self, revision: i64) {
        let request = pb::CompactionRequest { revision, physical: false };
        self.kv().compact(request).await.unwrap();
    }

    pub async fn watch(&self) -> WatchStream {
        WatchStream::open(&self.channel, false).await.unwrap()
    }
}

/// The client side of a watch stream.
pub struct WatchStream {
    pub requests: mpsc::Sender<pb::WatchRequest>,
    pub responses: tonic::Streaming<pb::WatchResponse>,
}

impl WatchStream {
    pub async fn open(channel: &Channel, require_leader: bool) -> Result<Self, tonic::Status> {
        let (requests, receiver) = mpsc::channel(64);
        let stream = tokio_stream::wrappers::ReceiverStream::new(receiver);
        let mut request = tonic::Request::new(stream);
        if require_leader {
            request.metadata_mut().insert("hasleader", "true".parse().unwrap());
        }
        let mut client = client::WatchClient::new(channel.clone());
        let responses = client.watch(request).await?.into_inner();
        Ok(Self { requests, responses })
    }

    pub async fn send(&self, union: pb::watch_request::RequestUnion) {
        self.requests.send(pb::WatchRequest { request_union: Some(union) }).await.unwrap();
    }

    /// Requests a watcher; the answer is the next response.
    pub async fn create(&self, create: pb::WatchCreateRequest) {
        self.send(pb::watch_request::RequestUnion::CreateRequest(create)).await;
    }

    pub async fn cancel(&self, watch_id: i64) {
        let cancel = pb::WatchCancelRequest { watch_id };
        self.send(pb::watch_request::RequestUnion::CancelRequest(cancel)).await;
    }

    pub async fn progress(&self) {
        let progress = pb::WatchProgressRequest {};
        self.send(pb::watch_request::RequestUnion::ProgressRequest(progress)).await;
    }

    pub async fn next(&mut self) -> pb::WatchResponse {
        let next = tokio::time::timeout(TIMEOUT, self.responses.message());
        next.await.expect("a response").unwrap().expect("the stream is still open")
    }

    /// The next response, which must hold events: (type, key, value, mod revision).
    pub async fn events(&mut self) -> Vec<(i32, String, String, i64)> {
        let response = self.next().await;
        assert!(!response.created && !response.canceled, "{response:?}");
        response
            .events
            .iter()
            .map(|event| {
                let kv = event.kv.as_ref().unwrap();
                (event.r#type, text(&kv.key), text(&kv.value), kv.mod_revision)
            })
            .collect()
    }
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub fn put_request(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        ..pb::PutRequest::default()
    }
}

pub fn put_command(key: &str, value: &str) -> Command {
    Command::Put(PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    })
}

pub fn range_request(key: &str, range_end: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        range_end: Bytes::copy_from_slice(range_end.as_bytes()),
        ..pb::RangeRequest::default()
    }
}

pub fn watch_request(key: &str, range_end: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        range_end: Bytes::copy_from_slice(range_end.as_bytes()),
        ..pb::WatchCreateRequest::default()
    }
}
