//! Tests that the checks of `torture` detect errors.

use super::{LedgerEntry, WatchedEvents, check_history, check_ledger, check_watcher};
use crate::clients::{ledger_key, ledger_value};
use crate::error::Error;
use crate::record::Record;
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_sim::register::{Access, Seen, Verb};
use std::cell::RefCell;
use std::collections::BTreeMap;
use tonic::Status;

type Entries = BTreeMap<Bytes, LedgerEntry>;

/// Client 1 put three keys: two were acknowledged, the result of the third is unknown.
fn record() -> Record {
    let mut record = Record::default();
    for number in 1..=3 {
        record.ledger_put(1, number);
    }
    record.ledger_returned(1, 1, 10, Ok(5));
    record.ledger_returned(1, 2, 20, Ok(6));
    record.ledger_returned(1, 3, 30, Err(Status::unavailable("gone")));
    record
}

fn entry(number: u32, mod_revision: i64) -> (Bytes, LedgerEntry) {
    let value = ledger_value(1, number);
    (ledger_key(1, number), LedgerEntry { value, mod_revision, version: 1 })
}

fn error_message(result: Result<(), Error>) -> String {
    match result {
        Err(Error::Check(message)) => message,
        other => panic!("expected a complaint, not {other:?}"),
    }
}

fn ledger_error(entries: &Entries) -> String {
    error_message(check_ledger(&record(), entries))
}

#[test]
fn a_put_of_unknown_outcome_may_or_may_not_be_stored() {
    let mut entries = Entries::from([entry(1, 5), entry(2, 6)]);
    assert!(check_ledger(&record(), &entries).is_ok());
    entries.extend([entry(3, 7)]);
    assert!(check_ledger(&record(), &entries).is_ok());
}

#[test]
fn a_lost_write_is_detected() {
    assert!(ledger_error(&Entries::from([entry(2, 6)])).starts_with("LOST"));
}

#[test]
fn a_duplicated_write_is_detected() {
    let mut entries = Entries::from([entry(1, 5), entry(2, 6)]);
    entries.values_mut().next().unwrap().version = 2;
    assert!(ledger_error(&entries).contains("executed 2 times"));
}

#[test]
fn a_write_at_a_wrong_revision_is_detected() {
    assert!(ledger_error(&Entries::from([entry(1, 5), entry(2, 7)])).contains("has revision 7"));
}

#[test]
fn an_invented_value_is_detected() {
    let unknown_key = Entries::from([entry(1, 5), entry(2, 6), entry(9, 7)]);
    assert!(ledger_error(&unknown_key).contains("no client put"));
    let mut wrong_value = Entries::from([entry(1, 5), entry(2, 6)]);
    wrong_value.values_mut().next().unwrap().value = Bytes::from_static(b"other");
    assert!(ledger_error(&wrong_value).contains("no client wrote"));
}

fn event(revision: i64, number: u32) -> pb::WatchResponse {
    let kv =
        pb::KeyValue { key: ledger_key(1, number), mod_revision: revision, ..Default::default() };
    let event = pb::Event { kv: Some(kv), ..Default::default() };
    pb::WatchResponse { events: vec![event], ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn complete_and_ordered_events_are_accepted() {
    let entries = Entries::from([entry(1, 5), entry(2, 6)]);
    let watched = RefCell::new(WatchedEvents::default());
    watched.borrow_mut().add_response(&event(5, 1));
    watched.borrow_mut().add_response(&event(6, 2));
    assert!(check_watcher(&watched, &entries).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_missing_event_is_detected() {
    let entries = Entries::from([entry(1, 5), entry(2, 6), entry(3, 7)]);
    let watched = RefCell::new(WatchedEvents::default());
    watched.borrow_mut().add_response(&event(5, 1));
    watched.borrow_mut().add_response(&event(7, 3));
    watched.borrow_mut().add_response(&event(8, 4));
    assert!(error_message(check_watcher(&watched, &entries).await).contains("instead of"));
}

#[tokio::test(start_paused = true)]
async fn a_duplicated_event_is_detected() {
    let entries = Entries::from([entry(1, 5), entry(2, 6)]);
    let watched = RefCell::new(WatchedEvents::default());
    watched.borrow_mut().add_response(&event(5, 1));
    watched.borrow_mut().add_response(&event(5, 1));
    assert!(error_message(check_watcher(&watched, &entries).await).contains("after revision 5"));
}

#[tokio::test]
async fn a_stale_read_is_detected() {
    let key = (0, 0);
    let mut record = Record::default();
    let write = record.invoke(1, Access { key, verb: Verb::Write(Some(7)) }, 10);
    record.returned(write, Ok(Seen::Written), 20);
    let read = record.invoke(2, Access { key, verb: Verb::Read }, 30);
    record.returned(read, Ok(Seen::Value(None)), 40);
    let history = record.take_past(1).pop().expect("one epoch is over");
    assert!(error_message(check_history(history).await).contains("not linearizable"));
}
