//! The situations that a search has reached. A search that never reaches the situation that it
//! tests proves nothing.

use crate::envelope::member_index;
use crate::member::Member;
use crate::profile::Profile;
use crate::situations as at;
use crate::state::State;
use driftless_raft::{Index, Membership, NodeId, Position, Raft, Role, Term};
use std::collections::BTreeMap;

/// How often each situation was reached, by its name in [`situations`](crate::situations).
pub type Coverage = BTreeMap<&'static str, u64>;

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
    let awaits_vote_of = |voter: &&Member| {
        let candidate = voter.raft.hard_state().voted_for.filter(|id| *id != voter.raft.id());
        let candidate = candidate.map(|id| &members[member_index(id)].raft);
        candidate.is_some_and(|raft| {
            raft.role() == Role::PreCandidate
                && raft.term() == voter.raft.term()
                && raft.last().term < raft.term()
        })
    };
    count(at::AWAITS_VOTES, members.iter().any(awaits_vote_of));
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
    if state.profile != Profile::Plain {
        count_of_nodes(members, count);
    }
}

/// Counts the situations of check-quorum and quiescence.
fn count_of_nodes(members: &[&Member], mut count: impl FnMut(&'static str, bool)) {
    let all = || members.iter().map(|member| &member.raft);
    let leaders = || all().filter(|raft| raft.role() == Role::Leader);
    let quiesced = || all().filter(|raft| raft.is_quiesced());
    count(at::LEADERLESS, leaders().next().is_none() && all().all(|raft| raft.term() == Term(1)));
    count(at::QUIESCED, quiesced().next().is_some());
    count(at::WOKEN, all().any(|raft| raft.woke_at().is_some()));
    let has_successor = |old: &Raft| leaders().any(|new| new.term() > old.term());
    count(at::QUIESCED_DEPOSED, quiesced().any(has_successor));
    let is_ahead =
        |raft: &Raft| raft.followers().any(|(_, it)| it.match_index() < raft.last().index);
    count(at::QUIESCED_WITHOUT, quiesced().any(is_ahead));
    let is_quiesced_alone = |raft: &Raft| {
        let has_no_timeout = raft.election_deadline().is_some() && raft.deadline().is_none();
        has_no_timeout && quiesced().all(|leader| raft.leader() != Some(leader.id()))
    };
    count(at::QUIESCED_ALONE, all().any(is_quiesced_alone));
}
