//! The invariants of a node between two events. The simulator and the tests check them, and a real member does not.

use crate::Node;

impl Node {
    /// Panics if the parts of this member contradict each other.
    pub fn check_invariants(&self) {
        if self.lifecycle.has_stopped() {
            return;
        }
        let Self { raft, applier, storage, snapshots, .. } = self;
        let applied = applier.applied();

        assert!(applied.index <= applier.last_begun(), "a batch follows the applied entries");
        assert!(applier.last_begun() <= applier.last_allowed(), "only allowed entries are applied");
        // After a restart, a state machine with its own disk can be ahead of the commit index that this member knows.
        assert!(
            applier.last_allowed() <= raft.commit_index().max(applied.index),
            "only committed entries are allowed to be applied"
        );
        if let Some(in_log) = raft.log_terms().position_at(applied.index) {
            assert_eq!(in_log, applied, "the log has no other entry in place of the applied one");
        }

        assert!(
            !(applier.is_busy() && snapshots.loads.is_running()),
            "the state machine does not load a snapshot while it applies a batch"
        );
        assert_eq!(storage.payloads.offered(), 0, "payloads are offered for one step");
        assert!(raft.durable_index() <= raft.last().index, "only entries of the log are durable");
    }
}
