//! At each stage of a migration and of a rollback, and at each endpoint, `status` says what each member
//! runs. It counts only the voters of the side that serves, and advises nothing that discards a member.

use crate::common::cluster::Cluster;
use crate::common::migration::Migration;
use crate::common::{DRIFTLESS, command, driftless, eventually, has_etcd, succeeded};
use driftless_harness::reserve_port;
use serde_json::Value;
use std::fs;
use std::process::Output;
use std::time::{Duration, Instant};

const WRONG_ADVICE: [&str; 6] = ["remove", "replace", "delete", "empty", "recovery.md", "upgrade"];

/// A busy machine really has these problems.
const OF_THE_MACHINE: [&str; 4] = ["little-cpu", "slow-disk", "slow-network", "unstable"];

#[test]
#[ignore = "long: .ci/run runs it"]
fn status_follows_a_migration_and_a_rollback() {
    walk(false);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn status_follows_a_migration_and_a_rollback_with_tls() {
    walk(true);
}

fn walk(has_tls: bool) {
    if !has_etcd() {
        return;
    }
    let mut walk = Walk::new(has_tls);
    for name in ["n1", "n2", "n3"] {
        walk.start("etcd", name);
    }
    walk.migration.names.clone().iter().for_each(|name| walk.migration.cluster.expect_ready(name));
    walk.expect("serves 1");
    eventually("etcd has stored its version", || {
        let go = |name| {
            let options = walk.migration.options(name);
            command(DRIFTLESS).arg("preflight").args(options).output().unwrap().status.success()
        };
        ["n1", "n2", "n3"].into_iter().all(go).then_some(())
    });

    let began = Instant::now();
    walk.switch("driftless", "n1");
    let ready = walk.migration.cluster.process("n1").expect("ready to serve client requests");
    // On a slow machine, etcd may really miss the timeout of a question.
    let may_have_timed_out = began.elapsed() >= Duration::from_secs(3);
    assert!(ready.contains("forwarded to etcd") || may_have_timed_out, "{ready}");
    walk.must_stay(&["n2", "n3"]);
    walk.expect("serves 0 waiting:n1");

    walk.migration.cluster.kill("n2");
    walk.expect("unavailable 0 down:n2 runs-etcd:n3 waiting:n1");
    let page = || walk.page("n1", "/status");
    expect_verdict("n1", "unavailable 0 down:n2 runs-etcd:n3 waiting:n1", page);

    walk.start("driftless", "n2");
    walk.migration.etcdctl("n1", &["put", "key", "value"]);
    walk.must_stay(&["n1", "n2"]);
    walk.expect("serves 0 runs-etcd:n3");
    walk.expect_pages("n1", "serves 0 runs-etcd:n3");

    // As behind a firewall, only clients reach this etcd.
    walk.set_peer_port("n3", reserve_port());
    eventually("the members have lost sight of etcd", || {
        let sees = |name| succeeded(&walk.page(name, "/status")).contains("runs-etcd");
        (!sees("n1") && !sees("n2")).then_some(())
    });
    walk.expect("serves 0 runs-etcd:n3");
    walk.set_peer_port("n3", walk.migration.cluster.member("n3").peer_port());

    walk.switch("driftless", "n3");
    walk.expect("serves 1");

    // etcd answers no clients until it has had a leader, so n1 is no endpoint.
    walk.hand_back("n1");
    walk.must_stay(&["n2", "n3"]);
    walk.expect_at(&["n2", "n3"], "serves 0 runs-etcd:n1");
    walk.expect_pages("n2", "serves 0 runs-etcd:n1");

    walk.hand_back("n2");
    walk.must_stay(&["n1", "n2"]);
    walk.expect("serves 0 beside-etcd:n3");
    walk.expect_pages("n3", "serves 0 beside-etcd:n3");

    walk.hand_back("n3");
    walk.expect("serves 1");
}

#[test]
fn a_member_of_another_cluster_is_not_cut_off() {
    let mut walk = Walk::new(false);
    walk.migration.cluster = Cluster::of_three();
    let cluster = &mut walk.migration.cluster;
    // It gets the same member ID, because its peer URL and the token are the same.
    cluster.kill("n3");
    fs::remove_dir_all(cluster.data_dir("n3")).unwrap();
    cluster.start("n3", "new", &format!("n3={}", cluster.peer_url("n3")), &[]);
    walk.expect_at(&["n1", "n2"], "serves 0 other-cluster:n3");
    walk.expect_pages("n1", "serves 0 other-cluster:n3");
}

struct Walk {
    migration: Migration,
    scheme: &'static str,
}

impl Walk {
    fn new(has_tls: bool) -> Self {
        let mut migration = Migration::new(3, false);
        if has_tls {
            migration.use_tls();
        }
        Self { migration, scheme: if has_tls { "https" } else { "http" } }
    }

    /// With TLS, n1 advertises a name that only its own certificate has, as each member does with kubeadm.
    fn start(&mut self, program: &str, name: &str) {
        let cluster = &self.migration.cluster;
        let own = [
            format!(
                "--advertise-client-urls=https://localhost:{}",
                cluster.member(name).client_port()
            ),
            format!("--cert-file={}/cert-with-localhost", cluster.home().display()),
        ];
        let own = own.iter().map(String::as_str).filter(|_| (self.scheme, name) == ("https", "n1"));
        self.migration.start(program, name, &own.collect::<Vec<_>>());
    }

    fn switch(&mut self, program: &str, name: &str) {
        self.migration.cluster.kill(name);
        self.start(program, name);
    }

    fn hand_back(&mut self, name: &str) {
        self.migration.stop(name);
        let directory = self.migration.cluster.data_dir(name);
        succeeded(&driftless(["hand-back", directory.to_str().unwrap()]));
        self.start("etcd", name);
    }

    /// Changes the port at which the others look for a member.
    fn set_peer_port(&self, name: &str, port: u16) {
        let (_, members) = self.migration.members("n1");
        let id = members.iter().find(|it| it["name"] == name).unwrap()["ID"].as_u64().unwrap();
        let url = format!("--peer-urls={}://127.0.0.1:{port}", self.scheme);
        self.migration.etcdctl("n1", &["member", "update", &format!("{id:x}"), &url]);
    }

    fn page(&self, at: &str, path: &str) -> Output {
        let url = format!("{}://{}{path}", self.scheme, self.migration.cluster.endpoint(at));
        let options = self.migration.client_options(at);
        let tls = options[1..].iter().flat_map(|option| option.splitn(2, '='));
        command("curl").args(["-s", "--noproxy", "*", &url]).args(tls).output().unwrap()
    }

    fn status(&self, at: &str, more: &[&str]) -> Output {
        let mut status = command(DRIFTLESS);
        status.args(["status", "--timeout=2"]).args(self.migration.client_options(at));
        status.args(more).output().unwrap()
    }

    /// These members are a bare majority. That holds from the first moment of a stage.
    #[track_caller]
    fn must_stay(&self, names: &[&str; 2]) {
        for (name, at) in [(names[0], names[1]), (names[1], names[0])] {
            let output = self.status(at, &["--may-stop", name]);
            assert!(!output.status.success(), "{output:?}");
        }
    }

    #[track_caller]
    fn expect(&self, expected: &str) {
        let running = self.migration.cluster.running();
        self.expect_at(&running.iter().map(String::as_str).collect::<Vec<_>>(), expected);
    }

    #[track_caller]
    fn expect_at(&self, endpoints: &[&str], expected: &str) {
        for at in endpoints {
            let status = expect_verdict(at, expected, || self.status(at, &["--json"]));
            // Without --check, the errors are printed too.
            let errors = String::from_utf8(status.stderr).unwrap();
            assert!(
                !expected.starts_with("serves") || !errors.contains("Is a majority"),
                "{errors}"
            );
        }
    }

    /// The verdict of a member, which its dashboard shows, and its metrics.
    #[track_caller]
    fn expect_pages(&self, at: &str, expected: &str) {
        let page = |path| self.page(at, path);
        expect_verdict(at, expected, || page("/status"));
        let (cause, member) = expected.rsplit(' ').next().unwrap().split_once(':').unwrap();
        let line = format!("driftless_problem{{cause=\"{cause}\",member=\"{member}\"}} 1");
        eventually(&line, || succeeded(&page("/metrics")).contains(&line).then_some(()));
    }
}

/// Waits for the state, the failures that are survived, and the problems.
#[track_caller]
fn expect_verdict(at: &str, expected: &str, ask: impl Fn() -> Output) -> Output {
    let mut last = String::new();
    eventually(&format!("{at} says {expected:?}"), || {
        let output = ask();
        let verdict = serde_json::from_slice::<Value>(&output.stdout).ok()?["verdict"].take();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let problems = verdict["problems"].as_array()?.iter();
        let problems = problems.filter(|it| !OF_THE_MACHINE.contains(&&*text(&it["cause"])));
        let mut names: Vec<_> =
            problems.map(|it| format!(" {}:{}", text(&it["cause"]), text(&it["member"]))).collect();
        names.sort();
        let state = if verdict["state"] == "unavailable" { "unavailable" } else { "serves" };
        let found = format!("{state} {}{}", verdict["survives"], names.concat());
        if std::mem::replace(&mut last, found.clone()) != found {
            println!("{at}, for {expected:?}: {verdict}");
        }
        (found == expected).then(|| {
            let all = verdict.to_string().to_lowercase();
            assert!(!WRONG_ADVICE.iter().any(|word| all.contains(word)), "{verdict}");
            output
        })
    })
}
