//! Progress notifications: the revision up to which a watcher has received all of its events.

use super::{NO_WATCHER, WatchStream, Watcher};
use crate::backend::Backend;
use crate::status::Status;
use driftless_etcd_api as pb;

impl<B: Backend> WatchStream<'_, B> {
    /// Answers a progress request, if no watcher lags.
    pub(super) async fn answer_progress(&mut self) -> Result<(), Status> {
        self.hub.wait_for_dispatch().await;
        let revision = self.send_queued().await?;
        if revision < self.sent_revision.min(self.hub.reader().revision()) {
            // The next revision has reached only some watchers. Clients resume after the revision of the
            // answer, and would receive its events twice.
            self.wake.notify_one();
            return Ok(());
        }
        let starts_later = self.starts.last().is_some_and(|(start, _)| *start > revision);
        if starts_later || !self.lagging.is_empty() {
            return Ok(());
        }
        self.progress_requested = false;
        if self.watchers.is_empty() {
            return Ok(());
        }
        self.send(pb::WatchResponse {
            header: Some(self.member.header(revision)),
            watch_id: NO_WATCHER,
            ..pb::WatchResponse::default()
        })
        .await
    }

    /// The periodic progress notification, for watchers that requested it and received no events
    /// since the last one.
    pub(super) async fn notify_progress(&mut self) -> Result<(), Status> {
        self.hub.wait_for_dispatch().await;
        let revision = self.send_queued().await?;
        let mut quiet = Vec::new();
        for (watch_id, watcher) in &mut self.watchers {
            if watcher.progress_notify && watcher.quiet && watcher.is_through(revision) {
                quiet.push(*watch_id);
            }
            watcher.quiet = true;
        }
        for watch_id in quiet {
            self.send(pb::WatchResponse {
                header: Some(self.member.header(revision)),
                watch_id,
                ..pb::WatchResponse::default()
            })
            .await?;
        }
        Ok(())
    }
}

impl Watcher {
    /// Whether it has received all events up to this revision, after the queue was sent. A
    /// watcher that starts at a later revision is not notified of earlier ones.
    fn is_through(&self, revision: i64) -> bool {
        self.behind.is_none() && self.start_revision <= revision
    }
}
