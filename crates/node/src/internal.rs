//! The items for the other packages of Driftless. They may change in any version.

pub use crate::apply::portable::{ContinuedLog, PortableEntry};
pub use crate::apply::restored_state::add_removed;
pub use crate::node::forced::{begin_with_snapshot, continue_alone};
pub use crate::node::member_changes::{Readmission, readmissions};
pub use crate::node::shared::{Memory, SharedNode};
pub use crate::node::snapshot_turns::is_saving_snapshot;
pub use crate::node::steps::StepBuffers;
pub use crate::snapshots::snapshot_port::read_sidecar;
pub use crate::storage::log_space::record_bytes;
