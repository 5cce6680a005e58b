//! The intervals of retries, which all parts of the node share.

/// How often deadlines and retries are checked, while there are any.
pub(crate) const HOUSEKEEPING_US: u64 = 50_000;

/// A request to a peer that is not answered is repeated after this time.
pub(crate) const RETRY_AFTER_US: u64 = 500_000;
