//! The calls of one client: their sessions, their retries and their deadlines.
//!
//! A call is repeated with the same origin until it has a result, so that it is applied once. Calls beyond
//! the [window](super::window) wait here, where they can still be refused without an effect.

use super::link::{Link, Outcome, PAUSE_MAX_US};
use super::request_id::RequestId;
use super::wire::Request;
use crate::agenda::micros;
use crate::encoding::encode;
use crate::entry::{Origin, reply_in};
use crate::error::{CallError, unavailable};
use bytes::Bytes;
use driftless_node::raft::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The first pause before a call is repeated.
const PAUSE_MIN_US: u64 = 2_000;
/// For this long, the failure of an attempt explains a timeout better than a missing connection does.
const RECENT_US: u64 = 2_000_000;
/// The keys from here on belong to the requests that open sessions.
const OPENING_KEYS: u64 = u64::MAX - 1;

/// A request of a caller.
#[derive(Clone, Debug)]
pub enum Wish {
    /// A connection to any member. The value is empty.
    Connection,
    /// The reply to an encoded command.
    Call(Bytes),
    /// Apply a command, unless the cluster has applied a command with this ID.
    CallOnce(RequestId, Bytes),
    /// A new [`RequestId`].
    RequestId,
    /// The answer to an encoded query.
    Query(Bytes),
    /// A [`Delivery`](crate::Delivery) without events, after which a subscription begins.
    Position,
    /// The next delivery after a step with this mark, for a topic. After a while, it may have no events.
    Wait(u64, u64, Bytes),
}

/// A call that has ended.
#[derive(Debug)]
pub struct Done {
    /// The key with which the request was submitted.
    pub key: u64,
    /// The encoded value of the reply, or the error.
    pub result: Result<Bytes, CallError>,
    /// The origin with which its command was last sent.
    pub origin: Option<Origin>,
}

/// A client without its sockets. Call [`Caller::advance`] after any number of the other methods.
pub struct Caller {
    link: Link,
    outcomes: Vec<Outcome>,
    calls: BTreeMap<u64, Call>,
    deadlines: BTreeSet<(Time, u64)>,
    /// The calls that can be sent. It may contain calls that have ended.
    queue: VecDeque<u64>,
    /// Since when the queue waits for the window.
    held_since: Option<Time>,
    /// The calls that are repeated later.
    paused: BTreeSet<(Time, u64)>,
    /// By [`SessionKind`].
    sessions: [SessionSlot; 2],
    /// The last error that was no reason to give up, and its time.
    last_cause: Option<(Time, CallError)>,
    done: Vec<Done>,
}

struct Call {
    /// `None`: it opens a session.
    wish: Option<Wish>,
    began: Time,
    deadline: Time,
    origin: Option<Origin>,
    /// When the attempt that has no result yet was sent.
    sent_at: Option<Time>,
    /// Whether that attempt has taken the time that was left.
    is_last_attempt: bool,
    /// Whether an earlier attempt may have had an effect.
    may_be_done: bool,
    pause_us: u64,
}

#[derive(Clone, Copy)]
enum SessionKind {
    /// The cluster deletes its replies once they have arrived.
    Calls,
    /// The cluster keeps the replies of this session.
    Ids,
}

#[derive(Default)]
struct SessionSlot {
    current: Option<Session>,
    /// The calls that wait until it is open.
    waiting: Vec<u64>,
}

struct Session {
    id: u64,
    issued: u64,
    /// The calls that may be repeated.
    unanswered: BTreeSet<u64>,
    /// The cluster has counted the timeout of the session from this time at the earliest.
    used_at: Time,
}

impl Caller {
    /// A client of the cluster with this ID, which has members at some of these addresses.
    pub fn new(cluster: u64, addresses: Vec<String>) -> Self {
        Self {
            link: Link::new(cluster, addresses),
            outcomes: Vec::new(),
            calls: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            queue: VecDeque::new(),
            held_since: None,
            paused: BTreeSet::new(),
            sessions: Default::default(),
            last_cause: None,
            done: Vec::new(),
        }
    }

    /// Makes this the client of one group among many, which has a connection only while it needs one.
    #[must_use]
    pub(crate) fn of_group(mut self) -> Self {
        self.link.is_of_group = true;
        self
    }

    /// Begins a call. Count the keys from 0.
    pub fn submit(&mut self, now: Time, key: u64, wish: Wish, deadline: Time) {
        self.insert(now, key, Some(wish), deadline);
        self.queue.push_back(key);
    }

    /// No longer repeats a call. It may still be applied.
    pub fn cancel(&mut self, key: u64) {
        if let Some(Call { wish: Some(Wish::Query(_)), .. }) = self.remove(key) {
            self.link.cancel_query(key);
        }
    }

    /// The number and the address of the connection that should exist. The methods below refer to it.
    pub fn connection(&self) -> Option<(u64, &str)> {
        self.link.wanted()
    }

    /// The bytes to write, once the connection is open.
    pub fn take_output(&mut self) -> Vec<u8> {
        self.link.take_output()
    }

    /// Bytes have arrived.
    pub fn received(&mut self, now: Time, bytes: &[u8]) {
        self.link.received(now, bytes, &mut self.outcomes);
    }

    /// The connection could not be opened, or has ended. [`CallError::Refused`] says that the address
    /// cannot work.
    pub fn disconnected(&mut self, now: Time, error: CallError) {
        self.link.disconnected(now, error, &mut self.outcomes);
    }

    /// When to call [`Caller::advance`] at the latest.
    pub fn deadline(&self) -> Option<Time> {
        let own = self.deadlines.first().into_iter().chain(self.paused.first());
        own.map(|(at, _)| *at).chain(self.link.deadline(!self.queue.is_empty())).min()
    }

    /// Does what is due, and returns the calls that have ended.
    pub fn advance(&mut self, now: Time) -> Vec<Done> {
        self.handle_outcomes(now);
        while let Some(&(_, key)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.expire(key);
        }
        while let Some(&(at, key)) = self.paused.first().filter(|(at, _)| *at <= now) {
            self.paused.remove(&(at, key));
            self.queue.push_front(key);
        }
        // A session is opened only for as long as a call may wait for it.
        while let Some((&key, call)) = self.calls.first_key_value()
            && key >= OPENING_KEYS
            && call.sent_at.is_none()
        {
            self.finish(key, Err(CallError::Busy));
            self.paused.retain(|(_, other)| *other != key);
            self.queue.retain(|other| *other != key);
        }
        while self.queue.front().is_some_and(|key| !self.calls.contains_key(key)) {
            self.queue.pop_front();
        }
        self.link.advance(now, !self.queue.is_empty(), &mut self.outcomes);
        self.handle_outcomes(now);
        while self.link.welcome().is_some()
            && self.link.has_room()
            && let Some(key) = self.queue.pop_front()
        {
            self.attempt(now, key);
        }
        let is_held = self.link.welcome().is_some() && !self.queue.is_empty();
        self.held_since = is_held.then(|| self.held_since.unwrap_or(now));
        std::mem::take(&mut self.done)
    }

    fn insert(&mut self, began: Time, key: u64, wish: Option<Wish>, deadline: Time) {
        let (origin, sent_at, is_last_attempt, may_be_done) = Default::default();
        let pause_us = PAUSE_MIN_US;
        let call =
            Call { wish, began, deadline, origin, sent_at, is_last_attempt, may_be_done, pause_us };
        self.calls.insert(key, call);
        self.deadlines.insert((deadline, key));
    }

    /// Lets the cluster delete the reply to the call.
    fn remove(&mut self, key: u64) -> Option<Call> {
        let call = self.calls.remove(&key)?;
        self.deadlines.remove(&(call.deadline, key));
        if let Some(origin) = call.origin
            && let Some(session) = self.session(SessionKind::Calls, origin.session)
        {
            session.unanswered.remove(&origin.sequence);
        }
        Some(call)
    }

    fn session(&mut self, kind: SessionKind, id: u64) -> Option<&mut Session> {
        self.sessions[kind as usize].current.as_mut().filter(|session| session.id == id)
    }

    fn attempt(&mut self, now: Time, key: u64) {
        let (Some(call), Some(welcome)) = (self.calls.get_mut(&key), self.link.welcome()) else {
            return;
        };
        // A request that is sent just before its deadline would be applied, and its reply lost.
        let held_us = self.held_since.map_or(0, |since| now.since(since.max(call.began)));
        if call.origin.is_none() && held_us > call.deadline.since(now) {
            return self.finish(key, Err(CallError::Busy));
        }
        let [calls, ids] = &mut self.sessions;
        let request = match &call.wish {
            None if key == OPENING_KEYS + SessionKind::Calls as u64 => Request::OpenPlain,
            None => Request::Open,
            Some(Wish::Connection) => return self.finish(key, Ok(Bytes::new())),
            Some(Wish::Query(query)) => Request::Query(query),
            Some(Wish::Position) => Request::Position,
            Some(Wish::Wait(after, mark, topic)) => Request::Wait(*after, *mark, topic),
            Some(Wish::CallOnce(RequestId { session, sequence }, command)) => {
                let origin = Origin { session: *session, sequence: *sequence, done_below: 0 };
                Request::Call(*call.origin.insert(origin), command)
            }
            Some(Wish::Call(command)) => match (&mut call.origin, &mut calls.current) {
                (Some(origin), _) => Request::Call(*origin, command),
                (origin, Some(session)) => Request::Call(*origin.insert(session.begin()), command),
                (_, None) => return self.await_session(now, key, SessionKind::Calls),
            },
            Some(Wish::RequestId) => {
                // An ID must have most of the timeout of its session left.
                let idle_us = micros(welcome.session_timeout) / 10;
                ids.current.take_if(|it| call.began.since(it.used_at) > idle_us);
                let Some(session) = &mut ids.current else {
                    return self.await_session(now, key, SessionKind::Ids);
                };
                session.issued += 1;
                let (id, mut value) = (session.last_id(), Vec::new());
                encode(&id, &mut value).expect("a text can be encoded");
                return self.finish(key, Ok(value.into()));
            }
        };
        let (bytes, bytes_max) = (request.value().len() as u64, welcome.request_bytes_max as u64);
        if bytes > bytes_max {
            return self.finish(key, Err(CallError::TooLarge { bytes, bytes_max }));
        }
        call.is_last_attempt = self.link.send(now, key, request, call.deadline);
        call.sent_at = Some(now);
    }

    fn await_session(&mut self, now: Time, key: u64, kind: SessionKind) {
        let (slot, opening) = (&mut self.sessions[kind as usize], OPENING_KEYS + kind as u64);
        slot.waiting.push(key);
        if !self.calls.contains_key(&opening) {
            self.insert(now, opening, None, Time(u64::MAX));
            self.queue.push_front(opening);
        }
    }

    fn handle_outcomes(&mut self, now: Time) {
        let mut outcomes = std::mem::take(&mut self.outcomes);
        for outcome in outcomes.drain(..) {
            match outcome {
                Outcome::Attempt(key, result) => self.attempted(now, key, result),
                Outcome::Refused(error) => {
                    for key in std::mem::take(&mut self.queue) {
                        self.finish(key, Err(error.clone()));
                    }
                }
            }
        }
        self.outcomes = outcomes;
    }

    fn attempted(&mut self, now: Time, key: u64, result: Result<Bytes, CallError>) {
        let Some(call) = self.calls.get_mut(&key) else { return };
        let (sent_at, origin) = (call.sent_at.take().unwrap_or(call.began), call.origin);
        let session = origin.map(|origin| origin.session);
        let cause = match result {
            Err(CallError::Busy) => CallError::Busy,
            Err(CallError::Unavailable { why, may_be_done }) => {
                call.may_be_done |= may_be_done && origin.is_some();
                unavailable(why, false)
            }
            Err(CallError::Expired) => {
                for slot in &mut self.sessions {
                    slot.current.take_if(|it| Some(it.id) == session);
                }
                // The session has ended while the client was idle, so the call has had no effect.
                if matches!(call.wish, Some(Wish::Call(_))) && !call.may_be_done {
                    call.origin = None;
                    return self.queue.push_back(key);
                }
                return self.finish(key, Err(CallError::Expired));
            }
            result => {
                // The timeout of a new session counts from this attempt at the earliest.
                call.began = sent_at;
                let ids = session.and_then(|id| self.session(SessionKind::Ids, id));
                ids.filter(|_| result.is_ok()).into_iter().for_each(|it| it.used_at = sent_at);
                return self.finish(key, result);
            }
        };
        let repeat_at = now.after(call.pause_us);
        let has_waited = now.since(sent_at) > call.deadline.since(now);
        call.pause_us = PAUSE_MAX_US.min(call.pause_us * 2);
        self.last_cause = Some((now, cause.clone()));
        if repeat_at >= call.deadline || call.is_last_attempt && has_waited {
            self.finish(key, Err(cause));
        } else {
            self.paused.insert((repeat_at, key));
        }
    }

    fn expire(&mut self, key: u64) {
        let call = self.calls.get_mut(&key).expect("only calls have deadlines");
        call.may_be_done |= call.sent_at.is_some() && call.origin.is_some();
        let error = match self.last_cause.as_ref().filter(|(at, _)| *at >= call.began) {
            // The client leaves a member that refuses, so it may have no connection at this moment.
            Some((at, cause)) if call.deadline.since(*at) <= RECENT_US => cause.clone(),
            _ if self.link.welcome().is_none() => self.link.why_closed(),
            Some((_, cause)) => cause.clone(),
            _ if call.sent_at.is_none() && self.held_since.is_some() => CallError::Busy,
            _ => unavailable("no answer in time", false),
        };
        self.finish(key, Err(error));
    }

    fn finish(&mut self, key: u64, result: Result<Bytes, CallError>) {
        let Some(call) = self.remove(key) else { return };
        let result = result.map_err(|error| match error {
            CallError::ReplyLost(_) | CallError::Failed(_) => error,
            // The last error says nothing about earlier attempts.
            error if call.may_be_done => unavailable(error, true),
            error => error,
        });
        if call.wish.is_some() {
            return self.done.push(Done { key, result, origin: call.origin });
        }
        let slot = &mut self.sessions[(key - OPENING_KEYS) as usize];
        let waiting = std::mem::take(&mut slot.waiting);
        match result.and_then(|value| reply_in(&value)) {
            Ok(id) => {
                let unanswered = BTreeSet::new();
                slot.current = Some(Session { id, issued: 0, unanswered, used_at: call.began });
                waiting.into_iter().rev().for_each(|key| self.queue.push_front(key));
            }
            Err(error) => waiting.into_iter().for_each(|key| self.finish(key, Err(error.clone()))),
        }
    }
}

impl Session {
    /// The origin of a new plain call.
    fn begin(&mut self) -> Origin {
        self.issued += 1;
        self.unanswered.insert(self.issued);
        let done_below = self.unanswered.first().copied().unwrap_or(self.issued);
        Origin { session: self.id, sequence: self.issued, done_below }
    }

    fn last_id(&self) -> RequestId {
        RequestId { session: self.id, sequence: self.issued }
    }
}
