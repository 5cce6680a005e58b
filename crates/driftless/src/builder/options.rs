//! The setters for the options of a member.

use crate::builder::Builder;
use crate::typed::options::ClientPort;
use crate::typed::port::PortPlan;
use driftless_node::NodeOptions;
use driftless_typed::{Backend, Typed};
use std::time::Duration;

/// The effect of one call of a setter.
pub(super) type Setter = Box<dyn Fn(&mut NodeOptions) + Send>;

/// Each setter overrides a part of the [`options`](Self::options), whichever is called first.
impl<M> Builder<M> {
    /// Sets all limits and timeouts. A value that has been given to a setter of its own, such as
    /// [`election_timeout`](Self::election_timeout), takes precedence, before or after this call.
    /// The builder sets the member's ID in the options.
    #[must_use]
    pub fn options(mut self, options: NodeOptions) -> Self {
        self.options = options;
        self.options.raft.id = self.node_id;
        for setter in &self.setters {
            setter(&mut self.options);
        }
        self
    }

    /// Sets how long a follower waits for its leader before it starts an election, 1 second by
    /// default. Up to 30% are added at random. Unless a
    /// [`heartbeat_interval`](Self::heartbeat_interval) is set, it is a tenth of `timeout`.
    #[must_use]
    pub fn election_timeout(self, timeout: Duration) -> Self {
        let has_heartbeat_interval = self.has_heartbeat_interval;
        self.set(move |NodeOptions { raft, .. }| {
            raft.election_timeout_us = micros(timeout);
            raft.election_jitter_us = raft.election_timeout_us / 10 * 3;
            if !has_heartbeat_interval {
                raft.heartbeat_interval_us = raft.election_timeout_us / 10;
            }
        })
    }

    /// Sets the time between two heartbeats of a leader. The election timeout should be at least
    /// five times as long.
    #[must_use]
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.has_heartbeat_interval = true;
        self.set(move |options| options.raft.heartbeat_interval_us = micros(interval))
    }

    /// Lets the leader stop its heartbeats after this time without a request, until the next
    /// request. By default, the leader always sends heartbeats.
    #[must_use]
    pub fn quiesce_after(self, idle: Duration) -> Self {
        self.set(move |options| options.raft.quiesce_after_us = Some(micros(idle)))
    }

    /// Sets the size of the largest command, 2 MiB by default.
    #[must_use]
    pub fn command_bytes_max(self, bytes: usize) -> Self {
        self.set(move |options| options.command_bytes_max = bytes)
    }

    /// Sets the total size of the commands that may wait at this member, 64 MiB by default. More are
    /// refused as [`Busy`](crate::RequestError::Busy).
    #[must_use]
    pub fn pending_bytes_max(self, bytes: usize) -> Self {
        self.set(move |options| options.pending_bytes_max = bytes)
    }

    /// Sets the size of the entries that are kept in memory for followers, 64 MiB by default.
    #[must_use]
    pub fn cache_bytes_max(self, bytes: usize) -> Self {
        self.set(move |options| options.cache_bytes_max = bytes)
    }

    /// Sets the size of a batch of commands for the state machine, 4 MiB by default. Choose a
    /// smaller size for a slow state machine.
    #[must_use]
    pub fn apply_bytes_max(self, bytes: u64) -> Self {
        self.set(move |options| options.apply_bytes_max = bytes)
    }

    /// Takes a snapshot after this number of entries, 1,000,000 by default. A
    /// [large state](crate::machine::StateMachine::snapshot_bytes) gets fewer snapshots.
    #[must_use]
    pub fn snapshot_every_entries(self, entries: u64) -> Self {
        self.set(move |options| options.snapshot_every_entries = entries)
    }

    /// Takes a snapshot after entries of this total size, 256 MiB by default. A
    /// [large state](crate::machine::StateMachine::snapshot_bytes) gets fewer snapshots.
    #[must_use]
    pub fn snapshot_every_bytes(self, bytes: u64) -> Self {
        self.set(move |options| options.snapshot_every_bytes = bytes)
    }

    /// Sets the number of entries that stay in the log after a snapshot, for followers that are
    /// behind, 10,000 by default. See [`NodeOptions::retained_entries`].
    #[must_use]
    pub fn retained_entries(self, entries: u64) -> Self {
        self.set(move |options| options.retained_entries = entries)
    }

    /// While this member leads, it re-admits a member that has
    /// [replaced its lost disk](Self::replace_lost_disk), without an operator's command. Set it on
    /// every member, because each of them may lead. With this option, you confirm that a lost disk
    /// is never used again.
    #[must_use]
    pub fn readmit_lost_disks(self) -> Self {
        self.set(|options| options.readmit_lost_disks = true)
    }

    /// Lets each process that reaches the peer port, and knows the name of the cluster, add itself as a voter. Set it on
    /// every member, and only in a network that keeps other processes out.
    ///
    /// Otherwise, a new member waits for `driftless app add` or [`Handle::add_learner`](crate::Handle::add_learner). If
    /// the peer port requires certificates, a certificate is the permission to join.
    #[must_use]
    pub fn allow_joins(self) -> Self {
        self.set(|options| options.allows_joins = true)
    }

    /// Lets the members keep their version after all of them run a newer program, so that the previous program can return.
    /// `driftless app complete-upgrade` or [`Handle::complete_upgrade`](crate::Handle::complete_upgrade) ends that.
    ///
    /// The leader's option decides, so set it on every member. A new cluster is not held.
    #[must_use]
    pub fn hold_upgrades(self) -> Self {
        self.set(|options| options.holds_upgrades = true)
    }

    /// This member is a witness, which votes but stores no data. Start it with
    /// [`join`](Self::join), and add it with [`Handle::add_witness`](crate::Handle::add_witness).
    #[must_use]
    pub fn witness(self) -> Self {
        self.set(|options| options.witness = true)
    }

    /// Sets the time between two comparisons of the members' states, five minutes by default: see
    /// [`StateMachine::state_to_compare`](crate::machine::StateMachine::state_to_compare).
    /// The time grows if comparisons would otherwise take more
    /// than 0.5% of a core. With [`Duration::MAX`], the member asks for a comparison only at its
    /// start.
    #[must_use]
    pub fn compare_every(self, interval: Duration) -> Self {
        self.set(move |options| options.compare_every_us = micros(interval))
    }

    /// Applies `setter` now, and again if the options are replaced.
    fn set(mut self, setter: impl Fn(&mut NodeOptions) + Send + 'static) -> Self {
        setter(&mut self.options);
        self.setters.push(Box::new(setter));
        self
    }
}

impl<A: Backend> Builder<Typed<A>> {
    /// Serves [`Client`](crate::Client)s in other processes, on an address or a [`ClientPort`].
    #[must_use]
    pub fn listen_for_clients(mut self, port: impl Into<ClientPort>) -> Self {
        self.client_port = Some(PortPlan::new(port.into()));
        self
    }
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}
