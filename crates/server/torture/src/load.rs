//! [`Load`]: all clients of a run, and the checks of their results.

use crate::checks::{self, WatchedEvents};
use crate::clients::{self, SharedState};
use crate::error::Error;
use crate::lease_record::LeaseRecord;
use crate::leases;
use crate::record::Record;
use crate::{Output, TIMEOUT};
use driftless_sim::random::Random;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The clients, the watcher, and their results.
pub(crate) struct Load {
    pub(crate) shared: Rc<SharedState>,
    clients: JoinSet<()>,
    watcher: JoinSet<()>,
    watched: Rc<RefCell<WatchedEvents>>,
    output: Output,
}

impl Load {
    pub(crate) fn start(
        endpoints: Vec<String>,
        clients: u32,
        random: &mut Random,
        output: Output,
    ) -> Self {
        let shared = Rc::new(SharedState {
            endpoints: RefCell::new(endpoints),
            began: Instant::now(),
            epoch: Cell::new(0),
            record: RefCell::new(Record::default()),
            leases: RefCell::new(LeaseRecord::default()),
        });
        let mut tasks = JoinSet::new();
        for number in 1..=clients {
            tasks.spawn_local(clients::client(shared.clone(), number, random.split()));
        }
        for number in 1..=clients.div_ceil(2) {
            tasks.spawn_local(leases::lease_client(shared.clone(), number, random.split()));
        }
        let watched = Rc::new(RefCell::new(WatchedEvents::default()));
        let mut watcher = JoinSet::new();
        watcher.spawn_local(checks::watch_all(shared.clone(), watched.clone()));
        Self { shared, clients: tasks, watcher, watched, output }
    }

    /// Reports progress.
    pub(crate) fn print(&self, text: &str) -> Result<(), Error> {
        (self.output)(text).map_err(Error::Output)
    }

    /// Waits until a new write is acknowledged. `alive` checks that all members run.
    pub(crate) async fn wait_for_write(
        &self,
        mut alive: impl FnMut() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let since = self.shared.now_ns();
        let deadline = Instant::now() + TIMEOUT;
        while self.shared.record.borrow().latest_acknowledged_invocation_ns() < since {
            alive()?;
            self.shared.record.borrow().check_unexpected()?;
            self.shared.leases.borrow().check()?;
            checks::check_deadline(deadline, "no write was acknowledged")?;
            sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    /// Lets the clients use new registers, and checks the history of the previous ones.
    pub(crate) async fn next_epoch(&self) -> Result<(), Error> {
        let shared = &self.shared;
        shared.epoch.set(shared.epoch.get() + 1);
        checks::compact(shared, &self.watched).await;
        checks::check_past_epochs(shared).await
    }

    /// Stops the clients and checks all results. Returns the hash of all members.
    pub(crate) async fn stop_and_check(&mut self) -> Result<u32, Error> {
        self.print("all members run: checking the results\n")?;
        let shared = &self.shared;
        self.clients.shutdown().await;
        shared.record.borrow_mut().abandon();
        shared.epoch.set(shared.epoch.get() + 1);
        checks::check_past_epochs(shared).await?;
        let ledger_state = checks::read_ledger(shared).await?;
        checks::check_ledger(&shared.record.borrow(), &ledger_state)?;
        checks::check_watcher(&self.watched, &ledger_state).await?;
        self.watcher.shutdown().await;
        leases::check_leases_end(shared).await?;
        checks::check_hashes(shared).await
    }

    pub(crate) fn summary(&self, hash: u32) -> String {
        let (record, watched) = (self.shared.record.borrow(), self.watched.borrow());
        let leases = self.shared.leases.borrow();
        format!(
            "{}\n{}\n{} acknowledged writes exist, each once; a watcher received each of {} \
             changes\nthe history is linearizable; all members have the hash {hash:08x}; their \
             logs are not damaged\n",
            record.summary(),
            leases.summary(),
            record.ledger_acknowledged(),
            watched.received(),
        )
    }
}
