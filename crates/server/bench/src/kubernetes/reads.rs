//! The watches, lists and compactions of the API servers.

use super::objects::Resource;
use super::{API_SERVERS, World};
use crate::connection::{Connection, PAUSE_AFTER_ERROR, RANGE};
use driftless_etcd_api::{self as pb, watch_request::RequestUnion};
use driftless_etcd_client::range_end_of_prefix;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Code, Status};

const WATCH: &str = "/etcdserverpb.Watch/Watch";
const COMPACT: &str = "/etcdserverpb.KV/Compact";

/// All pods are listed once in this time, in pages of this size.
const LIST_TIME: Duration = Duration::from_secs(300);
const PAGE_KEYS: usize = 500;

impl World {
    /// Watches a resource for an API server, and resumes after errors.
    pub(super) async fn watch(self: Rc<Self>, server: usize, resource: Resource, mut seen: i64) {
        let connection = self.servers[server].connection(resource);
        loop {
            let error = self.receive_events(connection, server, resource, &mut seen).await.err();
            let error = error.unwrap_or_else(|| Status::unavailable("the watch has ended"));
            self.ledger.borrow_mut().failed(&error);
            if error.code() == Code::OutOfRange {
                // The events until now count as missing.
                seen = self.revision.get();
            }
            sleep(PAUSE_AFTER_ERROR).await;
            connection.log_in_again(error.code()).await;
        }
    }

    async fn receive_events(
        &self,
        connection: &Connection,
        server: usize,
        resource: Resource,
        seen: &mut i64,
    ) -> Result<(), Status> {
        let prefix = self.objects.prefix(resource);
        let create = pb::WatchCreateRequest {
            range_end: range_end_of_prefix(prefix.as_bytes()),
            key: prefix.into(),
            start_revision: *seen + 1,
            prev_kv: true,
            progress_notify: true,
            ..Default::default()
        };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut responses = connection.start(WATCH, &request, false).await?;
        while let Some(response) = responses.next::<pb::WatchResponse>().await? {
            if response.compact_revision != 0 {
                return Err(Status::out_of_range("a watcher lagged behind a compaction"));
            }
            if response.canceled {
                return Err(Status::unauthenticated(response.cancel_reason));
            }
            let now = Instant::now();
            for event in &response.events {
                self.ledger.borrow_mut().received(server, seen, event, now);
            }
        }
        Ok(())
    }

    /// Lists the pods again and again, at each API server in turn.
    pub(super) async fn list_pods(self: Rc<Self>, mut due: Instant) {
        let prefix = self.objects.prefix(Resource::Pods);
        let pages = self.objects.count(Resource::Pods).div_ceil(PAGE_KEYS);
        for server in (0..API_SERVERS).cycle() {
            let connection = self.servers[server].connection(Resource::Pods);
            let mut request = pb::RangeRequest {
                key: prefix.clone().into(),
                range_end: range_end_of_prefix(prefix.as_bytes()),
                limit: PAGE_KEYS as i64,
                ..Default::default()
            };
            let mut left = None;
            loop {
                sleep_until(due).await;
                let page = connection.call::<pb::RangeResponse>(RANGE, &request).await;
                let page = match page {
                    Ok(page) => page,
                    // After a compaction, the list continues at the latest revision.
                    Err(status) if status.code() == Code::OutOfRange && request.revision != 0 => {
                        (request.revision, left) = (0, None);
                        continue;
                    }
                    Err(status) => {
                        self.ledger.borrow_mut().failed(&status);
                        sleep(PAUSE_AFTER_ERROR).await;
                        continue;
                    }
                };
                self.ledger.borrow_mut().listed(
                    due,
                    Instant::now(),
                    left.is_none_or(|left| left == page.count),
                );
                due += LIST_TIME / pages as u32;
                let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
                request.key = [&last.key[..], b"\0"].concat().into();
                left = Some(page.count - page.kvs.len() as i64);
                if request.revision == 0 {
                    request.revision = page.header.unwrap_or_default().revision;
                }
            }
        }
    }

    /// Each compaction removes the history from before the previous one.
    pub(super) async fn compact(self: Rc<Self>, mut due: Instant, interval: Duration) {
        let connection = self.servers[0].connection(Resource::Leases);
        let (mut compacted, mut revision) = (0, self.revision.get());
        loop {
            sleep_until(due).await;
            due += interval;
            let request = pb::CompactionRequest { revision, physical: false };
            revision = self.revision.get();
            if std::mem::replace(&mut compacted, request.revision) == request.revision {
                continue;
            }
            match connection.call::<pb::CompactionResponse>(COMPACT, &request).await {
                Ok(_) => self.ledger.borrow_mut().compacted(Instant::now()),
                Err(status) => self.ledger.borrow_mut().failed(&status),
            }
        }
    }
}
