//! Client sessions, which ensure that a command is applied at most once (thesis §6.3).
//!
//! The table of sessions is part of the replicated state: every member has the same table after
//! the same entry, and snapshots contain it (in the sidecar). A session has a window of sequence
//! numbers. Requests below `lowest` were answered, and are never applied again. Requests in the
//! window are stored with their replies. A session ends when its member opens another one or is
//! removed, so always by an entry and never by a clock.
//!
//! The total size of the replies is limited. If it exceeds the limit, the session with the most
//! bytes drops its oldest replies. The table still records that these commands were applied, so
//! they are not applied again.
//!
//! The state machine receives entries in batches, which differ between members, and duplicates
//! are detected before the replies of a batch are known. To keep the tables identical, all
//! changes are made in log order after the batch (see [`Sessions::settle`]). The only exceptions
//! are the entries that begin or end sessions. Each of them starts a new batch.

use crate::envelope::{Envelope, OpenSession, SessionId};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_codec::wire::{DecodeError, Reader, put_bytes};
use driftless_machine::internal::KEPT_REPLY_BYTES_MAX;
use driftless_raft::{NodeId, Position};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How far a sequence number may be above the lowest unanswered one.
pub(crate) const WINDOW_MAX: u64 = 1 << 17;
/// The maximum size of all replies together. If it is exceeded, replies are dropped until an
/// eighth of it is free. All members must use the same value, because it affects the replicated
/// state.
const REPLIES_BYTES_MAX: usize = 32 << 20;

/// The state of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Slot {
    /// Not seen yet.
    Empty,
    /// Applied, with this reply.
    Done(Bytes),
    /// Applied; the reply was too long to store, or was dropped.
    DoneWithoutReply,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Session {
    node: NodeId,
    boot: u64,
    lowest: u64,
    /// The value of `lowest` after the current batch.
    lowest_admitted: u64,
    /// The new requests in the current batch, in ascending order.
    applying: Vec<u64>,
    /// The states of the requests `lowest`, `lowest + 1`, …
    window: VecDeque<Slot>,
    /// The size of the replies in `window`.
    reply_bytes: usize,
}

/// A command in the log that belongs to an open session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AdmittedCommand {
    pub(crate) position: Position,
    pub(crate) session: SessionId,
    pub(crate) sequence: u64,
    /// The lowest unanswered request of the sender.
    lowest: u64,
    /// Whether the state machine applies the command and returns a reply.
    pub(crate) is_fresh: bool,
}

/// Whether a command in the log must be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The command is new, and must be applied.
    Fresh(AdmittedCommand),
    /// The command was applied or answered before, or is being applied.
    Duplicate(AdmittedCommand),
    /// The command's session is not open, or no longer. The command must not be applied.
    NoSession,
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CommandOutcome {
    /// The command was not applied.
    NotApplied,
    /// The command was applied, with this reply.
    Reply(Bytes),
    /// The command was applied, but the reply is not stored.
    ReplyLost,
}

/// The table of sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sessions {
    table: BTreeMap<SessionId, Session>,
    /// The size of all replies.
    reply_bytes: usize,
}

impl Sessions {
    /// The entry at `index` opens a session. Returns its ID, or the ID of the session that the
    /// same request opened before.
    pub(crate) fn open(&mut self, index: u64, open: OpenSession) -> SessionId {
        let same = |session: &Session| session.node == open.node && session.boot == open.boot;
        if let Some((id, _)) = self.table.iter().find(|(_, session)| same(session)) {
            return *id;
        }
        self.retain_sessions(|node| node != open.node);
        let id = SessionId(index);
        self.table.insert(id, Session::new(open.node, open.boot, 0));
        id
    }

    /// Ends the sessions of removed members, which never return.
    pub(crate) fn close_removed(&mut self, removed: &BTreeSet<NodeId>) {
        self.retain_sessions(|node| !removed.contains(&node));
    }

    fn retain_sessions(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.table.retain(|_, session| is_kept(session.node));
        self.reply_bytes = self.table.values().map(|session| session.reply_bytes).sum();
    }

    pub(crate) fn is_open(&self, id: SessionId) -> bool {
        self.table.contains_key(&id)
    }

    #[cfg(test)]
    pub(crate) fn has_session_of(&self, node: NodeId) -> bool {
        self.table.values().any(|session| session.node == node)
    }

    /// Checks the next command of the log.
    pub(crate) fn admit(&mut self, position: Position, envelope: &Envelope) -> Admission {
        let &Envelope { session: id, sequence, lowest, .. } = envelope;
        let Some(session) = self.table.get_mut(&id) else { return Admission::NoSession };
        let lowest_admitted = session.lowest_admitted.max(lowest);
        if sequence >= lowest_admitted.saturating_add(WINDOW_MAX) {
            // Nothing may change here, because the command will be missing in `settle`.
            return Admission::NoSession;
        }
        session.lowest_admitted = lowest_admitted;
        let is_fresh = session.register(sequence);
        let admitted = AdmittedCommand { position, session: id, sequence, lowest, is_fresh };
        if is_fresh { Admission::Fresh(admitted) } else { Admission::Duplicate(admitted) }
    }

    /// Records the results of a batch: one reply for each new command.
    pub(crate) fn settle(&mut self, batch: &[AdmittedCommand], replies: &[Bytes]) {
        let mut replies = replies.iter();
        // Neighbouring commands mostly belong to the same session.
        let mut batch = batch.iter().peekable();
        while let Some(first) = batch.next() {
            let Some(session) = self.table.get_mut(&first.session) else {
                if first.is_fresh {
                    replies.next();
                }
                continue;
            };
            session.applying.clear();
            let other_bytes = self.reply_bytes - session.reply_bytes;
            let mut next = Some(first);
            while let Some(admitted) = next {
                session.advance(admitted.lowest);
                if admitted.is_fresh
                    && let Some(reply) = replies.next()
                {
                    session.record(admitted.sequence, reply);
                }
                self.reply_bytes = other_bytes + session.reply_bytes;
                let is_full = self.reply_bytes > REPLIES_BYTES_MAX;
                next = batch.next_if(|next| !is_full && next.session == first.session);
            }
            if self.reply_bytes > REPLIES_BYTES_MAX {
                self.drop_replies();
            }
        }
    }

    /// Drops replies until the table is small enough.
    fn drop_replies(&mut self) {
        let bytes_max = REPLIES_BYTES_MAX - REPLIES_BYTES_MAX / 8;
        while self.reply_bytes > bytes_max {
            let held = |session: &Session| session.reply_bytes;
            let most = self.table.values().map(held).max().unwrap_or(0);
            let Some(session) = self.table.values_mut().find(|session| held(session) == most)
            else {
                return;
            };
            self.reply_bytes -= session.drop_replies(self.reply_bytes - bytes_max);
        }
    }

    /// Drops all replies, because some may never be confirmed.
    pub(crate) fn discard_replies(&mut self) {
        for session in self.table.values_mut() {
            self.reply_bytes -= session.drop_replies(usize::MAX);
        }
    }

    /// The outcome of a request in an open session.
    pub(crate) fn outcome(&self, id: SessionId, sequence: u64) -> CommandOutcome {
        let slot = self.table.get(&id).and_then(|session| {
            let at = sequence.checked_sub(session.lowest)?;
            session.window.get(at as usize)
        });
        match slot {
            None | Some(Slot::Empty) => CommandOutcome::NotApplied,
            Some(Slot::Done(reply)) => CommandOutcome::Reply(reply.clone()),
            Some(Slot::DoneWithoutReply) => CommandOutcome::ReplyLost,
        }
    }

    /// Encodes the table.
    pub(crate) fn put(&self, out: &mut BytesMut) {
        out.put_u32_le(self.table.len() as u32);
        for (id, session) in &self.table {
            out.put_u64_le(id.0);
            out.put_u64_le(session.node.0);
            out.put_u64_le(session.boot);
            out.put_u64_le(session.lowest);
            out.put_u32_le(session.window.len() as u32);
            for slot in &session.window {
                match slot {
                    Slot::Empty => out.put_u8(0),
                    Slot::DoneWithoutReply => out.put_u8(1),
                    Slot::Done(reply) => {
                        out.put_u8(2);
                        put_bytes(out, reply);
                    }
                }
            }
        }
    }

    /// Decodes the result of [`Sessions::put`].
    pub(crate) fn take(reader: &mut Reader) -> Result<Self, DecodeError> {
        let (mut table, mut reply_bytes) = (BTreeMap::new(), 0);
        for _ in 0..reader.count(36, "the number of sessions")? {
            let id = SessionId(reader.u64("a session")?);
            let node = NodeId(reader.u64("a session's member")?);
            let boot = reader.u64("a session's boot")?;
            let lowest = reader.u64("a session's lowest unanswered request")?;
            let count = reader.count(1, "the number of replies")?;
            let mut session = Session::new(node, boot, lowest);
            session.window.reserve(count);
            for _ in 0..count {
                let slot = match reader.u8("a reply's kind")? {
                    0 => Slot::Empty,
                    1 => Slot::DoneWithoutReply,
                    2 => {
                        // A slice would keep the whole sidecar in memory.
                        Slot::Done(Bytes::copy_from_slice(&reader.bytes("a reply")?))
                    }
                    other => {
                        return Err(DecodeError::Invalid {
                            what: "a reply's kind",
                            value: u64::from(other),
                        });
                    }
                };
                session.reply_bytes += slot.reply_bytes();
                session.window.push_back(slot);
            }
            reply_bytes += session.reply_bytes;
            table.insert(id, session);
        }
        Ok(Self { table, reply_bytes })
    }
}

impl Slot {
    fn reply_bytes(&self) -> usize {
        if let Self::Done(reply) = self { reply.len() } else { 0 }
    }
}

impl Session {
    fn new(node: NodeId, boot: u64, lowest: u64) -> Self {
        let (applying, window) = (Vec::new(), VecDeque::new());
        Self { node, boot, lowest, lowest_admitted: lowest, applying, window, reply_bytes: 0 }
    }

    /// Whether a request is new: it was not answered, not applied, and is not being applied.
    fn register(&mut self, sequence: u64) -> bool {
        if sequence < self.lowest_admitted {
            return false;
        }
        let slot = self.window.get((sequence - self.lowest) as usize);
        if slot.is_some_and(|slot| !matches!(slot, Slot::Empty)) {
            return false;
        }
        // Requests mostly arrive in order.
        if self.applying.last().is_none_or(|last| *last < sequence) {
            self.applying.push(sequence);
            return true;
        }
        let Err(at) = self.applying.binary_search(&sequence) else { return false };
        self.applying.insert(at, sequence);
        true
    }

    /// Removes the requests below `lowest`, which were answered.
    fn advance(&mut self, lowest: u64) {
        while self.lowest < lowest {
            match self.window.pop_front() {
                Some(slot) => {
                    self.reply_bytes -= slot.reply_bytes();
                    self.lowest += 1;
                }
                None => self.lowest = lowest,
            }
        }
    }

    fn record(&mut self, sequence: u64, reply: &Bytes) {
        let Some(at) = sequence.checked_sub(self.lowest) else { return };
        let at = at as usize;
        let is_kept = reply.len() <= KEPT_REPLY_BYTES_MAX;
        let slot = if is_kept { Slot::Done(reply.clone()) } else { Slot::DoneWithoutReply };
        self.reply_bytes += slot.reply_bytes();
        if self.window.len() < at {
            self.window.resize(at, Slot::Empty);
        }
        match self.window.get_mut(at) {
            Some(here) => *here = slot,
            None => self.window.push_back(slot),
        }
    }

    /// Drops the oldest replies, of `bytes` or slightly more in total. Returns their size.
    fn drop_replies(&mut self, bytes: usize) -> usize {
        let mut gone = 0;
        for slot in &mut self.window {
            if gone >= bytes {
                break;
            }
            let reply_bytes = slot.reply_bytes();
            if reply_bytes > 0 {
                *slot = Slot::DoneWithoutReply;
                gone += reply_bytes;
            }
        }
        self.reply_bytes -= gone;
        gone
    }
}

#[cfg(test)]
mod tests;
