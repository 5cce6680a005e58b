//! Passes the results of jobs to their members, and starts the members whose state machines are open.

use super::HostCore;
use crate::job::{JobDone, Outcome};

impl HostCore {
    pub(super) fn on_job_done(&mut self, JobDone { slot, outcome }: JobDone, busy_us: u64) {
        let Some(group) = self.group_in(slot) else {
            // The job may have written a file after its member was erased.
            if !matches!(outcome, Outcome::Erased) {
                self.placements.erase_files(slot, outcome, &mut self.shared);
            }
            return;
        };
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
