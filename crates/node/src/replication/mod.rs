//! Entries for followers: when they were sent, reads of them from the log, and the frame that
//! several followers share.

pub(crate) mod commit_notices;

use crate::port::Frame;
use crate::replication::commit_notices::CommitNotices;
use driftless_codec::Entry;
use driftless_codec::frame::AppendHead;
use driftless_raft::{GroupId, Index, NodeId, Term, Time};
use std::collections::BTreeMap;

/// The same entries are sent to the same follower again only after this time.
const RESEND_AFTER_US: u64 = 20_000;

/// The algorithm's permission to send entries. It is kept while the entries are read from disk.
#[derive(Debug)]
pub(crate) struct Permission {
    pub(crate) to: NodeId,
    pub(crate) head: AppendHead,
    /// Whether the receiver is a witness, which gets entries without their payloads.
    pub(crate) witness: bool,
}

/// Why entries are read from the log.
#[derive(Debug)]
pub(crate) enum ReadPurpose {
    /// To send them to a follower.
    Send(Permission),
    /// To repair the log of another member, whose copy is damaged.
    Repair { to: NodeId },
    /// To apply them.
    Apply { first: Index },
}

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct Replication {
    group: GroupId,
    /// The term and the first entry of the last message to each follower, and when it was sent.
    last_sent: BTreeMap<NodeId, (Term, Index, Time)>,
    reads: BTreeMap<u64, ReadPurpose>,
    last_read: u64,
    encoded: Option<Encoded>,
    pub(crate) notices: CommitNotices,
}

/// Identifies the content of a frame with entries, which is the same for all followers that keep
/// up.
type Contents = (AppendHead, Index, bool);

/// The frame that was encoded last.
#[derive(Debug)]
struct Encoded {
    contents: Contents,
    frame: Frame,
}

impl Replication {
    pub(crate) fn new(group: GroupId) -> Self {
        Self {
            group,
            last_sent: BTreeMap::new(),
            reads: BTreeMap::new(),
            last_read: 0,
            encoded: None,
            notices: CommitNotices::default(),
        }
    }

    /// Whether the entries from `first` on may be sent to `to` now. If so, they count as sent.
    ///
    /// A follower without space for the entries still answers every round, and every read starts
    /// a round. Without this check, each round would send the same entries again.
    pub(crate) fn begin(&mut self, to: NodeId, (term, first): (Term, Index), now: Time) -> bool {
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

    /// Returns the message with these entries. `contents` names the last one.
    pub(crate) fn frame<'a>(
        &mut self,
        contents: Contents,
        entries: impl Iterator<Item = &'a Entry> + Clone,
    ) -> Frame {
        if let Some(same) = self.encoded.as_ref().filter(|last| last.contents == contents) {
            return same.frame.clone();
        }
        let (head, _, witness) = contents;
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

    /// Registers a read from the log. Returns its number.
    pub(crate) fn begin_read(&mut self, purpose: ReadPurpose) -> u64 {
        self.last_read += 1;
        self.reads.insert(self.last_read, purpose);
        self.last_read
    }

    /// A read is done. Returns its purpose.
    pub(crate) fn end_read(&mut self, id: u64) -> Option<ReadPurpose> {
        self.reads.remove(&id)
    }
}
