//! Which thread serves a connection.

use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// The consensus thread, which serves a limited number of connections itself.
pub(crate) struct FastPath {
    pub(super) runtime: Handle,
    pub(super) places: Semaphore,
}

impl FastPath {
    /// Offers `places` on the current runtime, which runs consensus.
    pub(crate) fn new(places: usize) -> Self {
        Self { runtime: Handle::current(), places: Semaphore::new(places) }
    }
}

/// The runtimes of the threads that serve clients.
#[derive(Clone)]
pub(crate) struct Runtimes {
    threads: Vec<Handle>,
    pub(super) fast_path: Option<Arc<FastPath>>,
}

impl Runtimes {
    /// Spreads the connections over `threads`, of which there must be one.
    pub(crate) fn new(threads: Vec<Handle>, fast_path: Option<FastPath>) -> Self {
        assert!(!threads.is_empty(), "there is a runtime for clients");
        Self { threads, fast_path: fast_path.map(Arc::new) }
    }

    /// The runtime for a new connection. `accepted` is the number of all earlier ones.
    pub(super) fn choose(&self, accepted: usize) -> &Handle {
        &self.threads[accepted % self.threads.len()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Builder;

    #[test]
    fn connections_are_spread_equally() {
        let all = [(); 3].map(|()| Builder::new_current_thread().build().unwrap());
        let runtimes = Runtimes::new(all.iter().map(|it| it.handle().clone()).collect(), None);
        let chosen = [0, 1, 2, 3].map(|accepted| runtimes.choose(accepted).id());
        assert_eq!(chosen, [0, 1, 2, 0].map(|number| all[number].handle().id()));
    }
}
