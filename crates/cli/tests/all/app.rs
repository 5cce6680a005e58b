//! `driftless app`, with members of an application that sets no option for it. Each member is a
//! process of this test program.

use crate::common::{
    DRIFTLESS, Process, TIMEOUT, command, driftless, eventually, failed, report_skipped, succeeded,
};
use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless::{Builder, Bytes, NodeId};
use driftless_harness::Cluster;
use std::fs::{self, Permissions};
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;
use std::{env, thread};
use tokio::time::Instant;

/// Appends each command to its state, and replies with the length. `block` never returns.
#[derive(Default)]
struct Journal(Vec<u8>);

impl StateMachine for Journal {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let append = |command: &Bytes| {
            if command == "block" {
                println!("blocked");
                thread::sleep(Duration::MAX);
            }
            self.0.extend_from_slice(command);
            self.0.len().to_string().into()
        };
        batch.commands.iter().map(append).collect()
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(io::Cursor::new(self.0.clone()))
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.snapshot())
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        self.0.clear();
        snapshot.read_to_end(&mut self.0)?;
        Ok(())
    }
}

/// The application. It proposes each line of its input, and exits as soon as its member stops.
fn run_member(id: &str) -> ! {
    let [directory, peers] = ["APP_DIRECTORY", "APP_PEERS"].map(|name| env::var(name).unwrap());
    let mut builder =
        Builder::new(NodeId(id.parse().unwrap()), "app", directory, Journal::default())
            .members(peers.split(','))
            .election_timeout(Duration::from_millis(500));
    if let Ok(file) = env::var("APP_EXPORT") {
        builder = builder.start_from(file);
    }
    let member = builder.start().unwrap();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let handle = member.handle();
    println!("started");
    thread::spawn(move || {
        for line in io::stdin().lines() {
            let proposed = handle.propose(line.unwrap().into(), Instant::now() + TIMEOUT);
            println!("{}", str::from_utf8(&runtime().block_on(proposed).unwrap().reply).unwrap());
        }
        std::process::exit(0);
    });
    let ended = runtime().block_on(member.wait());
    std::process::exit(ended.is_err_and(|failure| !failure.is_removal()).into())
}

struct Site {
    cluster: Cluster,
}

impl Site {
    fn new(members: usize) -> Self {
        Self { cluster: Cluster::of(members) }
    }

    /// The path of member 1 is too long for a socket address.
    fn directory(&self, id: usize) -> PathBuf {
        self.cluster.home().join(id.to_string().repeat(if id == 1 { 200 } else { 1 }))
    }

    fn member(&self, program: &Path, id: usize) -> Command {
        let mut member = command(program);
        member.args(["--exact", "--nocapture", "app::a_lost_disk_is_replaced"]);
        member.env("APP_MEMBER", id.to_string()).env("APP_PEERS", self.cluster.peers());
        member.env("APP_DIRECTORY", self.directory(id));
        member
    }

    fn start(&self, id: usize) -> Process {
        start(&mut self.member(&env::current_exe().unwrap(), id))
    }

    fn app(&self, id: usize, words: &[&str]) -> Output {
        let mut app = command(DRIFTLESS);
        app.arg("app").args(words).arg("--data-dir").arg(self.directory(id)).output().unwrap()
    }

    /// Waits until the status of member `id` contains `words`.
    fn expect_status(&self, id: usize, words: &str) -> String {
        eventually(words, || {
            Some(succeeded(&self.app(id, &["status"]))).filter(|it| it.contains(words))
        })
    }

    /// Waits until member `id` shows `words` in the row of `member`.
    fn expect_row(&self, id: usize, member: usize, words: &str) {
        let is_it = |row: &str| row.starts_with(&format!("{member} ")) && row.contains(words);
        eventually(words, || self.expect_status(id, "").lines().any(is_it).then_some(()));
    }
}

fn start(member: &mut Command) -> Process {
    let mut process = Process::spawn_interactive(member);
    process.expect("started");
    process
}

#[test]
fn a_lost_disk_is_replaced() {
    if let Ok(id) = env::var("APP_MEMBER") {
        run_member(&id);
    }
    let site = Site::new(3);
    let [mut first, second, mut third] = [1, 2, 3].map(|id| site.start(id));
    assert_eq!(third.ask("abc"), "3");
    site.expect_row(1, 3, "  connected");
    site.expect_row(2, 3, "  connected");
    assert!(failed(&site.app(3, &["replace-disk"]), 1).contains("is not empty"));
    drop(third);
    fs::remove_dir_all(site.directory(3)).unwrap();
    assert!(failed(&site.app(3, &["replace-disk"]), 1).contains("does not exist"));
    fs::create_dir(site.directory(3)).unwrap();
    succeeded(&site.app(3, &["replace-disk"]));
    succeeded(&site.app(3, &["replace-disk"]));

    // The member stays a replacement when it restarts.
    drop(site.start(3));
    let mut third = site.start(3);
    site.expect_status(3, "run `driftless app readmit 3` on another member");
    assert!(failed(&site.app(3, &["readmit", "3"]), 1).contains("on another member"));
    assert_eq!(first.ask("d"), "4");
    let follower = if site.expect_status(1, "").contains("leader      1") { 2 } else { 1 };
    site.expect_row(follower, 3, "has a new disk");
    succeeded(&site.app(follower, &["readmit", "3"]));
    succeeded(&site.app(follower, &["readmit", "3"]));

    drop(second);
    assert_eq!(third.ask("e"), "5", "member 3 has the state, and is part of the quorum");
}

#[test]
fn the_leadership_moves_and_members_are_removed_while_a_quorum_remains() {
    let site = Site::new(4);
    let [mut first, mut second, mut third, fourth] = [1, 2, 3, 4].map(|id| site.start(id));
    first.ask("a");
    let lead = |to: usize| {
        eventually("the leader transfers", || {
            let moves = |id| site.app(id, &["move-leader", &to.to_string()]).status.success();
            (1..=4).any(moves).then_some(())
        });
    };
    lead(1);
    lead(2);
    eventually("a follower names the leader", || {
        lead(2);
        let refusal = site.app(3, &["move-leader", "4"]).stderr;
        let leader = format!("on member 2 at {}", site.cluster.member(2).peer_address);
        String::from_utf8_lossy(&refusal).contains(&leader).then_some(())
    });
    assert!(failed(&site.app(1, &["remove", "9"]), 1).contains("are 1, 2, 3, 4"));
    failed(&site.app(1, &["remove", "n2"]), 2);

    (1..=4).filter(|id| *id != 2).for_each(|id| site.expect_row(2, id, "  connected"));
    assert!(succeeded(&site.app(2, &["remove", "2"])).contains("Member 2 is removed"));
    assert!(second.ended().success());
    assert!(failed(&site.app(2, &["status"]), 3).contains("has no socket"));

    first.ask("b");
    drop(fourth);
    assert!(failed(&site.app(4, &["status"]), 3).contains("does not run"));
    site.expect_row(1, 4, "not connected");
    assert!(failed(&site.app(1, &["remove", "3"]), 1).contains("no quorum"));
    succeeded(&site.app(1, &["remove", "4"]));
    succeeded(&site.app(1, &["remove", "4"]));
    succeeded(&site.app(1, &["remove", "3"]));
    eventually("member 3 stops", || third.status());
    assert!(failed(&site.app(1, &["remove", "1"]), 1).contains("no voters"));
    assert_eq!(first.ask("c"), "3");
}

#[test]
fn a_new_cluster_starts_from_an_export() {
    let (old, new) = (Site::new(1), Site::new(1));
    let mut member = old.start(1);
    assert_eq!(member.ask(&"x".repeat(1_000_000)), "1000000");
    let file = old.cluster.home().join("export");
    succeeded(&old.app(1, &["export", file.to_str().unwrap()]));
    let nowhere = file.join("nowhere");
    assert!(failed(&old.app(1, &["export", nowhere.to_str().unwrap()]), 1).contains("nowhere"));

    let mut restored = start(new.member(&env::current_exe().unwrap(), 1).env("APP_EXPORT", file));
    assert_eq!(restored.ask("y"), "1000001");
}

#[test]
fn an_export_that_is_cut_off_leaves_no_file() {
    let site = Site::new(1);
    fs::create_dir(site.directory(2)).unwrap();
    let listener = UnixListener::bind(site.directory(2).join("admin.sock")).unwrap();
    let member = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.write_all(b"driftless admin 1\nexport 1 7 4 0\n\x02\0\0\0ab").unwrap();
        BufReader::new(stream).read_line(&mut String::new()).unwrap();
    });
    let file = site.cluster.home().join("export");
    assert!(failed(&site.app(2, &["export", file.to_str().unwrap()]), 3).contains("closed"));
    member.join().unwrap();
    assert_eq!(fs::read_dir(site.cluster.home()).unwrap().count(), 1);
}

#[test]
fn status_answers_beside_bad_clients_and_while_apply_is_blocked() {
    let site = Site::new(3);
    let [mut first, _second, _third] = [1, 2, 3].map(|id| site.start(id));
    first.ask("a");
    let connect = || UnixStream::connect(site.directory(2).join("admin.sock")).unwrap();
    let _silent = connect();
    for input in [&b"\n"[..], b"remove\n", b"remove 3", b"\xff\xfe\n", &[b'x'; 256]] {
        let (mut stream, mut reply) = (connect(), Vec::new());
        stream.write_all(input).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        stream.read_to_end(&mut reply).unwrap();
        assert!(reply.starts_with(b"driftless admin 1\nrefused\n"), "{input:?}");
    }
    let metrics = succeeded(&site.app(2, &["metrics"]));
    assert!(metrics.contains("\ndriftless_comparison_verdict{verdict=\"diverged\"} 0\n"));
    site.expect_status(2, "comparison  confirmed");

    assert_eq!(first.ask("block"), "blocked");
    site.expect_status(1, "the consensus thread has been blocked");
    succeeded(&site.app(1, &["metrics"]));
}

#[test]
fn a_member_replaces_a_stale_socket_and_starts_if_it_cannot_create_one() {
    let site = Site::new(1);
    drop(site.start(1));
    let member = site.start(1);
    site.expect_status(1, "leader      1");
    assert_eq!(succeeded(&site.app(1, &["move-leader", "1"])), "Member 1 is the leader.\n");
    drop(member);

    let socket = site.directory(1).join("admin.sock");
    fs::remove_file(&socket).unwrap();
    fs::write(&socket, "not a socket").unwrap();
    assert_eq!(site.start(1).ask("a"), "1");
    assert_eq!(fs::read(&socket).unwrap(), b"not a socket");
    assert!(failed(&site.app(1, &["status"]), 3).contains("has no socket"));
    assert!(failed(&site.app(2, &["status"]), 1).contains("not the data directory"));
}

#[test]
fn the_server_has_no_admin_socket() {
    let cluster = crate::common::cluster::Cluster::of_one();
    assert!(!cluster.files("n1").join("admin.sock").exists());
    let directory = cluster.data_dir("n1");
    let output = driftless(["app", "status", "--data-dir", directory.to_str().unwrap()]);
    assert!(failed(&output, 1).contains("use `driftless status`"));
}

#[test]
fn only_the_user_of_the_member_and_root_are_served() {
    const USER: u32 = 61_234;
    if !rustix::process::geteuid().is_root() {
        return report_skipped("only root can start processes of other users");
    }
    let site = Site::new(1);
    let (home, directory) = (site.cluster.home(), site.directory(1));
    let set_mode = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode));
    set_mode(home, 0o755).unwrap();
    fs::create_dir(&directory).unwrap();
    chown(&directory, Some(USER), Some(USER)).unwrap();
    // Other users may have no access to the build directory.
    let [application, program] = [env::current_exe().unwrap(), DRIFTLESS.into()].map(|built| {
        let copy = home.join(built.file_name().unwrap());
        succeeded(&command("cp").arg(built).arg(&copy).output().unwrap());
        copy
    });
    let mut member = start(site.member(&application, 1).uid(USER).gid(USER));
    member.ask("a");
    let status = |user| {
        let mut app = command(&program);
        app.args(["app", "status", "--data-dir"]).arg(&directory).uid(user).gid(user);
        app.output().unwrap()
    };
    let (socket, file) = (directory.join("admin.sock"), home.join("export"));
    let access = |path| fs::metadata(path).map(|it| (it.uid(), it.mode() & 0o777)).unwrap();
    assert_eq!(access(&socket), (USER, 0o600));
    succeeded(&status(USER));
    assert!(failed(&status(USER + 1), 1).contains("permission denied"));
    set_mode(&directory, 0o755).and_then(|()| set_mode(&socket, 0o666)).unwrap();
    assert!(failed(&status(USER + 1), 1).contains("permission denied"));

    succeeded(&site.app(1, &["export", file.to_str().unwrap()]));
    assert_eq!(access(&file), (0, 0o600));
}
