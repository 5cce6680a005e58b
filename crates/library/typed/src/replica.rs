//! The replicated state: the application, its timers and the sessions of its clients.

use crate::agenda::{Agenda, TimerId, micros};
use crate::backend_types::{BackendTypes, Outcome};
use crate::context::{Context, Effects};
use crate::encoding::{encode_checked, fingerprint, hash_of_reply};
use crate::entry::{ClientAddress, Entry, Origin, ResultBuffers};
use crate::entry::{failed, replied_in, succeeded_in};
use crate::error::CallError;
use crate::failures::CommandError;
use crate::failures::MemberError;
use crate::feed::{Emitted, Feed, Held};
use crate::panics::{applying, catching};
use crate::sessions::{Fingerprint, Sessions};
use crate::stored::{Stored, decode, foreign};
use bytes::Bytes;
use driftless_machine::Batch;
use driftless_machine::internal::OutcomeDigest;
use driftless_machine::{Failure, Tick};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The digest of a failed command. Programs may word its error differently.
const FAILED_DIGEST: u64 = 1;
/// The digest of a successful migration. Its rows are too many for a hash, so only a comparison covers them.
const MIGRATED_DIGEST: u64 = 2;

/// Everything that a snapshot contains.
#[derive(Serialize, Deserialize)]
#[serde(bound(serialize = "A: Serialize", deserialize = "A: Deserialize<'de>"))]
pub struct Replica<A: BackendTypes> {
    /// The agreed version. A snapshot has it in its header.
    #[serde(skip)]
    pub(crate) version: u32,
    /// Whether `app` is the state of the cluster, and no longer the `Default` of this program.
    #[serde(skip)]
    pub(crate) has_begun: bool,
    /// Only a database has migrations.
    #[serde(skip)]
    pub(crate) failed_migration: Option<FailedMigration>,
    /// The number of calls of `apply`.
    pub(crate) steps: u64,
    pub(crate) agenda: Agenda<A::Command>,
    pub(crate) sessions: Sessions,
    pub(crate) addresses: BTreeMap<u64, ClientAddress>,
    pub(crate) app: A,
}

/// The last attempt to leave the current version of a schema.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FailedMigration {
    /// The number of all failed attempts at that.
    pub(crate) attempts: u64,
    /// A hash of its texts.
    pub(crate) digest: u64,
    pub(crate) why: String,
}

/// Calls the application `A`.
pub trait Execute<A: BackendTypes> {
    /// Applies the entry with which the cluster begins, which version `writer` has encoded.
    fn begin(replica: &mut Replica<A>, writer: u32, state: &[u8]) -> Result<(), MemberError>;

    /// Calls the application.
    fn execute(
        app: &mut A,
        command: A::Command,
        context: &mut Context<'_, A>,
    ) -> Result<Outcome<A>, MemberError>;

    /// A hash of the application's state, for the simulator.
    fn fingerprint(app: &A) -> Result<u64, MemberError>;

    /// Fails unless `replica` would be restored as it is now.
    fn check_stored(replica: &Replica<A>) -> Result<(), MemberError>;
}

/// The result of one call of `apply`, for the checks of the simulator.
pub struct Step<'a, A> {
    /// The number of the call, which is the same on all members.
    pub number: u64,
    /// The state after the call.
    pub app: &'a A,
    /// Returns a hash of that state.
    pub fingerprint: &'a dyn Fn() -> Result<u64, MemberError>,
    /// The request of a client that it belongs to, unless the command has failed.
    pub origin: Option<Origin>,
    /// The fingerprint of the reply.
    pub reply: u64,
    /// The events that the call has emitted.
    pub events: &'a [Emitted],
    /// Fails unless the reply and the whole state are decoded as they were encoded.
    pub check_encodings: &'a dyn Fn() -> Result<(), MemberError>,
}

pub(crate) type Inspect<A> = dyn Fn(Step<'_, A>) -> Result<(), MemberError> + Send;

/// The output of a batch, besides the new state.
pub struct Output<'a, A> {
    pub(crate) replies: Vec<Bytes>,
    /// The digests of the commands and the timers.
    pub(crate) digests: Vec<OutcomeDigest>,
    /// The number of timers whose commands have failed.
    pub(crate) failed_timers: u64,
    /// The command or the tick that is being applied, numbered as in a [`Failure`].
    command: Option<usize>,
    /// The batch ends early when its replies have used these up.
    pub(crate) reply_bytes_left: usize,
    /// If the batch is checked: a hash of the replies and the events, also of those of timers.
    pub(crate) hash: Option<u64>,
    /// `None` if the events are not needed.
    pub(crate) feed: Option<&'a Feed>,
    /// Set instead of `feed` if commands can be undone.
    pub(crate) held: Option<Held>,
    pub(crate) inspect: Option<&'a Inspect<A>>,
    buffers: ResultBuffers,
}

impl<A> Output<'_, A> {
    pub(crate) fn new(commands: usize, is_checked: bool) -> Self {
        Self {
            replies: Vec::with_capacity(commands),
            digests: Vec::with_capacity(commands),
            failed_timers: 0,
            command: None,
            reply_bytes_left: usize::MAX,
            hash: is_checked.then_some(0),
            feed: None,
            held: None,
            inspect: None,
            buffers: ResultBuffers::new(commands),
        }
    }

    /// The batch begins, perhaps for a second time. Its commands can be undone, and it cannot end early.
    pub(crate) fn begin_transaction(&mut self) {
        self.replies.clear();
        self.digests.clear();
        self.failed_timers = 0;
        self.reply_bytes_left = usize::MAX;
        self.hash = self.hash.map(|_| 0);
        (self.feed, self.held) = (None, Some(Held::default()));
    }

    /// The batch has begun with an attempt at a migration.
    pub(crate) fn add_migration(&mut self, has_succeeded: bool) {
        let changes = if has_succeeded { MIGRATED_DIGEST } else { FAILED_DIGEST };
        self.digests.push(OutcomeDigest { command: None, changes, reply: 0 });
    }

    fn begin_command(&mut self, command: Option<usize>) {
        self.command = command;
        applying(command);
    }

    /// A call of `apply` has ended. A failed one has no changes and no events, but it may have a reply.
    fn add_digest(&mut self, effects: Effects, hash_of_reply: u64) {
        let (changes, reply) = if effects.has_failed {
            (FAILED_DIGEST, hash_of_reply)
        } else {
            (effects.changes, hash_of_reply.wrapping_add(effects.events))
        };
        self.digests.push(OutcomeDigest { command: self.command, changes, reply });
    }
}

impl<A: BackendTypes> Replica<A> {
    pub(crate) fn new(app: A) -> Self {
        let (agenda, sessions, addresses) = Default::default();
        Self {
            version: 0,
            has_begun: false,
            failed_migration: None,
            steps: 0,
            agenda,
            sessions,
            addresses,
            app,
        }
    }

    /// Applies a batch, or its first commands. After an error, the state may be half changed.
    pub(crate) fn apply<E: Execute<A>>(
        &mut self,
        batch: &Batch<'_>,
        output: &mut Output<'_, A>,
    ) -> Result<(), Failure> {
        assert!(output.replies.is_empty(), "the number of replies counts the applied commands");
        let Batch { commands: entries, context, .. } = *batch;
        self.version = self.version.max(context.version);
        if context.discards_outcomes {
            self.sessions.drop_replies(0);
        }

        output.begin_command(None);
        let applied = catching(|| {
            if let Some(tick) = context.tick {
                self.apply_tick::<E>(tick, output)?;
            }
            let mut later_ticks = context.later_ticks.iter().enumerate().peekable();
            loop {
                let done = output.replies.len();
                if let Some((number, (_, tick))) = later_ticks.next_if(|(_, it)| it.0 == done) {
                    // In a failure, the numbers of these ticks follow those of the commands.
                    output.begin_command(Some(entries.len() + number));
                    self.apply_tick::<E>(*tick, output)?;
                    continue;
                }

                let Some(entry) = entries.get(done) else { return Ok(()) };
                output.begin_command(Some(done));
                let reply = self.apply_entry::<E>(entry, output)?;
                output.reply_bytes_left = output.reply_bytes_left.saturating_sub(reply.len());
                output.replies.push(reply);
                // A batch with all of its replies is complete, so its last ticks must follow.
                if output.reply_bytes_left == 0 && output.replies.len() < entries.len() {
                    return Ok(());
                }
            }
        });
        let command = output.command;
        let applied = applied.unwrap_or_else(|message| {
            let is_command = command.is_some_and(|command| command < entries.len());
            let what = if is_command { "its command" } else { "a timer" };
            Err(MemberError(format!(
                "`apply` has panicked on {what} ({message}): fix the program so that it handles \
                 this case, and restart the member, which then replays the log"
            )))
        });
        applied.map_err(|MemberError(why)| Failure { command, why })
    }

    /// Advances the time, and fires the timers that are due.
    fn apply_tick<E: Execute<A>>(
        &mut self,
        tick: Tick,
        output: &mut Output<'_, A>,
    ) -> Result<(), MemberError> {
        self.agenda.advance(tick);
        output.feed.inspect(|feed| feed.mark(self.steps, self.agenda.stamp()));
        output.held.iter_mut().for_each(|held| held.marks.push((self.steps, self.agenda.stamp())));
        self.sessions.expire(micros(self.agenda.elapsed()));
        while let Some((timer, due)) = self.agenda.take_due() {
            let (outcome, effects) = self.step::<E>(due, (Some(timer), None), output)?;
            output.failed_timers += u64::from(effects.has_failed);
            output.add_digest(
                effects,
                outcome.ok().and_then(|it| hash_of_reply(&it).ok()).unwrap_or(0),
            );
        }
        Ok(())
    }

    fn apply_entry<E: Execute<A>>(
        &mut self,
        entry: &[u8],
        output: &mut Output<'_, A>,
    ) -> Result<Bytes, MemberError> {
        let now_us = micros(self.agenda.elapsed());
        match Entry::decode(entry).ok_or_else(|| foreign("command"))? {
            Entry::Command { writer, origin, fingerprint, command } => {
                let fingerprint = fingerprint.map(|hash| Fingerprint { writer, hash });
                if let Some(origin) = origin
                    && let Err(result) = self.sessions.admit(origin, fingerprint, now_us)
                {
                    return Ok(result);
                }
                let command = decode::<A, _>(Stored::Command, command, writer)?;
                let (outcome, effects) = self.step::<E>(command, (None, origin), output)?;
                let encoded = match outcome {
                    Ok(reply) => replied_in(&reply, &mut output.buffers),
                    Err(CommandError(why)) => Ok((failed(&CallError::Failed(why)), 0)),
                };
                let (result, hash) = encoded.unwrap_or_else(|why| {
                    let why = format!("its reply cannot be encoded: {why}");
                    (failed(&CallError::ReplyLost(why)), 0)
                });
                output.add_digest(effects, hash);
                origin.inspect(|origin| self.sessions.record(*origin, fingerprint, result.clone()));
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
                        return Ok(succeeded_in(&id, &mut output.buffers)?);
                    }
                }
            }
            Entry::Begin { writer, state } => {
                if !std::mem::replace(&mut self.has_begun, true) {
                    E::begin(self, writer, state)?;
                }
                Ok(succeeded_in(&(), &mut output.buffers)?)
            }
            Entry::Announce(address) => {
                self.addresses.insert(address.member, address);
                Ok(succeeded_in(&(), &mut output.buffers)?)
            }
        }
    }

    /// Calls the application, for a timer or for the request of a client.
    fn step<E: Execute<A>>(
        &mut self,
        command: A::Command,
        (timer, origin): (Option<TimerId>, Option<Origin>),
        output: &mut Output<'_, A>,
    ) -> Result<(Outcome<A>, Effects), MemberError> {
        let mut context = Context {
            agenda: &mut self.agenda,
            version: self.version,
            step: self.steps + 1,
            timer,
            feed: output.feed,
            held: output.held.as_mut().map(|held| &mut held.events),
            inspected: output.hash.map(|_| Vec::new()),
            effects: Effects::default(),
        };
        let outcome = E::execute(&mut self.app, command, &mut context)?;
        let effects = context.effects;
        let events = &context.inspected.unwrap_or_default();
        self.steps += 1;
        self.has_begun = true;
        let Some(sum) = &mut output.hash else { return Ok((outcome, effects)) };
        let hash = outcome.as_ref().map_or(FAILED_DIGEST, |reply| fingerprint(reply).unwrap_or(0));
        let emitted = events.iter().map(|it| (&it.topic, it.content.as_ref().map(|it| it.1).ok()));
        *sum = fingerprint(&(*sum, hash, emitted.collect::<Vec<_>>()))?;
        if let Some(inspect) = output.inspect {
            let check_encodings = &|| {
                if let Ok(reply) = &outcome {
                    encode_checked(reply, &mut Vec::new())
                        .map_err(|why| format!("its reply does not reach the caller: {why}"))?;
                }
                E::check_stored(self)
            };
            let (number, app, origin) = (self.steps, &self.app, origin.filter(|_| outcome.is_ok()));
            let fingerprint = &|| E::fingerprint(app);
            inspect(Step {
                number,
                app,
                fingerprint,
                origin,
                reply: hash,
                events,
                check_encodings,
            })?;
        }
        Ok((outcome, effects))
    }
}
