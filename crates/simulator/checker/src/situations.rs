//! The names of the situations that a search can reach.

/// An entry is committed.
pub const COMMITTED: &str = "an entry is committed";
/// An entry is committed by a leader of a later term.
pub(crate) const COMMITTED_OLD: &str = "an entry of an older term is committed";
/// A leader commits an entry that is not durable on its own disk.
pub(crate) const COMMITTED_EARLY: &str = "a leader commits before its own copy is durable";
/// A client's entry is accepted.
pub(crate) const PROPOSED: &str = "a proposal is accepted";
/// A follower rejects an append.
pub(crate) const REJECTED: &str = "an append is rejected";
/// A follower has removed conflicting entries from its disk.
pub const TRUNCATED: &str = "a truncation becomes durable";
/// A member crashes while a write is in flight.
pub(crate) const WRITE_LOST: &str = "a crash loses a write";
/// An old leader still leads when the next leader is elected.
pub(crate) const TWO_LEADERS: &str = "two leaders, of two terms";
/// A second leader is elected.
pub(crate) const SECOND_TERM: &str = "two terms had a leader";
/// A membership change is committed.
pub(crate) const CHANGED: &str = "a membership change is committed";
/// A joint membership and its successor are committed.
pub(crate) const JOINT_LEFT: &str = "a joint membership is left";
/// A leader that was removed from the membership still leads.
pub(crate) const LEADER_REMOVED: &str = "a leader is not a voter";
/// A follower has replaced its log by a snapshot.
pub const INSTALLED: &str = "a snapshot is installed";
/// A follower sends a snapshot on the leader's behalf.
pub(crate) const DELEGATED: &str = "a follower sends a snapshot";
/// A snapshot covers the beginning of a log.
pub const COMPACTED: &str = "a log is compacted";
/// A read is answered.
pub const READ: &str = "a read is served";
/// A leader holds a lease.
pub(crate) const LEASED: &str = "a lease is held";
/// A leadership transfer has ended.
pub const TRANSFERRED: &str = "a transfer ends";
/// After the first leader, the member with the first rank is elected.
pub(crate) const RANKED_FIRST: &str = "the member with the first rank is elected";
/// After the first leader, a member with a later rank is elected.
pub(crate) const RANKED_LATER: &str = "a member with a later rank is elected";
/// A member that lost its disk is a voter again.
pub(crate) const READMITTED: &str = "a member that lost its disk votes again";
/// A candidate has timed out, and may still get the votes of its term.
pub(crate) const AWAITS_VOTES: &str = "a pre-candidate has the vote of another member";
/// The leader of a node's cluster has become a follower, or has restarted, before any later term began.
pub(crate) const LEADERLESS: &str = "the first term has lost its leader";
/// A leader has stopped its heartbeats.
pub(crate) const QUIESCED: &str = "a leader is quiesced";
/// A quiesced leader has not noticed the election of its successor.
pub(crate) const QUIESCED_DEPOSED: &str = "a quiesced leader has a successor";
/// A leader on a host has quiesced without a follower that it cannot reach.
pub(crate) const QUIESCED_WITHOUT: &str = "a quiesced leader has a follower that lacks entries";
/// A leader has ended a quiescence.
pub(crate) const WOKEN: &str = "a leader has woken";
/// A follower expects no heartbeats, although its leader has woken or no longer leads.
pub(crate) const QUIESCED_ALONE: &str = "a follower is quiesced, and its leader is not";
