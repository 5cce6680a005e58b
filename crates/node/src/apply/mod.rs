//! The replicated state of the node itself.

pub(crate) mod applied_members;
pub(crate) mod restored_state;
pub(crate) mod sessions;
pub(crate) mod sidecar;
