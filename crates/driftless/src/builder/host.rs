//! Starting a host of many groups.

use super::{Builder, Origin, on_new_thread};
use crate::admin::lost_disk;
use crate::error::StartError;
use crate::host::{Groups, Host, HostParts, HostStorage, assemble};
use crate::metrics::Counters;
use crate::operations::join as joining;
use crate::storage::disk::RealDisk;
use crate::storage::metered::Metered;
use crate::storage::{InitialState, open_log};
use driftless_host::internal::{DIRECTORY, Files, HOST_ID_MAX, LogPort};
use driftless_node::log::{Options as LogOptions, Owner};
use std::sync::Arc;

impl Builder<Groups> {
    /// Starts a [`Host`] of many groups. The ID and the [`members`](Self::members) of this builder are
    /// then those of the hosts, and the IDs must be below 1,000,000.
    ///
    /// The timeouts and the sizes apply to each group. [`pending_bytes_max`](Self::pending_bytes_max) and
    /// [`cache_bytes_max`](Self::cache_bytes_max) apply to all groups together.
    pub fn start_host(self) -> Result<Host, StartError> {
        on_new_thread(format!("host-{}", self.node_id), |_| self.prepare_host())
    }

    /// Does everything that can fail, and returns the future that runs the host.
    fn prepare_host(
        mut self,
    ) -> Result<(Host, impl Future<Output = ()> + Send + 'static), StartError> {
        self.check_host_options().map_err(StartError::Host)?;
        let log_options = self.log_options.take().unwrap_or_else(default_log_options);
        let listener = self.bind(&log_options)?;
        let has_lost_disk_mark = lost_disk::is_marked(&self.directory);
        if has_lost_disk_mark {
            self.origin = Origin::ReplaceDisk;
        }
        // There is nothing to import, because the check of the options has refused an export.
        let initial = self.initial_state(|_export| Ok(()))?;
        let client_port = self.bind_client_port(self.machine.port.as_ref())?;

        let counters = Arc::new(Counters::new(self.options.raft.heartbeat_interval_us));
        let storage = self.open_host_storage(&initial, log_options, &counters)?;
        if has_lost_disk_mark {
            // From now on, the log records that this disk is a replacement.
            lost_disk::remove_mark(&self.directory);
        }
        let is_joining = self.continue_join()?;

        let (host, runner) = assemble(HostParts {
            groups: self.machine,
            options: self.options,
            compare_every: self.compare_every,
            is_joining,
            storage,
            counters,
            security: self.security,
            listener,
            client_port,
        })?;
        let hosts = host.watch_hosts();
        let joining = async move {
            if is_joining {
                joining::complete(self.directory, self.node_id, hosts).await;
            }
        };
        let task = async {
            tokio::join!(runner.run(), joining);
        };
        Ok((host, task))
    }

    /// Refuses the options that only a member of a single group can have.
    fn check_host_options(&self) -> Result<(), &'static str> {
        // The ID of a group's member contains the ID of its host in its last six digits.
        if self.members.keys().any(|id| id.0 > HOST_ID_MAX) {
            return Err("the ID of a host must be below 1,000,000");
        }
        if self.options.witness {
            return Err("a host cannot be a witness: use `Handle::add_witness` for a group");
        }
        if !self.options.raft.pre_vote || !self.options.raft.check_quorum {
            return Err("a host needs `pre_vote` and `check_quorum`");
        }
        if matches!(self.origin, Origin::Export(_)) {
            return Err("a host cannot start from an export");
        }
        Ok(())
    }

    /// Opens the data directory. A new log begins with only the directory of groups.
    fn open_host_storage(
        &self,
        initial: &InitialState,
        log_options: LogOptions,
        counters: &Arc<Counters>,
    ) -> Result<HostStorage, StartError> {
        let data_error = |error| StartError::Data { directory: self.directory.clone(), error };
        let disk = RealDisk::open(&self.directory).map_err(data_error)?;
        let files = Files::open(Metered::new(disk.clone(), counters.clone()))
            .map_err(|error| data_error(error.into()))?;
        let owner = Owner { cluster_id: self.cluster_id.0, node_id: self.node_id };
        let mut opened = open_log(
            &self.directory,
            disk.path(),
            files.for_log(),
            owner,
            DIRECTORY,
            initial,
            log_options,
        )?;
        // The directory of groups has the highest ID, so it is the last group in the log of a host.
        if opened.groups.last().is_none_or(|last| last.group != DIRECTORY) {
            return Err(StartError::Host(
                "the data directory belongs to a member of a single group: start it with `start`, or \
                 choose another directory",
            ));
        }
        // A leader's lease may still rely on the promise of an earlier run with a longer timeout.
        let promise_us = self.options.raft.prior_promise_us().max(opened.identity.lease_promise_us);
        opened.log.persist_lease_promise(promise_us).map_err(|error| data_error(error.into()))?;
        let (log, stored) = LogPort::new(opened);
        Ok(HostStorage { files, log, stored })
    }
}

fn default_log_options() -> LogOptions {
    // On a full disk, the reserve must have space for an election in each group.
    LogOptions { reserve_bytes: 8 << 20, first_segment_bytes: 16 << 20, ..LogOptions::default() }
}
