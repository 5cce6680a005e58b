//! `etcdserverpb.Maintenance`: status, hashes, defragmentation and downgrades.

mod alarms;
mod snapshot;
mod standby;

use crate::backend::Backend;
use crate::metrics::{Label, Load};
use crate::service::admission::{Admission, ConnectionId};
use crate::service::call::{Call, off_thread};
use crate::service::member::LocalMember;
use crate::service::watch::Hub;
use crate::status::{Code, Status};
use crate::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_kv::{Reader, StateHash, release_ranges};
use parking_lot::Mutex;
use standby::STANDBY_NOTE;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The error in a witness's status, for tools that do not know witnesses.
const WITNESS_NOTE: &str = "driftless: this member is a witness: it votes and stores no data";

/// How often to look for memory to release, and the pause between two steps.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(1);
const RECLAIM_PAUSE: Duration = Duration::from_millis(2);
/// Each step holds the lock of the store, so each write during the pause delays the next one, up to a limit.
const RECLAIM_PAUSE_PER_WRITE: Duration = Duration::from_millis(2);
const RECLAIM_WRITES_MAX: u64 = 25;

/// How long a defragmentation waits for its checkpoint, and how often it looks. `etcdctl` waits five seconds.
const CHECKPOINT_WAIT_MAX: Duration = Duration::from_secs(3);
const CHECKPOINT_POLL: Duration = Duration::from_millis(50);

/// How much of the writes since its beginning a slow range may keep from being compacted.
const PINNED_BYTES_MAX: usize = 256 << 20;

/// How many answers of `HashKV` are kept.
const HASHES_MAX: usize = 100;

/// The etcd version of the previous release, which is one minor version lower, as etcd requires it.
const PREVIOUS_VERSION: (u64, u64) = (3, 6);

const WRONG_VERSION_FORMAT: Status =
    Status::new(Code::InvalidArgument, "etcdserver: wrong downgrade target version format");
const INVALID_TARGET: Status =
    Status::new(Code::InvalidArgument, "etcdserver: invalid downgrade target version");
const UPGRADE_COMPLETE: Status = Status::new(
    Code::InvalidArgument,
    "etcdserver: invalid downgrade target version: the members have agreed on the newest versions \
     of the protocol and the store (see `driftless status`), which only releases with these versions can read",
);
const OTHER_MEMBER: Status = Status::new(
    Code::FailedPrecondition,
    "driftless: another member answers at the client URL of the chosen one",
);
const UNKNOWN_ACTION: Status = Status::new(Code::Unknown, "etcdserver: unknown method");

/// The calls for operators.
pub(super) struct Maintenance<B> {
    member: Arc<LocalMember<B>>,
    watches: Hub,
    long_reads: Admission,
    /// The answers of `HashKV` for the highest revisions.
    hashes: Mutex<BTreeMap<i64, StateHash>>,
    /// Each call of `Snapshot` has a further reference to this lock, and the oldest one holds it.
    downloads: Arc<tokio::sync::Mutex<()>>,
}

impl<B: Backend> Maintenance<B> {
    pub(super) fn new(member: Arc<LocalMember<B>>, watches: Hub, long_reads: Admission) -> Self {
        let (hashes, downloads) = Default::default();
        Self { member, watches, long_reads, hashes, downloads }
    }

    pub(crate) fn member_status(&self) -> pb::StatusResponse {
        let status = self.member.backend().status();
        let reader = self.member.backend().reader();
        let is_witness = self.member.is_witness();
        let size = reader.size();
        let mut errors = Vec::new();
        if status.leader.is_none() {
            errors.push(Status::NO_LEADER.message.into_owned());
        }
        errors.extend(self.member.alarm_errors());
        if is_witness {
            errors.push(WITNESS_NOTE.to_owned());
        }
        if self.member.is_standby() {
            errors.push(STANDBY_NOTE.to_owned());
        }
        // The store of a witness is always empty.
        let stored = |what| if is_witness { 0 } else { what };
        let role = match () {
            () if is_witness => pb::MemberRole::Witness,
            () if self.member.learns() => pb::MemberRole::Learner,
            () => pb::MemberRole::Voter,
        };
        pb::StatusResponse {
            header: Some(self.member.header(stored(reader.revision()))),
            version: ETCD_VERSION.to_owned(),
            db_size: stored(size.total_bytes as i64),
            leader: status.leader.map_or(0, |leader| leader.0),
            raft_index: status.commit_index.0,
            raft_term: status.term.0,
            raft_applied_index: status.applied_index.0,
            errors,
            db_size_in_use: stored(size.in_use_bytes as i64),
            // The current role, which is also learner for a voter that has not caught up.
            is_learner: self.member.learns(),
            storage_version: ETCD_CLUSTER_VERSION.to_owned(),
            db_size_quota: self.member.quota(),
            downgrade_info: Some(pb::DowngradeInfo::default()),
            role: role as i32,
            versions: Some(self.member.backend().versions().into()),
        }
    }

    /// Background work: releases the memory of compacted revisions. Writes do this too, but they may be
    /// rare, and a store that has reached its quota accepts none.
    pub(crate) async fn reclaim_compacted(&self) {
        let reader = self.member.backend().reader();
        loop {
            self.release_history();
            while reader.sweep() || reader.is_evacuating() {
                let revision = reader.revision();
                sleep(RECLAIM_PAUSE).await;
                let writes = reader.revision().abs_diff(revision).min(RECLAIM_WRITES_MAX);
                if writes > 0 {
                    sleep(RECLAIM_PAUSE_PER_WRITE * writes as u32).await;
                }
            }

            let backend = self.member.backend();
            if reader.needs_checkpoint(backend.status().low_space) {
                backend.renew_checkpoint();
            }
            sleep(RECLAIM_INTERVAL).await;
        }
    }

    /// Releases the compacted revisions that are pinned without need, or at too high a cost.
    fn release_history(&self) {
        self.watches.release_history();
        let bytes_max = if self.member.is_short_of_space() { 0 } else { PINNED_BYTES_MAX };
        release_ranges(self.member.backend().reader(), bytes_max);
    }

    /// Releases the memory and the disk space of compacted revisions. The server does this in the background, but
    /// after this call the memory of an earlier compaction is certainly free, and the value file keeps no spare pages.
    pub(crate) async fn defragment(&self, call: Call) -> Result<pb::DefragmentResponse, Status> {
        let backend = self.member.backend();
        let repeat = |step: fn(&Reader) -> bool| {
            let (reader, until) = (backend.reader().clone(), call.deadline.into_std());
            off_thread(move || {
                while Instant::now() < until && step(&reader) {
                    std::thread::yield_now();
                }
                reader.collect_free_pages();
            })
        };
        self.release_history();
        repeat(|reader| reader.sweep() || reader.transfer_values() || reader.is_evacuating())
            .await?;

        // Further compactions may make other pages obsolete meanwhile.
        let obsolete = || backend.reader().value_file_size().obsolete;
        let (before, began) = (obsolete(), Instant::now());
        while obsolete() > before / 2 && began.elapsed() < CHECKPOINT_WAIT_MAX {
            backend.renew_checkpoint();
            sleep(CHECKPOINT_POLL).await;
        }

        repeat(Reader::return_spare_pages).await?;
        Ok(pb::DefragmentResponse { header: None })
    }

    /// The hash of this member's whole store.
    pub(crate) async fn hash(
        &self,
        connection: ConnectionId,
        call: Call,
    ) -> Result<pb::HashResponse, Status> {
        let reader = self.member.backend().reader().clone();
        let hash = self
            .long_reads
            .run(connection, call.client_deadline, move || reader.hash_all())
            .await??;
        Ok(pb::HashResponse {
            header: Some(self.member.header(hash.revision)),
            hash: (hash.hash ^ hash.hash >> 32) as u32,
        })
    }

    pub(crate) async fn hash_kv(
        &self,
        request: pb::HashKvRequest,
        connection: ConnectionId,
        call: Call,
    ) -> Result<pb::HashKvResponse, Status> {
        let reader = self.member.backend().reader().clone();
        let revision = request.revision;
        let hash = self
            .long_reads
            .run(connection, call.client_deadline, move || reader.hash(revision))
            .await??;
        let hash = self.as_before_compaction(revision, hash);
        Ok(pb::HashKvResponse {
            header: Some(self.member.header(self.member.backend().reader().revision())),
            hash: (hash.hash ^ hash.hash >> 32) as u32,
            compact_revision: hash.compact_revision,
            hash_revision: hash.revision,
        })
    }

    /// As in etcd, the hash of a revision does not change when that revision is compacted. etcd computes
    /// it with each compaction. This member only repeats its earlier answer.
    fn as_before_compaction(&self, requested: i64, hash: StateHash) -> StateHash {
        let mut hashes = self.hashes.lock();
        if hash.revision == hash.compact_revision {
            return hashes.get(&requested).copied().unwrap_or(hash);
        }
        hashes.insert(hash.revision, hash);
        if hashes.len() > HASHES_MAX {
            hashes.pop_first();
        }
        hash
    }

    /// Makes the store of this member that of the cluster, if no majority agrees on one.
    pub(crate) async fn choose_state(
        &self,
        request: pb::ChooseStateRequest,
        call: Call,
    ) -> Result<pb::ChooseStateResponse, Status> {
        if request.member_id != self.member.identity().member_id {
            return Err(OTHER_MEMBER);
        }
        self.member.backend().choose_state(call.deadline).await?;
        log::warn!("an operator has chosen the data of this member");
        Ok(pb::ChooseStateResponse { header: Some(self.member.header(0)) })
    }

    /// The heaviest clients and key prefixes of this member in the last minute.
    pub(crate) fn heaviest_load(&self) -> pb::LoadResponse {
        let heaviest = self.member.metrics().load.heaviest(driftless_diagnosis::SHARES_MAX);
        let rows = |loads: Vec<(Label, Load)>| {
            let row = |(label, load): (Label, Load)| pb::LoadRow {
                name: Bytes::copy_from_slice(label.as_bytes()),
                requests: load.requests,
                bytes: load.bytes,
                time_us: load.time_us,
            };
            loads.into_iter().map(row).collect()
        };
        pb::LoadResponse {
            header: Some(self.member.header(self.member.backend().reader().revision())),
            clients: rows(heaviest.clients),
            prefixes: rows(heaviest.prefixes),
        }
    }

    /// Whether members can return to the previous release. This is so until all members run this one,
    /// and needs no preparation. So `ENABLE` has no effect beyond the check, and `CANCEL` has none.
    pub(crate) async fn downgrade(
        &self,
        request: pb::DowngradeRequest,
        call: Call,
    ) -> Result<pb::DowngradeResponse, Status> {
        match pb::DowngradeAction::try_from(request.action) {
            Ok(pb::DowngradeAction::Validate | pb::DowngradeAction::Enable) => {
                let target = minor_version(&request.version).ok_or(WRONG_VERSION_FORMAT)?;
                // A restarted member does not know the agreement before it has applied its log.
                self.member.read_barrier(call).await?;
                if target != PREVIOUS_VERSION {
                    return Err(INVALID_TARGET);
                }
                let versions = self.member.backend().versions();
                if versions.agreed == versions.supported {
                    return Err(UPGRADE_COMPLETE);
                }
            }
            // As in etcd, this succeeds without a downgrade.
            Ok(pb::DowngradeAction::Cancel) => {}
            Err(_) => return Err(UNKNOWN_ACTION),
        }
        let (major, minor) = minor_version(ETCD_CLUSTER_VERSION).unwrap_or_default();
        Ok(pb::DowngradeResponse {
            header: Some(self.member.header(self.member.backend().reader().revision())),
            version: format!("{major}.{minor}"),
        })
    }
}

/// The major and minor version in a text such as `3.6` or `3.6.1`.
fn minor_version(text: &str) -> Option<(u64, u64)> {
    // Labels of a pre-release or a build may follow.
    let numbers = text.split(['-', '+']).next()?;
    let numbers: Vec<u64> =
        numbers.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    match numbers[..] {
        [major, minor] if !text.contains(['-', '+']) => Some((major, minor)),
        [major, minor, _] => Some((major, minor)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_have_two_or_three_numbers() {
        for (text, version) in [("3.6", (3, 6)), ("3.6.1", (3, 6)), ("3.7.0-rc.0+x", (3, 7))] {
            assert_eq!(minor_version(text), Some(version), "{text}");
        }
        for text in ["", "3", "3.6.1.0", "v3.6", "3.6-rc.0", "3.", "-3.6", "3.6.x"] {
            assert_eq!(minor_version(text), None, "{text}");
        }
        let (major, minor) = minor_version(ETCD_CLUSTER_VERSION).unwrap();
        assert_eq!(PREVIOUS_VERSION, (major, minor - 1));
    }
}
