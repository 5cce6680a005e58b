//! The lessor of a leader: it knows when each lease ends, and returns the commands to propose.
//!
//! It reads no clock. The caller passes milliseconds of one monotonic clock of the leader. From them,
//! the lessor derives the lease clock, which stands still during a stall. The times of leases are
//! values of the lease clock, and the times of commands are those of the caller.

mod commands;

use super::changes::{LeaseChange, LeaseState};
use super::command::{GrantId, LeaseCommand};
use super::pace::Pace;
use commands::{
    CHECKPOINT_CREDIT_MS, CHECKPOINT_INTERVAL_MS, EXPIRE_CREDIT_MS, EXPIRE_INTERVAL_MS,
    EXPIRED_MAX, IN_FLIGHT_RANGE,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The expiry of a lease is recorded this long after its last renewal. Until then, a new leader
/// grants the full TTL again.
///
/// The renewal of a recorded lease waits for a commit, and so do the renewals behind it on its stream. So
/// this is longer than the usual intervals of clients. It is also the interval of etcd's checkpoints.
const RECORD_AFTER_MS: u64 = 300_000;
/// The pause after a failed command.
const RETRY_PAUSE_MS: u64 = 100;

/// More timers in one call would delay other requests.
const TIMERS_PER_POLL: usize = 1_000;

/// [`Lessor::poll`] must be called at least this often.
const POLL_INTERVAL_MS: u64 = 500;
/// If it was not called for this time, or if a command takes longer, then the process, the disks or
/// the network have stalled. Clients cannot renew then, so the lease clock stands still.
const STALL_MS: u64 = 1_000;

/// The options of a [`Lessor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LessorOptions {
    /// After a change of leader, and after a stall of the process or of a command, expired leases last
    /// at least this time, so that clients can renew them first. The time that leases were overdue before a
    /// stall is subtracted.
    pub grace_ms: u64,
    /// The maximum drift of a member's clock, in millionths. Leases last longer by this fraction.
    pub drift_ppm: u32,
}

/// The result of [`Lessor::renew`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// The lease does not exist.
    NotFound,
    /// It was renewed, if this lessor still manages the leases.
    Renewed {
        /// Its TTL in seconds.
        ttl: i64,
    },
    /// The result depends on a command. Ask again after the next one is completed.
    Pending,
}

/// A command of a [`Lessor`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NumberedCommand {
    /// Identifies it in [`Lessor::completed`].
    pub number: u64,
    /// The command to propose.
    pub command: LeaseCommand,
}

/// See the module's text.
#[derive(Debug)]
pub struct Lessor {
    term: u64,
    options: LessorOptions,
    /// See [`RECORD_AFTER_MS`].
    record_after_ms: u64,
    began_at_ms: u64,
    /// The latest time that the caller has passed, and the lease clock at that time.
    called_at_ms: u64,
    clock_ms: u64,
    /// The lease clock at the proposal of the latest command that was applied. There was a majority then.
    confirmed_clock_ms: u64,
    leases: BTreeMap<i64, Managed>,
    /// The next time at which each lease needs attention. A renewal does not change the entry: it
    /// is corrected when its time has come.
    timers: BTreeSet<(u64, i64)>,
    /// Leases whose expiry must be recorded.
    to_record: BTreeSet<i64>,
    /// Leases whose record must be removed, because a renewal waits for it.
    to_release: BTreeSet<i64>,
    /// Leases that have reached their deadline. Some may have been renewed since.
    due: VecDeque<i64>,
    /// The number of leases whose expiry is recorded.
    recorded: usize,
    /// The commands without a result, by their numbers. At most one of them is a checkpoint.
    in_flight: BTreeMap<u64, InFlight>,
    /// The number of commands so far.
    commands: u64,
    checkpoint_at_ms: u64,
    checkpoint_clock_ms: u64,
    /// How long the last two applied commands took. One that is slow shows a stall, and two show slow disks.
    commands_took_ms: [u64; 2],
    /// Limits the checkpoints for which renewals wait.
    release_pace: Pace,
    /// Limits the commands that end leases, and delays them after a stall.
    expire_pace: Pace,
    /// How many commands can be in flight before there is another one of them. It grows while each takes
    /// as long as alone, because they wait for disks, and shrinks if they wait for each other.
    in_flight_max: usize,
    /// The shortest time that one of them took, since there was last no lease to end.
    fastest_ms: u64,
    /// The number of leases that the next of these commands names. It is smaller if the leases have many
    /// keys, because a command leaves out those after its last key.
    leases_per_command: usize,
    /// When the first command was proposed that has failed since the last one was applied.
    failing_since_ms: Option<u64>,
    /// The lease clock at that time.
    failing_clock_ms: Option<u64>,
    retry_at_ms: u64,
}

#[derive(Debug)]
struct Managed {
    number: u64,
    /// In seconds.
    ttl: i64,
    /// How long it lasts after a renewal.
    duration_ms: u64,
    /// The time of the last renewal, or of the grant.
    renewed_at_ms: u64,
    deadline_ms: u64,
    /// Its entry in the timers.
    timer_ms: Option<u64>,
    record: Record,
    /// Whether a command that ends it has been proposed. It cannot be renewed any more, because
    /// the command may be applied at any time.
    is_expiring: bool,
}

/// Whether the replicated table contains the expiry of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Record {
    /// It certainly does not.
    Absent,
    /// It will, with the next checkpoint.
    Wanted,
    /// It does, or may do so at any time.
    Written,
    /// It may, until a checkpoint has removed it.
    Removing,
}

#[derive(Debug)]
struct InFlight {
    proposed_at_ms: u64,
    /// The lease clock at that time.
    clock_ms: u64,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Checkpoint(Vec<(GrantId, Option<u64>)>),
    Expire(Vec<GrantId>),
}

impl Lessor {
    /// Begins at `now_ms` with the leases of the table, after [`LeaseCommand::TakeOver`] with this
    /// term was applied. `clock_ms` is the lease clock of the table.
    pub fn new(
        term: u64,
        leases: &[LeaseState],
        clock_ms: u64,
        now_ms: u64,
        options: LessorOptions,
    ) -> Self {
        let mut lessor = Self {
            term,
            options,
            record_after_ms: RECORD_AFTER_MS,
            began_at_ms: now_ms,
            called_at_ms: now_ms,
            clock_ms,
            confirmed_clock_ms: clock_ms,
            leases: BTreeMap::new(),
            timers: BTreeSet::new(),
            to_record: BTreeSet::new(),
            to_release: BTreeSet::new(),
            due: VecDeque::new(),
            recorded: leases.iter().filter(|lease| lease.expiry_ms.is_some()).count(),
            in_flight: BTreeMap::new(),
            commands: 0,
            checkpoint_at_ms: now_ms,
            checkpoint_clock_ms: clock_ms,
            commands_took_ms: [0; 2],
            release_pace: Pace::new(CHECKPOINT_INTERVAL_MS, CHECKPOINT_CREDIT_MS),
            expire_pace: Pace::new(EXPIRE_INTERVAL_MS, EXPIRE_CREDIT_MS),
            in_flight_max: IN_FLIGHT_RANGE.0,
            fastest_ms: u64::MAX,
            leases_per_command: EXPIRED_MAX,
            failing_since_ms: None,
            failing_clock_ms: None,
            retry_at_ms: now_ms,
        };
        let manage = |lease: &LeaseState| {
            let mut managed = lessor.new_lease(lease.grant, lease.ttl);
            if let Some(expiry_ms) = lease.expiry_ms {
                managed.deadline_ms = expiry_ms.max(clock_ms.saturating_add(options.grace_ms));
                managed.record = Record::Written;
            }
            managed.timer_ms = Some(managed.next_timer_ms(RECORD_AFTER_MS));
            (lease.grant.id, managed)
        };
        let managed: BTreeMap<i64, Managed> = leases.iter().map(manage).collect();
        let timer = |(id, lease): (&i64, &Managed)| Some((lease.timer_ms?, *id));
        lessor.timers = managed.iter().filter_map(timer).collect();
        lessor.leases = managed;
        lessor
    }

    /// Records expiries after three seconds, so that simulations of a minute reach the records.
    #[must_use]
    pub fn recording_early(mut self) -> Self {
        self.record_after_ms = 3_000;
        let ids: Vec<i64> = self.leases.keys().copied().collect();
        for id in ids {
            self.schedule(id);
        }
        self
    }

    /// The term with which it took over.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// A lease was granted, or has ended.
    pub fn on_change(&mut self, change: LeaseChange, now_ms: u64) {
        self.advance(now_ms);
        match change {
            LeaseChange::Granted { grant, ttl } => {
                self.leases.insert(grant.id, self.new_lease(grant, ttl));
                self.schedule(grant.id);
            }
            LeaseChange::Ended(grant) => {
                if let Some(lease) = self.leases.remove(&grant.id) {
                    self.recorded -= usize::from(lease.is_recorded());
                    if let Some(timer_ms) = lease.timer_ms {
                        self.timers.remove(&(timer_ms, grant.id));
                    }
                }
            }
        }
    }

    /// Renews a lease from `from_ms` on. The request must have arrived by then.
    ///
    /// Before a client may be told that its lease was renewed, the caller must check that this
    /// lessor still manages the leases: after a read barrier that began after `from_ms`, the
    /// store must still have its term. The module's text explains why this is sufficient. If the
    /// check fails, the call has no effect that a client could notice, because another lessor
    /// decides.
    pub fn renew(&mut self, id: i64, from_ms: u64) -> Renewal {
        self.advance(from_ms);
        let from_ms = self.clock_at(from_ms);
        let Some(lease) = self.leases.get_mut(&id) else { return Renewal::NotFound };
        if lease.is_expiring {
            return Renewal::Pending;
        }
        lease.renewed_at_ms = lease.renewed_at_ms.max(from_ms);
        lease.deadline_ms = lease.deadline_ms.max(from_ms.saturating_add(lease.duration_ms));
        let was_wanted = lease.record == Record::Wanted;
        let renewal = match lease.record {
            Record::Absent | Record::Wanted => {
                lease.record = Record::Absent;
                Renewal::Renewed { ttl: lease.ttl }
            }
            Record::Written => {
                lease.record = Record::Removing;
                self.to_release.insert(id);
                Renewal::Pending
            }
            Record::Removing => Renewal::Pending,
        };
        if was_wanted || lease.timer_ms.is_none() {
            self.schedule(id);
        }
        renewal
    }

    /// The time that a lease has left, in whole seconds. `None` if it does not exist.
    pub fn remaining_s(&self, id: i64, now_ms: u64) -> Option<i64> {
        let lease = self.leases.get(&id)?;
        let left_ms = lease.deadline_ms.saturating_sub(self.clock_at(now_ms));
        let factor = MILLION + u128::from(self.options.drift_ppm);
        let left_s = u128::from(left_ms) * MILLION / factor / 1_000;
        Some(i64::try_from(left_s).map_or(lease.ttl, |left_s| left_s.min(lease.ttl)))
    }

    /// Returns the next command to propose, if one is due. Report its result with
    /// [`Self::completed`]. Meanwhile there can be others.
    ///
    /// To be called at [`Self::next_poll_ms`], and again until it returns `None`.
    pub fn poll(&mut self, now_ms: u64) -> Option<NumberedCommand> {
        self.advance(now_ms);
        self.run_timers(now_ms);
        if now_ms < self.next_command_ms() {
            return None;
        }
        let (content, command) = if now_ms >= self.next_checkpoint_ms() {
            let checkpoint = self.checkpoint(now_ms);
            (Content::Checkpoint(checkpoint.records.clone()), LeaseCommand::Checkpoint(checkpoint))
        } else {
            let expire = self.expire(now_ms)?;
            (Content::Expire(expire.leases.clone()), LeaseCommand::Expire(expire))
        };
        self.commands += 1;
        let number = self.commands;
        self.in_flight
            .insert(number, InFlight { proposed_at_ms: now_ms, clock_ms: self.clock_ms, content });
        Some(NumberedCommand { number, command })
    }

    /// Whether to propose a command of [`Self::poll`] only after a read barrier. A leader that has lost
    /// its majority does not know this at once, and what it appends meanwhile can be committed after the
    /// outage. Renewals are not delayed by this, nor are the later commands for leases that end together.
    pub fn needs_barrier(&self, number: u64) -> bool {
        match self.in_flight.get(&number).map(|command| &command.content) {
            Some(Content::Checkpoint(records)) => records.iter().all(|(_, it)| it.is_some()),
            Some(Content::Expire(leases)) => {
                let mut leases = leases.iter().filter_map(|grant| self.leases.get(&grant.id));
                leases.any(|lease| lease.deadline_ms > self.confirmed_clock_ms)
            }
            None => false,
        }
    }

    /// The time of the next call of [`Self::poll`]. It changes with every other call.
    pub fn next_poll_ms(&self) -> u64 {
        let mut wait_ms = POLL_INTERVAL_MS;
        if let Some((timer_ms, _)) = self.timers.first()
            && self.called_at_ms < self.clock_stops_at_ms()
        {
            wait_ms = wait_ms.min(timer_ms.saturating_sub(self.clock_ms));
        }
        (self.called_at_ms + wait_ms).min(self.next_command_ms())
    }

    /// A command of [`Self::poll`] has a result: it was applied and had an effect, or its result
    /// is unknown. In the second case, it is repeated. Before this call, report all changes with
    /// [`Self::on_change`].
    pub fn completed(&mut self, number: u64, is_applied: bool, now_ms: u64) {
        self.advance(now_ms);
        let Some(command) = self.in_flight.remove(&number) else { return };
        if now_ms > command.proposed_at_ms + STALL_MS {
            self.begin_grace(command.clock_ms, now_ms);
        }
        if is_applied {
            self.failing_since_ms = None;
            self.failing_clock_ms = None;
            self.confirmed_clock_ms = self.confirmed_clock_ms.max(command.clock_ms);
            // Concurrent commands count once, because one stall delays them all.
            if self.in_flight.is_empty() {
                self.commands_took_ms = [self.commands_took_ms[1], now_ms - command.proposed_at_ms];
            }
        } else {
            self.failing_since_ms.get_or_insert(command.proposed_at_ms);
            self.failing_clock_ms.get_or_insert(command.clock_ms);
            self.retry_at_ms = now_ms + RETRY_PAUSE_MS;
        }
        match command.content {
            Content::Checkpoint(records) => {
                for (grant, expiry_ms) in records {
                    self.on_checkpoint(grant, expiry_ms.is_some(), is_applied);
                }
            }
            Content::Expire(leases) => {
                self.adapt_in_flight_max(now_ms - command.proposed_at_ms);
                self.on_expire(leases, is_applied);
            }
        }
    }

    /// Clients could not renew their leases for some time, which began at `stalled_at_ms` of the lease clock.
    fn begin_grace(&mut self, stalled_at_ms: u64, now_ms: u64) {
        let stalled_at_ms = self.failing_clock_ms.unwrap_or(stalled_at_ms);
        // The first lease that is still due has used a part of the period. Otherwise no lease would end while each
        // command is slow.
        let mut deadlines = self.due.iter().filter_map(|id| Some(self.leases.get(id)?.deadline_ms));
        let used_ms =
            deadlines.find_map(|deadline_ms| stalled_at_ms.checked_sub(deadline_ms)).unwrap_or(0);
        self.expire_pace.begin(now_ms + self.options.grace_ms.saturating_sub(used_ms));
    }

    /// A lease that begins now. It lasts longer than its TTL, because this member's clock may run
    /// too fast. Two milliseconds are added because times are rounded down.
    fn new_lease(&self, grant: GrantId, ttl: i64) -> Managed {
        let ttl_ms = u128::from(ttl.unsigned_abs()) * 1_000;
        let duration_ms = ttl_ms * (MILLION + u128::from(self.options.drift_ppm)) / MILLION + 2;
        let duration_ms = u64::try_from(duration_ms).unwrap_or(u64::MAX);
        Managed {
            number: grant.number,
            ttl,
            duration_ms,
            renewed_at_ms: self.clock_ms,
            deadline_ms: self.clock_ms.saturating_add(duration_ms),
            timer_ms: None,
            record: Record::Absent,
            is_expiring: false,
        }
    }

    /// Advances the lease clock to a time of the caller.
    fn advance(&mut self, now_ms: u64) {
        if now_ms > self.called_at_ms + STALL_MS {
            self.begin_grace(self.clock_ms, now_ms);
        }
        if now_ms > self.called_at_ms {
            (self.clock_ms, self.called_at_ms) = (self.clock_at(now_ms), now_ms);
        }
    }

    /// The lease clock at a time of the caller. It is never faster than the caller's clock, so no lease ends
    /// early. For the same reason, an earlier time can be converted as if there had been no stall since.
    fn clock_at(&self, at_ms: u64) -> u64 {
        match at_ms.checked_sub(self.called_at_ms) {
            None => self.clock_ms.saturating_sub(self.called_at_ms - at_ms),
            Some(passed_ms) if passed_ms > STALL_MS => self.clock_ms,
            Some(passed_ms) => {
                let runs_ms = self.clock_stops_at_ms().saturating_sub(self.called_at_ms);
                self.clock_ms.saturating_add(passed_ms.min(runs_ms))
            }
        }
    }

    /// When the lease clock stops unless a command is applied.
    fn clock_stops_at_ms(&self) -> u64 {
        let oldest_ms = self.in_flight.values().next().map(|oldest| oldest.proposed_at_ms);
        let since_ms = oldest_ms.into_iter().chain(self.failing_since_ms).min();
        let [earlier_ms, later_ms] = self.commands_took_ms;
        since_ms.map_or(u64::MAX, |since_ms| since_ms + STALL_MS + earlier_ms.min(later_ms))
    }

    fn schedule(&mut self, id: i64) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        if let Some(timer_ms) = lease.timer_ms.take() {
            self.timers.remove(&(timer_ms, id));
        }
        if !lease.is_expiring {
            let timer_ms = lease.next_timer_ms(self.record_after_ms);
            lease.timer_ms = Some(timer_ms);
            self.timers.insert((timer_ms, id));
        }
    }

    fn run_timers(&mut self, now_ms: u64) {
        for _ in 0..TIMERS_PER_POLL {
            if self.timers.first().is_none_or(|(timer_ms, _)| *timer_ms > self.clock_ms) {
                return;
            }
            let Some((_, id)) = self.timers.pop_first() else { return };
            let Some(lease) = self.leases.get_mut(&id) else { continue };
            lease.timer_ms = None;
            if lease.deadline_ms <= self.clock_ms {
                if self.due.is_empty() {
                    self.expire_pace.begin(now_ms);
                    self.fastest_ms = u64::MAX;
                }
                self.due.push_back(id);
                continue;
            }
            if lease.record == Record::Absent
                && lease.next_timer_ms(self.record_after_ms) <= self.clock_ms
            {
                lease.record = Record::Wanted;
                self.to_record.insert(id);
            }
            self.schedule(id);
        }
    }
}

const MILLION: u128 = 1_000_000;

impl Managed {
    fn grant(&self, id: i64) -> GrantId {
        GrantId { id, number: self.number }
    }

    fn is_recorded(&self) -> bool {
        matches!(self.record, Record::Written | Record::Removing)
    }

    /// When it expires, or its expiry must be recorded.
    fn next_timer_ms(&self, record_after_ms: u64) -> u64 {
        match self.record {
            Record::Absent => {
                self.deadline_ms.min(self.renewed_at_ms.saturating_add(record_after_ms))
            }
            Record::Wanted | Record::Written | Record::Removing => self.deadline_ms,
        }
    }
}
