//! Leadership transfers that operators request.

use crate::port::{Action, Answer, RequestError, RequestToken};
use driftless_raft::{NodeId, Time, TransferOutcome, TransferRefusal};

/// A transfer that an operator waits for.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) token: RequestToken,
    pub(crate) to: NodeId,
    pub(crate) deadline: Time,
    /// Set while the target has not answered this leader. The transfer is refused at this time.
    unreachable_until: Option<Time>,
}

/// The leadership transfers that operators wait for.
#[derive(Debug, Default)]
pub(crate) struct LeadershipTransfers {
    waiting: Vec<Transfer>,
    /// The reason why the Raft algorithm has refused the last requested transfer.
    refusal: Option<TransferRefusal>,
    role_changed_at: Time,
}

impl LeadershipTransfers {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn role_changed(&mut self, now: Time) {
        self.role_changed_at = now;
    }

    /// A request for a transfer to `to`, which is sent heartbeats since `asked_since`.
    pub(crate) fn request(
        &self,
        token: RequestToken,
        to: NodeId,
        deadline: Time,
        asked_since: Time,
        election_timeout_us: u64,
    ) -> Transfer {
        // A healthy member answers within an election timeout after an election, a new connection or a quiescence.
        let until = deadline.min(self.role_changed_at.max(asked_since).after(election_timeout_us));
        Transfer { token, to, deadline, unreachable_until: Some(until) }
    }

    /// The Raft algorithm has handled `transfer`. Keeps it, unless its refusal is final.
    pub(crate) fn begun(&mut self, now: Time, mut transfer: Transfer) -> Result<(), RequestError> {
        match self.take_refusal() {
            None => transfer.unreachable_until = None,
            Some(TransferRefusal::Unreachable(_)) if Some(now) < transfer.unreachable_until => {}
            Some(reason) => return Err(RequestError::Transfer(reason)),
        }
        self.waiting.push(transfer);
        Ok(())
    }

    /// Takes the transfers that must begin again, because their target was unreachable.
    pub(crate) fn take_unreachable(&mut self) -> Vec<Transfer> {
        self.waiting.extract_if(.., |transfer| transfer.unreachable_until.is_some()).collect()
    }

    /// Stores the reason why the Raft algorithm refuses a transfer.
    pub(crate) fn refuse(&mut self, reason: TransferRefusal) {
        self.refusal = Some(reason);
    }

    /// Takes the reason for which the last requested transfer was refused, if it was.
    pub(crate) fn take_refusal(&mut self) -> Option<TransferRefusal> {
        self.refusal.take()
    }

    /// Handles the end of a transfer to `to`. If the transfer timed out, so does the request at `fails_at`.
    pub(crate) fn ended(&mut self, to: NodeId, outcome: TransferOutcome, fails_at: Time) {
        if outcome == TransferOutcome::TimedOut {
            for transfer in self.waiting.iter_mut().filter(|transfer| transfer.to == to) {
                transfer.deadline = transfer.deadline.min(fails_at);
            }
        }
    }

    /// Ends all requests when the node stops.
    pub(crate) fn stop(&mut self) -> impl Iterator<Item = RequestToken> + '_ {
        self.waiting.drain(..).map(|transfer| transfer.token)
    }

    /// Ends the requests whose result is known, and returns the answers. `leader` is the current
    /// leader as this member, `me`, knows it.
    pub(crate) fn settle(&mut self, now: Time, me: NodeId, leader: Option<NodeId>) -> Vec<Action> {
        let mut settled = Vec::new();
        self.waiting.retain(|&Transfer { token, to, deadline, .. }| {
            let answer = match leader {
                Some(leader) if leader == to => Answer::Transferred,
                Some(other) if other != me => {
                    Answer::Refused(RequestError::NotLeader { leader: Some(other) })
                }
                _ if deadline <= now => Answer::Refused(RequestError::TimedOut),
                _ => return true,
            };
            settled.push(Action::Answer { token, answer });
            false
        });
        settled
    }
}
