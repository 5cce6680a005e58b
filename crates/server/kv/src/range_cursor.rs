//! A position in a range that is read in the order of its keys, at one revision.

use crate::command::RangeRequest;
use crate::key_value::RangeEnd;
use crate::range::{STEP_KEYS, matches_filters};
use crate::reply::{RangeResponse, ReadError};
use crate::store::record::Record;
use crate::store::{At, StoreState, read_at};
use std::ops::ControlFlow;

/// It holds no lock and no pin. Its owner checks before each step that the revision still exists.
#[derive(Clone)]
pub(crate) struct RangeCursor {
    pub(crate) request: RangeRequest,
    /// The revision that is read.
    pub(crate) revision: i64,
    /// The revision of the store when the read began.
    pub(crate) header_revision: i64,
    /// The first key that has not been visited; `None` at the end of the range.
    next_key: Option<Vec<u8>>,
    /// How many keys the limit still allows.
    keys_left: usize,
    /// Whether there are more keys than the limit allows.
    more: bool,
    /// The number of visited keys, regardless of limit and filters.
    count: usize,
}

impl RangeCursor {
    /// Fails if the revision of the request is not readable.
    pub(crate) fn new(state: &StoreState, request: RangeRequest) -> Result<Self, ReadError> {
        let revision = match state.readable(request.revision)? {
            At::Latest => state.revision,
            At::Revision(revision) => revision,
        };
        let keys_left = match usize::try_from(request.limit) {
            Ok(0) | Err(_) => usize::MAX,
            Ok(limit) => limit,
        };
        Ok(Self {
            next_key: Some(request.key.to_vec()),
            request,
            revision,
            header_revision: state.revision,
            keys_left,
            more: false,
            count: 0,
        })
    }

    /// Whether the response has no further keys.
    pub(crate) fn has_ended(&self) -> bool {
        self.next_key.is_none() || self.more || self.request.count_only
    }

    /// Passes the next records of the response to `visitor`, until it returns `Break` or the step is over.
    pub(crate) fn step(
        &mut self,
        state: &StoreState,
        mut visitor: impl FnMut(&Record<'_>) -> ControlFlow<()>,
    ) {
        if self.has_ended() {
            return;
        }
        let from = self.next_key.take().expect("the range has not ended");
        let (versioned, at) = (&state.versioned, read_at(state, self.revision));
        let end = RangeEnd::from_range_end(&self.request.range_end);
        let mut entries_left = STEP_KEYS;
        state.index.visit_at(versioned, &from, end, at, |entries| {
            for entry in entries.iter().filter(|entry| at != At::Latest || !entry.is_deleted()) {
                if entries_left == 0 || self.more {
                    self.next_key = Some(versioned.key(*entry).to_vec());
                    return ControlFlow::Break(());
                }
                entries_left -= 1;
                let Some(location) = versioned.visible(*entry, at) else { continue };
                self.count += 1;
                let record = versioned.arena.record(location);
                if !matches_filters(&self.request, &record) {
                    continue;
                }
                if self.keys_left == 0 {
                    self.more = true;
                    continue;
                }
                self.keys_left -= 1;
                if visitor(&record).is_break() {
                    entries_left = 0;
                }
            }
            ControlFlow::Continue(())
        });
    }

    /// The response without its keys. To be called at the end.
    pub(crate) fn summary(&self, state: &StoreState) -> RangeResponse {
        assert!(self.has_ended());
        let (end, at) =
            (RangeEnd::from_range_end(&self.request.range_end), read_at(state, self.revision));
        let count_from = |key| state.index.count(&state.versioned, key, end, at);
        let count = self.count + self.next_key.as_deref().map_or(0, count_from);
        let revision = self.header_revision;
        RangeResponse { revision, kvs: Vec::new(), more: self.more, count: count as i64 }
    }
}
