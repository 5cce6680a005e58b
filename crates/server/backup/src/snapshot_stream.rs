//! A snapshot in etcd's format, written while it is sent.
//!
//! The first pages of a bbolt database refer to later ones, so the history is read twice. [`SnapshotPlan`] reads only
//! the sizes of the versions, and lays out the pages. [`SnapshotStream`] reads the versions again, and writes those
//! pages in order. All other buckets are small, and stay in memory between the two passes.

pub use crate::supplement::ClusterData;
use crate::supplement::Supplement;
use crate::{Backup, auth};
use driftless_etcd_api as pb;
use driftless_etcd_files::bbolt::{Entry, Planner, WriteError, Writer};
use driftless_etcd_files::schema::{
    self, KeyValue, Lease, Member, Meta, RawAuth, RevisionKey, cluster_id_entry,
};
use driftless_etcd_files::snapshot::{CHECKSUM_BYTES, Checksum};
use driftless_etcd_files::wal::writer::Snapshot;
use driftless_kv::{History, StateReplaced, Version};
use prost::Message as _;
use std::ops::ControlFlow;

/// The approximate size of a part. Others can use the thread after each one.
const PART_BYTES: usize = 512 << 10;

/// The number of reads of the history in a step of the plan. Each takes less than a millisecond.
const PLAN_READS: usize = 64;

/// The name of a bucket, and its entries in the order of their keys.
type Bucket = (&'static str, Vec<Entry>);

/// Reads all keys once, to determine the layout of the database. It works in steps, so that
/// the work ends when the client leaves.
pub struct SnapshotPlan {
    history: History,
    planner: Planner,
    small_buckets: Vec<Bucket>,
}

/// Writes the database of a snapshot in parts, and then its checksum.
pub struct SnapshotStream {
    history: History,
    writer: Writer,
    /// `None` once it was returned.
    checksum: Option<Checksum>,
    /// The size of the database and its checksum.
    file_bytes: u64,
    has_all_versions: bool,
    /// A reused buffer.
    value: Vec<u8>,
}

/// Why a snapshot ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The member has installed a snapshot of the leader.
    #[error("{0}")]
    Replaced(#[from] StateReplaced),
    /// The database cannot be written.
    #[error("{0}")]
    Write(#[from] WriteError),
}

impl SnapshotPlan {
    /// The snapshot file with this history and these members.
    pub fn new(history: History, cluster: &ClusterData) -> Result<Self, StreamError> {
        let small_buckets = small_buckets(&history, cluster);
        Self::with_buckets(history, small_buckets)
    }

    /// The database in the data directory of an etcd member. It has no entries of Driftless.
    pub(crate) fn for_etcd_member(
        history: History,
        at: &Snapshot,
        cluster_version: Entry,
    ) -> Result<Self, StreamError> {
        let small_buckets = buckets_with(&history, at, vec![cluster_version], &[]);
        Self::with_buckets(history, small_buckets)
    }

    /// The snapshot of a backup. Its leases have their whole TTL.
    pub(crate) fn of_backup(backup: &Backup) -> Result<Self, StreamError> {
        let members = backup.members.clone();

        // etcd ignores these entries of its bucket `cluster`.
        let mut cluster = Vec::new();
        if let Some(id) = backup.cluster_id {
            cluster.push(cluster_id_entry(id, &members));
        }
        if backup.bootstrap_id != 0 {
            cluster.push(Supplement::of_backup(backup).entry());
        }

        let history = backup.reader().history();
        let at = Snapshot {
            term: backup.last_term,
            index: backup.last_entry,
            members,
            removed: Vec::new(),
        };
        let small_buckets = buckets_with(&history, &at, cluster, &backup.token_seed);
        Self::with_buckets(history, small_buckets)
    }

    fn with_buckets(history: History, small_buckets: Vec<Bucket>) -> Result<Self, StreamError> {
        let mut planner = Planner::default();
        for (name, entries) in &small_buckets {
            planner.bucket(name)?;
            for Entry { key, value } in entries {
                planner.entry(key, value.len())?;
            }
        }
        planner.bucket(schema::KEY)?;
        Ok(Self { history, planner, small_buckets })
    }

    /// Reads the next versions. Returns the stream after the last ones.
    pub fn step(mut self) -> Result<ControlFlow<SnapshotStream, Self>, StreamError> {
        for _ in 0..PLAN_READS {
            // The visitor cannot end the read, so it keeps the first error.
            let mut planned = Ok(());
            let has_more = self.history.read_sizes(&mut |version: Version<'_>| {
                if planned.is_ok() {
                    let (key, kv) = encoded(version);
                    planned = key.encoded(|key| self.planner.entry(key, kv.encoded_len()));
                }
            })?;
            planned?;

            if !has_more {
                return Ok(ControlFlow::Break(self.finish()?));
            }
        }
        Ok(ControlFlow::Continue(self))
    }

    /// Begins the second pass, which adds the same buckets and entries in the same order.
    fn finish(self) -> Result<SnapshotStream, StreamError> {
        let Self { mut history, planner, small_buckets } = self;
        history.restart();
        let plan = planner.finish();
        let file_bytes = plan.file_bytes() + CHECKSUM_BYTES as u64;

        let mut writer = Writer::new(plan);
        for (name, entries) in &small_buckets {
            writer.bucket(name)?;
            for Entry { key, value } in entries {
                writer.entry(key, value)?;
            }
        }
        writer.bucket(schema::KEY)?;

        Ok(SnapshotStream {
            history,
            writer,
            checksum: Some(Checksum::default()),
            file_bytes,
            has_all_versions: false,
            value: Vec::new(),
        })
    }
}

impl SnapshotStream {
    /// The size of all parts.
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// The next part; `None` after the last one, which is the checksum.
    pub fn next_part(&mut self) -> Result<Option<Vec<u8>>, StreamError> {
        while !self.has_all_versions && self.writer.output_bytes() < PART_BYTES {
            self.write_versions()?;
        }

        let Some(checksum) = &mut self.checksum else { return Ok(None) };
        let part = self.writer.take_output();
        if part.is_empty() {
            return Ok(self.checksum.take().map(|checksum| checksum.finish().into()));
        }
        checksum.update(&part);
        Ok(Some(part))
    }

    /// Writes the versions of one read, and after the last ones the end of the database.
    fn write_versions(&mut self) -> Result<(), StreamError> {
        let mut written = Ok(());
        let has_more = self.history.read(&mut |version: Version<'_>| {
            if written.is_ok() {
                let (key, kv) = encoded(version);
                self.value.clear();
                kv.encode(&mut self.value);
                written = key.encoded(|key| self.writer.entry(key, &self.value));
            }
        })?;
        written?;

        if !has_more {
            self.has_all_versions = true;
            self.writer.finish()?;
        }
        Ok(())
    }
}

/// The entry of a version.
fn encoded(version: Version<'_>) -> (RevisionKey, KeyValue<'_>) {
    let Version { revision, sub_revision, key, value, create_revision, version, lease } = version;
    let is_deletion = value.is_none();
    let revision_key = RevisionKey { main: revision, sub: sub_revision, is_deletion };
    let kv = match value {
        Some(value) => {
            KeyValue { key, create_revision, mod_revision: revision, version, value, lease }
        }
        None => KeyValue { key, ..KeyValue::default() },
    };
    (revision_key, kv)
}

/// All buckets except that of the versions.
fn small_buckets(history: &History, cluster: &ClusterData) -> Vec<Bucket> {
    let member = |member: &pb::Member| Member {
        id: member.id,
        peer_urls: member.peer_urls.clone(),
        is_learner: member.is_learner,
        name: member.name.clone(),
        client_urls: member.client_urls.clone(),
    };
    let members: Vec<Member> = cluster.members.iter().map(member).collect();
    let cluster_id = cluster_id_entry(cluster.cluster_id, &members);
    let own_entries = vec![cluster_id, Supplement::new(history, cluster).entry()];

    let at =
        Snapshot { term: cluster.term, index: cluster.applied_index, members, removed: Vec::new() };
    buckets_with(history, &at, own_entries, &cluster.token_seed.0)
}

/// The small buckets, ordered by name. `cluster` has the entries of the bucket with that name.
fn buckets_with(
    history: &History,
    at: &Snapshot,
    cluster: Vec<Entry>,
    token_seed: &[u8],
) -> Vec<Bucket> {
    let leases = history.leases().0.iter().map(|lease| {
        let id = lease.grant.id;
        // etcd would renew the lease only to its remaining time. The supplement has that.
        let value = Lease { id, ttl: lease.ttl, remaining_ttl: 0 }.encode_to_vec();
        Entry { key: id.to_be_bytes().to_vec().into(), value: value.into() }
    });

    let sorted = |mut entries: Vec<Entry>| {
        entries.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        entries
    };
    let removed = |id| Entry { key: format!("{id:x}").into(), value: "removed".into() };
    let meta = Meta {
        consistent_index: at.index,
        term: at.term,
        compact_revision: history.compact_revision().max(0),
    };
    let RawAuth { state, users, roles } = auth::buckets(history.auth(), token_seed);

    vec![
        (schema::ALARM, Vec::new()),
        (schema::AUTH, state),
        (schema::AUTH_ROLES, roles),
        (schema::AUTH_USERS, users),
        (schema::CLUSTER, cluster),
        (schema::LEASE, leases.collect()),
        (schema::MEMBERS, sorted(at.members.iter().map(Member::entry).collect())),
        (schema::MEMBERS_REMOVED, sorted(at.removed.iter().map(removed).collect())),
        (schema::META, meta.entries()),
    ]
}
