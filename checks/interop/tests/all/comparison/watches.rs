//! Sends the same writes and the same watch requests to both servers, and compares every field of
//! the responses.
//!
//! The order of the watchers within a revision is not compared, nor whether two waiting revisions
//! are sent in one response or in two. Neither server guarantees this.

use super::calls::{Call, compact, delete, normalize_header, op, put};
use super::random::Random;
use super::{Pair, assert_same};
use crate::support::TIMEOUT;
use etcd_client::proto::{PbTxnOpRequest, PbTxnRequest, PbWatchResponse};
use etcd_client::{Client, WatchFilterType, WatchOptions, WatchStream};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use tokio::time::timeout;

/// A watch stream to each server.
struct Streams {
    ours: WatchStream,
    theirs: WatchStream,
}

impl Streams {
    /// Opens the streams with a first watcher, and compares the responses.
    async fn open(pair: &Pair, key: &str, options: WatchOptions) -> Self {
        let open = async |url: &str, options: WatchOptions| {
            let mut client = Client::connect([url], None).await.unwrap();
            client.watch(key, Some(options)).await.unwrap()
        };
        let ours = open(&pair.driftless.url, options.clone()).await;
        let theirs = open(&pair.etcd.url, options).await;
        let mut streams = Self { ours, theirs };
        streams.check(1, &"first watcher").await;
        streams
    }

    async fn watch(&mut self, key: &str, options: &WatchOptions) {
        self.ours.watch(key, Some(options.clone())).await.unwrap();
        self.theirs.watch(key, Some(options.clone())).await.unwrap();
    }

    async fn cancel(&mut self, watch_id: i64) {
        self.ours.cancel(watch_id).await.unwrap();
        self.theirs.cancel(watch_id).await.unwrap();
    }

    async fn progress(&mut self) {
        self.ours.request_progress().await.unwrap();
        self.theirs.request_progress().await.unwrap();
    }

    /// The next responses of both streams, which must be the same.
    async fn check(&mut self, responses: usize, context: &dyn Debug) -> Vec<PbWatchResponse> {
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        for _ in 0..responses {
            ours.push(next(&mut self.ours, &(context, &ours, &theirs)).await);
            theirs.push(next(&mut self.theirs, &(context, &ours, &theirs)).await);
        }
        assert_same(&ours, &theirs, context);
        ours
    }
}

/// The next response of a stream, normalized.
async fn next(stream: &mut WatchStream, context: &dyn Debug) -> PbWatchResponse {
    let Ok(message) = timeout(TIMEOUT, stream.message()).await else {
        panic!("timeout: {context:?}")
    };
    let mut response = message.unwrap().expect("open stream").0;
    normalize_header(response.header.as_mut());
    response
}

fn options() -> WatchOptions {
    WatchOptions::new()
}

#[tokio::test]
async fn watch_requests_have_the_same_responses_as_in_etcd() {
    let Some(pair) = Pair::start().await else { return };
    let write = async |call: Call| pair.check(&call, &"write").await;
    for value in ["2", "3", "4", "5"] {
        write(Call::Put(put("a", value))).await;
    }

    let mut streams = Streams::open(&pair, "a", options()).await;
    for (name, key, options) in [
        ("an explicit watch ID", "b", options().with_watch_id(7)),
        ("a duplicate watch ID", "c", options().with_watch_id(7)),
        ("a range with an end before its start", "c", options().with_range("a")),
        ("a range with an end equal to its start", "c", options().with_range("c")),
        ("the next watch ID", "a", options().with_prev_key()),
        ("without puts", "a", options().with_filters([WatchFilterType::NoPut])),
        (
            "without puts and deletions",
            "a",
            options().with_filters([WatchFilterType::NoPut, WatchFilterType::NoDelete]),
        ),
        ("all keys", "", options().with_all_keys()),
    ] {
        streams.watch(key, &options).await;
        streams.check(1, &name).await;
    }

    // Watch IDs: 0 and 1 (with prev_kv), 2 without puts, 3 without events, 4 for all keys. Their
    // order within a revision is undefined.
    for (call, count) in [(Call::Put(put("a", "6")), 3), (Call::Delete(delete("a", "")), 4)] {
        write(call).await;
        let ours = sorted(&mut streams.ours, count).await;
        let theirs = sorted(&mut streams.theirs, count).await;
        assert_same(&ours, &theirs, &"one revision");
    }
    for watch_id in [1, 2, 99, 3, 4] {
        streams.cancel(watch_id).await;
    }
    let canceled = streams.check(4, &"cancellations; 99 is unknown").await;
    assert!(canceled.iter().all(|response| response.canceled));

    streams.cancel(7).await;
    streams.watch("c", &options().with_watch_id(7)).await;
    streams.check(2, &"a reused watch ID").await;
    write(Call::Put(put("b", "not watched any more"))).await;
    write(Call::Put(put("c", "watched"))).await;
    let received = streams.check(1, &"the new watcher").await;
    assert_eq!((received[0].watch_id, received[0].events.len()), (7, 1));

    streams.progress().await;
    let progress = streams.check(1, &"progress").await;
    assert_eq!((progress[0].watch_id, progress[0].events.len()), (-1, 0));

    // A future revision.
    let revision = write(Call::Put(put("z", ""))).await.revision().unwrap();
    streams.watch("f", &options().with_start_revision(revision + 2)).await;
    streams.check(1, &"a watcher with a future revision").await;
    write(Call::Put(put("f", "too early"))).await;
    write(Call::Put(put("f", "in time"))).await;
    let received = streams.check(1, &"the event at the future revision").await;
    assert_eq!(received[0].events[0].kv.as_ref().unwrap().value, b"in time");

    // Earlier revisions, compacted and not.
    write(compact(4)).await;
    streams.watch("a", &options().with_start_revision(3)).await;
    let received = streams.check(2, &"a watcher with a compacted revision").await;
    assert!(received[0].created && received[1].canceled && received[1].compact_revision == 4);
    for (from, events) in [(4, 4), (6, 2)] {
        streams.watch("a", &options().with_start_revision(from).with_prev_key()).await;
        let received = streams.check(2, &"a watcher with an earlier revision").await;
        assert_eq!(received[1].events.len(), events);
    }
}

async fn sorted(stream: &mut WatchStream, count: usize) -> Vec<PbWatchResponse> {
    let mut responses = Vec::new();
    for _ in 0..count {
        responses.push(next(stream, &responses).await);
    }
    responses.sort_by_key(|response| response.watch_id);
    responses
}

/// A revision that exceeds the maximum message size, for a watcher with fragments.
#[tokio::test]
async fn large_revisions_are_fragmented_like_in_etcd() {
    let Some(pair) = Pair::start().await else { return };
    let large = |fill: &str| {
        let put = |n| op(PbTxnOpRequest::RequestPut(put(&format!("k{n}"), &fill.repeat(200_000))));
        Call::Txn(PbTxnRequest { success: (0..7).map(put).collect(), ..PbTxnRequest::default() })
    };
    pair.check(&large("a"), &"the first values").await;
    let whole = options().with_prefix().with_prev_key().with_start_revision(3);
    // Before the write, because etcd does not fragment events that overtake the confirmation of their watcher.
    let mut streams = Streams::open(&pair, "k", whole.clone().with_fragment()).await;
    pair.check(&large("b"), &"the second values").await;
    let mut received = streams.check(1, &"the first fragment").await;
    while received.last().is_some_and(|response| response.fragment) {
        received.extend(streams.check(1, &"another fragment").await);
    }
    assert!(received.len() > 1);
    assert_eq!(received.iter().map(|response| response.events.len()).sum::<usize>(), 7);
    // Without the option, the revision is sent in one response.
    let mut streams = Streams::open(&pair, "k", whole).await;
    let received = streams.check(1, &"the complete revision").await;
    assert_eq!(received[0].events.len(), 7);
}

/// Number of random writes. After each one, a put of the sentinel key marks the end of its events.
const STEPS: u64 = 400;
const SENTINEL: &str = "~";
const SENTINEL_ID: i64 = 1_000;

/// The watched ranges.
const WATCHED: &[(&str, &str)] =
    &[("a", ""), ("b\0", ""), ("a", "b"), ("a", "ab"), ("ab", "z"), ("c", "\0"), ("\0", "\0")];

/// The watch options for each range. The third variant has no puts, the fourth no deletions.
fn watch_options(end: &str) -> [WatchOptions; VARIANTS as usize] {
    let range = || options().with_range(end);
    [
        range(),
        range().with_prev_key(),
        range().with_filters([WatchFilterType::NoPut]).with_prev_key(),
        range().with_filters([WatchFilterType::NoDelete]),
    ]
}

const VARIANTS: i64 = 4;

#[tokio::test]
async fn watchers_receive_the_same_events_as_in_etcd() {
    let Some(pair) = Pair::start().await else { return };
    let mut random = Random { state: 7, latest: 1, compacted: 0 };
    let mut streams = Streams::open(&pair, SENTINEL, options().with_watch_id(SENTINEL_ID)).await;
    for (key, end) in WATCHED {
        for variant in watch_options(end) {
            streams.watch(key, &variant).await;
            streams.check(1, &key).await;
        }
    }
    let mut events = 0;
    for number in 0..STEPS {
        let write = random.write();
        let answer = pair.check(&write, &format_args!("step {number}")).await;
        let sentinel = pair.check(&Call::Put(put(SENTINEL, "")), &"the sentinel").await;
        random.latest = sentinel.revision().expect("put succeeds");
        let ours = until_sentinel(&mut streams.ours, random.latest).await;
        let theirs = until_sentinel(&mut streams.theirs, random.latest).await;
        assert_same(&ours, &theirs, &format_args!("step {number}: {write:?}: {answer:?}"));
        events += ours.values().map(|received| received.events.len()).sum::<usize>();
    }
    println!("{STEPS} writes, {events} events");
    assert!(events as u64 > 10 * STEPS, "only {events} events");
    compare_histories(&pair, &mut random).await;
}

/// The responses for each watcher, until all watchers of the sentinel key have received it.
async fn until_sentinel(stream: &mut WatchStream, revision: i64) -> BTreeMap<i64, PbWatchResponse> {
    let mut received = BTreeMap::new();
    let mut missing: BTreeSet<i64> = watchers_of_sentinel();
    while !missing.is_empty() {
        let response = next(stream, &received).await;
        if last_revision(&response) == Some(revision) {
            missing.remove(&response.watch_id);
        }
        add(&mut received, response);
    }
    received
}

/// The watcher of the sentinel key, and those of [`WATCHED`] whose range includes it.
fn watchers_of_sentinel() -> BTreeSet<i64> {
    let mut all = BTreeSet::from([SENTINEL_ID]);
    for (range, (_, end)) in (0..).zip(WATCHED) {
        if *end == "\0" {
            all.extend([0, 1, 3].map(|variant| range * VARIANTS + variant));
        }
    }
    all
}

fn last_revision(response: &PbWatchResponse) -> Option<i64> {
    Some(response.events.last()?.kv.as_ref()?.mod_revision)
}

/// Merges a response with the earlier ones for the same watcher.
fn add(received: &mut BTreeMap<i64, PbWatchResponse>, mut response: PbWatchResponse) {
    match received.get_mut(&response.watch_id) {
        None => {
            received.insert(response.watch_id, response);
        }
        Some(before) => {
            assert!(!response.created && !response.canceled && !response.events.is_empty());
            before.events.append(&mut response.events);
            before.header = response.header;
        }
    }
}

/// Compares the history from several earlier revisions.
async fn compare_histories(pair: &Pair, random: &mut Random) {
    // Every watcher receives at least one of these events, which end the history.
    pair.check(&Call::Put(put("bb", "last")), &"last").await;
    let last = pair.check(&Call::Delete(delete("bb", "")), &"last").await.revision().unwrap();
    for round in 0..12 {
        let from = 2 + random.below(last as u64 - 3) as i64;
        for (key, end) in [("a", "c"), ("bb", ""), ("ab", "z"), ("\0", "\0")] {
            let variant = round % VARIANTS as usize;
            let options = watch_options(end)[variant].clone().with_start_revision(from);
            let mut streams = Streams::open(pair, key, options).await;
            let end_revision = if variant == 3 { last - 1 } else { last };
            let ours = responses_until(&mut streams.ours, end_revision).await;
            let theirs = responses_until(&mut streams.theirs, end_revision).await;
            let context = format!("history of {key:?} to {end:?} from {from}, variant {variant}");
            assert_same(&ours, &theirs, &context);
        }
    }
}

/// The responses for the only watcher of a stream, up to this revision.
async fn responses_until(
    stream: &mut WatchStream,
    revision: i64,
) -> BTreeMap<i64, PbWatchResponse> {
    let mut received = BTreeMap::new();
    loop {
        let response = next(stream, &received).await;
        let reached = last_revision(&response) == Some(revision);
        add(&mut received, response);
        if reached {
            return received;
        }
    }
}
