//! Callers that must not hurt a healthy cluster, or each other.

use super::{Command, Counter, Members, connect, until};
use driftless::{
    App, Bytes, CallError, Client, Context, LocalCluster, Queries, RequestError, Typed,
};
use serde::{Deserialize, Serialize};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Poll, Waker};
use std::time::Duration;
use tokio::task::JoinSet;

/// Replies with as many bytes as a command asks for.
#[derive(Default, Serialize, Deserialize)]
struct Pages {
    served: u64,
}

static ADMITTED: AtomicU64 = AtomicU64::new(0);

impl App for Pages {
    type Command = (usize, Bytes);
    type Reply = Bytes;

    fn apply(&mut self, (bytes, _): (usize, Bytes), _: &mut Context<Self>) -> Bytes {
        self.served += 1;
        vec![7; bytes].into()
    }

    fn check((_, padding): &(usize, Bytes)) -> Result<(), String> {
        ADMITTED.fetch_add(u64::from(padding == "counted"), Relaxed);
        Ok(())
    }
}

impl Queries for Pages {
    type Query = ();
    type Answer = ();

    fn query(&self, (): ()) {}
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn each_call_of_a_burst_gets_its_reply_or_has_no_effect() {
    let members = Members::new(1);
    let member =
        members.builder::<Pages>(1).listen_for_clients(&members.clients[0]).start().unwrap();
    let client = Client::<Pages>::connect("test", &members.clients[0]).await.unwrap();
    let (client, mut replies) = (client.with_timeout(Duration::from_secs(60)), 0);
    // Small results must not open the window for large ones.
    for _ in 0..1_100 {
        client.query(()).await.unwrap();
    }
    for (calls, request, reply) in [(4_000, 0, 32 << 10), (20_000, 0, 0), (200, 1 << 20, 1 << 20)] {
        let command = (reply, Bytes::from(vec![1; request]));
        let call = |(client, command): (Client<Pages>, _)| async move {
            client.call(command).await.map(|reply| reply.len())
        };
        let burst: JoinSet<_> =
            (0..calls).map(|_| call((client.clone(), command.clone()))).collect();
        for result in burst.join_all().await {
            assert!(result == Ok(reply) || result == Err(CallError::Busy), "{result:?}");
            replies += u64::from(result.is_ok());
        }
        assert_eq!(member.handle().read(|pages| pages.served).await, Ok(replies));
    }
    assert!(replies > 4_000);
    member.stop().await;
}

#[tokio::test]
async fn calls_that_time_out_make_no_other_call_repeat() {
    let members = Members::new(1);
    let member =
        members.builder::<Pages>(1).listen_for_clients(&members.clients[0]).start().unwrap();
    let client = Client::<Pages>::connect("test", &members.clients[0]).await.unwrap();
    let hasty = client.with_timeout(Duration::from_micros(200));
    let hasty = tokio::spawn(async move {
        loop {
            let _ = hasty.call((0, Bytes::new())).await;
        }
    });
    let began = std::time::Instant::now();
    let mut slowest = Duration::ZERO;
    for _ in 0..100 {
        let before = began.elapsed();
        client.call((0, "counted".into())).await.unwrap();
        slowest = slowest.max(began.elapsed().saturating_sub(before));
    }
    hasty.abort();
    // A member that is really slow is asked again.
    assert!(ADMITTED.load(Relaxed) == 100 || slowest > Duration::from_secs(1));
    member.stop().await;
}

#[tokio::test]
async fn clients_that_have_gone_make_room_and_request_ids_stay() {
    let members = Members::new(1);
    let _member = members.start(1, |port| port.sessions_max(5));
    let first = connect(&members.clients[0]).await;
    let id = first.request_id().await.unwrap();
    assert_eq!(first.call_once(id, Command::Add(1)).await, Ok(1));
    assert_eq!(first.call(Command::Add(1)).await, Ok(2));
    for _ in 0..5 {
        connect(&members.clients[0]).await.call(Command::Add(0)).await.unwrap_err();
    }
    for count in 3..10 {
        let client = connect(&members.clients[0]).await;
        until("there is room", async || match client.call(Command::Add(1)).await {
            Err(CallError::TooManySessions { .. }) => false,
            result => result.map(|reply| assert_eq!(reply, count)).is_ok(),
        })
        .await;
    }
    until("it has a new session", async || first.call(Command::Add(1)).await == Ok(10)).await;
    assert_eq!(first.call_once(id, Command::Add(1)).await, Ok(1));
}

/// The simplest executor.
fn poll_until_ready<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut std::task::Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}

#[test]
fn calls_work_without_tokio() {
    // Without the third member, there is no agreement on version 1.
    let members = Members::new(3);
    let start = |id: u64| {
        members
            .builder::<Counter<1>>(id)
            .listen_for_clients(&members.clients[id as usize - 1])
            .start()
    };
    let running = [1, 2].map(|id| start(id).unwrap());
    poll_until_ready(async {
        let (handle, client) = (running[0].handle(), connect(&members.clients[0]).await);
        assert_eq!(client.call(Command::Add(1)).await, Ok(1));
        assert_eq!(client.query(()).await, Ok(1));
        let early = Err(CallError::NotAgreed { needed: 1, agreed: 0 });
        assert_eq!(handle.call(Command::New).await, early);
        assert_eq!(client.call(Command::New).await, early);
    });
}

#[tokio::test]
async fn bytes_that_are_no_command_never_enter_the_log() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(3, |_| Typed::<Counter>::new()).unwrap();
    let leader = cluster.leader().await;
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    assert_eq!(leader.propose("hello".into(), deadline).await, Err(RequestError::NotTyped));
    assert_eq!(leader.call(Command::Add(1)).await, Ok(1));
}

/// `tests/programs/aborting.rs` makes its own assertions, and ends with a panic in `apply`.
#[test]
#[ignore = "long: .ci/run runs it"]
fn with_panic_abort_bad_requests_are_refused_and_apply_names_its_entry() {
    let directory = tempfile::tempdir().unwrap();
    let output = std::process::Command::new(env!("CARGO"))
        .args(["run", "--quiet", "--package=driftless", "--example=aborting"])
        // The profile `dev` would optimise some packages.
        .args([
            "--release",
            "--config=profile.release.opt-level=0",
            "--config=profile.release.lto='off'",
            "--config=profile.release.debug-assertions=true",
        ])
        .args(["--config=profile.release.panic='abort'", "--target-dir"])
        .arg(concat!(env!("CARGO_TARGET_TMPDIR"), "/aborting"))
        .arg("--")
        .arg(directory.path())
        .output()
        .unwrap();
    let [expected, errors] =
        [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(expected.contains("entry") && errors.contains(expected.trim()), "{expected}{errors}");
}
