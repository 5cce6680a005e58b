//! The memberships in all logs: which of them are committed or may still become committed, and
//! whether each member uses the correct membership.

use crate::property::{Check, ensure};
use driftless_node::raft::{Index, LogTerms, Membership, NodeId, Position, Term};
use std::collections::BTreeMap;

/// The membership entries of all logs, by index and term.
#[derive(Debug, Default)]
pub(crate) struct Memberships {
    entries: BTreeMap<Index, Vec<(Term, Membership)>>,
}

impl Memberships {
    /// Records the memberships of a log. Logs that contain the same entry must contain the
    /// same membership.
    pub(crate) fn record(&mut self, member: NodeId, log_terms: &LogTerms) -> Check {
        for entry in log_terms.memberships().iter().rev() {
            let term = log_terms.term_at(entry.index).unwrap_or_default();
            let here = self.entries.entry(entry.index).or_default();
            match here.iter().find(|(known, _)| *known == term) {
                Some((_, membership)) => {
                    ensure!(
                        *membership == entry.membership,
                        LogMatching,
                        "member {member} holds {} at {}^{term}, another member {membership}",
                        entry.membership,
                        entry.index
                    );
                    // Earlier memberships were recorded together with this membership.
                    return Ok(());
                }
                None => here.push((term, entry.membership.clone())),
            }
        }
        Ok(())
    }

    /// The newest committed membership, according to `is_committed` for entries up to
    /// `commit`; `None` for the initial membership.
    pub(crate) fn committed(
        &self,
        commit: Index,
        is_committed: impl Fn(Position) -> bool,
    ) -> Option<(Index, &Membership)> {
        self.entries.range(..=commit).rev().find_map(|(&index, here)| {
            let valid = here.iter().find(|(term, _)| is_committed(Position { term: *term, index }));
            valid.map(|(_, membership)| (index, membership))
        })
    }

    /// All memberships after `commit`; each may still be committed.
    pub(crate) fn uncommitted(&self, commit: Index) -> impl Iterator<Item = &Membership> {
        self.entries.range(commit.next()..).flat_map(|(_, here)| here).map(|(_, it)| it)
    }

    /// Checks that `member` uses the newest membership in its log, committed or not (§6). It takes
    /// effect as soon as it is appended, until it is truncated. Snapshots include it.
    pub(crate) fn check_in_force(
        &self,
        member: NodeId,
        log_terms: &LogTerms,
        initial: &Membership,
        is_committed: impl Fn(Position) -> bool,
    ) -> Check {
        let (base, last) = (log_terms.base().index, log_terms.last().index);
        let newest = self.entries.range(..=last).rev().find_map(|(&index, here)| {
            let valid = |term: Term| {
                let position = Position { term, index };
                // Entries that a snapshot covers are committed.
                if index <= base { is_committed(position) } else { log_terms.contains(position) }
            };
            here.iter().find(|(term, _)| valid(*term)).map(|(_, membership)| membership)
        });
        let wanted = newest.unwrap_or(initial);
        // A member that joined with a snapshot taken before any change has the initial
        // membership.
        ensure!(
            log_terms.membership() == wanted || newest.is_none() && base > Index(0),
            MembershipInForce,
            "member {member}, whose log goes from {} to {}, uses the membership {} instead of \
             {wanted}",
            log_terms.base(),
            log_terms.last(),
            log_terms.membership()
        );
        Ok(())
    }
}
