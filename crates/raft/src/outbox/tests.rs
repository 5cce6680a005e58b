//! Tests of `outbox.rs`: which entries are durable, and which promises are due, after each record.

use super::*;
use alloc::boxed::Box;
use alloc::vec::Vec;

const LEADER: NodeId = NodeId(1);

fn ack(last: u64) -> Promise {
    let message = Message::AppendStored { term: Term(1), last: Index(last) };
    Promise::Message { to: LEADER, message }
}

/// Writes entries up to `last` and an acknowledgement that depends on them.
fn append(outbox: &mut Outbox, first: u64, last: u64) -> Ticket {
    outbox.write_run(TermRange::new(1, first, last), Source::Append { from: LEADER });
    outbox.promise(Term(1), ack(last));
    let persist = outbox.seal(HardState::default(), Index(last)).unwrap();
    outbox.hold_promises();
    persist.ticket
}

fn take_all_due(outbox: &mut Outbox) -> Vec<Promise> {
    core::iter::from_fn(|| outbox.take_due()).map(|waiting| waiting.promise).collect()
}

#[test]
fn a_step_that_writes_nothing_has_no_record() {
    let mut outbox = Outbox::new(Index(0));
    assert!(outbox.seal(HardState::default(), Index(0)).is_none());
    outbox.promise(Term(1), ack(0));
    assert!(outbox.seal(HardState::default(), Index(0)).is_none());
    outbox.write_hard_state();
    assert!(outbox.seal(HardState::default(), Index(0)).is_some());
}

#[test]
fn promises_are_due_at_once_if_no_record_is_in_flight() {
    let mut outbox = Outbox::new(Index(5));
    outbox.promise(Term(1), ack(5));
    outbox.hold_promises();
    assert_eq!(take_all_due(&mut outbox), [ack(5)]);
}

#[test]
fn a_promise_without_a_record_waits_for_the_newest_record() {
    let mut outbox = Outbox::new(Index(0));
    let first = append(&mut outbox, 1, 2);
    let second = append(&mut outbox, 3, 4);
    outbox.promise(Term(1), ack(0));
    outbox.hold_promises();
    assert_eq!(take_all_due(&mut outbox), []);
    outbox.complete(first);
    assert_eq!(take_all_due(&mut outbox), [ack(2)]);
    outbox.complete(second);
    assert_eq!(take_all_due(&mut outbox), [ack(4), ack(0)]);
}

#[test]
fn completing_a_record_completes_all_earlier_ones() {
    let mut outbox = Outbox::new(Index(0));
    let first = append(&mut outbox, 1, 2);
    let second = append(&mut outbox, 3, 4);
    assert!(!outbox.is_idle());
    outbox.complete(second);
    assert_eq!(take_all_due(&mut outbox), [ack(2), ack(4)]);
    assert_eq!(outbox.durable_index(), Index(4));
    assert!(outbox.is_idle());
    outbox.complete(first);
    assert_eq!(take_all_due(&mut outbox), []);
    assert_eq!(outbox.durable_index(), Index(4));
}

#[test]
fn a_truncation_limits_the_durable_index() {
    let mut outbox = Outbox::new(Index(3));
    let first = append(&mut outbox, 4, 6);
    outbox.write_truncation(Index(3));
    outbox.write_run(TermRange::new(2, 3, 3), Source::Append { from: LEADER });
    let second = outbox.seal(HardState::default(), Index(3)).unwrap();
    assert_eq!(second.truncate_from, Some(Index(3)));
    assert_eq!(outbox.durable_index(), Index(2));
    // The first record is durable, but its entries were truncated.
    outbox.complete(first);
    assert_eq!(outbox.durable_index(), Index(2));
    outbox.complete(second.ticket);
    assert_eq!(outbox.durable_index(), Index(3));
}

#[test]
fn a_snapshot_counts_only_once_its_record_is_durable() {
    let mut outbox = Outbox::new(Index(3));
    let append = append(&mut outbox, 4, 6);
    let source = Source::Snapshot { last: Position::new(1, 5), membership: Box::default() };
    outbox.write_snapshot(source, None, Index(2));
    let snapshot = outbox.seal(HardState::default(), Index(6)).unwrap();
    assert_eq!(outbox.durable_index(), Index(2));
    outbox.complete(append);
    assert_eq!(outbox.durable_index(), Index(2));
    outbox.complete(snapshot.ticket);
    assert_eq!(outbox.durable_index(), Index(6));
}

#[test]
fn tickets_are_never_reused() {
    let mut outbox = Outbox::new(Index(0));
    let first = append(&mut outbox, 1, 1);
    outbox.complete(first);
    assert_eq!(append(&mut outbox, 2, 2), Ticket(first.0 + 1));
}

#[test]
#[should_panic(expected = "never issued")]
fn completing_an_unknown_ticket_panics() {
    Outbox::new(Index(0)).complete(Ticket(1));
}
