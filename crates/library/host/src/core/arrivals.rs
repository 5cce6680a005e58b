//! Collects the inputs of the members, and delivers them sorted by group.
//!
//! With many busy groups, a member's state has left the CPU's cache before its next turn, and must be loaded
//! again. So a member gets one turn for all inputs that have arrived since the last flush.

use super::HostCore;
use crate::job::JobDone;
use crate::metadata::METADATA_GROUP;
use crate::port::MemberEvent;
use bytes::Bytes;
use driftless_node::codec::HostFrame;
use driftless_node::raft::GroupId;
use driftless_node::{LinkId, LogDone};
use std::cmp::Reverse;

/// An input for one member.
pub(super) enum Arrival {
    Application(MemberEvent),
    Frame { link: LinkId, kind: HostFrame, frame: Bytes },
    Log(LogDone),
    Job { done: Box<JobDone>, busy_us: u64 },
}

/// # Invariants
///
/// - The inputs of one group keep their order.
/// - No input waits while members are erased, because it could reach the next member of its group.
#[derive(Default)]
pub(super) struct Arrivals {
    /// In the order of arrival. `None` after the delivery.
    inputs: Vec<Option<Arrival>>,
    /// The group of each waiting input, and its position in `inputs`. Once this is sorted, the last is the next.
    waiting: Vec<(GroupId, usize)>,
    is_sorted: bool,
    /// The direction alternates, because the first groups get the memory that is free.
    is_descending: bool,
}

impl Arrivals {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    fn add(&mut self, group: GroupId, arrival: Arrival) {
        self.waiting.push((group, self.inputs.len()));
        self.inputs.push(Some(arrival));
        self.is_sorted = false;
    }

    fn sort(&mut self) {
        self.is_descending = !self.is_descending;
        if self.is_descending {
            self.waiting.sort_unstable_by_key(|&(group, position)| (group, Reverse(position)));
        } else {
            self.waiting.sort_unstable_by_key(|&input| Reverse(input));
        }
        self.is_sorted = true;
    }

    /// Takes the next input, if it is for `group`.
    fn take(&mut self, group: GroupId) -> Option<Arrival> {
        let (_, position) = self.waiting.pop_if(|next| next.0 == group)?;
        let arrival = self.inputs[position].take();
        if self.waiting.is_empty() {
            self.inputs.clear();
        }
        arrival
    }
}

impl HostCore {
    pub(super) fn on_arrival(&mut self, group: GroupId, arrival: Arrival) {
        if group == METADATA_GROUP {
            // Its handshakes decide how the following frames are handled.
            self.deliver(group, arrival);
        } else {
            self.arrivals.add(group, arrival);
        }
    }

    pub(super) fn deliver_all(&mut self) {
        self.deliver_to(usize::MAX);
    }

    /// Delivers the inputs of at most this many groups.
    pub(super) fn deliver_to(&mut self, groups_max: usize) {
        if !self.arrivals.is_sorted {
            self.arrivals.sort();
        }
        for _ in 0..groups_max {
            let Some(&(group, _)) = self.arrivals.waiting.last() else { return };
            while let Some(arrival) = self.arrivals.take(group) {
                self.deliver(group, arrival);
            }
        }
    }

    fn deliver(&mut self, group: GroupId, arrival: Arrival) {
        match arrival {
            Arrival::Application(event) => {
                if let Some(turn) = self.turn_of(group) {
                    turn.member.on_event(event, turn.shared);
                }
            }
            Arrival::Frame { link, kind, frame } => self.deliver_frame(group, link, kind, frame),
            Arrival::Log(done) => {
                if let Some(turn) = self.turn_of(group) {
                    turn.member.on_log_done(done, turn.shared);
                }
            }
            Arrival::Job { done, busy_us } => self.deliver_outcome(group, done.outcome, busy_us),
        }
    }
}
