//! The situations that a search has reached. A search that never reaches the situation that it
//! tests proves nothing.

use crate::member::Member;
use crate::state::{State, member_index};
use driftless_raft::{Index, Membership, NodeId, Position, Role, Term};
use situations as at;
use std::collections::BTreeMap;

/// How often each situation was reached, by its name in [`situations`].
pub type Coverage = BTreeMap<&'static str, u64>;

/// The names of situations.
pub mod situations {
    /// An entry is committed.
    pub const COMMITTED: &str = "an entry is committed";
    /// An entry is committed by a leader of a later term.
    pub const COMMITTED_OLD: &str = "an entry of an older term is committed";
    /// A leader commits an entry that is not durable on its own disk.
    pub const COMMITTED_EARLY: &str = "a leader commits before its own copy is durable";
    /// A client's entry is accepted.
    pub const PROPOSED: &str = "a proposal is accepted";
    /// A follower rejects an append.
    pub const REJECTED: &str = "an append is rejected";
    /// A follower has removed conflicting entries from its disk.
    pub const TRUNCATED: &str = "a truncation becomes durable";
    /// A member crashes while a write is in flight.
    pub const WRITE_LOST: &str = "a crash loses a write";
    /// An old leader still leads when the next one is elected.
    pub const TWO_LEADERS: &str = "two leaders, of two terms";
    /// A second leader is elected.
    pub const SECOND_TERM: &str = "two terms had a leader";
    /// A membership change is committed.
    pub const CHANGED: &str = "a membership change is committed";
    /// A joint membership and the one after it are committed.
    pub const JOINT_LEFT: &str = "a joint membership is left";
    /// A leader that was removed from the membership still leads.
    pub const LEADER_REMOVED: &str = "a leader is not a voter";
    /// A follower has replaced its log by a snapshot.
    pub const INSTALLED: &str = "a snapshot is installed";
    /// A follower sends a snapshot on the leader's behalf.
    pub const DELEGATED: &str = "a follower sends a snapshot";
    /// A snapshot covers the beginning of a log.
    pub const COMPACTED: &str = "a log is compacted";
    /// A read is answered.
    pub const READ: &str = "a read is served";
    /// A leader holds a lease.
    pub const LEASED: &str = "a lease is held";
    /// A leadership transfer has ended.
    pub const TRANSFERRED: &str = "a transfer ends";
    /// After the first leader, the member with the first rank is elected.
    pub const RANKED_FIRST: &str = "the member with the first rank is elected";
    /// After the first leader, a member with a later rank is elected.
    pub const RANKED_LATER: &str = "a member with a later rank is elected";
    /// A member that lost its disk is a voter again.
    pub const READMITTED: &str = "a member that lost its disk votes again";
}

/// Counts the situations that apply to a state.
pub(crate) fn count(state: &State, members: &[&Member], coverage: &mut Coverage) {
    let mut count = |situation, is_reached: bool| {
        *coverage.entry(situation).or_default() += u64::from(is_reached);
    };
    let history = &*state.history.value;
    let leaders = members.iter().filter(|member| member.raft.role() == Role::Leader);
    count(at::TWO_LEADERS, leaders.clone().count() > 1);
    count(at::COMMITTED, !history.committed.is_empty());
    count(
        at::COMMITTED_OLD,
        history.committed.iter().any(|(position, term)| position.term < *term),
    );
    count(
        at::COMMITTED_EARLY,
        leaders.clone().any(|member| member.raft.commit_index() > member.raft.durable_index()),
    );
    count(at::SECOND_TERM, leaders.clone().any(|leader| leader.raft.term() > Term(1)));
    let has_ranks = !state.rules.election_ranks.is_empty();
    let ranked = leaders.clone().filter(|member| member.raft.term() > Term(1) && has_ranks);
    let ranked = ranked.map(|member| member.raft.config().election_rank);
    count(at::RANKED_FIRST, ranked.clone().any(|rank| rank == 0));
    count(at::RANKED_LATER, ranked.clone().any(|rank| rank > 0));
    let is_committed =
        |position: &Position| history.committed.iter().any(|(committed, _)| committed == position);
    let changes = || {
        let changes = history.memberships.iter().filter(|(at, _)| **at != Position::ZERO);
        changes.filter(|(at, _)| is_committed(at)).map(|(_, membership)| membership)
    };
    count(at::CHANGED, changes().next().is_some());
    count(
        at::JOINT_LEFT,
        changes().any(Membership::is_joint) && changes().any(|membership| !membership.is_joint()),
    );
    count(
        at::LEADER_REMOVED,
        leaders.clone().any(|member| !member.raft.membership().is_voter(member.raft.id())),
    );
    let now = state.rules.now();
    count(at::LEASED, members.iter().any(|member| member.raft.has_lease(now)));
    let votes_again = |id: &NodeId| {
        let raft = &members[member_index(*id)].raft;
        raft.can_vote() && raft.commit_index() >= raft.log_terms().membership_index()
    };
    count(at::READMITTED, history.lost_disks.iter().any(votes_again));
    count(
        at::COMPACTED,
        members.iter().any(|member| member.raft.log_terms().base().index > Index(0)),
    );
}
