//! The program, with real files and sockets.

use crate::bank::{Bank, Command};
use driftless::internal::{Request, export, mark_for_restore};
use driftless::{CallError, Client};
use driftless_harness::{
    Cluster, Process, eventually, report_skipped, skip_without_linux, skip_without_unix,
};
use driftless_sqlite::Sqlite;
use driftless_sqlite::rusqlite::{Connection, OpenFlags};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use std::{fs, io, thread};

const BANK: &str = env!("CARGO_BIN_EXE_bank");

fn serve(cluster: &Cluster, program: &str, id: usize) -> Process {
    let (id, clients) = (id.to_string(), &cluster.member(id).client_address);
    Process::spawn(cluster.command(BANK, &[program, &id, &cluster.peers(), clients, &id]))
}

/// The output of a client, or its error.
fn ask(cluster: &Cluster, request: &str) -> String {
    let (clients, mut words) = (cluster.clients(), request.split(' ').collect::<Vec<_>>());
    words.insert(1, &clients);
    let output = cluster.command(BANK, &words).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap().trim().to_owned()
}

/// Exports the state of a member, as `driftless app export` does, and opens the file with SQLite.
fn backup(cluster: &Cluster, directory: &Path) -> Connection {
    let file = cluster.home().join("backup");
    eventually("the member exports", || export(directory, Request::Export, &file).ok());
    Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap()
}

#[test]
fn the_guide_shows_this_program() {
    let guide = concat!(
        include_str!("../../../../docs/library/sqlite.md"),
        include_str!("../../../../docs/library/releases.md")
    )
    .replace('\r', "");
    let words = |text: &str| text.split_whitespace().collect::<String>();
    let sources = [
        include_str!("../../src/bank.rs"),
        include_str!("../../src/dated.rs"),
        include_str!("../../src/main.rs"),
        include_str!("refusals.rs"),
        include_str!("simulated.rs"),
        include_str!("without_cluster.rs"),
    ];
    let blocks: Vec<_> = guide
        .split("```rust,ignore\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next())
        .collect();
    assert!(blocks.len() >= 4);
    for block in blocks {
        assert!(sources.iter().any(|source| words(source).contains(&words(block))), "{block}");
    }
}

#[cfg(unix)]
#[test]
fn a_member_saves_its_state_and_exits_after_a_signal() {
    use driftless_harness::{Signal, signal};

    let cluster = Cluster::of(1);
    let last_saved = || {
        let status = driftless::internal::ask(&cluster.data_dir(1), Request::Status).unwrap();
        let entry = status.lines().find_map(|line| line.split_once(", snapshot "));
        entry.unwrap().1.parse::<u64>().unwrap_or(0)
    };
    let mut saved = 0;
    for (name, stop) in [("alice", Signal::TERM), ("bob", Signal::INT)] {
        let mut member = serve(&cluster, "serve", 1);
        ask(&cluster, &format!("open {name} 100"));
        assert!(last_saved() >= saved);
        saved = last_saved() + 2;

        signal(member.pid(), stop);
        assert!(member.ended().success());
    }
}

#[test]
fn the_guide_leads_to_three_processes_a_new_column_and_a_backup() {
    if skip_without_unix("the export uses the socket of `driftless app`") {
        return;
    }
    let cluster = Cluster::of(3);
    let mut members: Vec<_> = (1..=3).map(|id| serve(&cluster, "serve", id)).collect();
    assert_eq!([ask(&cluster, "open alice 100"), ask(&cluster, "open bob 0")], ["1", "2"]);
    assert_eq!(ask(&cluster, "transfer alice bob 30"), "1");
    assert_eq!(
        ask(&cluster, "transfer alice bob 71"),
        "error: CHECK constraint failed: balance >= 0"
    );
    assert_eq!(ask(&cluster, "balance bob"), "30");

    for id in 1..=3 {
        assert_eq!(ask(&cluster, "transfer alice bob 1"), (1 + id).to_string());
        members[id - 1].kill();
        members[id - 1] = serve(&cluster, "serve-dated", id);
    }
    let dated = "SELECT count(*), count(made_at) FROM transfers";
    let count = |cluster: &Cluster| {
        backup(cluster, &cluster.data_dir(1)).query_row(dated, [], |row| row.try_into())
    };
    assert_eq!(eventually("the members migrate", || count(&cluster).ok()), (4, 0));
    assert_eq!(ask(&cluster, "transfer alice bob 1"), "5");
    assert_eq!(count(&cluster), Ok((5, 1)));

    let restored = Cluster::of(3);
    let restore = |id| {
        fs::create_dir(restored.data_dir(id)).unwrap();
        mark_for_restore(&restored.data_dir(id), &cluster.home().join("backup")).unwrap();
        serve(&restored, "serve-dated", id)
    };
    let _members: Vec<_> = (1..=3).map(restore).collect();
    assert_eq!(
        [ask(&restored, "transfer alice bob 1"), ask(&restored, "balance bob")],
        ["6", "35"]
    );
}

/// Clients whose transfers have unique amounts.
#[derive(Default)]
struct Load {
    /// The number of each transfer that was acknowledged, by its amount. `None`: it was refused for certain.
    results: Mutex<BTreeMap<u32, Option<i64>>>,
    stops: AtomicBool,
}

impl Load {
    /// Runs `faults` under load. Then each of the members in `directories` must have each acknowledged transfer once.
    fn check(
        cluster: &Cluster,
        directories: impl Fn(usize) -> PathBuf,
        faults: impl FnOnce(&Self),
    ) {
        for name in ["0", "1"] {
            eventually("the cluster serves", || {
                ask(cluster, &format!("open {name} 4000000000")).parse::<u8>().ok()
            });
        }
        let load = Self::default();
        thread::scope(|scope| {
            let _stop = Stop(&load.stops);
            for first in 1..=8 {
                let load = &load;
                scope.spawn(move || load.run(cluster, first));
            }
            load.wait_for(50);
            faults(&load);
            load.wait_for(50);
        });

        for id in 1..=3 {
            let backup = backup(cluster, &directories(id));
            let mut all = backup.prepare("SELECT amount, id FROM transfers").unwrap();
            let mut stored = BTreeMap::<u32, i64>::new();
            for row in all.query_map([], |row| row.try_into()).unwrap() {
                let (amount, number) = row.unwrap();
                assert_eq!(stored.insert(amount, number), None, "{amount} was transferred twice");
            }
            for (amount, number) in &*load.results.lock().unwrap() {
                assert_eq!(
                    stored.get(amount),
                    number.as_ref(),
                    "the transfer of {amount} at member {id}"
                );
            }
            let fits = "SELECT min(balance - 4000000000 = (SELECT total(iif(target = name, amount, -amount)) FROM transfers)) FROM accounts";
            assert_eq!(backup.query_row(fits, [], |row| row.get(0)), Ok(true));
        }
    }

    #[tokio::main(flavor = "current_thread")]
    async fn run(&self, cluster: &Cluster, first: u32) {
        let client = Client::<Sqlite<Bank>>::connect("bank", cluster.clients()).await.unwrap();
        for amount in (first..).step_by(8).take_while(|_| !self.stops.load(Relaxed)) {
            let [from, to] = [first % 2, 1 - first % 2].map(|name| name.to_string());
            let result = match client.call(Command::Transfer { from, to, amount }).await {
                Ok(number) => Some(number),
                Err(CallError::Failed(why)) => panic!("a failure has become a reply: {why}"),
                Err(error) if error.may_be_done() => continue,
                Err(_) => None,
            };
            self.results.lock().unwrap().insert(amount, result);
        }
    }

    fn wait_for(&self, more: usize) {
        let count = || self.results.lock().unwrap().values().flatten().count();
        let wanted = count() + more;
        eventually("transfers are acknowledged", || (count() >= wanted).then_some(()));
    }
}

/// Stops the load also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

fn kill_under_load(rounds: u32) {
    if skip_without_unix("the export uses the socket of `driftless app`") {
        return;
    }
    let (cluster, mut random) = (Cluster::of(3), fastrand::Rng::with_seed(rounds.into()));
    let mut members: Vec<_> = (1..=3).map(|id| serve(&cluster, "serve", id)).collect();
    Load::check(
        &cluster,
        |id| cluster.data_dir(id),
        |load| {
            for _ in 0..rounds {
                let count = random.usize(1..=3);
                let victims = random.choose_multiple(1..=3, count);
                for id in &victims {
                    members[id - 1].kill();
                }
                for id in victims {
                    members[id - 1] = serve(&cluster, "serve", id);
                }
                load.wait_for(random.usize(1..300));
            }
        },
    );
}

#[test]
fn each_acknowledged_transfer_exists_once_after_kills() {
    kill_under_load(3);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn each_acknowledged_transfer_exists_once_after_many_kills() {
    kill_under_load(30);
}

#[cfg(unix)]
#[test]
fn the_guide_holds_tries_rolls_back_and_completes_a_release_under_load() {
    use driftless_harness::{Signal, signal};

    let cluster = Cluster::of(3);
    let app = |id, request| driftless::internal::ask(&cluster.data_dir(id), request);
    let until_status_has = |id, line: &str| {
        eventually(line, || app(id, Request::Status).ok().filter(|status| status.contains(line)))
    };
    let mut members: Vec<_> = (1..=3).map(|id| serve(&cluster, "serve", id)).collect();
    let mut restart = |id: usize, program, load: &Load| {
        eventually("the member may stop", || app(id, Request::MayStop).ok());
        signal(members[id - 1].pid(), Signal::TERM);
        assert!(members[id - 1].ended().success());
        members[id - 1] = serve(&cluster, program, id);
        eventually("all members are healthy", || app(id, Request::Check).ok());
        load.wait_for(20);
    };

    let release = |load: &Load| {
        restart(1, "serve-held", load);
        until_status_has(2, "upgrade     waits for members 2, 3 to run the newest program");
        let refusal = app(2, Request::CompleteUpgrade).unwrap_err().to_string();
        assert!(refusal.contains("member 2 does not run the newest program"), "{refusal}");

        for program in ["serve-held", "serve", "serve-held"] {
            (1..=3).for_each(|id| restart(id, program, load));
            until_status_has(1, "version     0 is agreed");
        }
        let guide = include_str!("../../../../docs/library/releases.md");
        let shown =
            guide.lines().filter(|it| it.starts_with("version  ") || it.starts_with("upgrade  "));
        let statuses = Vec::from_iter(shown.map(|line| until_status_has(1, line)));
        assert_eq!(statuses.len(), 2);
        let metrics = app(1, Request::Metrics).unwrap();
        for sample in ["app_version{member=\"3\"} 1", "upgrade_waiting{reason=\"operator\"} 1"] {
            assert!(metrics.contains(sample), "{metrics}");
        }

        let trial = app(1, Request::TryUpgrade).unwrap();
        assert!(trial.starts_with("The migration to version 1 has taken"), "{trial}");
        let dated =
            || backup(&cluster, &cluster.data_dir(1)).column_exists(None, "transfers", "made_at");
        assert_eq!(dated(), Ok(false));

        let is_follower =
            |id: &usize| !until_status_has(*id, "").contains(&format!("leader      {id},"));
        for id in (1..=3).filter(is_follower) {
            let reply = app(id, Request::CompleteUpgrade).unwrap();
            assert_eq!(reply, "The members have agreed on version 1.\n");
        }
        assert_eq!(dated(), Ok(true));
    };
    Load::check(&cluster, |id| cluster.data_dir(id), release);
}

fn fill_for_a_while(filler: &Path) {
    let (mut file, block) = (fs::File::create(filler).unwrap(), vec![1; 1 << 20]);
    let error = std::iter::repeat_with(|| file.write_all(&block)).find_map(Result::err).unwrap();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    drop(file);
    thread::sleep(Duration::from_secs(2));
    fs::remove_file(filler).unwrap();
}

/// Each member has a file system of its own, which another file fills for a while.
#[test]
#[ignore = "long: .ci/run runs it"]
fn each_acknowledged_transfer_exists_once_after_full_disks() {
    if skip_without_linux("a small file system") {
        return;
    }
    let cluster = Cluster::of(3);
    if !cluster.command("unshare", &["-rm", "true"]).status().is_ok_and(|status| status.success()) {
        return report_skipped("a small file system needs user namespaces");
    }
    let start = |id: usize| {
        let serve =
            format!("serve {id} {} {} {id}", cluster.peers(), cluster.member(id).client_address);
        let script = format!(
            "mkdir {id} && mount -t tmpfs -o size=300m,mode=700 none {id} && exec \"$0\" {serve}"
        );
        Process::spawn(cluster.command("unshare", &["-rm", "sh", "-c", &script, BANK]))
    };
    let members: Vec<_> = (1..=3).map(start).collect();
    let directory = |id: usize| PathBuf::from(format!("/proc/{}/cwd/{id}", members[id - 1].pid()));

    Load::check(&cluster, directory, |load| {
        for full in [&[1][..], &[2, 3], &[1, 2, 3]] {
            let fillers: Vec<_> = full.iter().map(|id| directory(*id).join("filler")).collect();
            // A member waits only for ten seconds, so none may wait while the other disks are filled.
            thread::scope(|scope| {
                for filler in &fillers {
                    scope.spawn(|| fill_for_a_while(filler));
                }
            });
            load.wait_for(100);
        }
    });
}
