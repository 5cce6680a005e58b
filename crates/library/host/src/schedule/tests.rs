//! Timers, and the limit on waking groups.

use super::{Alarm, Schedule};
use driftless_node::raft::{GroupId, Time};

fn wake(schedule: &mut Schedule, now: u64) -> Vec<u64> {
    std::iter::from_fn(|| schedule.next_to_wake(Time(now))).map(|group| group.0).collect()
}

#[test]
fn a_group_wakes_when_another_group_settles_or_times_out() {
    let mut schedule = Schedule::new(2, 100);
    for group in [4, 3, 2, 1] {
        schedule.add_to_backlog(GroupId(group));
    }
    assert_eq!(wake(&mut schedule, 0), [1, 2]);
    schedule.settled(GroupId(2));
    assert_eq!(schedule.deadline(), Some(Time(0)));
    assert_eq!(wake(&mut schedule, 10), [3]);
    assert_eq!(schedule.deadline(), Some(Time(100)));
    assert_eq!(wake(&mut schedule, 100), [4]);
    assert_eq!(schedule.deadline(), None);
}

#[test]
fn erased_members_delay_nobody() {
    let mut schedule = Schedule::new(1, 100);
    for group in 1..=3 {
        schedule.add_to_backlog(GroupId(group));
    }
    assert_eq!(wake(&mut schedule, 0), [1]);
    schedule.add_leaderless(GroupId(2));
    schedule.forget(GroupId(1));
    schedule.forget(GroupId(2));
    assert_eq!(wake(&mut schedule, 0), [3]);
}

#[test]
fn leaderless_groups_wake_first_and_have_twice_the_limit() {
    let mut schedule = Schedule::new(1, 100);
    schedule.add_to_backlog(GroupId(1));
    for group in 7..=9 {
        schedule.add_leaderless(GroupId(group));
    }
    assert_eq!(wake(&mut schedule, 0), [7, 8]);
}

#[test]
fn a_group_that_wakes_again_gets_a_whole_timeout() {
    let mut schedule = Schedule::new(1, 100);
    for now in [0, 50] {
        schedule.settled(GroupId(1));
        schedule.add_to_backlog(GroupId(1));
        assert_eq!(wake(&mut schedule, now), [1]);
    }
    schedule.add_to_backlog(GroupId(2));
    assert!(wake(&mut schedule, 149).is_empty());
    assert_eq!(wake(&mut schedule, 150), [2]);
}

#[test]
fn an_alarm_fires_once_at_its_last_deadline() {
    let mut schedule = Schedule::new(1, 100);
    let mut alarm = Alarm::default();
    for deadline in [50, 10, 20, 30] {
        alarm.set(GroupId(1), Some(Time(deadline)), &mut schedule);
    }
    assert_eq!(schedule.timers.len(), 2, "a later deadline needs no timer");
    let mut turns = Vec::new();
    while let Some(now) = schedule.deadline() {
        let timer = schedule.take_due_timer(now).unwrap();
        if alarm.fire(timer, now, &mut schedule) {
            turns.push(now);
        }
    }
    assert_eq!(turns, [Time(30)]);
}
