//! The state of a cluster in sentences, for the description of a failure.

use driftless_node::Node;
use driftless_node::raft::{Membership, Role};
use driftless_typed::internal::Done;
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

/// The result that a remote client has got.
pub(crate) fn describe_call(done: &Done) -> String {
    match &done.result {
        Ok(reply) => format!("call {} returns {} bytes", done.key, reply.len()),
        Err(error) => format!("call {} fails: {error}", done.key),
    }
}
