//! Suite H: the algorithm as nodes and hosts configure and drive it, with and without quiescence.

use super::expect::{STATES_MAX, has_reached, holds, holds_deep, holds_so_far};
use crate::fingerprint::Shared;
use crate::ignored::is_ignored;
use crate::profile::Profile;
use crate::scenes::nodes::{FAILOVER, idle, leader_cut_off, quiesced, rules};
use crate::situations::{
    CHANGED, LEADER_REMOVED, LEADERLESS, LEASED, PROPOSED, QUIESCED, QUIESCED_ALONE,
    QUIESCED_DEPOSED, QUIESCED_WITHOUT, READ, TRANSFERRED, TWO_LEADERS, WOKEN, WRITE_LOST,
};
use crate::{Action, Bounds, Envelope, Limits, Rules, search};
use driftless_raft::{Message, NodeId, Position, Term};

const HEARTBEAT: Bounds = Bounds { term_max: 2, heartbeats: 1, ..Bounds::NOTHING };

/// Searches an idle node, and clusters that have just quiesced, alone and on hosts.
fn holds_in_each_profile(name: &str, bounds: Bounds, rules: &Rules, situations: &[&str]) {
    holds_deep(name, &idle(Profile::Node, bounds, rules.clone()), situations);
    let situations = [situations, &[WOKEN, QUIESCED_ALONE]].concat();
    for profile in [Profile::Quiescing, Profile::Host] {
        let state = quiesced(profile, bounds, rules.clone());
        holds_deep(&format!("{name}, {profile:?}"), &state, &situations);
    }
}

/// In a step of the clocks, the lease of S1 ends just when the promises of the others do.
fn with_leases() -> Rules {
    Rules { lease: true, clock_steps: vec![(vec![2, 6, 6], None)], ..rules() }
}

#[test]
fn the_leader_of_a_node_waits_for_a_second_timeout() {
    let steps_down = |clock_steps| {
        let state = idle(Profile::Node, Bounds { clock_steps, ..HEARTBEAT }, rules());
        let report = search(&state, Limits::states(STATES_MAX));
        holds_so_far("retransmissions", &report);
        assert!(report.exhausted);
        has_reached(&report, LEADERLESS)
    };
    assert!(!steps_down(1));
    assert!(steps_down(2));
}

#[test]
fn an_election_while_the_leader_waits_for_retransmissions() {
    let bounds = Bounds { elections: 1, clock_steps: 2, ..HEARTBEAT };
    holds_deep("timeouts", &idle(Profile::Node, bounds, rules()), &[LEADERLESS, TWO_LEADERS]);
}

#[test]
fn elections_and_a_crash() {
    let bounds = Bounds { crashes: 1, ..FAILOVER };
    holds_in_each_profile("crash", bounds, &rules(), &[TWO_LEADERS, WRITE_LOST]);
}

#[test]
fn elections_and_a_read() {
    holds_in_each_profile("read", Bounds { reads: 1, ..FAILOVER }, &rules(), &[READ, TWO_LEADERS]);
}

#[test]
fn a_proposal_and_a_crash() {
    let bounds = Bounds { proposals: 1, crashes: 1, ..HEARTBEAT };
    holds_in_each_profile("proposal", bounds, &rules(), &[PROPOSED, WRITE_LOST]);
}

#[test]
fn a_lease_and_a_read() {
    let bounds = Bounds { reads: 1, clock_steps: 1, ..HEARTBEAT };
    holds_in_each_profile("lease", bounds, &with_leases(), &[LEASED, READ]);
}

#[test]
fn a_lease_and_a_transfer() {
    let bounds = Bounds { transfers: 1, heartbeats: 0, ..HEARTBEAT };
    holds_in_each_profile("transfer", bounds, &with_leases(), &[LEASED, TRANSFERRED, TWO_LEADERS]);
}

#[test]
fn the_removal_of_a_member() {
    let bounds = Bounds { changes: 1, ..HEARTBEAT };
    holds_in_each_profile("removal", bounds, &rules(), &[CHANGED, LEADER_REMOVED]);
}

#[test]
fn a_quiesced_leader_is_replaced_without_noticing() {
    let bounds = Bounds { reads: 1, proposals: 1, ..FAILOVER };
    let state = leader_cut_off(bounds, rules());
    holds_deep("cut off", &state, &[QUIESCED_DEPOSED, WOKEN, READ, PROPOSED]);
    let state = leader_cut_off(Bounds { reads: 1, clock_steps: 1, ..FAILOVER }, with_leases());
    holds("cut off, lease", &state, &[QUIESCED_DEPOSED, WOKEN, READ, LEASED]);
}

#[test]
fn a_host_quiesces_without_an_absent_follower() {
    let bounds = Bounds { proposals: 1, heartbeats: 2, clock_steps: 1, ..HEARTBEAT };
    let state = idle(Profile::Host, bounds, Rules { links: vec![(0, 1)], ..rules() });
    holds_deep("absent", &state, &[QUIESCED, QUIESCED_WITHOUT, WOKEN]);
}

#[test]
fn an_outdated_pre_vote_stays_in_flight_because_it_wakes_a_leader() {
    let message = Message::PreVote { term: Term(1), last_log: Position::ZERO };
    let envelope = Envelope { from: NodeId(2), to: NodeId(1), message };
    let state = quiesced(Profile::Quiescing, Bounds::NOTHING, rules()).settled();
    assert!(!is_ignored(&envelope, &state.members[0].value));
    let state = state.with_message(Shared::new(envelope)).after(Action::Deliver(0));
    assert!(!state.members[0].value.raft.is_quiesced());
}
