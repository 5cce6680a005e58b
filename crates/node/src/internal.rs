//! The items for the other packages of Driftless. They may change in any version.

pub use crate::apply::portable::{ContinuedLog, PortableEntry};
pub use crate::apply::restored_state::add_removed;
pub use crate::node::bootstrap::lineage;
pub use crate::node::comparison::enable_comparisons;
pub use crate::node::forced::{begin_with_snapshot, continue_alone};
pub use crate::node::invariants::check_invariants;
pub use crate::node::leadership::successors::{Preference, Priority, successors};
pub use crate::node::member_changes::{Readmission, readmissions};
pub use crate::node::shared::{Memory, SharedNode};
pub use crate::node::snapshot_turns::is_saving_snapshot;
pub use crate::node::steps::StepBuffers;
pub use crate::peers::cluster::Lineage;
pub use crate::port::options::MemberOptions;
pub use crate::snapshots::snapshot_port::read_sidecar;
pub use crate::storage::log_space::record_bytes;
pub use crate::storage::recovery::cluster_after_recovery;

use crate::node::Node;
use crate::port::StartError;
use driftless_log::{Identity, KnownPeer, Recovered};
use driftless_machine::Durable;
use driftless_raft::{Moment, NodeId};
use std::collections::BTreeMap;

/// Creates a node like [`Node::new`], but with all options.
pub fn new_node(
    options: MemberOptions,
    identity: Identity,
    recovered: Recovered,
    known_peers: BTreeMap<NodeId, KnownPeer>,
    machine: &Durable,
    moment: Moment,
) -> Result<Node, StartError> {
    Node::with_options(options, identity, recovered, known_peers, machine, moment)
}
