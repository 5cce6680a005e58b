//! Reads and measures the previous versions of changed keys.

use crate::command::{Command, DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest};
use crate::key_value::{Event, KeyValue};
use crate::range::Scan;
use crate::reader::Reader;
use crate::response_space::RESPONSE_BYTES_MAX;
use crate::store::record::Record;
use crate::store::{At, Copier, StoreState};
use crate::unloaded::Unloaded;
use crate::watch::REVISION_BYTES_MAX;

/// So few previous versions fit into the memory for one revision, and are not measured.
const UNMEASURED_EVENTS_MAX: usize = 4;

impl Reader {
    /// The key before an event, at the previous revision. `None` if the event created the key,
    /// or if that revision was compacted.
    pub fn prev_kv(&self, event: &Event) -> Option<KeyValue> {
        self.prev_kvs_unloaded([event]).load().pop().flatten()
    }

    /// Reads [`Self::prev_kv`] for several events, without waiting for evicted values.
    pub(crate) fn prev_kvs_unloaded<'a>(
        &self,
        events: impl IntoIterator<Item = &'a Event>,
    ) -> Unloaded<Vec<Option<KeyValue>>> {
        self.prev_kvs_within(events, usize::MAX)
    }

    /// Like `prev_kvs_unloaded`, but takes no further event once it has copied `bytes_max`.
    pub fn prev_kvs_within<'a>(
        &self,
        events: impl IntoIterator<Item = &'a Event>,
        bytes_max: usize,
    ) -> Unloaded<Vec<Option<KeyValue>>> {
        let copy = |event: &Event, copier: &mut Copier| {
            let state = self.shared.state.read();
            let record = state.previous_of(event);
            record.inspect(|record| copier.push(record, true)).is_some()
        };
        let (mut copier, mut found) = (Copier::default(), Vec::new());
        for event in events {
            found.push(!event.is_create() && copy(event, &mut copier));
            if copier.bytes() >= bytes_max {
                break;
            }
        }
        Unloaded::new(copier, |kvs| {
            let mut kvs = kvs.into_iter();
            found.into_iter().map(|is_found| if is_found { kvs.next() } else { None }).collect()
        })
    }

    /// Whether the previous versions of these events of one revision are too large to be read at once.
    pub fn are_prev_kvs_too_large<'a>(
        &self,
        events: impl ExactSizeIterator<Item = &'a Event>,
    ) -> bool {
        let bytes =
            |event| self.shared.state.read().previous_of(event).map_or(0, |it| it.payload_bytes());
        events.len() > UNMEASURED_EVENTS_MAX
            && events.map(bytes).sum::<usize>() > REVISION_BYTES_MAX
    }

    /// Whether the deleted keys and values that `command` would return now exceed the limit of a response. The store
    /// cannot refuse such a command when it applies it, because earlier releases execute it.
    pub fn returns_too_many_deleted(&self, command: &Command) -> bool {
        let bytes = match command {
            Command::DeleteRange(delete) => self.deleted_bytes(delete),
            Command::Txn(txn) => self.deleted_bytes_in(txn),
            _ => 0,
        };
        bytes > RESPONSE_BYTES_MAX
    }

    fn deleted_bytes_in(&self, txn: &TxnRequest) -> usize {
        let of_op = |op: &RequestOp| match op {
            RequestOp::DeleteRange(delete) => self.deleted_bytes(delete),
            RequestOp::Txn(nested) => self.deleted_bytes_in(nested),
            RequestOp::Range(_) | RequestOp::Put(_) => 0,
        };
        let of_branch = |ops: &[RequestOp]| ops.iter().map(of_op).sum::<usize>();
        of_branch(&txn.success).max(of_branch(&txn.failure))
    }

    fn deleted_bytes(
        &self,
        DeleteRangeRequest { key, range_end, prev_kv }: &DeleteRangeRequest,
    ) -> usize {
        // A user without the permission must learn nothing about the range.
        if !prev_kv || range_end.is_empty() || self.check_range(key, range_end).is_err() {
            return 0;
        }
        let range = RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            ..RangeRequest::default()
        };
        Scan::new(&range).measure(&self.shared.state.read(), At::Latest).bytes()
    }
}

impl StoreState {
    fn previous_of(&self, event: &Event) -> Option<Record<'_>> {
        let before = event.kv.mod_revision - 1;
        let is_readable = (self.compact_revision.max(1)..=self.revision).contains(&before);
        if is_readable { self.get(&event.kv.key, At::Revision(before)) } else { None }
    }
}
