//! The cost of a command on three hosts, if each group has one command at a time. The tests count, and measure no time.

mod lockstep;

use driftless_node::raft::{GroupId, Role, Time};
use driftless_node::{ClientRequest, RequestToken};
use lockstep::{Hosts, Work};
use std::io::Write as _;

const GROUPS: u64 = 60;

const ALLOCATIONS_TEST: &str = "core::tests::a_command_needs_few_allocations";
/// Set when that test runs itself under Valgrind.
const ROUNDS: &str = "DRIFTLESS_COUNTED_ROUNDS";
/// The count is 49. Versions of the libraries may differ a little.
const ALLOCATIONS_MAX: u64 = 52;

/// Commits one command in each of the first `groups`.
fn round(hosts: &mut Hosts, groups: u64) -> Work {
    hosts.work = Work::default();
    for group in 0..groups {
        hosts.propose(GroupId(group), "a command".into());
    }
    hosts.settle();
    assert_eq!(hosts.work.answers, groups);
    std::mem::take(&mut hosts.work)
}

/// Hosts whose groups have had frequent commands.
fn busy_hosts() -> Hosts {
    let mut hosts = Hosts::start(GROUPS);
    for _ in 0..10 {
        // After such a pause, a leader holds back no commit notice.
        hosts.advance_ms(10);
        round(&mut hosts, GROUPS);
    }
    hosts
}

fn have_all_applied(hosts: &Hosts, group: u64) -> bool {
    hosts.nodes(GroupId(group)).all(|node| node.applied_position() == node.raft().last())
}

#[test]
fn a_command_needs_twelve_turns_and_six_frames() {
    let mut hosts = busy_hosts();
    // The leader proposes, learns of its own sync, commits, and answers. Each follower appends, acknowledges, learns
    // of the commit, and applies.
    let expected = Work {
        turns: 12 * GROUPS,
        frames: 6 * GROUPS,
        log_tasks: 3 * GROUPS,
        jobs: 3 * GROUPS,
        answers: GROUPS,
    };
    assert_eq!(round(&mut hosts, GROUPS), expected);
    assert_eq!(hosts.cached_bytes(), 0, "no follower lacks an entry");
}

#[test]
fn followers_of_busy_hosts_learn_of_a_commit_without_a_heartbeat() {
    let hosts = busy_hosts();
    assert!((0..GROUPS).all(|group| have_all_applied(&hosts, group)));
}

#[test]
fn requests_at_a_follower_do_not_wait_for_a_heartbeat() {
    let mut hosts = busy_hosts();
    let token = RequestToken(0);
    let deadline = Time(u64::MAX);
    hosts.request(GroupId(0), Role::Follower, ClientRequest::Read { token, deadline });
    hosts.request(
        GroupId(1),
        Role::Follower,
        ClientRequest::Propose { token, command: "forwarded".into(), deadline },
    );
    hosts.settle();
    assert_eq!(hosts.work.answers, 2);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_command_needs_few_allocations() {
    if let Ok(rounds) = std::env::var(ROUNDS) {
        let mut hosts = busy_hosts();
        for _ in 0..rounds.parse().unwrap() {
            round(&mut hosts, GROUPS);
        }
        return;
    }
    let (Some(of_start), Some(total)) = (count_allocations(0), count_allocations(10)) else {
        // The test runner would hide the output of `eprintln!`.
        return writeln!(std::io::stderr(), "SKIPPED: {ALLOCATIONS_TEST}: install valgrind")
            .unwrap();
    };
    let each = (total - of_start) / (10 * GROUPS);
    assert!((1..=ALLOCATIONS_MAX).contains(&each), "{each} allocations for each command");
}

/// The allocations of a process that runs this many rounds. `None` without Valgrind.
fn count_allocations(rounds: u64) -> Option<u64> {
    let output = std::process::Command::new("valgrind")
        .args(["--tool=dhat", "--dhat-out-file=/dev/null"])
        .arg(std::env::current_exe().unwrap())
        .args([ALLOCATIONS_TEST, "--exact", "--ignored"])
        .env(ROUNDS, rounds.to_string())
        .output()
        .ok()?;
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{printed}");
    // For example, "Total: 1,500 bytes in 20 blocks".
    let total = printed.lines().find(|line| line.contains("Total:")).unwrap();
    Some(total.split(' ').nth_back(1).unwrap().replace(',', "").parse().unwrap())
}
