//! Carries the entries of a log into the log of a cluster with other members.
//!
//! A *portable* entry has only its effect on the state machine: a command without its session, a tick, or an
//! agreement on versions. Any other entry becomes an empty `Noop`, so that no position goes back.

use super::replay::Replay;
use crate::envelope::{Envelope, OpenSession, SessionId};
use crate::timekeeper::tick_in;
use bytes::{Bytes, BytesMut};
use driftless_codec::membership::encode_membership;
use driftless_codec::{Entry, EntryKind, Founders};
use driftless_raft::{Membership, Position};

/// The effect of an entry on the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortableEntry {
    /// `Command`, `Versions` or `Noop`.
    pub kind: EntryKind,
    /// The command, the versions, or the tick.
    pub payload: Bytes,
}

impl PortableEntry {
    /// The effect of `entry`, which must be the next entry of `replay`. A repeated command has none.
    pub fn of(entry: &Entry, replay: &mut Replay) -> Self {
        let applier = &mut replay.0;
        let prepared = applier.prepare(std::iter::once(entry), 1, None);
        let command = prepared.commands.first().cloned();
        let replies = vec![Bytes::new(); prepared.commands.len()];
        applier.begin_batch(prepared.through, prepared.admitted, prepared.commands);
        applier.settle(&replies, usize::MAX).expect("each command has a reply");
        applier.advance_to(prepared.through);

        if let Some(payload) = command {
            Self { kind: EntryKind::Command, payload }
        } else if entry.kind == EntryKind::Versions || tick_in(entry).is_some() {
            Self { kind: entry.kind, payload: entry.payload.clone() }
        } else {
            Self { kind: EntryKind::Noop, payload: Bytes::new() }
        }
    }
}

/// The end of a new log that receives portable entries.
#[derive(Debug)]
pub struct ContinuedLog {
    last: Position,
    /// The session of all commands. It ends when its member opens a session of its own.
    session: SessionId,
}

impl ContinuedLog {
    /// Continues after `last`, in the same term. Also returns the first entries, which name the members and open
    /// the session.
    pub fn after(last: Position, membership: &Membership) -> (Self, Vec<Entry>) {
        let mut log = Self { last, session: SessionId(0) };
        let founders = Founders { membership: membership.clone(), contacts: Vec::new() };
        let node = membership.iter().next().expect("a group has a member");
        let entries = vec![
            log.push(EntryKind::Founders, founders.encode()),
            log.push(EntryKind::Membership, encode_membership(membership)),
            log.push(EntryKind::Session, OpenSession { node, boot: 0 }.encode()),
        ];
        log.session = SessionId(log.last.index.0);
        (log, entries)
    }

    /// The next entry of the log.
    pub fn append(&mut self, PortableEntry { kind, payload }: PortableEntry) -> Entry {
        if kind != EntryKind::Command {
            return self.push(kind, payload);
        }
        let sequence = self.last.index.0;
        let mut envelope = BytesMut::new();
        Envelope::put(self.session, sequence, sequence, &payload, &mut envelope);
        self.push(kind, envelope.freeze())
    }

    fn push(&mut self, kind: EntryKind, payload: Bytes) -> Entry {
        self.last.index = self.last.index.next();
        Entry { position: self.last, kind, payload }
    }
}
