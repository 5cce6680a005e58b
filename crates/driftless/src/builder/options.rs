//! Setters for the options that applications change most often.

use crate::builder::Builder;
use crate::typed::options::ClientPort;
use crate::typed::port::PortPlan;
use driftless_node::machine::StateMachine;
use driftless_typed::{App, Typed};
use std::time::Duration;

/// Each of these sets a part of the [`options`](Self::options), so call that method first.
impl<M: StateMachine> Builder<M> {
    /// Sets how long a follower waits for its leader before it starts an election, 1 second by
    /// default. Up to 30% are added at random. Unless a
    /// [`heartbeat_interval`](Self::heartbeat_interval) is set, it is a tenth of `timeout`.
    #[must_use]
    pub fn election_timeout(mut self, timeout: Duration) -> Self {
        let raft = &mut self.options.raft;
        raft.election_timeout_us = micros(timeout);
        raft.election_jitter_us = raft.election_timeout_us / 10 * 3;
        if !self.has_heartbeat_interval {
            raft.heartbeat_interval_us = raft.election_timeout_us / 10;
        }
        self
    }

    /// Sets the time between two heartbeats of a leader. The election timeout should be at least
    /// five times as long.
    #[must_use]
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.options.raft.heartbeat_interval_us = micros(interval);
        self.has_heartbeat_interval = true;
        self
    }

    /// Lets the leader stop its heartbeats after this time without a request, until the next
    /// request. By default, the leader always sends heartbeats.
    #[must_use]
    pub fn quiesce_after(mut self, idle: Duration) -> Self {
        self.options.raft.quiesce_after_us = Some(micros(idle));
        self
    }

    /// Sets the size of the largest command, 2 MiB by default.
    #[must_use]
    pub fn command_bytes_max(mut self, bytes: usize) -> Self {
        self.options.command_bytes_max = bytes;
        self
    }

    /// Sets the total size of the commands that may wait at this member, 64 MiB by default. More are
    /// refused as [`Busy`](crate::RequestError::Busy).
    #[must_use]
    pub fn pending_bytes_max(mut self, bytes: usize) -> Self {
        self.options.pending_bytes_max = bytes;
        self
    }

    /// Sets the size of the entries that are kept in memory for followers, 64 MiB by default.
    #[must_use]
    pub fn cache_bytes_max(mut self, bytes: usize) -> Self {
        self.options.cache_bytes_max = bytes;
        self
    }

    /// Takes a snapshot after this number of entries at the latest, 1,000,000 by default.
    #[must_use]
    pub fn snapshot_every_entries(mut self, entries: u64) -> Self {
        self.options.snapshot_every_entries = entries;
        self
    }

    /// Takes a snapshot after entries of this total size at the latest, 256 MiB by default.
    #[must_use]
    pub fn snapshot_every_bytes(mut self, bytes: u64) -> Self {
        self.options.snapshot_every_bytes = bytes;
        self
    }
}

impl<A: App> Builder<Typed<A>> {
    /// Serves [`Client`](crate::Client)s in other processes, on an address or a [`ClientPort`].
    #[must_use]
    pub fn listen_for_clients(mut self, port: impl Into<ClientPort>) -> Self {
        self.client_port = Some(PortPlan::new::<A>(port.into()));
        self
    }
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}
