//! The queries that have passed their read barrier. They run outside of the port's thread.
//!
//! The connection whose queries have run for the shortest time is next. Commands wait while a query reads a struct,
//! so the member applies those that were committed meanwhile before it runs further queries.
//!
//! Short queries run one at a time. In a database, they overtake a long one, which continues on its own thread.

use super::{Connection, Next, Pending, Port, PortMember, Ticket, WELCOME, too_large};
use crate::confirmation::Provisional;
use crate::error::{CallError, unavailable};
use crate::interrupt::Interrupt;
use bytes::Bytes;
use driftless_node::raft::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// After queries have run for this long, the committed commands have their turn.
const TURN_US: u64 = 10_000;
/// The longest wait for these commands.
const CATCH_UP_US: u64 = 1_500_000;
/// While a query runs for longer, the clients of the waiting ones should try another member.
const LONG_US: u64 = 1_000_000;

/// The most overtaken queries.
const OVERTAKEN_MAX: usize = 16;
/// Beyond that number, a query is interrupted after this time if others wait.
const YIELD_US: u64 = 100_000;

/// A query that the member runs.
#[derive(Clone, Debug)]
pub struct Query {
    /// Identifies it for [`Port::query_done`].
    pub ticket: Ticket,
    /// The query of the application.
    pub encoded: Bytes,
    /// It is raised when the result is no longer needed.
    pub interrupt: Interrupt,
    pub(super) ends_at: Time,
}

struct Running {
    query: Query,
    connection: u64,
    began: Time,
}

#[derive(Default)]
pub(super) struct Queries {
    lanes: BTreeMap<u64, Lane>,
    /// The connections with waiting queries, by their used time.
    order: BTreeSet<(u64, u64)>,
    /// The used time of the connection that was chosen last. An idle one saves up no time.
    level_us: u64,
    /// The query for which the others wait.
    running: Option<Running>,
    overtaken: Vec<Running>,
    turn_us: u64,
    pub(super) is_catching_up: bool,
    /// The budget has had room since the last query ended. Events may have taken that room first.
    may_run: bool,
}

#[derive(Default)]
struct Lane {
    used_us: u64,
    waiting: VecDeque<Query>,
}

impl Queries {
    pub(super) fn is_waiting(&self) -> bool {
        !self.order.is_empty()
    }

    pub(super) fn note_room(&mut self) {
        self.may_run = self.running.is_none();
    }

    fn all_running(&self) -> impl Iterator<Item = &Running> {
        self.running.iter().chain(&self.overtaken)
    }

    /// Makes way for the waiting queries, if the running one is long.
    fn overtake(&mut self, now: Time, member: &mut impl PortMember) {
        let Some(running) = self.running.as_ref().filter(|_| self.is_waiting()) else { return };
        let took_us = now.since(running.began);
        if self.overtaken.len() < OVERTAKEN_MAX {
            if took_us >= TURN_US && member.overtake_query() {
                self.overtaken.extend(self.running.take());
                member.wake_queries();
            }
        } else if took_us >= YIELD_US {
            running.query.interrupt.raise();
        }
    }

    /// Interrupts the running queries of a connection that has ended, and returns its waiting ones.
    pub(super) fn close(&mut self, id: u64) -> impl Iterator<Item = Ticket> + use<> {
        self.all_running()
            .filter(|it| it.connection == id)
            .for_each(|it| it.query.interrupt.raise());
        let lane = self.lanes.remove(&id).unwrap_or_default();
        self.order.remove(&(lane.used_us, id));
        lane.waiting.into_iter().map(|query| query.ticket)
    }

    fn change<T>(&mut self, id: u64, change: impl FnOnce(&mut Lane) -> T) -> T {
        let lane = self.lanes.entry(id).or_default();
        if !self.order.remove(&(lane.used_us, id)) {
            lane.used_us = lane.used_us.max(self.level_us);
        }
        let result = change(lane);
        self.order.extend((!lane.waiting.is_empty()).then_some((lane.used_us, id)));
        result
    }
}

impl Port {
    pub(super) fn add_query(
        &mut self,
        now: Time,
        id: u64,
        query: Query,
        member: &mut impl PortMember,
    ) {
        self.queries.change(id, |lane| lane.waiting.push_back(query));
        self.queries.overtake(now, member);
        member.wake_queries();
    }

    /// The query to run now. Pass its result to [`Port::query_done`]. After `None`, wait for
    /// [`PortMember::wake_queries`].
    pub fn next_query(&mut self, now: Time, member: &mut impl PortMember) -> Option<Query> {
        loop {
            let queries = &mut self.queries;
            if queries.running.is_some()
                || queries.is_catching_up
                || !self.budget.may_hold(self.unconfirmed.bytes)
            {
                return None;
            }
            let can_send = |(_, id): &&(u64, u64)| {
                let Connection { output, window, .. } = &self.connections[id];
                !output.is_long()
                    && (queries.may_run || self.budget.has_room_for(window.expected_result_bytes))
            };
            let &(used_us, id) = queries.order.iter().find(can_send)?;
            if queries.turn_us >= TURN_US {
                (queries.turn_us, queries.is_catching_up) = (0, true);
                let (deadline, next) = (now.after(CATCH_UP_US), Next::RunQueries);
                let pending = Pending { from: None, bytes: 0, deadline, next };
                member.request(Ticket(self.pending.insert(pending)), None, deadline);
                return None;
            }
            queries.level_us = queries.level_us.max(used_us);
            let query = queries.change(id, |lane| lane.waiting.pop_front())?;
            if now < self.pending[query.ticket.0].deadline && !query.interrupt.is_raised() {
                queries.running =
                    Some(Running { query: query.clone(), connection: id, began: now });
                queries.may_run = false;
                return Some(query);
            }
            self.finish(now, query.ticket, Some(Err(CallError::Busy)), member);
        }
    }

    /// A query of [`Port::next_query`] has ended.
    pub fn query_done(
        &mut self,
        now: Time,
        ticket: Ticket,
        answer: Provisional<Result<Bytes, CallError>>,
        member: &mut impl PortMember,
    ) {
        let Queries { running, overtaken, .. } = &mut self.queries;
        let is_it = |it: &mut Running| it.query.ticket == ticket;
        let ended = running.take_if(is_it).or_else(|| overtaken.extract_if(.., is_it).next());
        let Running { connection: id, began, .. } = ended.expect("the query has begun");

        let took_us = now.since(began).max(1);
        self.queries.turn_us += took_us;
        if self.connections.contains_key(&id) {
            self.queries.change(id, |lane| lane.used_us += took_us);
        }
        let checked = |answer| match too_large("answer", &answer) {
            Some(why) => Err(CallError::Invalid(why)),
            None => Ok(answer),
        };
        match answer.map(|answer| answer.and_then(checked)).if_confirmed() {
            Ok(answer) => self.finish(now, ticket, Some(answer), member),
            Err(answer) => {
                self.unconfirmed.add(now, ticket, answer);
                self.send_confirmed(now, member);
            }
        }
    }

    /// Interrupts the queries whose time has ended, and returns those that have waited for as long as their clients allow.
    /// A client that still wants the answer asks again.
    pub(super) fn tick_queries(&mut self, now: Time, member: &mut impl PortMember) {
        let is_long = |it: &Running| now.since(it.began) >= LONG_US;
        let ended = self.queries.all_running().filter(|it| it.query.ends_at <= now);
        ended.for_each(|it| it.query.interrupt.raise());
        self.queries.overtake(now, member);

        // A client expects a result by the deadline, and then needs a sign of life.
        let is_late =
            |it: &&Running| is_long(it) || self.pending[it.query.ticket.0].deadline <= now;
        let late: Vec<u64> =
            self.queries.all_running().filter(is_late).map(|it| it.connection).collect();
        for id in late {
            if member.is_answering()
                && self.connections.get(&id).is_some_and(|it| it.output.bytes() == 0)
            {
                self.send(id, WELCOME, self.welcome(member), member);
            }
        }

        let is_blocked = self.queries.running.as_ref().is_some_and(is_long);
        let error =
            if is_blocked { unavailable("another query runs", false) } else { CallError::Busy };
        for (_, id) in self.queries.order.clone() {
            let is_due = |query: &Query| self.pending[query.ticket.0].deadline <= now;
            let expired = self.queries.change(id, |lane| {
                let expired: VecDeque<_>;
                (expired, lane.waiting) = lane.waiting.drain(..).partition(is_due);
                expired
            });
            for query in expired {
                self.finish(now, query.ticket, Some(Err(error.clone())), member);
            }
        }
    }
}
