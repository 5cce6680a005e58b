//! Reads the keys of a range in their order, in pages.

use super::key_requests::KeyRange;
use bytes::Bytes;
use driftless_backup::Backup;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::KvClient;
use driftless_etcd_client::{Cluster, Error};
use std::collections::VecDeque;

/// The size that a page should have. A request can only limit the number of keys, so the last page predicts it.
const PAGE_BYTES: usize = 4 << 20;
const FIRST_PAGE_KEYS: usize = 4;
const PAGE_KEYS_MAX: usize = 500;

/// Where the keys come from.
pub(super) enum Source<'a> {
    /// With revision 0, each page has the keys at the time of its request. `what` is the operation, for errors.
    Cluster {
        cluster: &'a Cluster,
        revision: i64,
        what: &'a str,
    },
    Backup(Box<Backup>),
}

pub(super) struct Pages<'a> {
    source: Source<'a>,
    /// The first key of the next page. `None` after the last page.
    next_key: Option<Bytes>,
    range_end: Bytes,
    keys_max: usize,
    page: VecDeque<pb::KeyValue>,
}

impl<'a> Pages<'a> {
    pub(super) fn new(source: Source<'a>, keys: &KeyRange) -> Self {
        let (key, range_end) = keys.bounds();
        let page = VecDeque::new();
        Self { source, next_key: Some(key), range_end, keys_max: FIRST_PAGE_KEYS, page }
    }

    /// The next key, which [`Self::take`] returns.
    pub(super) async fn peek(&mut self) -> Result<Option<Bytes>, Error> {
        if self.page.is_empty()
            && let Some(key) = self.next_key.take()
        {
            self.page = self.read(key).await?.into();
            self.prepare_next_page();
        }
        Ok(self.page.front().map(|kv| kv.key.clone()))
    }

    pub(super) async fn take(&mut self) -> Result<Option<pb::KeyValue>, Error> {
        self.peek().await?;
        Ok(self.page.pop_front())
    }

    async fn read(&self, key: Bytes) -> Result<Vec<pb::KeyValue>, Error> {
        let (range_end, limit) = (self.range_end.clone(), self.keys_max as i64);
        match self.source {
            Source::Backup(ref backup) => Ok(backup.keys(key, range_end, limit)),
            Source::Cluster { cluster, revision, what } => {
                let request =
                    pb::RangeRequest { key, range_end, limit, revision, ..Default::default() };
                Ok(read_range(cluster, what, &request).await?.kvs)
            }
        }
    }

    fn prepare_next_page(&mut self) {
        let Some(last) = self.page.get(self.keys_max - 1).filter(|_| !self.range_end.is_empty())
        else {
            return;
        };
        self.next_key = Some([&last.key[..], b"\0"].concat().into());
        let bytes: usize = self.page.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let fitting = self.keys_max * PAGE_BYTES / bytes;
        self.keys_max = fitting.clamp(1, PAGE_KEYS_MAX.min(2 * self.keys_max));
    }
}

/// The header of a linearizable read, which needs only the permission for these keys.
pub(super) async fn current_header(
    cluster: &Cluster,
    what: &str,
    keys: &KeyRange,
) -> Result<pb::ResponseHeader, Error> {
    let (key, range_end) = keys.bounds();
    let request = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
    Ok(read_range(cluster, what, &request).await?.header.unwrap_or_default())
}

async fn read_range(
    cluster: &Cluster,
    what: &str,
    request: &pb::RangeRequest,
) -> Result<pb::RangeResponse, Error> {
    let range = async |channel| {
        let mut client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
        client.range(cluster.request(request.clone())).await
    };
    Ok(cluster.with_new_login(async || cluster.read(what, &range).await).await?.into_inner())
}
