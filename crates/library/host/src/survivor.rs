//! Chooses the log from which a group continues after it has lost its majority, and says what the surviving logs prove.

use crate::metadata::host_of;
use crate::report::LogFacts;
use crate::summary::name_hosts;
use driftless_node::raft::{Membership, NodeId};
use std::collections::BTreeMap;
use std::fmt;

#[cfg(test)]
mod tests;

/// The chosen member, and the risks of that choice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// The member with the most up-to-date log.
    pub member: NodeId,
    pub(crate) risk: Risk,
    /// The hosts whose logs end with entries that the chosen log lacks.
    pub conflicts: Vec<NodeId>,
}

/// How the group could have committed an entry that the chosen log lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Risk {
    /// It could not.
    None,
    /// Only after a change of the voters that the chosen log lacks too.
    MissedChange,
    /// The other members were a majority.
    MissedCommands,
}

impl Survivor {
    /// Chooses among the logs of the surviving members. `None` if no member has data and `is_eligible`.
    pub(crate) fn among(
        logs: &BTreeMap<NodeId, &LogFacts>,
        is_eligible: impl Fn(NodeId) -> bool,
    ) -> Option<Self> {
        let with_data = logs.iter().filter(|(id, log)| log.has_data(**id));
        let eligible = with_data.clone().filter(|(id, _)| is_eligible(**id));
        // A log with a higher term can lack an entry that a still later leader has committed (Figure 8).
        let committed = eligible
            .clone()
            .map(|(_, log)| log.committed())
            .max_by_key(|position| position.index)?;
        let complete = eligible.filter(|(_, log)| log.covers(committed));
        let (&member, chosen) = complete.max_by_key(|(_, log)| (log.last(), log.committed()))?;
        let conflicting = with_data.filter(|(_, log)| !chosen.covers(log.last()));
        Some(Self {
            member,
            risk: Risk::of(chosen, logs),
            conflicts: conflicting.map(|(id, _)| host_of(*id)).collect(),
        })
    }

    /// `false` if the surviving logs prove that the chosen log has all committed entries.
    pub fn may_lose_commands(&self) -> bool {
        self.risk != Risk::None
    }
}

impl Risk {
    /// Nothing is lost if the survivors could elect a candidate with the chosen log.
    ///
    /// # Proof
    ///
    /// A survivor would vote for that candidate if it remembers its acknowledgements, and its own log is not more
    /// up-to-date (§5.4.1). A candidate counts the votes in the last membership of its log, committed or not: both sets
    /// of a joint membership, witnesses too, and no learners. It need not be a voter itself (thesis §4.2.2). With a
    /// quorum, it would lead a term after all terms so far. By Leader Completeness (§5.4.3), its log then has all
    /// committed entries, whichever changes of members the other logs contain.
    ///
    /// It is not enough that the other members are no quorum, because a leader uses a membership before any follower
    /// has it. The leader 2 of {1, 2} commits the change to {2} alone. Members 2 and 4 leave the joint membership of
    /// {1, 2, 3} and {1, 2, 4} without 1 and 3.
    ///
    /// But suppose that the chosen log lacks no change of the voters. An entry after its commit index was then committed
    /// by a majority of the `voters` of one of its memberships, which for a joint membership are also those of its
    /// successor. If each such majority includes a survivor that would vote, that survivor has the entry. So has the chosen
    /// log, which is at least as up-to-date.
    ///
    /// Like Raft itself, both arguments assume that no disk is an old copy, and that no other recovery has dropped the survivors.
    fn of(chosen: &LogFacts, logs: &BTreeMap<NodeId, &LogFacts>) -> Self {
        let would_vote =
            |id| logs.get(&id).is_some_and(|log| log.remembers(id) && log.last() <= chosen.last());
        let others_are_majority = |members: &Membership| {
            Membership::of(members.voters.iter().copied()).is_quorum(|id| !would_vote(id))
        };
        if chosen.membership().is_quorum(would_vote) {
            Self::None
        } else if chosen.memberships.iter().any(others_are_majority) {
            Self::MissedCommands
        } else {
            Self::MissedChange
        }
    }
}

impl fmt::Display for Survivor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = host_of(self.member).0;
        let missed = match self.risk {
            Risk::None => None,
            Risk::MissedChange => Some("change of the voters"),
            Risk::MissedCommands => Some("acknowledged command"),
        };
        match missed {
            None => write!(f, "loses no command, and continues from host {host}")?,
            Some(missed) => write!(
                f,
                "MAY LOSE its last commands, and continues from host {host}; nothing is lost if that host has missed no {missed}"
            )?,
        }
        if !self.conflicts.is_empty() {
            write!(f, "; CONFLICTING entries on {} are dropped", name_hosts(&self.conflicts))?;
        }
        Ok(())
    }
}
