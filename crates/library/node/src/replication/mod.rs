//! Entries for followers: when they were sent, the commit notices that are held back, and the frame
//! that several followers share.

pub(crate) mod commit_notices;

use crate::port::Frame;
use crate::replication::commit_notices::CommitNotices;
use crate::storage::cache::entry_cost;
use driftless_codec::Entry;
use driftless_codec::frame::AppendHead;
use driftless_raft::{GroupId, Index, NodeId, Term, Time};
use std::collections::BTreeMap;

/// The minimum time before a follower is sent the same entries again.
const RESEND_AFTER_US: u64 = 20_000;
/// A frame of a backlog passes a link of this speed in half an election timeout.
const NARROW_BYTES_PER_MS: u64 = 32;
/// Each frame becomes a record of its receiver, so smaller frames would waste its disk.
const FRAME_BYTES_MIN: u64 = 4 << 10;

/// The algorithm's permission to send entries. It is kept while the entries are read from disk.
#[derive(Debug)]
pub(crate) struct Permission {
    pub(crate) to: NodeId,
    pub(crate) head: AppendHead,
    /// Whether the receiver is a witness, which gets entries without their payloads.
    pub(crate) witness: bool,
}

/// The state of sending entries and commit notices to the followers.
#[derive(Debug)]
pub(crate) struct Replication {
    group: GroupId,
    /// The term and the first entry of the last message to each follower, and when it was sent.
    last_sent: BTreeMap<NodeId, (Term, Index, Time)>,
    encoded: Option<Encoded>,
    pub(crate) notices: CommitNotices,
}

/// Identifies the content of a frame with entries, which is the same for all followers that keep
/// up.
#[derive(Debug, PartialEq)]
struct Contents {
    head: AppendHead,
    last: Index,
    witness: bool,
}

/// The frame that was encoded last.
#[derive(Debug)]
struct Encoded {
    contents: Contents,
    frame: Frame,
}

impl Replication {
    pub(crate) fn new(group: GroupId) -> Self {
        Self { group, last_sent: BTreeMap::new(), encoded: None, notices: CommitNotices::default() }
    }

    /// Whether the entries from `first` on may be sent to `to` now. If so, they count as sent.
    ///
    /// A follower without space for the entries still answers every round, and every read starts
    /// a round. Without this check, each round would send the same entries again.
    pub(crate) fn try_record_send(
        &mut self,
        to: NodeId,
        term: Term,
        first: Index,
        now: Time,
    ) -> bool {
        let is_too_soon = self.last_sent.get(&to).is_some_and(|(of, from, at)| {
            (*of, *from) == (term, first) && now.since(*at) < RESEND_AFTER_US
        });
        if !is_too_soon {
            self.last_sent.insert(to, (term, first, now));
        }
        !is_too_soon
    }

    /// There is a new link to `peer`. Messages on the previous one may be lost.
    pub(crate) fn reconnected(&mut self, peer: NodeId) {
        self.last_sent.remove(&peer);
    }

    /// Returns the message with these entries, which end at `last`.
    pub(crate) fn frame<'a>(
        &mut self,
        permission: &Permission,
        last: Index,
        entries: impl Iterator<Item = &'a Entry> + Clone,
    ) -> Frame {
        let &Permission { head, witness, .. } = permission;
        let contents = Contents { head, last, witness };
        if let Some(same) = self.encoded.as_ref().filter(|last| last.contents == contents) {
            return same.frame.clone();
        }
        let parts = if witness {
            let placeholders: Vec<Entry> = entries.map(Entry::for_witness).collect();
            head.encode(self.group, placeholders.iter())
        } else {
            head.encode(self.group, entries)
        };
        let frame = Frame { parts };
        self.encoded = Some(Encoded { contents, frame: frame.clone() });
        frame
    }

    /// The algorithm's step is done. The log may have changed before the next one.
    pub(crate) fn end_step(&mut self) {
        self.encoded = None;
    }
}

/// Divides `entries` among frames for a narrow link. An entry that is too large gets a frame of its own.
pub(crate) fn split_backlog(
    mut entries: &[Entry],
    election_timeout_us: u64,
) -> impl Iterator<Item = &[Entry]> {
    let bytes_max = (election_timeout_us / 2_000 * NARROW_BYTES_PER_MS).max(FRAME_BYTES_MIN);
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = entries.iter().take_while(|entry| {
            bytes += entry_cost(entry) as u64;
            bytes <= bytes_max
        });
        let (part, rest) = entries.split_at_checked(fitting.count().max(1))?;
        entries = rest;
        Some(part)
    })
}
