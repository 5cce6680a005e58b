//! The state of a cluster in sentences, for the description of a failure.

use driftless_node::raft::{Change, Membership, Role};
use driftless_node::{Answer, Node};
use driftless_typed::{CallError, Delivery, Done};
use std::fmt::Display;

/// For example "1, 2 and 3", or "none".
pub(crate) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    match &items[..] {
        [] => "none".to_owned(),
        [only] => only.clone(),
        [others @ .., last] => format!("{} and {last}", others.join(", ")),
    }
}

/// The role, the log and the peers of a member, on a line of their own.
pub(crate) fn describe_node(node: &Node) -> String {
    let raft = node.raft();
    let role = match (raft.role(), raft.leader()) {
        (Role::Leader, _) => "leads".to_owned(),
        (_, Some(leader)) => format!("follows member {leader}"),
        (Role::Follower, None) => "knows no leader".to_owned(),
        (Role::PreCandidate | Role::Candidate, None) => "asks for votes".to_owned(),
    };
    format!(
        "\n  Member {} {role} in term {}, and reaches {}. Its log ends at {}; it has stored {}, committed {} and \
         applied {}. {}{}",
        raft.id(),
        raft.term(),
        list(node.reached().keys()),
        raft.last(),
        raft.durable_index(),
        raft.commit_index(),
        node.applied_position().index,
        describe_membership(raft.membership()),
        if node.status().low_space { " Its disk is nearly full." } else { "" },
    )
}

fn describe_membership(membership: &Membership) -> String {
    let Membership { voters, outgoing, learners, witnesses, .. } = membership;
    let mut parts = vec![format!("Its voters are {}", list(voters.iter()))];
    for (name, ids) in
        [("outgoing voters", outgoing), ("learners", learners), ("witnesses", witnesses)]
    {
        if !ids.is_empty() {
            parts.push(format!("{name}: {}", list(ids.iter())));
        }
    }
    parts.join("; ") + "."
}

/// For example "the promotion of member 4 and the removal of member 1".
pub(crate) fn describe_changes(changes: &[Change]) -> String {
    if changes.is_empty() {
        return "a change of an address".to_owned();
    }
    list(changes.iter().map(|change| match change {
        Change::AddVoter(id) => format!("the addition of voter {id}"),
        Change::AddLearner(id) => format!("the addition of learner {id}"),
        Change::AddWitness(id) => format!("the addition of witness {id}"),
        Change::Promote(id) => format!("the promotion of member {id}"),
        Change::Demote(id) => format!("the demotion of member {id}"),
        Change::Remove(id) => format!("the removal of member {id}"),
        Change::Readmit { id, .. } => format!("the re-admission of member {id}"),
        _ => "another change".to_owned(),
    }))
}

/// Continues the words "member 1 answers with".
pub(crate) fn describe_answer(answer: &Answer) -> String {
    match answer {
        Answer::Applied { position, .. } => format!("the reply to entry {position}"),
        Answer::ReadReady => "the permission to read".to_owned(),
        Answer::Changed => "the confirmation of a change".to_owned(),
        Answer::Transferred => "the confirmation of a transfer".to_owned(),
        Answer::Replied(reply) => format!("{} bytes from the leader", reply.len()),
        Answer::Refused(error) => format!("the error \"{error}\""),
    }
}

/// The events, the gap or the error that a subscriber has received.
pub(crate) fn describe_delivery(delivery: &Result<Delivery, CallError>) -> String {
    match delivery {
        Ok(Delivery { through, events: Some(events), .. }) => {
            format!("{} events through step {through}", events.len())
        }
        Ok(Delivery { through, events: None, .. }) => format!("a gap through step {through}"),
        Err(error) => format!("the error \"{error}\""),
    }
}

/// The result that a remote client has got.
pub(crate) fn describe_call(done: &Done) -> String {
    match &done.result {
        Ok(reply) => format!("call {} returns {} bytes", done.key, reply.len()),
        Err(error) => format!("call {} fails: {error}", done.key),
    }
}
