//! Chooses the log from which a group continues after it has lost its majority.

use crate::directory::host_of;
use crate::report::{Integrity, LogFacts};
use crate::summary::name_hosts;
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;
use std::fmt;

/// The chosen member, and the risks of that choice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// The member with the most up-to-date log.
    pub member: NodeId,
    /// Whether the members that are gone could commit entries without the others.
    pub may_lose_commands: bool,
    /// The hosts whose logs end with entries that the chosen log lacks.
    pub conflicts: Vec<NodeId>,
}

impl Survivor {
    /// Chooses among the logs of the surviving members. `None` if none of them has data.
    pub(crate) fn among(mut logs: BTreeMap<NodeId, &LogFacts>) -> Option<Self> {
        logs.retain(|id, log| log.has_data(*id));
        // A log with a higher term can lack an entry that a still later leader has committed (Figure 8).
        let committed =
            logs.values().map(|log| log.committed()).max_by_key(|position| position.index)?;
        let complete = logs.iter().filter(|(_, log)| log.covers(committed));
        let (&member, chosen) = complete.max_by_key(|(_, log)| (log.last(), log.committed()))?;

        // A re-admitted member has all that it had acknowledged only once it is a voter again.
        let remembers = |id| {
            logs.get(&id).is_some_and(|log| {
                log.integrity == Integrity::Intact && log.membership().is_voter(id)
            })
        };
        let may_lose_commands =
            chosen.memberships.iter().any(|members| members.is_quorum(|id| !remembers(id)));
        let conflicting = logs.iter().filter(|(_, log)| !chosen.covers(log.last()));
        Some(Self {
            member,
            may_lose_commands,
            conflicts: conflicting.map(|(id, _)| host_of(*id)).collect(),
        })
    }
}

impl fmt::Display for Survivor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let risk =
            if self.may_lose_commands { "MAY LOSE its last commands" } else { "loses no command" };
        write!(f, "{risk}, and continues from host {}", host_of(self.member).0)?;
        if !self.conflicts.is_empty() {
            write!(f, "; CONFLICTING entries on {} are dropped", name_hosts(&self.conflicts))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_node::raft::{Membership, Position};

    /// Each log has the term and the index of its last committed entry, and then those of its later ranges.
    fn choose(logs: &[&[(u64, u64)]]) -> Survivor {
        let facts = |ends: &&[(u64, u64)]| LogFacts {
            integrity: Integrity::Intact,
            ends: ends.iter().map(|&(term, index)| Position::new(term, index)).collect(),
            memberships: vec![Membership::of((1..=5).map(NodeId))],
        };
        let logs: Vec<LogFacts> = logs.iter().map(facts).collect();
        Survivor::among((1..).map(NodeId).zip(&logs).collect()).unwrap()
    }

    #[test]
    fn the_higher_term_wins_over_the_longer_log() {
        let expected =
            Survivor { member: NodeId(1), may_lose_commands: true, conflicts: vec![NodeId(2)] };
        assert_eq!(choose(&[&[(1, 1), (3, 2)], &[(1, 1), (2, 9)]]), expected);
    }

    #[test]
    fn a_committed_entry_wins_over_the_higher_term() {
        assert_eq!(choose(&[&[(2, 2)], &[(1, 1), (3, 2)]]).member, NodeId(1));
    }

    #[test]
    fn a_majority_loses_nothing() {
        let expected =
            Survivor { member: NodeId(2), may_lose_commands: false, conflicts: Vec::new() };
        assert_eq!(choose(&[&[(1, 3)], &[(1, 1), (1, 4)], &[(1, 2)]]), expected);
    }
}
