//! The log says where the time of a slow request went. Each test causes delays of a known kind.

use crate::common::cluster::Cluster;
use crate::common::{Process, command, eventually, metric, report_skipped, signal};
use driftless_etcd_api::client::{AuthClient, ClientChannel, KvClient, Login};
use driftless_etcd_api::{self as pb, request_op::Request};
use prost::Message as _;
use rustix::process::Signal;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Channel;

/// The key of all slow requests, and the same in base64.
const KEY: &str = "key";
const KEY_JSON: &str = r#"{"key":"a2V5"}"#;

/// One member, and a connection to it.
struct Member {
    pid: i32,
    endpoint: String,
    log: PathBuf,
    runtime: Runtime,
    channel: Channel,
}

/// Starts members that hold no election because of a delay. The leader comes first.
fn start(size: usize) -> (Cluster, Vec<Member>) {
    let mut cluster = Cluster::of(3);
    let all = cluster.initial_cluster(size);
    let mut names: Vec<String> = (1..=size).map(|number| format!("n{number}")).collect();
    let home = cluster.home().to_owned();
    let log = |name: &str| home.join(format!("{name}.log"));
    for name in &names {
        let outputs = format!("--log-outputs={}", log(name).display());
        let options = ["--election-timeout=20000", "--warning-unary-request-duration=200ms"];
        let more = [&outputs, "--bcrypt-cost=4"];
        cluster.start(name, "new", &all, &[options, more].concat());
    }
    let leader = cluster.leader();
    names.sort_by_key(|name| *name != leader);
    let member = |name: &String| {
        let (endpoint, runtime) =
            (cluster.endpoint(name), Builder::new_current_thread().enable_all().build().unwrap());
        let channel = Channel::from_shared(format!("http://{endpoint}")).unwrap();
        let channel = runtime.block_on(async { channel.connect_lazy() });
        let pid = cluster.process(name).pid();
        let member = Member { pid, endpoint, log: log(name), runtime, channel };
        eventually("it serves", || member.put("first", 0).then_some(()));
        member
    };
    let members = names.iter().map(member).collect();
    (cluster, members)
}

impl Member {
    /// Causes a slow request, and returns its line, which must name `phase` first. A busy machine adds
    /// delays of its own, so the delay that `cause` gets is doubled until it outweighs them.
    #[track_caller]
    fn blames(&self, phase: &str, mut cause: impl FnMut(Duration)) -> String {
        let read = || std::fs::read_to_string(&self.log).unwrap();
        for doublings in 0..5 {
            // The rate of warnings is limited.
            let age = std::fs::metadata(&self.log).unwrap().modified().unwrap().elapsed();
            sleep(Duration::from_secs(1).saturating_sub(age.unwrap_or_default()));
            let (known, delay) = (read().len(), Duration::from_millis(400 << doublings));
            cause(delay);
            let (until, words) = (Instant::now() + delay, format!("more than 200ms: {phase} "));
            while Instant::now() < until {
                let log = read();
                let mut lines = log[known..].split_inclusive('\n');
                if let Some(line) = lines.find(|it| it.contains(&words) && it.ends_with('\n')) {
                    return line.to_owned();
                }
                sleep(Duration::from_millis(10));
            }
        }
        panic!("no request is blamed on {phase}:\n{}", read());
    }

    fn kv(&self) -> KvClient {
        KvClient::new(ClientChannel::new(self.channel.clone(), Login::Anonymous))
    }

    fn put(&self, key: &str, value_bytes: usize) -> bool {
        self.runtime.block_on(self.kv().put(put(key, value_bytes))).is_ok()
    }

    fn get(&self) {
        let _ = self.runtime.block_on(self.kv().range(get(KEY)));
    }

    fn txn(&self, requests: impl Iterator<Item = Request>) {
        let success = requests.map(|it| pb::RequestOp { request: Some(it) }).collect();
        let txn = pb::TxnRequest { success, ..Default::default() };
        let _ = self.runtime.block_on(self.kv().txn(txn));
    }

    /// A call of the JSON gateway, with pauses before its body and before reading the response.
    fn post(&self, path: &str, token: &str, body: &str, pauses: [Duration; 2]) {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
        let socket = socket.unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        socket.connect(&self.endpoint.parse::<SocketAddr>().unwrap().into()).unwrap();
        let (mut stream, length) = (TcpStream::from(socket), body.len());
        let fields = format!("Host: localhost\r\nConnection: close\r\nContent-Length: {length}");
        let token =
            if token.is_empty() { String::new() } else { format!("Authorization: {token}\r\n") };
        write!(stream, "POST /v3/kv/{path} HTTP/1.1\r\n{token}{fields}\r\n\r\n").unwrap();
        sleep(pauses[0]);
        stream.write_all(body.as_bytes()).unwrap();
        stream.read_exact(&mut [0]).unwrap();
        sleep(pauses[1]);
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
}

fn put(key: &str, value_bytes: usize) -> pb::PutRequest {
    let (key, value) = (key.to_owned().into(), vec![b'v'; value_bytes].into());
    pb::PutRequest { key, value, ..Default::default() }
}

fn get(key: &'static str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into(), ..Default::default() }
}

/// Suspends members, and resumes them `delay` after `request` has begun.
fn while_suspended(members: &[Member], delay: Duration, request: impl FnOnce()) {
    for member in members {
        signal(member.pid, Signal::STOP);
    }
    scope(|scope| {
        scope.spawn(|| {
            sleep(delay);
            for member in members {
                signal(member.pid, Signal::CONT);
            }
        });
        request();
    });
}

#[test]
fn suspended_peers_are_replication_and_missing_ones_an_election() {
    let (_cluster, members) = start(3);
    let (leader, follower) = (&members[0], &members[1]);
    eventually("the connection is on the fast path", || {
        leader.get();
        metric(&leader.endpoint, "driftless_fast_path_connections").filter(|count| *count > 0)
    });
    let line = leader.blames("replication", |delay| {
        while_suspended(&members[1..], delay, || _ = leader.put(KEY, 30));
    });
    assert!(line.contains("KV/Put from 127.0.0.1:") && line.contains(r#"OK, key "key""#), "{line}");
    assert!(!line.contains("vvv"), "{line}");
    follower
        .blames("replication", |delay| while_suspended(&members[..1], delay, || follower.get()));
    leader.blames("replication", |delay| {
        let request = || leader.post("range", "", KEY_JSON, [Duration::ZERO; 2]);
        while_suspended(&members[1..], delay, request);
    });
    follower.blames("replication", |delay| {
        while_suspended(&members[..1], delay, || _ = follower.put(KEY, 0));
    });

    // The write waits for the followers, but for most of the time the leader does not run itself.
    leader.blames("queue", |delay| {
        members[1..].iter().for_each(|member| signal(member.pid, Signal::STOP));
        scope(|scope| {
            let write = scope.spawn(|| leader.put(KEY, 0));
            eventually("the write has arrived", || {
                let pending = metric(&leader.endpoint, "etcd_server_proposals_pending");
                (pending > Some(0) || write.is_finished()).then_some(())
            });
            while_suspended(&members, 2 * delay, || ());
        });
    });
    eventually("the leader logs its pause", || {
        std::fs::read_to_string(&leader.log).unwrap().contains("did not run for").then_some(())
    });

    signal(members[2].pid, Signal::KILL);
    signal(leader.pid, Signal::KILL);
    let line = follower.blames("election", |delay| {
        let write = async { tokio::time::timeout(delay, follower.kv().put(put(KEY, 0))).await };
        let _ = follower.runtime.block_on(write);
        // The connection sends the cancellation while it makes another call.
        let serializable = pb::RangeRequest { serializable: true, ..get(KEY) };
        let _ = follower.runtime.block_on(follower.kv().range(serializable));
    });
    assert!(!line.contains("status OK"), "{line}");
}

/// A busy machine may cause a real pause. But a real pause begins after the last request that the
/// member has answered, whereas the time without followers begins at its start.
#[test]
fn the_time_without_followers_is_no_pause() {
    // The log rounds to a tenth of a second.
    const ROUNDING: Duration = Duration::from_millis(50);
    let (cluster, members) = start(1);
    let member = &members[0];
    eventually("the member has run without followers for three seconds", || {
        let status = cluster.run(&["status", "--json"]).stdout;
        let status: serde_json::Value = serde_json::from_slice(&status).ok()?;
        (status["members"][0]["facts"]["uptime_s"].as_u64()? >= 3).then_some(())
    });
    let read = || std::fs::read_to_string(&member.log).unwrap();
    let began = Instant::now();
    assert!(member.put(KEY, 0));
    let known = read().len();
    cluster.changes(&["member", "add", "n2", "--peer-urls", &cluster.peer_url("n2")]);
    // A pause is logged before the member handles the next request.
    assert!(member.put(KEY, 0));
    let (log, elapsed) = (read(), began.elapsed());
    for rest in log[known..].split("did not run for at least ").skip(1) {
        let pause: jiff::SignedDuration = rest.split(',').next().unwrap().parse().unwrap();
        assert!(pause.unsigned_abs() <= elapsed + ROUNDING, "only {elapsed:?} have passed:\n{log}");
    }
}

/// Delays each sync of a member, until the returned process is dropped. `None` if `strace` cannot.
fn slow_disk(member: &Member, delay: Duration) -> Option<Process> {
    let threads = std::fs::read_dir(format!("/proc/{}/task", member.pid)).ok()?;
    let name = |thread: &PathBuf| std::fs::read_to_string(thread.join("comm")).unwrap_or_default();
    let mut threads = threads.map(|thread| thread.unwrap().path());
    let thread = threads.find(|thread| name(thread).starts_with("log-")).expect("a log thread");
    command("strace").arg("--version").output().ok()?;
    let mut strace = command("strace");
    strace.args(["-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e"]);
    strace.arg(format!("inject=fsync,fdatasync:delay_enter={}", delay.as_micros()));
    strace.arg("-p").arg(thread.file_name()?);
    let mut strace = Process::spawn(strace);
    strace.expect("").contains(" attached").then_some(strace)
}

#[test]
fn slow_syncs_are_the_disk() {
    let (_cluster, members) = start(3);
    if slow_disk(&members[0], Duration::from_millis(1)).is_none() {
        return report_skipped("needs strace, and the permission to attach it to a process");
    }
    let (leader, follower) = (&members[0], &members[1]);
    for member in [leader, follower] {
        member.blames("disk", |delay| {
            let _slow = slow_disk(member, delay);
            member.put(KEY, 0);
        });
    }
    // A linearizable read waits until this member has stored the earlier writes.
    let line = follower.blames("disk", |delay| {
        let _slow = slow_disk(follower, delay);
        leader.put(KEY, 0);
        follower.get();
    });
    assert!(line.contains("KV/Range"), "{line}");
}

#[test]
fn long_transactions_are_apply_or_execute() {
    let (_cluster, members) = start(1);
    let (member, mut batches) = (&members[0], 0);
    let sorted = pb::RangeRequest {
        range_end: "l".into(),
        limit: 1,
        serializable: true,
        sort_order: pb::SortOrder::Descend as i32,
        sort_target: pb::SortTarget::Mod as i32,
        ..get(KEY)
    };
    let reads = || std::iter::repeat_n(Request::RequestRange(sorted.clone()), 127);
    // Adds keys until the transaction takes long enough.
    let mut cause = |delay: Duration, last: &Request| loop {
        let began = Instant::now();
        member.txn(reads().chain([last.clone()]));
        if began.elapsed() > delay * 3 / 4 {
            return;
        }
        for _ in 0..=batches / 2 {
            batches += 1;
            member
                .txn((0..128).map(|at| Request::RequestPut(put(&format!("key{batches}/{at}"), 0))));
        }
    };
    member.blames("apply", |delay| cause(delay, &Request::RequestPut(put(KEY, 0))));
    member.blames("execute", |delay| cause(delay, &Request::RequestRange(sorted.clone())));
}

#[test]
fn a_slow_client_is_blamed_itself() {
    let (cluster, members) = start(1);
    let member = &members[0];
    eventually("the value is written", || member.put(KEY, 1 << 20).then_some(()));
    let line = member.blames("client", |delay| member.runtime.block_on(read_late(member, delay)));
    assert!(line.contains("response 1048"), "{line}");
    // More than the buffers of the sockets hold.
    let reads = vec![format!(r#"{{"request_range":{KEY_JSON}}}"#); 6].join(",");
    member.blames("client", |delay| {
        member.post("txn", "", &format!(r#"{{"success":[{reads}]}}"#), [Duration::ZERO, 2 * delay]);
    });

    cluster.changes(&["user", "add", "root:secret"]);
    cluster.changes(&["auth", "enable"]);
    let mut auth = AuthClient::new(ClientChannel::new(member.channel.clone(), Login::Anonymous));
    let login = pb::AuthenticateRequest { name: "root".into(), password: "secret".into() };
    let token = member.runtime.block_on(auth.authenticate(login)).unwrap().into_inner().token;
    let line = member.blames("receive", |delay| {
        member.post("put", &token, KEY_JSON, [delay, Duration::ZERO]);
    });
    assert!(line.contains(r#"key "key", user "root""#) && !line.contains(&token), "{line}");
}

/// Requests the key over gRPC, and lets the response wait for the window of its stream.
async fn read_late(member: &Member, delay: Duration) {
    let socket = tokio::net::TcpStream::connect(&member.endpoint).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let head = http::Request::post("http://localhost/etcdserverpb.KV/Range");
    let head = head.header("content-type", "application/grpc").body(()).unwrap();
    let (response, mut request) = client.send_request(head, false).unwrap();
    let message = get(KEY).encode_to_vec();
    let frame = [&[0, 0, 0, 0, message.len() as u8][..], &message].concat();
    request.send_data(frame.into(), true).unwrap();
    let mut body = response.await.unwrap().into_body();
    tokio::time::sleep(delay).await;
    while let Some(Ok(data)) = body.data().await {
        body.flow_control().release_capacity(data.len()).unwrap();
    }
}
