//! Many handshakes at once, without a delay for the other tasks of their thread.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use tokio::sync::{Notify, Semaphore};
use tokio::task::yield_now;

thread_local! {
    static TURNS: Arc<Turns> = Arc::default();
}

/// The permits of the handshakes on one thread.
struct Turns {
    /// To compute the first step of a handshake.
    begin: Semaphore,
    /// To compute a step.
    step: Semaphore,
}

impl Default for Turns {
    fn default() -> Self {
        Self { begin: Semaphore::new(1), step: Semaphore::new(1) }
    }
}

/// Runs a handshake of a client so that many of them do not delay the other tasks of the thread.
///
/// A step of a handshake computes signatures, which takes up to a few milliseconds. When a thousand
/// clients reconnect, a thousand tasks are ready at once. So a step needs a permit, and keeps it until
/// all other ready tasks have run. A handshake that waits for data has no permit.
///
/// Handshakes that have begun come before new handshakes. Otherwise, every client would wait until
/// all others have begun, and with many thousands, all of them would time out.
pub async fn in_turns<T>(handshake: impl Future<Output = T>) -> T {
    let mut handshake = pin!(handshake);
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(woken.clone());
    let turns = TURNS.with(Arc::clone);
    let mut begins = Some(turns.begin.acquire().await);
    loop {
        let permit = turns.step.acquire().await;
        let step = handshake.as_mut().poll(&mut Context::from_waker(&waker));
        yield_now().await;
        drop((permit, begins.take()));
        if let Poll::Ready(output) = step {
            return output;
        }
        woken.0.notified().await;
    }
}

/// Remembers that a handshake can continue.
#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    /// Runs three handshakes of two steps and another task. Returns the order of the steps.
    async fn order() -> Vec<&'static str> {
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        for steps in [["a1", "a2"], ["b1", "b2"], ["c1", "c2"]] {
            let order = order.clone();
            tasks.push(tokio::spawn(in_turns(async move {
                order.lock().push(steps[0]);
                yield_now().await;
                order.lock().push(steps[1]);
            })));
        }
        let heartbeat = order.clone();
        tasks.push(tokio::spawn(async move { heartbeat.lock().push("heartbeat") }));
        for task in tasks {
            task.await.unwrap();
        }
        let order = order.lock();
        order.clone()
    }

    #[tokio::test]
    async fn other_tasks_run_between_two_steps() {
        assert_eq!(order().await[..2], ["a1", "heartbeat"]);
    }

    #[tokio::test]
    async fn handshakes_that_have_begun_come_first() {
        let order = order().await;
        let at = |step| order.iter().position(|found| *found == step);
        assert!(at("a2") < at("c1") && at("b2") < at("c2"), "{order:?}");
    }
}
