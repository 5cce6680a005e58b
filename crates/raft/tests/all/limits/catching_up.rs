//! Followers whose log is behind: how much of the log is kept for them, and when a snapshot
//! transfer has stalled.

use super::flow::elected_leader;
use crate::one_member::{
    BOB, CAROL, Member, TIMEOUT, append, at, follower, heard_by, record, sent, snapshot, stored,
};
use driftless_raft::progress::{Delivery, Flow};
use driftless_raft::{Effect, Index, Input, Position, SnapshotOutcome, Term, TermRange};

/// A leader with nine entries. Bob has stored all of them, and Carol five. Both have just
/// responded.
fn carol_behind(catch_up_entries_max: u64) -> Member {
    let mut me = elected_leader(|config| {
        config.catch_up_entries_max = catch_up_entries_max;
        config.snapshots_from_followers = false;
    });
    me.step(Input::Propose { count: 8 });
    me.sync();
    me.hear(BOB, stored(1, 9));
    me.hear(CAROL, stored(1, 5));
    answer(&mut me);
    me
}

/// Sends a heartbeat, to which both respond. (Responses to rounds that were never sent are
/// ignored.)
fn answer(me: &mut Member) -> Vec<Effect> {
    me.wait(100_000);
    let mut effects = Vec::new();
    for round in 1..20 {
        effects.extend(me.hear(BOB, heard_by(1, round)));
        effects.extend(me.hear(CAROL, heard_by(1, round)));
    }
    effects
}

fn needed(me: &Member) -> u64 {
    me.raft.log_needed_from(me.now).0
}

#[test]
fn the_log_is_kept_for_active_followers_up_to_the_configured_length() {
    assert_eq!(needed(&carol_behind(100)), 6);
    assert_eq!(needed(&carol_behind(4)), 6);
    assert_eq!(needed(&carol_behind(3)), 7);
    assert_eq!(needed(&carol_behind(0)), 10);
    // No follower responds any more.
    let mut me = carol_behind(100);
    me.now = me.now.after(TIMEOUT);
    assert_eq!(needed(&me), 10);
    // Only the leader knows what its followers need.
    assert_eq!(needed(&follower(1, &[TermRange::new(1, 1, 4)])), 5);
}

/// Carol needs a snapshot up to `7^1`, and the transfer has just begun.
fn sending() -> Member {
    let mut me = carol_behind(100);
    me.step(Input::Compacted { through: at(1, 7) });
    let ordered = |effect: &Effect| matches!(effect, Effect::SendSnapshot { to: CAROL, .. });
    assert!(answer(&mut me).iter().any(ordered));
    me
}

fn progress(me: &mut Member, snapshot: Position, received: u64) {
    let input = Input::SnapshotProgress { to: CAROL, term: Term(1), snapshot, received };
    me.step(input);
}

/// Which snapshot Carol is receiving, and how many bytes she has, as known to the leader.
fn received(me: &Member) -> Option<(Position, u64)> {
    me.raft.followers().find(|&(id, _)| id == CAROL).unwrap().1.snapshot_received()
}

#[test]
fn the_log_after_a_snapshot_in_transfer_is_kept() {
    let mut me = sending();
    // It is not known yet which snapshot she receives, so the whole log is kept.
    assert_eq!(needed(&me), 8);
    me.step(Input::Propose { count: 1 });
    progress(&mut me, at(1, 8), 10);
    assert_eq!(needed(&me), 9);
    progress(&mut me, at(1, 7), 0);
    assert_eq!(needed(&me), 8);
}

#[test]
fn the_entries_that_were_written_during_a_transfer_are_kept_beyond_the_limit() {
    let mut me = sending();
    me.step(Input::Propose { count: 198 });
    progress(&mut me, at(1, 7), 10);
    assert_eq!(needed(&me), 8, "Carol is 200 entries behind");
    me.step(Input::Propose { count: 301 });
    assert_eq!(needed(&me), 9, "the limit is 100 + 2 * 200");
    // The usual limit applies again when she has caught up.
    me.hear(CAROL, stored(1, 508));
    me.step(Input::Propose { count: 200 });
    assert_eq!(needed(&me), 609);
}

#[test]
fn only_additional_bytes_of_a_snapshot_are_progress() {
    let mut me = sending();
    let (one, other) = (at(1, 7), at(1, 8));
    progress(&mut me, one, 700);
    assert_eq!(received(&me), Some((one, 700)));
    progress(&mut me, one, 600);
    assert_eq!(received(&me), Some((one, 700)));
    progress(&mut me, one, 701);
    assert_eq!(received(&me), Some((one, 701)));
    // Another snapshot starts from zero.
    progress(&mut me, other, 5);
    assert_eq!(received(&me), Some((other, 5)));
}

#[test]
fn a_stalled_snapshot_transfer_is_stopped_and_resumed() {
    let stall = 5_000_000;
    let mut me = sending();
    progress(&mut me, at(1, 7), 700);
    me.now = me.now.after(stall - 200_000);
    // The same number of bytes is no progress.
    progress(&mut me, at(1, 7), 700);
    let stopped =
        |effects: &[Effect]| effects.contains(&Effect::StopSnapshot { to: CAROL, term: Term(1) });
    assert!(!stopped(&me.wait(100_000)));
    assert!(stopped(&me.wait(100_000)));
    let carol = |me: &Member| me.raft.followers().find(|&(id, _)| id == CAROL).unwrap().1.clone();
    assert!(matches!(carol(&me).flow(), Flow::Snapshot(Delivery::AwaitAnswerAfter(_))));
    // The transfer is resumed when Carol responds.
    let resumed = answer(&mut me).into_iter().find_map(|effect| match effect {
        Effect::SendSnapshot { to: CAROL, resume, .. } => Some(resume),
        _ => None,
    });
    assert_eq!(resumed, Some(Some((at(1, 7), 700))));
}

#[test]
fn only_the_result_of_the_current_snapshot_transfer_counts() {
    let ended = |me: &mut Member, term, outcome| {
        me.step(Input::SnapshotSent { to: CAROL, term: Term(term), outcome });
        me.raft.followers().find(|&(id, _)| id == CAROL).unwrap().1.flow().clone()
    };
    let mut me = sending();
    let under_way = |flow: &Flow| matches!(flow, Flow::Snapshot(Delivery::UnderWay { .. }));
    assert!(under_way(&ended(&mut me, 0, SnapshotOutcome::Delivered)));
    // Carol has the whole snapshot. The leader sends entries once she has acknowledged it.
    assert_eq!(ended(&mut me, 1, SnapshotOutcome::Delivered), Flow::Probe { sent: true });
    let carol = me.raft.followers().find(|&(id, _)| id == CAROL).unwrap().1.clone();
    assert_eq!((carol.next_index(), carol.match_index()), (Index(8), Index(5)));
    // The transfer has ended, so later reports are ignored.
    assert_eq!(ended(&mut me, 1, SnapshotOutcome::Failed), Flow::Probe { sent: true });
}

#[test]
fn an_append_that_begins_before_the_snapshot_adds_later_entries() {
    let mut me = follower(1, &[]);
    me.hear(BOB, snapshot(1, at(1, 5)));
    me.sync();
    let run = |first, last| TermRange::new(1, first, last);
    me.hear(BOB, append(1, at(1, 3), &[run(4, 8)], 0));
    assert_eq!(me.raft.last(), at(1, 8));
    assert!(sent(&me.sync()).contains(&(BOB, stored(1, 8))));
    // The snapshot covers all of these entries, so there is nothing to write or to reject.
    let effects = me.hear(BOB, append(1, at(1, 2), &[run(3, 4)], 0));
    assert_eq!(sent(&effects), [(BOB, stored(1, 4))]);
    assert_eq!((me.raft.last(), record(&effects)), (at(1, 8), None));
}
