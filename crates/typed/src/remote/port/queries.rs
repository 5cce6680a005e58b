//! The queries that have passed their read barrier. One runs at a time, outside of the port's thread.
//!
//! The connection whose queries have run for the shortest time is next. Commands wait while a query runs,
//! so the member applies those that were committed meanwhile before it runs further queries.

use super::{Connection, Next, Pending, Port, PortMember, Ticket, WELCOME, too_large};
use crate::error::{CallError, unavailable};
use bytes::Bytes;
use driftless_node::raft::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// After queries have run for this long, the committed commands have their turn.
const TURN_US: u64 = 10_000;
/// The longest wait for these commands.
const CATCH_UP_US: u64 = 1_500_000;
/// While a query runs for longer, the clients of the waiting ones should try another member.
const LONG_US: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct Queries {
    lanes: BTreeMap<u64, Lane>,
    /// The connections with waiting queries, by their used time.
    order: BTreeSet<(u64, u64)>,
    /// The used time of the connection that was chosen last. An idle one saves up no time.
    level_us: u64,
    /// The query that runs, its connection and its start.
    running: Option<(Ticket, u64, Time)>,
    turn_us: u64,
    pub(super) is_catching_up: bool,
    /// The budget has had room since the last query ended. Events may have taken that room first.
    may_run: bool,
}

#[derive(Default)]
struct Lane {
    used_us: u64,
    waiting: VecDeque<(Ticket, Bytes)>,
}

impl Queries {
    pub(super) fn is_waiting(&self) -> bool {
        !self.order.is_empty()
    }

    pub(super) fn note_room(&mut self) {
        self.may_run = self.running.is_none();
    }

    pub(super) fn add(&mut self, id: u64, ticket: Ticket, query: Bytes) {
        self.change(id, |lane| lane.waiting.push_back((ticket, query)));
    }

    /// Returns the waiting queries of a connection that has ended.
    pub(super) fn close(&mut self, id: u64) -> impl Iterator<Item = Ticket> + use<> {
        let lane = self.lanes.remove(&id).unwrap_or_default();
        self.order.remove(&(lane.used_us, id));
        lane.waiting.into_iter().map(|(ticket, _)| ticket)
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
    /// The query to run now. Pass its result to [`Port::query_done`]. After `None`, wait for
    /// [`PortMember::wake_queries`].
    pub fn next_query(&mut self, now: Time, member: &mut impl PortMember) -> Option<Bytes> {
        loop {
            let queries = &mut self.queries;
            if queries.running.is_some() || queries.is_catching_up {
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
            let (ticket, query) = queries.change(id, |lane| lane.waiting.pop_front())?;
            if now < self.pending[ticket.0].deadline {
                (queries.running, queries.may_run) = (Some((ticket, id, now)), false);
                return Some(query);
            }
            self.finish(now, ticket, Some(Err(CallError::Busy)), member);
        }
    }

    /// The query of [`Port::next_query`] has ended.
    pub fn query_done(
        &mut self,
        now: Time,
        answer: Result<Bytes, CallError>,
        member: &mut impl PortMember,
    ) {
        let (ticket, id, began) = self.queries.running.take().expect("a query has begun");
        let took_us = now.since(began).max(1);
        self.queries.turn_us += took_us;
        if self.connections.contains_key(&id) {
            self.queries.change(id, |lane| lane.used_us += took_us);
        }
        let answer = answer.and_then(|answer| match too_large("answer", &answer) {
            Some(why) => Err(CallError::Invalid(why)),
            None => Ok(answer),
        });
        self.finish(now, ticket, Some(answer), member);
    }

    /// Returns the queries that have waited for as long as their clients allow. A client that still wants
    /// the answer asks again.
    pub(super) fn tick_queries(&mut self, now: Time, member: &mut impl PortMember) {
        let long = self.queries.running.filter(|(_, _, began)| now.since(*began) >= LONG_US);
        // A client expects a result by the deadline, and then needs a sign of life.
        if let Some((ticket, id, _)) = self.queries.running
            && (long.is_some() || self.pending[ticket.0].deadline <= now)
            && member.is_answering()
            && self.connections.get(&id).is_some_and(|it| it.output.bytes() == 0)
        {
            self.send(id, WELCOME, self.welcome(member), member);
        }
        let error = long.map_or(CallError::Busy, |_| unavailable("another query runs", false));
        for (_, id) in self.queries.order.clone() {
            let is_due = |(ticket, _): &(Ticket, _)| self.pending[ticket.0].deadline <= now;
            let expired = self.queries.change(id, |lane| {
                let expired: VecDeque<_>;
                (expired, lane.waiting) = lane.waiting.drain(..).partition(is_due);
                expired
            });
            for (ticket, _) in expired {
                self.finish(now, ticket, Some(Err(error.clone())), member);
            }
        }
    }
}
