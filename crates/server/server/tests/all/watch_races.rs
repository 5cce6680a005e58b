//! `etcdserverpb.Watch` with concurrent writers, watchers and cancellations.

use crate::support::{Server, put_command, start_with, watch_request};
use driftless_etcd_api::{self as pb, WatchCreateRequest};
use driftless_kv::{Command, DeleteRangeRequest};
use driftless_server::{Backend as _, ConnectionLimits, Limits};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// A writer on its own thread, and streams that keep creating and cancelling watchers and
/// requesting progress: every watcher gets every revision once from its start on, and progress
/// responses are exact.
#[tokio::test]
async fn concurrent_watchers_see_every_revision_once() {
    let limits = Limits { progress_interval: Duration::from_millis(5), ..Limits::default() };
    let server = Arc::new(start_with(limits, ConnectionLimits::default()).await);
    // Each round of a stream triggers more writes.
    let (turns, more) = channel::<()>();
    let backend = server.backend.clone();
    let writer = std::thread::spawn(move || {
        for (n, ()) in more.into_iter().enumerate() {
            backend.apply_now(&vec![put_command("k", "v"); 1 + n % 20]);
        }
    });
    let streams: Vec<_> = (0..8)
        .map(|number| {
            let (server, turns) = (Arc::clone(&server), turns.clone());
            tokio::spawn(async move { come_and_go(number, &server, &turns).await })
        })
        .collect();
    drop(turns);
    let mut progress = 0;
    for stream in streams {
        progress += stream.await.unwrap();
    }
    writer.join().unwrap();
    assert!(progress > 50, "only {progress} responses of progress");
}

/// A revision for thousands of watchers is distributed in several turns. Meanwhile, watchers are cancelled and
/// created again, and progress does not overtake the events that are still to come.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn many_watchers_get_each_revision_in_order() {
    const MANY: i64 = 5_000;
    let limits = Limits { progress_interval: Duration::from_millis(1), ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    let (mut many, mut last) = (server.watch().await, server.watch().await);
    for id in 0..MANY {
        many.create(watch_request("k", "")).await;
        assert_eq!(many.next().await.watch_id, id);
    }
    last.create(WatchCreateRequest { progress_notify: true, ..watch_request("k", "") }).await;
    assert!(last.next().await.created);
    for revision in 2..22 {
        server.backend.apply_now(&[put_command("k", "v")]);
        loop {
            let response = last.next().await;
            if let Some(event) = response.events.first() {
                assert_eq!(event.kv.as_ref().unwrap().mod_revision, revision);
                break;
            }
            assert!(response.header.unwrap().revision < revision, "its event is still to come");
        }
        // The last of many has the same ID again, but starts later.
        many.cancel(MANY - 1).await;
        let again = WatchCreateRequest { watch_id: MANY - 1, ..watch_request("k", "") };
        many.create(again).await;
        let (mut next, mut changes) = (0, 0);
        while next < MANY - 1 || changes < 2 {
            let response = many.next().await;
            if response.created || response.canceled {
                changes += 1;
            } else if response.watch_id < MANY - 1 {
                assert_eq!(response.watch_id, next);
                assert_eq!(response.events[0].kv.as_ref().unwrap().mod_revision, revision);
                next += 1;
            }
        }
    }
}

/// The hub reads both revisions at once, and the first one has more events for its watchers than fit into a
/// turn.
#[tokio::test]
async fn a_large_revision_is_complete_before_the_next_one() {
    const KEYS: usize = 100;
    const WATCHERS: usize = 100;
    let server = start_with(Limits::default(), ConnectionLimits::default()).await;
    let puts: Vec<_> = (0..KEYS).map(|n| put_command(&format!("k{n:02}"), "v")).collect();
    server.backend.apply_now(&puts);
    let mut stream = server.watch().await;
    for _ in 0..WATCHERS {
        stream.create(watch_request("k", "l")).await;
        assert!(stream.next().await.created);
    }
    let (key, range_end) = ("k".into(), "l".into());
    let delete = Command::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false });
    server.backend.apply_now(&[delete, put_command("k", "v")]);
    let mut events = vec![0; WATCHERS];
    while events.iter().any(|count| *count <= KEYS) {
        let response = stream.next().await;
        let count = &mut events[response.watch_id as usize];
        for event in response.events {
            assert_eq!(event.r#type() == pb::EventType::Put, *count == KEYS);
            *count += 1;
        }
    }
}

/// A revision reaches the first stream long before the last watcher of the second one. A client resumes
/// after the revision of a progress response, so an earlier one would repeat events.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn progress_is_not_before_an_event_that_was_sent() {
    const LAST: i64 = 1_500;
    let server = start_with(Limits::default(), ConnectionLimits::default()).await;
    let (mut first, mut many) = (server.watch().await, server.watch().await);
    first.create(watch_request("k", "")).await;
    assert!(first.next().await.created);
    let filters = vec![pb::FilterType::Noput as i32];
    for _ in 0..3_000 {
        many.create(WatchCreateRequest { filters: filters.clone(), ..watch_request("k", "") })
            .await;
        assert!(many.next().await.created);
    }
    // The writer stays ahead of the dispatcher, which therefore pauses within revisions.
    let (backend, mut writer) = (server.backend.clone(), server.watch().await);
    writer.create(watch_request("k", "")).await;
    assert!(writer.next().await.created);
    tokio::spawn(async move {
        let mut puts = 100;
        while backend.reader().revision() < LAST {
            backend.apply_now(&vec![put_command("k", "v"); puts]);
            puts = writer.events().await.len();
        }
    });
    let mut received = 1;
    while received < LAST {
        first.progress().await;
        let progress = loop {
            let response = first.next().await;
            let Some(event) = response.events.last() else { break response.header.unwrap() };
            received = event.kv.as_ref().unwrap().mod_revision;
        };
        assert_eq!(progress.revision, received);
    }
}

/// Runs the rounds of one stream. Returns the number of progress responses.
async fn come_and_go(number: i64, server: &Server, turns: &Sender<()>) -> usize {
    let mut stream = server.watch().await;
    // The next expected revision of each watcher, and the revision at which it is cancelled.
    let mut watchers: BTreeMap<i64, (i64, i64)> = BTreeMap::new();
    let mut progress = 0;
    for turn in 0..40 {
        turns.send(()).unwrap();
        let latest = server.backend.reader().revision();
        // From now, a past revision, the next revision or the near future.
        let start = match (number + turn) % 4 {
            0 => 0,
            1 => (latest - 300).max(1),
            2 => latest + 1,
            _ => latest + 40,
        };
        let request = WatchCreateRequest {
            start_revision: start,
            prev_kv: turn % 2 == 0,
            progress_notify: true,
            ..watch_request("k", "l")
        };
        stream.create(request).await;
        stream.progress().await;
        let canceled_id = watchers.iter().find(|(_, (next, goes))| next > goes).map(|(id, _)| *id);
        if let Some(id) = canceled_id {
            stream.cancel(id).await;
        }
        let (mut created, mut canceled) = (false, canceled_id.is_none());
        while !created || !canceled {
            let response = stream.next().await;
            let revision = response.header.unwrap().revision;
            let id = response.watch_id;
            if response.created {
                // Revision 1 has no events.
                let next = if start == 0 { revision + 1 } else { start.max(2) };
                watchers.insert(id, (next, next + 200));
                created = true;
            } else if response.canceled {
                assert_eq!(Some(id), canceled_id);
                watchers.remove(&id);
                canceled = true;
            } else {
                progress += check_events(&mut watchers, id, revision, &response.events);
            }
        }
    }
    progress
}

/// Checks a response with events or progress. Returns 1 for progress.
fn check_events(
    watchers: &mut BTreeMap<i64, (i64, i64)>,
    watch_id: i64,
    revision: i64,
    events: &[pb::Event],
) -> usize {
    if events.is_empty() {
        let notified = watchers.iter().filter(|(id, _)| watch_id == -1 || watch_id == **id);
        for (id, (next, _)) in notified {
            assert_eq!(*next, revision + 1, "progress of {watch_id} holds for watcher {id}");
        }
        return 1;
    }
    let (next, _) = watchers.get_mut(&watch_id).expect("known watcher");
    for event in events {
        let kv = event.kv.as_ref().unwrap();
        assert_eq!(kv.mod_revision, *next, "watcher {watch_id}");
        *next += 1;
    }
    assert_eq!(revision, *next - 1);
    0
}
