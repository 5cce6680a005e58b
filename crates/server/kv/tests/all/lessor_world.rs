//! Lessors of several members in virtual time, against a simple model: no lease ends before the
//! TTL after its last acknowledged renewal has passed, and none ends late.
//!
//! The members share a log, which stands for consensus. Leaders change at random moments, and a
//! replaced leader continues until it learns of it. Commands arrive late or not at all, processes
//! are suspended, and clocks drift within their bound.

use crate::random::Random;
use crate::support::{apply, put};
use driftless_kv::lease::{LeaseChanges, LeaseCommand, Lessor, LessorOptions, Renewal};
use driftless_kv::{Command, PutRequest, Response, Store};
use driftless_machine::StateMachine;
use std::collections::BTreeMap;

/// Real time, in microseconds.
type Time = u64;

const TICK: Time = 10_000;
const SECOND: Time = 1_000_000;
/// After this time, the result of a command counts as unknown.
const COMMAND_TIMEOUT: Time = SECOND;

/// A deliberate mistake, to show that the model detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    /// The clocks drift more than the lessors expect.
    ExcessiveDrift,
    /// Renewals are acknowledged although another lessor may have taken over.
    SkipTermCheck,
}

/// A client's knowledge of its lease.
#[derive(Clone, Copy, Debug)]
struct Held {
    granted_at: Time,
    ttl: i64,
    /// The lease must not end before.
    promised_until: Time,
    /// The last renewal that may have had an effect.
    last_request: Time,
}

struct Renewing {
    id: i64,
    granted_at: Time,
    sent: Time,
    arrived_ms: u64,
    /// The number of committed commands when the read barrier began.
    barrier: usize,
}

struct Member {
    store: Store,
    applied: usize,
    /// Its clock: the rate in millionths, and the initial value.
    rate_ppm: u64,
    offset_ms: u64,
    now_ms: u64,
    suspended_until: Time,
    /// The term in which it believes to lead.
    term: Option<u64>,
    lessor: Option<(Lessor, LeaseChanges)>,
    /// Its commands in progress.
    commands: BTreeMap<u64, InProgress>,
    renewing: Vec<Renewing>,
    options: LessorOptions,
}

struct InProgress {
    /// When the member gives up waiting.
    until: Time,
    /// `None` for the command with which it takes over.
    number: Option<u64>,
}

struct World {
    now: Time,
    members: Vec<Member>,
    term: u64,
    /// The committed commands, with the member and number of those of lessors.
    log: Vec<(Command, Option<(usize, u64)>)>,
    /// Commands on their way to the log.
    proposed: Vec<(Time, Command, (usize, u64))>,
    /// The number of commands of lessors.
    commands: u64,
    /// Applies every command at the time of its commit.
    reference: Store,
    held: BTreeMap<i64, Held>,
    counts: Counts,
    mistake: Option<Mistake>,
}

#[derive(Debug, Default)]
struct Counts {
    granted: u64,
    renewed: u64,
    expired: u64,
    without_effect: u64,
    /// Commands that were proposed while another one of the same lessor was in progress.
    concurrent: u64,
    /// Leases that ended early.
    early: Vec<Held>,
    /// How late the latest lease ended.
    latest: Time,
}

impl Member {
    fn new(random: &mut Random, mistake: Option<Mistake>) -> Self {
        let drift_ppm = if mistake == Some(Mistake::ExcessiveDrift) { 50_000 } else { 1_000 };
        let store = Store::with_segment_bytes(4096);
        Self {
            store,
            applied: 0,
            rate_ppm: SECOND - drift_ppm + random.below(2 * drift_ppm + 1),
            offset_ms: random.below(1 << 30),
            now_ms: 0,
            suspended_until: 0,
            term: None,
            lessor: None,
            commands: BTreeMap::new(),
            renewing: Vec::new(),
            options: LessorOptions { grace_ms: 2_000, drift_ppm: 1_000 },
        }
    }

    /// Applies the log up to `until`. Returns the results of its own commands.
    fn apply(&mut self, own: usize, log: &[(Command, Option<(usize, u64)>)], until: usize) {
        while self.applied < until {
            let (command, from) = &log[self.applied];
            let reply = apply(&mut self.store, command.clone());
            self.applied += 1;
            let Some((member, number)) = *from else { continue };
            if member != own {
                continue;
            }
            let Some(command) = self.commands.remove(&number) else { continue };
            let in_effect = reply == Ok(Response::Lessor { in_effect: true });
            self.follow_changes();
            let now_ms = self.now_ms;
            match (&mut self.lessor, command.number) {
                _ if !in_effect => {
                    (self.lessor, self.term) = (None, None);
                    self.commands.clear();
                }
                (Some((lessor, _)), Some(number)) => lessor.completed(number, true, now_ms),
                _ => self.take_over(now_ms),
            }
        }
    }

    /// Begins as lessor after its [`LeaseCommand::TakeOver`] was applied.
    fn take_over(&mut self, now_ms: u64) {
        let Some(term) = self.term else { return };
        if let Some(managed) = self.store.reader().manage_leases(term) {
            let lessor = Lessor::new(term, &managed.leases, managed.clock_ms, now_ms, self.options);
            // Most lessors record early, so that a run of a minute has many records.
            let lessor = if term.is_multiple_of(4) { lessor } else { lessor.recording_early() };
            self.lessor = Some((lessor, managed.changes));
        }
    }

    fn follow_changes(&mut self) {
        let now_ms = self.now_ms;
        if let Some((lessor, changes)) = &mut self.lessor {
            changes.take().into_iter().for_each(|change| lessor.on_change(change, now_ms));
        }
    }

    /// The next command of a member that believes to lead, and its number for the lessor.
    fn next_command(&mut self) -> Option<(Command, Option<u64>)> {
        self.follow_changes();
        let now_ms = self.now_ms;
        let (command, number) = match (&mut self.lessor, self.term) {
            (Some((lessor, _)), _) => {
                let next = lessor.poll(now_ms)?;
                (next.command, Some(next.number))
            }
            (None, Some(term)) if self.commands.is_empty() && self.store.reader().has_leases() => {
                (LeaseCommand::TakeOver { term }, None)
            }
            _ => return None,
        };
        Some((Command::Lease(command), number))
    }
}

impl World {
    fn new(random: &mut Random, mistake: Option<Mistake>) -> Self {
        let mut members: Vec<Member> = (0..3).map(|_| Member::new(random, mistake)).collect();
        members[0].term = Some(1);
        Self {
            now: 0,
            members,
            term: 1,
            log: Vec::new(),
            proposed: Vec::new(),
            commands: 0,
            reference: Store::new(),
            held: BTreeMap::new(),
            counts: Counts::default(),
            mistake,
        }
    }

    fn tick(&mut self, random: &mut Random, has_faults: bool) {
        self.now += TICK;
        let due = self.proposed.extract_if(.., |(at, ..)| *at <= self.now);
        for (_, command, from) in due.collect::<Vec<_>>() {
            self.commit(command, Some(from));
        }
        for own in 0..self.members.len() {
            let member = &mut self.members[own];
            let now_ms = member.offset_ms + self.now * member.rate_ppm / SECOND / 1_000;
            if member.suspended_until > self.now {
                continue;
            }
            member.now_ms = now_ms;
            let lag = if random.one_in(4) { random.below(4) as usize } else { 0 };
            let until = (self.log.len() - lag.min(self.log.len())).max(member.applied);
            member.apply(own, &self.log, until);
            let is_late = |id: &u64| member.commands[id].until <= self.now;
            let late: Vec<u64> = member.commands.keys().copied().filter(is_late).collect();
            for command in late.iter().filter_map(|id| member.commands.remove(id)) {
                if let (Some((lessor, _)), Some(number)) = (&mut member.lessor, command.number) {
                    lessor.completed(number, false, now_ms);
                }
            }
            while let Some((command, number)) = member.next_command() {
                self.commands += 1;
                self.counts.concurrent += u64::from(!member.commands.is_empty());
                let until = self.now + COMMAND_TIMEOUT;
                member.commands.insert(self.commands, InProgress { until, number });
                let travel = match random.below(40) {
                    0 if has_faults => continue,
                    1 if has_faults => random.below(8 * SECOND),
                    _ => random.below(30_000),
                };
                self.proposed.push((self.now + travel, command, (own, self.commands)));
            }
            self.confirm_renewals(own);
        }
    }

    /// Commits a command. If a lease ends, compares the time with its model.
    fn commit(&mut self, command: Command, from: Option<(usize, u64)>) {
        let reply = apply(&mut self.reference, command.clone());
        self.log.push((command.clone(), from));
        match command {
            Command::Lease(LeaseCommand::Expire(expire)) => {
                let reader = self.reference.reader();
                for grant in expire.leases {
                    if reader.lease(grant.id).is_none()
                        && let Some(held) = self.held.remove(&grant.id)
                    {
                        if self.now < held.promised_until {
                            self.counts.early.push(held);
                        }
                        let due = held.last_request + held.ttl as u64 * SECOND;
                        self.counts.latest = self.counts.latest.max(self.now.saturating_sub(due));
                        self.counts.expired += 1;
                    }
                }
                assert_eq!(reader.key_count(), self.held.len() as u64);
                let is_late = reply == Ok(Response::Lessor { in_effect: false });
                self.counts.without_effect += u64::from(is_late);
            }
            Command::Lease(LeaseCommand::Checkpoint(_)) => {
                let is_late = reply == Ok(Response::Lessor { in_effect: false });
                self.counts.without_effect += u64::from(is_late);
            }
            _ => {}
        }
    }

    /// Grants a lease and attaches a key, or revokes it if it exists.
    fn grant_or_revoke(&mut self, id: i64, ttl: i64) {
        if self.held.remove(&id).is_some() {
            return self.commit(Command::Lease(LeaseCommand::Revoke { id }), None);
        }
        self.commit(Command::Lease(LeaseCommand::Grant { id, ttl }), None);
        let key = PutRequest { lease: id, ..put(&id.to_string(), "") };
        self.commit(Command::Put(key), None);
        let promised_until = self.now + ttl as u64 * SECOND;
        let (granted_at, last_request) = (self.now, self.now);
        self.held.insert(id, Held { granted_at, ttl, promised_until, last_request });
        self.counts.granted += 1;
    }

    /// A client asks a member that believes to lead.
    fn renew(&mut self, id: i64, own: usize) {
        let member = &mut self.members[own];
        if member.suspended_until > self.now || member.lessor.is_none() {
            return;
        }
        let Some(held) = self.held.get_mut(&id) else { return };
        held.last_request = self.now;
        let granted_at = held.granted_at;
        member.follow_changes();
        let arrived_ms = member.now_ms;
        if let Some((lessor, _)) = &mut member.lessor {
            lessor.renew(id, arrived_ms);
        }
        let barrier = self.log.len();
        let sent = self.now;
        member.renewing.push(Renewing { id, granted_at, sent, arrived_ms, barrier });
    }

    /// Acknowledges renewals after their read barriers.
    fn confirm_renewals(&mut self, own: usize) {
        let member = &mut self.members[own];
        for renewing in std::mem::take(&mut member.renewing) {
            member.apply(own, &self.log, renewing.barrier);
            member.follow_changes();
            let term = member.store.reader().lessor_term();
            let Some((lessor, _)) = &mut member.lessor else { continue };
            if lessor.term() != term && self.mistake != Some(Mistake::SkipTermCheck) {
                continue;
            }
            match lessor.renew(renewing.id, renewing.arrived_ms) {
                Renewal::Pending => member.renewing.push(renewing),
                Renewal::NotFound => {}
                Renewal::Renewed { ttl } => {
                    // The lease may have been replaced by another one since.
                    if let Some(held) = self.held.get_mut(&renewing.id)
                        && held.granted_at == renewing.granted_at
                    {
                        let until = renewing.sent + ttl as u64 * SECOND;
                        held.promised_until = held.promised_until.max(until);
                        self.counts.renewed += 1;
                    }
                }
            }
        }
    }

    /// Another member is elected. The previous leader learns of it later, or never.
    fn change_leader(&mut self, random: &mut Random) {
        self.term += 1;
        for member in &mut self.members {
            if random.one_in(2) {
                (member.term, member.lessor) = (None, None);
                member.commands.clear();
            }
        }
        let elected = random.below(3) as usize;
        let member = &mut self.members[elected];
        (member.term, member.lessor) = (Some(self.term), None);
        member.commands.clear();
        member.suspended_until = 0;
    }
}

/// Clients grant, renew and revoke a few leases for a minute.
fn run(seed: u64, has_faults: bool, mistake: Option<Mistake>) -> Counts {
    let mut random = Random(seed);
    let mut world = World::new(&mut random, mistake);
    while world.now < 60 * SECOND {
        world.tick(&mut random, has_faults);
        if random.one_in(20) {
            let (id, ttl) = (1 + random.below(8) as i64, 1 + random.below(12) as i64);
            if !world.held.contains_key(&id) || random.one_in(10) {
                world.grant_or_revoke(id, ttl);
            }
        }
        if random.one_in(10) {
            let (id, own) = (1 + random.below(8) as i64, random.below(3) as usize);
            world.renew(id, own);
        }
        if has_faults && random.one_in(400) {
            world.change_leader(&mut random);
        }
        if has_faults && random.one_in(400) {
            let longest = random.pick(&[SECOND / 2, 5 * SECOND]);
            let suspended = random.below(3) as usize;
            world.members[suspended].suspended_until = world.now + random.below(longest);
        }
    }
    // The last leader ends the remaining leases.
    if has_faults {
        world.change_leader(&mut random);
    }
    let limit = world.now + 20 * SECOND;
    while !world.held.is_empty() && world.now < limit {
        world.tick(&mut random, false);
    }
    assert!(world.held.is_empty(), "seed {seed}: {:?} still exist", world.held);
    for own in 0..3 {
        let until = world.log.len();
        world.members[own].apply(own, &world.log, until);
        let state = world.members[own].store.reader().hash_all();
        assert_eq!(state, world.reference.reader().hash_all(), "seed {seed}");
    }
    world.counts
}

#[test]
fn no_lease_ends_early_whatever_happens_to_the_leaders() {
    let mut all = Counts::default();
    for seed in 0..100 {
        let counts = run(seed, true, None);
        assert!(counts.early.is_empty(), "seed {seed}: {counts:?}");
        all.granted += counts.granted;
        all.renewed += counts.renewed;
        all.expired += counts.expired;
        all.without_effect += counts.without_effect;
        all.concurrent += counts.concurrent;
    }
    assert!(all.renewed > 10_000 && all.expired > 1_000, "{all:?}");
    assert!(all.without_effect > 100 && all.concurrent > 100, "{all:?}");
}

#[test]
fn the_model_detects_leases_that_end_early() {
    for mistake in [Mistake::ExcessiveDrift, Mistake::SkipTermCheck] {
        let found = (0..100).any(|seed| !run(seed, true, Some(mistake)).early.is_empty());
        assert!(found, "{mistake:?}");
    }
}

#[test]
fn without_faults_no_lease_ends_more_than_a_second_late() {
    for seed in 0..40 {
        let counts = run(seed, false, None);
        assert!(counts.early.is_empty() && counts.latest < SECOND, "seed {seed}: {counts:?}");
        assert!(counts.expired > 5, "seed {seed}: {counts:?}");
    }
}
