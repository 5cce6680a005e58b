//! The facts that a host reports about each of its members. Reading them wakes no group.

use driftless_node::raft::{GroupId, Index, LogTerms, Membership, NodeId, Position, Term};

/// A member that its host has been told to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberReport {
    pub(crate) group: GroupId,
    pub(crate) id: NodeId,
    pub(crate) state: MemberState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has stopped or could not start, for this reason.
    Stopped(String),
    Running(Running),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Running {
    pub(crate) term: Term,
    /// The leader, if it is this member or is connected to it.
    pub(crate) leader: Option<NodeId>,
    /// The other voters to which it has no link.
    pub(crate) unreached: Vec<NodeId>,
    pub(crate) applied: Index,
    pub(crate) is_low_on_space: bool,
    pub(crate) log: LogFacts,
}

/// The end of a member's log: enough to compare it with the logs of other members.
///
/// # Invariants
///
/// Neither list is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogFacts {
    pub(crate) integrity: Integrity,
    /// The last entry that is known to be committed, and then the last entry of each later range with one term.
    pub(crate) ends: Vec<Position>,
    /// The membership at the commit index, and then all later ones. An earlier one may precede them.
    pub(crate) memberships: Vec<Membership>,
}

/// Whether a member still has all that it has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Integrity {
    Intact,
    /// It has a new disk, and is not re-admitted yet.
    NewDisk,
    Damaged,
}

impl MemberState {
    /// The reason may quote a panic of the application. It becomes one short line.
    pub(crate) fn stopped(why: &str) -> Self {
        const CHARACTERS_MAX: usize = 300;
        Self::Stopped(
            why.chars()
                .take(CHARACTERS_MAX)
                .map(|it| if it.is_control() { ' ' } else { it })
                .collect(),
        )
    }
}

impl LogFacts {
    pub(crate) fn of(log: &LogTerms, commit_index: Index, integrity: Integrity) -> Self {
        let commit_index = commit_index.clamp(log.base().index, log.last().index);
        let mut ends = vec![log.position_at(commit_index).unwrap_or(log.base())];
        for run in log.runs().iter().filter(|run| run.last > commit_index) {
            ends.push(Position { term: run.term, index: run.last });
        }
        let mut memberships = vec![log.membership_at(commit_index).clone()];
        for entry in log.memberships().iter().filter(|entry| entry.index > commit_index) {
            memberships.push(entry.membership.clone());
        }
        Self { integrity, ends, memberships }
    }

    pub(crate) fn committed(&self) -> Position {
        self.ends[0]
    }

    pub(crate) fn last(&self) -> Position {
        *self.ends.last().expect("the list is not empty")
    }

    /// The membership in force.
    pub(crate) fn membership(&self) -> &Membership {
        self.memberships.last().expect("the list is not empty")
    }

    /// Whether the log has this entry, or a committed entry in its place.
    pub(crate) fn covers(&self, position: Position) -> bool {
        let end = self.ends.iter().find(|end| end.index >= position.index);
        position.index <= self.committed().index || end.is_some_and(|end| end.term == position.term)
    }

    /// Whether this log of the member `id` is known to have the payloads of its entries.
    pub(crate) fn has_data(&self, id: NodeId) -> bool {
        self.last_membership_with(id).is_some_and(|members| !members.is_witness(id))
    }

    /// Whether this log is known to have each committed entry that the member `id` has ever acknowledged. After a
    /// re-admission, that holds only once the member is a voter again. A log that does not name its member proves nothing.
    pub(crate) fn remembers(&self, id: NodeId) -> bool {
        self.integrity == Integrity::Intact
            && self.last_membership_with(id).is_some_and(|members| {
                members.is_voter(id) || !members.readmitted.contains_key(&id)
            })
    }

    /// A leader that removes itself is not in the last membership of its log.
    pub(crate) fn last_membership_with(&self, id: NodeId) -> Option<&Membership> {
        self.memberships.iter().rfind(|members| members.contains(id))
    }
}
