//! A member loses its disk and is re-admitted with a new disk.

use crate::bounds::Bounds;
use crate::rules::Rules;
use crate::state::{NEW_DISK, State};
use driftless_raft::{Change, NodeId};

/// S1 leads three voters, and may re-admit S3 and make it a voter again.
pub(crate) fn replaceable(bounds: Bounds) -> State {
    State::with_leader(3, 0, bounds, Rules { changes: readmission(NodeId(3)), ..Rules::default() })
}

/// The changes that make a member with a new disk a voter again.
pub(crate) fn readmission(id: NodeId) -> Vec<Vec<Change>> {
    vec![vec![Change::Readmit { id, incarnation: NEW_DISK }], vec![Change::Promote(id)]]
}
