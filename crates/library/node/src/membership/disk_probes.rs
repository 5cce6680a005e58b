//! Only a write shows that the disk of a learner works.
//!
//! A learner whose disk hangs still answers heartbeats, and in an idle cluster it has all entries. As a voter, it could
//! block every commit. So a promotion waits until the learner has stored one more entry. If there is none, the leader
//! appends an empty entry.

use crate::membership::obstacle::ChangeObstacle;
use crate::retry::RETRY_AFTER_US;
use driftless_raft::{Change, Index, NodeId, Raft, Term, Time};
use std::collections::BTreeMap;

/// After this many election timeouts, the algorithm has noticed a learner that lacks the entry, and decides itself.
const WAIT_TIMEOUTS: u64 = 2;

/// While a learner lacks its entry, the probes of its change count for this many further election timeouts. Otherwise each
/// request would append another entry, and a slow disk would never have them all.
const SLOW_DISK_TIMEOUTS: u64 = 10;

/// The last probe of each learner.
#[derive(Debug, Default)]
pub(crate) struct DiskProbes(BTreeMap<NodeId, Probe>);

#[derive(Debug)]
struct Probe {
    term: Term,
    began_at: Time,
    counts_until: Time,
    /// The last entry that the learner had stored then.
    after: Index,
}

impl DiskProbes {
    /// Why the promotions among `changes` must wait. The requester then repeats them.
    pub(crate) fn obstacle(
        &mut self,
        now: Time,
        leader: &Raft,
        changes: &[Change],
    ) -> Option<ChangeObstacle> {
        let timeout_us = leader.config().election_timeout_us;
        let wait_us = WAIT_TIMEOUTS * timeout_us;
        self.0.retain(|_, probe| probe.term == leader.term() && now < probe.counts_until);

        let mut has_idle_learner = false;
        let mut is_waiting = false;
        let mut lacks_entry = false;
        for (id, progress) in leader.followers() {
            let is_promoted = changes.contains(&Change::Promote(id))
                && leader.membership().learners.contains(&id);
            if !is_promoted || leader.answered_round(id, now).is_none() {
                continue;
            }

            let stored = progress.match_index();
            let probe = self.0.entry(id).or_insert_with(|| {
                has_idle_learner |= stored == leader.last().index;
                Probe { term: leader.term(), began_at: now, counts_until: now, after: stored }
            });
            lacks_entry |= stored <= probe.after;
            is_waiting |= stored <= probe.after && now.since(probe.began_at) < wait_us;
        }

        let of_change =
            self.0.iter_mut().filter(|(id, _)| changes.contains(&Change::Promote(**id)));
        for (_, probe) in of_change {
            probe.counts_until = if lacks_entry {
                now.after(SLOW_DISK_TIMEOUTS * timeout_us)
            } else {
                // This is long enough that the repeated request can pass all other obstacles.
                probe.counts_until.min(now.after(2 * (wait_us + RETRY_AFTER_US)))
            };
        }

        if has_idle_learner {
            Some(ChangeObstacle::LearnerIsIdle)
        } else {
            is_waiting.then_some(ChangeObstacle::AwaitsAnswers)
        }
    }
}
