//! Every call of the API, from a caller without a user, at a member in each phase of its life. It
//! gets nothing that a ready member would not give it, and nothing from an older state.
//!
//! The member starts, loads a snapshot, joins, was removed, or has no majority.

use crate::common::cluster::Cluster;
use crate::common::{Client, eventually, failed, get, signal};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_server::grpc::{Kind, METHODS, Method};
use prost::Message as _;
use rustix::process::Signal;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

/// Each is sent to each method: no fields; the key `k` in field 1; the same as a serializable range;
/// the same as a new watcher; the number 1 in field 1, which is a lease or a revision.
const REQUESTS: [&[u8]; 5] =
    [b"", b"\x0a\x01k", b"\x0a\x01k\x38\x01", b"\x0a\x03\x0a\x01k", b"\x08\x01"];

const ROOT: [&str; 2] = ["--user", "root:password"];
const SNAPSHOTS: [&str; 2] = ["--snapshot-count=10", "--snapshot-catchup-entries=1"];

/// The first message of a call, or the text of its status.
type Outcome = Result<Bytes, String>;

/// The header, which is field 1 of every response that has one.
#[derive(Clone, PartialEq, prost::Message)]
struct WithHeader {
    #[prost(message, optional, tag = "1")]
    header: Option<pb::ResponseHeader>,
}

/// Makes all calls at once, each with this deadline. `meanwhile` runs when the member has received them.
fn call_all(endpoint: &str, deadline: &str, meanwhile: impl FnOnce()) -> Vec<(Method, Outcome)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let socket = TcpStream::connect(endpoint).await.expect("the member listens");
        let (client, mut connection) = h2::client::handshake(socket).await.expect("HTTP/2");
        let mut ping = connection.ping_pong().expect("the first use");
        tokio::spawn(connection);
        let mut calls = Vec::new();
        let all = METHODS.iter().flat_map(|method| REQUESTS.map(|request| (*method, request)));
        for (method, request) in all {
            let head =
                http::Request::post(format!("http://x/{}/{}", method.service(), method.name()))
                    .header("content-type", "application/grpc")
                    .header("grpc-timeout", deadline);
            let mut client = client.clone().ready().await.expect("an open connection");
            let head = head.body(()).expect("valid fields");
            let (response, mut body) =
                client.send_request(head, false).expect("an open connection");
            let frame = [&[0, 0, 0, 0, request.len() as u8], request].concat();
            body.send_data(Bytes::from(frame), true).expect("an open stream");
            calls.push((method, tokio::spawn(outcome(response))));
        }
        for _ in 0..2 {
            // The first ping may overtake the requests. A member that stops answers none.
            let _ = ping.ping(h2::Ping::opaque()).await;
        }
        meanwhile();
        // Streams in both directions come last, because they may stay open without an answer.
        calls.sort_by_key(|(method, _)| method.kind() == Kind::Bidirectional);
        let (mut outcomes, mut until) = (Vec::new(), None);
        for (method, call) in calls {
            let outcome = if method.kind() == Kind::Bidirectional {
                let until = *until.get_or_insert(Instant::now() + Duration::from_secs(2));
                timeout_at(until, call).await.unwrap_or(Ok(Err("still open".into())))
            } else {
                call.await
            };
            outcomes.push((method, outcome.expect("no panic")));
        }
        outcomes
    })
}

async fn outcome(response: h2::client::ResponseFuture) -> Outcome {
    let (head, mut body) = response.await.map_err(|error| error.to_string())?.into_parts();
    if let Some(Ok(data)) = body.data().await
        && data.len() >= 5
    {
        return Ok(data.slice(5..));
    }
    let trailers = body.trailers().await.ok().flatten().unwrap_or(head.headers);
    let text = trailers.get("grpc-message").and_then(|text| text.to_str().ok());
    Err(text.unwrap_or_default().replace("%20", " "))
}

/// The revision in the header of a response, and the fields after the header.
fn split(response: &Bytes) -> (i64, Bytes) {
    let Ok(header) = WithHeader::decode(response.clone()) else { return (0, response.clone()) };
    (header.header.map_or(0, |it| it.revision), response.slice(header.encoded_len()..))
}

fn is_health_check(method: Method) -> bool {
    method.service() == "grpc.health.v1.Health"
}

/// The answers of a ready member.
struct Expected(Vec<(Method, Outcome)>);

impl Expected {
    #[track_caller]
    fn check(&self, phase: &str, outcomes: &[(Method, Outcome)]) {
        for ((method, ready), (_, outcome)) in self.0.iter().zip(outcomes) {
            let Some(answer) = outcome.as_ref().ok().filter(|_| !is_health_check(*method)) else {
                continue;
            };
            let ready = ready.as_ref().unwrap_or_else(|refusal| {
                panic!("{phase}: {method:?} is answered instead of \"{refusal}\": {answer:?}")
            });
            let ((ready_revision, ready), (revision, answer)) = (split(ready), split(answer));
            assert_eq!(answer, ready, "{phase}: {method:?}");
            assert!(revision >= ready_revision, "{phase}: {method:?} has revision {revision}");
        }
    }
}

fn as_root<'a>(arguments: &[&'a str]) -> Vec<&'a str> {
    [arguments, &ROOT].concat()
}

/// Starts a member, and makes all calls while the members in `others` are suspended. They resume when
/// the calls wait.
fn call_while_starting(
    cluster: &mut Cluster,
    name: &str,
    others: &[&str],
    start: impl FnOnce(&mut Cluster),
) -> Vec<(Method, Outcome)> {
    let pids: Vec<i32> = others.iter().map(|name| cluster.process(name).pid()).collect();
    let send = |what| pids.iter().for_each(|pid| signal(*pid, what));
    let joins = !cluster.data_dir(name).exists();
    if !joins {
        send(Signal::STOP);
    }
    start(cluster);
    if joins {
        // The others have told it its ID.
        cluster.process(name).expect("this is ");
        send(Signal::STOP);
    }
    cluster.process(name).expect("serving clients");
    let outcomes = call_all(&cluster.endpoint(name), "30S", || send(Signal::CONT));
    cluster.expect_ready(name);
    outcomes
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn no_phase_of_a_member_admits_a_caller_without_a_user() {
    let mut cluster = Cluster::of(4);
    let (initial, all) = (cluster.initial_cluster(3), cluster.initial_cluster(4));
    let start = |name: &'static str| {
        let initial = initial.clone();
        move |cluster: &mut Cluster| cluster.start(name, "new", &initial, &SNAPSHOTS)
    };
    for name in ["n1", "n2", "n3"] {
        start(name)(&mut cluster);
    }
    cluster.expect_ready("n3");
    cluster.exec(&["put", "k", "secret"]);
    cluster.exec(&["user", "add", "root:password"]);
    // In the data of this member, authentication is disabled.
    cluster.stop("n3");
    cluster.exec(&["auth", "enable"]);
    for number in 0..40 {
        cluster.exec(&as_root(&["put", "other", &number.to_string()]));
    }
    let expected = Expected(call_all(&cluster.endpoint("n1"), "30S", || ()));
    let mut answered: Vec<Method> =
        expected.0.iter().filter(|(_, outcome)| outcome.is_ok()).map(|(it, _)| *it).collect();
    answered.dedup();
    answered.retain(|method| !is_health_check(*method));
    // The answer to the watcher is its cancellation.
    assert_eq!(answered, [Method::AuthStatus, Method::Watch]);

    let outcomes = call_while_starting(&mut cluster, "n3", &["n1", "n2"], start("n3"));
    expected.check("loading a snapshot", &outcomes);
    let log = cluster.process("n3").output.join("\n");
    assert!(log.contains("loaded the snapshot"), "{log}");

    cluster.kill("n3");
    let outcomes = call_while_starting(&mut cluster, "n3", &["n1", "n2"], start("n3"));
    expected.check("starting", &outcomes);
    assert!(outcomes.iter().any(|(it, outcome)| *it == Method::AuthStatus && outcome.is_ok()));

    cluster.changes(&as_root(&["member", "add", "n4", "--peer-urls", &cluster.peer_url("n4")]));
    let join = |cluster: &mut Cluster| cluster.start("n4", "existing", &all, &SNAPSHOTS);
    expected.check("joining", &call_while_starting(&mut cluster, "n4", &["n1", "n2", "n3"], join));

    cluster.stop("n4");
    cluster.changes(&as_root(&["member", "remove", "n4"]));
    let pids = ["n1", "n2", "n3"].map(|name| cluster.process(name).pid());
    let send = |what| pids.iter().for_each(|pid| signal(*pid, what));
    send(Signal::STOP);
    join(&mut cluster);
    cluster.process("n4").expect("serving clients");
    expected.check("removed", &call_all(&cluster.endpoint("n4"), "2S", || send(Signal::CONT)));
    cluster.expect_removed("n4");

    // A survivor cannot know whether it has the last writes, with or without a restart.
    let survivor = Client { endpoints: cluster.endpoint("n1") };
    survivor.exec(&as_root(&["put", "last", "write"]));
    for name in ["n2", "n3", "n1"] {
        cluster.kill(name);
    }
    start("n1")(&mut cluster);
    cluster.process("n1").expect("serving clients");
    let outcomes = call_all(&survivor.endpoints, "3S", || ());
    expected.check("without a majority", &outcomes);
    for (method, outcome) in outcomes.iter().filter(|(method, _)| !is_health_check(*method)) {
        let names_remedy = outcome.as_ref().is_err_and(|text| text.contains("driftless recover"));
        assert!(names_remedy, "{method:?}: {outcome:?}");
    }
    let text = failed(&survivor.run(&as_root(&["get", "last", "--timeout", "1"])), 3);
    assert!(text.contains("driftless recover") && !text.contains("driftless up"), "{text}");
    for path in ["/livez", "/health?serializable=true", "/metrics"] {
        let page = get(&survivor.endpoints, path).expect("the member listens");
        assert!(page.starts_with("HTTP/1.1 200"), "{path}: {page}");
    }
}

#[test]
fn a_survivor_saves_no_snapshot_and_names_the_remedy() {
    let mut cluster = Cluster::of_three();
    cluster.exec(&["put", "k", "acknowledged"]);
    cluster.exec(&["user", "add", "root:password"]);
    cluster.exec(&["auth", "enable"]);
    cluster.kill("n2");
    cluster.kill("n3");
    let file = cluster.home().join("backup.db");
    let save = as_root(&["snapshot", "save", file.to_str().expect("UTF-8")]);
    let text = failed(&cluster.run(&save), 3);
    assert!(text.contains("driftless recover") && !file.exists(), "{text}");

    cluster.stop("n1");
    let directory = cluster.data_dir("n1");
    crate::common::succeeded(&crate::common::driftless([
        "recover",
        directory.to_str().expect("UTF-8"),
    ]));
    cluster.restart("n1", &[]);
    eventually("it saves a snapshot", || cluster.run(&save).status.success().then_some(()));
    let saved = std::fs::read(&file).expect("the snapshot");
    assert!(saved.windows(12).any(|bytes| bytes == b"acknowledged"));
}
