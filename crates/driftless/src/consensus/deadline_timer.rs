//! Wakes the consensus thread at the node's deadline.

use crate::clock::Clock;
use driftless_node::raft::Time;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::time::Sleep;

/// The timer for the node's deadline. If the deadline moves later, the timer is not changed:
/// it fires once too early and is then set again, which costs less than moving it in every
/// turn.
pub(crate) struct DeadlineTimer {
    clock: Clock,
    sleep: Option<Pin<Box<Sleep>>>,
    set_for: Time,
}

impl DeadlineTimer {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, sleep: None, set_for: Time(0) }
    }

    pub(crate) fn poll(&mut self, deadline: Option<Time>, context: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = deadline else { return Poll::Pending };
        loop {
            if deadline <= self.clock.now() {
                return Poll::Ready(());
            }
            let sleep = match &mut self.sleep {
                Some(sleep) => {
                    if deadline < self.set_for || sleep.is_elapsed() {
                        sleep.as_mut().reset(self.clock.instant(deadline).into());
                        self.set_for = deadline;
                    }
                    sleep
                }
                none => {
                    self.set_for = deadline;
                    let until = self.clock.instant(deadline).into();
                    none.insert(Box::pin(tokio::time::sleep_until(until)))
                }
            };
            if sleep.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
        }
    }
}
