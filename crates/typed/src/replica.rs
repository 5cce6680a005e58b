//! One copy of the replicated state: the application, its timers and the sessions of its clients.

use crate::agenda::{Agenda, micros, mix};
use crate::app::{App, Context};
use crate::encoding::{decode_strictly, decode_tolerantly, encode, fingerprint, printable};
use crate::entry::{ClientAddress, Entry, FORMAT, failed, succeeded};
use crate::error::CallError;
use crate::sessions::Sessions;
use bytes::{Buf, BufMut, Bytes};
use driftless_machine::{Failure, Tick};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The format of a snapshot, and its two versions.
const HEADER_BYTES: usize = 9;

/// Everything that a snapshot contains.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(crate) struct Replica<A: App> {
    /// The agreed version. A snapshot has it in its header.
    #[serde(skip)]
    version: u32,
    /// The number of calls of [`App::apply`].
    steps: u64,
    pub(crate) agenda: Agenda<A::Command>,
    sessions: Sessions,
    pub(crate) addresses: BTreeMap<u64, ClientAddress>,
    pub(crate) app: A,
}

/// The result of one call of [`App::apply`], for the checks of the simulator.
pub struct Step<'a, A> {
    /// The number of the call, which is the same on all members.
    pub number: u64,
    /// The state after it.
    pub app: &'a A,
    /// The fingerprint of the reply.
    pub reply: u64,
}

pub(crate) type Inspect<A> = dyn Fn(Step<'_, A>) -> Result<(), String> + Send;

/// What a batch produces besides the new state.
pub(crate) struct Output<'a, A> {
    pub(crate) replies: Vec<Bytes>,
    /// A hash of the replies of the application, also of those to timers.
    pub(crate) hash: u64,
    inspect: Option<&'a Inspect<A>>,
    buffer: Vec<u8>,
}

impl<'a, A> Output<'a, A> {
    pub(crate) fn new(commands: usize, inspect: Option<&'a Inspect<A>>) -> Self {
        Self { replies: Vec::with_capacity(commands), hash: 0, inspect, buffer: Vec::new() }
    }
}

impl<A: App> Default for Replica<A> {
    fn default() -> Self {
        let (agenda, sessions, addresses, app) = Default::default();
        Self { version: 0, steps: 0, agenda, sessions, addresses, app }
    }
}

impl<A: App> Replica<A> {
    /// Applies a batch. After an error, the state may be half changed.
    pub(crate) fn apply<'a>(
        &mut self,
        version: u32,
        tick: Option<Tick>,
        entries: impl Iterator<Item = &'a [u8]>,
        output: &mut Output<'_, A>,
    ) -> Result<(), Failure> {
        self.version = self.version.max(version);
        let mut command = None;
        let applied = catching(|| {
            if let Some(tick) = tick {
                self.agenda.advance(tick);
                self.sessions.expire(micros(self.agenda.elapsed()));
                while let Some(due) = self.agenda.take_due() {
                    self.step(due, output)?;
                }
            }
            for entry in entries {
                command = Some(output.replies.len());
                let reply = self.apply_entry(entry, output)?;
                output.replies.push(reply);
            }
            Ok(())
        });
        let applied = applied.unwrap_or_else(|message| {
            let what = if command.is_some() { "its command" } else { "a timer" };
            Err(format!(
                "`apply` has panicked on {what} ({message}): correct the program so that it handles \
                 this case, and restart the member, which then replays the log"
            ))
        });
        applied.map_err(|why| Failure { command, why })
    }

    fn apply_entry(&mut self, entry: &[u8], output: &mut Output<'_, A>) -> Result<Bytes, String> {
        let now_us = micros(self.agenda.elapsed());
        match Entry::decode(entry).ok_or_else(|| foreign("command"))? {
            Entry::Command { writer, origin, command } => {
                if let Some(Err(result)) = origin.map(|origin| self.sessions.admit(origin, now_us))
                {
                    return Ok(result);
                }
                // A later version may have removed a field.
                let command = decode::<A, _>("command", command, writer, writer >= A::VERSION)?;
                let result = self.step(command, output)?;
                origin.inspect(|origin| self.sessions.record(*origin, result.clone()));
                Ok(result)
            }
            Entry::Open { sessions_max, .. } if self.sessions.count() >= sessions_max => {
                Ok(failed(&CallError::TooManySessions { sessions_max }))
            }
            Entry::Open { timeout_us, .. } => loop {
                // Random, so that a request for another cluster finds no session here.
                let id = self.agenda.random();
                if self.sessions.open(id, now_us, timeout_us) {
                    return succeeded(&id, &mut output.buffer);
                }
            },
            Entry::Announce(address) => {
                self.addresses.insert(address.member, address);
                succeeded(&(), &mut output.buffer)
            }
        }
    }

    /// Calls the application, and returns the encoded result.
    fn step(&mut self, command: A::Command, output: &mut Output<'_, A>) -> Result<Bytes, String> {
        let mut context = Context { agenda: &mut self.agenda, version: self.version };
        let reply = self.app.apply(command, &mut context);
        self.steps += 1;
        let encoded = fingerprint(&reply)
            .and_then(|hash| succeeded(&reply, &mut output.buffer).map(|result| (hash, result)));
        let (hash, result) = match encoded {
            Ok(encoded) => encoded,
            Err(why) if output.inspect.is_some() => return Err(format!("bad reply: {why}")),
            Err(why) => {
                (0, failed(&CallError::ReplyLost(format!("its reply cannot be encoded: {why}"))))
            }
        };
        output.hash = mix(output.hash.rotate_left(1) ^ hash);
        if let Some(inspect) = output.inspect {
            inspect(Step { number: self.steps, app: &self.app, reply: hash })?;
        }
        Ok(result)
    }

    /// A hash of what all members of one version have in common. The replies in the sessions may come
    /// from an earlier program.
    pub(crate) fn fingerprint(&self) -> Result<u64, String> {
        fingerprint(&(self.steps, &self.agenda, &self.app))
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        let mut out = vec![FORMAT];
        out.put_u32_le(A::VERSION);
        out.put_u32_le(self.version);
        encode(self, &mut out).map(|()| out)
    }

    /// The fingerprint of what this program has just encoded, when it is decoded again.
    pub(crate) fn fingerprint_of(snapshot: &[u8]) -> Result<u64, String> {
        decode_strictly::<Self>(&snapshot[HEADER_BYTES..])?.fingerprint()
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
        // The new fields of a later version have no effect before the members agree on it.
        let replica = decode::<A, Self>("snapshot", snapshot, writer, writer == A::VERSION)?;
        Ok(Self { version, ..replica })
    }
}

/// Decodes what version `writer` has encoded, or says which program can.
fn decode<A: App, T: DeserializeOwned>(
    what: &str,
    bytes: &[u8],
    writer: u32,
    is_strict: bool,
) -> Result<T, String> {
    let decoded = if is_strict { decode_strictly(bytes) } else { decode_tolerantly(bytes) };
    decoded.map_err(|why| {
        let own = A::VERSION;
        let remedy = match writer.cmp(&own) {
            Ordering::Greater => format!("upgrade this member to version {writer}"),
            Ordering::Equal => "run the program that wrote it, and increase `VERSION` whenever a \
                                type changes"
                .into(),
            Ordering::Less => format!(
                "run version {writer}, or a program that still reads its types (`#[serde(default)]` \
                 for a new field, `#[serde(rename)]` for a new name)"
            ),
        };
        format!(
            "version {own} of the program cannot decode a {what} of version {writer} ({why}): {remedy}"
        )
    })
}

fn foreign(what: &str) -> String {
    format!(
        "the {what} is not one of a typed state machine, or needs a newer version of Driftless: run \
         the program that wrote it"
    )
}

/// Runs code of the application. Returns the message of its panic.
pub(crate) fn catching<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        printable(text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message"))
    })
}
