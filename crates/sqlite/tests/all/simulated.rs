//! An application in SQLite under the faults of the simulator.

use crate::support::{FAILING, FIRST, Notes, REBUILT, Step, rows, steps};
use driftless_sim::random::Random;
use driftless_sim::simulate;
use driftless_sqlite::Sqlite;
use std::ops::Range;
use std::time::Duration;

fn command(random: &mut Random) -> Vec<Step> {
    let (author, number) = (random.below(3), random.below(20));
    let mut command = steps(&match random.below(8) {
        0 => format!("INSERT INTO authors (name) VALUES ('{author}')"),
        1 => format!("INSERT OR ROLLBACK INTO numbers VALUES ({number}, random())"),
        2 => format!(
            "DELETE FROM numbers WHERE number < {number}; DELETE FROM notes WHERE id % 20 < {number}"
        ),
        3 => format!("INSERT INTO likes VALUES ('{author}'); DELETE FROM likes WHERE rowid > 5"),
        4 => "SELECT count(*) FROM search WHERE search MATCH 'raft'".into(),
        _ => format!(
            "INSERT INTO notes (author, text) VALUES ('{author}', 'raft') RETURNING id, token, made_at"
        ),
    });
    command.insert(0, Step::Emit(number));
    if random.chance(1, 5) {
        return vec![Step::After(Duration::from_millis(random.below(3000)), command)];
    }
    command
}

fn run<const VARIANT: usize>(seeds: Range<u64>) {
    let has_no_orphans = |notes: &Sqlite<Notes<VARIANT>>| {
        rows(notes, "SELECT id FROM notes WHERE author NOT IN (SELECT name FROM authors)")
            .is_ok_and(|it| it.is_empty())
    };
    simulate(seeds, command, has_no_orphans).unwrap();
}

#[test]
fn the_members_agree_through_crashes_power_cuts_and_lost_disks() {
    run::<FIRST>(0..4);
}

#[test]
fn the_members_agree_through_an_upgrade() {
    run::<REBUILT>(4..8);
}

/// The migration fails if an author has two notes, which depends on the run.
#[test]
fn the_members_agree_through_a_migration_that_may_fail() {
    run::<FAILING>(8..12);
}

/// `DRIFTLESS_TEST_SEEDS=FIRST..UNTIL` chooses other seeds.
fn chosen_seeds(usual: &str) -> Range<u64> {
    let chosen = std::env::var("DRIFTLESS_TEST_SEEDS").unwrap_or(usual.into());
    let (first, until) = chosen.split_once("..").unwrap();
    first.parse().unwrap()..until.parse().unwrap()
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn the_members_agree_in_many_runs() {
    run::<REBUILT>(chosen_seeds("100..200"));
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn the_members_agree_in_many_runs_whose_migration_may_fail() {
    run::<FAILING>(chosen_seeds("200..250"));
}
