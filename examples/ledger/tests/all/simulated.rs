//! The ledger with the real redb in simulated clusters. Its file loses writes whenever the member
//! loses power. The histories of all clients must be linearizable.

use crate::disk::Disk;
use crate::machine::{Balances, Ledger};
use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine, SyncJob};
use driftless::{Bytes, NodeId};
use driftless_sim::linearizable::Model;
use driftless_sim::random::Random;
use driftless_sim::{Ask, Campaign, Property, Request, Scenario, Situation, Workload, World};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const ACCOUNTS: [&str; 4] = ["alice", "bob", "carol", "dave"];

#[test]
fn the_ledger_survives_power_cuts() {
    let counts = Counts::default();
    let run = |scenario: Scenario| {
        let clients = Clients::new(&scenario, OnDisk, &counts);
        World::of_scenario(scenario, clients).run()
    };
    let verdict = Campaign::new(0, 12).run_scenarios(run, |_| {});
    assert!(verdict.is_good(), "{:#?}", verdict.failures);
    assert!(counts.cuts_with_lost_writes.load(Relaxed) >= 10, "{counts:?}");
    assert!(counts.starts_with_data.load(Relaxed) >= 10, "{counts:?}");
    assert!(verdict.report.of(Situation::SnapshotInstalled) > 0);
}

#[test]
fn a_position_in_another_transaction_is_found() {
    let counts = Counts::default();
    let failure = (0..30).map(Scenario::draw).find_map(|scenario| {
        let clients =
            Clients::new(&scenario, |it, _| TwoTransactions(it, Durable::default()), &counts);
        World::of_scenario(scenario, clients).run().failure
    });
    let property = failure.expect("commands are applied twice after a crash").property;
    assert!(matches!(property, Property::SameState | Property::Linearizable), "{property:?}");
}

/// The log may not refer to a snapshot from the leader yet, and is then applied from its start.
#[test]
fn a_crash_after_a_restore_leaves_the_empty_state() {
    let open = |disk| Ledger::new(redb::Builder::new().create_with_backend(disk).unwrap()).unwrap();
    let disk = Disk::default();
    let mut ledger = open(disk.clone());
    ledger.restore(&mut &b"alice 7\n"[..]).unwrap();
    assert_eq!(ledger.reader().of("alice").unwrap(), 7);
    let mut ledger = open(disk.copy());
    assert_eq!((ledger.open().position.index, ledger.reader().of("alice").unwrap()), (0, 0));
}

/// The sequential specification of an account.
struct Account;

/// An account, and the amount to add. `None` reads the balance.
type Input = (&'static str, Option<i64>);

impl Model for Account {
    type State = u64;
    type Input = Input;
    /// The balance, unless the command was refused.
    type Output = Option<u64>;
    type Key = &'static str;

    fn key(&self, input: &Input) -> &'static str {
        input.0
    }

    fn initial(&self, _: &&'static str) -> u64 {
        0
    }

    fn step(&self, balance: &u64, input: &Input, output: Option<&Option<u64>>) -> Option<u64> {
        let next = balance.checked_add_signed(input.1.unwrap_or(0));
        output.is_none_or(|output| *output == next).then_some(next.unwrap_or(*balance))
    }

    fn reads_only(&self, input: &Input, _: Option<&Option<u64>>) -> bool {
        input.1.is_none()
    }
}

#[derive(Debug, Default)]
struct Counts {
    cuts_with_lost_writes: AtomicU64,
    starts_with_data: AtomicU64,
}

/// The clients of a simulation, and the database files of its members.
struct Clients<'a, M> {
    wrap: fn(Ledger, Disk) -> M,
    disks: BTreeMap<NodeId, Disk>,
    random: Random,
    counts: &'a Counts,
}

impl<'a, M> Clients<'a, M> {
    fn new(scenario: &Scenario, wrap: fn(Ledger, Disk) -> M, counts: &'a Counts) -> Self {
        Self { wrap, disks: BTreeMap::new(), random: Random::new(scenario.seed), counts }
    }
}

impl<M: StateMachine<Reader = Balances>> Workload<M> for Clients<'_, M> {
    type Model = Account;

    fn model(&self) -> Account {
        Account
    }

    fn machine(&mut self, member: NodeId) -> M {
        let disk = self.disks.entry(member).or_default().clone();
        let database = redb::Builder::new().create_with_backend(disk.clone()).unwrap();
        let mut ledger = Ledger::new(database).unwrap();
        self.counts.starts_with_data.fetch_add((ledger.open().position.index > 0).into(), Relaxed);
        (self.wrap)(ledger, disk)
    }

    fn process_ends(&mut self, member: NodeId, loses_power: bool) {
        // redb syncs when it is dropped. A process that crashes does not.
        let disk = self.disks[&member].copy();
        if loses_power && disk.cut_power(&mut self.random) {
            self.counts.cuts_with_lost_writes.fetch_add(1, Relaxed);
        }
        self.disks.insert(member, disk);
    }

    fn disk_lost(&mut self, member: NodeId) {
        self.disks.remove(&member);
    }

    fn next(&mut self, random: &mut Random) -> Request<Input> {
        let account = *random.pick(&ACCOUNTS).unwrap();
        if random.chance(3, 10) {
            return Request { input: (account, None), ask: Ask::Read };
        }
        let amount = *random.pick(&[1, 1, -1]).unwrap();
        let ask = Ask::Command(format!("{account} {amount}").into());
        Request { input: (account, Some(amount)), ask }
    }

    fn output(&mut self, _: &Input, reply: &Bytes) -> Result<Option<u64>, String> {
        Ok(String::from_utf8_lossy(reply).parse().ok())
    }

    fn read(&self, input: &Input, balances: &Balances) -> Option<u64> {
        Some(balances.of(input.0).unwrap())
    }

    fn last_reads(&self) -> Vec<Input> {
        ACCOUNTS.map(|account| (account, None)).into()
    }
}

/// The ledger, which tells its disk when a sync has been reported.
struct OnDisk(Ledger, Disk);

impl StateMachine for OnDisk {
    type Reader = Balances;

    fn sync_job(&mut self) -> Option<SyncJob> {
        let (sync, disk) = (self.0.sync_job()?, self.1.clone());
        Some(Box::new(move || sync().map(|()| disk.confirm_sync())))
    }

    fn open(&mut self) -> Durable {
        self.0.open()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        self.0.apply(batch)
    }

    fn reader(&self) -> Balances {
        self.0.reader()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.0.snapshot()
    }

    fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        self.0.restore(snapshot)
    }
}

/// A wrong ledger: it commits the commands with the previous position and sidecar, and then the new
/// ones.
struct TwoTransactions(Ledger, Durable);

impl StateMachine for TwoTransactions {
    type Reader = Balances;

    fn open(&mut self) -> Durable {
        self.1 = self.0.open();
        self.1.clone()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let Self(ledger, last) = self;
        let mut commit = |commands, Durable { position, sidecar }: &Durable| {
            ledger.apply(&Batch {
                through: *position,
                sidecar: &|_| sidecar.clone(),
                commands,
                ..*batch
            })
        };
        let replies = commit(batch.commands, last);
        *last = Durable { position: batch.through, sidecar: (batch.sidecar)(&replies) };
        commit(&[], last);
        replies
    }

    fn reader(&self) -> Balances {
        self.0.reader()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.0.snapshot()
    }

    fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        self.1 = Durable::default();
        self.0.restore(snapshot)
    }
}
