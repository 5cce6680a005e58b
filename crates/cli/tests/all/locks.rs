//! `driftless lock` and `driftless elect` with a cluster of real processes.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, Process, command, is_alive, signal};
use rustix::process::Signal;
use std::io::Write as _;
use std::process::{Command, Stdio};

/// A command for the members that run now.
fn with(cluster: &Cluster, name: &str, arguments: &[&str]) -> Command {
    let mut with = command(DRIFTLESS);
    with.args([name, "--endpoints", &cluster.client().endpoints]).args(arguments);
    with
}

fn keys(cluster: &Cluster, prefix: &str) -> Vec<String> {
    let keys = cluster.exec(&["get", "--prefix", prefix, "--keys-only"]);
    keys.lines().map(str::to_owned).collect()
}

#[test]
fn a_command_runs_while_it_holds_the_lock() {
    let cluster = Cluster::of_three();
    let script = "echo $ETCD_LOCK_KEY $ETCD_LOCK_REV; exit 7";
    let output = with(&cluster, "lock", &["l", "sh", "-c", script]).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(7), "{text}");
    let (key, token) = text.trim().split_once(' ').expect("two variables");
    assert!(key.starts_with("l/") && token.parse::<u64>().unwrap() > 1, "{text}");
    assert_eq!(keys(&cluster, "l/"), [""; 0]);
    let output = with(&cluster, "lock", &["l", "/no/such/program"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(keys(&cluster, "l/"), [""; 0]);
}

/// Starts a child, an orphan and a process in a session of its own, which each print their ID.
const JOB: &str = "work='echo pid $$; exec sleep 60'
    (sh -c \"$work\" &)
    setsid sh -c \"$work\" &
    sh -c \"$work\"; true";

#[test]
fn all_processes_of_a_command_end_before_the_lock_is_left() {
    if driftless_harness::skip_without_linux("other systems let no program adopt orphans") {
        return;
    }
    driftless_harness::with_stretched_times(|stretch| {
        let ttl = (6 * stretch).to_string();
        let cluster = Cluster::of_three();
        for is_lost in [true, false] {
            let mut holder =
                Process::spawn(with(&cluster, "lock", &["--ttl", &ttl, "l", "sh", "-c", JOB]));
            let pids = [(); 3].map(|()| holder.expect("pid ")[4..].parse::<i32>().unwrap());
            if is_lost {
                cluster.exec(&["lease", "revoke", &keys(&cluster, "l/")[0][2..]]);
            } else {
                signal(holder.pid(), Signal::TERM);
            }
            crate::common::eventually("the holder ends", || {
                (!is_alive(holder.pid())).then_some(())
            });
            assert_eq!(pids.map(is_alive), [false; 3]);
            assert_eq!(holder.ended().code(), Some(if is_lost { 1 } else { 128 + 15 }));
        }
    });
}

#[test]
fn all_processes_of_a_command_end_when_the_holder_is_killed() {
    if driftless_harness::skip_without_linux("other systems let no program adopt orphans") {
        return;
    }
    let cluster = Cluster::of_one();
    let job = format!("echo guard $PPID; {JOB}");
    for (lock, is_guard_killed) in [("one", false), ("two", true)] {
        let mut holder =
            Process::spawn(with(&cluster, "lock", &["--ttl", "300", lock, "sh", "-c", &job]));
        let guard = holder.expect("guard ")[6..].parse().unwrap();
        let pids = [(); 3].map(|()| holder.expect("pid ")[4..].parse::<i32>().unwrap());
        let began = std::time::Instant::now();
        signal(if is_guard_killed { guard } else { holder.pid() }, Signal::KILL);
        crate::common::eventually("the processes end", || {
            (pids.map(is_alive) == [false; 3]).then_some(())
        });
        assert!(began.elapsed().as_secs() < 50, "they have ended by themselves");
    }
}

#[test]
fn a_command_can_read_from_the_terminal() {
    if !command("script").arg("--version").output().is_ok_and(|it| it.status.success()) {
        return driftless_harness::report_skipped("the terminal needs `script` from util-linux");
    }
    let cluster = Cluster::of_three();
    let endpoints = cluster.client().endpoints;
    let job = "read code </dev/tty; exit $code";
    let line = format!("'{DRIFTLESS}' lock --endpoints {endpoints} l sh -c '{job}'");
    let mut script = command("script");
    script.args(["-qec", &line, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut terminal = script.spawn().unwrap();
    terminal.stdin.as_ref().unwrap().write_all(b"7\n").unwrap();
    let status = crate::common::eventually("the command ends", || terminal.try_wait().unwrap());
    assert_eq!(status.code(), Some(7));
}

/// One client holds the lock and another waits while the leader is killed.
#[test]
fn waiting_survives_the_death_of_the_leader() {
    let mut cluster = Cluster::of_three();
    let mut holder = Process::spawn(with(&cluster, "lock", &["--ttl", "20", "l"]));
    holder.expect("l/");
    let mut waiter = Process::spawn(with(&cluster, "lock", &["--ttl", "20", "l"]));
    crate::common::eventually("the second client waits", || {
        (keys(&cluster, "l/").len() == 2).then_some(())
    });
    waiter.expect("lock l: waiting");
    let leader = cluster.leader();
    cluster.kill(&leader);
    cluster.exec(&["put", "k", "v"]);
    signal(holder.pid(), Signal::INT);
    assert!(holder.ended().success());
    waiter.expect("l/");
    assert_eq!(keys(&cluster, "l/").len(), 1);
    signal(waiter.pid(), Signal::TERM);
    assert!(waiter.ended().success());
    assert_eq!(keys(&cluster, "l/"), [""; 0]);
}

#[test]
fn others_see_the_leader_of_an_election() {
    let cluster = Cluster::of_three();
    let mut listener = Process::spawn(with(&cluster, "elect", &["--listen", "e"]));
    listener.expect("elect e: waiting");
    let mut first = Process::spawn(with(&cluster, "elect", &["e", "host-1"]));
    first.expect("host-1");
    listener.expect("host-1");
    let mut second = Process::spawn(with(&cluster, "elect", &["e", "host-2"]));
    crate::common::eventually("the second client waits", || {
        (keys(&cluster, "e/").len() == 2).then_some(())
    });
    second.expect("elect e: waiting");
    signal(first.pid(), Signal::TERM);
    second.expect("host-2");
    listener.expect("host-2");
    signal(second.pid(), Signal::TERM);
    assert!(second.ended().success());
}
