//! Wakers for the calls of a connection that are futures in one task.
//!
//! Each call has a [`CallWaker`] that adds its number to the [`WokenCalls`] and wakes the task. The task
//! then polls the calls on the list and no others.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

/// The numbers of the calls that were woken since the last [`Self::move_to`].
#[derive(Debug, Default)]
pub struct WokenCalls(Mutex<Woken>);

#[derive(Debug, Default)]
struct Woken {
    numbers: Vec<usize>,
    task: Option<Waker>,
}

impl WokenCalls {
    /// Sets the task that is woken with the first call on the list.
    pub fn set_task(&self, task: &Waker) {
        let mut woken = self.0.lock();
        if !woken.task.as_ref().is_some_and(|known| known.will_wake(task)) {
            woken.task = Some(task.clone());
        }
    }

    /// Appends the list to `queue`. The list is then empty.
    pub fn move_to(&self, queue: &mut VecDeque<usize>) {
        queue.extend(self.0.lock().numbers.drain(..));
    }
}

/// Wakes one call.
#[derive(Debug)]
pub struct CallWaker {
    calls: Arc<WokenCalls>,
    number: usize,
    /// Whether the call was woken since the last [`Self::reset`].
    is_woken: AtomicBool,
}

impl CallWaker {
    /// The waker of the call with this number.
    pub fn new(calls: &Arc<WokenCalls>, number: usize) -> Arc<Self> {
        Arc::new(Self { calls: Arc::clone(calls), number, is_woken: AtomicBool::new(false) })
    }

    /// Call this before the future is polled: a later wake-up then adds it to the list again.
    pub fn reset(&self) {
        // Both sides use a swap, so that the poll sees all writes before a wake-up that found the
        // flag set.
        self.is_woken.swap(false, Ordering::AcqRel);
    }
}

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_woken.swap(true, Ordering::AcqRel) {
            return;
        }
        let mut woken = self.calls.0.lock();
        woken.numbers.push(self.number);
        // The first call on the list has already woken the task for the others.
        if woken.numbers.len() == 1
            && let Some(task) = &woken.task
        {
            task.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn each_call_is_listed_once_and_the_task_is_woken_once_for_all() {
        let task = Arc::new(Task::default());
        let calls = Arc::new(WokenCalls::default());
        calls.set_task(&Waker::from(Arc::clone(&task)));
        let call_wakers: Vec<_> = (0..3).map(|number| CallWaker::new(&calls, number)).collect();
        let wakers: Vec<_> = call_wakers.iter().cloned().map(Waker::from).collect();
        for _ in 0..2 {
            let mut queue = VecDeque::from([9]);
            for number in [2, 0, 2, 2] {
                wakers[number].wake_by_ref();
            }
            calls.move_to(&mut queue);
            assert_eq!(queue, [9, 2, 0]);
            wakers[0].wake_by_ref();
            calls.move_to(&mut queue);
            assert_eq!(queue, [9, 2, 0], "no reset since the first wake-up");
            for waker in &call_wakers {
                waker.reset();
            }
        }
        assert_eq!(task.0.load(Ordering::Relaxed), 2);
    }
}
