//! The replicated state: keys with their values and deadlines, and scripts.
//!
//! A key expires through a timer of the library. Timers fire before the commands of the same moment,
//! so no command has to check whether a key has expired.

mod scripts;
mod sorted_set;
mod table;

pub(crate) use scripts::{Scripts, digest};
pub(crate) use sorted_set::{Members, SortedSet};
pub(crate) use table::{Table, owned};

use crate::commands::batch::{Batch, Replies};
use crate::reply::{Result, WRONG_TYPE};
use bytes::Bytes;
use driftless::{App, Context, TimerId};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

/// The state of every member.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Store {
    keys: Table<Entry>,
    scripts: Scripts,
    /// The number of changes of keys.
    revision: u64,
    /// The revision of the last deletion, for each group of keys. With it, `WATCH` notices a key that was
    /// created and deleted again, although nothing is kept of deleted keys.
    deletions: BTreeMap<u16, u64>,
}

/// An entry of the log.
#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    /// Requests of a client.
    Run(Batch),
    /// The timer of a key.
    Expire(Bytes),
}

impl App for Store {
    type Command = Command;
    type Reply = Replies;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Replies {
        let mut writer = Writer { store: self, context, work: &Work::default() };
        match command {
            Command::Run(batch) => batch.write(&mut writer),
            Command::Expire(key) => {
                writer.remove(&key);
                Replies::default()
            }
        }
    }

    fn frees_space(command: &Command) -> bool {
        matches!(command, Command::Run(batch) if batch.adds_nothing())
    }
}

impl Store {
    /// The number of changes of keys so far.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether the key may have changed after `revision`.
    pub(crate) fn has_changed(&self, key: &Bytes, revision: u64) -> bool {
        let changed = self.keys.get(key).map(|entry| &entry.revision);
        changed.or_else(|| self.deletions.get(&group(key))).is_some_and(|at| *at > revision)
    }

    /// The invariant, for the simulator.
    pub fn is_consistent(&self) -> bool {
        self.keys.iter().all(|(_, entry)| {
            entry.revision <= self.revision
                && !entry.value.is_empty()
                && SortedSet::of(&entry.value).is_none_or(SortedSet::is_consistent)
        })
    }
}

fn group(key: &[u8]) -> u16 {
    table::hash(key) as u16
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
    /// In agreed time. This decides.
    pub(crate) elapsed_ms: i64,
    /// By the wall clock of the leader that has set it.
    pub(crate) unix_ms: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Value {
    String(Bytes),
    Hash(Table<Bytes>),
    SortedSet(SortedSet),
}

impl Value {
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::Hash(_) => "hash",
            Self::SortedSet(_) => "zset",
        }
    }

    /// A collection without elements does not exist.
    fn is_empty(&self) -> bool {
        match self {
            Self::String(_) => false,
            Self::Hash(hash) => hash.len() == 0,
            Self::SortedSet(set) => set.len() == 0,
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
types!(String: Bytes, Hash: Table<Bytes>, SortedSet: SortedSet);

/// What a batch has cost so far, in instructions of Lua. Commands add what their arguments and replies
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
}

impl<'a> View<'a> {
    pub(crate) fn keys(self) -> &'a Table<Entry> {
        &self.store.keys
    }

    pub(crate) fn get<T: Type>(self, key: &Bytes) -> Result<Option<&'a T>> {
        self.keys().get(key).map(|entry| T::of(&entry.value).ok_or(WRONG_TYPE)).transpose()
    }
}

/// The store, for a command in the log. Every change of a key passes here, so that timers and revisions
/// stay correct.
pub(crate) struct Writer<'a, 'c> {
    store: &'a mut Store,
    pub(crate) context: &'a mut Context<'c, Store>,
    pub(crate) work: &'a Work,
}

impl Writer<'_, '_> {
    pub(crate) fn view(&self) -> View<'_> {
        View { store: self.store, work: self.work }
    }

    pub(crate) fn scripts(&mut self) -> &mut Scripts {
        &mut self.store.scripts
    }

    /// The wall clock of the leader.
    pub(crate) fn since_epoch(&self) -> Duration {
        self.context.now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }

    pub(crate) fn now(&self) -> Deadline {
        let elapsed_ms = self.context.elapsed().as_millis() as i64;
        Deadline { elapsed_ms, unix_ms: self.since_epoch().as_millis() as i64 }
    }

    /// Replaces the value and the deadline.
    pub(crate) fn set(&mut self, key: &Bytes, value: Value, deadline: Option<Deadline>) {
        self.store.revision += 1;
        let entry = Entry { value, expiry: None, revision: self.store.revision };
        if let Some(Entry { expiry: Some((_, timer)), .. }) = self.store.keys.insert(key, entry) {
            self.context.cancel(timer);
        }
        if deadline.is_some() {
            self.set_deadline(key, deadline);
        }
    }

    /// Replaces the value, and keeps the deadline.
    pub(crate) fn replace(&mut self, key: &Bytes, value: Value) {
        let Some(entry) = self.store.keys.get_mut(key) else { return self.set(key, value, None) };
        self.store.revision += 1;
        (entry.value, entry.revision) = (value, self.store.revision);
    }

    /// Changes the deadline of a key, if it exists. One in the past deletes it.
    pub(crate) fn set_deadline(&mut self, key: &Bytes, deadline: Option<Deadline>) {
        if deadline.is_some_and(|deadline| deadline.elapsed_ms <= self.now().elapsed_ms) {
            self.remove(key);
        } else {
            self.start_timer(key, deadline);
        }
    }

    fn start_timer(&mut self, key: &Bytes, deadline: Option<Deadline>) {
        let Some(entry) = self.store.keys.get_mut(key) else { return };
        let expiry = deadline.map(|deadline| {
            // Deadlines are rounded down, so the key lasts until the end of that millisecond.
            let until = Duration::from_millis(deadline.elapsed_ms as u64 + 1);
            let delay = until.saturating_sub(self.context.elapsed());
            (deadline, self.context.after(delay, Command::Expire(owned(key))))
        });
        if let Some((_, timer)) = std::mem::replace(&mut entry.expiry, expiry) {
            self.context.cancel(timer);
        }
        self.store.revision += 1;
        entry.revision = self.store.revision;
    }

    pub(crate) fn remove(&mut self, key: &Bytes) -> Option<Entry> {
        let entry = self.store.keys.remove(key)?;
        if let Some((_, timer)) = entry.expiry {
            self.context.cancel(timer);
        }
        self.store.revision += 1;
        self.store.deletions.insert(group(key), self.store.revision);
        Some(entry)
    }

    /// Moves a value and its deadline to another key.
    pub(crate) fn rename(&mut self, key: &Bytes, new_key: &Bytes) {
        let Some(Entry { value, expiry, .. }) = self.remove(key) else { return };
        self.set(new_key, value, None);
        self.start_timer(new_key, expiry.map(|(deadline, _)| deadline));
    }

    /// Changes a value in place, and keeps its deadline. A missing one begins empty. `change` returns
    /// whether it has changed the value, and must not if it fails.
    pub(crate) fn change<T: Type, R>(
        &mut self,
        key: &Bytes,
        change: impl FnOnce(&mut T) -> Result<(R, bool)>,
    ) -> Result<R> {
        let Some(entry) = self.store.keys.get_mut(key) else {
            let mut content = T::default();
            let (result, is_changed) = change(&mut content)?;
            if is_changed {
                self.set(key, content.into_value(), None);
            }
            return Ok(result);
        };
        let (result, is_changed) = change(T::of_mut(&mut entry.value).ok_or(WRONG_TYPE)?)?;
        if entry.value.is_empty() {
            self.remove(key);
        } else if is_changed {
            self.store.revision += 1;
            entry.revision = self.store.revision;
        }
        Ok(result)
    }
}
