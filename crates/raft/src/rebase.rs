//! For model checking, beyond Figure 2: times relative to a fixed present.
//!
//! Two members behave alike if each of their times has the same distance from now. If all times
//! are moved by the same offset, so that now becomes a fixed time, such members are equal, and
//! a search recognises them.

use crate::progress::{Delivery, Flow};
use crate::raft::Raft;
use crate::roles::RoleState;
use crate::types::Time;

impl Raft {
    /// Moves all times by the same offset, so that `now` becomes a fixed time, which is
    /// returned. Times that are more than two election timeouts in the past become equal,
    /// because they have no effect any more.
    pub fn rebase(&mut self, now: Time) -> Time {
        let present = Time(2 * self.server.config.election_timeout_us);
        let shift = |time: &mut Time| {
            *time = if *time >= now {
                present.after(time.since(now))
            } else {
                Time(present.since(Time(now.since(*time))))
            };
        };
        if let Some(promise) = &mut self.server.lease_promise {
            shift(&mut promise.until);
        }
        match &mut self.role {
            RoleState::Follower(follower) => {
                shift(&mut follower.heard_at);
                shift(&mut follower.election_deadline);
                for read in &mut follower.reads {
                    shift(&mut read.deadline);
                }
            }
            RoleState::PreCandidate(candidacy) => shift(&mut candidacy.election_deadline),
            RoleState::Candidate(candidacy) => shift(&mut candidacy.election_deadline),
            RoleState::Leader(leader) => {
                for (_, progress) in leader.followers.iter_mut() {
                    shift(&mut progress.active_at);
                    shift(&mut progress.heard_at);
                    if let Flow::Snapshot(Delivery::UnderWay { moved_at, .. }) = &mut progress.flow
                    {
                        shift(moved_at);
                    }
                }
                for (_, sent_at) in &mut leader.heartbeats {
                    shift(sent_at);
                }
                shift(&mut leader.heartbeat_due);
                if let Some(woke_at) = &mut leader.woke_at {
                    shift(woke_at);
                }
                if self.server.config.quiesce_after_us.is_some() {
                    shift(&mut leader.quiescence.since);
                }
                leader.reads.times().for_each(shift);
                if let Some(transfer) = &mut leader.transfer {
                    shift(&mut transfer.deadline);
                }
            }
        }
        present
    }
}
