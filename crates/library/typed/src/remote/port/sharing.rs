//! Shares the [budget](super::Budget) among the connections: whose events are sent next, and which
//! connections end because they keep it from the others.

use super::output::Waiting;
use super::{Port, PortMember, delivered};
use driftless_node::raft::Time;

/// While commands wait for the budget, a connection ends if its client reads nothing for this long.
const STALL_US: u64 = 1_000_000;
/// This applies while only queries or events wait. Sockets hide the progress of a slow reader for seconds.
const FROZEN_US: u64 = 30_000_000;
/// A connection ends if others have waited for so many ticks while it had much to read. That
/// is three seconds with a long output if commands wait, or with an excessive output if only queries or
/// events wait.
const HELD_UP_TICKS_MAX: u32 = 30;

impl Port {
    /// Answers the queries that are confirmed, and the waiters that have events or whose time is over.
    pub fn deliver(&mut self, now: Time, member: &mut impl PortMember) {
        self.send_confirmed(now, member);
        for id in self.waiters.collect(now) {
            self.deliver_to(now, id, member);
        }
    }

    pub(super) fn deliver_to(&mut self, now: Time, id: u64, member: &mut impl PortMember) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        while !connection.output.is_long()
            && let Some(bytes) = self.waiters.due_bytes(id)
        {
            if !self.budget.has_room_for(bytes) {
                let is_new = !std::mem::replace(&mut connection.is_starved, true);
                return self.starved.extend(is_new.then_some(id));
            }
            if let Some((number, delivery)) = self.waiters.take(now, id) {
                connection.send(id, number, delivered(&delivery), member);
            }
        }
    }

    /// Gives the room in the budget to the queries and the events that wait for it, in turns.
    pub(super) fn share_budget(&mut self, now: Time, member: &mut impl PortMember) {
        if !self.budget.is_half_full() && self.queries.is_waiting() {
            self.queries.note_room();
            member.wake_queries();
        }
        while !self.budget.is_half_full()
            && let Some(id) = self.starved.pop_front()
        {
            self.connections.entry(id).and_modify(|it| it.is_starved = false);
            self.deliver_to(now, id, member);
        }
    }

    fn waits(&self) -> bool {
        !self.starved.is_empty() || self.queries.is_waiting()
    }

    fn is_wanted(&self) -> bool {
        let others_wait = self.waits() || self.budget.has_waiting_ports();
        self.budget.is_full() || others_wait && self.budget.is_half_full()
    }

    /// Ends connections that keep the budget from others: the largest first, and no more than necessary.
    /// Their clients ask again, so a slow one would never finish if its transfer ended each time.
    pub(super) fn reclaim_budget(&mut self, now: Time, member: &mut impl PortMember) {
        self.waiting = None;
        let (is_full, is_wanted) = (self.budget.is_full(), self.is_wanted());
        let mut offenders = Vec::new();
        for (id, it) in &mut self.connections {
            let is_idle = it.output.bytes() == 0 && it.window.is_empty();
            it.held_up_ticks = if is_idle { 0 } else { it.held_up_ticks };
            let holds_up = is_full && it.output.is_long() || is_wanted && it.output.is_excessive();
            it.held_up_ticks += u32::from(holds_up);
            let is_stalled =
                it.output.stalled_us(now) >= if is_full { STALL_US } else { FROZEN_US };
            if is_stalled || holds_up && it.held_up_ticks >= HELD_UP_TICKS_MAX {
                offenders.push((it.output.bytes(), *id));
            }
        }
        offenders.sort_unstable();
        while if is_full { self.budget.is_full() } else { self.is_wanted() }
            && let Some((_, id)) = offenders.pop()
        {
            self.close(id);
            member.hang_up(id);
        }
        self.share_budget(now, member);
        self.waiting = self.waits().then(|| Waiting::new(&self.budget));
    }
}
