//! When a leader sends an entry to a witness. Beyond Figure 2; thesis §11.7.2 describes
//! witnesses, but not this.
//!
//! A witness refuses its vote to a candidate whose log is behind its own, and it cannot lead.
//! If it has an entry that only one data member stores, and that member is lost, then no other
//! member can be elected. So a leader sends an entry to the witnesses only when all data
//! members have stored it. Then any one of the members may be lost.
//!
//! A data member that is down must not block writes, so the leader waits only for those that
//! are in sync. A member is out of sync when its connection is lost, or when it has stored
//! nothing new for half an election timeout. It remains out of sync until it has been sent all
//! committed entries again. The time is counted in heartbeats, not by the clock: after a
//! suspension of the leader's process, the clock would show that all followers are late.

use crate::progress::{Flow, OUT_OF_SYNC, Progress};
use crate::roles::Leader;
use crate::server_state::ServerState;
use crate::types::{Config, Index, NodeId};

impl Leader {
    /// The last entry that this leader may send to witnesses.
    pub(crate) fn last_for_witnesses(&self, server: &ServerState) -> Index {
        let (last, membership) = (server.log_terms.last().index, server.log_terms.membership());
        if membership.witnesses.is_empty() {
            return last;
        }
        let stored = |id| self.stored_by(server, id);
        let data_members = || membership.every_voter().filter(|&id| !membership.is_witness(id));
        // A leader that is being removed may be the only one that stores an entry. The
        // members that stay must be able to go on without it.
        let staying = data_members().filter(|id| membership.voters.contains(id));
        let by_one = staying.map(stored).max().unwrap_or_default();
        // Rule WI.1: a witness is sent an entry only once all data members in sync have stored it.
        let by_all = data_members().filter(|&id| self.is_in_sync(server, id)).map(stored).min();
        by_all.map_or(by_one, |index| index.min(by_one))
    }

    fn is_in_sync(&self, server: &ServerState, id: NodeId) -> bool {
        if id == server.config.id {
            return !server.disk_stalled;
        }
        self.followers.get(id).is_some_and(|progress| {
            // Rule WI.2: a data member that stores nothing new for half an election timeout is out
            // of sync.
            progress.heartbeats_missed < server.config.heartbeats_missed_max()
                && progress.next_index > server.hard_state.commit_index
                && !matches!(progress.flow, Flow::Snapshot(_))
        })
    }
}

impl ServerState {
    /// The connection to `peer` was lost, or it sends no more heartbeats. This member does not wait
    /// for `peer`, neither as a candidate nor once it is elected.
    pub(crate) fn mark_unreachable(&mut self, peer: NodeId) {
        if self.config.may_campaign_early() || !self.log_terms.membership().witnesses.is_empty() {
            self.unreachable.insert(peer);
        }
    }
}

impl Config {
    /// How many heartbeats in a row a data member may store nothing and still be in sync.
    fn heartbeats_missed_max(&self) -> u32 {
        let heartbeats = self.election_timeout_us / 2 / self.heartbeat_interval_us.max(1);
        u32::try_from(heartbeats).unwrap_or(OUT_OF_SYNC).max(2)
    }
}

impl Progress {
    /// The follower has stored the leader's log, which ends at `end`, up to `last`.
    pub(crate) fn note_stored(&mut self, last: Index, end: Index) {
        // A follower that only acknowledges old entries again, although it was sent new ones,
        // may have a full disk.
        if last > self.match_index || last == end {
            self.heartbeats_missed = 0;
        }
    }
}
