//! One table in SQLite, replicated by Driftless and by hiqlite. Three processes run on this machine, and the callers are
//! tasks in the leader's process.
//!
//!     sqlite inserts [ROUNDS]
//!     sqlite distant [ROUNDS]
//!     sqlite large MEGABYTES [ROUNDS]
//!
//! The program of the package in `hiqlite/` must be in the same folder.

mod member;
mod relay;
mod with_driftless;

use driftless_harness::Cluster;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const SYSTEMS: [&str; 4] = ["driftless-unconfirmed", "driftless", "hiqlite-synced", "hiqlite"];

/// The round trip between distant members.
const ROUND_TRIP: Duration = Duration::from_millis(2);

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let rounds = |rest: &[&str]| rest.first().map_or(3, |it| number(it));
    match arguments[..] {
        ["member", system, id, peers, listen, is_replacement] => {
            let runtime = tokio::runtime::Runtime::new().expect("a runtime");
            let id = number(id);
            let is_replacement = is_replacement == "true";
            if system == "driftless" {
                let started = with_driftless::start::<true>(id, peers, listen, is_replacement);
                member::answer(&runtime, started);
            } else {
                let started = with_driftless::start::<false>(id, peers, listen, is_replacement);
                member::answer(&runtime, started);
            }
        }
        ["inserts", ref rest @ ..] => compare(rounds(rest), &SYSTEMS, false, inserts),
        ["distant", ref rest @ ..] => compare(rounds(rest), &SYSTEMS[..2], true, inserts),
        ["large", size, ref rest @ ..] => {
            compare(rounds(rest), &SYSTEMS[1..3], false, |it| large(it, number(size)));
        }
        _ => eprintln!("usage: sqlite inserts|distant [ROUNDS] | sqlite large MEGABYTES [ROUNDS]"),
    }
}

type Figures = Vec<(String, f64)>;

/// Lets the systems take turns, and prints the median of each figure.
fn compare(
    rounds: u64,
    systems: &[&'static str],
    is_distant: bool,
    measure: impl Fn(&mut Members) -> Figures,
) {
    let only = std::env::var("SYSTEMS").ok();
    let is_chosen =
        |system: &&str| only.as_ref().is_none_or(|only| only.split(',').any(|it| it == *system));
    let systems: Vec<&str> = systems.iter().copied().filter(is_chosen).collect();
    let (mut names, mut results) = (Vec::new(), BTreeMap::<_, Vec<f64>>::new());
    for system in (0..rounds).flat_map(|_| &systems) {
        for (name, figure) in measure(&mut Members::start(system, is_distant)) {
            eprintln!("{system}: {name}: {figure:.1}");
            if !names.contains(&name) {
                names.push(name.clone());
            }
            results.entry((name, *system)).or_default().push(figure);
        }
    }

    println!("| figure | {} |\n|---|{}", systems.join(" | "), "--:|".repeat(systems.len()));
    for name in names {
        let mut median = |system: &&'static str| {
            let Some(figures) = results.get_mut(&(name.clone(), *system)) else {
                return String::new();
            };
            figures.sort_by(f64::total_cmp);
            format!("{:.1}", figures[figures.len() / 2])
        };
        println!(
            "| {name} | {} |",
            systems.iter().map(&mut median).collect::<Vec<_>>().join(" | ")
        );
    }
}

fn inserts(members: &mut Members) -> Figures {
    let mut figures = Figures::new();
    for callers in [1, 64, 1024] {
        let [rate, p99_ms, _] = members.ask_leader(&format!("insert {callers} 3"));
        figures.push((format!("inserts/s, {callers} callers"), rate));
        figures.push((format!("their 99th percentile in ms, {callers} callers"), p99_ms));
    }
    figures
}

fn large(members: &mut Members, megabytes: u64) -> Figures {
    let mut figures = Figures::new();
    let mut note = |name: &str, figure| figures.push((name.to_owned(), figure));
    members.ask_leader(&format!("fill {megabytes}"));
    note("longest wait of an insert in ms, 64 callers", members.ask_leader("insert 64 5")[2]);
    for id in 1..=3 {
        members.ask(id, "shorten-log");
    }
    note("linearizable queries/s, 1 caller", members.ask_leader("query 1 2")[0]);
    note("linearizable queries/s, 64 callers", members.ask_leader("query 64 2")[0]);

    if members.system == "driftless" {
        note("longest wait in ms during an export", members.ask_leader("insert-during-export")[2]);
    }
    note("restart after a kill in ms", members.restart_follower(false));
    if members.system == "driftless" {
        // The member that has restarted asks for a comparison.
        note(
            "longest wait in ms during a comparison",
            members.ask_leader("insert-during-comparison")[2],
        );
    }
    note("member with an empty disk in ms", members.restart_follower(true));
    figures
}

struct Members {
    system: &'static str,
    cluster: Cluster,
    /// Whether a relay has the address of each member, which listens at its address for clients instead.
    is_distant: bool,
}

impl Members {
    fn start(system: &'static str, is_distant: bool) -> Self {
        let mut members = Self { system, cluster: Cluster::of(3), is_distant };
        for member in members.cluster.members().iter().filter(|_| is_distant) {
            relay::start(&member.peer_address, member.client_address.clone(), ROUND_TRIP / 2);
        }
        (1..=3).for_each(|id| members.start_member(id, false));
        members.ask_leader("create");
        members.ask_leader("insert 8 1");
        members
    }

    fn start_member(&mut self, id: usize, is_replacement: bool) {
        let mut program = std::env::current_exe().expect("this program");
        let own_addresses = if !self.system.starts_with("driftless") {
            program.set_file_name("hiqlite-member");
            self.cluster.clients()
        } else if self.is_distant {
            self.cluster.member(id).client_address.clone()
        } else {
            self.cluster.member(id).peer_address.clone()
        };

        let (id_text, peers) = (id.to_string(), self.cluster.peers());
        let arguments =
            ["member", self.system, &id_text, &peers, &own_addresses, &is_replacement.to_string()];
        let command = self.cluster.command(program, &arguments);
        self.cluster.start_interactive(id, command);
    }

    /// A member answers within a second, because the harness does not wait long for a line.
    fn ask(&mut self, id: usize, request: &str) -> [f64; 3] {
        let process = self.cluster.process(id);
        let mut line = process.ask(request);
        while !line.starts_with("done") {
            line = process.ask("wait");
        }
        let mut numbers = line.split(' ').skip(1).map(|it| it.parse().expect("a figure"));
        [(); 3].map(|()| numbers.next().expect("three figures"))
    }

    fn leader(&mut self) -> usize {
        let running: Vec<usize> = self.cluster.running().map(|(id, _)| id).collect();
        let leader = running.into_iter().cycle().find(|id| self.ask(*id, "leads")[0] > 0.0);
        leader.expect("a member runs")
    }

    fn ask_leader(&mut self, request: &str) -> [f64; 3] {
        let leader = self.leader();
        self.ask(leader, request)
    }

    /// The time from the start of a follower until its own database has a row that it has missed.
    fn restart_follower(&mut self, loses_disk: bool) -> f64 {
        // hiqlite's first member would begin a new cluster.
        let id = if self.leader() == 3 { 2 } else { 3 };
        self.cluster.kill(id);
        if loses_disk {
            std::fs::remove_dir_all(self.cluster.data_dir(id)).expect("the member has a directory");
        }
        let last_row = self.ask_leader("insert-one")[0];
        std::thread::sleep(Duration::from_secs(1));

        let began = Instant::now();
        self.start_member(id, loses_disk);
        self.ask(id, &format!("await-row {last_row}"));
        began.elapsed().as_secs_f64() * 1e3
    }
}
