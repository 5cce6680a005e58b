//! Leases in the simulation: the lessor of each leader, driven like in the server, and its clients.
//!
//! No lease may end before its TTL has passed since its last acknowledged renewal, in the time of the
//! simulation. When it ends is decided by the clocks of the leaders, which drift. If a client stops renewing its
//! lease, the leader must revoke the lease, however slowly its commands are committed.

use driftless_kv::lease::{LeaseChanges, LeaseCommand, Lessor, LessorOptions, Renewal};
use driftless_kv::{Command, PutRequest, Reader, Reply, Response};
use driftless_node::raft::NodeId;
use driftless_sim::random::Random;
use driftless_sim::scenario::Fault;
use driftless_sim::{Ask, AskResult, Host, Scenario};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Simulation time, in microseconds.
type Time = u64;

const SECOND: Time = 1_000_000;
/// How often each member runs its lessor.
pub(super) const INTERVAL_US: Time = 100_000;
/// Leases that exist at the same time.
const LEASES_MAX: usize = 4;
/// A client gives up a renewal after this time.
const RENEWAL_TIMEOUT: Time = 3 * SECOND;

const TTL_MAX_S: u64 = 4;
/// The client of one in this many leases dies at once.
const ABANDONED_ONE_IN: i64 = 4;

/// The number of events, for tests.
#[derive(Debug, Default)]
pub struct LeaseEvents {
    /// The number of renewals.
    pub renewed: AtomicU64,
    /// The number of expiries.
    pub expired: AtomicU64,
}

/// All leases and the lessors.
pub(super) struct Leases {
    random: Random,
    pub(super) options: LessorOptions,
    /// Whether the clocks keep the bound on their drift.
    is_checked: bool,
    members: BTreeMap<NodeId, MemberLeases>,
    held: BTreeMap<i64, Held>,
    last_id: i64,
    pub(super) events: Arc<LeaseEvents>,
}

/// A lease, as its client knows it.
#[derive(Clone, Copy, Debug)]
struct Held {
    /// It must not end before.
    until: Time,
    /// The revision of its key. A member with this revision has the lease, unless it has ended.
    revision: i64,
}

/// The memory of a member's process.
#[derive(Default)]
struct MemberLeases {
    run: u64,
    term: Option<u64>,
    lessor: Option<(Lessor, LeaseChanges)>,
    is_taking_over: bool,
    requests: BTreeMap<u64, Pending>,
    renewing: Vec<Renewing>,
    last_request: u64,
    /// When the last command of the lessor was applied.
    applied_at_ms: u64,
    /// For each abandoned lease, the time for which this lessor has certainly worked since it has the lease.
    abandoned_ms: BTreeMap<i64, u64>,
}

/// A request to the member's node.
enum Pending {
    /// The command with which a lessor takes over.
    TakeOver,
    /// A command of the lessor of this term.
    Lessor {
        term: u64,
        number: u64,
    },
    Grant {
        id: i64,
        until: Time,
    },
    /// The put of the lease's key.
    Attach {
        id: i64,
        until: Time,
    },
    /// The read barrier of a renewal.
    Renewal(Renewing),
}

#[derive(Clone, Copy)]
struct Renewing {
    id: i64,
    sent: Time,
    arrived_ms: u64,
}

impl Leases {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let initial = scenario.clock_rates_ppm.iter().copied();
        let changed = scenario.faults.iter().filter_map(|planned| match planned.fault {
            Fault::ClockRate { rate_ppm, .. } => Some(rate_ppm),
            _ => None,
        });
        let drift = initial.chain(changed).map(|rate_ppm| rate_ppm.abs_diff(SECOND)).max();
        let jumps = |fault: &Fault| matches!(fault, Fault::ClockLeap { .. });
        Self {
            random: Random::new(scenario.seed ^ 0x6c65_6173_6573),
            options: LessorOptions {
                grace_ms: scenario.election_timeout_us * 2 / 1_000,
                drift_ppm: drift.unwrap_or_default() as u32,
            },
            is_checked: !scenario.faults.iter().any(|planned| jumps(&planned.fault)),
            members: BTreeMap::new(),
            held: BTreeMap::new(),
            last_id: 0,
            events: Arc::default(),
        }
    }

    /// A turn of a member: checks its leases, runs its lessor, and sends requests of clients to it.
    pub(super) fn run(&mut self, host: Host<'_, Reader>) -> Result<Vec<(u64, Ask)>, String> {
        let Host { member: id, run, now_us, world_us, leading_term, reader, results } = host;
        let now_ms = now_us / 1_000;
        let known = self.members.remove(&id).filter(|member| member.run == run);
        let mut member = known.unwrap_or_else(|| MemberLeases { run, ..MemberLeases::default() });
        if member.term != leading_term {
            (member.term, member.lessor) = (leading_term, None);
        }
        member.follow_changes(now_ms);
        let mut asks = Vec::new();
        for (number, result) in results {
            match member.requests.remove(&number) {
                Some(Pending::TakeOver) => {
                    member.is_taking_over = false;
                    if in_effect(&result) == Some(true) {
                        member.begin_lessor(reader, now_ms, self.options);
                    }
                }
                Some(Pending::Lessor { term, number }) => {
                    member.on_command(term, number, in_effect(&result), now_ms);
                    if in_effect(&result) == Some(true) {
                        self.check_abandoned(&mut member, reader, now_ms)?;
                    }
                }
                Some(Pending::Grant { id, until }) => {
                    if matches!(reply(&result), Some(Response::Lease { .. })) {
                        let put = PutRequest {
                            key: format!("lease/{id}").into(),
                            lease: id,
                            ..PutRequest::default()
                        };
                        let put = Ask::Command(Command::Put(put).encode());
                        asks.push(member.ask(Pending::Attach { id, until }, put));
                    }
                }
                Some(Pending::Attach { id, until }) => {
                    if let Some(Response::Put(put)) = reply(&result) {
                        self.held.insert(id, Held { until, revision: put.revision });
                    }
                }
                Some(Pending::Renewal(renewing)) if result == AskResult::ReadReady => {
                    member.renewing.push(renewing);
                }
                None | Some(Pending::Renewal(_)) => {}
            }
        }
        self.acknowledge_renewals(&mut member, reader, world_us);
        self.check(reader, world_us)?;
        self.act_as_clients(&mut member, world_us, now_ms, &mut asks);
        while let Some((pending, command)) = member.next_command(reader, now_ms) {
            let command = Ask::Command(Command::Lease(command).encode());
            asks.push(member.ask(pending, command));
        }
        self.members.insert(id, member);
        Ok(asks)
    }

    /// Acknowledges the renewals whose read barrier has passed, if the lessor still manages the
    /// leases.
    fn acknowledge_renewals(&mut self, member: &mut MemberLeases, reader: &Reader, world_us: Time) {
        let term = reader.lessor_term();
        for renewing in std::mem::take(&mut member.renewing) {
            let Some((lessor, _)) = member.lessor.as_mut().filter(|(l, _)| l.term() == term) else {
                continue;
            };
            match lessor.renew(renewing.id, renewing.arrived_ms) {
                Renewal::Renewed { ttl } => {
                    if let Some(held) = self.held.get_mut(&renewing.id) {
                        held.until = held.until.max(renewing.sent + ttl as u64 * SECOND);
                        self.events.renewed.fetch_add(1, Relaxed);
                    }
                }
                Renewal::Pending if world_us < renewing.sent + RENEWAL_TIMEOUT => {
                    member.renewing.push(renewing);
                }
                Renewal::Pending | Renewal::NotFound => {}
            }
        }
    }

    /// Finds the leases that have ended on this member.
    fn check(&mut self, reader: &Reader, world_us: Time) -> Result<(), String> {
        let revision = reader.revision();
        let has_ended =
            |(id, held): &(&i64, &Held)| revision >= held.revision && reader.lease(**id).is_none();
        let ended: Vec<i64> = self.held.iter().filter(has_ended).map(|(id, _)| *id).collect();
        for id in ended {
            let Some(held) = self.held.remove(&id) else { continue };
            if self.is_checked && world_us < held.until {
                let early_ms = (held.until - world_us) / 1_000;
                return Err(format!("lease {id} ended at least {early_ms} ms early"));
            }
            self.events.expired.fetch_add(1, Relaxed);
        }
        Ok(())
    }

    /// A command of the lessor was applied. It proves up to a second of work, because the rest may have been a stall.
    fn check_abandoned(
        &self,
        member: &mut MemberLeases,
        reader: &Reader,
        now_ms: u64,
    ) -> Result<(), String> {
        let worked_ms = (now_ms - std::mem::replace(&mut member.applied_at_ms, now_ms)).min(1_000);
        // Drift can double the TTL, and the command that ends the lease may follow a few others.
        let limit_ms = 2 * TTL_MAX_S * 1_000 + 2 * self.options.grace_ms + 4_000;
        for &id in self
            .held
            .keys()
            .filter(|id| *id % ABANDONED_ONE_IN == 0 && reader.lease(**id).is_some())
        {
            let abandoned_ms = member.abandoned_ms.entry(id).or_default();
            *abandoned_ms += worked_ms;
            if *abandoned_ms > limit_ms {
                return Err(format!("lease {id} does not end, although its client has died"));
            }
        }
        Ok(())
    }

    /// Clients grant and renew leases at random.
    fn act_as_clients(
        &mut self,
        member: &mut MemberLeases,
        world_us: Time,
        now_ms: u64,
        asks: &mut Vec<(u64, Ask)>,
    ) {
        if self.held.len() < LEASES_MAX && self.random.chance(1, 10) {
            self.last_id += 1;
            let (id, ttl) = (self.last_id, self.random.between(1, TTL_MAX_S));
            let until = world_us + ttl * SECOND;
            let grant = LeaseCommand::Grant { id, ttl: ttl as i64 };
            let grant = Ask::Command(Command::Lease(grant).encode());
            asks.push(member.ask(Pending::Grant { id, until }, grant));
        }
        let held: Vec<i64> = self.held.keys().copied().collect();
        if let Some((lessor, _)) = &mut member.lessor
            && self.random.chance(1, 4)
            && let Some(&id) = self.random.pick(&held)
            && id % ABANDONED_ONE_IN != 0
        {
            lessor.renew(id, now_ms);
            let renewing = Renewing { id, sent: world_us, arrived_ms: now_ms };
            asks.push(member.ask(Pending::Renewal(renewing), Ask::Read));
        }
    }
}

impl MemberLeases {
    fn ask(&mut self, pending: Pending, ask: Ask) -> (u64, Ask) {
        self.last_request += 1;
        self.requests.insert(self.last_request, pending);
        (self.last_request, ask)
    }

    fn follow_changes(&mut self, now_ms: u64) {
        if let Some((lessor, changes)) = &mut self.lessor {
            changes.take().into_iter().for_each(|change| lessor.on_change(change, now_ms));
        }
    }

    /// Begins to manage the leases after a command to take over.
    fn begin_lessor(&mut self, reader: &Reader, now_ms: u64, options: LessorOptions) {
        if self.lessor.is_none()
            && let Some(term) = self.term
            && let Some(managed) = reader.manage_leases(term)
        {
            let lessor = Lessor::new(term, &managed.leases, managed.clock_ms, now_ms, options);
            // No lease of a run is old enough for a record, so the lessors of odd terms record early.
            let lessor = if term % 2 == 1 { lessor.recording_early() } else { lessor };
            self.lessor = Some((lessor, managed.changes));
            self.abandoned_ms.clear();
        }
    }

    /// A command of the lessor has a result. `None` if it is unknown.
    fn on_command(&mut self, term: u64, number: u64, in_effect: Option<bool>, now_ms: u64) {
        match &mut self.lessor {
            Some((lessor, _)) if lessor.term() == term => {
                if in_effect == Some(false) {
                    self.lessor = None;
                } else {
                    lessor.completed(number, in_effect == Some(true), now_ms);
                }
            }
            _ => {}
        }
    }

    /// The next command of a leader.
    fn next_command(&mut self, reader: &Reader, now_ms: u64) -> Option<(Pending, LeaseCommand)> {
        match (&mut self.lessor, self.term) {
            (Some((lessor, _)), _) => {
                let next = lessor.poll(now_ms)?;
                Some((Pending::Lessor { term: lessor.term(), number: next.number }, next.command))
            }
            (None, Some(term)) if !self.is_taking_over && reader.has_leases() => {
                self.is_taking_over = true;
                Some((Pending::TakeOver, LeaseCommand::TakeOver { term }))
            }
            _ => None,
        }
    }
}

/// Whether the command of a lessor had an effect. `None` if its result is unknown.
fn in_effect(result: &AskResult) -> Option<bool> {
    match reply(result)? {
        Response::Lessor { in_effect } => Some(in_effect),
        _ => None,
    }
}

/// The response to a command that was executed.
fn reply(result: &AskResult) -> Option<Response> {
    let AskResult::Applied(reply) = result else { return None };
    Reply::decode(reply).ok()?.0.ok()
}
