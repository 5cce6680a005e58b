//! Mutations of membership changes, reads, leases, snapshots and witnesses.

use super::Mutation;
use super::replication::commit;
use driftless_raft::{
    Effect, Effects, Index, Input, LogTerms, Membership, Message, Moment, NodeId, NodeSet, Raft,
    Role, TermRange, Ticket,
};

/// Executes a step with one of the mutations of this file. Returns false if the mutation is not one
/// of them, or does not affect this input.
pub(super) fn step(
    mutation: Mutation,
    raft: &mut Raft,
    moment: Moment,
    input: &Input,
    effects: &mut Effects,
) -> bool {
    let me = raft.id();
    match mutation {
        Mutation::JointOverUnion if raft.membership().is_joint() => {
            let union = Membership::of(raft.membership().every_voter());
            let joint = replace_in_force(raft, union);
            raft.step(moment, input.clone(), effects);
            if raft.membership().outgoing.is_empty() && !effects.list.iter().any(changes) {
                replace_in_force(raft, joint);
            }
        }
        Mutation::ChangesBeforeOwnTerm if matches!(input, Input::ChangeMembership { .. }) => {
            return without_term_start(raft, moment, input, effects);
        }
        Mutation::ChangesTwice if matches!(input, Input::ChangeMembership { .. }) => {
            let (commit_index, last_applied) = (raft.commit_index(), raft.last_applied());
            let last = raft.last().index;
            raft.state_mut().hard_state.commit_index = last;
            *raft.state_mut().last_applied = last.next();
            raft.step(moment, input.clone(), effects);
            raft.state_mut().hard_state.commit_index = commit_index;
            *raft.state_mut().last_applied = last_applied;
            for effect in &mut effects.list {
                if let Effect::Persist(persist) = effect {
                    persist.hard_state.commit_index = commit_index;
                }
            }
        }
        Mutation::KeepsCutMembership => {
            let (in_force, at) = (raft.membership().clone(), raft.log_terms().membership_index());
            raft.step(moment, input.clone(), effects);
            if raft.log_terms().membership_index() < at {
                replace_in_force(raft, in_force);
            }
        }
        Mutation::CountsLearners | Mutation::CountsRemovedLeader => {
            raft.step(moment, input.clone(), effects);
            let membership = raft.membership().clone();
            commit_by(raft, |id, held| {
                let learner =
                    mutation == Mutation::CountsLearners && membership.learners.contains(&id);
                let leader = mutation == Mutation::CountsRemovedLeader && id == me;
                (membership.is_voter(id) || learner || leader).then_some(held)
            });
        }
        Mutation::MedianUnsorted => {
            raft.step(moment, input.clone(), effects);
            let mut first = true;
            // The leader comes first, then the followers by ID, so the first follower is in the middle.
            commit_by(raft, |id, held| {
                let middle = id != me && std::mem::take(&mut first);
                middle.then_some(held)
            });
        }
        Mutation::ReadsAlone => {
            raft.step(moment, input.clone(), effects);
            let commit_index = raft.commit_index();
            if let (Input::Read { id, .. }, Some(mut leader)) = (input, raft.state_mut().leader)
                && commit_index >= *leader.term_start()
            {
                effects.push(Effect::ReadReady { id: *id, index: commit_index });
            }
        }
        #[cfg(test)]
        Mutation::ReadsWhileQuiesced if raft.is_quiesced() => {
            return step(Mutation::ReadsAlone, raft, moment, input, effects);
        }
        Mutation::ReadsBeforeOwnTerm => {
            return without_term_start(raft, moment, input, effects);
        }
        Mutation::LeaseOverTransfer => {
            raft.step(moment, input.clone(), effects);
            if let Some(mut leader) = raft.state_mut().leader {
                leader.restore_lease();
                if effects.list.iter().any(hands_over) {
                    leader.forget_transfer();
                }
            }
        }
        Mutation::LeaseOverPause if matches!(input, Input::Paused) => {}
        Mutation::SnapshotOverNewer => {
            if let Input::Receive { message: Message::InstallSnapshot { last, .. }, .. } = input
                && last.index <= raft.commit_index()
            {
                let mut log = LogTerms::of(raft.log_terms().membership_at(last.index).clone());
                log.append(TermRange { term: last.term, first: Index(1), last: Index(1) });
                *raft.state_mut().log = log;
                raft.state_mut().hard_state.commit_index = last.index.previous();
            }
            raft.step(moment, input.clone(), effects);
        }
        Mutation::CompletesByIndex => {
            let before = records(raft);
            raft.step(moment, input.clone(), effects);
            let end = raft.last().index;
            let mut outbox = raft.state_mut().outbox;
            for (ticket, last) in outbox.records() {
                let trusted = before.iter().find(|(known, _)| *known == ticket);
                *last = trusted.map_or(*last, |(_, trusted)| *trusted.max(last));
            }
            *outbox.durable_index() = end.min(*outbox.durable_index());
        }
        Mutation::NeverProbesAgain => {
            let message =
                matches!(input, Input::Receive { message: Message::AppendRejected { .. }, .. });
            if !message {
                raft.step(moment, input.clone(), effects);
            }
        }
        Mutation::WitnessGetsUnsynced => {
            with_witnesses_as_data_members(raft, moment, input, effects);
        }
        Mutation::WitnessGetsUnshared => {
            if let Some(mut leader) = raft.state_mut().leader {
                leader.mark_out_of_sync();
            }
            return false;
        }
        Mutation::WitnessGetsLeaving => {
            let leaves = !raft.membership().voters.contains(&me);
            let done = match input {
                Input::Persisted { ticket } => {
                    let lasts = records(raft).into_iter();
                    lasts.take_while(|(other, _)| other <= ticket).map(|(_, last)| last).last()
                }
                _ => None,
            };
            if !leaves || done.unwrap_or(raft.durable_index()) < raft.last().index {
                return false;
            }
            with_witnesses_as_data_members(raft, moment, input, effects);
        }
        Mutation::VotesWithoutMemory => {
            *raft.state_mut().replacement = None;
            raft.step(moment, input.clone(), effects);
        }
        _ => return false,
    }
    true
}

/// A step in which the leader treats witnesses as data members, and sends them the whole log.
fn with_witnesses_as_data_members(
    raft: &mut Raft,
    moment: Moment,
    input: &Input,
    effects: &mut Effects,
) {
    let (at, in_force) = (raft.log_terms().membership_index(), raft.membership().clone());
    let without = Membership { witnesses: NodeSet::NONE, ..in_force.clone() };
    replace_in_force(raft, without);
    raft.step(moment, input.clone(), effects);
    if raft.log_terms().membership_index() == at {
        replace_in_force(raft, in_force);
    }
}

/// Commits the entries that a majority stores. Counts only the members for which `counts` returns
/// an index.
fn commit_by(raft: &mut Raft, mut counts: impl FnMut(NodeId, Index) -> Option<Index>) {
    if raft.role() != Role::Leader {
        return;
    }
    let followers = raft.followers().map(|(id, progress)| (id, progress.match_index()));
    let members = std::iter::once((raft.id(), raft.durable_index())).chain(followers);
    let mut held: Vec<Index> = members.filter_map(|(id, held)| counts(id, held)).collect();
    held.sort_unstable_by(|one, other| other.cmp(one));
    let needed = if held.len() == 1 { 1 } else { raft.membership().voters.len() / 2 + 1 };
    let Some(&index) = held.get(needed - 1) else { return };
    if raft.log_terms().term_at(index) == Some(raft.term()) {
        commit(raft, index);
    }
}

/// A step in which the leader considers all entries to be of its own term. Returns false if this
/// member is not the leader.
fn without_term_start(
    raft: &mut Raft,
    moment: Moment,
    input: &Input,
    effects: &mut Effects,
) -> bool {
    let Some(mut leader) = raft.state_mut().leader else { return false };
    let term_start = std::mem::take(leader.term_start());
    raft.step(moment, input.clone(), effects);
    if let Some(mut leader) = raft.state_mut().leader {
        *leader.term_start() = term_start;
    }
    true
}

/// Replaces the membership that is in effect, and returns the previous membership.
fn replace_in_force(raft: &mut Raft, membership: Membership) -> Membership {
    let log = raft.state_mut().log;
    let mut first = log.membership_at(log.base().index).clone();
    let mut entries = log.memberships().to_vec();
    let in_force = entries.last_mut().map_or(&mut first, |entry| &mut entry.membership);
    let replaced = std::mem::replace(in_force, membership);
    let mut altered = LogTerms::new(log.base(), first);
    for &run in log.runs() {
        altered.append(run);
    }
    for entry in entries {
        altered.append_membership(entry);
    }
    *log = altered;
    replaced
}

/// The records in flight, and the index up to which the log is durable after each of them.
fn records(raft: &mut Raft) -> Vec<(Ticket, Index)> {
    raft.state_mut().outbox.records().map(|(ticket, last)| (ticket, *last)).collect()
}

fn changes(effect: &Effect) -> bool {
    matches!(effect, Effect::MembershipChanged { .. })
}

fn hands_over(effect: &Effect) -> bool {
    matches!(effect, Effect::Send { message: Message::TimeoutNow { .. }, .. })
}
