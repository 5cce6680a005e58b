//! The replicated state: the application, its timers and the sessions of its clients.

use crate::agenda::{Agenda, TimerId, micros};
use crate::app::{App, Context};
use crate::encoding::{Summary, decode_strictly};
use crate::encoding::{encode_checked, encode_summarized, fingerprint, summarize};
use crate::entry::{ClientAddress, Entry, FORMAT, Origin, ResultBuffers};
use crate::entry::{failed, replied_in, succeeded_in};
use crate::error::CallError;
use crate::feed::{Emitted, Feed};
use crate::panics::{applying, catching};
use crate::sessions::Sessions;
use crate::stored::{Stored, decode};
use bytes::{Buf, BufMut, Bytes};
use driftless_machine::{Failure, ReplyDigest, Tick};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Follows a snapshot from before the initial state. Members of protocol 3 ignore it.
const NOT_BEGUN: &[u8] = b"\xc1\xc1not begun";

/// Everything that a snapshot contains.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(crate) struct Replica<A: App> {
    /// The agreed version. A snapshot has it in its header.
    #[serde(skip)]
    version: u32,
    /// Whether `app` is the state of the cluster, and no longer the `Default` of this program.
    #[serde(skip)]
    pub(crate) has_begun: bool,
    /// The number of calls of [`App::apply`].
    pub(crate) steps: u64,
    pub(crate) agenda: Agenda<A::Command>,
    pub(crate) sessions: Sessions,
    pub(crate) addresses: BTreeMap<u64, ClientAddress>,
    pub(crate) app: A,
}

/// The result of one call of [`App::apply`], for the checks of the simulator.
pub struct Step<'a, A> {
    /// The number of the call, which is the same on all members.
    pub number: u64,
    /// The state after the call.
    pub app: &'a A,
    /// The request of a client that it belongs to.
    pub origin: Option<Origin>,
    /// The fingerprint of the reply.
    pub reply: u64,
    /// The events that the call has emitted.
    pub events: &'a [Emitted],
    /// Fails unless the reply and the whole state are decoded as they were encoded.
    pub check_encodings: &'a dyn Fn() -> Result<(), String>,
}

pub(crate) type Inspect<A> = dyn Fn(Step<'_, A>) -> Result<(), String> + Send;

/// The ticks of a batch.
#[derive(Default)]
pub(crate) struct Ticks {
    /// The tick with which the batch begins.
    pub(crate) first: Option<Tick>,
    /// The further ticks, each with the number of commands before it.
    pub(crate) later: Vec<(usize, Tick)>,
}

/// The output of a batch, besides the new state.
pub(crate) struct Output<'a, A> {
    pub(crate) replies: Vec<Bytes>,
    /// The digests of the replies that [`App::apply`] has given.
    pub(crate) digests: Vec<ReplyDigest>,
    /// The batch ends early when its replies have used these up.
    pub(crate) reply_bytes_left: usize,
    /// If the batch is checked: a hash of the replies and the events, also of those of timers.
    pub(crate) hash: Option<u64>,
    /// `None` if the events are not needed.
    pub(crate) feed: Option<&'a Feed>,
    pub(crate) inspect: Option<&'a Inspect<A>>,
    buffers: ResultBuffers,
}

impl<A> Output<'_, A> {
    pub(crate) fn new(commands: usize, is_checked: bool) -> Self {
        let (replies, hash) = (Vec::with_capacity(commands), is_checked.then_some(0));
        let (digests, feed, inspect) = Default::default();
        let buffers = ResultBuffers::new(commands);
        Self { replies, digests, reply_bytes_left: usize::MAX, hash, feed, inspect, buffers }
    }
}

impl<A: App> Default for Replica<A> {
    fn default() -> Self {
        let (agenda, sessions, addresses, app) = Default::default();
        Self { version: 0, has_begun: false, steps: 0, agenda, sessions, addresses, app }
    }
}

impl<A: App> Replica<A> {
    pub(crate) fn copy(&self) -> Self
    where
        A: Clone,
        A::Command: Clone,
    {
        let (agenda, sessions) = (self.agenda.clone(), self.sessions.clone());
        Self { agenda, sessions, addresses: self.addresses.clone(), app: self.app.clone(), ..*self }
    }

    /// Applies a batch, or its first commands. After an error, the state may be half changed.
    pub(crate) fn apply(
        &mut self,
        version: u32,
        ticks: &Ticks,
        entries: &[Bytes],
        output: &mut Output<'_, A>,
    ) -> Result<(), Failure> {
        self.version = self.version.max(version);
        let mut command = None;
        applying(command);
        let applied = catching(|| {
            if let Some(tick) = ticks.first {
                self.apply_tick(tick, output)?;
            }
            let mut later_ticks = ticks.later.iter().enumerate().peekable();
            loop {
                let done = output.replies.len();
                if let Some((number, (_, tick))) = later_ticks.next_if(|(_, it)| it.0 == done) {
                    // In a failure, the numbers of these ticks follow those of the commands.
                    command = Some(entries.len() + number);
                    applying(command);
                    self.apply_tick(*tick, output)?;
                    continue;
                }

                let Some(entry) = entries.get(done) else { return Ok(()) };
                command = Some(done);
                applying(command);
                let reply = self.apply_entry(entry, output)?;
                output.reply_bytes_left = output.reply_bytes_left.saturating_sub(reply.len());
                output.replies.push(reply);
                // A batch with all of its replies is complete, so its last ticks must follow.
                if output.reply_bytes_left == 0 && output.replies.len() < entries.len() {
                    return Ok(());
                }
            }
        });
        let applied = applied.unwrap_or_else(|message| {
            let is_command = command.is_some_and(|command| command < entries.len());
            let what = if is_command { "its command" } else { "a timer" };
            Err(format!(
                "`apply` has panicked on {what} ({message}): fix the program so that it handles \
                 this case, and restart the member, which then replays the log"
            ))
        });
        applied.map_err(|why| Failure { command, why })
    }

    /// Advances the time, and fires the timers that are due.
    fn apply_tick(&mut self, tick: Tick, output: &mut Output<'_, A>) -> Result<(), String> {
        self.agenda.advance(tick);
        output.feed.inspect(|feed| feed.mark(self.steps, self.agenda.stamp()));
        self.sessions.expire(micros(self.agenda.elapsed()));
        while let Some((timer, due)) = self.agenda.take_due() {
            self.step(due, (Some(timer), None), output)?;
        }
        Ok(())
    }

    fn apply_entry(&mut self, entry: &[u8], output: &mut Output<'_, A>) -> Result<Bytes, String> {
        let now_us = micros(self.agenda.elapsed());
        match Entry::decode(entry).ok_or_else(|| foreign("command"))? {
            Entry::Command { writer, origin, command } => {
                if let Some(Err(result)) = origin.map(|origin| self.sessions.admit(origin, now_us))
                {
                    return Ok(result);
                }
                let command = decode::<A, _>(Stored::Command, command, writer)?;
                let reply = self.step(command, (None, origin), output)?;
                let result = match replied_in(&reply, &mut output.buffers) {
                    Ok((result, digest)) => {
                        output.digests.push(ReplyDigest { command: output.replies.len(), digest });
                        result
                    }
                    Err(why) => {
                        failed(&CallError::ReplyLost(format!("its reply cannot be encoded: {why}")))
                    }
                };
                origin.inspect(|origin| self.sessions.record(*origin, result.clone()));
                Ok(result)
            }
            Entry::Open { timeout_us, sessions_max, makes_room, is_plain } => {
                if makes_room && self.sessions.count() >= sessions_max {
                    self.sessions.make_room(now_us);
                }
                if self.sessions.count() >= sessions_max {
                    return Ok(failed(&CallError::TooManySessions { sessions_max }));
                }
                loop {
                    // Random, so that a request for another cluster finds no session here.
                    let id = self.agenda.random();
                    if self.sessions.open(id, now_us, timeout_us, is_plain) {
                        return succeeded_in(&id, &mut output.buffers);
                    }
                }
            }
            Entry::Begin { writer, state } => {
                self.begin(writer, state)?;
                succeeded_in(&(), &mut output.buffers)
            }
            Entry::Announce(address) => {
                self.addresses.insert(address.member, address);
                succeeded_in(&(), &mut output.buffers)
            }
        }
    }

    /// Calls the application, for a timer or for the request of a client.
    fn step(
        &mut self,
        command: A::Command,
        (timer, origin): (Option<TimerId>, Option<Origin>),
        output: &mut Output<'_, A>,
    ) -> Result<A::Reply, String> {
        let mut context = Context {
            agenda: &mut self.agenda,
            version: self.version,
            step: self.steps + 1,
            timer,
            feed: output.feed,
            inspected: output.hash.map(|_| Vec::new()),
        };
        let reply = self.app.apply(command, &mut context);
        let events = &context.inspected.unwrap_or_default();
        self.steps += 1;
        self.has_begun = true;
        let Some(sum) = &mut output.hash else { return Ok(reply) };
        let hash = fingerprint(&reply).unwrap_or(0);
        let emitted = events.iter().map(|it| (&it.topic, it.content.as_ref().map(|it| it.1)));
        *sum = fingerprint(&(*sum, hash, emitted.collect::<Vec<_>>()))?;
        if let Some(inspect) = output.inspect {
            let check_encodings = &|| {
                encode_checked(&reply, &mut Vec::new())
                    .map_err(|why| format!("its reply does not reach the caller: {why}"))?;
                let decoded = self.encode(0).and_then(|(bytes, it)| Self::decode_again(&bytes, it));
                decoded.map(drop).map_err(|why| unstorable::<A>(&why))
            };
            let (number, app) = (self.steps, &self.app);
            inspect(Step { number, app, origin, reply: hash, events, check_encodings })?;
        }
        Ok(reply)
    }

    /// Adopts the initial state of the cluster, unless the replica has begun already.
    fn begin(&mut self, writer: u32, state: &[u8]) -> Result<(), String> {
        if !std::mem::replace(&mut self.has_begun, true) {
            let app = decode::<A, A>(Stored::InitialState, state, writer)?;
            // `Default` may have set fields that are not serialized.
            if summarize(&app) != summarize(&self.app) {
                self.app = app;
                self.app.after_restore();
            }
        }
        Ok(())
    }

    /// The part that all members of one version have in common. The replies in the sessions may come
    /// from an earlier program.
    pub(crate) fn compared(&self) -> impl Serialize {
        (self.steps, &self.agenda, self.has_begun.then_some(&self.app))
    }

    pub(crate) fn encode(&self, expected_bytes: usize) -> Result<(Bytes, Summary), String> {
        let mut out = Vec::with_capacity(expected_bytes + expected_bytes / 4);
        out.put_u8(FORMAT);
        out.put_u32_le(A::VERSION);
        out.put_u32_le(self.version);
        let summary = encode_summarized(self, &mut out)?;
        if !self.has_begun {
            out.put_slice(NOT_BEGUN);
        }
        Ok((out.into(), summary))
    }

    pub(crate) fn decode(mut snapshot: &[u8]) -> Result<Self, String> {
        let header = (snapshot.try_get_u8(), snapshot.try_get_u32_le(), snapshot.try_get_u32_le());
        let (Ok(FORMAT), Ok(writer), Ok(version)) = header else { return Err(foreign("snapshot")) };
        if version > A::VERSION {
            return Err(format!(
                "the snapshot needs version {version} of the program, and this is version {}: \
                 upgrade this member",
                A::VERSION
            ));
        }
        decode::<A, Self>(Stored::Snapshot, snapshot, writer)?.restored(version, snapshot)
    }

    /// Decodes what [`Replica::encode`] has just returned, and fails unless it is the same state.
    pub(crate) fn decode_again(snapshot: &[u8], summary: Summary) -> Result<Self, String> {
        let mut rest = &snapshot[1 + size_of_val(&A::VERSION)..];
        let version = rest.get_u32_le();
        let replica = decode_strictly::<Self>(rest)?.restored(version, rest)?;
        if summarize(&replica)? != summary {
            return Err("it is decoded as another one".into());
        }
        Ok(replica)
    }

    fn restored(mut self, version: u32, encoded: &[u8]) -> Result<Self, String> {
        self.version = version;
        self.has_begun = self.steps > 0 || !encoded.ends_with(NOT_BEGUN);
        self.sessions.after_restore();
        catching(|| self.app.after_restore())
            .map_err(|message| format!("`after_restore` has panicked ({message}): fix it"))?;
        Ok(self)
    }
}

fn foreign(what: &str) -> String {
    format!(
        "the {what} is not one of a typed state machine, or needs a newer version of Driftless: run \
         the program that wrote it"
    )
}

/// Why a state gets no snapshot, with the remedy.
pub(crate) fn unstorable<A: App>(why: &str) -> String {
    let name = std::any::type_name::<A>();
    format!("the state `{name}` cannot be stored: {why}; fix its types or their serde attributes")
}
