//! The context of `apply`.

use crate::agenda::{Agenda, TimerId, mix};
use crate::backend_types::{BackendEvents, BackendTypes};
use crate::encoding::{encode_checked, encode_reply, fingerprint, hash_of_reply};
use crate::feed::{Emitted, Feed};
use bytes::Bytes;
use std::time::Duration;

/// Time, timers, random numbers and events for [`App::apply`](crate::App::apply). They are the same on every member.
///
// The example needs a cluster, so `driftless` runs it.
#[cfg_attr(not(doctest), doc = include_str!("examples/context.md"))]
pub struct Context<'a, A: BackendTypes> {
    pub(crate) agenda: &'a mut Agenda<A::Command>,
    pub(crate) version: u32,
    /// The number of this call of `apply`.
    pub(crate) step: u64,
    pub(crate) timer: Option<TimerId>,
    /// `None` in the copy that checks the state.
    pub(crate) feed: Option<&'a Feed>,
    /// The events of the batch, if they must wait for its commit.
    pub(crate) held: Option<&'a mut Vec<Emitted>>,
    /// The events of this call, if they are checked.
    pub(crate) inspected: Option<Vec<Emitted>>,
    pub(crate) effects: Effects,
}

/// The outcome of one call of `apply`, without its reply.
#[derive(Clone, Copy, Default)]
pub(crate) struct Effects {
    pub(crate) has_failed: bool,
    /// A hash of the changed rows of a database.
    pub(crate) changes: u64,
    /// The sum of the hashes of the events.
    pub(crate) events: u64,
}

impl<A: BackendTypes> Context<'_, A> {
    /// The time that the cluster has run, to a millisecond. It never goes back, and does not depend on
    /// any wall clock. Without a pending timer, restarts can lose the time since the last command.
    pub fn elapsed(&self) -> Duration {
        self.agenda.elapsed()
    }

    /// The wall clock of the leader. It is as wrong as that clock, and may go back.
    #[expect(clippy::disallowed_types, reason = "the value comes from the log")]
    pub fn now(&self) -> std::time::SystemTime {
        self.agenda.time().now()
    }

    /// A random number. It is not fit for secrets.
    pub fn random(&mut self) -> u64 {
        self.agenda.random()
    }

    /// The newest [`App::VERSION`](crate::App::VERSION) that all members have. Decide by it if a command has another effect
    /// since some version.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Applies `command` once, when `delay` has passed: never earlier, and later if the cluster has no
    /// leader then. Its reply is dropped.
    pub fn after(&mut self, delay: Duration, command: A::Command) -> TimerId {
        self.agenda.schedule(delay, command)
    }

    /// The timer whose command is being applied. `None`: a caller has sent the command.
    pub fn timer(&self) -> Option<TimerId> {
        self.timer
    }

    /// Cancels a timer. Returns false if it has fired or was cancelled already.
    pub fn cancel(&mut self, timer: TimerId) -> bool {
        self.agenda.cancel(timer)
    }

    /// Sends `event` to the subscribers of `topic`, on all members. It is not a part of the state. If it
    /// cannot be encoded, they get a gap.
    pub fn emit(&mut self, topic: impl AsRef<[u8]>, event: &A::Event)
    where
        A: BackendEvents,
    {
        let mut bytes = Vec::new();
        let hashes = match self.inspected {
            Some(_) => encode_checked(event, &mut bytes)
                .and_then(|()| Ok((hash_of_reply(event)?, fingerprint(event)?))),
            None => encode_reply(event, &mut bytes).map(|hash| (hash, 0)),
        };
        let topic = Bytes::copy_from_slice(topic.as_ref());
        if let (Ok((of_event, _)), Ok(of_topic)) = (&hashes, hash_of_reply(&topic)) {
            self.effects.events = self.effects.events.wrapping_add(mix(of_event ^ mix(of_topic)));
        }

        let content = hashes.map(|(_, fingerprint)| (bytes.into_boxed_slice().into(), fingerprint));
        let emitted = Emitted { step: self.step, topic, content };
        self.inspected.iter_mut().for_each(|events| events.push(emitted.clone()));
        match &mut self.held {
            Some(held) => held.push(emitted),
            None => _ = self.feed.inspect(|feed| feed.push(emitted)),
        }
    }
}
