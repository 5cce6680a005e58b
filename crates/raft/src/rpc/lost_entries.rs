//! Detects a leader that lacks committed entries. Beyond Figure 2, whose disks lose nothing.

use super::is_well_formed;
use crate::message::Message;
use crate::raft::Raft;

impl Raft {
    /// Whether `message` shows that a current leader lacks an entry that this member has committed. Raft rules that out (§5.4),
    /// unless a majority has returned to older copies of its disks. The driver must then stop without a step, which could panic.
    pub fn contradicts_committed(&self, message: &Message) -> bool {
        let Message::Append { term, prev_log, runs, .. } = message else { return false };
        let log = self.log_terms();
        let Some(committed) = log.position_at(self.commit_index()) else { return false };
        if *term < self.term() || prev_log.index > committed.index || !is_well_formed(message) {
            return false;
        }
        // The terms of compacted entries are unknown, but none is later than that of the last committed entry.
        prev_log.term > committed.term
            || runs.iter().any(|run| run.first <= committed.index && run.term > committed.term)
            || log.first_missing(runs).is_some_and(|index| index <= committed.index)
    }
}
