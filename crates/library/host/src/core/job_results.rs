//! Passes the results of jobs to their members, and starts the members whose state machines are open.

use super::HostCore;
use super::arrivals::Arrival;
use crate::job::{JobDone, MemberOutcome, Outcome};
use driftless_node::raft::GroupId;

impl HostCore {
    pub(super) fn on_job_done(&mut self, done: Box<JobDone>, busy_us: u64) {
        if let Some(group) = self.group_in(done.slot) {
            self.on_arrival(group, Arrival::Job { done, busy_us });
        } else if !matches!(done.outcome, Outcome::Erased) {
            if !matches!(done.outcome, Outcome::Member(MemberOutcome::Files { .. })) {
                self.abandoned_batches.remove(&done.slot);
            }
            // The job may have written a file after its member was erased.
            self.placements.erase_files(done.slot, done.outcome, &mut self.shared);
        }
    }

    pub(super) fn deliver_outcome(&mut self, group: GroupId, outcome: Outcome, busy_us: u64) {
        match outcome {
            Outcome::Member(outcome) => {
                if let Some(turn) = self.turn_of(group) {
                    turn.member.on_job_done(outcome, busy_us, turn.shared);
                }
            }
            Outcome::Opened { machine, durable } => {
                match self.placements.start(group, machine, &durable, &mut self.shared) {
                    Ok(member) => {
                        self.members.insert(group, Box::new(member));
                        // Thousands of members may start at once, so its first turn waits.
                        self.schedule.add_to_backlog(group);
                    }
                    Err(why) => self.placements.fail(group, why, &mut self.shared),
                }
            }
            Outcome::Failed(why) if self.members.contains_key(&group) => {
                let turn = self.turn_of(group).expect("the member has started");
                turn.member.on_job_failed(why, turn.shared);
            }
            Outcome::Failed(why) => self.placements.fail(group, why, &mut self.shared),
            Outcome::Erased => {
                assert!(!self.members.contains_key(&group), "a started member's files were erased");
            }
        }
    }
}
