//! The reasons for a member's decisions, as typed values, so that logs, tests and the
//! visualiser describe each decision alike. Recorded only if [`Effects::notes`] is set.
//!
//! [`Effects::notes`]: crate::Effects

use crate::change::ChangeRefusal;
use crate::types::{Index, NodeId, Position, Term};
use core::fmt;

/// A decision of a member, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Note {
    /// The member received a message of a later term, and adopted that term.
    TermAdopted {
        /// The previous term.
        from: Term,
        /// The new term.
        to: Term,
    },
    /// The member started a pre-vote.
    PreVoteStarted {
        /// The term of the election that it would start.
        term: Term,
        /// The last entry of its log.
        last_log: Position,
    },
    /// The member granted a pre-vote.
    PreVoteGranted {
        /// The candidate.
        candidate: NodeId,
        /// The term of the election.
        term: Term,
    },
    /// The member refused a pre-vote.
    PreVoteRefused {
        /// The candidate.
        candidate: NodeId,
        /// The reason.
        reason: VoteRefusal,
    },
    /// The member started an election.
    ElectionStarted {
        /// The term of the election.
        term: Term,
        /// The last entry of its log.
        last_log: Position,
    },
    /// The member votes for the candidate, once the vote is durable.
    VoteGranted {
        /// The candidate.
        candidate: NodeId,
        /// The term of the election.
        term: Term,
    },
    /// The member refused its vote.
    VoteRefused {
        /// The candidate.
        candidate: NodeId,
        /// The reason.
        reason: VoteRefusal,
    },
    /// A quorum voted for the member.
    Elected {
        /// The term that it leads.
        term: Term,
    },
    /// The member learned which member leads its term.
    Following {
        /// The leader.
        leader: NodeId,
        /// The term.
        term: Term,
    },
    /// The connection to the leader was lost.
    LeaderLost {
        /// The leader.
        leader: NodeId,
    },
    /// No quorum answered for an election timeout, so the leader stepped down.
    QuorumLost {
        /// The term that it led.
        term: Term,
    },
    /// The leader of an earlier term sent an append.
    StaleLeader {
        /// The sender.
        from: NodeId,
        /// The sender's term.
        theirs: Term,
        /// The term of this member.
        mine: Term,
    },
    /// The log does not contain the `prev_log` of an append.
    AppendRejected {
        /// The leader that sent the append.
        leader: NodeId,
        /// The position that is missing.
        prev_log: Position,
        /// Where the leader should try next.
        hint: Position,
    },
    /// Entries that conflict with the leader's log were truncated.
    Truncated {
        /// The first truncated entry.
        from: Index,
        /// The last truncated entry.
        last: Position,
    },
    /// The leader decreased the `next_index` of a follower.
    BackTracked {
        /// The follower.
        follower: NodeId,
        /// The position that the follower does not have.
        refused: Position,
        /// The position that the follower proposed instead.
        hint: Position,
    },
    /// The commit index advanced.
    Committed {
        /// The new commit index.
        through: Index,
    },
    /// A snapshot replaced the log up to its last entry.
    SnapshotInstalled {
        /// The last entry that the snapshot covers.
        last: Position,
        /// Whether the entries after it were kept.
        retained: bool,
    },
    /// A snapshot was ignored, because all of its entries are committed on this member.
    SnapshotCovered {
        /// The last entry that the snapshot covers.
        last: Position,
        /// The commit index of this member.
        commit_index: Index,
    },
    /// Another membership is in effect. This begins with its entry in the log, before it is
    /// committed.
    MembershipInForce {
        /// The index of the membership entry.
        at: Index,
        /// Whether the membership is joint.
        is_joint: bool,
    },
    /// A change of membership was refused.
    ChangeRefused {
        /// The reason.
        reason: ChangeRefusal,
    },
    /// A transfer of leadership has begun. The target must catch up first.
    TransferStarted {
        /// The transfer target.
        to: NodeId,
    },
    /// A transfer of leadership was refused.
    TransferRefused {
        /// The reason.
        reason: TransferRefusal,
    },
    /// The transfer target has the whole log, and was told to start an election.
    TransferHandedOver {
        /// The transfer target.
        to: NodeId,
    },
    /// The transfer target did not take over in time.
    TransferFailed {
        /// The transfer target.
        to: NodeId,
    },
    /// The leader asked this member to take over.
    TransferTaken {
        /// The leader.
        from: NodeId,
    },
    /// The disk stalled, so the leader transfers its leadership.
    DiskStalled {
        /// The transfer target.
        #[doc(alias = "transfer_target")]
        heir: NodeId,
    },
    /// The cluster is idle, so the leader quiesced it.
    Quiesced,
    /// The member stopped being a leader or a candidate.
    Resigned {
        /// The current term.
        term: Term,
    },
    /// The snapshot transfer to a follower made no progress for too long.
    SnapshotStalled {
        /// The follower.
        follower: NodeId,
    },
    /// The leader asked another member to send a follower its snapshot.
    SnapshotDelegated {
        /// The follower that needs the snapshot.
        follower: NodeId,
        /// The member that sends it.
        sender: NodeId,
    },
    /// The member declined to send a snapshot on behalf of another member.
    DelegationDeclined {
        /// The member that asked for it.
        leader: NodeId,
        /// The member that needs the snapshot.
        follower: NodeId,
    },
    /// The responses received so far no longer count towards a lease.
    LeaseDropped,
    /// The promise to a leader was renewed, with its full duration.
    LeasePromiseRenewed,
    /// The member postponed an election, because it may have promised a leader not to start one
    /// yet.
    ElectionPostponed,
    /// The membership without the leader is committed, so the leader stepped down.
    LeaderRemoved {
        /// The term that it led.
        term: Term,
    },
    /// A member claims to lead a term that has another leader.
    SecondLeader {
        /// The term.
        term: Term,
        /// The member that claims it.
        from: NodeId,
    },
    /// A message was ignored, because no correct member can have sent it.
    Malformed {
        /// The sender.
        from: NodeId,
    },
}

/// Why a vote or a pre-vote was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum VoteRefusal {
    /// The requested term has passed.
    StaleTerm {
        /// The requested term.
        theirs: Term,
    },
    /// This member voted for another candidate in this term.
    VoteTaken {
        /// The other candidate.
        by: NodeId,
    },
    /// The candidate's log is less up-to-date.
    LogBehind {
        /// The last entry of this member's log.
        mine: Position,
        /// The last entry of the candidate's log.
        theirs: Position,
    },
    /// This member lost its disk, and with it the record of its earlier votes and promises.
    DiskReplaced,
    /// A leader may hold a lease that depends on this member.
    LeasePromised {
        /// The leader. `None` after a restart, when it is not known.
        to: Option<NodeId>,
    },
    /// This member heard from a leader within the minimum election timeout.
    LeaderHeard {
        /// The leader. `None` if it is this member itself.
        leader: Option<NodeId>,
    },
}

impl Note {
    /// The rule of Figure 2 or 13 behind this decision, or the section of the paper (`§`) or of
    /// the thesis (`thesis §`).
    pub fn rule(&self) -> Option<&'static str> {
        Some(match self {
            Self::TermAdopted { .. } => "SA.2",
            Self::ElectionStarted { .. } => "SC.1",
            Self::VoteGranted { .. } => "RV.2",
            Self::VoteRefused { reason, .. } => match reason {
                VoteRefusal::StaleTerm { .. } => "RV.1",
                VoteRefusal::VoteTaken { .. } | VoteRefusal::LogBehind { .. } => "RV.2",
                VoteRefusal::DiskReplaced => return None,
                VoteRefusal::LeaderHeard { .. } => "thesis §4.2.3",
                VoteRefusal::LeasePromised { .. } => "thesis §6.4.1",
            },
            Self::Elected { .. } => "SC.5",
            Self::StaleLeader { .. } => "AE.1",
            Self::AppendRejected { .. } => "AE.2",
            Self::Truncated { .. } => "AE.3",
            Self::BackTracked { .. } => "SL.6",
            Self::SnapshotInstalled { retained: true, .. } => "IS.6",
            Self::SnapshotInstalled { retained: false, .. } => "IS.7",
            Self::MembershipInForce { is_joint: true, .. } | Self::LeaderRemoved { .. } => "§6",
            Self::MembershipInForce { is_joint: false, .. } => "thesis §4.1",
            Self::TransferHandedOver { .. } | Self::TransferTaken { .. } => "thesis §3.10",
            Self::QuorumLost { .. } => "thesis §6.2",
            _ => return None,
        })
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TermAdopted { from, to } => {
                write!(f, "received a later term -> term {from} becomes {to}")
            }
            Self::PreVoteStarted { term, last_log } => {
                write!(f, "start a pre-vote for term {term}, my log ends at {last_log}")
            }
            Self::PreVoteGranted { candidate, term } => {
                write!(f, "grant a pre-vote to member {candidate} for term {term}")
            }
            Self::PreVoteRefused { candidate, reason } => {
                write!(f, "{reason} -> no pre-vote for member {candidate}")
            }
            Self::ElectionStarted { term, last_log } => {
                write!(f, "start an election for term {term}, my log ends at {last_log}")
            }
            Self::VoteGranted { candidate, term } => {
                write!(f, "vote for member {candidate} in term {term}")
            }
            Self::VoteRefused { candidate, reason } => {
                write!(f, "{reason} -> no vote for member {candidate}")
            }
            Self::Elected { term } => write!(f, "received votes from a quorum -> lead term {term}"),
            Self::Following { leader, term } => write!(f, "member {leader} leads term {term}"),
            Self::LeaderLost { leader } => {
                write!(f, "lost the connection to member {leader}, the leader")
            }
            Self::QuorumLost { term } => {
                write!(f, "no response from a quorum -> step down in term {term}")
            }
            Self::StaleLeader { from, theirs, mine } => {
                write!(f, "member {from} leads term {theirs}, but my term is {mine} -> reject")
            }
            Self::AppendRejected { prev_log, hint, .. } => {
                write!(f, "my log does not contain {prev_log} -> reject, try {hint}")
            }
            Self::Truncated { from, last } => {
                write!(f, "conflict with the leader's log -> delete {from} to {}", last.index)
            }
            Self::BackTracked { follower, refused, hint } => {
                write!(f, "member {follower} lacks {refused} -> decrease next_index, hint {hint}")
            }
            Self::Committed { through } => write!(f, "committed up to {through}"),
            Self::SnapshotInstalled { last, retained: true } => {
                write!(f, "snapshot up to {last} -> keep the log after it")
            }
            Self::SnapshotInstalled { last, retained: false } => {
                write!(f, "snapshot up to {last} -> discard the log")
            }
            Self::SnapshotCovered { last, commit_index } => {
                write!(f, "snapshot up to {last}, but {commit_index} is committed -> ignore")
            }
            Self::MembershipInForce { at, is_joint: true } => {
                write!(f, "the joint membership at {at} is in effect")
            }
            Self::MembershipInForce { at, is_joint: false } => {
                write!(f, "the membership at {at} is in effect")
            }
            Self::ChangeRefused { reason } => write!(f, "refuse the membership change: {reason}"),
            Self::TransferStarted { to } => write!(f, "start a leadership transfer to member {to}"),
            Self::TransferRefused { reason } => {
                write!(f, "refuse the leadership transfer: {reason}")
            }
            Self::TransferHandedOver { to } => {
                write!(f, "member {to} has my whole log -> send TimeoutNow")
            }
            Self::TransferFailed { to } => {
                write!(f, "the transfer to member {to} timed out -> remain the leader")
            }
            Self::TransferTaken { from } => {
                write!(f, "TimeoutNow from member {from} -> campaign at once")
            }
            Self::DiskStalled { heir: target } => {
                write!(f, "my disk does not respond -> transfer leadership to member {target}")
            }
            Self::Quiesced => write!(f, "no requests for a while -> stop sending heartbeats"),
            Self::Resigned { term } => write!(f, "step down in term {term}"),
            Self::SnapshotStalled { follower } => {
                write!(f, "the snapshot transfer to member {follower} stalled -> abort and retry")
            }
            Self::SnapshotDelegated { follower, sender } => {
                write!(f, "member {follower} needs a snapshot -> delegate it to member {sender}")
            }
            Self::DelegationDeclined { leader, follower } => {
                write!(f, "member {leader} asks for a snapshot for member {follower} -> decline")
            }
            Self::LeaseDropped => write!(f, "the process was suspended -> drop the lease"),
            Self::LeasePromiseRenewed => {
                write!(f, "the process was suspended -> renew the lease promise")
            }
            Self::ElectionPostponed => {
                write!(f, "a leader may hold a lease based on my promise -> postpone the election")
            }
            Self::LeaderRemoved { term } => {
                write!(f, "committed a membership without me -> step down in term {term}")
            }
            Self::SecondLeader { term, from } => {
                write!(f, "member {from} claims to lead term {term}, which has a leader -> ignore")
            }
            Self::Malformed { from } => write!(f, "malformed message from member {from} -> ignore"),
        }
    }
}

impl fmt::Display for VoteRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StaleTerm { theirs } => write!(f, "term {theirs} has passed"),
            Self::VoteTaken { by } => write!(f, "I voted for member {by} in this term"),
            Self::LogBehind { mine, theirs } => {
                write!(f, "my log ends at {mine}, theirs at {theirs}")
            }
            Self::DiskReplaced => write!(f, "I lost my disk and am not re-admitted yet"),
            Self::LeasePromised { to: Some(leader) } => {
                write!(f, "member {leader} may hold a lease based on my promise")
            }
            Self::LeasePromised { to: None } => {
                write!(f, "a leader may hold a lease based on a promise from before my restart")
            }
            Self::LeaderHeard { leader: Some(leader) } => {
                write!(f, "member {leader} is my current leader")
            }
            Self::LeaderHeard { leader: None } => write!(f, "I am the leader"),
        }
    }
}

/// Why a transfer of leadership was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TransferRefusal {
    /// This member is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Another transfer is in progress.
    InProgress {
        /// The target of that transfer.
        to: NodeId,
    },
    /// The target is the leader itself, a witness, or not a voter. A node also refuses a target whose disk is full.
    CannotLead(NodeId),
    /// The target did not answer within an election timeout.
    Unreachable(NodeId),
    /// The target still needs a snapshot or many committed entries. The leader could accept no
    /// commands until the target has them.
    Behind(NodeId),
}

impl fmt::Display for TransferRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader: Some(leader) } => {
                write!(f, "not the leader; the leader is member {leader}")
            }
            Self::NotLeader { leader: None } => write!(f, "not the leader, and no leader is known"),
            Self::InProgress { to } => {
                write!(f, "a transfer to member {to} is already in progress")
            }
            Self::CannotLead(id) => write!(f, "member {id} cannot become the leader"),
            Self::Unreachable(id) => write!(f, "member {id} does not respond"),
            Self::Behind(id) => write!(f, "member {id} has not caught up"),
        }
    }
}
