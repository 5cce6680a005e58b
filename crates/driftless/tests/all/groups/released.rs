//! Opens the data directories of three hosts that an earlier release wrote before they were killed,
//! and restores their backup.

use super::{start, stop_all};
use crate::support::{fast_elections, reserve_port};
use driftless::{App, Builder, Bytes, Context, GroupId, Groups, Host, NodeId, TimerId, Typed};
use driftless_harness::{eventually_async, hold_port};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;
use std::{env, process, thread};
use tempfile::TempDir;

const RELEASES: [&str; 5] = ["576e2bc1", "854875d8", "9e371ddb", "44e09251", "7efe1abc"];
const RELEASES_WITH_BACKUP: [&str; 4] = ["854875d8", "9e371ddb", "44e09251", "7efe1abc"];
/// The name of the cluster and its peer ports, which the logs contain.
const CLUSTER: &str = "inventory";
const PEER_PORTS: [u16; 3] = [41101, 41102, 41103];
const GROUPS: u64 = 16;

/// The state of each group. Its fields and commands must keep the names that they have in the data.
#[derive(Default, Serialize, Deserialize)]
struct Stock {
    free: BTreeMap<String, u64>,
    reservations: BTreeMap<u64, Reservation>,
    deliveries: Vec<u64>,
    expired: u64,
    photos: Vec<Bytes>,
}

#[derive(Serialize, Deserialize)]
struct Reservation {
    article: String,
    count: u64,
    timer: TimerId,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Receive {
        delivery: u64,
        article: String,
        count: u64,
    },
    Reserve {
        order: u64,
        article: String,
        count: u64,
        hold: Duration,
    },
    /// Replies whether the reservation had a pending timer.
    Ship(u64),
    Expire(u64),
}

impl App for Stock {
    type Command = Command;
    type Reply = Option<u64>;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Option<u64> {
        match command {
            Command::Receive { delivery, article, count } => {
                *self.free.entry(article).or_default() += count;
                self.deliveries.push(delivery);
                return Some(self.deliveries.len() as u64);
            }
            Command::Reserve { order, article, count, hold } => {
                *self.free.get_mut(&article)? -= count;
                let timer = context.after(hold, Command::Expire(order));
                self.reservations.insert(order, Reservation { article, count, timer });
            }
            Command::Ship(order) => {
                return Some(context.cancel(self.reservations.remove(&order)?.timer).into());
            }
            Command::Expire(_) => self.expired += 1,
        }
        Some(0)
    }
}

impl Stock {
    /// A line of `expected.txt`, after the ID of its group.
    fn totals(&self) -> String {
        let (received, expired, photos) = (self.deliveries.len(), self.expired, self.photos.len());
        let free: u64 = self.free.values().sum();
        let reserved: u64 = self.reservations.values().map(|it| it.count).sum();
        format!(
            "Totals {{ received: {received}, free: {free}, reserved: {reserved}, \
             expired: {expired}, photos: {photos}, deliveries: [] }}"
        )
    }
}

#[tokio::test]
async fn the_hosts_of_each_release_continue_with_their_groups_and_timers() {
    if has_passed_in_own_network() {
        return;
    }
    let hold = || PEER_PORTS.into_iter().map(hold_port).collect::<Result<Vec<_>, _>>().ok();
    let _held = eventually_async("the peer ports are free", async || hold()).await;
    for release in RELEASES {
        let (home, expected) = unpacked(release);
        check(|id| start(builder(home.path(), CLUSTER, PEER_PORTS, id)), &expected).await;
    }
}

#[tokio::test]
async fn new_hosts_start_from_the_backup_of_each_release() {
    for release in RELEASES_WITH_BACKUP {
        let (home, expected) = unpacked(release);
        let backup = home.path().join("backup");
        let ports = [(); 3].map(|()| reserve_port());
        let restore = |id| start(builder(home.path(), "new", ports, id).start_from(&backup));
        check(restore, &expected).await;
    }
}

/// All hosts have the expected totals and the pending timers. New commands survive a restart.
async fn check(start_host: impl Fn(u64) -> Host, expected: &str) {
    let hosts = [1, 2, 3].map(&start_host);
    assert_eq!(hosts[0].groups().await.unwrap().len() as u64, GROUPS);
    assert_totals(&hosts, expected).await;
    // Each group but the last has a reservation.
    for group in 0..GROUPS - 1 {
        let stock = hosts[0].group::<Typed<Stock>>(GroupId(group)).await.unwrap();
        assert_eq!(stock.call(Command::Ship(1)).await, Ok(Some(1)), "group {group}");
    }
    stop_all(hosts).await;

    let hosts = [1, 2, 3].map(&start_host);
    assert_totals(&hosts, &expected.replace("reserved: 7", "reserved: 0")).await;
    stop_all(hosts).await;
}

/// The files of a release, and the content of its `expected.txt`.
fn unpacked(release: &str) -> (TempDir, String) {
    let archive = format!("../../checks/released/hosts/{release}.tar.gz");
    let archive = File::open(Path::new(env!("CARGO_MANIFEST_DIR")).join(archive)).unwrap();
    let home = driftless_harness::directory_for_members();
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(&home).unwrap();
    let expected = fs::read_to_string(home.path().join("expected.txt")).unwrap();
    (home, expected)
}

/// Linux also gives the peer ports to the connections of other tests. So this runs the current test
/// again in a network namespace, where that is possible.
fn has_passed_in_own_network() -> bool {
    const IS_INSIDE: &str = "DRIFTLESS_TEST_IN_OWN_NETWORK";
    let in_namespace = || {
        let mut unshare = process::Command::new("unshare");
        unshare.args(["-rn", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"]);
        unshare
    };
    if env::var_os(IS_INSIDE).is_some()
        || !in_namespace().arg("true").output().is_ok_and(|it| it.status.success())
    {
        return false;
    }
    let mut test = in_namespace();
    test.arg(env::current_exe().unwrap()).args([thread::current().name().unwrap(), "--exact"]);
    let printed = String::from_utf8(test.env(IS_INSIDE, "").output().unwrap().stdout).unwrap();
    assert!(printed.contains("ok. 1 passed"), "{printed}");
    true
}

fn builder(home: &Path, cluster: &str, ports: [u16; 3], id: u64) -> Builder<Groups> {
    let groups = Groups::new().typed(.., |_| Typed::<Stock>::new());
    Builder::new(NodeId(id), cluster, home.join(format!("{cluster}-{id}")), groups)
        .options(fast_elections(NodeId(id)))
        .members(ports.map(|port| format!("127.0.0.1:{port}")))
}

async fn assert_totals(hosts: &[Host], expected: &str) {
    assert_eq!(expected.lines().count() as u64, GROUPS);
    for host in hosts {
        for (group, line) in (0..).zip(expected.lines()) {
            let stock = host.group::<Typed<Stock>>(GroupId(group)).await.unwrap();
            assert_eq!(format!("{group} {}", stock.read(Stock::totals).await.unwrap()), line);
        }
    }
}
