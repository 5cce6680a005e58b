//! Range requests that are answered in parts, so that a range of any size needs little memory.

use crate::auth::Caller;
use crate::command::{RangeRequest, SortOrder, SortTarget};
use crate::key_value::KeyValue;
use crate::range::Scan;
use crate::reply::{RangeResponse, ReadError};
use crate::shared::Shared;
use crate::store::{At, read_at};
use crate::unloaded::Unloaded;
use std::sync::Arc;

/// A part of the response to a range request. All parts together have the content of
/// [`Reader::range`](crate::Reader::range).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangePart {
    /// Some keys. There may be none, because a part also ends after a number of keys that were only
    /// counted.
    Keys(Vec<KeyValue>),
    /// The last keys, and the other fields of the response.
    End(RangeResponse),
}

/// Reads a range part by part, in the order of the keys.
///
/// All parts have the same revision. Nothing is pinned between them, so a slow caller does not keep
/// old versions in memory: if the revision is compacted meanwhile, the next part fails.
pub struct RangeParts<'a> {
    shared: Arc<Shared>,
    caller: Option<Arc<Caller>>,
    request: &'a RangeRequest,
    scan: Scan<'a>,
    /// Set by the first part.
    revisions: Option<Revisions>,
    /// How many keys the limit still allows.
    keys_left: usize,
    /// Whether there are more keys than the limit allows.
    more: bool,
}

#[derive(Clone, Copy)]
struct Revisions {
    /// The revision that is read.
    read: i64,
    /// The revision of the store when the first part was read.
    header: i64,
}

impl<'a> RangeParts<'a> {
    pub(crate) fn new(
        shared: Arc<Shared>,
        caller: Option<Arc<Caller>>,
        request: &'a RangeRequest,
        part_bytes: usize,
    ) -> Self {
        let mut scan = Scan::new(request);
        scan.limit_step(part_bytes);
        let keys_left = match usize::try_from(request.limit) {
            Ok(0) | Err(_) => usize::MAX,
            Ok(limit) => limit,
        };
        Self { shared, caller, request, scan, revisions: None, keys_left, more: false }
    }

    /// Whether a request can be answered in parts: only without another order than that of the keys.
    pub fn supports(request: &RangeRequest) -> bool {
        request.sort_target == SortTarget::Key && request.sort_order != SortOrder::Descend
    }

    /// Reads the next part. Must not be called after [`RangePart::End`].
    pub fn next_part(&mut self) -> Result<RangePart, ReadError> {
        self.next_part_unloaded().map(Unloaded::load)
    }

    /// Reads the next part like [`Self::next_part`], without waiting for evicted values.
    pub fn next_part_unloaded(&mut self) -> Result<Unloaded<RangePart>, ReadError> {
        let state = self.shared.state.read();
        // For each part, because the permission may end between them.
        let rights = state.rights(self.caller.as_deref())?;
        rights.read(&self.request.key, &self.request.range_end)?;
        let revisions = match self.revisions {
            None => {
                let read = match state.readable(self.request.revision)? {
                    At::Latest => state.revision,
                    At::Revision(revision) => revision,
                };
                Revisions { read, header: state.revision }
            }
            Some(revisions) => {
                state.readable(revisions.read)?;
                revisions
            }
        };
        self.revisions = Some(revisions);
        let at = read_at(&state, revisions.read);
        let has_ended = self.scan.step(&state, at).is_break();
        drop(state);
        let copier = self.scan.take();
        let keys = copier.len().min(self.keys_left);
        self.more |= keys < copier.len();
        self.keys_left -= keys;
        let (revision, more, count) = (revisions.header, self.more, self.scan.count());
        Ok(Unloaded::new(copier, move |mut kvs| {
            kvs.truncate(keys);
            if has_ended {
                RangePart::End(RangeResponse { revision, kvs, more, count })
            } else {
                RangePart::Keys(kvs)
            }
        }))
    }
}
