//! The clients of this member that have subscribed to channels and patterns.
//!
//! A subscriber gets every message in the order of the log, or its connection is closed.

use crate::commands::{keyword, unknown_subcommand};
use crate::glob::Glob;
use crate::reply::{Error, Reply, Result};
use crate::store::{Work, owned};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::sync::Notify;

/// The limit for the messages that a client has not read, and for the names that it has subscribed to.
const BYTES_MAX: usize = 32 << 20;
/// The memory of a message or a subscription besides its bytes.
const ITEM_BYTES: usize = 256;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Channel,
    Pattern,
}

/// The subscribers of a name by their IDs, each with the number of the last message before it came.
type Subscribers = BTreeMap<i64, (u64, Arc<Mailbox>)>;

/// The subscriptions of all clients, by [`Kind`].
#[derive(Default)]
pub(super) struct Channels([BTreeMap<Bytes, Subscribers>; 2]);

impl Channels {
    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(BTreeMap::is_empty)
    }

    /// The subscribers of a channel, with the pattern that has matched.
    fn matching(&self, channel: &Bytes) -> impl Iterator<Item = (Option<&Bytes>, &Subscribers)> {
        let [channels, patterns] = &self.0;
        let patterns = patterns.iter().filter(|(pattern, _)| {
            Glob::new(pattern).is_ok_and(|glob| glob.matches(channel, &Work::default()))
        });
        let exact = channels.get(channel).map(|subscribers| (None, subscribers));
        exact.into_iter().chain(patterns.map(|(pattern, subscribers)| (Some(pattern), subscribers)))
    }

    pub(super) fn receivers(&self, channel: &Bytes) -> usize {
        self.matching(channel).map(|(_, subscribers)| subscribers.len()).sum()
    }

    pub(super) fn send(&self, number: u64, channel: &Bytes, message: &Bytes) {
        for (pattern, subscribers) in self.matching(channel) {
            let kind = Bytes::from(if pattern.is_some() { "pmessage" } else { "message" });
            let parts = [&kind].into_iter().chain(pattern).chain([channel, message]);
            let bytes = ITEM_BYTES + channel.len() + message.len();
            for (_, mailbox) in subscribers.values().filter(|(after, _)| number > *after) {
                mailbox.put(Reply::Push(parts.clone().map(Reply::from).collect()), bytes);
            }
        }
    }

    pub(super) fn disconnect_all(&self, why: &'static str) {
        let all = self.0.iter().flat_map(BTreeMap::values).flat_map(BTreeMap::values);
        all.for_each(|(_, mailbox)| mailbox.close(why));
    }

    /// `PUBSUB`.
    pub(super) fn describe(&self, arguments: &[Bytes]) -> Result {
        let [channels, patterns] = &self.0;
        match (keyword(&arguments[0]).as_str(), &arguments[1..]) {
            ("channels", pattern @ ([] | [_])) => {
                let glob = pattern.first().map_or(Ok(Glob::ANY), |pattern| Glob::new(pattern))?;
                Ok(channels.keys().filter(|name| glob.matches(name, &Work::default())).collect())
            }
            ("numsub", names) => {
                let count = |name| channels.get(name).map_or(0, BTreeMap::len);
                Ok(names.iter().flat_map(|name| [Reply::from(name), count(name).into()]).collect())
            }
            ("numpat", []) => Ok(patterns.len().into()),
            (name @ ("channels" | "numpat"), _) => Err(Error::arity(&format!("pubsub|{name}"))),
            _ => Err(unknown_subcommand("PUBSUB", &arguments[0])),
        }
    }
}

#[derive(Default)]
struct Mailbox {
    content: Mutex<Content>,
    changed: Notify,
}

#[derive(Default)]
struct Content {
    messages: VecDeque<(Reply, usize)>,
    bytes: usize,
    /// Why the connection must end after these messages.
    closed: Option<&'static str>,
}

impl Mailbox {
    fn put(&self, message: Reply, bytes: usize) {
        let mut content = self.content.lock();
        if content.bytes + bytes > BYTES_MAX {
            let closed = Some("it does not read its messages");
            *content = Content { closed, ..Content::default() };
        } else if content.closed.is_none() {
            content.messages.push_back((message, bytes));
            content.bytes += bytes;
        }
        self.changed.notify_one();
    }

    fn close(&self, why: &'static str) {
        self.content.lock().closed.get_or_insert(why);
        self.changed.notify_one();
    }
}

/// The subscriptions of one connection.
pub(super) struct Subscriber<'a> {
    channels: &'a Mutex<Channels>,
    id: i64,
    /// By [`Kind`].
    names: [BTreeSet<Bytes>; 2],
    bytes: usize,
    mailbox: Arc<Mailbox>,
}

impl<'a> Subscriber<'a> {
    pub(super) fn new(channels: &'a Mutex<Channels>, id: i64) -> Self {
        Self { channels, id, names: Default::default(), bytes: 0, mailbox: Arc::default() }
    }

    /// The number of its subscriptions.
    pub(super) fn count(&self) -> usize {
        self.names.iter().map(BTreeSet::len).sum()
    }

    /// Waits until [`Subscriber::next_message`] has a result. It can be cancelled.
    pub(super) async fn wait(&self) {
        let is_idle = |content: &Content| content.messages.is_empty() && content.closed.is_none();
        while is_idle(&self.mailbox.content.lock()) {
            self.mailbox.changed.notified().await;
        }
    }

    /// Waits until the connection must end.
    pub(super) async fn closed(&self) -> &'static str {
        loop {
            if let Some(why) = self.mailbox.content.lock().closed {
                return why;
            }
            self.mailbox.changed.notified().await;
        }
    }

    /// The error says why the connection must end.
    pub(super) fn next_message(&self) -> Option<std::result::Result<Reply, &'static str>> {
        let mut content = self.mailbox.content.lock();
        let Some((message, bytes)) = content.messages.pop_front() else {
            return content.closed.map(Err);
        };
        content.bytes -= bytes;
        Some(Ok(message))
    }

    /// Subscribes to the messages after the one with this number.
    pub(super) fn subscribe(&mut self, kind: Kind, name: &Bytes, after: u64) -> Result {
        if kind == Kind::Pattern {
            Glob::new(name)?;
        }
        if !self.names[kind as usize].contains(name) {
            if self.bytes + ITEM_BYTES + name.len() > BYTES_MAX {
                return Err(
                    format!("ERR the subscriptions have more than {BYTES_MAX} bytes").into()
                );
            }
            let (name, mut channels) = (owned(name), self.channels.lock());
            self.bytes += ITEM_BYTES + name.len();
            self.names[kind as usize].insert(name.clone());
            let subscribers = channels.0[kind as usize].entry(name).or_default();
            subscribers.insert(self.id, (after, self.mailbox.clone()));
        }
        Ok(self.confirmation(["subscribe", "psubscribe"][kind as usize], Some(name)))
    }

    /// Ends these subscriptions, or without names all of the kind. Returns the confirmations.
    pub(super) fn unsubscribe(&mut self, kind: Kind, names: &[Bytes]) -> Vec<Reply> {
        let own = || self.names[kind as usize].iter().cloned().collect();
        let names: Vec<Bytes> = if names.is_empty() { own() } else { names.to_vec() };
        let word = ["unsubscribe", "punsubscribe"][kind as usize];
        if names.is_empty() {
            return vec![self.confirmation(word, None)];
        }
        let mut channels = self.channels.lock();
        let all = &mut channels.0[kind as usize];
        let end = |name: &Bytes| {
            if self.names[kind as usize].remove(name) {
                self.bytes -= ITEM_BYTES + name.len();
                all.get_mut(name).map(|subscribers| subscribers.remove(&self.id));
                if all.get(name).is_some_and(BTreeMap::is_empty) {
                    all.remove(name);
                }
            }
            self.confirmation(word, Some(name))
        };
        names.iter().map(end).collect()
    }

    fn confirmation(&self, word: &'static str, name: Option<&Bytes>) -> Reply {
        Reply::Push(vec![Reply::string(word), name.into(), self.count().into()])
    }
}

impl Drop for Subscriber<'_> {
    fn drop(&mut self) {
        self.unsubscribe(Kind::Channel, &[]);
        self.unsubscribe(Kind::Pattern, &[]);
    }
}
