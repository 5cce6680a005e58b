//! Suite A: elections and replication.

use super::expect::{Scene, holds, holds_deep};
use crate::scenes::replication::{diverged_logs, empty_disks, figure_8};
use crate::situations::{
    COMMITTED, COMMITTED_EARLY, COMMITTED_OLD, PROPOSED, REJECTED, TRUNCATED, TWO_LEADERS,
    WRITE_LOST,
};
use crate::{Bounds, Rules};

const BOUNDS: Bounds = Bounds { term_max: 2, elections: 3, ..Bounds::NOTHING };
const ANY: u8 = Bounds::ANY;

#[test]
fn three_elections_with_empty_disks() {
    let situations = [COMMITTED, COMMITTED_EARLY, REJECTED, TWO_LEADERS, TRUNCATED];
    holds("elections", &empty_disks(BOUNDS), &situations);
}

#[test]
fn two_elections_and_a_crash() {
    let bounds = Bounds { elections: 2, crashes: 1, ..BOUNDS };
    let situations = [COMMITTED, COMMITTED_EARLY, WRITE_LOST, TWO_LEADERS, TRUNCATED];
    holds("a crash", &empty_disks(bounds), &situations);
}

#[test]
fn two_elections_and_a_repeated_message() {
    let bounds = Bounds { elections: 2, redeliveries: 1, ..BOUNDS };
    let situations = [COMMITTED, COMMITTED_EARLY, REJECTED, TWO_LEADERS];
    holds("a message twice", &empty_disks(bounds), &situations);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn one_leader_a_proposal_a_crash_and_a_repeated_message_in_ci() {
    let bounds = Bounds { term_max: 1, elections: 1, ..BOUNDS };
    let bounds = Bounds { proposals: 1, crashes: 1, redeliveries: 1, ..bounds };
    let situations = [COMMITTED, COMMITTED_EARLY, WRITE_LOST, REJECTED, PROPOSED];
    holds("a leader", &empty_disks(bounds), &situations);
}

const OLD_ENTRIES: [&str; 6] =
    [COMMITTED, COMMITTED_OLD, COMMITTED_EARLY, REJECTED, TWO_LEADERS, TRUNCATED];

#[test]
fn two_elections_after_figure_8() {
    holds("figure 8", &figure_8(Bounds { term_max: 5, elections: 2, ..BOUNDS }), &OLD_ENTRIES);
}

#[test]
fn two_elections_over_diverged_logs() {
    let bounds = Bounds { term_max: 4, elections: 2, ..BOUNDS };
    holds("diverged", &diverged_logs(bounds), &OLD_ENTRIES);
}

/// As many elections and proposals as terms and logs have room for.
const WIDE: Bounds = Bounds { term_max: 3, log_max: 3, elections: ANY, proposals: ANY, ..BOUNDS };

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_a_three_terms_and_two_crashes() {
    let state = empty_disks(Bounds { proposals: 0, crashes: 2, ..WIDE });
    holds_deep(
        "deep: three terms, two crashes",
        &state,
        &[&OLD_ENTRIES[..], &[WRITE_LOST]].concat(),
    );
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_a_three_terms_and_a_proposal() {
    let state = empty_disks(Bounds { elections: 3, proposals: 1, ..WIDE });
    holds_deep("deep: three terms, a proposal", &state, &[&OLD_ENTRIES[..], &[PROPOSED]].concat());
}

const TWO_TERMS: [&str; 6] =
    [COMMITTED, COMMITTED_EARLY, WRITE_LOST, REJECTED, TWO_LEADERS, TRUNCATED];

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_a_two_terms_all_proposals_and_two_crashes() {
    let state = empty_disks(Bounds { term_max: 2, log_max: 2, crashes: 2, ..WIDE });
    holds_deep("deep: two terms, all proposals", &state, &[&TWO_TERMS[..], &[PROPOSED]].concat());
}

const TWO_TERMS_AND_A_CRASH: Bounds =
    Bounds { term_max: 2, log_max: 2, proposals: 0, crashes: 1, ..WIDE };

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_a_messages_arrive_any_number_of_times() {
    let rules = Rules { keeps_delivered: true, ..Rules::default() };
    let state = empty_disks(TWO_TERMS_AND_A_CRASH).with_rules(rules);
    holds_deep("deep: messages any number of times", &state, &TWO_TERMS);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_a_entries_sent_late() {
    let rules = Rules { late_sends: true, ..Rules::default() };
    let state = empty_disks(TWO_TERMS_AND_A_CRASH).with_rules(rules);
    holds_deep("deep: entries sent late", &state, &TWO_TERMS);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_a_diverged_logs() {
    let state = diverged_logs(Bounds { term_max: 4, elections: 2, crashes: 1, ..BOUNDS });
    holds_deep("deep: diverged", &state, &[&OLD_ENTRIES[..], &[WRITE_LOST]].concat());
}

/// See `wider.rs`.
pub(crate) fn wider() -> Vec<Scene> {
    let more = Bounds { elections: 3, proposals: 1, crashes: 1, ..WIDE };
    let longer = Bounds { term_max: 2, crashes: 1, ..WIDE };
    vec![
        ("wider: A, three terms, a proposal, a crash", empty_disks(more)),
        ("wider: A, two terms, logs to three", empty_disks(longer)),
    ]
}
