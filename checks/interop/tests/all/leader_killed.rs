//! `etcd-client` continues to write and watch while the leader is killed and restarted.

use crate::support::driftless_cluster;
use crate::support::{Cluster, TIMEOUT, eventually};
use etcd_client::{Client, ConnectOptions, Error, GetOptions, WatchOptions};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tonic::Code;

/// Number of puts before the leader is killed, while it is down, and after its restart.
const PUTS: usize = 200;

#[tokio::test]
async fn puts_continue_after_the_leader_is_killed() {
    let mut cluster = driftless_cluster(3);
    let options = ConnectOptions::new().with_timeout(Duration::from_secs(5));
    let mut client = Client::connect(cluster.endpoints(), Some(options)).await.unwrap();

    let watchers: Vec<_> = cluster.endpoints().into_iter().map(watch_to_end).collect();
    let watchers: Vec<_> = watchers.into_iter().map(tokio::spawn).collect();
    put_all(&mut client, 0..PUTS).await;
    let (leader, old_term) = leader(&cluster, &mut client).await;
    cluster.kill(leader);
    put_all(&mut client, PUTS..2 * PUTS).await;
    for member in (1..=3).filter(|id| *id != leader) {
        let mut alone = connect(&cluster, member).await;
        let status = alone.status().await.unwrap();
        assert!(status.raft_term() > old_term, "no new leader was elected");
        expect_all(&mut alone, 2 * PUTS, GetOptions::new()).await;
    }

    cluster.restart(leader);
    cluster.process(leader).expect(driftless_harness::READY);
    put_all(&mut client, 2 * PUTS..3 * PUTS).await;
    // Serializable reads use its own data, so they show that it has caught up.
    let mut returned = connect(&cluster, leader).await;
    eventually("the killed member has all keys", async || {
        let options = GetOptions::new().with_prefix().with_count_only().with_serializable();
        let got = returned.get("k/", Some(options)).await.ok()?;
        (got.count() == 3 * PUTS as i64).then_some(())
    })
    .await;
    expect_all(&mut returned, 3 * PUTS, GetOptions::new().with_serializable()).await;
    for member in 0..3 {
        expect_all(&mut connect(&cluster, member).await, 3 * PUTS, GetOptions::new()).await;
    }

    // The watchers received each event of the history exactly once.
    client.put(END, "", None).await.unwrap();
    let history = watch_to_end(cluster.member(leader).client_url()).await;
    let keys: BTreeSet<&String> = history.events.iter().map(|event| &event.key).collect();
    assert_eq!(keys.len(), 3 * PUTS + 1);
    for (member, watcher) in watchers.into_iter().enumerate() {
        let watched = watcher.await.unwrap();
        assert_eq!(watched.events, history.events, "at member {member}");
        assert_eq!(watched.interrupted, member == leader, "only its stream was interrupted");
    }
}

/// The last key.
const END: &str = "k/~";

#[derive(Debug, PartialEq)]
struct Event {
    key: String,
    value: String,
    mod_revision: i64,
}

struct Watched {
    events: Vec<Event>,
    interrupted: bool,
}

/// Watches at one member until the last key. If the stream breaks, because the member is killed,
/// the watch continues after the last received event.
async fn watch_to_end(endpoint: String) -> Watched {
    let mut watched = Watched { events: Vec::new(), interrupted: false };
    while !matches!(watch_once(&endpoint, &mut watched).await, Ok(true)) {
        watched.interrupted = true;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    watched
}

/// Returns whether the last key was received before the stream ended.
async fn watch_once(endpoint: &str, watched: &mut Watched) -> Result<bool, Error> {
    let next = watched.events.last().map_or(1, |event| event.mod_revision + 1);
    let options = WatchOptions::new().with_prefix().with_start_revision(next);
    let mut client = Client::connect([endpoint], None).await?;
    let mut stream = client.watch("k/", Some(options)).await?;
    while let Some(response) = stream.message().await? {
        assert!(!response.canceled(), "{}", response.cancel_reason());
        for kv in response.events().iter().filter_map(|event| event.kv()) {
            watched.events.push(Event {
                key: kv.key_str().unwrap().to_owned(),
                value: kv.value_str().unwrap().to_owned(),
                mod_revision: kv.mod_revision(),
            });
        }
        if watched.events.last().is_some_and(|event| event.key == END) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn connect(cluster: &Cluster, member: usize) -> Client {
    Client::connect([&cluster.member(member).client_url()], None).await.unwrap()
}

/// The leader and its term.
async fn leader(cluster: &Cluster, client: &mut Client) -> (usize, u64) {
    let status = client.status().await.unwrap();
    let listed = client.member_list().await.unwrap();
    let member = listed.members().iter().find(|member| member.id() == status.leader());
    let name = member.expect("there is a leader").name();
    (cluster.id_of(name), status.raft_term())
}

/// Puts a key for each number. After errors such as `Unavailable`, the result is unknown, and the
/// put is retried. This is safe, because each key has only one value.
async fn put_all(client: &mut Client, numbers: std::ops::Range<usize>) {
    let deadline = Instant::now() + TIMEOUT;
    for number in numbers {
        loop {
            match client.put(format!("k/{number:05}"), number.to_string(), None).await {
                Ok(_) => break,
                Err(Error::GRpcStatus(status)) if may_retry(status.code()) => {}
                Err(error) => panic!("put {number}: {error}"),
            }
            assert!(Instant::now() < deadline, "put {number} did not succeed");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

fn may_retry(code: Code) -> bool {
    // The client library returns `Unknown` and `Cancelled` for a lost connection or a timeout.
    matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown)
}

async fn expect_all(client: &mut Client, count: usize, options: GetOptions) {
    let got = client.get("k/", Some(options.with_prefix())).await.unwrap();
    let expected: Vec<(String, String)> =
        (0..count).map(|number| (format!("k/{number:05}"), number.to_string())).collect();
    let found: Vec<(String, String)> = got
        .kvs()
        .iter()
        .map(|kv| (kv.key_str().unwrap().to_owned(), kv.value_str().unwrap().to_owned()))
        .collect();
    assert_eq!(found, expected, "acknowledged puts");
}
