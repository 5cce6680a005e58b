//! Replacing a real etcd in clusters that are not tidy: what is refused while etcd can still start, and
//! rollouts with members that are down, fail, or do not find their data.

use crate::common::cluster::Cluster;
use crate::common::{
    DRIFTLESS, LoggedProcess, command, failed, has_etcd, report_skipped, succeeded,
};
use crate::takeover::{ALL_NAMES, Exchange, Stop, files_in, write_until};
use std::process::{Command, Output};
use std::sync::atomic::AtomicBool;
use std::{fs, thread};

/// The options of a member, for another program.
fn with_options_of(exchange: &Exchange, name: &str, mut program: Command) -> Command {
    let all = exchange.cluster.initial_cluster(exchange.size);
    let serve = exchange.cluster.command(name, "new", &all, &[]);
    program.args(serve.get_args().skip(1)).args(exchange.wal_option(name));
    program
}

fn run(exchange: &Exchange, name: &str, subcommand: &str, more: &[&str]) -> Output {
    let mut program = command(DRIFTLESS);
    program.arg(subcommand);
    with_options_of(exchange, name, program).args(more).output().unwrap()
}

/// The text of a preflight with this verdict.
#[track_caller]
fn preflight(exchange: &Exchange, name: &str, more: &[&str], is_go: bool) -> String {
    let output = run(exchange, name, "preflight", more);
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!([output.status.success(), text.starts_with("go")], [is_go; 2], "{text}");
    text
}

#[test]
fn the_preflight_names_obstacles_beside_the_running_etcd_and_changes_nothing() {
    if !has_etcd() {
        return;
    }
    let mut exchange = Exchange::of_etcd(3, true);
    exchange.etcdctl("n1", &["put", "key", "v"]);
    let text = preflight(&exchange, "n1", &["--backend-batch-limit=5"], true);
    assert!(text.contains("backend-batch-limit") && text.contains("pause for about 1 s"), "{text}");
    assert!(preflight(&exchange, "n1", &["--no-such-option"], false).contains("no-such-option"));
    assert!(
        preflight(&exchange, "n1", &["--data-dir=/nowhere"], false).contains("no data of etcd")
    );
    exchange.cluster.kill("n3");
    assert!(preflight(&exchange, "n1", &[], false).contains("does not answer"));
    let files = files_in(&exchange.cluster.data_dir("n3"));
    preflight(&exchange, "n3", &[], true);
    assert_eq!(files_in(&exchange.cluster.data_dir("n3")), files);
}

#[test]
fn the_files_of_etcd_3_4_are_refused_by_name() {
    const OLD_ETCD: &str = "/usr/bin/etcd";
    let version = command(OLD_ETCD).arg("--version").output().map(|output| output.stdout);
    if !version.is_ok_and(|text| text.starts_with(b"etcd Version: 3.4.")) {
        return report_skipped("the refusal of etcd 3.4 needs that version, as Debian 12 has it");
    }
    let exchange = Exchange { cluster: Cluster::of(1), size: 1, has_wal_dir: false };
    let mut etcd = LoggedProcess::spawn(with_options_of(&exchange, "n1", command(OLD_ETCD)));
    etcd.expect("ready to serve client requests");
    exchange.etcdctl("n1", &["put", "key", "v"]);
    crate::common::eventually("the database has the member", || {
        let text = preflight(&exchange, "n1", &[], false);
        text.contains("etcd 3.4 or older").then_some(())
    });
    etcd.kill();
    let files = files_in(&exchange.cluster.data_dir("n1"));
    assert!(failed(&run(&exchange, "n1", "serve", &[]), 2).contains("etcd 3.4 or older"));
    assert_eq!(files_in(&exchange.cluster.data_dir("n1")), files);
}

#[test]
fn a_disk_that_is_too_small_is_refused_while_etcd_can_start() {
    if !has_etcd() {
        return;
    }
    if !command("unshare").args(["-rm", "true"]).status().is_ok_and(|status| status.success()) {
        return report_skipped("a small disk needs `unshare -rm`");
    }
    let mut exchange = Exchange::of_etcd(1, false);
    exchange.etcdctl("n1", &["put", "key", "v"]);
    exchange.cluster.kill("n1");
    let (directory, copy) = (exchange.cluster.data_dir("n1"), exchange.cluster.data_dir("n2"));
    fs::rename(&directory, &copy).unwrap();
    fs::create_dir(&directory).unwrap();
    let script = r#"mount -t tmpfs -o size=100m none "$1" && cp -a --sparse=always "$2/member" "$1" || exit 9
        directory=$1; shift 2; timeout 60 "$@"; test -d "$directory/member/snap""#;
    let mut small = command("unshare");
    small
        .args(["-rm", "sh", "-c", script, "sh"])
        .args([&directory, &copy])
        .args([DRIFTLESS, "serve"]);
    let output = with_options_of(&exchange, "n1", small).output().unwrap();
    succeeded(&output);
    assert!(String::from_utf8_lossy(&output.stderr).contains("MiB free, and Driftless needs"));
}

#[test]
fn members_without_data_found_no_cluster_and_a_member_with_data_joins_none_of_theirs() {
    if !has_etcd() {
        return;
    }
    let mut exchange = Exchange::of_etcd(3, false);
    exchange.etcdctl("n3", &["put", "key", "v"]);
    for name in ["n1", "n2"] {
        exchange.cluster.kill(name);
        fs::remove_dir_all(exchange.cluster.data_dir(name)).unwrap();
    }
    for _ in ["beside etcd", "beside a member that waits"] {
        assert!(failed(&run(&exchange, "n1", "serve", &[]), 2).contains("the cluster exists"));
        exchange.exchange("n3", &[]);
        exchange.cluster.process("n3").expect("has the data of etcd");
    }
    // No member answers that the cluster exists.
    exchange.cluster.kill("n3");
    for name in ["n1", "n2"] {
        exchange.start("driftless", name, &[]);
    }
    exchange.etcdctl("n1", &["put", "other", "v"]);
    exchange.start("driftless", "n3", &[]);
    exchange.cluster.process("n3").expect("not known to continue the log of this member");
    assert!(exchange.cluster.data_dir("n3").join("member/snap").is_dir());
}

/// The seed selects the number of voters, a learner, a member that is down during the rollout, one that
/// first misses its volume, and one that fails as soon as Driftless serves.
#[test]
#[ignore = "long: .ci/run runs it"]
fn a_rollout_that_waits_for_readiness_ends_with_every_acknowledged_write() {
    if !has_etcd() {
        return;
    }
    let voters_of_run = std::sync::atomic::AtomicUsize::new(0);
    crate::restores::for_seeds(0..5, |mut random| {
        let voters = 1 + voters_of_run.fetch_add(1, std::sync::atomic::Ordering::Relaxed) % 5;
        let mut exchange = Exchange::of_etcd(voters, random.bool());
        let mut order = ALL_NAMES[..voters].to_vec();
        random.shuffle(&mut order);
        let down = order.pop_if(|_| voters > 2 && random.bool());
        if random.bool() {
            order.insert(random.usize(..=order.len()), add_learner(&mut exchange));
        }
        let learner = ALL_NAMES[voters];
        let members = exchange.members("n1");
        down.inspect(|name| exchange.cluster.kill(name));
        let (stop, endpoint) = (AtomicBool::new(false), exchange.cluster.endpoint(order[0]));
        let mut late = Vec::from_iter(down);
        let acknowledged = thread::scope(|scope| {
            let writer = scope.spawn(|| write_until(&stop, &endpoint));
            let (stop, mut exchanged) = (Stop(&stop), Vec::new());
            for name in &order {
                exchange.cluster.kill(name);
                if voters > 1 && exchanged.is_empty() && random.bool() {
                    let elsewhere =
                        format!("--data-dir={}", exchange.cluster.data_dir("none").display());
                    failed(&run(&exchange, name, "serve", &[&elsewhere]), 2);
                }
                exchange.start("driftless", name, &[]);
                exchange.cluster.expect_ready(name);
                exchanged.extend(Some(*name).filter(|name| *name != learner));
                if exchanged.len() == voters / 2 + 1 && voters > 2 && late.is_empty() {
                    exchange.etcdctl(exchanged[0], &["put", "majority", "v"]);
                    for name in &exchanged {
                        exchange.etcdctl(name, &["get", "majority"]);
                    }
                    // The next member then completes a majority with those that remain.
                    if order.iter().skip_while(|it| *it != name).nth(1) != Some(&learner) {
                        late.push(exchanged[random.usize(..exchanged.len())]);
                        exchange.cluster.kill(late[0]);
                    }
                }
            }
            drop(stop);
            writer.join().unwrap()
        });
        for name in late {
            exchange.start("driftless", name, &[]);
        }
        exchange.etcdctl("n1", &["put", "last", "v"]);
        let revisions = exchange.revisions("n1");
        assert!(acknowledged.iter().all(|(key, revision)| revisions.get(key) == Some(revision)));
        assert!(ALL_NAMES[..voters].iter().all(|name| exchange.revisions(name) == revisions));
        assert_eq!(exchange.members("n1"), members);
    });
}

fn add_learner(exchange: &mut Exchange) -> &'static str {
    let name = ALL_NAMES[exchange.size];
    let url = format!("--peer-urls={}", exchange.cluster.peer_url(name));
    exchange.etcdctl("n1", &["member", "add", name, "--learner", &url]);
    exchange.size += 1;
    exchange.start("etcd", name, &["--initial-cluster-state=existing"]);
    exchange.cluster.expect_ready(name);
    name
}
