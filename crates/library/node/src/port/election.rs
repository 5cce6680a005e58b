//! A change of leader, and its reason as one member knows it.

use driftless_raft::{NodeId, Term};

/// A member has learnt the leader of a later term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Election {
    /// The new term.
    pub term: Term,
    /// The leader of that term.
    pub leader: NodeId,
    pub(crate) reason: ElectionReason,
}

/// Why there was an election. The ID is that of the previous leader, or else of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElectionReason {
    /// This member has known no leader since its start.
    Start(NodeId),
    /// The leader was elected before this member, which has just started, heard of an election.
    Earlier(NodeId),
    /// This member learnt of the election only from its result.
    Missed(NodeId),
    /// This member did not run for at most this many microseconds.
    Paused(NodeId, u64),
    /// The leader sent nothing for this many microseconds.
    Silent(NodeId, u64),
    ConnectionLost(NodeId),
    QuorumLost(NodeId),
    /// The leader became a candidate.
    SteppedDown(NodeId),
    Removed(NodeId),
    /// Only the previous leader knows the cause.
    HandedOver(NodeId, Option<HandOver>),
}

/// Why a leader hands over its leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandOver {
    Requested,
    Unfit(Unfit),
    /// It has committed nothing for several election timeouts.
    Standstill,
}

/// Why a member is not fit to lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unfit {
    DiskStalled,
    DiskFull,
    DiskDamaged,
    StateDiffers,
    LoadingSnapshot,
    SlowApply,
}

impl Unfit {
    /// Continues the words "member 1 handed over".
    fn as_cause(self) -> &'static str {
        match self {
            Self::DiskStalled => " because its disk does not respond",
            Self::DiskFull => " because of a full disk",
            Self::DiskDamaged => " because its files are damaged",
            Self::StateDiffers => " because its state differs",
            Self::LoadingSnapshot => " because it is loading a snapshot",
            Self::SlowApply => " because its state machine is blocked",
        }
    }
}

impl Election {
    /// The reason as this member knows it, such as `the connection to n1 was lost`. `name` returns
    /// what a member is called.
    pub fn reason(&self, name: impl Fn(NodeId) -> String) -> String {
        use ElectionReason as Reason;
        match self.reason {
            Reason::Start(me) => format!("first election since {} started", name(me)),
            Reason::Earlier(me) => format!("elected before {} connected", name(me)),
            Reason::Missed(me) => format!("{} took no part in the election", name(me)),
            Reason::Paused(me, us) => {
                format!("{} was suspended or had no CPU for up to {} ms", name(me), us / 1000)
            }
            Reason::Silent(old, us) => format!("{} was silent for {} ms", name(old), us / 1000),
            Reason::ConnectionLost(old) => format!("the connection to {} was lost", name(old)),
            Reason::QuorumLost(old) => format!("{} lost contact with a majority", name(old)),
            Reason::SteppedDown(old) => format!("{} stepped down", name(old)),
            Reason::Removed(old) => format!("{} is no longer a voter", name(old)),
            Reason::HandedOver(old, cause) => {
                let cause = match cause {
                    None => "",
                    Some(HandOver::Requested) => " on request",
                    Some(HandOver::Unfit(unfit)) => unfit.as_cause(),
                    Some(HandOver::Standstill) => " because it could not commit",
                };
                format!("{} handed over{cause}", name(old))
            }
        }
    }

    /// Whether this member knows that the previous leader had failed, or could not go on.
    pub fn is_failover(&self) -> bool {
        use ElectionReason::{Earlier, HandedOver, Missed, Removed, Start};
        let is_planned =
            matches!(self.reason, Removed(_) | HandedOver(_, Some(HandOver::Requested)));
        !is_planned
            && !matches!(self.reason, Start(_) | Earlier(_) | Missed(_) | HandedOver(_, None))
    }

    /// Whether this member was the leader, and its application asked for a transfer.
    pub fn was_requested(&self) -> bool {
        matches!(self.reason, ElectionReason::HandedOver(_, Some(HandOver::Requested)))
    }
}
