//! The cost of an operation does not depend on the number of others, or on idle ones.
//! At ten times the size, an operation may cost at most 2.5 times as much.
//!
//! The test runs itself under Callgrind, which counts instructions. So it does not depend on the speed of the
//! machine, and sees every loop, also one that a later change adds.

use crate::support::{
    Server, put_command, put_request, range_request, start, start_with, watch_request,
};
use bytes::Bytes;
use driftless_etcd_api::{self as pb, client::KvClient, watch_request::RequestUnion};
use driftless_harness::report_skipped;
use driftless_http2::grpc::{Encoding, MessageBuffer, MessageFormat};
use driftless_kv::auth::{AuthCommand, Permission};
use driftless_kv::lease::LeaseCommand;
use driftless_kv::{Command, DeleteRangeRequest, PutRequest};
use driftless_server::grpc::{CallMetadata, MESSAGE_BYTES_MAX, Method};
use driftless_server::service::{Call, Requests};
use driftless_server::{Backend as _, ConnectionLimits, Limits, Status};
use prost::Message;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::transport::Channel;

const NAME: &str = "growth::ten_times_the_size_costs_about_the_same_for_each_operation";
const UNDER_CALLGRIND: &str = "DRIFTLESS_UNDER_CALLGRIND";

/// Search trees become deeper. A quadratic cost would have a factor of up to ten.
const FACTOR_MAX: f64 = 2.5;

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn ten_times_the_size_costs_about_the_same_for_each_operation() {
    if std::env::var_os(UNDER_CALLGRIND).is_some() {
        for scale in [1, 10] {
            watchers_of_one_stream(200 * scale).await;
            streams(100 * scale).await;
            resumed_watchers(100 * scale).await;
            keys(5_000 * scale).await;
            leases_and_locks(1_000 * scale).await;
            users(1_000 * scale).await;
            connections(10 * scale).await;
        }
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let run = std::process::Command::new("valgrind")
        .args([
            "--tool=callgrind",
            "--dump-before=*growth*boundary*",
            "--callgrind-out-file=counts",
        ])
        .arg(std::env::current_exe().unwrap())
        .args([NAME, "--exact", "--ignored", "--nocapture"])
        .env(UNDER_CALLGRIND, "")
        .current_dir(&folder)
        .output();
    let Ok(output) = run else { return report_skipped("install valgrind") };
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{printed}");
    let mut costs = BTreeMap::<&str, Vec<f64>>::new();
    for (number, line) in printed.lines().filter_map(|it| it.strip_prefix("measured ")).enumerate()
    {
        let (operations, what) = line.split_once(' ').unwrap();
        let file = folder.path().join(format!("counts.{}", 2 * number + 2));
        let counts = std::fs::read_to_string(file).unwrap();
        let instructions = counts.lines().find_map(|it| it.strip_prefix("summary: ")).unwrap();
        let each = instructions.trim().parse::<f64>().unwrap() / operations.parse::<f64>().unwrap();
        costs.entry(what).or_default().push(each.round());
    }
    println!("instructions for each operation, at both sizes: {costs:#?}");
    assert!(costs.len() > 10, "{printed}");
    costs.retain(|_, each| each[1] > FACTOR_MAX * each[0]);
    assert!(costs.is_empty(), "{costs:?}");
}

/// Callgrind writes its counts to a file before each call.
#[inline(never)]
fn boundary() {
    std::hint::black_box(());
}

async fn measure<T>(what: &str, operations: usize, work: impl Future<Output = T>) -> T {
    // What the setup has left is not counted: timers that are due, and the small blocks that malloc merges
    // at the next large allocation.
    tokio::time::sleep(Duration::from_millis(1)).await;
    drop(std::hint::black_box(Vec::<u8>::with_capacity(64 << 10)));
    boundary();
    let result = work.await;
    boundary();
    eprintln!("measured {operations} {what}");
    result
}

fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}{number:06}")
}

fn apply(server: &Server, commands: impl Iterator<Item = Command>) {
    server.backend.apply_now(&commands.collect::<Vec<_>>());
}

fn call(server: &Server) -> Call {
    let call = Call::new(&CallMetadata::default(), server.services.limits());
    Call { deadline: call.deadline + Duration::from_secs(600), ..call }
}

/// Calls without a socket, whose cost would hide that of the service.
async fn unary<A: Message + Default>(server: &Server, method: Method, request: impl Message) -> A {
    let answer = server.services.unary(method, request.encode_to_vec().into(), call(server), None);
    A::decode(answer.await.unwrap().slice(5..)).unwrap()
}

struct Stream {
    requests: mpsc::UnboundedSender<Bytes>,
    frames: mpsc::Receiver<Bytes>,
    buffer: MessageBuffer,
    task: JoinHandle<Result<(), Status>>,
}

struct Incoming(mpsc::UnboundedReceiver<Bytes>);

impl Requests for Incoming {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        Ok(self.0.recv().await)
    }
}

impl Stream {
    fn open(server: &Server, method: Method) -> Self {
        let ((requests, incoming), (responses, frames)) =
            (mpsc::unbounded_channel(), mpsc::channel(4));
        let (services, call) = (server.services.clone(), call(server));
        let task = tokio::spawn(async move {
            services.stream(method, Incoming(incoming), responses, call, None).await
        });
        let buffer = MessageBuffer::new(MessageFormat::new(Encoding::Identity, MESSAGE_BYTES_MAX));
        Self { requests, frames, buffer, task }
    }

    async fn next<A: Message + Default>(&mut self) -> A {
        loop {
            if let Some(message) = self.buffer.next_message().unwrap() {
                return A::decode(message).unwrap();
            }
            self.buffer.push(self.frames.recv().await.unwrap());
        }
    }

    async fn ask<A: Message + Default>(&mut self, request: impl Message) -> A {
        self.requests.send(request.encode_to_vec().into()).unwrap();
        self.next().await
    }

    async fn ask_watch(&mut self, request: RequestUnion) -> pb::WatchResponse {
        self.ask(pb::WatchRequest { request_union: Some(request) }).await
    }

    async fn watch(&mut self, key: &str, range_end: &str, start_revision: i64) {
        let create = pb::WatchCreateRequest { start_revision, ..watch_request(key, range_end) };
        assert!(self.ask_watch(RequestUnion::CreateRequest(create)).await.created);
    }

    /// Writes a key that it watches after nine that nobody watches, twenty times.
    async fn receive_events(&mut self, server: &Server, watched: &str) {
        for _ in 0..20 {
            apply(
                server,
                ["unwatched"; 9].into_iter().chain([watched]).map(|it| put_command(it, "v")),
            );
            assert_eq!(self.next::<pb::WatchResponse>().await.events.len(), 1);
        }
    }

    async fn close(self) {
        drop(self.frames);
        self.task.await.unwrap().unwrap_err();
    }
}

async fn watchers_of_one_stream(count: usize) {
    let server = start().await;
    let mut stream = Stream::open(&server, Method::Watch);
    // Half of them have one prefix, and each other one has a range of its own.
    measure("create a watcher", count, async {
        for number in 0..count / 2 {
            stream.watch("same/", "same0", 0).await;
            stream.watch(&(key("w", number) + "a"), &(key("w", number) + "m"), 0).await;
        }
    })
    .await;
    let watched = key("w", 7) + "b";
    measure("an event beside idle watchers", 20, stream.receive_events(&server, &watched)).await;
    measure("a progress request", 20, async {
        for _ in 0..20 {
            stream.ask_watch(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})).await;
        }
    })
    .await;
    measure("cancel a watcher", 20, async {
        for watch_id in 0..20 {
            let cancel = RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id });
            assert!(stream.ask_watch(cancel).await.canceled);
        }
    })
    .await;
    measure("close a stream, for each watcher", count - 20, stream.close()).await;
}

async fn streams(count: usize) {
    let server = start().await;
    let mut streams = Vec::new();
    measure("open a stream", count, async {
        for number in 0..count {
            streams.push(Stream::open(&server, Method::Watch));
            streams[number].watch(&key("w", number), "", 0).await;
        }
    })
    .await;
    measure("an event beside idle streams", 20, streams[0].receive_events(&server, &key("w", 0)))
        .await;
    measure("close a stream", count, async {
        for stream in streams {
            stream.close().await;
        }
    })
    .await;
}

/// The history grows with the number of keys. Each watcher has missed one event.
async fn resumed_watchers(count: usize) {
    let server = start().await;
    apply(&server, (0..10 * count).map(|number| put_command(&(key("w", number) + "/k"), "v")));
    measure("resume a watcher", 20, async {
        for number in 0..20 {
            let (mut stream, prefix) =
                (Stream::open(&server, Method::Watch), key("w", number * count / 2));
            let (first, end) =
                if number % 2 == 0 { ("/k", String::new()) } else { ("/", format!("{prefix}0")) };
            stream.watch(&(prefix + first), &end, 2).await;
            assert_eq!(stream.next::<pb::WatchResponse>().await.events.len(), 1);
            stream.ask_watch(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})).await;
        }
    })
    .await;
    let revision = server.backend.reader().revision();
    apply(&server, (0..50 * count).map(|_| put_command("x", "v")));
    measure("resume a watcher of many idle keys", 40, async {
        for _ in 0..40 {
            let mut stream = Stream::open(&server, Method::Watch);
            stream.watch("w", "x", revision + 1).await;
            stream.ask_watch(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})).await;
        }
    })
    .await;
}

async fn keys(count: usize) {
    let server = start().await;
    let delete = |from: usize, until: usize| {
        let (key, range_end) = (key("k", from).into(), key("k", until).into());
        Command::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })
    };
    let range = async |request| unary::<pb::RangeResponse>(&server, Method::Range, request).await;
    let scattered = (0..count).map(|number| put_command(&key("k", number * 7_919 % count), "v"));
    measure("create a key", count, async { apply(&server, scattered) }).await;
    // Keys are deleted everywhere after the revision of the list.
    let revision = server.backend.reader().revision();
    apply(&server, (0..count).step_by(50).map(|number| delete(number, number + 1)));
    measure("a page at an old revision", 50, async {
        for from in (0..50).map(|page| page * (count / 50) + page * 37 % 90) {
            let page =
                pb::RangeRequest { limit: 10, revision, ..range_request(&key("k", from), "l") };
            assert_eq!(range(page).await.count as usize, count - from);
        }
    })
    .await;
    apply(&server, [delete(0, count / 2)].into_iter());
    for (what, order) in [
        ("the first key after deleted ones", pb::SortOrder::Ascend),
        ("the last key", pb::SortOrder::Descend),
    ] {
        let one =
            pb::RangeRequest { limit: 1, sort_order: order as i32, ..range_request("k", "l") };
        assert!(measure(what, 1, range(one)).await.more);
    }
}

/// Each lease has a key in the queue of one lock.
async fn leases_and_locks(count: usize) {
    let server = start().await;
    let mut renewals = Stream::open(&server, Method::LeaseKeepAlive);
    let mut renew = async |id| {
        let renewed: pb::LeaseKeepAliveResponse =
            renewals.ask(pb::LeaseKeepAliveRequest { id }).await;
        assert!(renewed.ttl > 0);
    };
    let ids = 1..=count as i64;
    measure("grant a lease", count, async {
        apply(&server, ids.clone().map(|id| Command::Lease(LeaseCommand::Grant { id, ttl: 3600 })));
        renew(1).await;
    })
    .await;
    let key = |lease| format!("lock/{lease:x}").into();
    apply(
        &server,
        ids.map(|lease| Command::Put(PutRequest { key: key(lease), lease, ..Default::default() })),
    );
    measure("take a lock, renew and revoke its lease", 20, async {
        for id in 1..=20 {
            let lock = pb::LockRequest { name: "lock".into(), lease: id };
            unary::<pb::LockResponse>(&server, Method::Lock, lock).await;
            renew(id).await;
            unary::<pb::LeaseRevokeResponse>(
                &server,
                Method::LeaseRevoke,
                pb::LeaseRevokeRequest { id },
            )
            .await;
        }
    })
    .await;
}

async fn users(count: usize) {
    let server = start().await;
    let add = |number| {
        let name = || key("u", number);
        let permission = Permission { key: name().into(), ..Permission::default() };
        [
            AuthCommand::AddUser { name: name(), password: None },
            AuthCommand::AddRole { name: name() },
            AuthCommand::GrantRole { user: name(), role: name() },
            AuthCommand::GrantPermission { role: name(), permission: permission.clone() },
            AuthCommand::GrantPermission { role: key("u", 0), permission },
        ]
    };
    // One by one, because the allocator would tidy up after a large batch during the measurement.
    (0..count).for_each(|number| apply(&server, add(number).into_iter().map(Command::Auth)));
    let delete = |number| AuthCommand::DeleteRole { name: key("u", number) };
    let changes = (count..count + 20).flat_map(add).chain((1..=20).map(delete)).map(Command::Auth);
    measure("add a user with a role, and delete a role", 20, async { apply(&server, changes) })
        .await;
    assert_eq!(server.backend.reader().auth().roles().count(), count);
}

async fn connections(count: usize) {
    // On a slow machine, the timers of all connections could expire during a measurement.
    let day = Duration::from_hours(24);
    let (first_word, write_timeout, ping_interval) = (day, day, day);
    let limits =
        ConnectionLimits { first_word, write_timeout, ping_interval, ..Default::default() };
    let server = start_with(Limits::default(), limits).await;
    let mut clients = Vec::new();
    measure("open a connection", count, async {
        for _ in 0..count {
            let endpoint = Channel::from_shared(format!("http://{}", server.address)).unwrap();
            let mut client = KvClient::new(endpoint.connect().await.unwrap());
            client.put(put_request("k", "v")).await.unwrap();
            clients.push(client);
        }
    })
    .await;
    // Enough of them that work which is done only once does not decide.
    measure("a put beside idle connections", 200, async {
        for _ in 0..200 {
            clients[0].put(put_request("k", "v")).await.unwrap();
        }
    })
    .await;
}
