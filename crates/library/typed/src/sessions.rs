//! The sessions of clients in other processes, which let a request be repeated (thesis §6.3).
//!
//! The cluster chooses the ID of a session. So a request that it cannot find is either new, or in a
//! session that has ended, or below the floor of its session. Only the first kind is applied.

mod rows;

pub(crate) use rows::Counters;

use crate::entry::{Origin, failed};
use crate::error::CallError;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most requests that are remembered. This decides what is applied, so it can never change.
const RECORDS_MAX: usize = if cfg!(test) { 20 } else { 1_000_000 };
/// The most bytes of replies that are kept. Programs may encode a reply differently, so their size
/// must not decide what is applied.
const REPLY_BYTES_MAX: usize = if cfg!(test) { 100 } else { 64 << 20 };

/// A session makes room for a new one only if it was not used for this long. This decides what is
/// applied, so it can never change.
const IDLE_US: u64 = if cfg!(test) { 30 } else { 2_000_000 };

/// The open sessions, and their requests that may be repeated.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Sessions {
    open: BTreeMap<u64, Session>,
    /// For each session, a time before which it does not end.
    expiries: BTreeSet<(u64, u64)>,
    /// The applied requests, oldest first.
    records: BTreeMap<u64, Record>,
    /// The commands of the records with a request ID. Members of protocol 4 know no such field.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    fingerprints: BTreeMap<u64, Fingerprint>,
    recorded: u64,
    /// The records below this one have lost their replies.
    replies_from: u64,
    reply_bytes: usize,
    /// The sessions with a floor, by their last use. These are the sessions of plain calls, whose
    /// clients open another one unnoticed, and those of request IDs that have begun to expire.
    #[serde(skip)]
    replaceable: BTreeSet<(u64, u64)>,
    #[serde(skip)]
    changes: rows::Changes,
}

#[derive(Clone, Serialize, Deserialize)]
struct Session {
    timeout_us: u64,
    used_us: u64,
    /// Requests below this number are not applied any more.
    floor: u64,
    /// The key in `records` for each sequence number.
    requests: BTreeMap<u64, u64>,
}

/// The session, the sequence number and the reply. A tuple, because snapshots contain many.
#[derive(Clone, Serialize, Deserialize)]
struct Record(u64, u64, Bytes);

/// The hash of a command, and the version of the program that has computed it. Another version may decode the same
/// command with other fields.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Fingerprint {
    pub(crate) writer: u32,
    pub(crate) hash: u64,
}

impl Fingerprint {
    fn contradicts(self, other: Self) -> bool {
        self.writer == other.writer && self.hash != other.hash
    }
}

impl Sessions {
    pub(crate) fn count(&self) -> u64 {
        self.open.len() as u64
    }

    /// Rebuilds what a snapshot does not contain.
    pub(crate) fn after_restore(&mut self) {
        let plain = self.open.iter().filter(|(_, session)| session.floor > 0);
        self.replaceable = plain.map(|(id, session)| (session.used_us, *id)).collect();
    }

    /// Ends the session of plain calls that has been idle for the longest time, if there is one.
    pub(crate) fn make_room(&mut self, now_us: u64) {
        if let Some(&(used_us, id)) = self.replaceable.first()
            && now_us - used_us >= IDLE_US
        {
            self.end(id);
        }
        if self.expiries.len() > 2 * self.open.len() {
            self.expiries.retain(|(_, id)| self.open.contains_key(id));
        }
    }

    fn end(&mut self, id: u64) {
        let Some(session) = self.open.remove(&id) else { return };
        self.replaceable.remove(&(session.used_us, id));
        self.changes.session(id);
        for key in session.requests.values() {
            self.forget(*key);
        }
    }

    /// Removes a record that its session no longer lists.
    fn forget(&mut self, key: u64) {
        self.changes.record(key);
        self.reply_bytes -= self.records.remove(&key).map_or(0, |record| record.2.len());
        if self.fingerprints.remove(&key).is_some() {
            self.changes.fingerprint(key);
        }
    }

    /// Opens a session. Returns false if there is one with this ID.
    pub(crate) fn open(&mut self, id: u64, now_us: u64, timeout_us: u64, is_plain: bool) -> bool {
        let is_new = !self.open.contains_key(&id);
        if is_new {
            // Sequence numbers begin at 1.
            let floor = is_plain.into();
            let session = Session { timeout_us, used_us: now_us, floor, requests: [].into() };
            self.replaceable.extend(is_plain.then_some((now_us, id)));
            self.open.insert(id, session);
            self.changes.session(id);
            self.expiries.insert((now_us.saturating_add(timeout_us), id));
        }
        is_new
    }

    /// Returns the result of a request that must not be applied. Otherwise, [`Sessions::record`] must
    /// follow.
    pub(crate) fn admit(
        &mut self,
        origin: Origin,
        fingerprint: Option<Fingerprint>,
        now_us: u64,
    ) -> Result<(), Bytes> {
        let expired = || failed(&CallError::Expired);
        let session = self.open.get_mut(&origin.session).ok_or_else(expired)?;
        if session.floor.max(origin.done_below) > 0
            && (session.floor == 0 || session.used_us != now_us)
        {
            self.replaceable.remove(&(session.used_us, origin.session));
            self.replaceable.insert((now_us, origin.session));
        }
        self.changes.session(origin.session);
        session.used_us = now_us;
        session.floor = session.floor.max(origin.done_below);

        while let Some(session) = self.open.get_mut(&origin.session)
            && let Some(first) = session.requests.first_entry()
            && *first.key() < origin.done_below
        {
            let key = first.remove();
            self.forget(key);
        }

        let session = &self.open[&origin.session];
        let is_other_command = |key: &u64| {
            fingerprint
                .zip(self.fingerprints.get(key))
                .is_some_and(|(new, old)| new.contradicts(*old))
        };
        match session.requests.get(&origin.sequence) {
            Some(key) if is_other_command(key) => Err(failed(&CallError::Invalid(
                "this request ID was used for another command: get a new ID for each command"
                    .into(),
            ))),
            Some(&key) if key >= self.replies_from => Err(self.records[&key].2.clone()),
            Some(_) => Err(failed(&CallError::ReplyLost("its reply is no longer stored".into()))),
            // No floor can be above the last number.
            None if origin.sequence < session.floor || origin.sequence == u64::MAX => {
                Err(expired())
            }
            None => Ok(()),
        }
    }

    /// Remembers the reply to a request that was admitted, and forgets the oldest ones.
    pub(crate) fn record(
        &mut self,
        origin: Origin,
        fingerprint: Option<Fingerprint>,
        reply: Bytes,
    ) {
        let session = self.open.get_mut(&origin.session).expect("the request was admitted");
        session.requests.insert(origin.sequence, self.recorded);
        self.reply_bytes += reply.len();
        self.records.insert(self.recorded, Record(origin.session, origin.sequence, reply));
        self.changes.record(self.recorded);
        if let Some(fingerprint) = fingerprint {
            self.fingerprints.insert(self.recorded, fingerprint);
            self.changes.fingerprint(self.recorded);
        }
        self.recorded += 1;

        if self.records.len() > RECORDS_MAX
            && let Some((&key, &Record(id, sequence, _))) = self.records.first_key_value()
        {
            self.forget(key);
            self.changes.session(id);
            let session = self.open.get_mut(&id).expect("records end with their session");
            self.replaceable.insert((session.used_us, id));
            session.requests.remove(&sequence);
            session.floor = session.floor.max(sequence + 1);
        }
        self.drop_replies(REPLY_BYTES_MAX);
    }

    /// Drops the oldest replies, until at most `bytes_max` remain.
    pub(crate) fn drop_replies(&mut self, bytes_max: usize) {
        while self.reply_bytes > bytes_max
            && let Some((key, record)) = self.records.range_mut(self.replies_from..).next()
        {
            self.reply_bytes -= std::mem::take(&mut record.2).len();
            self.replies_from = key + 1;
            self.changes.record(*key);
        }
    }

    /// Ends the sessions that were not used for their timeout.
    pub(crate) fn expire(&mut self, now_us: u64) {
        while let Some(&(at_us, id)) = self.expiries.first()
            && at_us < now_us
        {
            self.expiries.pop_first();
            let Some(session) = self.open.get(&id) else { continue };
            let ends_us = session.used_us.saturating_add(session.timeout_us);
            if ends_us >= now_us {
                self.expiries.insert((ends_us, id));
            } else {
                self.end(id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::value_in;

    /// The model remembers every request for ever.
    #[test]
    fn no_request_is_applied_twice_whatever_is_forgotten() {
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let (mut sessions, mut now_us) = (Sessions::default(), 0);
            let mut stored = rows::tests::Table::of(&mut sessions);
            let mut applied: BTreeMap<(u64, u64), Bytes> = BTreeMap::new();
            let (mut used_us, mut replaced) = (Vec::<u64>::new(), BTreeSet::new());
            for step in 0..400_u64 {
                now_us += random.u64(0..10);
                sessions.expire(now_us);
                if used_us.is_empty() || random.u8(..) < 8 {
                    assert!(sessions.open(
                        used_us.len() as u64,
                        now_us,
                        100,
                        used_us.len() % 4 == 1
                    ));
                    used_us.push(now_us);
                }
                if random.u8(..) < 8 {
                    let before: Vec<u64> = sessions.open.keys().copied().collect();
                    let kept = std::mem::take(&mut sessions.replaceable);
                    sessions.after_restore();
                    assert_eq!(sessions.replaceable, kept, "seed {seed}");
                    sessions.make_room(now_us);
                    for id in before.into_iter().filter(|id| !sessions.open.contains_key(id)) {
                        assert!(now_us - used_us[id as usize] >= IDLE_US, "seed {seed}");
                        replaced.insert(id);
                        seen.insert("replaced");
                    }
                }
                let index = random.usize(used_us.len().saturating_sub(4)..used_us.len());
                let (session, sequence) = (index as u64, step / 4 + random.u64(0..12));
                // Even sessions never confirm a reply, like those of request IDs.
                let done_below = session % 2 * (step / 4 + random.u64(0..2));
                let origin = Origin { session, sequence, done_below };
                let is_open = now_us - used_us[index] <= 100 && !replaced.contains(&session);
                assert_eq!(sessions.open.contains_key(&session), is_open, "seed {seed}");
                let first = applied.get(&(session, sequence)).cloned();
                let is_newest = applied.range((session, sequence)..(session + 1, 0)).count() == 0;
                let fingerprint =
                    (done_below == 0).then_some(Fingerprint { writer: 0, hash: sequence });
                let case = match sessions
                    .admit(origin, fingerprint, now_us)
                    .map_err(|it| (value_in(&it), it))
                {
                    Ok(()) => {
                        assert!(is_open && first.is_none(), "seed {seed}: applied again");
                        let reply = Bytes::from(format!("\0{step:0$}", random.usize(0..12)));
                        applied.insert((session, sequence), reply.clone());
                        sessions.record(origin, fingerprint, reply);
                        "applied"
                    }
                    Err((Ok(_), reply)) => {
                        assert_eq!(Some(reply), first, "seed {seed}");
                        for (writer, is_refused) in [(0, session % 2 == 0), (1, false)] {
                            let other = fingerprint.filter(|_| session % 2 == 0);
                            let other = other.map(|_| Fingerprint { writer, hash: u64::MAX });
                            let result =
                                value_in(&sessions.admit(origin, other, now_us).unwrap_err());
                            assert_eq!(matches!(result, Err(CallError::Invalid(_))), is_refused);
                        }
                        "repeated"
                    }
                    Err((Err(CallError::ReplyLost(_)), _)) => {
                        assert!(first.is_some(), "seed {seed}");
                        "lost"
                    }
                    Err((Err(error), _)) => {
                        assert_eq!(error, CallError::Expired);
                        assert!(!is_open || !is_newest || session % 2 == 1, "seed {seed}");
                        if is_open { "below the floor" } else { "ended" }
                    }
                };
                seen.insert(case);
                if random.u8(..) < 64 {
                    stored.check(&mut sessions, random.bool());
                }
                if is_open {
                    used_us[index] = now_us;
                }
                let bytes: usize = sessions.records.values().map(|record| record.2.len()).sum();
                assert_eq!(bytes, sessions.reply_bytes);
                assert!(bytes <= REPLY_BYTES_MAX && sessions.records.len() <= RECORDS_MAX);
            }
            sessions.expire(now_us + 101);
            assert!(sessions.records.is_empty() && sessions.expiries.is_empty());
            assert!(sessions.fingerprints.is_empty());
        }
        assert_eq!(seen.len(), 6, "{seen:?}");
    }
}
