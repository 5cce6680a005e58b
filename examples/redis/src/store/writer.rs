//! Changes of keys. All of them pass here, so that timers, revisions and events stay correct.

use super::{Command, Deadline, Entry, Event, Scripts, Store, Table, Type, Value, View, Work};
use super::{TOPIC, group, owned};
use crate::reply::{Result, WRONG_TYPE};
use bytes::Bytes;
use driftless::{Context, TimerId};
use std::time::{Duration, UNIX_EPOCH};

/// The store, for a command in the log.
pub(crate) struct Writer<'a, 'c> {
    pub(super) store: &'a mut Store,
    pub(crate) context: &'a mut Context<'c, Store>,
    pub(crate) work: &'a Work,
    pub(crate) database: u8,
}

impl Writer<'_, '_> {
    pub(crate) fn view(&self) -> View<'_> {
        View { store: self.store, work: self.work, database: self.database }
    }

    fn keys(&mut self) -> &mut Table<Entry> {
        match self.database {
            0 => &mut self.store.keys,
            database => self.store.databases.entry(database).or_default(),
        }
    }

    /// Runs `work` with another database.
    pub(crate) fn within<R>(&mut self, database: u8, work: impl FnOnce(&mut Self) -> R) -> R {
        let selected = std::mem::replace(&mut self.database, database);
        let result = work(self);
        self.database = selected;
        result
    }

    pub(crate) fn publish(&mut self, channel: &Bytes, message: &Bytes) {
        self.store.published += 1;
        let (number, channel, message) = (self.store.published, channel.clone(), message.clone());
        self.context.emit(TOPIC, &Event::Message { number, channel, message });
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
        Deadline { elapsed_ms, unix_ms: self.since_epoch().as_millis() as i64, is_unix: false }
    }

    /// Replaces the value and the deadline.
    pub(crate) fn set(&mut self, key: &Bytes, value: Value, deadline: Option<Deadline>) {
        if matches!(value, Value::List(_)) {
            self.context.emit(TOPIC, &Event::List(self.database, key.clone()));
        }
        self.store.revision += 1;
        let entry = Entry { value, expiry: None, revision: self.store.revision };
        let old = self.keys().insert(key, entry);
        self.stop_timer(key, old.and_then(|old| old.expiry));
        if deadline.is_some() {
            self.set_deadline(key, deadline);
        }
    }

    /// Replaces the value with a string, and keeps the deadline.
    pub(crate) fn replace(&mut self, key: &Bytes, value: Value) {
        let revision = self.store.revision + 1;
        let Some(entry) = self.keys().get_mut(key) else { return self.set(key, value, None) };
        (entry.value, entry.revision) = (value, revision);
        self.store.revision = revision;
    }

    /// Changes the deadline of a key, if it exists. One in the past deletes it.
    pub(crate) fn set_deadline(&mut self, key: &Bytes, deadline: Option<Deadline>) {
        if deadline.is_some_and(|deadline| deadline.elapsed_ms <= self.now().elapsed_ms) {
            self.remove(key);
        } else {
            self.start_timer(key, deadline);
        }
    }

    fn start_timer(&mut self, key: &Bytes, mut deadline: Option<Deadline>) {
        let Some(entry) = self.keys().get_mut(key) else { return };
        let old = entry.expiry.take();
        self.stop_timer(key, old);
        let expiry = deadline.as_mut().map(|deadline| {
            deadline.is_unix &= self.context.version() >= 1;
            if deadline.is_unix {
                self.store.unix_deadlines.insert((deadline.unix_ms, self.database, owned(key)));
            }
            // Deadlines are rounded down, so the key lasts until the end of that millisecond.
            let until = Duration::from_millis(deadline.elapsed_ms as u64 + 1);
            let expire = match self.database {
                0 => Command::Expire(owned(key)),
                database => Command::ExpireIn(database, owned(key)),
            };
            (*deadline, self.context.after(until.saturating_sub(self.context.elapsed()), expire))
        });
        self.store.revision += 1;
        let revision = self.store.revision;
        let entry = self.keys().get_mut(key).expect("it was found above");
        (entry.expiry, entry.revision) = (expiry, revision);
    }

    fn stop_timer(&mut self, key: &Bytes, expiry: Option<(Deadline, TimerId)>) {
        if let Some((deadline, timer)) = expiry {
            self.context.cancel(timer);
            self.store.unix_deadlines.remove(&(deadline.unix_ms, self.database, key.clone()));
        }
    }

    /// Removes the keys whose Unix time has passed. Their timers are late if all members were down.
    pub(super) fn expire_by_wall_clock(&mut self) {
        while let Some((_, database, key)) = self.store.overdue(self.context.now()).cloned() {
            self.within(database, |writer| writer.remove(&key));
        }
    }

    pub(crate) fn remove(&mut self, key: &Bytes) -> Option<Entry> {
        let entry = self.keys().remove(key)?;
        self.stop_timer(key, entry.expiry);
        self.store.revision += 1;
        self.store.deletions.insert(group(self.database, key), self.store.revision);
        Some(entry)
    }

    /// Moves a value and its deadline to a key of any database.
    pub(crate) fn rename(&mut self, key: &Bytes, database: u8, new_key: &Bytes) {
        let Some(Entry { value, expiry, .. }) = self.remove(key) else { return };
        self.within(database, |writer| {
            writer.set(new_key, value, None);
            writer.start_timer(new_key, expiry.map(|(deadline, _)| deadline));
        });
    }

    /// Changes a value in place, and keeps its deadline. A missing one begins empty. `change` returns
    /// whether it has changed the value, and must not if it fails.
    pub(crate) fn change<T: Type, R>(
        &mut self,
        key: &Bytes,
        change: impl FnOnce(&mut T) -> Result<(R, bool)>,
    ) -> Result<R> {
        let revision = self.store.revision + 1;
        let Some(entry) = self.keys().get_mut(key) else {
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
            entry.revision = revision;
            self.store.revision = revision;
        }
        Ok(result)
    }
}
