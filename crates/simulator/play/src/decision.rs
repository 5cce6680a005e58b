//! A decision of the algorithm, with its reason and the rule behind it.

use crate::view::{object, position, servers};
use driftless_raft::{
    ChangeRefusal, Index, NodeId, Note, Position, Raft, Role, Term, TransferRefusal, VoteRefusal,
};
use serde_json::{Value, json};
use std::fmt;

/// A member before an input.
pub(crate) struct Before {
    pub(crate) role: Role,
    pub(crate) term: Term,
    pub(crate) last: Position,
    pub(crate) commit_index: Index,
    votes: Vec<NodeId>,
    /// The commit of a joint membership is counted with its voters, although the same input ends it,
    /// and the leader forgets the old ones.
    voters: Vec<NodeId>,
    matches: Vec<(NodeId, Index)>,
}

impl Before {
    pub(crate) fn of(raft: &Raft) -> Self {
        Self {
            role: raft.role(),
            term: raft.term(),
            last: raft.last(),
            commit_index: raft.commit_index(),
            votes: raft.votes().collect(),
            voters: raft.membership().every_voter().collect(),
            matches: raft.followers().map(|(id, known)| (id, known.match_index())).collect(),
        }
    }
}

/// The decisions behind the notes of a step, and which votes or copies were counted. `voter` is the member
/// whose vote or copy may have been the last one.
pub(crate) fn explain(
    raft: &Raft,
    mut notes: Vec<Note>,
    before: &Before,
    voter: NodeId,
) -> Vec<Decision> {
    // A mutation advances the commit index without a note.
    let through = raft.commit_index();
    let is_noted = notes.iter().any(|note| matches!(note, Note::Committed { .. }));
    if through > before.commit_index && !is_noted {
        notes.push(Note::Committed { through });
    }
    let voters = before.voters.len();
    let stores = |through: Index| {
        let has_stored = |id: &NodeId| match raft.followers().find(|(other, _)| other == id) {
            Some((_, known)) => known.match_index() >= through,
            None if *id == raft.id() => raft.durable_index() >= through,
            None => *id == voter || before.matches.iter().any(|it| it.0 == *id && it.1 >= through),
        };
        // Learners can have the entry, too, but do not count.
        let mut counted: Vec<NodeId> = before.voters.iter().copied().filter(has_stored).collect();
        counted.sort_unstable();
        counted
    };
    let counted = |note: &Note| match *note {
        Note::Elected { .. } => {
            let mut votes = before.votes.clone();
            votes.push(voter);
            votes.sort_unstable();
            votes.dedup();
            Some((votes, voters))
        }
        Note::Committed { through } if raft.role() == Role::Leader => {
            Some((stores(through), voters))
        }
        _ => None,
    };
    notes.into_iter().map(|note| Decision { counted: counted(&note), note }).collect()
}

/// See `Decision` in `page/src/engine.ts`.
pub(crate) struct Decision {
    pub(crate) note: Note,
    /// The servers whose votes or copies a leader counted, and the number of voters.
    pub(crate) counted: Option<(Vec<NodeId>, usize)>,
}

impl Decision {
    /// The rule behind it, by its ID in `docs/learners/paper.tsv`. `role` is the role before the
    /// decision.
    pub(crate) fn rule(&self, role: Role) -> Option<&'static str> {
        Some(match self.note {
            Note::TermAdopted { .. } => "SA.2",
            Note::PreVoteStarted { .. } => "PV.1",
            Note::PreVoteGranted { .. }
            | Note::PreVoteRefused { reason: VoteRefusal::LogBehind { .. }, .. } => "PV.2",
            Note::PreVoteRefused { reason, .. } | Note::VoteRefused { reason, .. } => {
                match reason {
                    VoteRefusal::StaleTerm { .. } => "RV.1",
                    VoteRefusal::VoteTaken { .. } | VoteRefusal::LogBehind { .. } => "RV.2",
                    VoteRefusal::DiskReplaced => "ST.1",
                    VoteRefusal::LeasePromised { .. } => "RI.4",
                    VoteRefusal::LeaderHeard { .. } => "MC.5",
                    _ => return None,
                }
            }
            Note::ElectionStarted { .. } => "SC.1",
            Note::VoteGranted { .. } => "RV.2",
            Note::Elected { .. } => "SC.5",
            Note::Following { .. } if role == Role::Follower => "SF.1",
            Note::Following { .. } => "SC.6",
            Note::QuorumLost { .. } => "CQ.1",
            Note::StaleLeader { .. } => "AE.1",
            Note::AppendRejected { .. } => "AE.2",
            Note::Truncated { .. } => "AE.3",
            Note::BackTracked { .. } => "SL.6",
            Note::Committed { .. } if self.counted.is_some() => "SL.7",
            Note::Committed { .. } => "AE.5",
            Note::SnapshotInstalled { retained: true, .. } => "IS.6",
            Note::SnapshotInstalled { retained: false, .. } => "IS.7",
            Note::SnapshotCovered { .. } => "SN.3",
            Note::MembershipInForce { .. } => "MC.1",
            Note::ChangeRefused { reason: ChangeRefusal::ChangeOpen { .. } } => "MC.2",
            Note::ChangeRefused {
                reason: ChangeRefusal::TermNotCommitted | ChangeRefusal::AwaitsAnswers,
            } => "MC.3",
            Note::TransferStarted { .. } => "LT.1",
            Note::TransferHandedOver { .. } => "LT.2",
            Note::TransferTaken { .. } => "LT.3",
            Note::TransferFailed { .. } => "LT.4",
            Note::LeaderRemoved { .. } => "MC.4",
            Note::LeaseDropped => "RI.3",
            Note::LeasePromiseRenewed | Note::ElectionPostponed => "RI.4",
            _ => return None,
        })
    }

    pub(crate) fn to_json(&self) -> Value {
        match self.note {
            Note::TermAdopted { from, to } => {
                json!({ "type": "termAdopted", "from": from.0, "to": to.0 })
            }
            Note::PreVoteStarted { term, last_log } => {
                json!({ "type": "preVoteStarted", "term": term.0, "lastLog": position(last_log) })
            }
            Note::PreVoteGranted { candidate, term } => {
                json!({ "type": "preVoteGranted", "candidate": candidate.0, "term": term.0 })
            }
            Note::PreVoteRefused { candidate, reason } => json!({
                "type": "preVoteRefused", "candidate": candidate.0, "reason": vote_refusal(reason),
            }),
            Note::ElectionStarted { term, last_log } => {
                json!({ "type": "electionStarted", "term": term.0, "lastLog": position(last_log) })
            }
            Note::VoteGranted { candidate, term } => {
                json!({ "type": "voteGranted", "candidate": candidate.0, "term": term.0 })
            }
            Note::VoteRefused { candidate, reason } => json!({
                "type": "voteRefused", "candidate": candidate.0, "reason": vote_refusal(reason),
            }),
            Note::Elected { term } => {
                let (votes, voters) = self.counted();
                json!({ "type": "elected", "term": term.0, "votes": votes, "voters": voters })
            }
            Note::Following { leader, term } => {
                json!({ "type": "following", "leader": leader.0, "term": term.0 })
            }
            Note::LeaderLost { leader } => json!({ "type": "leaderLost", "leader": leader.0 }),
            Note::QuorumLost { term } => json!({ "type": "quorumLost", "term": term.0 }),
            Note::StaleLeader { from, theirs, mine } => json!({
                "type": "staleLeader", "from": from.0, "theirs": theirs.0, "mine": mine.0,
            }),
            Note::AppendRejected { leader, prev_log, hint } => json!({
                "type": "appendRejected",
                "leader": leader.0,
                "prevLog": position(prev_log),
                "hint": position(hint),
            }),
            Note::Truncated { from, last } => {
                json!({ "type": "truncated", "from": from.0, "last": position(last) })
            }
            Note::BackTracked { follower, refused, hint } => json!({
                "type": "backTracked",
                "follower": follower.0,
                "refused": position(refused),
                "hint": position(hint),
            }),
            Note::Committed { through } => {
                let (stored_by, voters) = self.counted();
                object([
                    ("type", json!("committed")),
                    ("through", json!(through.0)),
                    ("storedBy", stored_by),
                    ("voters", voters),
                ])
            }
            Note::SnapshotInstalled { last, retained } => json!({
                "type": "snapshotInstalled", "last": position(last), "retained": retained,
            }),
            Note::SnapshotCovered { last, commit_index } => json!({
                "type": "snapshotCovered", "last": position(last), "commitIndex": commit_index.0,
            }),
            _ => self.less_frequent(),
        }
    }

    /// Membership changes, leadership transfers and leases.
    fn less_frequent(&self) -> Value {
        match self.note {
            Note::MembershipInForce { at, is_joint } => {
                json!({ "type": "membershipInForce", "at": at.0, "isJoint": is_joint })
            }
            Note::ChangeRefused { reason } => {
                json!({ "type": "changeRefused", "reason": change_refusal(reason) })
            }
            Note::TransferStarted { to } => json!({ "type": "transferStarted", "to": to.0 }),
            Note::TransferRefused { reason } => {
                json!({ "type": "transferRefused", "reason": transfer_refusal(reason) })
            }
            Note::TransferHandedOver { to } => json!({ "type": "transferHandedOver", "to": to.0 }),
            Note::TransferFailed { to } => json!({ "type": "transferFailed", "to": to.0 }),
            Note::TransferTaken { from } => json!({ "type": "transferTaken", "from": from.0 }),
            Note::Resigned { term } => json!({ "type": "resigned", "term": term.0 }),
            Note::SnapshotStalled { follower } => {
                json!({ "type": "snapshotStalled", "follower": follower.0 })
            }
            Note::LeaseDropped => json!({ "type": "leaseDropped" }),
            Note::LeasePromiseRenewed => json!({ "type": "leasePromiseRenewed" }),
            Note::ElectionPostponed => json!({ "type": "electionPostponed" }),
            Note::LeaderRemoved { term } => json!({ "type": "leaderRemoved", "term": term.0 }),
            Note::SecondLeader { term, from } => {
                json!({ "type": "secondLeader", "term": term.0, "from": from.0 })
            }
            other => json!({ "type": "other", "text": other.to_string() }),
        }
    }

    /// Null, if the server counted nothing.
    fn counted(&self) -> (Value, Value) {
        match &self.counted {
            Some((ids, voters)) => (servers(ids.iter().copied()), json!(voters)),
            None => (Value::Null, Value::Null),
        }
    }
}

fn vote_refusal(reason: VoteRefusal) -> Value {
    let id = |id: Option<NodeId>| json!(id.map(|id| id.0));
    match reason {
        VoteRefusal::StaleTerm { theirs } => json!({ "type": "staleTerm", "theirs": theirs.0 }),
        VoteRefusal::VoteTaken { by } => json!({ "type": "voteTaken", "by": by.0 }),
        VoteRefusal::LogBehind { mine, theirs } => json!({
            "type": "logBehind", "mine": position(mine), "theirs": position(theirs),
        }),
        VoteRefusal::DiskReplaced => json!({ "type": "diskReplaced" }),
        VoteRefusal::LeasePromised { to } => {
            object([("type", json!("leasePromised")), ("to", id(to))])
        }
        VoteRefusal::LeaderHeard { leader } => {
            object([("type", json!("leaderHeard")), ("leader", id(leader))])
        }
        other => json!({ "type": "other", "text": other.to_string() }),
    }
}

fn change_refusal(reason: ChangeRefusal) -> Value {
    let (kind, server) = match reason {
        ChangeRefusal::NotLeader { leader } => ("notLeader", leader),
        ChangeRefusal::Transferring { to } => ("transferring", Some(to)),
        ChangeRefusal::TermNotCommitted | ChangeRefusal::AwaitsAnswers => {
            ("termNotCommitted", None)
        }
        ChangeRefusal::ChangeOpen { .. } => ("changeOpen", None),
        ChangeRefusal::AlreadyMember(id) => ("alreadyMember", Some(id)),
        ChangeRefusal::NotMember(id) => ("notMember", Some(id)),
        ChangeRefusal::NotLearner(id) => ("notLearner", Some(id)),
        ChangeRefusal::NotVoter(id) => ("notVoter", Some(id)),
        ChangeRefusal::NotCaughtUp(id) => ("notCaughtUp", Some(id)),
        ChangeRefusal::NoVoters => ("noVoters", None),
        ChangeRefusal::TooManyWitnesses => ("tooManyWitnesses", None),
        ChangeRefusal::ReadmitAlone(id) => ("readmitAlone", Some(id)),
        ChangeRefusal::NoChange => ("noChange", None),
        ChangeRefusal::QuorumUnreachable => ("quorumUnreachable", None),
        _ => ("other", None),
    };
    refusal(kind, server)
}

fn transfer_refusal(reason: TransferRefusal) -> Value {
    let (kind, server) = match reason {
        TransferRefusal::NotLeader { leader } => ("notLeader", leader),
        TransferRefusal::InProgress { to } => ("inProgress", Some(to)),
        TransferRefusal::CannotLead(id) => ("cannotLead", Some(id)),
        TransferRefusal::Unreachable(id) => ("unreachable", Some(id)),
        TransferRefusal::Behind(id) => ("behind", Some(id)),
        _ => ("other", None),
    };
    refusal(kind, server)
}

fn refusal(kind: &str, server: Option<NodeId>) -> Value {
    object([("type", json!(kind)), ("server", json!(server.map(|id| id.0)))])
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.note.fmt(f)
    }
}
