//! Snapshots, the comparison of states, and the checks of tests.
#![expect(clippy::disallowed_types, reason = "applications have hash maps")]

use crate::support::initial_command;
use crate::support::{after, apply_in};
use crate::support::{apply, digest, entry, read, tick};
use driftless_machine::Batch;
use driftless_machine::StateMachine;
use driftless_typed::{App, Context, Typed, reply_in, value_in};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sets {
    by_key: HashMap<u8, HashSet<u64>>,
    history: Vec<u64>,
    #[serde(deserialize_with = "zero")]
    lossy: u8,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Add(u8),
    Clear(u8),
    First,
    Lose,
    Grow,
}

fn zero<'de, D: serde::Deserializer<'de>>(decoder: D) -> Result<u8, D::Error> {
    u8::deserialize(decoder).map(|_| 0)
}

impl App for Sets {
    type Command = Command;
    type Reply = Vec<u8>;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Vec<u8> {
        match command {
            Command::Add(key) => {
                self.by_key.entry(key).or_default().insert(context.random());
                context.after(Duration::from_millis(key.into()), Command::Clear(key));
            }
            Command::Clear(key) => {
                self.by_key.remove(&key);
                self.history.push(context.elapsed().as_millis() as u64);
            }
            Command::First => return self.by_key.keys().copied().collect(),
            Command::Lose => self.lossy = 1,
            Command::Grow => self.history.resize(150_000, u64::MAX),
        }
        Vec::new()
    }
}

fn checked<A: App>() -> Typed<A> {
    let mut machine = Typed::new();
    driftless_node::Machine::enable_checks(&mut machine);
    machine
}

fn state(machine: &Typed<Sets>) -> Sets {
    machine.reader().read(Sets::clone).unwrap()
}

/// Frozen states are read in any order, or never. One member gets whole batches and is restored now and
/// then; the other one gets each command alone.
#[test]
fn a_snapshot_has_the_state_at_which_it_was_frozen() {
    for seed in 0..30 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut member = Typed::<Sets>::new();
        let mut other = if seed < 3 { checked::<Sets>() } else { Typed::new() };
        if seed % 2 == 0 {
            member = member.with_frozen_copies();
        }
        let mut frozen = Vec::new();
        for _ in 0..60 {
            let tick = tick(random.u64(0..30));
            let add = |_| entry::<Sets>(&Command::Add(random.u8(..)));
            let commands: Vec<_> =
                (0..if seed < 28 { seed % 7 } else { 100 + seed }).map(add).collect();
            apply_in(&mut member, &after(tick), &commands);
            apply_in(&mut other, &after(tick), &[]);
            commands.chunks(1).for_each(|command| drop(apply(&mut other, command)));
            assert_eq!(member.next_timer(), other.next_timer());
            match random.u8(0..12) {
                0..4 => frozen.push((member.snapshot(), state(&member))),
                4 if !frozen.is_empty() => drop(frozen.remove(random.usize(..frozen.len()))),
                5..8 if !frozen.is_empty() => {
                    let (snapshot, expected) = frozen.remove(random.usize(..frozen.len()));
                    let mut restored = Typed::new();
                    restored.restore(&mut &*read(snapshot).unwrap()).unwrap();
                    assert_eq!(state(&restored), expected, "seed {seed}");
                }
                8 => member.restore(&mut &*read(other.snapshot()).unwrap()).unwrap(),
                9 => assert_eq!(digest(&mut member), digest(&mut other), "seed {seed}"),
                _ => {}
            }
        }
        assert_eq!(state(&member), state(&other), "seed {seed}");
        assert_eq!([member.failure(), other.failure()], [None, None], "seed {seed}");
    }
}

#[test]
fn replies_in_hash_order_fail_the_checks() {
    let mut member = checked::<Sets>();
    apply(&mut member, &(0..50).map(|key| entry::<Sets>(&Command::Add(key))).collect::<Vec<_>>());
    assert_eq!(member.failure(), None);
    apply(&mut member, &[entry::<Sets>(&Command::First)]);
    assert!(member.failure().unwrap().why.contains("gives another reply"));
}

#[test]
fn a_snapshot_that_would_lose_something_is_refused() {
    for mut member in [Typed::<Sets>::new(), Typed::new().with_frozen_copies()] {
        apply(&mut member, &[entry::<Sets>(&Command::Lose)]);
        let error = read(member.snapshot()).unwrap_err().to_string();
        assert!(error.contains("Sets` cannot be stored"), "{error}");
    }
}

#[test]
fn a_large_snapshot_is_checked_too() {
    let mut member = Typed::<Sets>::new();
    apply(&mut member, &[entry::<Sets>(&Command::Grow)]);
    assert!(read(member.snapshot()).unwrap().len() > 1 << 20, "its check has its own thread");
    apply(&mut member, &[entry::<Sets>(&Command::Lose)]);
    assert!(read(member.snapshot()).unwrap_err().to_string().contains("cannot be stored"));
}

/// Accounts with an index that is not serialized. `REBUILDS`: whether it is rebuilt after a restore.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Bank<const REBUILDS: bool> {
    balances: BTreeMap<u32, u64>,
    #[serde(skip)]
    open: HashSet<u32>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Order {
    Open(u32, u32),
    Deposit(u32),
    DepositQuietly(u32),
}

impl<const REBUILDS: bool> App for Bank<REBUILDS> {
    type Command = Order;
    type Reply = Option<u64>;

    fn apply(&mut self, order: Order, _: &mut Context<Self>) -> Option<u64> {
        let account = match order {
            Order::Open(from, until) => {
                self.open.extend(from..until);
                (from..until).for_each(|account| _ = self.balances.entry(account).or_default());
                return None;
            }
            Order::Deposit(account) | Order::DepositQuietly(account) => account,
        };
        let balance = self.balances.get_mut(self.open.get(&account)?)?;
        *balance += 1;
        matches!(order, Order::Deposit(_)).then_some(*balance)
    }

    fn after_restore(&mut self) {
        self.open.extend(self.balances.keys().filter(|_| REBUILDS));
    }
}

const LARGE: u32 = 20_000;

fn order<const REBUILDS: bool>(member: &mut Typed<Bank<REBUILDS>>, order: Order) {
    apply(member, &[entry::<Bank<REBUILDS>>(&order)]);
}

fn total(snapshot: &[u8]) -> u64 {
    let mut restored = Typed::<Bank<true>>::new();
    restored.restore(&mut &*snapshot).unwrap();
    restored.reader().read(|bank| bank.balances.values().sum()).unwrap()
}

/// Whatever the order of deposits and snapshots: a snapshot has every deposit, and the checks report the
/// first deposit that a restart would lose.
#[test]
fn a_field_that_is_not_rebuilt_is_reported_and_costs_no_snapshot_a_command() {
    let mut seen = BTreeSet::new();
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut member = Typed::<Bank<false>>::new();
        let (mut tested, mut corrected) = (checked::<Bank<false>>(), checked::<Bank<true>>());
        let (mut accounts, mut deposits) = (0, 0_u32);
        for _ in 0..random.u32(2..12) {
            let account = random.u32(..accounts.max(1));
            let next = match random.u8(0..6) {
                kind if kind < 2 || accounts == 0 => Order::Open(accounts, accounts + 1),
                2 => Order::Deposit(account),
                3 => Order::DepositQuietly(account),
                _ => {
                    assert_eq!(
                        total(&read(member.snapshot()).unwrap()),
                        u64::from(deposits),
                        "seed {seed}"
                    );
                    continue;
                }
            };
            order(&mut member, next);
            order(&mut tested, next);
            order(&mut corrected, next);
            *if let Order::Open(..) = next { &mut accounts } else { &mut deposits } += 1;
        }
        assert_eq!(digest(&mut member), digest(&mut corrected), "seed {seed}");
        let is_named = tested.failure().map(|it| it.why.contains("after_restore"));
        assert_eq!(is_named, (deposits > 0).then_some(true), "seed {seed}");
        assert_eq!(corrected.failure(), None, "seed {seed}");
        seen.insert(is_named);
    }
    assert_eq!(seen.len(), 2);
}

#[test]
fn commands_get_right_replies_while_another_thread_reads_states() {
    for mut member in [Typed::<Bank<false>>::new(), Typed::new().with_frozen_copies()] {
        order(&mut member, Order::Open(0, LARGE));
        let mut deposits = 0;
        for _ in 0..4 {
            let frozen = [member.state_to_compare().unwrap(), member.snapshot()];
            let reader = std::thread::spawn(move || frozen.map(|it| read(it).unwrap()));
            let expected = deposits;
            while !reader.is_finished() {
                deposits += 1;
                let reply = apply(&mut member, &[entry::<Bank<false>>(&Order::Deposit(7))]);
                assert_eq!(reply_in(&value_in(&reply[0]).unwrap()), Ok(Some(deposits)));
            }
            assert_eq!(total(&reader.join().unwrap()[1]), expected);
        }
    }
}

/// Counts the calls of `apply` and the passes of serde over the state.
#[derive(Clone, Default, Deserialize)]
struct Counted;

thread_local!(static WORK: Cell<[u32; 2]> = const { Cell::new([0; 2]) });

impl Serialize for Counted {
    fn serialize<S: serde::Serializer>(&self, encoder: S) -> Result<S::Ok, S::Error> {
        WORK.set([WORK.get()[0], WORK.get()[1] + 1]);
        encoder.serialize_unit()
    }
}

impl App for Counted {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _: &mut Context<Self>) {
        WORK.set([WORK.get()[0] + 1, WORK.get()[1]]);
    }
}

#[test]
fn a_command_is_applied_once_and_waits_for_one_encoding_or_for_none() {
    for (mut member, passes) in
        [(Typed::<Counted>::new(), 1), (Typed::new().with_frozen_copies(), 0)]
    {
        let (frozen, command) = (member.snapshot(), [entry::<Counted>(&())]);
        WORK.take();
        apply(&mut member, &command);
        assert_eq!(WORK.take(), [1, passes]);
        read(frozen).unwrap();
        WORK.take();
        apply(&mut member, &command);
        assert_eq!(WORK.take(), [1, 0]);
    }
}

#[derive(Serialize, Deserialize)]
struct Stock<const LEFT: u64>(u64);

impl<const LEFT: u64> Default for Stock<LEFT> {
    fn default() -> Self {
        Self(LEFT)
    }
}

impl<const LEFT: u64> App for Stock<LEFT> {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _: &mut Context<Self>) {
        self.0 -= 1;
    }
}

#[test]
fn only_the_first_initial_state_counts_also_after_a_snapshot() {
    let (mut two, mut hundred) = (Typed::<Stock<2>>::new(), Typed::<Stock<100>>::new());
    assert_eq!(digest(&mut two), digest(&mut hundred), "neither has the state of a cluster yet");
    let log = [initial_command(&two).unwrap(), initial_command(&hundred).unwrap()];
    let log = [&log[..], &[entry::<Stock<2>>(&())]].concat();
    for restored_at in 0..log.len() {
        let (mut before, mut after) = (Typed::<Stock<100>>::new(), Typed::<Stock<7>>::new());
        apply(&mut before, &log[..restored_at]);
        after.restore(&mut &*read(before.snapshot()).unwrap()).unwrap();
        assert_eq!(initial_command(&after).is_some(), restored_at == 0);
        apply(&mut after, &log[restored_at..]);
        assert_eq!(after.reader().read(|stock| stock.0), Ok(1));
    }
}

#[test]
fn the_digest_of_a_reply_follows_its_values_and_not_their_order() {
    #[derive(Default, Serialize, Deserialize)]
    struct Echo;

    impl App for Echo {
        type Command = Vec<(String, u64)>;
        type Reply = Self::Command;

        fn apply(&mut self, command: Self::Command, _: &mut Context<Self>) -> Self::Reply {
            command
        }
    }

    let digest_of = |rows: &[(&str, u64)]| {
        let rows = rows.iter().map(|(text, number)| ((*text).to_owned(), *number)).collect();
        let mut machine = Typed::<Echo>::new();
        let initial = initial_command(&machine).unwrap();
        let commands = [initial, entry::<Echo>(&rows)];
        let digests = driftless_node::Machine::apply(&mut machine, &Batch::new(&commands)).digests;
        let [only] = digests[..] else { panic!("only `apply` has digests: {digests:?}") };
        assert_eq!(only.command, Some(1));
        only.reply
    };
    assert_eq!(digest_of(&[("a", 1), ("b", 2)]), digest_of(&[("b", 2), ("a", 1)]));

    let replies: [&[(&str, u64)]; 8] = [
        &[],
        &[("a", 1)],
        &[("a", 1), ("a", 1)],
        &[("a", 1), ("b", 2)],
        &[("a", 2), ("b", 1)],
        &[("12345678abcdefgh", 1)],
        &[("abcdefgh12345678", 1)],
        &[("abcdefgh12345678.", 1)],
    ];
    assert_eq!(BTreeSet::from(replies.map(digest_of)).len(), replies.len());
}
