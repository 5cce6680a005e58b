//! Leases through generated outages, in virtual time. The model counts only the time in which the
//! cluster serves: a lease ends after about its TTL of that time.
//!
//! The lessor is called only when it asks for it, and for renewals. So a period without renewals is
//! what the lessor sees of a quiesced cluster. `lessor_world.rs` has the races between leaders.

use crate::random::Random;
use crate::support::apply;
use driftless_kv::lease::{
    LeaseChanges, LeaseCommand, Lessor, LessorOptions, NumberedCommand, Renewal,
};
use driftless_kv::{Command, Store};
use driftless_machine::StateMachine;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const TICK_MS: u64 = 50;
const OPTIONS: LessorOptions = LessorOptions { grace_ms: 2_000, drift_ppm: 1_000 };
/// A leader without a majority steps down after this time.
const STEP_DOWN_MS: u64 = 2_000;
const COMMAND_TIMEOUT_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Election,
    /// The leader continues for a moment. Its new entries are committed afterwards.
    NoMajority,
    /// The majority is lost while a client tries to renew.
    NoMajorityAndRenewal,
    RestartOfAll,
    /// The leader stays, but no process runs.
    Suspension,
    /// The leader stays, but its commands time out.
    StalledDisks,
}

impl Fault {
    /// The most time that a lease can lose by it, and the most that it can gain.
    fn bounds_ms(self) -> (u64, u64) {
        match self {
            Self::Election | Self::NoMajority | Self::RestartOfAll => (0, 4_100),
            Self::NoMajorityAndRenewal => (STEP_DOWN_MS, 4_100),
            Self::Suspension => (0, 2_000),
            // The next command shows the stall, a second after it was proposed.
            Self::StalledDisks => (5_100, 2_000),
        }
    }
}

/// When a lease may end.
#[derive(Debug)]
struct Expected {
    /// In real time.
    promised_ms: u64,
    /// In the time of service.
    earliest_ms: u64,
    latest_ms: u64,
    faults: Vec<Fault>,
}

struct World {
    seed: u64,
    random: Random,
    store: Store,
    lessor: Lessor,
    changes: LeaseChanges,
    now_ms: u64,
    served_ms: u64,
    /// The clock of the current leader is ahead of real time by this.
    offset_ms: u64,
    leases: BTreeMap<i64, Expected>,
    /// The faults that leases have survived before they ended.
    survived: BTreeSet<Fault>,
}

fn take_over(store: &mut Store, term: u64, at_ms: u64) -> (Lessor, LeaseChanges) {
    apply(store, Command::Lease(LeaseCommand::TakeOver { term })).unwrap();
    let managed = store.reader().manage_leases(term).unwrap();
    let lessor = Lessor::new(term, &managed.leases, managed.clock_ms, at_ms, OPTIONS);
    // A lease without a record would only start again with its full TTL.
    (lessor.recording_early(), managed.changes)
}

impl World {
    fn new(seed: u64) -> Self {
        let mut store = Store::with_segment_bytes(4096);
        let (lessor, changes) = take_over(&mut store, 1, 0);
        let (leases, survived) = (BTreeMap::new(), BTreeSet::new());
        let (random, now_ms, served_ms, offset_ms) = (Random(seed), 0, 0, 0);
        Self {
            seed,
            random,
            store,
            lessor,
            changes,
            now_ms,
            served_ms,
            offset_ms,
            leases,
            survived,
        }
    }

    fn leader_ms(&self) -> u64 {
        self.now_ms + self.offset_ms
    }

    fn poll(&mut self) -> Option<NumberedCommand> {
        let at_ms = self.leader_ms();
        if self.lessor.next_poll_ms() > at_ms { None } else { self.lessor.poll(at_ms) }
    }

    fn commit(&mut self, command: LeaseCommand) {
        apply(&mut self.store, Command::Lease(command)).unwrap();
        for change in self.changes.take() {
            self.lessor.on_change(change, self.leader_ms());
        }
        let reader = self.store.reader();
        let (seed, served_ms) = (self.seed, self.served_ms);
        let ended: BTreeMap<_, _>;
        let leases = std::mem::take(&mut self.leases).into_iter();
        (ended, self.leases) = leases.partition(|(id, _)| reader.lease(*id).is_none());
        for lease in ended.into_values() {
            assert!(self.now_ms >= lease.promised_ms, "seed {seed}: {lease:?}");
            assert!(served_ms >= lease.earliest_ms, "seed {seed}, at {served_ms}: {lease:?}");
            self.survived.extend(lease.faults);
        }
    }

    fn begin(&mut self, id: i64, ttl: i64) {
        let ttl_ms = ttl.unsigned_abs() * 1_000;
        let (promised_ms, earliest_ms) = (self.now_ms + ttl_ms, self.served_ms + ttl_ms);
        let latest_ms = earliest_ms + 1_000;
        self.leases
            .insert(id, Expected { promised_ms, earliest_ms, latest_ms, faults: Vec::new() });
    }

    fn serve(&mut self, duration_ms: u64, has_clients: bool) {
        let mut renewing = BTreeSet::new();
        let until_ms = self.now_ms + duration_ms;
        while self.now_ms < until_ms || !renewing.is_empty() {
            (self.now_ms, self.served_ms) = (self.now_ms + TICK_MS, self.served_ms + TICK_MS);
            if has_clients && self.random.one_in(30) {
                let (id, ttl) = (1 + self.random.below(8) as i64, 2 + self.random.below(60) as i64);
                if self.leases.contains_key(&id) {
                    renewing.insert(id);
                } else {
                    self.commit(LeaseCommand::Grant { id, ttl });
                    self.begin(id, ttl);
                }
            }
            renewing.retain(|id| {
                let renewal = self.lessor.renew(*id, self.leader_ms());
                if let Renewal::Renewed { ttl } = renewal {
                    self.begin(*id, ttl);
                }
                renewal == Renewal::Pending
            });
            while let Some(NumberedCommand { number, command }) = self.poll() {
                self.commit(command);
                self.lessor.completed(number, true, self.leader_ms());
            }
            for lease in self.leases.values() {
                let (seed, served_ms) = (self.seed, self.served_ms);
                assert!(served_ms <= lease.latest_ms, "seed {seed}, at {served_ms}: {lease:?}");
            }
        }
    }

    fn suffer(&mut self, fault: Fault) {
        let (lost_ms, gained_ms) = fault.bounds_ms();
        for lease in self.leases.values_mut() {
            lease.earliest_ms = lease.earliest_ms.saturating_sub(lost_ms);
            lease.latest_ms += gained_ms;
            lease.faults.push(fault);
        }
        let longest_ms = self.random.pick(&[3_000, 100_000]);
        let until_ms = self.now_ms + STEP_DOWN_MS + self.random.below(longest_ms);
        match fault {
            Fault::Election => self.now_ms += self.random.below(STEP_DOWN_MS),
            Fault::NoMajority | Fault::NoMajorityAndRenewal => {
                self.lead_without_majority(fault == Fault::NoMajorityAndRenewal);
                self.now_ms = until_ms;
            }
            Fault::RestartOfAll | Fault::Suspension => self.now_ms = until_ms,
            Fault::StalledDisks => self.lead_without_disks(until_ms),
        }
        if !matches!(fault, Fault::Suspension | Fault::StalledDisks) {
            self.offset_ms = self.random.below(1 << 30);
            let (term, at_ms) = (self.lessor.term() + 1, self.leader_ms());
            (self.lessor, self.changes) = take_over(&mut self.store, term, at_ms);
        }
    }

    fn lead_without_majority(&mut self, has_renewal: bool) {
        let renewal_at = self.random.below(STEP_DOWN_MS / TICK_MS);
        for tick in 0..STEP_DOWN_MS / TICK_MS {
            self.now_ms += TICK_MS;
            if has_renewal
                && tick == renewal_at
                && let Some((id, lease)) = self.leases.iter_mut().next()
            {
                // It is not acknowledged, but it may have its effect.
                self.lessor.renew(*id, self.now_ms + self.offset_ms);
                let ttl = self.store.reader().lease(*id).unwrap().ttl.unsigned_abs();
                lease.latest_ms = lease.latest_ms.max(self.served_ms + (ttl + 1) * 1_000);
            }
            while let Some(next) = self.poll() {
                if !self.lessor.needs_barrier(next.number) {
                    self.commit(next.command);
                }
            }
        }
    }

    fn lead_without_disks(&mut self, until_ms: u64) {
        let mut waiting = Vec::new();
        while self.now_ms < until_ms {
            self.now_ms += TICK_MS;
            while let Some(next) = self.poll() {
                waiting.push((self.now_ms + COMMAND_TIMEOUT_MS, next));
            }
            for (_, next) in waiting.extract_if(.., |(at_ms, _)| *at_ms <= self.now_ms) {
                self.lessor.completed(next.number, false, self.now_ms + self.offset_ms);
            }
        }
        for (_, NumberedCommand { number, command }) in waiting {
            self.commit(command);
            self.lessor.completed(number, true, self.leader_ms());
        }
    }
}

#[test]
fn a_lease_lasts_for_its_ttl_of_the_time_in_which_it_can_be_renewed() {
    use Fault::{
        Election, NoMajority, NoMajorityAndRenewal, RestartOfAll, StalledDisks, Suspension,
    };
    let faults =
        [Election, NoMajority, NoMajorityAndRenewal, RestartOfAll, Suspension, StalledDisks];
    let mut survived = BTreeSet::new();
    for seed in 0..200 {
        let mut world = World::new(seed);
        for _ in 0..6 {
            for has_clients in [true, false] {
                let longest_ms = world.random.pick(&[2_000, 30_000]);
                let duration_ms = world.random.below(longest_ms);
                world.serve(duration_ms, has_clients);
            }
            let fault = world.random.pick(&faults);
            world.suffer(fault);
        }
        while !world.leases.is_empty() {
            world.serve(1_000, false);
        }
        survived.extend(world.survived);
    }
    assert_eq!(survived.len(), faults.len(), "{survived:?}");
}

#[test]
fn a_lease_ends_although_the_leader_changes_every_three_seconds() {
    let mut world = World::new(0);
    world.commit(LeaseCommand::Grant { id: 1, ttl: 20 });
    world.begin(1, 20);
    world.serve(5_000, false);
    for _ in 0..10 {
        world.suffer(Fault::Election);
        world.serve(3_000, false);
    }
    assert!(world.leases.is_empty());
}

/// Commits stay slow, while one client renews its lease and another one has died.
#[test]
fn a_lease_ends_however_long_the_commands_of_the_lessor_take() {
    for seed in 0..600 {
        let mut world = World::new(seed);
        let grace_ms = world.random.pick(&[2_000, 7_500]);
        world.lessor = Lessor::new(1, &[], 0, 0, LessorOptions { grace_ms, ..OPTIONS });
        if seed % 2 == 1 {
            world.lessor = world.lessor.recording_early();
        }
        let slowest_ms = 1_000 + world.random.below(5_000);
        let spread_ms = world.random.pick(&[1, slowest_ms / 2, slowest_ms]);
        let ttl_ms = world.random.pick(&[10_000, 60_000]);
        for id in [1, 2] {
            world.commit(LeaseCommand::Grant { id, ttl: (ttl_ms / 1_000) as i64 });
        }
        // The lease clock loses time while a command is unusually slow.
        let stretch = if spread_ms == 1 { 1 } else { 2 };
        let latest_ms = stretch * (ttl_ms + grace_ms) + 5 * slowest_ms;
        let mut waiting = VecDeque::new();
        while world.store.reader().lease(1).is_some() {
            world.now_ms += TICK_MS;
            assert!(world.now_ms < latest_ms, "seed {seed}: the lease does not end");
            if world.now_ms.is_multiple_of(3_500) {
                assert_ne!(world.lessor.renew(2, world.now_ms), Renewal::NotFound);
            }
            while waiting.front().is_some_and(|(at_ms, _)| *at_ms <= world.now_ms) {
                let (_, NumberedCommand { number, command }) = waiting.pop_front().unwrap();
                world.commit(command);
                world.lessor.completed(number, true, world.now_ms);
            }
            while let Some(next) = world.poll() {
                waiting
                    .push_back((world.now_ms + slowest_ms - world.random.below(spread_ms), next));
            }
        }
        assert!(world.now_ms >= ttl_ms && world.store.reader().lease(2).is_some(), "seed {seed}");
    }
}
