//! Leadership transfers that operators request.

use crate::node::Node;
use crate::node::clients::refuse;
use crate::port::{Action, Answer, RequestError, RequestToken};
use driftless_raft::{Input, Moment, NodeId, Role, Time, TransferOutcome, TransferRefusal};

/// A transfer that an operator waits for.
#[derive(Debug)]
struct Transfer {
    token: RequestToken,
    to: NodeId,
    deadline: Time,
    /// Set while the target has not answered this leader. The transfer is refused at this time.
    unreachable_until: Option<Time>,
}

/// The leadership transfers that operators wait for.
#[derive(Debug, Default)]
pub(crate) struct LeadershipTransfers {
    waiting: Vec<Transfer>,
    /// The reason why the Raft algorithm has refused the last requested transfer.
    refusal: Option<TransferRefusal>,
    pub(crate) role_changed_at: Time,
}

impl LeadershipTransfers {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Stores the reason why the Raft algorithm refuses a transfer.
    pub(crate) fn refuse(&mut self, reason: TransferRefusal) {
        self.refusal = Some(reason);
    }

    /// Takes the reason for which the last requested transfer was refused, if it was.
    pub(crate) fn take_refusal(&mut self) -> Option<TransferRefusal> {
        self.refusal.take()
    }

    /// Handles the end of a transfer to `to`. If the transfer timed out, so does the request.
    pub(crate) fn ended(&mut self, to: NodeId, outcome: TransferOutcome) {
        if outcome == TransferOutcome::TimedOut {
            for transfer in self.waiting.iter_mut().filter(|transfer| transfer.to == to) {
                transfer.deadline = Time(0);
            }
        }
    }

    /// Ends all requests when the node stops.
    pub(crate) fn stop(&mut self) -> impl Iterator<Item = RequestToken> + '_ {
        self.waiting.drain(..).map(|transfer| transfer.token)
    }

    /// Ends the requests whose result is known, and returns the answers. `leader` is the current
    /// leader as this member, `me`, knows it.
    fn settle(&mut self, now: Time, me: NodeId, leader: Option<NodeId>) -> Vec<Action> {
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

impl Node {
    /// Handles an operator's request to transfer leadership to `to`.
    pub(crate) fn request_transfer(
        &mut self,
        moment: Moment,
        token: RequestToken,
        to: NodeId,
        deadline: Time,
        actions: &mut Vec<Action>,
    ) -> Result<(), RequestError> {
        if self.raft.role() != Role::Leader {
            return Err(RequestError::NotLeader { leader: self.raft.leader() });
        }
        // A healthy member answers within an election timeout after an election or a new connection.
        let connected_at = self.links.reached.get(&to).copied().unwrap_or_default();
        let since = self.changes.transfers.role_changed_at.max(connected_at);
        let until = deadline.min(since.after(self.options.raft.election_timeout_us));
        let transfer = Transfer { token, to, deadline, unreachable_until: Some(until) };
        self.changes.due = true;
        self.begin_transfer(moment, transfer, actions)
    }

    fn begin_transfer(
        &mut self,
        moment: Moment,
        mut transfer: Transfer,
        actions: &mut Vec<Action>,
    ) -> Result<(), RequestError> {
        let Transfer { to, deadline, unreachable_until, .. } = transfer;
        self.step(moment, Input::TransferLeadership { to, deadline }, actions);
        match self.changes.transfers.take_refusal() {
            None => transfer.unreachable_until = None,
            Some(TransferRefusal::Unreachable(_)) if Some(moment.now) < unreachable_until => {}
            Some(reason) => return Err(RequestError::Transfer(reason)),
        }
        self.changes.transfers.waiting.push(transfer);
        Ok(())
    }

    /// Answers the transfer requests whose result is known.
    pub(crate) fn settle_transfers(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let is_refused = |transfer: &mut Transfer| transfer.unreachable_until.is_some();
        let refused: Vec<_> = self.changes.transfers.waiting.extract_if(.., is_refused).collect();
        for transfer in refused {
            let token = transfer.token;
            if let Err(error) = self.begin_transfer(moment, transfer, actions) {
                refuse(token, error, actions);
            }
        }
        let (me, leader) = (self.raft.id(), self.raft.leader());
        actions.extend(self.changes.transfers.settle(moment.now, me, leader));
    }
}
