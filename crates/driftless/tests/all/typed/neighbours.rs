//! Clients with slow queries or large results, and the clients beside them.

use super::{Members, until};
use driftless::{AgreedTime, App, Bytes, Client, ClientPort, Context, Events, Handle};
use driftless::{ClusterId, LocalCluster, NodeId, Notice, Queries, Running, Typed};
use driftless_typed::wire::{self, Request};
use driftless_typed::{Origin, client_address_of, encode_request, reply_in};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

#[derive(Default, Serialize, Deserialize)]
struct Library {
    commands: u64,
    by_timers: u64,
}

#[derive(Clone, Serialize, Deserialize)]
enum Order {
    Reply(usize),
    Later(Duration),
}

#[derive(Clone, Serialize, Deserialize)]
enum Question {
    /// Is counted under its name, and takes this long.
    Slow(String, Duration),
    Elapsed,
}

static RUNS: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

fn runs(name: &str) -> u64 {
    RUNS.lock().get(name).copied().unwrap_or(0)
}

impl App for Library {
    type Command = Order;
    type Reply = Bytes;

    fn apply(&mut self, order: Order, context: &mut Context<Self>) -> Bytes {
        self.commands += 1;
        self.by_timers += u64::from(context.timer().is_some());
        context.emit("commands", &self.commands);
        match order {
            Order::Reply(bytes) => return vec![7; bytes].into(),
            Order::Later(delay) => _ = context.after(delay, Order::Reply(0)),
        }
        Bytes::new()
    }
}

impl Events for Library {
    type Event = u64;
}

impl Queries for Library {
    type Query = Question;
    type Answer = Duration;

    fn query(&self, question: Question) -> Duration {
        self.query_at(question, AgreedTime::default())
    }

    fn query_at(&self, question: Question, time: AgreedTime) -> Duration {
        if let Question::Slow(name, takes) = question {
            *RUNS.lock().entry(name).or_default() += 1;
            std::thread::sleep(takes);
        }
        time.elapsed()
    }
}

const PATIENCE: Duration = Duration::from_secs(120);

fn start(members: &Members) -> Running<Typed<Library>> {
    members.builder(1).listen_for_clients(&members.clients[0]).start().unwrap()
}

async fn connect(address: &str) -> Client<Library> {
    Client::connect("test", address).await.unwrap().with_timeout(PATIENCE)
}

fn ask(client: &Client<Library>, name: &str, count: u64, takes_ms: u64) -> JoinSet<bool> {
    let question = Question::Slow(name.into(), Duration::from_millis(takes_ms));
    let ask = |(client, question): (Client<Library>, _)| async move {
        client.query(question).await.is_ok()
    };
    (0..count).map(|_| ask((client.clone(), question.clone()))).collect()
}

fn metric(member: &Handle<Typed<Library>>, name: &str) -> f64 {
    let text = member.prometheus();
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
}

/// Progress is counted in queries, so that the speed of the machine does not matter.
#[tokio::test]
async fn waiting_queries_delay_no_other_client_and_end_with_their_own() {
    let members = Members::new(1);
    let _member = start(&members);
    let (reporter, other) =
        (connect(&members.clients[0]).await, connect(&members.clients[0]).await);
    other.call(Order::Reply(0)).await.unwrap();
    let mut reports = ask(&reporter, "reports", 60, 200);
    until("the reports begin", async || runs("reports") > 0).await;
    for _ in 0..3 {
        other.call(Order::Reply(0)).await.unwrap();
        other.query(Question::Elapsed).await.unwrap();
    }
    reports.shutdown().await;
    drop(reporter);
    assert!(ask(&other, "later", 10, 200).join_all().await.iter().all(|it| *it));
    assert!(runs("reports") < 18, "they would have taken turns: {}", runs("reports"));
}

#[tokio::test]
async fn a_query_runs_once_although_it_outlasts_the_silence_that_a_client_tolerates() {
    let members = Members::new(1);
    let _member = start(&members);
    let client = connect(&members.clients[0]).await;
    assert_eq!(ask(&client, "long", 1, 2_500).join_all().await, [true]);
    // The third one begins shortly before its client would give up.
    let mut asking = Vec::new();
    for _ in 0..3 {
        asking.push(ask(&connect(&members.clients[0]).await, "long", 1, 700));
    }
    for answers in asking {
        assert_eq!(answers.join_all().await, [true]);
    }
    assert_eq!(runs("long"), 4);
}

fn body(request: Request<'_>) -> Vec<u8> {
    let mut body = Vec::new();
    request.put(PATIENCE, &mut body);
    body
}

fn frame(number: u32, body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_le_bytes(), &number.to_le_bytes(), body].concat()
}

#[tokio::test]
async fn a_client_that_stops_reading_holds_up_no_command_for_long() {
    let members = Members::new(1);
    let member = start(&members);
    let handle = member.handle();
    handle.call(Order::Reply(0)).await.unwrap();
    let (mut socket, mut command) =
        (TcpStream::connect(&members.clients[0]).await.unwrap(), Vec::new());
    encode_request(&Order::Reply(8 << 20), &mut command).unwrap();
    let hello = frame(u32::MAX, &wire::hello(ClusterId::from("test").0));
    socket.write_all(&[hello, frame(0, &body(Request::Open))].concat()).await.unwrap();
    let session = loop {
        let (bytes, number) = (socket.read_u32_le().await, socket.read_u32_le().await);
        let mut result = vec![0; bytes.unwrap() as usize];
        socket.read_exact(&mut result).await.unwrap();
        if number.unwrap() == 0 {
            break reply_in(&result[1..]).unwrap();
        }
    };
    let call = |sequence| Request::Call(Origin { session, sequence, done_below: 0 }, &command);
    let frames = (1..=40).flat_map(|number| frame(number, &body(call(number.into()))));
    socket.write_all(&frames.collect::<Vec<_>>()).await.unwrap();
    until("all are applied", async || handle.reader().read(|it| it.commands) == Ok(41)).await;
    connect(&members.clients[0]).await.call(Order::Reply(0)).await.unwrap();
    let mut rest = Vec::new();
    let _ = tokio::time::timeout(PATIENCE, socket.read_to_end(&mut rest)).await;
    assert!(rest.len() < 128 << 20, "the member has closed the connection");
}

#[tokio::test]
async fn a_call_that_is_not_polled_keeps_no_reply_from_the_others() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(1, |_| Typed::<Library>::new()).unwrap();
    let client = cluster.client().await.unwrap().with_timeout(PATIENCE);
    for _ in 0..20 {
        let mut calls = [(); 8].map(|()| Box::pin(client.call(Order::Reply(0))));
        let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
        let mut pending: Vec<_> = calls.iter_mut().collect();
        pending.retain_mut(|call| call.as_mut().poll(context).is_pending());
        for call in pending {
            tokio::time::timeout(PATIENCE, call).await.unwrap().unwrap();
        }
    }
}

#[tokio::test]
async fn a_subscriber_gets_a_gap_after_a_restore() {
    let (members, backups) = (Members::new(1), driftless_harness::directory_for_members());
    let (member, backup) = (start(&members), backups.path().join("backup"));
    let client = connect(&members.clients[0]).await;
    member.handle().call(Order::Reply(0)).await.unwrap();
    member.handle().export(&backup).await.unwrap();
    let mut commands = client.subscribe("commands").await.unwrap();
    member.handle().call(Order::Reply(0)).await.unwrap();
    assert_eq!(commands.next().await, Ok(Notice::Events(vec![2])));
    member.stop().await;
    std::fs::remove_dir_all(members.cluster.directory_of(1)).unwrap();
    let builder = members.builder::<Library>(1).listen_for_clients(&members.clients[0]);
    let restored = builder.start_from(&backup).start().unwrap();
    for _ in 0..3 {
        restored.handle().call(Order::Reply(0)).await.unwrap();
    }
    assert_eq!(commands.next().await, Ok(Notice::Gap));
}

#[tokio::test]
async fn a_read_within_a_read_passes_a_waiting_command() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(1, |_| Typed::<Library>::new()).unwrap();
    let member = cluster.leader().await.with_timeout(PATIENCE);
    member.call(Order::Reply(0)).await.unwrap();
    let ((began, has_begun), (resume, resumed)) = (mpsc::channel(), mpsc::channel());
    let (reader, batches) = (member.reader().clone(), member.metrics().long_batches);
    let reading = std::thread::spawn(move || {
        reader.read(|_| {
            began.send(()).unwrap();
            resumed.recv().unwrap();
            (0..100_000).all(|_| reader.read(|it| it.commands) == Ok(1))
        })
    });
    has_begun.recv().unwrap();
    let caller = member.clone();
    let call = tokio::spawn(async move { caller.call(Order::Reply(0)).await });
    // An earlier batch that waits for the read keeps this one from beginning.
    let is_queued = |it: driftless::Status| it.commit_index.0 > it.applied_index.0 + 1;
    let waits = async || member.metrics().long_batches > batches || is_queued(member.status());
    until("the command waits", waits).await;
    resume.send(()).unwrap();
    assert_eq!(call.await.unwrap(), Ok(Bytes::new()));
    assert_eq!(reading.join().unwrap(), Ok(true));
}

#[tokio::test]
async fn overlapping_reads_do_not_keep_a_command_waiting() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(1, |_| Typed::<Library>::new()).unwrap();
    let member = cluster.leader().await.with_timeout(Duration::from_secs(20));
    member.call(Order::Reply(0)).await.unwrap();

    // Each thread reads until it sees the second command.
    let (began, has_begun) = mpsc::channel();
    for _ in 0..8 {
        let (reader, began) = (member.reader().clone(), began.clone());
        std::thread::spawn(move || {
            let slowly = |library: &Library| {
                let _ = began.send(());
                std::thread::sleep(Duration::from_millis(20));
                library.commands
            };
            while reader.read(slowly) == Ok(1) {}
        });
    }
    assert_eq!(has_begun.iter().take(16).count(), 16);
    assert_eq!(member.call(Order::Reply(0)).await, Ok(Bytes::new()));
}

#[tokio::test]
async fn a_local_client_sees_time_and_timers_and_fails_over() {
    driftless_harness::limit_test_time();
    let mut cluster = LocalCluster::start(3, |_| Typed::<Library>::with_queries()).unwrap();
    let client = cluster.client().await.unwrap().with_timeout(PATIENCE);
    let mut commands = client.subscribe("commands").await.unwrap();
    client.call(Order::Later(Duration::from_secs(3_600))).await.unwrap();
    assert_eq!(commands.next().await, Ok(Notice::Events(vec![1])));

    let (began, first) = (Instant::now(), client.query(Question::Elapsed).await.unwrap());
    let has_run = async || client.query(Question::Elapsed).await.unwrap() > first + PASSES;
    until("the time advances without a command", has_run).await;
    assert!(began.elapsed() > PASSES / 2);

    for id in (1..=3).map(NodeId) {
        cluster.kill_member(id).await;
        client.call(Order::Later(Duration::ZERO)).await.unwrap();
        cluster.start_member(id, Typed::with_queries()).unwrap();
    }
    let leader = cluster.leader().await.with_timeout(PATIENCE);
    until("the timers fire", async || {
        leader.read(|it| (it.commands, it.by_timers)).await == Ok((7, 3))
    })
    .await;
    leader.snapshot().await.unwrap();
    let _own = leader.subscribe("commands").await.unwrap();
    assert_eq!(metric(&leader, "driftless_timers") as u64, 1);
    for name in ["sessions", "subscribers", "state_bytes", "apply_seconds_total"] {
        assert!(metric(&leader, &format!("driftless_{name}")) > 0.0, "{name}");
    }
}

const PASSES: Duration = Duration::from_millis(200);

#[tokio::test]
async fn an_idle_client_learns_the_advertised_address_and_reconnects_there() {
    let members = Members::new(1);
    let start = |port: ClientPort| members.builder::<Library>(1).listen_for_clients(port).start();
    let error = start(ClientPort::new(&members.clients[0]).advertise("no port")).unwrap_err();
    assert!(error.to_string().contains("advertise one address"), "{error}");
    let elsewhere = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = elsewhere.local_addr().unwrap().to_string();
    let member = start(ClientPort::new(&members.clients[0]).advertise(address)).unwrap();
    until("it is announced", async || client_address_of(member.handle().reader(), 1).is_some())
        .await;
    let _client = connect(&members.clients[0]).await;
    member.stop().await;
    tokio::time::timeout(PATIENCE, elsewhere.accept()).await.unwrap().unwrap();
}
