//! A deletion whose events would take too much memory at once. A watcher that accepts fragments gets them in parts. Any
//! other one is cancelled as compacted, so that its client lists again.

use super::{BATCH_BYTES, WatchStream};
use crate::backend::Backend;
use crate::service::call::load;
use crate::service::watch::event::SharedRevision;
use crate::service::watch::previous::PreviousVersions;
use crate::status::Status;
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_kv::Events;
use std::sync::atomic::Ordering::Relaxed;

impl<B: Backend> WatchStream<'_, B> {
    /// Lets a watcher that lags get past `revision`, which is its next one.
    pub(super) async fn send_large_revision(
        &mut self,
        watch_id: i64,
        revision: i64,
    ) -> Result<(), Status> {
        self.check_users().await?;
        let Some(watcher) = self.watchers.get(&watch_id) else { return Ok(()) };
        let (range, filters) = (watcher.range.clone(), watcher.filters);
        let (prev_kv, accepts_fragments) = (watcher.prev_kv, watcher.fragment);
        let (key, range_end) = range.as_request();

        // A part is held back until it is known whether another one follows. Clients join fragments only if no other
        // response lies between them.
        let mut head = pb::WatchResponse {
            header: Some(self.member.header(revision)),
            watch_id,
            fragment: true,
            ..pb::WatchResponse::default()
        };
        let mut held: Vec<Bytes> = Vec::new();
        let mut parts = self.hub.reader().revision_parts(revision);
        loop {
            let Events { revisions, .. } = match parts.next_part(key, range_end, BATCH_BYTES) {
                Ok(Some(part)) => load(part).await?,
                Ok(None) => break,
                Err(compacted) => {
                    return self.cancel_compacted(watch_id, compacted.compact_revision).await;
                }
            };
            tokio::task::yield_now().await;
            let Some(part) = revisions.first() else { continue };

            let accepted: Vec<usize> =
                (0..part.events.len()).filter(|n| filters.accept(part.events[*n].kind)).collect();
            let with_previous = if prev_kv { &accepted[..] } else { &[] };
            let wanted = with_previous.iter().map(|n| &part.events[*n]).collect();
            let mut previous = PreviousVersions::new(self.hub.reader(), wanted);
            let shared =
                SharedRevision::read(part, Some(with_previous), &mut previous, self.hub.bytes())
                    .await?;

            if !accepted.is_empty() && !held.is_empty() {
                if !accepts_fragments {
                    log::warn!(
                        "revision {revision} has deleted too much for one response: a watch without the option \
                         `fragment` is cancelled as compacted"
                    );
                    return self.cancel_compacted(watch_id, revision + 1).await;
                }
                self.output.push(&head, &std::mem::take(&mut held)).await?;
            }
            held.extend(accepted.iter().map(|n| shared.events[*n].field(prev_kv).clone()));
            self.member.metrics().events.fetch_add(accepted.len() as u64, Relaxed);
        }

        let watcher = self.watchers.get_mut(&watch_id).expect("no request was handled meanwhile");
        watcher.behind.as_mut().expect("the watcher lags").next = revision + 1;
        self.lagging.push_back(watch_id);
        if held.is_empty() {
            return Ok(());
        }
        watcher.quiet = false;
        self.sent_revision = self.sent_revision.max(revision);
        head.fragment = false;
        self.output.push(&head, &held).await
    }
}
