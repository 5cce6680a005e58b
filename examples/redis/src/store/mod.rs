//! The replicated state: keys with their values and deadlines, and scripts.
//!
//! A key expires through a timer of the library. Timers fire before the commands of the same moment,
//! so no command has to check whether a key has expired.
//!
//! Version 1 has added lists, sets, messages, databases and deadlines by the wall clock. An entry of the log
//! runs with the version that the members had agreed on at its position, also in a replay.

mod batch;
mod scripts;
mod sorted_set;
mod table;
mod writer;

pub use batch::{Batch, Replies, Scope, Watched};
pub(crate) use scripts::{Scripts, digest};
pub(crate) use sorted_set::{Members, SortedSet};
pub(crate) use table::{Table, owned};
pub(crate) use writer::Writer;

use crate::reply::{Result, WRONG_TYPE};
use bytes::Bytes;
use driftless::{App, Context, Events, TimerId};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) const DATABASES: u8 = 16;
/// The topic of all events. Each member has one subscription, because a pattern can match any channel.
pub(crate) const TOPIC: &str = "";

pub(crate) type List = VecDeque<Bytes>;
pub(crate) type Set = Table<()>;

/// The state of every member.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Store {
    /// Database 0.
    keys: Table<Entry>,
    /// The other databases.
    #[serde(default)]
    databases: BTreeMap<u8, Table<Entry>>,
    scripts: Scripts,
    /// The number of changes of keys.
    revision: u64,
    /// The revision of the last deletion, for each group of keys. With it, `WATCH` notices a key that was
    /// created and deleted again, although nothing is kept of deleted keys.
    deletions: BTreeMap<u16, u64>,
    /// The deadlines that were given as Unix times, with their databases and keys.
    #[serde(default)]
    unix_deadlines: BTreeSet<(i64, u8, Bytes)>,
    /// The number of messages so far.
    #[serde(default)]
    pub(crate) published: u64,
}

/// An entry of the log.
#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    /// Requests of a client.
    Run(Batch),
    /// The timer of a key.
    Expire(Bytes),
    /// Requests that need version 1, for their commands or their databases.
    RunIn(Scope, Batch),
    /// The timer of a key in another database than 0.
    ExpireIn(u8, Bytes),
}

/// The event that wakes the clients that wait.
#[derive(Debug, Serialize, Deserialize)]
pub enum Event {
    /// A list was created, in this database and under this key.
    List(u8, Bytes),
    /// A client has published a message.
    Message {
        /// Counts the messages of all channels.
        number: u64,
        /// Its channel.
        channel: Bytes,
        /// Its content.
        message: Bytes,
    },
}

impl App for Store {
    type Command = Command;
    type Reply = Replies;
    const VERSION: u32 = 1;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Replies {
        let mut writer = Writer { store: self, context, work: &Work::default(), database: 0 };
        writer.expire_by_wall_clock();
        match command {
            Command::Run(batch) => return batch.write(&Scope::default(), &mut writer),
            Command::RunIn(scope, batch) => return batch.write(&scope, &mut writer),
            Command::Expire(key) => writer.remove(&key),
            Command::ExpireIn(database, key) => writer.within(database, |it| it.remove(&key)),
        };
        Replies::default()
    }

    fn since(command: &Command) -> u32 {
        u32::from(matches!(command, Command::RunIn(..) | Command::ExpireIn(..)))
    }

    fn frees_space(command: &Command) -> bool {
        matches!(command, Command::Run(batch) | Command::RunIn(_, batch) if batch.adds_nothing())
    }
}

impl Events for Store {
    type Event = Event;
}

impl Store {
    /// The number of changes of keys so far.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn keys(&self, database: u8) -> &Table<Entry> {
        static EMPTY: Table<Entry> = Table::new();
        if database == 0 { &self.keys } else { self.databases.get(&database).unwrap_or(&EMPTY) }
    }

    /// Whether the key may have changed after `revision`.
    pub(crate) fn has_changed(&self, database: u8, key: &Bytes, revision: u64) -> bool {
        let changed = self.keys(database).get(key).map(|entry| &entry.revision);
        let deleted = || self.deletions.get(&group(database, key));
        changed.or_else(deleted).is_some_and(|at| *at > revision)
    }

    /// The first key whose Unix time has passed.
    pub(crate) fn overdue(&self, now: SystemTime) -> Option<&(i64, u8, Bytes)> {
        let now_ms = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
        self.unix_deadlines.first().filter(|(unix_ms, ..)| *unix_ms < now_ms)
    }

    /// The invariant, for the simulator.
    pub fn is_consistent(&self) -> bool {
        let entries = || (0..DATABASES).flat_map(|it| self.keys(it).iter().map(move |e| (it, e)));
        let unix_deadlines = entries().filter_map(|(database, (key, entry))| {
            Some((entry.deadline().filter(|it| it.is_unix)?.unix_ms, database, key.clone()))
        });
        unix_deadlines.collect::<BTreeSet<_>>() == self.unix_deadlines
            && entries().all(|(_, (_, entry))| {
                entry.revision <= self.revision
                    && !entry.value.is_empty()
                    && SortedSet::of(&entry.value).is_none_or(SortedSet::is_consistent)
            })
    }
}

fn group(database: u8, key: &[u8]) -> u16 {
    table::hash(key) as u16 ^ u16::from(database)
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) value: Value,
    expiry: Option<(Deadline, TimerId)>,
    /// The revision of its last change.
    revision: u64,
}

impl Entry {
    pub(crate) fn deadline(&self) -> Option<Deadline> {
        self.expiry.map(|(deadline, _)| deadline)
    }
}

/// When a key expires.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Deadline {
    /// In agreed time.
    pub(crate) elapsed_ms: i64,
    /// By the wall clock of the leader that has set it.
    pub(crate) unix_ms: i64,
    /// Whether the client has given a Unix time. The key then expires by whichever clock is first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unix: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Value {
    String(Bytes),
    Hash(Table<Bytes>),
    SortedSet(SortedSet),
    List(List),
    Set(Set),
}

impl Value {
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::Hash(_) => "hash",
            Self::SortedSet(_) => "zset",
            Self::List(_) => "list",
            Self::Set(_) => "set",
        }
    }

    /// A collection without elements does not exist.
    fn is_empty(&self) -> bool {
        match self {
            Self::String(_) => false,
            Self::Hash(hash) => hash.len() == 0,
            Self::SortedSet(set) => set.len() == 0,
            Self::List(list) => list.is_empty(),
            Self::Set(set) => set.len() == 0,
        }
    }
}

/// The content of one variant of [`Value`].
pub(crate) trait Type: Default {
    fn of(value: &Value) -> Option<&Self>;
    fn of_mut(value: &mut Value) -> Option<&mut Self>;
    fn into_value(self) -> Value;
}

macro_rules! types {
    ($($variant:ident: $content:ty),*) => {$(
        impl Type for $content {
            fn of(value: &Value) -> Option<&Self> {
                if let Value::$variant(content) = value { Some(content) } else { None }
            }

            fn of_mut(value: &mut Value) -> Option<&mut Self> {
                if let Value::$variant(content) = value { Some(content) } else { None }
            }

            fn into_value(self) -> Value {
                Value::$variant(self)
            }
        }
    )*};
}
types!(String: Bytes, Hash: Table<Bytes>, SortedSet: SortedSet, List: List, Set: Set);

/// The cost of a batch so far, in instructions of Lua. Commands add what their arguments and replies
/// do not show.
#[derive(Debug, Default)]
pub(crate) struct Work(Cell<u64>);

impl Work {
    pub(crate) fn add(&self, instructions: usize) {
        self.0.set(self.0.get() + instructions as u64);
    }

    pub(crate) fn add_bytes(&self, bytes: usize) {
        self.add(bytes / 8);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.get()
    }
}

/// The store, for a command that only reads.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) store: &'a Store,
    pub(crate) work: &'a Work,
    pub(crate) database: u8,
}

impl<'a> View<'a> {
    pub(crate) fn keys(self) -> &'a Table<Entry> {
        self.store.keys(self.database)
    }

    pub(crate) fn get<T: Type>(self, key: &Bytes) -> Result<Option<&'a T>> {
        self.keys().get(key).map(|entry| T::of(&entry.value).ok_or(WRONG_TYPE)).transpose()
    }
}
