//! Gives the members their turns, one member at a time.
//!
//! A *turn* begins with the first event for a member, and ends with the next member's turn or the host's flush. The
//! node is flushed when the turn ends, so the commands of one turn share a record and a message. A member
//! without events has no turn, and costs no time.

use super::HostCore;
use crate::member::Member;
use crate::port::HostAction;
use crate::shared::Shared;
use driftless_node::raft::GroupId;

/// The most timers that fire in one flush, so that sockets are served in between.
const TIMERS_PER_FLUSH: usize = 2048;

/// A member with an open turn, and the part of the host that it may use.
pub(super) struct Turn<'a> {
    pub(super) member: &'a mut Member,
    pub(super) shared: &'a mut Shared,
}

impl HostCore {
    /// Begins or continues the turn of the member of `group`. `None` if no such member has started.
    pub(super) fn turn_of(&mut self, group: GroupId) -> Option<Turn<'_>> {
        if self.open_turn != Some(group) {
            self.end_turn();
            self.open_turn = Some(group);
        }
        let member = self.members.get_mut(&group)?;
        if !member.has_open_turn() {
            member.begin_turn(&mut self.shared);
        }
        Some(Turn { member, shared: &mut self.shared })
    }

    /// Gives a member a turn without an event. Every turn notices lost connections and due deadlines.
    pub(super) fn wake(&mut self, group: GroupId) {
        self.turn_of(group);
    }

    /// Wakes the members whose deadlines have come, and as many waiting members as the schedule allows.
    pub(super) fn wake_members(&mut self) {
        let now = self.shared.now;
        for _ in 0..TIMERS_PER_FLUSH {
            let Some(timer) = self.schedule.take_due_timer(now) else { break };
            let Some(member) = self.members.get_mut(&timer.group) else { continue };
            let is_due = member.alarm.fire(timer, now, &mut self.schedule);
            if is_due {
                self.wake(timer.group);
            }
        }
        while let Some(group) = self.schedule.next_to_wake(now) {
            let turn = self.turn_of(group).expect("an erased member does not wait");
            turn.member.on_left_backlog(turn.shared);
        }
    }

    pub(super) fn end_turn(&mut self) {
        let Some(group) = self.open_turn.take() else { return };
        // The group may have no member, or another one than at the beginning of the turn.
        let Some(member) = self.members.get_mut(&group) else { return };
        if !member.has_open_turn() {
            return;
        }
        let deadline = member.end_turn(&mut self.shared);
        member.alarm.set(group, deadline, &mut self.schedule);
        if self.schedule.is_waking(group) && member.is_settled() {
            self.schedule.settled(group);
        }
        if member.wants_to_balance() {
            self.schedule.add_to_backlog(group);
        }
        self.shared.actions.push(HostAction::Worked(group));
    }
}
