//! The procedures of `docs/library/hosts.md`, with real processes under load. Each of them is interrupted once.

use crate::{Cluster, load};
use accounts::{Accounts, Deposit, SHARDS, shard_of};
use driftless::HostClient;
use driftless_harness::{Process, TIMEOUT, eventually, report_skipped};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{fs, thread};

pub(super) fn program() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_accounts")).with_file_name("driftless")
}

impl Cluster {
    fn data(&self, index: usize) -> PathBuf {
        self.hosts.home().join(format!("accounts-{}", index + 1))
    }

    pub(super) fn command(&self, index: usize, words: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.arg("app").args(words).arg("--data-dir").arg(self.data(index));
        command
    }

    /// Repeats `driftless app` until it succeeds, and returns its output.
    pub(super) fn app(&self, index: usize, words: &[&str]) -> String {
        eventually(&format!("{words:?} succeeds on host {}", index + 1), || {
            let output = self.command(index, words).output().unwrap();
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            println!("host {}: {words:?}: {text}", index + 1);
            output.status.success().then_some(text)
        })
    }

    /// Repeats `rebalance` until it has nothing left to do.
    pub(super) fn rebalance(&self, index: usize) {
        eventually("the hosts are balanced", || {
            self.app(index, &["status", "--check"]);
            self.app(index, &["rebalance"]).contains("were left alone: 0.\n").then_some(())
        });
    }

    /// Kills a command and its host, usually in the middle of their work.
    pub(super) fn interrupt(&self, hosts: &mut [Process], index: usize, words: &[&str]) {
        let command = Process::spawn(self.command(index, words));
        thread::sleep(Duration::from_millis(if ["drain", "rebalance"].contains(&words[0]) {
            300
        } else {
            40
        }));
        hosts[index].kill();
        drop(command);
        hosts[index] = self.start(index);
    }

    fn empty_directory(&self, index: usize) {
        let _ = fs::remove_dir_all(self.data(index));
        fs::create_dir(self.data(index)).unwrap();
    }

    /// Starts three hosts from a file. The first start of each is killed while it writes.
    fn restore(&self, file: &str) -> Vec<Process> {
        let restore = |index| {
            self.empty_directory(index);
            self.app(index, &["restore", file]);
            let mut first = self.start(index);
            eventually("the restore begins", || {
                self.data(index).join("identity").exists().then_some(())
            });
            first.kill();
            self.start(index)
        };
        let hosts = (0..3).map(restore).collect();
        self.app(0, &["status", "--check"]);
        hosts
    }

    #[tokio::main(flavor = "current_thread")]
    async fn deposit_in_all(&self, amount: u64) -> Vec<u64> {
        let hosts = HostClient::connect("accounts", self.hosts.clients()).await.unwrap();
        let mut balances = Vec::new();
        for account in 0..SHARDS {
            let shard = hosts.group::<Accounts>(shard_of(account, SHARDS)).with_timeout(TIMEOUT);
            balances.push(shard.call(Deposit { account, amount }).await.unwrap().unwrap());
        }
        balances
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn the_procedures_of_the_manual_keep_every_deposit_that_they_promise() {
    if !program().exists() {
        return report_skipped("the procedures for hosts: build the program `driftless` first");
    }
    let cluster = Cluster::new(SHARDS);
    let mut hosts: Vec<Process> = (0..3).map(|index| cluster.start(index)).collect();
    hosts[2].expect("has started");
    let stop = Arc::new(AtomicBool::new(false));
    let (address, stopped) = (cluster.hosts.clients(), stop.clone());
    let callers = thread::spawn(move || load(&address, SHARDS, &mpsc::channel().0, &stopped));

    cluster.interrupt(&mut hosts, 0, &["hand-over"]);
    for (index, host) in hosts.iter_mut().enumerate() {
        cluster.app(index, &["status", "--may-stop"]);
        cluster.app(index, &["hand-over"]);
        host.kill();
        let refusal = cluster.command((index + 1) % 3, &["status", "--may-stop"]).output().unwrap();
        assert_eq!(refusal.status.code(), Some(6));
        *host = cluster.start(index);
    }
    for (index, host) in hosts.iter_mut().enumerate() {
        cluster.app(index, &["status", "--check"]);
        host.kill();
        cluster.empty_directory(index);
        cluster.app(index, &["replace-disk"]);
        *host = cluster.start(index);
        cluster.app(index, &["metrics", "--group", "0"]);
        host.kill();
        *host = cluster.start(index);
    }
    cluster.app(0, &["status", "--check"]);

    hosts.push(cluster.start(3));
    hosts[3].expect("has started");
    cluster.interrupt(&mut hosts, 0, &["rebalance"]);
    cluster.rebalance(0);
    let before_backup = cluster.deposit_in_all(0);
    let backup = cluster.hosts.home().join("backup").display().to_string();
    cluster.interrupt(&mut hosts, 0, &["export", &backup]);
    cluster.app(0, &["export", &backup]);

    cluster.app(0, &["status", "--check"]);
    cluster.interrupt(&mut hosts, 0, &["drain", "2"]);
    cluster.app(0, &["drain", "2"]);
    cluster.app(0, &["remove", "2"]);
    assert!(
        cluster
            .app(0, &["status", "--check"])
            .contains("32 of 32 groups are whole. 1 host may fail.")
    );
    stop.store(true, Relaxed);
    callers.join().unwrap();
    hosts.clear();

    let elsewhere = Cluster::new(SHARDS);
    hosts = elsewhere.restore(&backup);
    // Host 1 then is a part of every majority, so it has all acknowledged deposits.
    hosts[2].kill();
    let acknowledged = elsewhere.deposit_in_all(1);
    assert!(before_backup.iter().zip(&acknowledged).all(|(before, after)| before < after));
    hosts.clear();

    let recovered = cluster.hosts.home().join("recovered").display().to_string();
    let interrupted =
        Process::spawn(elsewhere.command(0, &["recover-hosts", &format!("{recovered}-first")]));
    thread::sleep(Duration::from_millis(20));
    drop(interrupted);
    assert!(elsewhere.app(0, &["recover-hosts", &recovered]).contains("group 31: MAY LOSE"));
    let _hosts = elsewhere.restore(&recovered);
    assert_eq!(elsewhere.deposit_in_all(0), acknowledged);

    let refusal = elsewhere.command(0, &["delete-group", "31"]).output().unwrap();
    let code =
        String::from_utf8(refusal.stderr).unwrap().split_whitespace().last().unwrap().to_owned();
    assert!(
        !elsewhere
            .command(0, &["delete-group", "30", "--confirm", &code])
            .status()
            .unwrap()
            .success()
    );
    assert!(elsewhere.app(0, &["groups"]).contains("\n31 "));
    elsewhere.app(1, &["delete-group", "31", "--confirm", &code]);
    assert!(elsewhere.app(1, &["groups"]).lines().last().unwrap().starts_with("30 "));
}
