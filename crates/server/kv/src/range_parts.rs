//! Range requests that are answered in parts, so that a range of any size needs little memory.

use crate::auth::Caller;
use crate::command::{RangeRequest, SortOrder, SortTarget};
use crate::key_value::KeyValue;
use crate::range_cursor::RangeCursor;
use crate::reply::{RangeResponse, ReadError};
use crate::shared::Shared;
use crate::store::Copier;
use crate::unloaded::Unloaded;
use std::ops::ControlFlow;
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
    part_bytes: usize,
    /// Set by the first part.
    cursor: Option<RangeCursor>,
}

impl<'a> RangeParts<'a> {
    pub(crate) fn new(
        shared: Arc<Shared>,
        caller: Option<Arc<Caller>>,
        request: &'a RangeRequest,
        part_bytes: usize,
    ) -> Self {
        Self { shared, caller, request, part_bytes, cursor: None }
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
    pub(crate) fn next_part_unloaded(&mut self) -> Result<Unloaded<RangePart>, ReadError> {
        let state = self.shared.state.read();
        // For each part, because the permission may end between them.
        let rights = state.rights(self.caller.as_deref())?;
        rights.read(&self.request.key, &self.request.range_end)?;
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            none => none.insert(RangeCursor::new(&state, self.request.clone())?),
        };
        state.readable(cursor.revision)?;
        let mut copier = Copier::default();
        cursor.step(&state, |record| {
            copier.push(record, !self.request.keys_only);
            let is_full = copier.bytes() >= self.part_bytes;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        let summary = cursor.has_ended().then(|| cursor.summary(&state));
        Ok(Unloaded::new(copier, move |kvs| match summary {
            Some(summary) => RangePart::End(RangeResponse { kvs, ..summary }),
            None => RangePart::Keys(kvs),
        }))
    }
}
