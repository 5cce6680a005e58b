//! Suite F: a member loses its disk, and is re-admitted with a new disk.

use super::expect::{Scene, holds, holds_deep};
use crate::scenes::lost_disks::{readmission, replaceable};
use crate::scenes::membership::with_changes;
use crate::situations::{CHANGED, PROPOSED, READMITTED, SECOND_TERM, TWO_LEADERS, WRITE_LOST};
use crate::{Action, Bounds, Rules, State};
use driftless_raft::{Change, NodeId};

const BOUNDS: Bounds =
    Bounds { term_max: 2, elections: 1, changes: 2, lost_disks: 1, ..Bounds::NOTHING };
const DISK_LOST: Bounds = Bounds { changes: 1, lost_disks: 0, ..BOUNDS };

#[test]
fn a_member_loses_its_disk_and_is_readmitted() {
    let state = replaceable(BOUNDS).after(Action::LoseDisk(2));
    holds("lost disk", &state.with_bounds(DISK_LOST), &[CHANGED]);
}

#[test]
fn a_readmitted_member_votes_again() {
    let state = replaceable(BOUNDS).after(Action::LoseDisk(2)).after(Action::Change(0, 0));
    let state = state.settled().with_bounds(DISK_LOST);
    holds("voter again", &state, &[CHANGED, READMITTED, TWO_LEADERS]);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_f_a_disk_is_lost_at_any_time_and_entries_sent_late() {
    let state = replaceable(Bounds { changes: 1, crashes: 1, ..BOUNDS });
    let rules = Rules { late_sends: true, ..state.rules().clone() };
    let situations = [CHANGED, WRITE_LOST, TWO_LEADERS];
    holds_deep("deep: lost disk", &state.with_rules(rules), &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_f_a_lost_disk_a_proposal_and_a_crash() {
    let bounds = Bounds { term_max: 1, elections: 0, changes: 1, proposals: 1, ..BOUNDS };
    let state = replaceable(Bounds { crashes: 1, ..bounds });
    holds_deep("deep: lost disk, proposal, crash", &state, &[CHANGED, WRITE_LOST, PROPOSED]);
}

/// Delivered messages may arrive again any number of times. Otherwise the number of messages
/// has no limit, because one answer may cause several others.
fn with_redelivery(state: State) -> State {
    let rules = Rules { keeps_delivered: true, ..state.rules().clone() };
    state.with_rules(rules)
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_f_a_readmitted_member_votes_during_an_election() {
    let state = with_redelivery(replaceable(BOUNDS));
    holds_deep("deep: lost disk, voter again", &state, &[CHANGED, READMITTED, TWO_LEADERS]);
}

/// Two data members and a witness. The data member S2 may be re-admitted.
fn beside_witness(bounds: Bounds) -> State {
    let before = Bounds { term_max: 1, changes: 1, ..Bounds::NOTHING };
    let state = with_changes(2, 1, before, &[&[Change::AddWitness(NodeId(3))]]);
    let state = state.after(Action::Change(0, 0)).settled();
    let rules = Rules { changes: readmission(NodeId(2)), ..state.rules().clone() };
    state.with_rules(rules).with_bounds(bounds)
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_f_a_lost_disk_beside_a_witness_and_entries_sent_late() {
    let state = beside_witness(Bounds { changes: 1, ..BOUNDS });
    let rules = Rules { late_sends: true, ..state.rules().clone() };
    holds_deep("deep: lost disk, witness", &state.with_rules(rules), &[CHANGED, SECOND_TERM]);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_f_a_lost_disk_beside_a_witness_an_election_and_a_crash() {
    let state = with_redelivery(beside_witness(Bounds { changes: 1, crashes: 1, ..BOUNDS }));
    let situations = [CHANGED, WRITE_LOST, SECOND_TERM];
    holds_deep("deep: lost disk, witness, crash", &state, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_f_a_readmitted_member_votes_beside_a_witness() {
    let state = with_redelivery(beside_witness(Bounds { term_max: 1, elections: 0, ..BOUNDS }));
    holds_deep("deep: lost disk, witness, voter again", &state, &[CHANGED, READMITTED]);
}

/// A small scene with redelivery, for `deep_search.rs`.
pub(crate) fn small_with_redelivery() -> State {
    with_redelivery(replaceable(Bounds { term_max: 1, elections: 0, changes: 1, ..BOUNDS }))
}

/// See `wider.rs`.
pub(crate) fn wider() -> Vec<Scene> {
    let terms = Bounds { term_max: 3, elections: 2, changes: 1, crashes: 1, ..BOUNDS };
    let voting = Bounds { crashes: 1, ..BOUNDS };
    vec![
        ("wider: F, a lost disk, three terms", with_redelivery(replaceable(terms))),
        ("wider: F, a lost disk votes again, a crash", with_redelivery(replaceable(voting))),
    ]
}
