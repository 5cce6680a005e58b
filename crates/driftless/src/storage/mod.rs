//! The data directory of a member, and the jobs on it.

pub(crate) mod backup_file;
pub(crate) mod disk;
pub(crate) mod export_file;
pub(crate) mod log_thread;
pub(crate) mod log_worker;
pub(crate) mod metered;
pub(crate) mod recover;
pub(crate) mod release;
pub(crate) mod restore;
pub(crate) mod second_cluster;
pub(crate) mod snapshot_thread;
pub(crate) mod whole_file;

use crate::cluster_id::{ClusterId, GROUP};
use crate::error::StartError;
use crate::metrics::Counters;
use crate::operations::join;
use crate::storage::disk::RealDisk;
use crate::storage::log_thread::LogWork;
use crate::storage::metered::Metered;
use driftless_node::log::{Disk, SnapshotStore};
use driftless_node::log::{Identity, KnownPeer, Log, OpenError, Opened, Options, Owner, Recovered};
use driftless_node::raft::{GroupId, Membership, NodeId};
use driftless_node::{LogDone, LogJob, SnapshotPort, run_log_jobs};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

#[cfg(test)]
mod tests;

/// The real disk with counters.
pub(crate) type CountedDisk = Metered<RealDisk>;

/// An open data directory.
pub(crate) struct Storage {
    pub(crate) disk: RealDisk,
    pub(crate) log: RealLog,
    pub(crate) identity: Identity,
    pub(crate) recovered: Recovered,
    pub(crate) known_peers: BTreeMap<NodeId, KnownPeer>,
    pub(crate) snapshots: SnapshotPort<CountedDisk>,
}

/// How a member with a new directory starts.
#[derive(Default)]
pub(crate) struct InitialState {
    /// The members; empty if the member joins a running cluster.
    pub(crate) membership: Membership,
    /// Whether the directory replaces a lost one.
    pub(crate) replacement: bool,
    /// The members that a member which adds itself has found.
    pub(crate) found: BTreeMap<NodeId, String>,
}

/// Opens the directory, and creates a log as described by `initial` if there is none.
/// `promise_us` is the longest lease promise that this process may give. It is persisted first,
/// so that the next process knows it.
pub(crate) fn open(
    directory: &Path,
    owner: Owner,
    initial: &InitialState,
    options: Options,
    promise_us: u64,
    counters: &Arc<Counters>,
) -> Result<Storage, StartError> {
    let refused = |error| StartError::Data { directory: directory.to_owned(), error };
    let real_disk = RealDisk::open(directory).map_err(refused)?;
    let snapshots = Metered::new(real_disk.clone(), counters.clone());
    let Opened { mut log, identity, groups } =
        open_log(directory, real_disk.path(), snapshots.clone(), owner, GROUP, initial, options)?;
    let is_longer = promise_us > identity.lease_promise_us;
    if is_longer {
        log.persist_lease_promise(promise_us).map_err(|error| refused(error.into()))?;
    }
    let log = if is_longer {
        RealLog::new(log)
    } else {
        RealLog::with_earlier_promise(log, &identity, promise_us)
    };
    let known_peers = log.log.known_peers().clone();
    let recovered = groups.into_iter().find(|recovered| recovered.group == GROUP);
    let recovered = recovered.ok_or(StartError::Host(
        "the data directory belongs to a host of many groups: start it with `start_host`, or choose \
         another directory",
    ))?;
    let snapshots = open_snapshots(snapshots).map_err(|error| refused(error.into()))?;
    Ok(Storage { disk: real_disk, log, identity, recovered, known_peers, snapshots })
}

/// Opens the log on `disk`, or creates it with `group`. The files of `directory` are in `files`.
pub(crate) fn open_log<D: Disk>(
    directory: &Path,
    files: &Path,
    disk: D,
    owner: Owner,
    group: GroupId,
    initial: &InitialState,
    mut options: Options,
) -> Result<Opened<D>, StartError> {
    let refused = |error| StartError::Data { directory: directory.to_owned(), error };
    options.drawn = getrandom::u64().map_err(|error| StartError::System(error.into()))?;
    if Log::exists(&disk).map_err(|error| refused(OpenError::Io(error)))? {
        return Log::open(disk, Some(owner), options).map_err(refused);
    }
    let incarnation = getrandom::u64().map_err(|error| StartError::System(error.into()))?;
    let Owner { cluster_id, node_id } = owner;
    let replacement = initial.replacement;
    let identity = Identity { replacement, ..Identity::new(cluster_id, node_id, incarnation) };
    join::record(files, &initial.found).map_err(|error| refused(error.into()))?;
    Log::create(disk, &identity, &[(group, initial.membership.clone())], options).map_err(refused)
}

/// The cluster and the member whose data is in `directory`; `None` if there is no data.
pub fn owner_of(directory: impl AsRef<Path>) -> Result<Option<(ClusterId, NodeId)>, OpenError> {
    let directory = directory.as_ref();
    // Opening the directory of another program would add a member's files to it.
    if !RealDisk::is_at(directory) {
        return Ok(None);
    }
    let owner = Log::owner(&RealDisk::open_without_log(directory)?)?;
    Ok(owner.map(|Owner { cluster_id, node_id }| (ClusterId(cluster_id), node_id)))
}

/// The log on its thread.
pub(crate) struct RealLog {
    log: Log<CountedDisk>,
    /// The last value that was reported to the node.
    low_space: bool,
    /// When the promise of an earlier process expires, and the promise that must be persisted
    /// then.
    earlier_promise: Option<(Instant, u64)>,
}

/// The interval between checks of an idle log.
pub(crate) const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before jobs are retried on a full disk.
pub(crate) const FULL_DISK_RETRY: Duration = Duration::from_millis(200);

impl RealLog {
    pub(crate) fn new(log: Log<CountedDisk>) -> Self {
        Self { log, low_space: false, earlier_promise: None }
    }

    /// A log whose earlier process gave a longer promise than this one will. The longer one
    /// stays persisted until it has expired.
    fn with_earlier_promise(log: Log<CountedDisk>, identity: &Identity, promise_us: u64) -> Self {
        let expires_at =
            Instant::now().checked_add(Duration::from_micros(identity.lease_promise_us));
        let is_shorter = promise_us < identity.lease_promise_us;
        let earlier_promise = expires_at.filter(|_| is_shorter).map(|at| (at, promise_us));
        Self { earlier_promise, ..Self::new(log) }
    }

    /// Persists the shorter promise once the longer one has expired.
    fn replace_expired_promise(&mut self) -> io::Result<()> {
        match self.earlier_promise.take_if(|(at, _)| *at < Instant::now()) {
            Some((_, promise_us)) => self.log.persist_lease_promise(promise_us),
            None => Ok(()),
        }
    }

    fn record_reported_space(&mut self, done: &[LogDone]) {
        for what in done {
            if let LogDone::Appended { room, .. } | LogDone::Room(room) = what {
                self.low_space = room.low_space;
            }
        }
    }
}

impl LogWork for RealLog {
    fn run(&mut self, jobs: &mut VecDeque<LogJob>, done: &mut Vec<LogDone>) -> Option<Duration> {
        let full = run_log_jobs(&mut self.log, GROUP, jobs, done);
        self.record_reported_space(done);
        full.then_some(FULL_DISK_RETRY)
    }

    fn idle(&mut self, done: &mut Vec<LogDone>) -> Duration {
        // The mark first, then a part of the next segment. The rest follows if there are still
        // no jobs.
        if let Err(error) = self.replace_expired_promise() {
            done.push(LogDone::Failed(error.to_string()));
            return Duration::MAX;
        }
        let more = self.log.idle().and_then(|()| self.log.prepare_spare());
        let room = self.log.room();
        if room.low_space != self.low_space {
            self.low_space = room.low_space;
            done.push(LogDone::Room(room));
        }
        match more {
            Ok(true) => Duration::ZERO,
            Ok(false) => IDLE_CHECK_INTERVAL,
            Err(error) => {
                done.push(LogDone::Failed(error.to_string()));
                Duration::MAX
            }
        }
    }
}

/// Opens the snapshots of a single member on `disk`.
pub(crate) fn open_snapshots<D: Disk + Clone>(disk: D) -> io::Result<SnapshotPort<D>> {
    Ok(SnapshotPort::new(SnapshotStore::open(disk)?, GROUP))
}
