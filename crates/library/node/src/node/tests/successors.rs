//! All hand-overs without a named target choose the same successor.

use super::cluster::{Cluster, elected};
use super::disk::{NEARLY_FULL, set_room};
use super::hung_leader::hang;
use super::members::named;
use crate::port::{Answer, NodeOptions};
use driftless_raft::{Change, NodeId, Time};

const SECOND: u64 = 1_000_000;

type Fault = fn(&mut Cluster, u64);

const FAULTS: [Fault; 3] =
    [hang, |cluster, id| set_room(cluster, [id], NEARLY_FULL), |cluster, id| cluster.block([id])];

/// Member 1 leads first, and the ranks of the others are not in the order of their IDs.
fn ranked(id: NodeId) -> NodeOptions {
    let mut options = named(id);
    options.raft.election_rank = [0, 4, 2, 1, 3][id.0 as usize - 1];
    options
}

fn order(cluster: &Cluster) -> Vec<u64> {
    cluster.running(1).successors(Time(cluster.now)).map(|id| id.0).collect()
}

#[test]
fn a_leader_hands_over_to_the_fit_voter_with_the_best_rank_whatever_the_cause_is() {
    let removal: Fault = |cluster, id| cluster.change(id, 9, &[Change::Remove(NodeId(id))], &[]);
    let silence: Fault = |cluster, id| cluster.isolated.push(id);
    let of_best = FAULTS.into_iter().chain([silence, Cluster::kill]).map(Some).chain([None]);
    for (row, fault_of_best) in of_best.enumerate() {
        for (column, cause) in FAULTS.into_iter().chain([removal]).enumerate() {
            let mut cluster = elected(5, ranked);
            assert_eq!(order(&cluster), [4, 3, 5, 2]);
            if let Some(fault) = fault_of_best {
                fault(&mut cluster, 4);
            }
            cluster.propose(1, 1, "first");
            cluster.advance(3 * SECOND);
            let term = cluster.running(1).status().term;

            cause(&mut cluster, 1);
            cluster.propose(2, 2, "second");
            cluster.advance(30 * SECOND);
            let expected = if fault_of_best.is_some() { 3 } else { 4 };
            assert_eq!(cluster.leader(), expected, "fault {row}, cause {column}");
            assert_eq!(cluster.running(expected).status().term, term.next());
        }
    }
}

/// The first choice looks fit when the leader gives up. The others would wait for their ranks before they campaign.
#[test]
fn a_hung_leader_names_another_successor_if_its_first_choice_hangs_too() {
    for delay_us in (0..SECOND).step_by(50_000) {
        let mut cluster = elected(5, |id| {
            let mut options = named(id);
            options.raft.election_rank = [0, 1, 15, 15, 15][id.0 as usize - 1];
            options
        });
        hang(&mut cluster, 1);
        cluster.propose(3, 1, "first");
        cluster.advance(delay_us);
        hang(&mut cluster, 2);
        cluster.propose(3, 2, "second");

        cluster.advance(3 * SECOND);
        cluster.propose(3, 3, "third");
        let answer = cluster.answer(3, 3);
        assert!(matches!(answer, Some(Answer::Applied { .. })), "{delay_us} µs: {answer:?}");
    }
}

#[test]
fn a_voter_regains_its_place_after_its_recovery_or_its_restart() {
    for restarts in [false, true] {
        let mut cluster = elected(5, ranked);
        cluster.block([4]);
        cluster.propose(1, 1, "command");
        cluster.advance(2 * SECOND);
        assert_eq!(order(&cluster), [3, 5, 2, 4]);

        if restarts {
            cluster.kill(4);
            cluster.unblock(4);
            cluster.start(4);
        } else {
            cluster.unblock(4);
        }
        cluster.advance(SECOND);
        assert_eq!(order(&cluster), [4, 3, 5, 2]);
    }
}
