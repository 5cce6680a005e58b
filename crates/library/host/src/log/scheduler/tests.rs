//! The three rules of the scheduler.

use super::{Scheduler, Work};
use crate::random::mix;

fn due<Task>(scheduler: &mut Scheduler<Task>) -> Vec<Task> {
    std::iter::from_fn(|| scheduler.take_due()).collect()
}

#[test]
fn a_task_waits_for_earlier_records_but_not_for_later_records() {
    let mut scheduler = Scheduler::new();
    scheduler.add("early");
    assert_eq!(scheduler.begin_run(true), Work::Write);
    scheduler.wrote(2, 1);
    scheduler.add("late");
    assert_eq!(scheduler.begin_run(true), Work::Write);
    scheduler.wrote(2, 9);
    assert_eq!(scheduler.begin_run(true), Work::Background);
    assert_eq!(due(&mut scheduler), ["early"]);
}

#[test]
fn writes_and_due_tasks_alternate() {
    let mut scheduler = Scheduler::new();
    for task in 0..3 {
        scheduler.add(task);
    }
    for task in 0..3 {
        assert_eq!(scheduler.begin_run(true), Work::Write);
        scheduler.wrote(1, 0);
        assert_eq!(scheduler.begin_run(true), Work::Background);
        assert_eq!(scheduler.take_due(), Some(task));
    }
}

#[test]
fn a_full_disk_makes_all_tasks_due() {
    let mut scheduler = Scheduler::new();
    scheduler.add("compact");
    assert_eq!(scheduler.begin_run(true), Work::Write);
    scheduler.found_disk_full();
    assert_eq!(scheduler.begin_run(true), Work::Background);
    assert_eq!(due(&mut scheduler), ["compact"]);
}

#[test]
fn postponed_tasks_go_first_in_the_next_run_unless_they_are_cancelled() {
    let mut scheduler = Scheduler::new();
    scheduler.add(4);
    for task in 1..=3 {
        scheduler.postpone(task);
    }
    scheduler.cancel_postponed(|task| *task == 2);
    assert_eq!(scheduler.take_due(), None);
    assert_eq!(scheduler.begin_run(false), Work::Background);
    assert_eq!(due(&mut scheduler), [1, 3, 4]);
}

/// Each task is the number of records that arrived before it.
#[test]
fn under_random_load_every_task_runs_and_none_overtakes_a_record() {
    for seed in 0..100 {
        let mut scheduler = Scheduler::new();
        let mut arrived = 0;
        let mut written = 0;
        for step in 0..2_000 {
            let random = mix(seed << 32 | step) as usize;
            arrived += random % 4;
            if step < 100 {
                scheduler.add(arrived);
            }
            if scheduler.begin_run(arrived > written) == Work::Write {
                let count = (1 + (random >> 8) % 2).min(arrived - written);
                written += count;
                scheduler.wrote(count, arrived - written);
            } else if let Some(earlier_records) = scheduler.take_due() {
                assert!(earlier_records <= written, "seed {seed}, step {step}");
            }
        }
        assert!(!scheduler.has_queued(), "seed {seed}");
    }
}
