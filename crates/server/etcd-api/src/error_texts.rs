//! The texts of the errors that our clients tell apart. gRPC codes are too coarse for that.

/// No leader is known.
pub const NO_LEADER: &str = "etcdserver: no leader";
/// Witnesses do not support this request. With this code, clients retry reads at another
/// member.
pub const WITNESS: &str = "driftless: this member is a witness, which votes and holds no data: \
         ask a member that keeps data";
/// Too few members are up for this change.
pub const UNHEALTHY: &str = "etcdserver: unhealthy cluster";
/// Authentication is disabled.
pub const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";
/// Learners do not support this request.
pub const LEARNER: &str = "etcdserver: rpc not supported for learner";
/// The revision has been compacted.
pub const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
/// Members of an earlier version cannot execute the commands for leases.
pub const LEASES_NOT_AGREED: &str = "driftless: leases are available when all members run this version or a newer one, and are \
         connected";
/// Leadership was not transferred in time, but the transfer may still succeed.
pub const TRANSFER_TIMED_OUT: &str = "etcdserver: request timed out, leader transfer took too long";
