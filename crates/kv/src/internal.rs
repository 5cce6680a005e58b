//! Items for our other crates. They may change in any version.

pub use crate::pinned_range::{Interrupted, KeysPart, PinnedRange, release_ranges};

use crate::lease::Lessor;
use crate::{Event, KeyValue, RangeRequest, RangeResponse, ReadError, Reader};
use crate::{TxnRequest, TxnResponse, Unloaded};

/// Like [`Reader::range`], but calls `proceed` between the steps, without the lock. Returns `None` if
/// `proceed` returns `false`, which it must do from then on.
pub fn range_while(
    reader: &Reader,
    request: &RangeRequest,
    proceed: &mut dyn FnMut() -> bool,
) -> Option<Result<RangeResponse, ReadError>> {
    reader.range_while(request, proceed)
}

/// Like [`Reader::txn`], but can be given up like [`range_while`].
pub fn txn_while(
    reader: &Reader,
    txn: &TxnRequest,
    proceed: &mut dyn FnMut() -> bool,
) -> Option<Result<TxnResponse, ReadError>> {
    reader.txn_while(txn, proceed)
}

/// Whether [`Reader::sweep`] can release segments, possibly after [`Reader::transfer_values`].
pub fn is_evacuating(reader: &Reader) -> bool {
    reader.is_evacuating()
}

/// Like [`Reader::prev_kvs_unloaded`], but takes no further event once it has copied `bytes_max`.
pub fn prev_kvs_within<'a>(
    reader: &Reader,
    events: impl IntoIterator<Item = &'a Event>,
    bytes_max: usize,
) -> Unloaded<Vec<Option<KeyValue>>> {
    reader.prev_kvs_within(events, bytes_max)
}

/// See `Lessor::needs_barrier`.
pub fn needs_barrier(lessor: &Lessor, number: u64) -> bool {
    lessor.needs_barrier(number)
}

/// See `Lessor::recording_early`.
pub fn recording_early(lessor: Lessor) -> Lessor {
    lessor.recording_early()
}

/// Like [`Reader::sweep`], but returns `None` if a long read holds the lock.
pub fn try_sweep(reader: &Reader) -> Option<bool> {
    reader.try_sweep()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, PutRequest, RequestOp, Store};
    use driftless_machine::{AppliedPosition, Batch, StateMachine as _};

    #[test]
    fn a_read_that_is_given_up_makes_no_further_steps() {
        let put = |key: u32| PutRequest { key: key.to_string().into(), ..PutRequest::default() };
        let commands: Vec<_> = (0..20_000).map(|key| Command::Put(put(key)).encode()).collect();
        let (mut store, through) = (Store::new(), AppliedPosition { term: 1, index: 1 });
        store.apply(&Batch { through, commands: &commands, sidecar: &|_| unreachable!() });
        let all = RangeRequest { key: "0".into(), range_end: "a".into(), ..Default::default() };
        let txn = TxnRequest { success: vec![RequestOp::Range(all.clone())], ..Default::default() };
        for (steps_max, is_complete) in [(usize::MAX, true), (2, false)] {
            for is_txn in [false, true] {
                let mut steps = 0;
                let proceed = &mut || {
                    steps += 1;
                    steps < steps_max
                };
                let has_answer = if is_txn {
                    txn_while(&store.reader(), &txn, proceed).is_some()
                } else {
                    range_while(&store.reader(), &all, proceed).is_some()
                };
                assert_eq!((has_answer, steps > 3), (is_complete, is_complete));
            }
        }
    }
}
