//! Replacing a real etcd in clusters that are not tidy. After each rollout or rollback, one cluster
//! serves with every acknowledged write.
//!
//! A seed selects the version of etcd, the members, TLS, one mishap, and whether the operator rolls back.
//! The operator waits until each member is ready, and follows the manual.
//!
//! A cluster has one to five voters, and may have a learner. In a mishap, one member is down, empty or
//! replaced, fails halfway, or has a small disk.

use crate::common::migration::{Migration, Stop, write_until};
use crate::common::{DRIFTLESS, Process, command, eventually, has_etcd, report_skipped, succeeded};
use fastrand::Rng;
use serde_json::Value;
use std::sync::atomic::AtomicBool;
use std::{fs, thread};

const VERSIONS: [&str; 3] = ["etcd-3.5", "etcd-3.6", "etcd"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mishap {
    /// A voter is down during the rollout.
    Down,
    /// A member is down, and another member is replaced before it returns.
    DownAndReplaced,
    /// A member was replaced while etcd ran.
    ReplacedBefore,
    /// A member fails as soon as Driftless serves, and returns after the rollout.
    FailsHalfway,
    /// The first member starts without its volume.
    Empty,
    /// The member that would complete the majority starts on a disk that is nearly full.
    SmallDisk,
}

/// Each mishap, with the fewest voters for it.
const MISHAPS: [(Mishap, usize); 6] = [
    (Mishap::SmallDisk, 1),
    (Mishap::Empty, 2),
    (Mishap::FailsHalfway, 3),
    (Mishap::Down, 4),
    (Mishap::DownAndReplaced, 5),
    (Mishap::ReplacedBefore, 3),
];

#[derive(Debug)]
struct Plan {
    etcd: &'static str,
    voters: usize,
    mishap: Mishap,
    has_learner: bool,
    has_tls: bool,
    has_wal_dir: bool,
    /// After this many members, all go back to etcd.
    rollback_after: Option<usize>,
}

struct Rollout {
    migration: Migration,
    plan: Plan,
    learner: Option<&'static str>,
    /// The members that have started with Driftless.
    migrated: Vec<&'static str>,
    /// The members that do not run.
    down: Vec<&'static str>,
    /// The ID of the cluster and its members, as they must stay.
    members: (Value, Vec<Value>),
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_rollout_or_its_rollback_ends_with_one_cluster_and_every_acknowledged_write() {
    if !has_etcd() {
        return;
    }
    crate::restores::for_seeds(0..6, |mut random| {
        // Any six seeds in a row have all mishaps and all versions.
        let seed = random.get_seed() as usize;
        let (mishap, voters_min) = MISHAPS[seed % MISHAPS.len()];
        let voters = if seed < MISHAPS.len() { voters_min } else { random.usize(voters_min..=5) };
        let plan = Plan {
            etcd: VERSIONS[(seed + seed / MISHAPS.len()) % VERSIONS.len()],
            voters,
            mishap,
            // The replacement begins as the only learner.
            has_learner: random.bool() && mishap != Mishap::DownAndReplaced,
            has_tls: random.bool(),
            has_wal_dir: random.bool() && mishap != Mishap::SmallDisk,
            rollback_after: random.bool().then(|| random.usize(1..=voters)),
        };
        println!("{plan:?}");
        if command(plan.etcd).arg("--version").output().is_err() {
            return report_skipped(&format!(
                "a rollout needs {0}: build checks/interop/{0}",
                plan.etcd
            ));
        }
        Rollout::new(plan).run(&mut random);
    });
}

impl Rollout {
    fn new(plan: Plan) -> Self {
        let mut migration = Migration::new(plan.voters, plan.has_wal_dir);
        migration.etcd = plan.etcd;
        if plan.has_tls {
            migration.use_tls();
        }
        migration.bootstrap();
        migration.etcdctl("n1", &["put", "first", "v"]);
        if plan.mishap == Mishap::ReplacedBefore {
            migration.cluster.kill("n2");
            migration.remove("n1", "n2");
            migration.add("n1", "etcd", &[]);
        }
        let learner = plan.has_learner.then(|| migration.add("n1", "etcd", &["--learner"]));
        let members = published_members(&migration, "n1");
        Self { migration, plan, learner, migrated: Vec::new(), down: Vec::new(), members }
    }

    fn run(mut self, random: &mut Rng) {
        self.expect_cluster_version("n1");
        let mut order = self.migration.names.clone();
        random.shuffle(&mut order);
        if self.plan.mishap == Mishap::FailsHalfway {
            // It would not become ready while there is no majority.
            order.sort_by_key(|name| Some(*name) != self.learner);
        }
        if matches!(self.plan.mishap, Mishap::Down | Mishap::DownAndReplaced) {
            let voter = order.iter().position(|it| Some(*it) != self.learner).unwrap();
            self.fail(order.remove(voter));
        }
        let writers = self.voters().into_iter().take(2).map(|it| self.migration.client_options(it));
        let (writers, stop): (Vec<_>, _) = (writers.collect(), AtomicBool::new(false));
        let acknowledged: Vec<_> = thread::scope(|scope| {
            let writers: Vec<_> =
                writers.iter().map(|it| scope.spawn(|| write_until(&stop, it))).collect();
            let stop = Stop(&stop);
            for name in order.into_iter().take(self.plan.rollback_after.unwrap_or(usize::MAX)) {
                self.replace_etcd(name, random);
            }
            if self.plan.rollback_after.is_some() {
                self.roll_back(random);
                self.expect_cluster_version(self.running_voter());
            } else if self.plan.mishap == Mishap::DownAndReplaced {
                self.replace_member();
            }
            // The cluster serves without the members that are down.
            self.migration.etcdctl(self.running_voter(), &["put", "before the others", "v"]);
            let program = if self.plan.rollback_after.is_some() { "etcd" } else { "driftless" };
            self.down.drain(..).for_each(|name| self.migration.start(program, name, &[]));
            drop(stop);
            writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
        });
        let voters = self.voters();
        self.migration.etcdctl(voters[0], &["put", "last", "v"]);
        let revisions = self.migration.revisions(voters[0]);
        for (key, revision) in acknowledged.iter().chain([&("first".to_owned(), 2)]) {
            assert_eq!(revisions.get(key), Some(revision), "{key}");
        }
        for name in voters {
            assert_eq!(self.migration.revisions(name), revisions, "{name}");
            assert_eq!(self.migration.members(name), self.members, "{name}");
        }
    }

    fn voters(&self) -> Vec<&'static str> {
        self.migration.names.iter().copied().filter(|it| Some(*it) != self.learner).collect()
    }

    fn running_voter(&self) -> &'static str {
        self.voters().into_iter().find(|it| !self.down.contains(it)).unwrap()
    }

    fn fail(&mut self, name: &'static str) {
        self.migration.cluster.kill(name);
        self.down.push(name);
    }

    fn replace_etcd(&mut self, name: &'static str, random: &mut Rng) {
        self.migration.cluster.kill(name);
        let is_first = self.migrated.is_empty();
        self.migrated.push(name);
        let voters: Vec<_> =
            self.voters().into_iter().filter(|it| self.migrated.contains(it)).collect();
        let completes_majority = voters.contains(&name) && voters.len() == self.plan.voters / 2 + 1;
        match self.plan.mishap {
            Mishap::Empty if is_first && Some(name) != self.learner => {
                self.start_without_volume(name);
            }
            Mishap::SmallDisk if completes_majority => self.start_on_small_disk(name),
            _ => {}
        }
        self.migration.start("driftless", name, &[]);
        self.migration.cluster.expect_ready(name);
        if completes_majority {
            self.migration.etcdctl(name, &["put", "majority", "v"]);
            // Until all have the state, the takeover may need one particular member.
            for name in &voters {
                self.migration.etcdctl(name, &["get", "majority"]);
            }
            // The next voter then completes a majority with those that remain.
            if self.plan.mishap == Mishap::FailsHalfway {
                self.fail(voters[random.usize(..voters.len())]);
            }
        }
    }

    fn start_without_volume(&mut self, name: &str) {
        let elsewhere = self.migration.cluster.home().join("elsewhere");
        let options = self.migration.options(name);
        let mut serve = command(DRIFTLESS);
        serve.arg("serve").args(options.iter().filter(|it| !it.starts_with("--wal-dir")));
        serve.arg("--data-dir").arg(elsewhere);
        assert_eq!(Process::spawn(serve).ended().code(), Some(2));
    }

    /// Runs the member on a copy of its directory, with 100 kB free. Whatever it does there stays.
    fn start_on_small_disk(&mut self, name: &str) {
        const SCRIPT: &str = r#"directory=$1 copy=$2; shift 2
            mount -t tmpfs -o size=100m none "$directory" || exit 9
            cp -a --sparse=always "$copy/member" "$directory" && rm -r "$copy/member" || exit 9
            cat /dev/zero >"$directory/other" 2>/dev/null; truncate -s -100k "$directory/other"
            timeout 30 "$@"; cp -a --sparse=always "$directory/member" "$copy""#;
        if !command("unshare").args(["-rm", "true"]).status().is_ok_and(|status| status.success()) {
            return report_skipped("a small disk needs `unshare -rm`");
        }
        let directory = self.migration.cluster.data_dir(name);
        let copy = directory.with_extension("copy");
        fs::rename(&directory, &copy).and_then(|()| fs::create_dir(&directory)).unwrap();
        let mut small = command("unshare");
        small.args(["-rm", "sh", "-c", SCRIPT, "sh"]).args([&directory, &copy]);
        let output =
            small.args([DRIFTLESS, "serve"]).args(self.migration.options(name)).output().unwrap();
        succeeded(&output);
        fs::rename(copy, &directory).unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(directory.join("member/snap").is_dir(), "etcd is locked out:\n{log}");
        assert!(log.contains("MiB free, and Driftless needs"), "{log}");
    }

    fn replace_member(&mut self) {
        let at = self.running_voter();
        let old = *self.voters().iter().rfind(|it| !self.down.contains(it)).unwrap();
        self.migration.cluster.kill(old);
        self.migration.remove(at, old);
        self.migration.add(at, "driftless", &["--learner"]);
        let (_, members) = published_members(&self.migration, at);
        let new = members.iter().find(|it| it["name"] == *self.migration.names.last().unwrap());
        let id = format!("{:x}", new.unwrap()["ID"].as_u64().unwrap());
        self.migration.etcdctl(at, &["member", "promote", &id]);
        self.members = published_members(&self.migration, at);
    }

    fn roll_back(&mut self, random: &mut Rng) {
        random.shuffle(&mut self.migrated);
        for name in self.migrated.clone() {
            let is_down = self.down.contains(&name);
            if !is_down {
                self.migration.stop(name);
            }
            let mut hand_back = command(DRIFTLESS);
            hand_back.arg("hand-back").arg(self.migration.cluster.data_dir(name));
            succeeded(&hand_back.output().unwrap());
            self.down.retain(|it| *it != name);
            self.migration.start("etcd", name, &[]);
        }
    }

    /// etcd raises it only while all members run.
    fn expect_cluster_version(&self, name: &str) {
        let expected = self.plan.etcd.strip_prefix("etcd-").unwrap_or("3.7");
        let options = self.migration.client_options(name);
        let (url, files) = options.split_first().unwrap();
        let mut curl = command("curl");
        curl.arg("--silent").arg(format!("{}/version", url.split_once('=').unwrap().1));
        curl.args(files.iter().flat_map(|option| option.splitn(2, '=')));
        eventually(&format!("{name} has the cluster version {expected}"), || {
            let page: Value = serde_json::from_slice(&curl.output().unwrap().stdout).ok()?;
            page["etcdcluster"].as_str()?.starts_with(expected).then_some(())
        });
    }
}

/// The members, once each has published its name.
fn published_members(migration: &Migration, at: &str) -> (Value, Vec<Value>) {
    eventually("all members have published their URLs", || {
        Some(migration.members(at))
            .filter(|(_, all)| all.iter().all(|it| it["clientURLs"].is_array()))
    })
}
