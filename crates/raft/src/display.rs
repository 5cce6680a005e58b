//! Formats messages, memberships and entries for traces, logs and the stories in `tests/`. An
//! entry is `index^term`. Members are S1, S2, … as in the paper's figures.

use crate::effect::{Persist, Source};
use crate::log_terms::{LogTerms, MembershipEntry};
use crate::membership::Membership;
use crate::message::{DelegateReport, Message};
use crate::node_set::NodeSet;
use crate::runs::TermRange;
use crate::types::{NodeId, Position};
use core::fmt;

/// `3^1`, or `3..5^1` for several entries.
impl fmt::Display for TermRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count() {
            1 => write!(f, "{}^{}", self.first, self.term),
            _ => write!(f, "{}..{}^{}", self.first, self.last, self.term),
        }
    }
}

/// `{S1 S2 S3w} + {S4} joint with {S1 S2}`: voters (`w` is a witness), learners, outgoing voters.
impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_set(f, &self.voters)?;
        if !self.learners.is_empty() {
            f.write_str(" + ")?;
            self.write_set(f, &self.learners)?;
        }
        if self.is_joint() {
            f.write_str(" joint with ")?;
            self.write_set(f, &self.outgoing)?;
        }
        Ok(())
    }
}

impl Membership {
    fn write_set(&self, f: &mut fmt::Formatter<'_>, members: &NodeSet) -> fmt::Result {
        f.write_str("{")?;
        for (at, &id) in members.iter().enumerate() {
            let space = if at == 0 { "" } else { " " };
            let witness = if self.is_witness(id) { "w" } else { "" };
            write!(f, "{space}S{id}{witness}")?;
        }
        f.write_str("}")
    }
}

/// The name of the message and its fields.
impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let yes_or_no = |granted: bool| if granted { "yes" } else { "no" };
        match self {
            Self::PreVote { term, last_log } => {
                write!(f, "PreVote term {term}, log up to {}", End(*last_log))
            }
            Self::PreVoteReply { term, granted } => {
                write!(f, "PreVoteReply term {term}, {}", yes_or_no(*granted))
            }
            Self::RequestVote { term, last_log, transfer } => {
                write!(f, "RequestVote term {term}, log up to {}", End(*last_log))?;
                f.write_str(if *transfer { ", leadership transfer" } else { "" })
            }
            Self::VoteReply { term, vote_granted } => {
                write!(f, "VoteReply term {term}, {}", yes_or_no(*vote_granted))
            }
            Self::Append { term, prev_log, runs, memberships, leader_commit, round } => {
                write!(f, "Append term {term}, after {}", End(*prev_log))?;
                f.write_str(if runs.is_empty() { "" } else { ":" })?;
                write_entries(f, runs, memberships)?;
                write!(f, ", commit {leader_commit}, round {round}")
            }
            Self::AppendHeard { term, round } => {
                write!(f, "AppendHeard term {term}, round {round}")
            }
            Self::AppendStored { term, last } => {
                write!(f, "AppendStored term {term}, up to {last}")
            }
            Self::AppendRejected { term, prev_log, hint, .. } => {
                let (prev_log, hint) = (End(*prev_log), End(*hint));
                write!(f, "AppendRejected term {term}, no {prev_log}, try {hint}")
            }
            Self::InstallSnapshot { term, last, .. } => {
                write!(f, "InstallSnapshot term {term}, up to {last}")
            }
            Self::DelegateSnapshot { term, to, least, resume: (snapshot, bytes) } => {
                write!(f, "DelegateSnapshot term {term}: one up to {least} for S{to}")?;
                match bytes {
                    0 => Ok(()),
                    _ => write!(f, ", from byte {bytes} of that up to {snapshot}"),
                }
            }
            Self::RecallSnapshot { term, to } => {
                write!(f, "RecallSnapshot term {term}, for S{to}")
            }
            Self::DelegateReport { term, to, report } => match report {
                DelegateReport::Progress { snapshot, received } => {
                    write!(f, "DelegateReport term {term}: S{to} has ")?;
                    write!(f, "{received} bytes up to {snapshot}")
                }
                DelegateReport::Ended(outcome) => {
                    write!(f, "DelegateReport term {term}: {outcome:?} to S{to}")
                }
            },
            Self::TimeoutNow { term } => write!(f, "TimeoutNow term {term}"),
            Self::Quiesce { term } => write!(f, "Quiesce term {term}"),
            Self::Read { id } => write!(f, "Read {id}"),
            Self::ReadReply { id, index: Some(index) } => {
                write!(f, "ReadReply {id}: index {index}")
            }
            Self::ReadReply { id, index: None } => write!(f, "ReadReply {id}: refused"),
        }
    }
}

/// The changes that the record makes on disk.
impl fmt::Display for Persist {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term {}, ", self.hard_state.current_term)?;
        match self.hard_state.voted_for {
            Some(NodeId(id)) => write!(f, "vote for S{id}")?,
            None => f.write_str("no vote")?,
        }
        if let Some(from) = self.truncate_from {
            write!(f, ", truncate from {from}")?;
        }
        if let Source::Snapshot { last, .. } = self.source {
            write!(f, ", snapshot up to {last}")?;
        }
        f.write_str(if self.runs.is_empty() { "" } else { ", append" })?;
        write_entries(f, &self.runs, &self.memberships)
    }
}

/// `[snapshot up to 2^1] 3..5^1 6^2`
impl fmt::Display for LogTerms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has_snapshot = self.base() != Position::ZERO;
        if has_snapshot {
            write!(f, "[snapshot up to {}]", self.base())?;
        } else if self.is_empty() {
            f.write_str("(empty)")?;
        }
        for (at, run) in self.runs().iter().enumerate() {
            let space = if at > 0 || has_snapshot { " " } else { "" };
            write!(f, "{space}{run}")?;
        }
        Ok(())
    }
}

/// ` 1..2^1 3^2, 3 is {S1 S2}`
fn write_entries(
    f: &mut fmt::Formatter<'_>,
    runs: &[TermRange],
    memberships: &[MembershipEntry],
) -> fmt::Result {
    runs.iter().try_for_each(|run| write!(f, " {run}"))?;
    memberships.iter().try_for_each(|entry| write!(f, ", {} is {}", entry.index, entry.membership))
}

/// The last entry of a log, which may be empty.
struct End(Position);

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == Position::ZERO { f.write_str("the start") } else { self.0.fmt(f) }
    }
}
