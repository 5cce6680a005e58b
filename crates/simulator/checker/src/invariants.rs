//! The invariants of every state: the safety properties of the paper's Figure 3, and some that fail
//! earlier, before a fault has caused the loss of data.

use crate::coverage::{self, Coverage};
use crate::envelope::member_index;
use crate::history::{History, holds, positions};
use crate::member::Member;
use crate::state::State;
use crate::violation::{Check, Violation, ensure};
use driftless_raft::{Index, NodeId, Position, Raft, Role};

/// Checks a state, and counts the situations that it is in.
pub(crate) fn check(state: &State, coverage: &mut Coverage) -> Result<(), Violation> {
    let members: Vec<&Member> = state.members.iter().map(|member| &*member.value).collect();
    let (history, rules) = (&*state.history.value, &state.rules);
    for (at, one) in members.iter().enumerate() {
        for other in &members[at + 1..] {
            rules.enforce(log_matching(&one.raft, &other.raft))?;
        }
        rules.enforce(history.check_membership(&one.raft))?;
        if one.raft.role() == Role::Leader {
            rules.enforce(history.check_leader(&one.raft))?;
        }
        rules.enforce(acknowledged(one, &members, history))?;
    }
    if history.lost_disks.is_empty() {
        rules.enforce(committed(&members, history))?;
    }
    if rules.witness_in_sync {
        // Without elections no data member is ever out of sync.
        let by_all = state.budget.term_max == 1;
        members.iter().try_for_each(|one| rules.enforce(witness(one, &members, by_all)))?;
    }
    let holders = members.iter().filter(|member| member.raft.has_lease(rules.now())).count();
    rules.enforce(one_lease(holders))?;
    coverage::count(state, &members, coverage);
    Ok(())
}

/// A leader has committed the entries after `before`: a quorum of *its* membership must store them.
/// This is checked at once, because another membership may be in effect later.
pub(crate) fn check_commit<'a>(
    history: &History,
    leader: &Member,
    before: Index,
    member: impl Fn(usize) -> &'a Member,
) -> Check {
    let raft = &leader.raft;
    let is_new = |at: &Position| before < at.index && at.index <= raft.commit_index();
    for position in positions(raft.log_terms()).filter(is_new) {
        let stores = |id: NodeId| {
            let disk = if id == raft.id() { &leader.disk } else { &member(member_index(id)).disk };
            holds(&disk.trail, position) || history.lost_disks.contains(&id)
        };
        let is_durable = raft.membership().is_quorum(stores);
        ensure!(is_durable, CommittedIsDurable, "{position} is committed, and no quorum stores it");
    }
    Ok(())
}

/// No quorum lacks a committed entry. (This does not mean that a quorum stores it: if the
/// membership under which it was committed is truncated, only half of the previous membership may store
/// it.)
fn committed(members: &[&Member], history: &History) -> Check {
    for &(position, _) in &history.committed {
        let lacks = |id: NodeId| !holds(&members[member_index(id)].disk.trail, position);
        let in_force = members.iter().map(|member| member.raft.membership());
        let counting = in_force.chain(history.committed_membership());
        let mut counting = counting.filter(|membership| !membership.voters.is_empty());
        let is_durable = counting.any(|membership| !membership.is_quorum(lacks));
        ensure!(is_durable, CommittedIsDurable, "{position} is committed, and a quorum lacks it");
    }
    Ok(())
}

/// At least one data member stores the last entry of a witness. With `by_all`, all of them do.
/// With too few of them, no member could be elected after the loss of one data member.
fn witness(witness: &Member, members: &[&Member], by_all: bool) -> Check {
    let (id, last) = (witness.raft.id(), witness.disk.trail.last());
    let membership = witness.disk.trail.membership();
    if !membership.is_witness(id) {
        return Ok(());
    }
    let mut others = membership.voters.iter().filter(|&&id| !membership.is_witness(id));
    let stores = |id: &NodeId| holds(&members[member_index(*id)].disk.trail, last);
    ensure!(
        others.clone().any(stores),
        WitnessHoldsNothingAlone,
        "S{id}, a witness, stores {last}, and no data member does"
    );
    ensure!(
        !by_all || others.all(stores),
        WitnessInSync,
        "S{id}, a witness, stores {last}, and not all data members do"
    );
    Ok(())
}

fn one_lease(holders: usize) -> Check {
    ensure!(holders <= 1, OneLease, "{holders} members hold a lease");
    Ok(())
}

/// Logs that contain the same entry are equal up to it.
fn log_matching(one: &Raft, other: &Raft) -> Check {
    let mut agree_below = false;
    let last = other.log_terms().last().index;
    let ours: Vec<Position> =
        positions(one.log_terms()).take_while(|at| at.index <= last).collect();
    for position in ours.into_iter().rev() {
        let is_shared = holds(other.log_terms(), position);
        ensure!(
            is_shared || !agree_below,
            LogMatching,
            "S{} and S{} differ at {position} and agree on a later entry",
            one.id(),
            other.id()
        );
        agree_below |= is_shared;
    }
    Ok(())
}

/// A follower has stored the entries that the leader of its term considers durable there.
fn acknowledged(leader: &Member, members: &[&Member], history: &History) -> Check {
    for (id, progress) in leader.raft.followers() {
        let follower = members[member_index(id)];
        let is_later = follower.disk.hard_state.current_term > leader.raft.term();
        // A leader may not know yet that a disk was lost.
        let known_disk = leader.raft.membership().readmitted.get(&id);
        let is_lost =
            history.lost_disks.contains(&id) && known_disk != follower.disk.replacement.as_ref();
        if is_later || is_lost {
            continue;
        }
        let match_index = progress.match_index();
        let is_stored = match leader.raft.log_terms().position_at(match_index) {
            Some(matched) => holds(&follower.disk.trail, matched),
            None => match_index <= follower.disk.trail.last().index,
        };
        ensure!(
            is_stored,
            AcknowledgedIsDurable,
            "S{} considers entry {match_index} durable on S{id}, but it is not",
            leader.raft.id()
        );
    }
    Ok(())
}
