//! Watchers that lag read the history by themselves, until the hub accepts them again.

use super::{BATCH_BYTES, Batch, WatchStream, Watcher};
use crate::backend::Backend;
use crate::service::call::load;
use crate::service::watch::event::SharedRevision;
use crate::service::watch::hub::CHUNK_REVISIONS;
use crate::status::Status;
use driftless_api as pb;

impl<B: Backend> WatchStream<'_, B> {
    /// Reads a part of the history for the watchers that lag most. Returns whether any still
    /// lags.
    pub(super) async fn catch_up(&mut self) -> Result<bool, Status> {
        let furthest = self.watchers.values().filter_map(|w| Some(w.behind.as_ref()?.next)).min();
        let Some(from) = furthest else { return Ok(false) };
        let events = match self.hub.reader().events_unloaded(from, CHUNK_REVISIONS, BATCH_BYTES) {
            Ok(events) => load(events).await?,
            Err(compacted) => {
                self.cancel_compacted(compacted.compact_revision).await?;
                return Ok(self.watchers.values().any(|watcher| watcher.behind.is_some()));
            }
        };
        let ids: Vec<i64> = self
            .watchers
            .iter()
            .filter(|(_, w)| w.behind.as_ref().is_some_and(|b| b.next < events.next_revision))
            .map(|(id, _)| *id)
            .collect();
        let with_previous: Vec<&Watcher> =
            ids.iter().map(|id| &self.watchers[id]).filter(|watcher| watcher.prev_kv).collect();
        let mut revisions = Vec::with_capacity(events.revisions.len());
        for revision in &events.revisions {
            let is_wanted = |n: &usize| {
                let event = &revision.events[*n];
                with_previous.iter().any(|watcher| watcher.accepts(&event.kv.key, event.kind))
            };
            let wanted: Vec<usize> = (0..revision.events.len()).filter(is_wanted).collect();
            revisions.push(SharedRevision::read(revision, &wanted, self.hub.reader()).await?);
        }
        self.check_users().await?;
        for watch_id in ids {
            let Some(watcher) = self.watchers.get_mut(&watch_id) else { continue };
            let Some(behind) = &mut watcher.behind else { continue };
            let next = std::mem::replace(&mut behind.next, events.next_revision);
            let mut batch = Batch { revision: events.next_revision - 1, ..Batch::default() };
            let unseen = revisions.iter().filter(|revision| revision.revision >= next);
            for event in unseen.flat_map(|revision| &revision.events) {
                if watcher.accepts(event.key(), event.kind()) {
                    batch.push(event.field(watcher.prev_kv).clone());
                }
            }
            self.send_events(watch_id, batch).await?;
        }
        let mut behind_still = false;
        for (watch_id, watcher) in &mut self.watchers {
            if let Some(behind) = &watcher.behind {
                let Watcher { range, filters, prev_kv, .. } = &*watcher;
                if self.hub.add_watcher(*watch_id, range, *filters, *prev_kv, behind.next) {
                    watcher.behind = None;
                } else {
                    behind_still = true;
                }
            }
        }
        Ok(behind_still)
    }

    /// Cancels the watchers whose next events have been compacted.
    async fn cancel_compacted(&mut self, compact_revision: i64) -> Result<(), Status> {
        let compacted_ids: Vec<i64> = self
            .watchers
            .iter()
            .filter(|(_, w)| w.behind.as_ref().is_some_and(|b| b.next < compact_revision))
            .map(|(id, _)| *id)
            .collect();
        for watch_id in compacted_ids {
            self.watchers.remove(&watch_id);
            self.send(pb::WatchResponse {
                // etcd returns no revision here.
                header: Some(self.member.header(0)),
                watch_id,
                canceled: true,
                compact_revision,
                ..pb::WatchResponse::default()
            })
            .await?;
        }
        Ok(())
    }
}
