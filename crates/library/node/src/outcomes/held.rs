//! The replies and the states that wait until their outcomes are confirmed.

use crate::port::{Action, Answer, RequestError};
use crate::requests::proposals::Caller;
use crate::requests::refuse;
use bytes::Bytes;
use driftless_machine::internal::UnconfirmedState;
use driftless_raft::{Index, Position, Time};
use std::collections::VecDeque;

/// The most states that wait. The newest replaces the last of them, whose events it also has.
const STATES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Held {
    /// Both are in the order of the log.
    replies: VecDeque<HeldReply>,
    states: VecDeque<HeldState>,
    /// The last applied entry of the last confirmed state.
    readable: Index,
    /// Whether a later state was discarded.
    is_behind: bool,
}

#[derive(Debug)]
pub(super) struct HeldReply {
    /// The last outcome on which the reply depends.
    pub(super) needs: Index,
    pub(super) caller: Caller,
    pub(super) position: Position,
    pub(super) reply: Bytes,
}

#[derive(Debug)]
pub(super) struct HeldState {
    /// The last outcome that has led to the state.
    pub(super) needs: Index,
    pub(super) applied: Index,
    pub(super) state: Box<dyn UnconfirmedState>,
}

impl Held {
    pub(super) fn add_reply(&mut self, reply: HeldReply) {
        self.replies.push_back(reply);
    }

    pub(super) fn add_state(&mut self, state: HeldState) {
        let is_full = self.states.len() == STATES_MAX;
        self.states.pop_back_if(|last| is_full || last.needs == state.needs);
        self.states.push_back(state);
    }

    pub(crate) fn has_replies(&self) -> bool {
        !self.replies.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replies.is_empty() && self.states.is_empty()
    }

    /// While a state is not confirmed: the last entry that a read may wait for.
    pub(crate) fn readable(&self) -> Option<Index> {
        (self.is_behind || !self.states.is_empty()).then_some(self.readable)
    }

    /// The outcomes up to the entry `confirmed` may be shown.
    pub(super) fn release(&mut self, confirmed: Index, actions: &mut Vec<Action>) {
        let count = self.states.partition_point(|held| held.needs <= confirmed);
        if let Some(held) = self.states.drain(..count).next_back() {
            held.state.confirm();
            self.readable = held.applied;
            self.is_behind = false;
        }
        while let Some(HeldReply { caller, position, reply, .. }) =
            self.replies.pop_front_if(|held| held.needs <= confirmed)
        {
            let answer = Answer::Applied { position, reply };
            actions.push(Action::Answer { token: caller.token, answer });
        }
    }

    /// Gives an error to all commands and queries that wait now. The states may still be confirmed.
    pub(crate) fn refuse(&mut self, error: RequestError, actions: &mut Vec<Action>) {
        self.refuse_replies(error, actions);
        if let Some(held) = self.states.back() {
            held.state.refuse();
        }
    }

    pub(super) fn refuse_replies(&mut self, error: RequestError, actions: &mut Vec<Action>) {
        assert!(error.may_be_done(), "the commands were applied");
        for held in self.replies.drain(..) {
            refuse(held.caller.token, error, actions);
        }
    }

    /// The outcomes that wait will never be confirmed, or a snapshot has replaced them.
    pub(super) fn discard(&mut self, actions: &mut Vec<Action>) {
        self.refuse(RequestError::Unconfirmed, actions);
        self.is_behind |= !self.states.is_empty();
        self.states.clear();
    }

    pub(crate) fn expire(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.replies.retain(|held| {
            let is_late = held.caller.deadline <= now;
            if is_late {
                refuse(held.caller.token, RequestError::Unconfirmed, actions);
            }
            !is_late
        });
    }
}
