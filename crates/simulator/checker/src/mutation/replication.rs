//! Mutations of elections and replication.

use super::Mutation;
use driftless_raft::{
    Effect, Effects, Index, Input, Message, Moment, Persist, Position, Raft, Restored, Role,
    Source, Term,
};

/// Executes a step with one of the mutations of this file. Others have no effect here.
pub(super) fn step(
    mutation: Mutation,
    raft: &mut Raft,
    moment: Moment,
    mut input: Input,
    effects: &mut Effects,
) {
    let is_empty = matches!(
        &input,
        Input::Receive { message: Message::Append { runs, .. }, .. } if runs.is_empty()
    );
    let appended = match &input {
        Input::Receive { message: Message::Append { leader_commit, .. }, .. } => {
            Some(*leader_commit)
        }
        _ => None,
    };
    before_step(mutation, raft, &mut input);
    raft.step(moment, input, effects);
    match mutation {
        Mutation::CommitsOldTerm => {
            let held = quorum_index(raft, raft.durable_index());
            commit(raft, held.unwrap_or_default());
        }
        Mutation::CountsItselfVolatile => {
            let held = quorum_index(raft, raft.last().index);
            if let Some(held) =
                held.filter(|&held| raft.log_terms().term_at(held) == Some(raft.term()))
            {
                commit(raft, held);
            }
        }
        Mutation::CommitsWithoutMin => {
            let accepted = !effects.list.iter().any(rejects) && raft.leader().is_some();
            if let Some(leader_commit) = appended.filter(|_| accepted) {
                commit(raft, leader_commit.min(raft.last().index));
            }
        }
        Mutation::AppliesVolatile if raft.commit_index() > raft.last_applied() => {
            *raft.state_mut().last_applied = raft.commit_index();
            effects.push(Effect::Apply { through: raft.last_applied() });
        }
        Mutation::VoteNotDurable => {
            send_early(raft, effects, |message| matches!(message, Message::VoteReply { .. }));
        }
        Mutation::AsksBeforeDurable => {
            send_early(raft, effects, |message| matches!(message, Message::RequestVote { .. }));
        }
        Mutation::AcknowledgesVolatile if !is_empty => send_early(raft, effects, is_stored),
        Mutation::EmptyAcknowledgesVolatile if is_empty => send_early(raft, effects, is_stored),
        Mutation::AcknowledgesOwnLast => {
            let own_last = raft.last().index;
            let sent = effects.list.iter_mut().filter_map(|effect| match effect {
                Effect::Send { message, .. } => Some(message),
                _ => None,
            });
            // Sent now, or when the newest record is durable.
            sent.chain(raft.state_mut().outbox.newest_messages()).for_each(|message| {
                if let Message::AppendStored { last, .. } = message {
                    *last = own_last.max(*last);
                }
            });
        }
        _ => {}
    }
}

/// Alters the input, or the state before the step.
fn before_step(mutation: Mutation, raft: &mut Raft, input: &mut Input) {
    let Input::Receive { from, message } = input else { return };
    match (mutation, message) {
        (Mutation::DelegateLeads, Message::InstallSnapshot { leader, .. }) => *leader = *from,
        (Mutation::VotesTwice, Message::RequestVote { term, .. })
            if *term == raft.term() && raft.role() != Role::Leader =>
        {
            raft.state_mut().hard_state.voted_for = None;
        }
        (Mutation::ComparesLengths, Message::RequestVote { last_log, term, .. }) => {
            let longer = last_log.index >= raft.last().index;
            let term = if longer { Term(term.0 - 1) } else { Term(0) };
            *last_log = Position { term, index: last_log.index };
        }
        (Mutation::CutsWithoutConflict, Message::Append { term, prev_log, runs, .. }) => {
            let last_new = runs.last().map_or(prev_log.index, |run| run.last);
            if *term >= raft.term()
                && raft.log_terms().contains(*prev_log)
                && last_new < raft.last().index
                && !runs.is_empty()
            {
                raft.state_mut().log.truncate_from(last_new.next());
                raft.state_mut().outbox.write_truncation(last_new.next());
            }
        }
        (Mutation::RejectionMatches, Message::AppendRejected { term, prev_log, .. }) => {
            if *term == raft.term()
                && let Some(mut leader) = raft.state_mut().leader
                && let Some(match_index) = leader.match_index(*from)
            {
                *match_index = prev_log.index.max(*match_index);
            }
        }
        _ => {}
    }
}

/// Whether a record contains only a later term: [`Mutation::TermNotDurable`] does not write it.
pub(crate) fn writes_only_a_term(persist: &Persist, disk: &Restored) -> bool {
    persist.source == Source::HardState
        && persist.truncate_from.is_none()
        && persist.hard_state.voted_for.is_none()
        && persist.hard_state.current_term > disk.hard_state.current_term
}

fn is_stored(message: &Message) -> bool {
    matches!(message, Message::AppendStored { .. })
}

fn rejects(effect: &Effect) -> bool {
    matches!(effect, Effect::Send { message: Message::AppendRejected { .. }, .. })
}

/// Sends messages at once, although they should wait for the disk.
fn send_early(raft: &mut Raft, effects: &mut Effects, which: impl Fn(&Message) -> bool) {
    for (to, message) in raft.state_mut().outbox.take_messages(which) {
        effects.push(Effect::Send { to, message });
    }
}

/// The highest index that a quorum stores, if the leader counts its own log up to `own`. `None` if
/// this member does not lead.
fn quorum_index(raft: &Raft, own: Index) -> Option<Index> {
    let held = |id| {
        let follower = raft.followers().find(|(other, _)| *other == id);
        follower.map_or(own, |(_, progress)| progress.match_index())
    };
    (raft.role() == Role::Leader).then(|| raft.membership().quorum_index(held))
}

/// Commits the entries up to `index`.
pub(super) fn commit(raft: &mut Raft, index: Index) {
    let hard_state = raft.state_mut().hard_state;
    hard_state.commit_index = hard_state.commit_index.max(index);
}
