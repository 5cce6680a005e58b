//! Stories: each text file beside this one describes what a few members do, step by step.
//!
//! A line that begins with `>` is a command (`world/commands.rs` lists them). The lines below it
//! are the output. `#` begins a comment. Run
//! `UPDATE_STORIES=1 cargo test -p driftless-raft stories` to update the output, and check
//! the difference before you commit it.

pub(crate) mod world;

use std::fmt::Write as _;
use std::path::PathBuf;
use world::World;

fn replay(text: &str) -> String {
    let mut world = World::default();
    let mut actual = String::new();
    for line in text.lines().filter(|line| !line.starts_with("  ")) {
        writeln!(actual, "{line}").unwrap();
        if let Some(command) = line.strip_prefix("> ") {
            world.execute(command);
            for output in world.output.drain(..) {
                writeln!(actual, "  {output}").unwrap();
            }
        }
    }
    actual
}

fn check(name: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("tests/stories/{name}.txt"));
    let expected = std::fs::read_to_string(&path).unwrap();
    let actual = replay(&expected);
    if std::env::var_os("UPDATE_STORIES").is_some() {
        std::fs::write(&path, actual).unwrap();
        return;
    }
    for (number, (actual, expected)) in actual.lines().zip(expected.lines()).enumerate() {
        assert_eq!(actual, expected, "{name}.txt, line {}", number + 1);
    }
    assert_eq!(actual, expected, "the end of {name}.txt differs");
}

macro_rules! stories {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            check(stringify!($name));
        })*

        #[test]
        fn every_story_file_is_listed() {
            let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/stories");
            let mut found: Vec<_> = std::fs::read_dir(folder)
                .unwrap()
                .map(|entry| entry.unwrap().file_name().into_string().unwrap())
                .filter_map(|name| Some(name.strip_suffix(".txt")?.to_owned()))
                .collect();
            found.sort();
            let mut listed = [$(stringify!($name)),*];
            listed.sort_unstable();
            assert_eq!(found, listed);
        }
    };
}

stories! {
    election
    figure_7
    figure_8
    figure_8_e
    vote_survives_crash
    pre_vote
    stickiness
    broken_link
    partition
    backtracking
    lost_messages
    pipelining
    slow_disk
    read_index
    read_quorum
    snapshot
    restart
    alone
    membership
    joint
    learner
    witness
    witness_waits
    witness_in_sync
    zones
    quiesce
    quiesce_learner
    remove_leader
    remove_leader_of_two
    membership_reverted
    change_refused
    transfer
    transfer_refused
    transfer_fails
    transfer_lost
    election_rank
    disk_stall
    lost_disk
    lost_disk_does_not_vote
    readmit_learner
    readmit_removed
    readmit_stored
    snapshot_in_pieces
    lease
    lease_dropped
    lease_after_restart
    lease_outlives_term
    lease_promise_after_leap
    lease_of_removed_leader
    lease_of_first_leader
    read_deadline
    delegate
    delegate_declined
    delegate_leader_lost
    delegate_demotes_candidate
    found_old_term_counted
    found_removed_leader_counted
    found_late_snapshot
}
