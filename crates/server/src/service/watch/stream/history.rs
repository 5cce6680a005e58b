//! Watchers that lag read the history of their ranges by themselves, until the hub accepts them again.

use super::{BATCH_BYTES, Batch, WatchStream, Watcher};
use crate::backend::Backend;
use crate::service::budget::Size;
use crate::service::call::load;
use crate::service::watch::event::SharedRevision;
use crate::service::watch::pace::{Pace, Step};
use crate::service::watch::previous::PreviousVersions;
use crate::status::Status;
use driftless_api as pb;
use std::time::Duration;
use tokio::time::Instant;

/// After this time, the stream handles requests again, and other tasks have their turn.
const TURN_TIME: Duration = Duration::from_micros(500);

/// The progress of a stream that is behind.
pub(super) struct Backlog {
    pace: Pace,
    /// The time for which the stream had waited for its client at its last step.
    client_time: Duration,
}

impl<B: Backend> WatchStream<'_, B> {
    /// Lets the watchers that lag read a part of their history, one at a time.
    pub(super) async fn catch_up(&mut self) -> Result<(), Status> {
        let mut began = None;
        while let Some(watch_id) = self.lagging.pop_front() {
            let began = began.get_or_insert_with(Instant::now);
            self.send_history(watch_id).await?;
            if began.elapsed() >= TURN_TIME {
                break;
            }
        }
        if began.is_some() && self.lagging.is_empty() {
            (self.backlog, self.place) = (None, None);
        }
        Ok(())
    }

    /// The stream is behind, and a watcher has `reached` a revision. If it lags, it has advanced by this many
    /// `revisions`. Closes the gate for writes if needed.
    pub(super) fn keep_pace(&mut self, reached: i64, revisions: i64) {
        let (now, revision) = (Instant::now(), self.hub.reader().revision());
        let client_time = self.output.client_time();
        let backlog = self
            .backlog
            .get_or_insert_with(|| Backlog { pace: Pace::new(now, revision), client_time });
        let waited =
            client_time.saturating_sub(std::mem::replace(&mut backlog.client_time, client_time));
        let advanced = revisions as f64 / self.lagging.len().max(1) as f64;
        if let Some(time) =
            backlog.pace.step(now, revision, Step { reached, advanced, client_time: waited })
        {
            self.hub.write_gate().close_for(time);
        }
    }

    async fn send_history(&mut self, watch_id: i64) -> Result<(), Status> {
        let Some(Watcher { range, filters, prev_kv, behind: Some(behind), .. }) =
            self.watchers.get(&watch_id)
        else {
            return Ok(());
        };
        let from = behind.next;
        let ((key, range_end), reader) = (range.as_request(), self.hub.reader());
        let events = match reader.range_events_unloaded(key, range_end, from, BATCH_BYTES) {
            Ok(events) => load(events).await?,
            Err(compacted) => {
                return self.cancel_compacted(watch_id, compacted.compact_revision).await;
            }
        };
        let (mut next, mut batch) = (events.next_revision, Batch::default());
        let all = events.revisions.iter().flat_map(|revision| &revision.events);
        let wanted = all.filter(|event| *prev_kv && filters.accept(event.kind));
        let mut previous = PreviousVersions::new(reader, wanted.collect());
        for revision in &events.revisions {
            // The store has not counted the previous values.
            if batch.bytes >= 2 * BATCH_BYTES {
                next = revision.revision;
                break;
            }
            let is_accepted = |n: &usize| filters.accept(revision.events[*n].kind);
            let accepted: Vec<usize> = (0..revision.events.len()).filter(is_accepted).collect();
            let with_previous = if *prev_kv { &accepted[..] } else { &[] };
            let shared =
                SharedRevision::read(revision, with_previous, &mut previous, self.hub.bytes())
                    .await?;
            for n in accepted {
                batch.push(shared.events[n].field(*prev_kv).clone());
            }
        }
        batch.revision = next - 1;
        let mut place = self.place.take();
        if place.is_none() && Size::of(batch.bytes) == Size::Large {
            place = self.output.try_reserve();
            if place.is_none() {
                // It is read again when there is room.
                drop((batch, previous));
                drop(events);
                self.lagging.push_front(watch_id);
                self.place = Some(self.output.reserve().await?);
                return Ok(());
            }
        }
        self.check_users().await?;
        let Some(watcher) = self.watchers.get_mut(&watch_id) else { return Ok(()) };
        // Before the stream waits for a slow client, because the hub moves on meanwhile.
        if self.hub.add_watcher(watch_id, &watcher.range, watcher.filters, watcher.prev_kv, next) {
            watcher.behind = None;
        } else if let Some(behind) = &mut watcher.behind {
            behind.next = next;
            self.lagging.push_back(watch_id);
        }
        // The history from before its creation is not late.
        if from > watcher.created_at {
            self.keep_pace(next - 1, next - from);
        }
        self.send_events(watch_id, batch).await
    }

    /// Cancels a watcher whose next events have been compacted.
    async fn cancel_compacted(
        &mut self,
        watch_id: i64,
        compact_revision: i64,
    ) -> Result<(), Status> {
        self.remove(watch_id);
        self.send(pb::WatchResponse {
            // etcd returns no revision here.
            header: Some(self.member.header(0)),
            watch_id,
            canceled: true,
            compact_revision,
            ..pb::WatchResponse::default()
        })
        .await
    }
}
