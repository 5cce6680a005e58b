//! The sessions as rows of a database, of which a batch writes only those that it has changed.

use super::{Fingerprint, Record, Session, Sessions};
use crate::failures::MemberError;
use crate::rows::{Key, Put};
use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The keys of the rows that have changed; `None` unless the sessions are in a database.
#[derive(Clone, Default)]
pub(super) struct Changes(Option<Vec<Key>>);

impl Changes {
    #[inline]
    pub(super) fn session(&mut self, id: u64) {
        self.0.iter_mut().for_each(|keys| keys.push(Key::Session(id)));
    }

    #[inline]
    pub(super) fn record(&mut self, number: u64) {
        self.0.iter_mut().for_each(|keys| keys.push(Key::Record(number)));
    }

    pub(super) fn fingerprint(&mut self, number: u64) {
        self.0.iter_mut().for_each(|keys| keys.push(Key::Fingerprint(number)));
    }
}

/// The part of the sessions that has no row of its own.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Counters {
    recorded: u64,
    replies_from: u64,
}

impl Sessions {
    pub(crate) fn counters(&self) -> Counters {
        Counters { recorded: self.recorded, replies_from: self.replies_from }
    }

    /// Empty sessions that note their changes. [`Sessions::add_row`] fills them.
    pub(crate) fn in_rows(&Counters { recorded, replies_from }: &Counters) -> Self {
        Self { recorded, replies_from, changes: Changes(Some(Vec::new())), ..Self::default() }
    }

    /// Adds a stored row. `None`: it is not valid.
    pub(crate) fn add_row(&mut self, key: Key, mut value: &[u8]) -> Option<()> {
        let mut number = || value.try_get_u64_le().ok();
        match key {
            Key::Session(id) => {
                let (timeout_us, used_us, floor) = (number()?, number()?, number()?);
                self.open
                    .insert(id, Session { timeout_us, used_us, floor, requests: BTreeMap::new() });
                self.expiries.insert((used_us.saturating_add(timeout_us), id));
                self.replaceable.extend((floor > 0).then_some((used_us, id)));
            }
            Key::Record(key) => {
                let (session, sequence) = (number()?, number()?);
                self.open.get_mut(&session)?.requests.insert(sequence, key);
                self.reply_bytes += value.len();
                self.records.insert(key, Record(session, sequence, Bytes::copy_from_slice(value)));
            }
            Key::Fingerprint(key) => {
                let (writer, hash) = (number()?.try_into().ok()?, number()?);
                self.fingerprints.insert(key, Fingerprint { writer, hash });
            }
            _ => return None,
        }
        Some(())
    }

    /// Writes the rows that have changed since the last call.
    pub(crate) fn put_changes(&mut self, put: &mut Put<'_>) -> Result<(), MemberError> {
        let mut keys = self.changes.0.replace(Vec::new()).expect("the sessions are in a database");
        keys.sort_unstable();
        keys.dedup();
        let mut value = Vec::new();
        for key in keys {
            value.clear();
            let exists = self.encode_row(key, &mut value).is_some();
            put(key, exists.then_some(&value))?;
        }
        Ok(())
    }

    fn encode_row(&self, key: Key, out: &mut Vec<u8>) -> Option<()> {
        let (numbers, rest): (&[u64], &[u8]) = match key {
            Key::Session(id) => {
                let session = self.open.get(&id)?;
                (&[session.timeout_us, session.used_us, session.floor], &[])
            }
            Key::Record(number) => {
                let Record(session, sequence, reply) = self.records.get(&number)?;
                (&[*session, *sequence], reply)
            }
            Key::Fingerprint(number) => {
                let Fingerprint { writer, hash } = *self.fingerprints.get(&number)?;
                (&[writer.into(), hash], &[])
            }
            _ => unreachable!("only these rows belong to the sessions"),
        };
        out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
        out.put_slice(rest);
        Some(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::encoding::fingerprint;

    pub(in crate::sessions) struct Table(BTreeMap<Key, Vec<u8>>);

    impl Table {
        pub(in crate::sessions) fn of(sessions: &mut Sessions) -> Self {
            *sessions = Sessions::in_rows(&Counters::default());
            Self(BTreeMap::new())
        }

        /// Stores the changes, and checks that the rows give equal sessions. A restart continues with those.
        pub(in crate::sessions) fn check(&mut self, sessions: &mut Sessions, restarts: bool) {
            let mut put = |key, value: Option<&[u8]>| {
                match value {
                    Some(value) => self.0.insert(key, value.to_vec()),
                    None => self.0.remove(&key),
                };
                Ok(())
            };
            sessions.put_changes(&mut put).unwrap();

            let mut loaded = Sessions::in_rows(&sessions.counters());
            self.0.iter().for_each(|(key, value)| loaded.add_row(*key, value).unwrap());
            let content = |it: &Sessions| {
                fingerprint(&(
                    &it.open,
                    &it.records,
                    &it.fingerprints,
                    it.reply_bytes,
                    &it.replaceable,
                ))
                .unwrap()
            };
            assert_eq!(content(&loaded), content(sessions));
            if restarts {
                *sessions = loaded;
            }
        }
    }
}
