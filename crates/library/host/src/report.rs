//! The facts that a host reports about itself and its members. Reading them wakes no group.

use driftless_node::health::StateProblem;
use driftless_node::raft::{GroupId, Index, LogTerms, Membership, NodeId, Position, Term, Zone};
use std::collections::BTreeMap;
use std::ops::Range;

/// The answer of a host to a survey.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostReport {
    /// The members that run or have stopped. Those that are still starting are missing.
    pub(crate) members: Vec<MemberReport>,
    pub(crate) facts: HostFacts,
}

/// The facts about a host itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostFacts {
    /// The zones of this host, and of the hosts that have connected to it since its start.
    pub(crate) zones: BTreeMap<NodeId, Zone>,
    pub(crate) machines: Vec<MachineRange>,
    /// The versions of their state machines that its groups have agreed on, unless they are 0.
    pub(crate) agreed: BTreeMap<GroupId, u32>,
    /// Each text continues the words "host 3".
    pub(crate) problems: Vec<String>,
    pub(crate) commit_zones_min: u32,
    /// The results of the comparisons that its members know, for themselves and for other members.
    pub(crate) state_problems: Vec<(GroupId, NodeId, StateProblem)>,
}

/// The groups for which a program has one kind of state machine. The first range that contains a group decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineRange {
    /// The IDs of the groups.
    pub groups: Range<u64>,
    /// The newest version of the state machine, or `u32::MAX` if only a running machine knows it.
    pub version: u32,
}

impl HostFacts {
    /// Whether the program is known to lack the state machine of `group`, or its version `agreed`.
    pub(crate) fn is_too_old_for(&self, group: GroupId, agreed: u32) -> bool {
        let machine = self.machines.iter().find(|machine| machine.groups.contains(&group.0));
        !self.machines.is_empty() && machine.is_none_or(|machine| machine.version < agreed)
    }
}

/// A member that its host has been told to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberReport {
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
