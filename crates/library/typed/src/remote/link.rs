//! The connection of a client to one member at a time: when it is opened, and when it is left.
//!
//! The failure of one request is no reason to leave a member that serves others. A request that waits
//! for events has no time limit and no place in the window, so probes show whether its member still serves.

use super::home::{Home, unidentified};
use super::route::{Route, name_hosts};
use super::window::Window;
use super::wire::{self, Frame, Request, WELCOME, Welcome};
use crate::encoding::decode_tolerantly;
use crate::entry::value_in;
use crate::error::{CallError, unavailable};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_node::raft::Time;
use slab::Slab;
use std::time::Duration;

/// How long a member may wait for the cluster. It doubles whenever a member is left after that time, until a
/// request succeeds or the leader changes.
const WAIT_US: u64 = 1_500_000;
/// A member that serves nothing for this much longer is considered hung or cut off.
const GRACE_US: u64 = 500_000;
/// The longest pause between two attempts.
pub(super) const PAUSE_MAX_US: u64 = 200_000;
/// The time after which a connection that only waits for events gets a probe.
const PROBE_US: u64 = 1_000_000;
/// An idle client keeps a connection too, so that it learns of new members. It dials at most this often.
const IDLE_PAUSE_US: u64 = 1_000_000;
/// The client of a group closes its connection after this time without a request.
const IDLE_MAX_US: u64 = 3_000_000;
/// The key of a probe, which belongs to no call.
const PROBE: u64 = u64::MAX / 2;
/// The parts of a result show from this size on that its member serves. A smaller result may be an error.
const LARGE_RESULT_BYTES: usize = 512;
const WELCOME_BYTES_MAX: usize = 1 << 20;
const PORT_HINT: &str = "is it the port for clients, and do both sides use TLS or neither?";

/// The way of a client to its cluster.
pub(super) struct Link {
    cluster: u64,
    home: Home,
    route: Route,
    connection: Option<Connection>,
    /// The number of connections so far.
    dialled: u64,
    /// No member is dialled before this time.
    paused_until: Time,
    dialled_at: Option<Time>,
    wait_us: u64,
    /// The leader under which `wait_us` has grown.
    leader: Option<u64>,
    /// Whether it is the link of a hosted group. It is then closed while idle, because it may be one of thousands.
    pub(super) is_of_group: bool,
}

struct Connection {
    address: String,
    /// `None` until the member has answered the hello.
    welcome: Option<Welcome>,
    input: BytesMut,
    output: Vec<u8>,
    /// The requests without a result, by their numbers.
    attempts: Slab<Attempt>,
    window: Window,
    /// The connection is left at this time, if it has no welcome or has attempts in its window.
    expires_at: Time,
    /// When to send a probe, if all attempts wait for events.
    probe_at: Time,
}

impl Connection {
    fn expiry(&self) -> Option<Time> {
        (self.welcome.is_none() || !self.window.is_empty()).then_some(self.expires_at)
    }
}

struct Attempt {
    call: u64,
    /// Its size in the window. `None`: it waits for events.
    bytes: Option<usize>,
    sent_at: Time,
    wait_us: u64,
    /// For a query: when its caller gives up.
    query_deadline: Option<Time>,
}

/// The outcome of requests.
pub(super) enum Outcome {
    /// The value or the error of one attempt.
    Attempt(u64, Result<Bytes, CallError>),
    /// No address can work.
    Refused(CallError),
}

impl Connection {
    fn interrupts_queries(&self) -> bool {
        self.welcome.as_ref().is_some_and(|welcome| welcome.interrupts_queries)
    }
}

impl Link {
    pub(super) fn new(cluster: u64, addresses: Vec<String>) -> Self {
        let route = Route::new(addresses);
        Self {
            cluster,
            home: Home::default(),
            route,
            connection: None,
            dialled: 0,
            paused_until: Time(0),
            dialled_at: None,
            wait_us: WAIT_US,
            leader: None,
            is_of_group: false,
        }
    }

    /// The number and the address of the connection that should exist.
    pub(super) fn wanted(&self) -> Option<(u64, &str)> {
        Some((self.dialled, &self.connection.as_ref()?.address))
    }

    /// The first welcome on the connection, if it takes requests.
    pub(super) fn welcome(&self) -> Option<&Welcome> {
        self.connection.as_ref()?.welcome.as_ref()
    }

    pub(super) fn has_room(&self) -> bool {
        self.connection.as_ref().is_some_and(|it| it.window.has_room(0))
    }

    /// Why there is no connection that takes requests.
    pub(super) fn why_closed(&self) -> CallError {
        unavailable(self.route.describe("no member answers"), false)
    }

    pub(super) fn take_output(&mut self) -> Vec<u8> {
        self.connection.as_mut().map_or_default(|it| std::mem::take(&mut it.output))
    }

    /// When to call [`Link::advance`].
    pub(super) fn deadline(&self, is_needed: bool) -> Option<Time> {
        let Some(it) = &self.connection else {
            let idle = self.dialled_at.map(|at| at.after(IDLE_PAUSE_US).max(self.paused_until));
            return if is_needed {
                Some(self.paused_until)
            } else {
                idle.filter(|_| !self.is_of_group)
            };
        };
        let idle_until = self.is_of_group.then(|| it.probe_at.after(IDLE_MAX_US));
        it.expiry().or(if it.attempts.is_empty() { idle_until } else { Some(it.probe_at) })
    }

    /// Probes a member, leaves a silent member, and dials the next member.
    pub(super) fn advance(&mut self, now: Time, is_needed: bool, outcomes: &mut Vec<Outcome>) {
        let is_due = self.connection.is_some() && self.deadline(false).is_some_and(|at| at <= now);
        let open = self.connection.as_ref().filter(|it| is_due && it.expiry().is_none());
        if open.is_some_and(|it| it.attempts.is_empty()) {
            self.connection = None;
        } else if open.is_some() {
            self.send(now, PROBE, Request::Position, Time(u64::MAX));
        } else if is_due {
            let why = if self.welcome().is_some() { "no answer in time" } else { "it is silent" };
            if self.welcome().is_some() && self.member_wait_us() == self.wait_us {
                self.wait_us = self.wait_us.saturating_mul(2);
            }
            self.leave(now, unavailable(why, false), outcomes);
        }
        if self.connection.is_some() || self.deadline(is_needed).is_none_or(|at| now < at) {
            return;
        }
        self.dialled_at = Some(now);
        let Some((address, is_optional)) = self.route.next() else {
            return outcomes.extend(self.route.take_refusal().map(Outcome::Refused));
        };
        self.home.note_attempt(now, &address);
        let wait_us = WAIT_US + self.route.failed_rounds().min(25) * PAUSE_MAX_US;
        let expires_at = now.after(if is_optional { GRACE_US } else { wait_us });
        let (welcome, input, mut output, attempts, window) = Default::default();
        Frame::put(&mut output, WELCOME, |out| out.put_slice(&wire::hello(self.cluster)));
        self.dialled += 1;
        let probe_at = now;
        self.connection = Some(Connection {
            address,
            welcome,
            input,
            output,
            attempts,
            window,
            expires_at,
            probe_at,
        });
    }

    /// How long the current member may wait for the cluster. A slow cluster is slow at its leader too, so a member
    /// that may be broken or cut off must not hold the client for long.
    fn member_wait_us(&self) -> u64 {
        if self.route.is_doubtful { WAIT_US } else { self.wait_us }
    }

    /// Sends a request, after the welcome. Returns whether `deadline` limits the member's wait.
    pub(super) fn send(
        &mut self,
        now: Time,
        call: u64,
        request: Request<'_>,
        deadline: Time,
    ) -> bool {
        let member_wait_us = self.member_wait_us();
        let it = self.connection.as_mut().expect("a member has sent its welcome");
        let bytes = (!matches!(request, Request::Wait(..))).then_some(request.value().len());
        if it.window.is_empty() {
            it.expires_at = now.after(member_wait_us.saturating_add(GRACE_US));
        }
        if it.attempts.is_empty() || bytes.is_some() {
            it.probe_at = now.after(PROBE_US);
        }
        // The member says why it has no result, if its wait ends before the deadline.
        let wait_us = member_wait_us.min(deadline.since(now) / 10 * 9);
        bytes.inspect(|bytes| it.window.add(*bytes));
        let query_deadline = matches!(request, Request::Query(_)).then_some(deadline);
        let attempt = Attempt { call, bytes, sent_at: now, wait_us, query_deadline };
        let number = it.attempts.insert(attempt) as u32;
        let request = match request {
            Request::Query(query) if it.interrupts_queries() => {
                Request::TimedQuery(Duration::from_micros(deadline.since(now)), query)
            }
            request => request,
        };
        Frame::put(&mut it.output, number, |out| request.put(Duration::from_micros(wait_us), out));
        wait_us < member_wait_us
    }

    /// Tells the member that nobody waits for the query of `call` any more.
    pub(super) fn cancel_query(&mut self, call: u64) {
        let Some(it) = self.connection.as_mut().filter(|it| it.interrupts_queries()) else {
            return;
        };
        for (number, attempt) in &mut it.attempts {
            if attempt.call == call && attempt.query_deadline.take().is_some() {
                Frame::put(&mut it.output, number as u32, |out| {
                    Request::Cancel.put(Duration::ZERO, out);
                });
            }
        }
    }

    /// Bytes have arrived on the connection.
    pub(super) fn received(&mut self, now: Time, bytes: &[u8], outcomes: &mut Vec<Outcome>) {
        self.connection.iter_mut().for_each(|it| it.input.extend_from_slice(bytes));
        while let Some(it) = &mut self.connection {
            let is_open = it.welcome.is_some();
            let bytes_max = if is_open { wire::RESULT_BYTES_MAX } else { WELCOME_BYTES_MAX };
            let handled = match Frame::take(&mut it.input, bytes_max) {
                None => {
                    // A large result may take long to arrive.
                    if is_open && it.input.len() >= LARGE_RESULT_BYTES {
                        it.expires_at = it.expires_at.max(now.after(WAIT_US));
                    }
                    return;
                }
                Some(Frame::Whole(WELCOME, result)) => self.welcomed(now, &result),
                Some(Frame::Whole(number, result)) if is_open => {
                    self.answered(now, number, &result, outcomes)
                }
                Some(_) if is_open => {
                    Err(unavailable("it has sent a result that is too large", false))
                }
                Some(_) => {
                    Err(CallError::Refused(format!("the answer is no welcome: {PORT_HINT}")))
                }
            };
            if let Err(error) = handled {
                self.leave(now, error, outcomes);
            }
        }
    }

    /// The connection could not be opened, or has ended.
    pub(super) fn disconnected(
        &mut self,
        now: Time,
        error: CallError,
        outcomes: &mut Vec<Outcome>,
    ) {
        let is_greeting = |it: &Connection| it.welcome.is_none() && it.output.is_empty();
        let error = match error {
            CallError::Unavailable { why, .. }
                if self.connection.as_ref().is_some_and(is_greeting) =>
            {
                unavailable(format!("{why} before a welcome: {PORT_HINT}"), false)
            }
            error => error,
        };
        self.leave(now, error, outcomes);
    }

    fn welcomed(&mut self, now: Time, result: &Bytes) -> Result<(), CallError> {
        let mut welcome: Welcome = decode_tolerantly(&value_in(result)?)
            .map_err(|why| CallError::Refused(format!("its welcome cannot be decoded: {why}")))?;
        if self.is_of_group {
            // The connection to the host has checked the cluster.
            name_hosts(&mut welcome);
        } else {
            let identity = welcome.identity.ok_or_else(unidentified)?;
            self.home.admit(now, identity, self.route.addresses())?;
        }
        self.route.learn(&welcome);
        let it = self.connection.as_mut().expect("the welcome has arrived on it");
        if it.welcome.is_some() {
            // The member runs a long query, which would only run again at another member.
            let first = it.attempts.iter().filter_map(|(_, it)| it.query_deadline).min();
            let until = first.map(|deadline| deadline.min(now.after(WAIT_US + GRACE_US)));
            it.expires_at = it.expires_at.max(until.unwrap_or(it.expires_at));
        } else if welcome.is_elsewhere {
            self.route.redirect(&welcome);
            return Err(unavailable("it does not serve the group", false));
        } else if self.route.accepts(&welcome) {
            // The failures under other leaders do not show that this one is slow, and it may fail too.
            if welcome.leader.is_some() && welcome.leader != self.leader {
                (self.leader, self.wait_us) = (welcome.leader, WAIT_US);
            }
            it.welcome = Some(welcome);
        } else {
            self.connection = None;
        }
        Ok(())
    }

    /// Handles a result. Fails if it shows that the member cannot serve.
    fn answered(
        &mut self,
        now: Time,
        number: u32,
        result: &Bytes,
        outcomes: &mut Vec<Outcome>,
    ) -> Result<(), CallError> {
        let it = self.connection.as_mut().expect("the result has arrived on it");
        let Some(attempt) = it.attempts.try_remove(number as usize) else { return Ok(()) };
        attempt.bytes.inspect(|bytes| it.window.remove(*bytes, result.len()));
        match value_in(result) {
            Err(CallError::Unavailable { why, may_be_done }) => {
                let error = unavailable(format!("{}: {why}", it.address), may_be_done);
                outcomes.push(Outcome::Attempt(attempt.call, Err(error)));
                let has_waited = now.since(attempt.sent_at) >= attempt.wait_us / 2;
                if has_waited && !it.window.is_empty() {
                    return Ok(());
                }
                if has_waited && attempt.wait_us == self.wait_us {
                    self.wait_us = self.wait_us.saturating_mul(2);
                }
                Err(unavailable(why, false))
            }
            result => {
                if let Some(welcome) = &it.welcome {
                    self.route.served_by(welcome.member);
                }
                self.wait_us = WAIT_US;
                it.expires_at = it.expires_at.max(now.after(WAIT_US + GRACE_US));
                if attempt.call == PROBE {
                    it.probe_at = now.after(PROBE_US);
                }
                outcomes.push(Outcome::Attempt(attempt.call, result));
                Ok(())
            }
        }
    }

    fn leave(&mut self, now: Time, error: CallError, outcomes: &mut Vec<Outcome>) {
        let Some(mut left) = self.connection.take() else { return };
        self.wait_us = self.wait_us.min(40 * WAIT_US);
        if left.welcome.is_some() {
            let error = unavailable(format!("{}: {error}", left.address), true);
            let lost = |attempt: Attempt| Outcome::Attempt(attempt.call, Err(error.clone()));
            outcomes.extend(left.attempts.drain().map(lost));
        } else if self.route.failed(error) {
            match self.route.take_refusal() {
                Some(refusal) => outcomes.push(Outcome::Refused(refusal)),
                None => self.paused_until = now.after(PAUSE_MAX_US),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::succeeded;

    fn identified() -> Welcome {
        let identity = wire::ClusterIdentity { bootstrap: 1, is_successor: Some(false) };
        Welcome { identity: Some(identity), ..Welcome::default() }
    }

    /// Otherwise the errors of a member without a leader would hold the client, if they arrive in pieces.
    #[test]
    fn only_a_part_of_a_large_result_gives_a_member_more_time() {
        for (arrived_bytes, gets_more_time) in [(100, false), (1_000, true)] {
            let (mut link, mut outcomes) = (Link::new(1, vec!["member".into()]), Vec::new());
            link.advance(Time(0), true, &mut outcomes);
            link.received(Time(0), &wire::welcome_frame(&identified()), &mut outcomes);
            link.send(Time(0), 0, Request::Position, Time(u64::MAX));
            let expires_at = link.deadline(false);

            let mut answer = Vec::new();
            Frame::put(&mut answer, 0, |out| out.put_bytes(0, arrived_bytes));
            link.received(Time(WAIT_US), &answer[..arrived_bytes], &mut outcomes);
            assert_eq!(link.deadline(false) > expires_at, gets_more_time);
        }
    }

    /// A slow leader must get enough time in the end. But after an outage, a new leader whose disk then hangs must not
    /// hold the client for as long.
    #[test]
    fn the_wait_grows_only_while_the_leader_stays_the_same() {
        let (mut link, mut outcomes) = (Link::new(1, vec!["balancer".into()]), Vec::new());
        let mut now = Time(0);
        let waits = [1, 1, 1, 2, 2].map(|leader| {
            link.advance(now, true, &mut outcomes);
            let welcome = Welcome { member: leader, leader: Some(leader), ..identified() };
            link.received(now, &wire::welcome_frame(&welcome), &mut outcomes);
            link.send(now, 0, Request::Position, Time(u64::MAX));
            let sent_at = std::mem::replace(&mut now, link.deadline(false).expect("it waits"));
            (now.since(sent_at) - GRACE_US) / WAIT_US
        });
        assert_eq!(waits, [1, 2, 4, 1, 2]);
    }

    /// Otherwise slow probes would occupy a member's places for requests all the time.
    #[test]
    fn a_pause_follows_each_probe_however_long_it_took() {
        let (mut link, mut outcomes) = (Link::new(1, vec!["member".into()]), Vec::new());
        let mut now = Time(0);
        link.advance(now, true, &mut outcomes);
        link.received(now, &wire::welcome_frame(&identified()), &mut outcomes);
        link.send(now, 0, Request::Wait(0, 0, b"topic"), Time(u64::MAX));
        link.take_output();
        for answer_us in [0, PROBE_US / 2, PROBE_US, WAIT_US, 0] {
            now = now.after(PROBE_US);
            assert_eq!(link.deadline(false), Some(now));
            link.advance(now, false, &mut outcomes);
            let mut sent = BytesMut::from(&link.take_output()[..]);
            let Some(Frame::Whole(number, _)) = Frame::take(&mut sent, 1 << 10) else {
                panic!("no probe was sent");
            };
            let (mut answer, result) = (Vec::new(), succeeded(&()).expect("it is empty"));
            Frame::put(&mut answer, number, |out| out.put_slice(&result));
            now = now.after(answer_us);
            link.received(now, &answer, &mut outcomes);
        }
    }
}
