//! The messages of `up`.

use super::event::ProcessExit;
use super::leadership::{LeaderChange, Leadership};
use super::recovery::Recovery;
use crate::failure::Failure;
use crate::output::{Table, print};
use driftless_torture::process::Launcher;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// Prints each event once.
pub(crate) struct Console<'a> {
    launcher: &'a Launcher,
    pids: Vec<Option<i32>>,
    began: Instant,
    leader_since: Option<Instant>,
    leader: Option<usize>,
    ready: bool,
    /// When the loss of each member's data was detected.
    lost: Vec<Option<Instant>>,
    removed: BTreeSet<usize>,
}

/// Prints a line with the time. `up` continues if its output is closed.
pub(crate) fn print_event(line: &str) {
    let _ = print(&format!("{}  {line}\n", time_of_day()));
}

impl<'a> Console<'a> {
    pub(crate) fn new(launcher: &'a Launcher) -> Self {
        let count = launcher.members.len();
        let members = if count == 1 { "1 member" } else { &format!("{count} members") };
        print_event(&format!("starting {members} in {}", launcher.directory.display()));
        Self {
            launcher,
            pids: vec![None; count],
            began: Instant::now(),
            leader_since: None,
            leader: None,
            ready: false,
            lost: vec![None; count],
            removed: BTreeSet::new(),
        }
    }

    /// The number of members that were not removed.
    fn present(&self) -> usize {
        self.launcher.members.len() - self.removed.len()
    }

    fn name(&self, at: usize) -> &str {
        &self.launcher.members[at].name
    }

    fn name_with_pid(&self, at: usize) -> String {
        match self.pids[at] {
            Some(pid) => format!("{} (pid {pid})", self.name(at)),
            None => self.name(at).to_owned(),
        }
    }

    /// Whether the cluster has been ready.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready
    }

    pub(crate) fn started(&mut self, at: usize, pid: i32) {
        self.pids[at] = Some(pid);
        if self.ready {
            print_event(&format!("{} was restarted", self.name_with_pid(at)));
        }
    }

    pub(crate) fn exited(&mut self, exit: &ProcessExit) {
        self.pids[exit.at] = None;
        if self.leader == Some(exit.at) {
            self.leader = None;
        }
        let ProcessExit { at, pid, reason, delay, .. } = exit;
        let name = self.name(*at);
        let delay = delay.as_secs_f64();
        print_event(&format!("{name} (pid {pid}) died: {reason}; restarting it in {delay} s"));
        let _ = print(&self.last_output(exit));
    }

    pub(crate) fn lost(&mut self, at: usize, is_damaged: bool) {
        if self.lost[at].is_some() {
            return;
        }
        self.lost[at] = Some(Instant::now());
        let directory = self.launcher.data_dir(&self.launcher.members[at]);
        let name = self.name_with_pid(at);
        let reason = if is_damaged { "damaged beyond repair" } else { "missing" };
        print_event(&format!("{name} lost its data: {} is {reason}", directory.display()));
    }

    pub(crate) fn unrecoverable(&mut self, at: usize, others_serve: bool) {
        let name = self.name(at);
        let what = match (self.launcher.members.len(), self.pids[at]) {
            (_, None) if others_serve => format!(
                "{name} cannot be recovered, because no other member on this machine can become \
                 the leader: restore its directory, or remove it with `driftless member remove \
                 {name}` and add another member"
            ),
            (1, Some(_)) => format!(
                "there is no other copy of the data: it is lost when {name} stops. Until then it \
                 can be read: back it up now"
            ),
            (_, Some(_)) => format!(
                "{name} cannot be replaced, because the other members are not a majority. It \
                 continues with its open files, and data that only {name} stores is lost when it \
                 stops: back it up now"
            ),
            (_, None) => format!(
                "{name} cannot be recovered, because the other members are not a majority: restore \
                 its directory. If that is impossible, stop `up` and see `driftless recover --help`"
            ),
        };
        print_event(&what);
    }

    pub(crate) fn replaced(&mut self, at: usize, moved_to: Option<&std::path::Path>) {
        if self.leader == Some(at) {
            self.leader = None;
        }
        let pid = self.pids[at].take();
        let name = self.name(at);
        let ended = match pid {
            Some(pid) => format!("its process (pid {pid}) was stopped; "),
            None => String::new(),
        };
        print_event(&format!(
            "{name}: {ended}restarting it with an empty directory; it does not vote until it has \
             caught up"
        ));
        if let Some(moved_to) = moved_to {
            print_event(&format!("the old data of {name} was moved to {}", moved_to.display()));
        }
    }

    pub(crate) fn recovered(&mut self, at: usize, recovery: Recovery) {
        let since = self.lost[at];
        let name = self.name(at);
        match recovery {
            Recovery::Readmitted => {
                print_event(&format!("{name} was re-admitted as a learner and receives the data"));
            }
            Recovery::Complete => {
                let took = since.map_or(0.0, |since| since.elapsed().as_secs_f64());
                print_event(&format!(
                    "{name} has caught up and votes again, {took:.1} s after the loss was detected"
                ));
                self.lost[at] = None;
            }
        }
    }

    pub(crate) fn removed(&mut self, at: usize) {
        self.pids[at] = None;
        self.removed.insert(at);
        let (name, member) = (self.name(at), &self.launcher.members[at]);
        print_event(&format!(
            "{name} was removed from the cluster and will not be restarted; its data in {} is no \
             longer needed",
            self.launcher.data_dir(member).display()
        ));
    }

    fn last_output(&self, exit: &ProcessExit) -> String {
        let mut words = String::new();
        for line in &exit.last_lines {
            writeln!(words, "    | {line}").expect("writing to a String");
        }
        if !words.is_empty() {
            let log = self.launcher.log_file(&self.launcher.members[exit.at]);
            words = format!("    the last lines of {}:\n{words}", log.display());
        }
        words
    }

    /// The error when the cluster cannot be started.
    pub(crate) fn startup_failure(&self, exit: &ProcessExit) -> Failure {
        Failure::new(format!(
            "{} failed {} times in a row at startup: {}\n{}",
            self.name(exit.at),
            exit.startup_failures,
            exit.reason,
            self.last_output(exit)
        ))
    }

    pub(crate) fn leadership(&mut self, change: &LeaderChange) {
        match *change {
            LeaderChange::Leader { at, term } => {
                self.leader = Some(at);
                print_event(&format!("{} is the leader in term {term}", self.name_with_pid(at)));
            }
            LeaderChange::NoLeader { answering } => {
                self.leader = None;
                let count = self.present();
                let majority = count / 2 + 1;
                print_event(&format!(
                    "there is no leader: {answering} of {count} members answer, {majority} are \
                     needed"
                ));
            }
        }
    }

    /// Prints how to use the cluster once it has a leader. Waits for all members to answer,
    /// but only for a few seconds.
    pub(crate) fn check_ready(&mut self, leadership: &Leadership) {
        if self.ready || !leadership.has_leader() {
            return;
        }
        let leader_since = *self.leader_since.get_or_insert_with(Instant::now);
        let all_answer = leadership.answering() == self.present();
        if !all_answer && leader_since.elapsed() < std::time::Duration::from_secs(3) {
            return;
        }
        self.ready = true;
        let took = self.began.elapsed().as_secs_f64();
        print_event(&format!("ready after {took:.1} s"));
        let _ = print(&self.usage_hints());
    }

    /// The page of a follower, if one runs: it still answers when the leader is killed.
    fn page_url(&self) -> String {
        let follower =
            (0..self.pids.len()).find(|&at| self.pids[at].is_some() && self.leader != Some(at));
        self.launcher.members[follower.or(self.leader).unwrap_or(0)].client_url()
    }

    fn usage_hints(&self) -> String {
        let mut table = Table::new(["MEMBER", "CLIENTS", "PEERS", "PID", "LOG"]);
        for (member, pid) in self.launcher.members.iter().zip(&self.pids) {
            table.row([
                member.name.clone(),
                member.endpoint(),
                format!("127.0.0.1:{}", member.peer_port),
                pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
                self.launcher.log_file(member).display().to_string(),
            ]);
        }
        let program = std::env::args().next().unwrap_or_else(|| "driftless".to_owned());
        let endpoints = self.launcher.endpoints();
        let flag = if endpoints.starts_with("127.0.0.1:2379") {
            String::new()
        } else {
            format!(" --endpoints {endpoints}")
        };
        let page = self.page_url();
        let mut text = format!(
            "\n{}\nWatch the cluster in a browser: {page}/\n\nTry in another terminal:\n  \
             {program} put{flag} greeting hello\n  \
             {program} get{flag} greeting\n  \
             {program} status{flag}\n  \
             ETCDCTL_API=3 etcdctl --endpoints={endpoints} get --prefix gre\n",
            table.render("  ")
        );
        if let Some((at, pid)) = self.leader.and_then(|at| Some((at, self.pids[at]?))) {
            let name = self.name(at);
            let then = match self.launcher.members.len() {
                1 => "it is restarted with all its data",
                2 => "there is no majority until it is restarted",
                _ => "another member is elected",
            };
            writeln!(text, "  kill -9 {pid}     # kills the leader, {name}: {then}")
                .expect("writing to a String");
        }
        text.push_str(
            "\nCtrl-C stops all members. Run the same command again to continue with the same \
             data.\n\n",
        );
        text
    }
}

/// The time of day in UTC.
fn time_of_day() -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let (hours, minutes, seconds) = (since / 3600 % 24, since / 60 % 60, since % 60);
    format!("{hours:02}:{minutes:02}:{seconds:02}Z")
}
