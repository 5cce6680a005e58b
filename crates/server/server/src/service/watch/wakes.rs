//! Wakes the tasks of many streams. To wake a task of another thread takes a system call, so each thread
//! gets a list of its tasks, and wakes them by itself.

use std::sync::Arc;
use tokio::runtime::{Handle, Id};
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

type Tasks = Vec<Arc<Notify>>;

/// How many tasks are woken before the others of their thread have their turn.
const TASKS_PER_TURN: usize = 256;

/// The tasks to wake, by the runtimes that run them.
#[derive(Default)]
pub(super) struct Wakes {
    threads: Vec<Thread>,
}

/// The number of a runtime in [`Wakes`].
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientThread(usize);

struct Thread {
    runtime: Id,
    tasks: Tasks,
    sender: UnboundedSender<Tasks>,
}

impl Wakes {
    /// The current runtime.
    pub(super) fn current_thread(&mut self) -> ClientThread {
        let runtime = Handle::current().id();
        let known = self.threads.iter().position(|thread| thread.runtime == runtime);
        ClientThread(known.unwrap_or_else(|| {
            let (sender, receiver) = unbounded_channel();
            tokio::spawn(wake_tasks(receiver));
            self.threads.push(Thread { runtime, tasks: Tasks::new(), sender });
            self.threads.len() - 1
        }))
    }

    /// Adds a task, which [`Wakes::send`] then wakes.
    pub(super) fn add(&mut self, thread: ClientThread, task: &Arc<Notify>) {
        self.threads[thread.0].tasks.push(Arc::clone(task));
    }

    pub(super) fn send(&mut self) {
        let current = Handle::try_current().map(|handle| handle.id()).ok();
        for thread in self.threads.iter_mut().filter(|thread| !thread.tasks.is_empty()) {
            if Some(thread.runtime) == current {
                thread.tasks.drain(..).for_each(|task| task.notify_one());
            } else {
                // Fails if the runtime has ended, and its tasks with it.
                let _ = thread.sender.send(std::mem::take(&mut thread.tasks));
            }
        }
    }
}

/// Wakes tasks of the current runtime until the sender is dropped.
async fn wake_tasks(mut lists: UnboundedReceiver<Tasks>) {
    while let Some(tasks) = lists.recv().await {
        for some in tasks.chunks(TASKS_PER_TURN) {
            for task in some {
                task.notify_one();
            }
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::runtime::Builder;
    use tokio::time::timeout;

    /// A runtime with a thread of its own, which runs as long as the tests.
    fn runtime() -> Handle {
        let runtime = Builder::new_current_thread().build().unwrap();
        let handle = runtime.handle().clone();
        std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
        handle
    }

    #[tokio::test]
    async fn tasks_of_all_runtimes_are_woken() {
        let other = runtime();
        let (here, there) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let mut wakes = Wakes::default();
        let this_thread = wakes.current_thread();
        let other_thread = {
            let _entered = other.enter();
            wakes.current_thread()
        };
        for _ in 0..2 {
            wakes.add(this_thread, &here);
            wakes.add(other_thread, &there);
            wakes.send();
            for task in [&here, &there] {
                timeout(Duration::from_secs(20), task.notified()).await.unwrap();
            }
        }
    }
}
