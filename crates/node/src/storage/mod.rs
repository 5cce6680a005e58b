//! The log, as the node uses it.

pub(crate) mod cache;
pub(crate) mod log_port;
pub(crate) mod log_space;
pub(crate) mod memory_log;
pub(crate) mod payloads;
pub(crate) mod recovery;
pub(crate) mod stall_detector;
