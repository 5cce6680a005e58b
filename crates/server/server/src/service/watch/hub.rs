//! The watchers of all streams that are up to date.
//!
//! After each new revision, the [dispatcher](super::dispatcher) adds its events to the queues of the
//! streams with matching watchers. If a stream's queue is full, its watcher is removed from
//! the hub. It then reads the history by itself from the first missing revision
//! (`stream/history.rs`), so no event is lost.

use super::event::{Range, SharedRevision};
use super::index::Index;
use super::shared_bytes::SharedBytes;
use super::wakes::{ClientThread, Wakes};
use crate::backend::Backend;
use crate::metrics::{Count, Metrics};
use crate::service::budget::{Budget, Kind};
use bytes::Bytes;
use driftless_kv::{EventKind, Events, Follower, Reader, RevisionEvents, Unloaded};
use parking_lot::Mutex;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use tokio::sync::Notify;

/// The approximate number of events that are read at once.
const CHUNK_REVISIONS: usize = 1024;

/// The limits of a stream's queue.
const QUEUE_EVENTS_MAX: usize = 4096;
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// The limit while memory is short.
const SHORT_QUEUE_BYTES_MAX: usize = 64 << 10;

/// A watcher: stream and watch ID.
type WatcherKey = (u64, i64);

/// The events that are not sent to a watcher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Filters {
    pub(super) no_put: bool,
    pub(super) no_delete: bool,
}

impl Filters {
    pub(super) fn accept(self, kind: EventKind) -> bool {
        match kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        }
    }
}

/// The events of one revision for one watcher.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) watch_id: i64,
    pub(super) revision: i64,
    /// Encoded fields of a response. They are copies, because the original events share memory
    /// with others that were read together, and a queue may be kept for long.
    pub(super) events: SmallVec<Bytes, 1>,
}

/// The queue of a stream.
#[derive(Debug, Default)]
pub(super) struct Queued {
    pub(super) deliveries: Vec<Delivery>,
    pub(super) lagging: Vec<Lagging>,
    /// All events up to this revision have been added to the queue.
    pub(super) through: i64,
}

/// A watcher that was removed from the hub.
#[derive(Debug)]
pub(super) struct Lagging {
    pub(super) watch_id: i64,
    /// The revision of its first missing event.
    pub(super) next: i64,
    _slow: Count,
}

#[derive(Clone)]
pub(crate) struct Hub {
    pub(super) shared: Arc<HubShared>,
}

pub(super) struct HubShared {
    pub(super) reader: Reader,
    pub(super) metrics: Arc<Metrics>,
    pub(super) bytes: Arc<SharedBytes>,
    pub(super) new_entries: Arc<Notify>,
    /// Lower revisions do not wake the dispatcher. Without watchers, most writes then cost no wake-up.
    wakes_from: Arc<AtomicI64>,
    /// Notified after each batch of the dispatcher.
    pub(super) dispatched: Notify,
    pub(super) state: Mutex<Subscriptions>,
}

pub(super) struct Subscriptions {
    /// Reads new events. It keeps them from being compacted, so that a compaction does not
    /// cancel watchers that are up to date.
    follower: Follower,
    /// The first revision that was read, but whose events are not in all queues.
    pub(super) undelivered: Option<i64>,
    next_stream: u64,
    streams: BTreeMap<u64, Stream>,
    /// The watchers, and whether they want previous versions.
    index: Index<(WatcherKey, bool)>,
    watchers: BTreeMap<WatcherKey, Watcher>,
    pub(super) wakes: Wakes,
    budget: Arc<Budget>,
}

/// An event of a revision in the range of a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Match {
    key: WatcherKey,
    /// The number of the event in its revision.
    event: usize,
}

struct Stream {
    wake: Arc<Notify>,
    thread: ClientThread,
    /// Whether it was woken since it last took its queue.
    is_woken: bool,
    deliveries: Vec<Delivery>,
    lagging: Vec<Lagging>,
    queued_events: usize,
    queued_bytes: usize,
}

struct Watcher {
    range: Range,
    filters: Filters,
    prev_kv: bool,
    /// The first revision to send.
    from: i64,
}

impl Hub {
    /// Creates a hub for a member's store. `start_hub` spawns its dispatcher.
    pub(super) fn new<B: Backend>(
        backend: &B,
        metrics: &Arc<Metrics>,
        budget: Arc<Budget>,
    ) -> Self {
        let reader = backend.reader().clone();
        let new_entries = Arc::new(Notify::new());
        let notifier = Arc::clone(&new_entries);
        let wakes_from = Arc::new(AtomicI64::new(0));
        let threshold = Arc::clone(&wakes_from);
        reader.on_revision(Box::new(move |revision| {
            // A write, so that `add_watcher` sees this revision if the threshold here is outdated.
            if revision >= threshold.fetch_add(0, SeqCst) {
                notifier.notify_one();
            }
        }));
        let state = Subscriptions {
            follower: reader.follow(),
            undelivered: None,
            next_stream: 0,
            streams: BTreeMap::new(),
            index: Index::new(),
            watchers: BTreeMap::new(),
            wakes: Wakes::default(),
            budget: Arc::clone(&budget),
        };
        let shared = Arc::new(HubShared {
            reader,
            metrics: Arc::clone(metrics),
            bytes: Arc::new(SharedBytes::new(budget)),
            new_entries,
            wakes_from,
            dispatched: Notify::new(),
            state: Mutex::new(state),
        });
        Self { shared }
    }

    /// Lets compactions remove the newest revisions, which a hub without watchers has not skipped yet.
    pub(crate) fn release_history(&self) {
        self.shared.skip_if_unwatched(&mut self.shared.state.lock());
    }

    /// Opens a stream that the current runtime serves. `wake` is notified when its queue has new items.
    pub(super) fn open(&self, wake: Arc<Notify>) -> HubStream {
        let mut state = self.shared.state.lock();
        let id = state.next_stream;
        state.next_stream += 1;
        let stream = Stream {
            wake,
            thread: state.wakes.current_thread(),
            is_woken: false,
            deliveries: Vec::new(),
            lagging: Vec::new(),
            queued_events: 0,
            queued_bytes: 0,
        };
        state.streams.insert(id, stream);
        HubStream { shared: Arc::clone(&self.shared), id }
    }
}

impl Drop for HubShared {
    fn drop(&mut self) {
        // Wakes the task, which then ends.
        self.new_entries.notify_one();
    }
}

/// The hub's interface for one stream. Dropping it removes the stream and its watchers.
pub(super) struct HubStream {
    shared: Arc<HubShared>,
    id: u64,
}

impl HubStream {
    pub(super) fn reader(&self) -> &Reader {
        &self.shared.reader
    }

    pub(super) fn bytes(&self) -> &Arc<SharedBytes> {
        &self.shared.bytes
    }

    /// A unique number, to distribute periodic work over time.
    pub(super) fn number(&self) -> u64 {
        self.id
    }

    /// Adds a watcher that has received all events before `next`. Returns false if the hub has
    /// already processed later ones.
    pub(super) fn add_watcher(
        &self,
        watch_id: i64,
        range: &Range,
        filters: Filters,
        prev_kv: bool,
        next: i64,
    ) -> bool {
        let mut state = self.shared.state.lock();
        if state.watchers.is_empty() {
            self.shared.wakes_from.swap(0, SeqCst);
            // Without watchers, earlier events need not be read.
            state.follower.skip();
        }
        if next < state.follower.next_revision() {
            return false;
        }
        let key = (self.id, watch_id);
        state.index.insert((key, prev_kv), range);
        let watcher = Watcher { range: range.clone(), filters, prev_kv, from: next };
        state.watchers.insert(key, watcher);
        true
    }

    /// Removes a watcher and its queued events.
    pub(super) fn remove_watcher(&self, watch_id: i64) {
        let mut state = self.shared.state.lock();
        state.remove((self.id, watch_id));
        if let Some(stream) = state.streams.get_mut(&self.id) {
            stream.lagging.retain(|lagging| lagging.watch_id != watch_id);
            stream.deliveries.retain(|delivery| delivery.watch_id != watch_id);
            stream.recount();
        }
    }

    /// Takes the queued items of this stream.
    pub(super) fn take(&self) -> Queued {
        let mut state = self.shared.state.lock();
        let Some(stream) = state.streams.get_mut(&self.id) else { return Queued::default() };
        stream.queued_events = 0;
        stream.queued_bytes = 0;
        stream.is_woken = false;
        Queued {
            deliveries: std::mem::take(&mut stream.deliveries),
            lagging: std::mem::take(&mut stream.lagging),
            through: state.next_revision() - 1,
        }
    }

    /// Waits until all current events are in the queues.
    pub(super) async fn wait_for_dispatch(&self) {
        let revision = self.shared.reader.revision();
        loop {
            let dispatched = self.shared.dispatched.notified();
            // The revision of a standby can decrease.
            if self.shared.next_revision() > revision.min(self.shared.reader.revision()) {
                return;
            }
            self.shared.new_entries.notify_one();
            dispatched.await;
        }
    }
}

impl Drop for HubStream {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        let keys: Vec<WatcherKey> =
            state.watchers.range((self.id, i64::MIN)..=(self.id, i64::MAX)).map(|w| *w.0).collect();
        for key in keys {
            state.remove(key);
        }
        state.streams.remove(&self.id);
    }
}

impl Lagging {
    pub(super) fn new(watch_id: i64, next: i64, metrics: &Arc<Metrics>) -> Self {
        Self { watch_id, next, _slow: Count::one(metrics, |metrics| &metrics.slow_watchers) }
    }
}

impl Stream {
    fn has_room(&self, budget: &Budget) -> bool {
        self.queued_events < QUEUE_EVENTS_MAX
            && self.queued_bytes < QUEUE_BYTES_MAX
            && (self.queued_bytes < SHORT_QUEUE_BYTES_MAX || !budget.is_full(Kind::Stream))
    }

    fn wake(&mut self, wakes: &mut Wakes) {
        if !std::mem::replace(&mut self.is_woken, true) {
            wakes.add(self.thread, &self.wake);
        }
    }

    fn push(&mut self, delivery: Delivery) {
        self.queued_events += delivery.events.len();
        self.queued_bytes += delivery.bytes();
        self.deliveries.push(delivery);
    }

    fn recount(&mut self) {
        self.queued_events = self.deliveries.iter().map(|d| d.events.len()).sum();
        self.queued_bytes = self.deliveries.iter().map(Delivery::bytes).sum();
    }
}

impl Delivery {
    fn bytes(&self) -> usize {
        self.events.iter().map(Bytes::len).sum()
    }
}

impl Subscriptions {
    fn remove(&mut self, key: WatcherKey) {
        if let Some(watcher) = self.watchers.remove(&key) {
            self.index.remove((key, watcher.prev_kv), &watcher.range);
        }
    }

    /// The first revision whose events are not in all queues.
    fn next_revision(&self) -> i64 {
        self.undelivered.unwrap_or_else(|| self.follower.next_revision())
    }

    /// Adds those of `revision` to `matches`, ordered by watcher. Returns the numbers of the events
    /// whose previous versions are wanted.
    pub(super) fn find(&self, revision: &RevisionEvents, matches: &mut Vec<Match>) -> Vec<usize> {
        let from = matches.len();
        let mut with_previous = Vec::new();
        for (event, found) in revision.events.iter().enumerate() {
            let mut wants_previous = false;
            self.index.visit(&found.kv.key, |(key, prev_kv)| {
                matches.push(Match { key, event });
                wants_previous |= prev_kv;
            });
            with_previous.extend(wants_previous.then_some(event));
        }
        matches[from..].sort_unstable();
        with_previous
    }

    /// Adds about `count_max` of the `matches` to the queues, and returns the others. Watchers may have
    /// been removed since they were found, and others may have got their IDs.
    pub(super) fn deliver<'a>(
        &mut self,
        revision: &SharedRevision,
        matches: &'a [Match],
        count_max: usize,
        metrics: &Arc<Metrics>,
    ) -> &'a [Match] {
        let mut processed = 0;
        for of_watcher in matches.chunk_by(|one, next| one.key == next.key) {
            if processed >= count_max {
                break;
            }
            processed += of_watcher.len();

            let key = of_watcher[0].key;
            let Some(watcher) = self.watchers.get(&key) else { continue };
            let events = of_watcher.iter().map(|found| &revision.events[found.event]);
            let mut events = events.filter(|event| watcher.filters.accept(event.kind())).peekable();
            if revision.revision < watcher.from || events.peek().is_none() {
                continue;
            }

            // No write waits for a watcher: one whose queue is full leaves the hub, and reads the history.
            let stream =
                self.streams.get_mut(&key.0).expect("watchers are removed with their stream");
            stream.wake(&mut self.wakes);
            if stream.has_room(&self.budget) && !(watcher.prev_kv && revision.lacks_previous) {
                let events = events.map(|event| event.field(watcher.prev_kv).clone()).collect();
                stream.push(Delivery { watch_id: key.1, revision: revision.revision, events });
            } else {
                stream.lagging.push(Lagging::new(key.1, revision.revision, metrics));
                self.remove(key);
            }
        }
        &matches[processed..]
    }

    /// The hub cannot read the next events, so each watcher must read the history by
    /// itself.
    fn detach_all(&mut self, next: i64, metrics: &Arc<Metrics>) {
        let keys: Vec<WatcherKey> = self.watchers.keys().copied().collect();
        for key in keys {
            let from = self.watchers[&key].from.max(next);
            self.remove(key);
            if let Some(stream) = self.streams.get_mut(&key.0) {
                stream.lagging.push(Lagging::new(key.1, from, metrics));
                stream.wake(&mut self.wakes);
            }
        }
    }
}

impl HubShared {
    /// The first revision whose events are not in all queues.
    pub(super) fn next_revision(&self) -> i64 {
        self.state.lock().next_revision()
    }

    /// Reads the next revisions, which are then undelivered. `None` if there is no watcher to get them.
    pub(super) fn read(&self, bytes_max: usize) -> Option<Unloaded<Events>> {
        let mut state = self.state.lock();
        if self.skip_if_unwatched(&mut state) {
            return None;
        }
        let next = state.follower.next_revision();
        let events = state.follower.read_unloaded(CHUNK_REVISIONS, bytes_max).ok();
        match events {
            Some(_) => state.undelivered = Some(next),
            // The store was replaced by a snapshot without these events, or the next revision is too large.
            None => state.detach_all(next, &self.metrics),
        }
        events
    }

    /// Returns whether there are no watchers.
    fn skip_if_unwatched(&self, state: &mut Subscriptions) -> bool {
        if state.watchers.is_empty() {
            state.follower.skip();
            self.wakes_from.store(state.follower.next_revision() + CHUNK_REVISIONS as i64, SeqCst);
        }
        state.watchers.is_empty()
    }
}
