//! Finds members that answer differently, so that they compare their states soon (ADR 8).
//!
//! Each member keeps the digests of its recent replies. About once a second, the leader appends a *summary* of its own, and
//! the others check it when they apply that entry. No reply waits for this, and an idle group has nothing to summarise.

use bytes::Bytes;
use driftless_machine::internal::ReplyDigest;
use driftless_raft::{Index, Time};
use std::collections::VecDeque;

/// The first byte of a summary, in an entry of kind `Noop`.
const SUMMARY: u8 = 4;

/// A summary may join a proposal of commands when the oldest reply has this age.
const JOINS_AFTER_US: u64 = 1_000_000;
/// At this age, a summary is worth a proposal of its own.
const DUE_AFTER_US: u64 = 2_000_000;
/// Older digests are dropped. A leader appends no summaries during an upgrade.
const KEPT_US: u64 = 30_000_000;

/// The digest of the replies to the commands from `first` to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    first: Index,
    pub(crate) last: Index,
    digest: u64,
}

impl Summary {
    pub(crate) fn encode(self) -> Bytes {
        let words = [self.first.0, self.last.0, self.digest];
        std::iter::once(SUMMARY).chain(words.into_iter().flat_map(u64::to_le_bytes)).collect()
    }

    /// `None` for any other payload.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let (&[first, last, digest], []) = payload.strip_prefix(&[SUMMARY])?.as_chunks() else {
            return None;
        };
        let [first, last, digest] = [first, last, digest].map(u64::from_le_bytes);
        Some(Self { first: Index(first), last: Index(last), digest })
    }
}

/// Why a summary calls for a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// This member has given other replies.
    Differs,
    /// This member has given only some of the replies, because its snapshot has replaced the other commands.
    Incomplete,
}

/// The replies that no summary has covered yet.
#[derive(Debug, Default)]
pub(crate) struct RecentReplies {
    /// The entry of each command, and the digest of its reply.
    digests: VecDeque<(Index, u64)>,
    /// This member lacks the digests up to this entry.
    missing_through: Index,
    summarised_through: Index,
    /// Since when `digests` waits for a summary.
    since: Option<Time>,
    /// The summaries in the batch that is being applied.
    pub(crate) to_check: Vec<Summary>,
}

impl RecentReplies {
    /// The replies up to `applied` are unknown, because the state does not come from applying their commands.
    pub(crate) fn restart(&mut self, applied: Index) {
        *self = Self { missing_through: applied, ..Self::default() };
    }

    /// The state machine has applied the commands in these entries.
    pub(crate) fn add_batch(
        &mut self,
        entries: impl Iterator<Item = Index>,
        digests: &[ReplyDigest],
    ) {
        let mut entries = entries.enumerate();
        for &ReplyDigest { command, digest } in digests {
            if let Some((_, entry)) = entries.find(|(number, _)| *number == command) {
                self.digests.push_back((entry, digest));
            }
        }
    }

    /// Compares the replies of this member with `summary`, and forgets them.
    pub(crate) fn check(&mut self, summary: Summary) -> Option<Doubt> {
        // The leader had not applied its previous summary. The next one covers the remaining replies.
        if summary.first <= self.summarised_through {
            return None;
        }
        self.summarised_through = summary.last;
        self.since = None;

        let count = self.digests.partition_point(|(entry, _)| *entry <= summary.last);
        let digest = sum(self.digests.drain(..count).filter(|(entry, _)| *entry >= summary.first));
        if self.digests.is_empty() {
            // A host may have thousands of idle groups.
            self.digests = VecDeque::new();
        }

        if summary.first <= self.missing_through {
            (count > 0).then_some(Doubt::Incomplete)
        } else {
            (digest != summary.digest).then_some(Doubt::Differs)
        }
    }

    /// Notes the age of the replies, and drops them if no summary comes.
    pub(crate) fn age(&mut self, now: Time) {
        if let Some(&(last, _)) = self.digests.back()
            && now.since(*self.since.get_or_insert(now)) >= KEPT_US
        {
            self.missing_through = last;
            self.digests = VecDeque::new();
            self.since = None;
        }
    }

    /// When a leader must append a summary.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.since.map(|since| since.after(DUE_AFTER_US))
    }

    /// As leader: the summary to append now. `has_proposal` says whether other entries are about to be proposed.
    pub(crate) fn take_summary(&mut self, now: Time, has_proposal: bool) -> Option<Summary> {
        let age_us = if has_proposal { JOINS_AFTER_US } else { DUE_AFTER_US };
        if now.since(self.since?) < age_us {
            return None;
        }
        self.since = Some(now);
        let digest = sum(self.digests.iter().copied());
        Some(Summary { first: self.digests.front()?.0, last: self.digests.back()?.0, digest })
    }
}

/// Each digest counts with a factor of its entry, so that two commands cannot swap their replies.
fn sum(digests: impl Iterator<Item = (Index, u64)>) -> u64 {
    digests.fold(0, |sum, (entry, digest)| sum.wrapping_add(digest.wrapping_mul(entry.0 << 1 | 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    /// A member whose state began after the entry `after`, and has given these replies to the next entries.
    fn member(after: u64, digests: &[u64]) -> RecentReplies {
        let mut replies = RecentReplies::default();
        replies.restart(Index(after));
        reply(&mut replies, after, digests);
        replies
    }

    fn reply(replies: &mut RecentReplies, after: u64, digests: &[u64]) {
        let digests = digests.iter().enumerate();
        let digests: Vec<_> =
            digests.map(|(command, &digest)| ReplyDigest { command, digest }).collect();
        replies.add_batch((after + 1..).map(Index), &digests);
        replies.age(Time(0));
    }

    fn summary(leader: &mut RecentReplies, at_s: u64) -> Summary {
        let summary = leader.take_summary(Time(at_s * SECOND), false).unwrap();
        assert_eq!(Summary::decode(&summary.encode()), Some(summary));
        summary
    }

    #[test]
    fn a_summary_finds_other_replies_and_those_that_it_cannot_check() {
        let summary = summary(&mut member(10, &[7, 8]), 2);
        for (after, digests, doubt) in [
            (10, &[7, 8][..], None),
            (9, &[1, 7, 8, 2], None),
            (10, &[7, 9], Some(Doubt::Differs)),
            (10, &[8, 7], Some(Doubt::Differs)),
            (11, &[8], Some(Doubt::Incomplete)),
            (12, &[5], None),
        ] {
            assert_eq!(member(after, digests).check(summary), doubt, "{after}: {digests:?}");
        }
    }

    #[test]
    fn summaries_that_overlap_leave_no_reply_unchecked() {
        let (mut leader, mut follower) = (member(0, &[7]), member(0, &[7, 9]));
        let first = summary(&mut leader, 2);
        reply(&mut leader, 1, &[8]);
        for summary in [first, summary(&mut leader, 4)] {
            assert_eq!((leader.check(summary), follower.check(summary)), (None, None));
        }
        leader.age(Time(4 * SECOND));
        assert_eq!(follower.check(summary(&mut leader, 6)), Some(Doubt::Differs));
    }

    #[test]
    fn an_idle_member_has_no_deadline_and_no_digests() {
        let mut leader = member(0, &[7]);
        assert_eq!(leader.take_summary(Time(SECOND), false), None);
        let summary = leader.take_summary(Time(SECOND), true).unwrap();
        leader.check(summary);

        let mut without_summaries = member(0, &[7]);
        for replies in [&mut leader, &mut without_summaries] {
            replies.age(Time(KEPT_US));
            assert_eq!((replies.deadline(), replies.digests.capacity()), (None, 0));
        }
    }
}
