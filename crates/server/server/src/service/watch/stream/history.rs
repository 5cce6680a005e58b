//! Watchers that lag read the history of their ranges by themselves, until the hub accepts them again.

use super::{BATCH_BYTES, Batch, WatchStream, Watcher};
use crate::backend::Backend;
use crate::service::budget::Size;
use crate::service::call::load;
use crate::service::watch::event::SharedRevision;
use crate::service::watch::previous::PreviousVersions;
use crate::status::Status;
use driftless_etcd_api as pb;
use std::time::Duration;
use tokio::time::Instant;

/// After this time, the stream handles requests again, and other tasks have their turn.
const TURN_TIME: Duration = Duration::from_micros(500);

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
            self.place = None;
        }
        Ok(())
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
        let mut is_next_too_large = events.is_next_too_large;
        let all = events.revisions.iter().flat_map(|revision| &revision.events);
        let wanted = all.filter(|event| *prev_kv && filters.accept(event.kind));
        let mut previous = PreviousVersions::new(reader, wanted.collect());
        for revision in &events.revisions {
            let is_accepted = |n: &usize| filters.accept(revision.events[*n].kind);
            let accepted: Vec<usize> = (0..revision.events.len()).filter(is_accepted).collect();
            let with_previous = if *prev_kv { &accepted[..] } else { &[] };
            // The store has not counted the previous values.
            let is_too_large =
                reader.are_prev_kvs_too_large(with_previous.iter().map(|n| &revision.events[*n]));
            if is_too_large || batch.bytes >= 2 * BATCH_BYTES {
                (next, is_next_too_large) = (revision.revision, is_too_large);
                break;
            }
            let shared = SharedRevision::read(
                revision,
                Some(with_previous),
                &mut previous,
                self.hub.bytes(),
            )
            .await?;
            for n in accepted {
                batch.push(shared.events[n].field(*prev_kv).clone());
            }
        }
        drop(previous);
        drop(events);
        if is_next_too_large && batch.events.is_empty() {
            return Box::pin(self.send_large_revision(watch_id, next)).await;
        }

        batch.revision = next - 1;
        let mut place = self.place.take();
        if place.is_none() && Size::of(batch.bytes) == Size::Large {
            place = self.output.try_reserve();
            if place.is_none() {
                // It is read again when there is room.
                drop(batch);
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
        self.send_events(watch_id, batch).await
    }

    /// Cancels a watcher whose next events have been compacted.
    pub(super) async fn cancel_compacted(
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
