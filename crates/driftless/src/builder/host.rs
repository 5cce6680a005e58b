//! Starting a host of many groups.

use super::Builder;
use crate::admin::marks;
use crate::error::StartError;
use crate::host::{
    Groups, Host, HostNetwork, HostParts, HostStorage, assemble, default_log_options,
};
use crate::metrics::Counters;
use crate::operations::join as joining;
use crate::running::on_new_thread;
use crate::storage::backup_file;
use crate::storage::disk::RealDisk;
use crate::storage::metered::Metered;
use crate::storage::restore::Restoring;
use crate::storage::{InitialState, open_log};
use driftless_host::{Files, HOST_ID_MAX, LogPort, METADATA_GROUP, restore};
use driftless_node::log::{Identity, Options as LogOptions, Owner};
use std::path::Path;
use std::sync::Arc;

impl Builder<Groups> {
    /// Starts a [`Host`] of many groups. The ID and the [`members`](Self::members) of this builder are
    /// then those of the hosts, and the IDs must be below 1,000,000.
    ///
    /// The timeouts and the sizes apply to each group. [`pending_bytes_max`](Self::pending_bytes_max) and
    /// [`cache_bytes_max`](Self::cache_bytes_max) apply to all groups together.
    pub fn start_host(mut self) -> Result<Host, StartError> {
        self.check_host_options().map_err(StartError::Host)?;
        self.discover()?;
        on_new_thread(format!("host-{}", self.node_id), |_| self.prepare_host())
    }

    /// Does everything that can fail, and returns the future that runs the host.
    fn prepare_host(
        mut self,
    ) -> Result<(Host, impl Future<Output = ()> + Send + 'static), StartError> {
        let log_options = self.log_options.take().unwrap_or_else(default_log_options);
        let listener = self.bind(&log_options)?;
        self.find_directory()?;
        let initial = self.initial_state(|file| self.restore_host(file, log_options.clone()))?;
        let client_port = self.bind_client_port(self.machine.port.as_ref())?;

        let counters = Arc::new(Counters::new(self.options.raft.heartbeat_interval_us));
        let (disk, storage) = self.open_host_storage(&initial, log_options, &counters)?;
        marks::remove(&self.directory);
        self.check_own_address(&storage.stored.identity);
        let is_joining = self.continue_join()?;

        let (host, runner) = assemble(HostParts {
            groups: self.machine,
            options: self.options,
            is_joining,
            storage,
            counters,
            network: HostNetwork::Sockets {
                security: self.security,
                listener,
                client_port: client_port.map(Box::new),
                disk,
            },
        })?;
        let hosts = host.watch_hosts();
        let own_address = self.members.remove(&self.node_id).unwrap_or_default();
        let joining = async move {
            if is_joining {
                joining::complete(self.directory, self.node_id, own_address, hosts).await;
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
        if self.machine.need_directory() {
            return Err(
                "a host cannot keep the files of this state machine, such as its SQLite database: run it with `Builder::start`",
            );
        }
        if self.options.witness {
            return Err("a host cannot be a witness: use `Handle::add_witness` for a group");
        }
        if self.options.holds_upgrades {
            return Err(
                "a host cannot hold upgrades: keep one host on the previous program instead",
            );
        }
        if !self.options.raft.pre_vote || !self.options.raft.check_quorum {
            return Err("a host needs `pre_vote` and `check_quorum`");
        }
        Ok(())
    }

    /// Creates the data directory from a backup.
    fn restore_host(&self, file: &Path, mut options: LogOptions) -> Result<(), StartError> {
        let mut backup = backup_file::open(file)
            .map_err(|error| StartError::Export { file: file.to_owned(), error: error.into() })?;
        self.check_verified(file, backup.id())?;
        log::info!(
            "host {} restores its groups from {}, {}",
            self.node_id.0,
            file.display(),
            backup.describe()
        );
        let write = |disk: &RealDisk| {
            let identity = Identity::new(self.cluster_id.0, self.node_id, getrandom::u64()?);
            options.drawn = getrandom::u64()?;
            restore(&mut backup, &Files::open(disk.clone())?, &identity, &self.members, options)
        };
        Restoring::begin(&self.directory)
            .and_then(|mut restoring| restoring.complete_by(write))
            .map_err(StartError::Restore)
    }

    /// Opens the data directory. A new log begins with only the metadata group.
    fn open_host_storage(
        &self,
        initial: &InitialState,
        log_options: LogOptions,
        counters: &Arc<Counters>,
    ) -> Result<(RealDisk, HostStorage), StartError> {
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
            METADATA_GROUP,
            initial,
            log_options,
        )?;
        // The metadata group has the highest ID, so it is the last group in the log of a host.
        if opened.groups.last().is_none_or(|last| last.group != METADATA_GROUP) {
            return Err(StartError::Host(
                "the data directory belongs to a member of a single group: start it with `start`, or \
                 choose another directory",
            ));
        }
        // A leader's lease may still rely on the promise of an earlier run with a longer timeout.
        let promise_us = self.options.raft.prior_promise_us().max(opened.identity.lease_promise_us);
        opened.log.persist_lease_promise(promise_us).map_err(|error| data_error(error.into()))?;
        let (log, stored) = LogPort::new(opened);
        Ok((disk, HostStorage { files, log, stored }))
    }
}
