//! Decides when a peer gets the hashes of this member. Each frame costs both members a wake-up, so only a peer whose callers
//! wait gets one for each batch.

use driftless_codec::Outcomes;
use driftless_raft::{NodeId, Time};
use std::collections::BTreeMap;

/// The pause between two frames if replies wait for confirmation. A subscriber at a peer without callers waits so long.
const SHORT_PAUSE_US: u64 = 3_000;
/// The pause if only the leader needs the hashes, for its record.
const LONG_PAUSE_US: u64 = 500_000;
/// A member counts as one with callers for this long after a request.
const CALLERS_US: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(crate) struct Announcer {
    sent: BTreeMap<NodeId, Sent>,
    has_callers_until: Time,
}

#[derive(Debug)]
struct Sent {
    outcomes: Outcomes,
    at: Time,
}

/// Why a peer needs the hashes, from the least to the most urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// It learns all that it needs from the log.
    None,
    /// It leads.
    Record,
    /// Its subscribers may wait.
    Events,
    /// It has another hash, and must learn that of the majority.
    Verdict,
    Callers,
}

impl Announcer {
    /// `peer` may lack the last frame.
    pub(crate) fn repeat(&mut self, peer: NodeId) {
        self.sent.remove(&peer);
    }

    /// Whether callers wait at this member, or have done so recently.
    pub(super) fn has_callers(&mut self, now: Time, has_request: bool) -> bool {
        if has_request {
            self.has_callers_until = now.after(CALLERS_US);
        }
        now < self.has_callers_until
    }

    /// When `peer` must get `outcomes`, if ever.
    pub(super) fn due_at(&self, peer: NodeId, outcomes: &Outcomes, need: Need) -> Option<Time> {
        let Some(Sent { outcomes: sent, at }) = self.sent.get(&peer) else { return Some(Time(0)) };
        let standing = |it: &Outcomes| (it.own.is_some(), it.contradicts, it.is_copy);
        if standing(sent) != standing(outcomes) || outcomes.has_callers && !sent.has_callers {
            return Some(Time(0));
        }

        let pause_us = match need {
            Need::None => return None,
            Need::Record => LONG_PAUSE_US,
            Need::Callers if sent.own != outcomes.own => 0,
            Need::Events | Need::Verdict | Need::Callers => SHORT_PAUSE_US,
        };
        // A peer with callers may not reach enough voters to find the majority itself.
        let has_news = sent.own != outcomes.own
            || need >= Need::Verdict && sent.confirmed != outcomes.confirmed;
        has_news.then(|| at.after(pause_us))
    }

    pub(super) fn sent(&mut self, now: Time, peer: NodeId, outcomes: Outcomes) {
        self.sent.insert(peer, Sent { outcomes, at: now });
    }
}
