//! When leaders append ticks, and what the ticks say. The wall clocks show the true time.

use super::cluster::{Cluster, elected, options};
use crate::envelope::command_in;
use crate::port::Machine;
use crate::timekeeper::tick_in;
use driftless_machine::Tick;
use std::time::Duration;

const SECOND: u64 = 1_000_000;

/// Sets the values that the state machines of the running members report.
fn observe(cluster: &mut Cluster, since: u32, next_timer_us: Option<u64>) {
    for member in cluster.members.values_mut() {
        member.machine.time_since = Some(since);
        member.machine.next_timer = next_timer_us.map(Duration::from_micros);
        if let Some(node) = &mut member.node {
            node.note_condition(member.machine.condition(), &mut Vec::new()).unwrap();
        }
    }
}

fn ticks(cluster: &Cluster) -> Vec<Tick> {
    cluster.members[&cluster.leader()].disk.entries.iter().filter_map(tick_in).collect()
}

fn passed_us(cluster: &Cluster) -> Vec<u64> {
    ticks(cluster).iter().map(|tick| tick.passed.as_micros() as u64).collect()
}

#[test]
fn commands_get_a_tick_at_most_every_millisecond_and_an_idle_cluster_none() {
    let mut cluster = elected(3, options);
    observe(&mut cluster, 0, None);
    cluster.advance(60 * SECOND);
    for token in 0..6 {
        cluster.propose(cluster.followers()[0], token, "write");
        cluster.advance(400);
    }
    cluster.advance(60 * SECOND);
    assert_eq!(passed_us(&cluster), [0, 1_200]);
}

#[test]
fn there_is_no_tick_before_all_members_know_ticks() {
    let mut cluster = Cluster::new(3, options);
    cluster.advance(5 * SECOND);
    observe(&mut cluster, 1, Some(0));
    cluster.propose(cluster.leader(), 1, "write");
    cluster.advance(60 * SECOND);
    cluster.assert_applied(cluster.leader(), 1, "1");
    assert_eq!(ticks(&cluster), []);
}

#[test]
fn a_pending_timer_gets_a_tick_when_it_is_due_and_every_ten_seconds() {
    for (timer_us, expected) in [(7 * SECOND, 7 * SECOND), (3_600 * SECOND, 10 * SECOND)] {
        let mut cluster = elected(3, options);
        observe(&mut cluster, 0, Some(timer_us));
        cluster.advance(20 * SECOND + 1);
        assert_eq!(passed_us(&cluster), [0, expected, expected]);
    }
}

#[test]
fn the_next_leader_counts_the_time_since_the_last_tick() {
    let mut cluster = elected(3, options);
    observe(&mut cluster, 0, None);
    cluster.propose(cluster.leader(), 1, "first");
    cluster.advance(5 * SECOND);
    cluster.crash(cluster.leader());
    cluster.advance(5 * SECOND);
    cluster.propose(cluster.leader(), 2, "second");
    assert_eq!(passed_us(&cluster), [0, 10 * SECOND]);
}

/// A member that receives a tick late, and then leads, counts from later than the others do.
#[test]
fn after_no_command_does_the_agreed_time_run_ahead() {
    for seed in 0..60_u64 {
        let mut cluster = elected(3, options);
        cluster.random = seed;
        let mut sent_at = Vec::new();
        for _ in 0..60 {
            observe(&mut cluster, 0, None);
            let random = cluster.moment().random;
            let id = 1 + random / 8 % 3;
            let is_up = |id| cluster.members[&id].node.is_some();
            match random % 8 {
                0 | 1 if (1..=3).all(is_up) => cluster.kill(id),
                2 if !is_up(id) => cluster.start(id),
                3..6 if is_up(id) => {
                    let number = sent_at.len();
                    sent_at.push(cluster.now);
                    cluster.propose(id, number as u64, number.to_string().leak());
                }
                _ => cluster.advance([300, 900, 3 * SECOND][random as usize / 24 % 3]),
            }
        }
        cluster.advance(5 * SECOND);
        // The earliest true time at which a timer may count the agreed time as reached.
        let mut earliest_us = None;
        for entry in &cluster.members[&cluster.leader()].disk.entries {
            if let Some(tick) = tick_in(entry) {
                earliest_us = Some(earliest_us.unwrap_or(0) + tick.passed.as_micros() as u64);
                assert!(earliest_us <= Some(tick.since_epoch.as_micros() as u64), "seed {seed}");
            } else if let Some(command) = command_in(entry) {
                let sent_at = sent_at[str::from_utf8(&command).unwrap().parse::<usize>().unwrap()];
                earliest_us = Some(earliest_us.expect("a tick comes first").max(sent_at - 1_000));
            }
        }
    }
}
