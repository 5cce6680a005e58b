//! A learner is promoted only while it is close behind, and steady load does not prevent that.

use super::cluster::{Cluster, elected};
use super::hung_leader::hang;
use super::members::named;
use crate::port::{Answer, ClientRequest, Event, RequestError, RequestToken};
use driftless_raft::{Change, ChangeRefusal, NodeId, Time};

const SECOND: u64 = 1_000_000;
const STEP_US: u64 = SECOND / 10;
const LEARNER: NodeId = NodeId(2);

fn with_learner() -> Cluster {
    let mut cluster = elected(1, named);
    cluster.join(2);
    cluster.change(1, 1, &[Change::AddLearner(LEARNER)], &[2]);
    cluster.assert_changed(1, 1);
    cluster
}

fn write_and_wait(cluster: &mut Cluster) {
    cluster.propose(1, cluster.now, "command");
    cluster.advance(STEP_US);
}

fn probe(cluster: &mut Cluster) -> bool {
    let mut actions = Vec::new();
    let leader = cluster.members.get_mut(&1).unwrap().node.as_mut().unwrap();
    let is_close = leader.probe_member(Time(cluster.now), LEARNER, &mut actions);
    cluster.carry_out(1, actions);
    cluster.settle();
    is_close
}

#[test]
fn a_learner_whose_disk_hangs_is_not_promoted() {
    for since_write_us in [0, SECOND / 2, 2 * SECOND] {
        let mut cluster = with_learner();
        hang(&mut cluster, 2);
        write_and_wait(&mut cluster);
        cluster.advance(since_write_us);

        cluster.change(1, 2, &[Change::Promote(LEARNER)], &[]);
        cluster.advance(3 * SECOND);
        let refusal = RequestError::Change(ChangeRefusal::NotCaughtUp(LEARNER));
        assert_eq!(cluster.answer(1, 2), Some(&Answer::Refused(refusal)), "{since_write_us}");
    }
}

#[test]
fn an_idle_learner_is_promoted_only_if_its_disk_works() {
    for is_hung in [false, true] {
        let mut cluster = with_learner();
        if is_hung {
            hang(&mut cluster, 2);
        }
        cluster.advance(10 * SECOND);
        let before = cluster.running(1).raft().last().index;

        cluster.change(1, 2, &[Change::Promote(LEARNER)], &[]);
        cluster.advance(if is_hung { 3 * SECOND } else { SECOND / 2 });
        let refusal = Answer::Refused(RequestError::Change(ChangeRefusal::NotCaughtUp(LEARNER)));
        let expected = if is_hung { refusal } else { Answer::Changed };
        assert_eq!(cluster.answer(1, 2), Some(&expected));

        // One probe suffices, and the cluster still commits.
        let appended = cluster.running(1).raft().last().index.0 - before.0;
        assert_eq!(appended, if is_hung { 1 } else { 2 });
        cluster.propose(1, 3, "command");
        cluster.advance(SECOND);
        assert!(matches!(cluster.answer(1, 3), Some(Answer::Applied { .. })));
    }
}

#[test]
fn an_idle_learner_with_a_slow_disk_is_promoted_by_the_second_request() {
    for sync_us in [3 * SECOND, 6 * SECOND, 9 * SECOND] {
        let mut cluster = with_learner();
        hang(&mut cluster, 2);
        cluster.change(1, 2, &[Change::Promote(LEARNER)], &[]);
        cluster.advance(sync_us);
        let waiting = cluster.members.get_mut(&2).unwrap().stalled.as_mut().unwrap();
        cluster.queue.extend(waiting.drain(..).map(|done| (2, Event::Log(done))));
        cluster.settle();
        cluster.advance(SECOND);

        cluster.change(1, 3, &[Change::Promote(LEARNER)], &[]);
        cluster.advance(SECOND / 2);
        assert!(cluster.running(1).raft().membership().is_voter(LEARNER), "{sync_us}");
    }
}

/// The learner never has all committed entries, because each sync ends a fixed time after its beginning.
#[test]
fn a_slow_learner_is_promoted_under_steady_load_unless_it_is_ten_timeouts_behind() {
    for (lag_steps, is_promoted) in [(3, true), (15, true), (40, true), (110, false)] {
        let mut cluster = with_learner();
        hang(&mut cluster, 2);
        for step in 0..500 {
            write_and_wait(&mut cluster);
            let waiting = cluster.members.get_mut(&2).unwrap().stalled.as_mut().unwrap();
            let ended = waiting.drain(..waiting.len().saturating_sub(lag_steps));
            cluster.queue.extend(ended.map(|done| (2, Event::Log(done))));
            if step == 20 {
                let request = ClientRequest::PromoteWhenReady {
                    token: RequestToken(2),
                    learners: vec![LEARNER],
                };
                cluster.queue.push_back((1, Event::Client(request)));
            }
        }
        let membership = cluster.running(1).raft().membership();
        assert_eq!(membership.is_voter(LEARNER), is_promoted, "{lag_steps} steps behind");
    }
}

#[test]
fn a_learner_that_has_applied_only_the_entries_of_a_minute_ago_has_no_proof() {
    let mut cluster = with_learner();
    cluster.block([2]);
    for step in 0..900 {
        write_and_wait(&mut cluster);
        if step == 600 {
            cluster.end_batch(2);
        }
        assert!(!probe(&mut cluster), "step {step}");
    }

    cluster.unblock(2);
    assert!((0..5).any(|_| {
        write_and_wait(&mut cluster);
        probe(&mut cluster)
    }));
}
