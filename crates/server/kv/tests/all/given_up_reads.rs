//! A long read that its caller gives up.

use driftless_kv::{Command, PutRequest, RangeRequest, RequestOp, Store, TxnRequest};
use driftless_machine::{AppliedPosition, Batch, StateMachine as _};

#[test]
fn a_read_that_is_given_up_makes_no_further_steps() {
    let put = |key: u32| PutRequest { key: key.to_string().into(), ..PutRequest::default() };
    let commands: Vec<_> = (0..20_000).map(|key| Command::Put(put(key)).encode()).collect();
    let (mut store, through) = (Store::new(), AppliedPosition { term: 1, index: 1 });
    store.apply(&Batch { through, ..Batch::new(&commands) });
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
                store.reader().txn_while(&txn, proceed).is_some()
            } else {
                store.reader().range_while(&all, proceed).is_some()
            };
            assert_eq!((has_answer, steps > 3), (is_complete, is_complete));
        }
    }
}
