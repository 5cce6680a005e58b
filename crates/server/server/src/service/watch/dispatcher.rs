//! The task that reads each new event once, and passes it to the watchers in the [hub](super::hub).
//! It holds no lock while it waits for an evicted value.

use super::event::SharedRevision;
use super::hub::{Hub, HubShared, Match};
use super::previous::PreviousVersions;
use crate::backend::Backend;
use crate::metrics::Metrics;
use crate::service::budget::Budget;
use crate::service::call::load;
use crate::status::Status;
use driftless_kv::{Event, Events, RevisionEvents, Unloaded};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The approximate size of the events that are read at once.
const CHUNK_BYTES: usize = 512 << 10;

/// The approximate number of events that are added to queues before their streams are woken.
const DELIVERIES_PER_TURN: usize = 2 << 10;

/// After this time, the other tasks of the thread run even if events are left. Streams send many
/// revisions nearly as fast as one. If they ran after each batch, a fast writer would leave the hub
/// further and further behind.
const DISPATCH_TIME_MAX: Duration = Duration::from_millis(20);

/// Creates a hub, and spawns its dispatcher on the current runtime.
pub(in crate::service) fn start_hub(
    backend: &impl Backend,
    metrics: &Arc<Metrics>,
    budget: Arc<Budget>,
) -> Hub {
    let hub = Hub::new(backend, metrics, budget);
    tokio::spawn(run(Arc::downgrade(&hub.shared), Arc::clone(&hub.shared.new_entries)));
    hub
}

/// Runs until the hub is dropped or the runtime stops.
async fn run(hub: Weak<HubShared>, new_entries: Arc<Notify>) {
    let mut matches = Vec::new();
    loop {
        new_entries.notified().await;
        let Some(hub) = hub.upgrade() else { return };
        let mut dispatcher =
            Dispatcher { hub: &hub, matches: &mut matches, turn_began: Instant::now() };
        if dispatcher.catch_up().await.is_err() {
            return;
        }
    }
}

struct Dispatcher<'a> {
    hub: &'a HubShared,
    /// The matches of the current group of revisions. Reused for its memory.
    matches: &'a mut Vec<Match>,
    /// When the other tasks last had their turn.
    turn_began: Instant,
}

/// A revision that has watchers.
struct Found<'a> {
    revision: &'a RevisionEvents,
    /// Its part of [`Dispatcher::matches`].
    matches: Range<usize>,
    /// The numbers of the events whose previous versions are wanted. `None` if these are too large.
    with_previous: Option<Vec<usize>>,
}

impl Dispatcher<'_> {
    /// Dispatches events until none is left.
    async fn catch_up(&mut self) -> Result<(), Status> {
        let mut target_revision = self.hub.reader.revision();
        loop {
            if let Some(events) = self.hub.read(CHUNK_BYTES) {
                self.dispatch(events).await?;
            }
            self.finish_chunk();

            let next = self.hub.next_revision();
            if next > self.hub.reader.revision() {
                return Ok(());
            }
            if next > target_revision {
                // The streams send the revisions up to the target before newer ones are dispatched.
                tokio::task::yield_now().await;
                self.turn_began = Instant::now();
                target_revision = self.hub.reader.revision();
            } else {
                end_turn_if_long(&mut self.turn_began).await;
            }
        }
    }

    /// Wakes the streams that have got events, and the tasks that wait for the dispatcher.
    fn finish_chunk(&self) {
        let mut state = self.hub.state.lock();
        state.undelivered = None;
        state.wakes.send();
        drop(state);
        self.hub.dispatched.notify_waiters();
    }

    /// Queues `events` for the matching watchers. The revisions are handled in groups, whose previous values are
    /// read together.
    async fn dispatch(&mut self, events: Unloaded<Events>) -> Result<(), Status> {
        let events = load(events).await?;
        let mut revisions = events.revisions.iter();
        let mut turn_left = DELIVERIES_PER_TURN;

        while revisions.len() > 0 {
            let mut group = Vec::new();
            let mut need_previous = Vec::new();
            self.matches.clear();
            while self.matches.len() < DELIVERIES_PER_TURN
                && let Some(revision) = revisions.next()
            {
                let first_match = self.matches.len();
                let with_previous = self.hub.state.lock().find(revision, self.matches);
                let wanted = || with_previous.iter().map(|n| &revision.events[*n]);
                let fits = !self.hub.reader.are_prev_kvs_too_large(wanted());
                if fits {
                    need_previous.extend(wanted());
                }
                let with_previous = fits.then_some(with_previous);
                let matches = first_match..self.matches.len();
                if !matches.is_empty() {
                    group.push(Found { revision, matches, with_previous });
                }
            }

            self.deliver(group, need_previous, &mut turn_left).await?;
        }
        Ok(())
    }

    /// `need_previous` has the events of `group` that need their previous versions.
    async fn deliver(
        &mut self,
        group: Vec<Found<'_>>,
        need_previous: Vec<&Event>,
        turn_left: &mut usize,
    ) -> Result<(), Status> {
        let HubShared { reader, metrics, state, bytes, .. } = self.hub;
        let mut previous = PreviousVersions::new(reader, need_previous);
        for Found { revision, matches, with_previous } in group {
            let shared =
                SharedRevision::read(revision, with_previous.as_deref(), &mut previous, bytes)
                    .await?;
            let mut rest = &self.matches[matches];
            while !rest.is_empty() {
                // The lock is held for one turn at most, so that streams can take their events in between.
                {
                    let mut state = state.lock();
                    let before = rest.len();
                    rest = state.deliver(&shared, rest, *turn_left, metrics);
                    *turn_left = turn_left.saturating_sub(before - rest.len());
                    if rest.is_empty() {
                        state.undelivered = Some(revision.revision + 1);
                    }
                    if *turn_left > 0 {
                        continue;
                    }

                    *turn_left = DELIVERIES_PER_TURN;
                    state.wakes.send();
                }
                end_turn_if_long(&mut self.turn_began).await;
            }
        }
        Ok(())
    }
}

/// Lets the other tasks run although events are left.
async fn end_turn_if_long(began: &mut Instant) {
    if began.elapsed() >= DISPATCH_TIME_MAX {
        tokio::task::yield_now().await;
        *began = Instant::now();
    }
}
