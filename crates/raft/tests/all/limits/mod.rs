//! Tests of a member's limits: flow control, timeouts, and the validation of messages.
//!
//! Each test passes inputs to a single member and checks its effects (`one_member`).

mod answers;
mod catching_up;
mod delegating;
mod flow;
mod lost_entries;
mod malformed;
mod memberships;
mod promises;
mod quiesce;
mod quorums;
mod reading;
mod status;
mod timeouts;
mod witnesses;
mod zones;
