//! The clients of this member that wait for a list, as in `BLPOP`.
//!
//! Waiting adds nothing to the log. A new list wakes the first client that waits for its key, which then
//! sends its pop like any other command. A client that leaves wakes the next two. So a long list soon has
//! all clients working, and a single element costs few entries, however many clients wait.

use super::Server;
use super::failure::failure;
use super::hub::Hub;
use super::queues::{Key, Signal};
use crate::commands::lists::Pop;
use crate::reply::Result;
use crate::store::{Store, Value, owned};
use bytes::Bytes;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// A command that waits for a list.
pub(super) struct Blocked<'a> {
    hub: &'a Arc<Hub>,
    pub(super) request: Vec<Bytes>,
    keys: Vec<Key>,
    until: Option<Instant>,
    arrival: u64,
    signal: Arc<Signal>,
    is_new: bool,
    /// Whether [`Blocked::next_step`] has to be called.
    pub(super) is_due: bool,
}

pub(super) enum Step {
    Pop,
    Wait,
    TimeOut,
}

impl<'a> Blocked<'a> {
    pub(super) fn new(hub: &'a Arc<Hub>, database: u8, pop: &Pop, request: &[Bytes]) -> Self {
        let mut queues = hub.queues.lock();
        Self {
            hub,
            request: request.to_vec(),
            keys: pop.keys.iter().map(|key| (database, owned(key))).collect(),
            until: pop.timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
            arrival: queues.next_arrival(),
            signal: Arc::default(),
            is_new: true,
            is_due: true,
        }
    }

    /// Waits until it is due. It can be cancelled.
    pub(super) async fn wait(&mut self) {
        match self.until {
            _ if self.is_due => {}
            Some(until) => _ = timeout_at(until, self.signal.woken.notified()).await,
            None => self.signal.woken.notified().await,
        }
        self.is_due = true;
    }

    pub(super) async fn next_step(&mut self, server: &Server) -> Result<Step> {
        let is_new = std::mem::take(&mut self.is_new);
        self.is_due = false;
        self.signal.error.lock().take().map_or(Ok(()), Err)?;
        if !is_new && self.until.is_some_and(|until| until <= Instant::now()) {
            return Ok(Step::TimeOut);
        }
        // The client joins its queues before it looks, so that it misses no list.
        self.hub.start(server).await?;
        self.join_queues();
        // A key of another type is an error, but only at first.
        let is_ready = |store: &Store| {
            let mut found = self.keys.iter().filter_map(|(it, key)| store.keys(*it).get(key));
            found.any(|entry| is_new || matches!(entry.value, Value::List(_)))
        };
        let ready = match server.member.reader().read(is_ready) {
            // This member may not have a list yet that was acknowledged.
            Ok(false) if is_new => server.member.read(is_ready).await,
            ready => ready,
        };
        Ok(if ready.map_err(|error| failure(&error))? { Step::Pop } else { Step::Wait })
    }

    /// Leaves its queues until the next step, and passes on any wake-up.
    pub(super) fn step_aside(&mut self) {
        self.is_due = true;
        let mut queues = self.hub.queues.lock();
        for key in &self.keys {
            queues.leave(key, self.arrival);
        }
    }

    fn join_queues(&self) {
        let mut queues = self.hub.queues.lock();
        for key in &self.keys {
            queues.join(key, self.arrival, self.signal.clone());
        }
    }
}

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        self.step_aside();
    }
}
