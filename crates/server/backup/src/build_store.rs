//! Builds a store from a database of etcd, and from the changes after it.

use crate::database::DatabaseFile;
use crate::database_values::DatabaseValues;
use crate::supplement::Supplement;
use crate::{Backup, BackupError, auth};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_files::schema::{self, Lease, Member, Meta, RawAuth, SchemaError};
use driftless_kv::{BuildError, StoreBuilder, Version};
use driftless_server_data::value_file::Values;
use prost::Message as _;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The size of the values that stay in memory. The others are in a value file, or stay in the database.
pub(crate) const RESIDENT_BYTES_MAX: usize = 8 << 20;

/// The history is compacted when the revisions after the database have this size. So the size of the
/// store does not depend on their number.
const HISTORY_BYTES_MAX: usize = 256 << 20;

/// Higher revisions are refused, because later ones could overflow.
const REVISION_MAX: i64 = i64::MAX / 2;

/// The content of a database, to which later revisions can be added.
pub(crate) struct Loader {
    path: PathBuf,
    builder: StoreBuilder,
    /// The last revision.
    revision: i64,
    meta: Meta,
    /// By their IDs.
    pub(crate) leases: BTreeMap<i64, Lease>,
    cluster_id: Option<u64>,
    members: Vec<Member>,
    supplement: Supplement,
    token_seed: Bytes,
    alarms: Vec<pb::AlarmMember>,
    /// The size of the later revisions since the last compaction.
    later_bytes: usize,
}

impl Loader {
    /// Reads a database. Most values go to the file `values`.
    pub(crate) fn new(file: &DatabaseFile, values: &Values) -> Result<Self, BackupError> {
        Self::read(file, None, values, i64::MAX)
    }

    /// Reads a database without a checksum. Its history since the last compaction must be
    /// complete, which reveals most damage except that of values. With `in_place`, its values
    /// are not copied to that file.
    pub(crate) fn checked(
        file: &DatabaseFile,
        in_place: Option<DatabaseValues>,
        values: &Values,
    ) -> Result<Self, BackupError> {
        let checked_after = file.read(Meta::read)?.compact_revision.max(1);
        Self::read(file, in_place.map(Arc::new).as_ref(), values, checked_after)
    }

    fn read(
        file: &DatabaseFile,
        in_place: Option<&Arc<DatabaseValues>>,
        values: &Values,
        checked_after: i64,
    ) -> Result<Self, BackupError> {
        let invalid = |bucket, what| file.damaged(SchemaError::Invalid { bucket, what });
        let mut builder = StoreBuilder::new();
        builder.keep_values_in(Arc::clone(values), RESIDENT_BYTES_MAX);
        builder.leave_values_in(in_place.map(|source| Arc::clone(source) as _));

        let mut last = checked_after;
        file.versions(i64::MAX, |version, offset| {
            if let (Some(source), Some(offset), Some(value)) = (in_place, offset, version.value) {
                source.push(offset, value.len());
            }
            match version.revision {
                revision if revision <= checked_after => builder.add_version(version),
                revision if revision - 1 > last => Err(BuildError::NotContinuous { revision }),
                revision => {
                    last = revision;
                    builder.add_change(version)
                }
            }
        })?;
        // Later values are not in the database.
        builder.leave_values_in(None);

        let revision = file.read(schema::revision)?;
        if revision >= REVISION_MAX {
            return Err(invalid(schema::META, "the compacted revision"));
        }
        let supplement = file.read(Supplement::read)?;
        let mut leases = BTreeMap::new();
        for mut lease in file.read(schema::leases)? {
            if let Some(remaining) = supplement.remaining_ttls.get(&lease.id) {
                lease.remaining_ttl = *remaining;
            }
            if leases.insert(lease.id, lease).is_some() {
                return Err(invalid(schema::LEASE, "a lease"));
            }
        }
        let alarm =
            |alarm| pb::AlarmMember::decode(alarm).map_err(|_| invalid(schema::ALARM, "an alarm"));
        let mut loader = Self {
            path: file.path().to_owned(),
            builder,
            revision,
            meta: file.read(Meta::read)?,
            leases,
            cluster_id: file.read(schema::cluster_id)?,
            members: file.read(schema::members)?,
            supplement,
            token_seed: Bytes::new(),
            alarms: file.read(schema::alarms)?.into_iter().map(alarm).collect::<Result<_, _>>()?,
            later_bytes: 0,
        };
        loader.take_users(file)?;
        Ok(loader)
    }

    /// Replaces the users and roles by those in a database.
    pub(crate) fn take_users(&mut self, file: &DatabaseFile) -> Result<(), BackupError> {
        self.builder.set_auth(file.users()?);
        self.token_seed = auth::token_seed(&file.read(RawAuth::read)?);
        Ok(())
    }

    /// Adds the changes of the next revision.
    pub(crate) fn add_revision(&mut self, changes: &[Version<'_>]) -> Result<(), BuildError> {
        for change in changes {
            self.builder.add_change(change)?;
            self.revision = change.revision;
            let value_bytes = change.value.map_or(0, <[u8]>::len);
            self.later_bytes += size_of::<Version<'_>>() + change.key.len() + value_bytes;
        }
        if self.later_bytes > HISTORY_BYTES_MAX {
            self.builder.compact();
            self.later_bytes = 0;
        }
        Ok(())
    }

    /// Whether keys are attached to this lease.
    pub(crate) fn is_lease_attached(&self, id: i64) -> bool {
        self.builder.is_lease_attached(id)
    }

    /// Completes the store. See [`LoadOptions::bump_revision`](super::LoadOptions::bump_revision).
    pub(crate) fn finish(mut self, bump_revision: u64) -> Result<Backup, BackupError> {
        for Lease { id, ttl, remaining_ttl } in self.leases.into_values() {
            let added =
                self.builder.add_lease(id, ttl, (remaining_ttl > 0).then_some(remaining_ttl));
            added.map_err(|error| BackupError::Content { path: self.path.clone(), error })?;
        }
        let (mut revision, mut compact_revision) = (self.revision, self.meta.compact_revision);
        if bump_revision > 0 {
            let bumped = i64::try_from(bump_revision).ok().and_then(|by| revision.checked_add(by));
            let bumped = bumped.filter(|bumped| *bumped < REVISION_MAX);
            revision = bumped.ok_or(BackupError::BumpTooLarge { revision })?;
            compact_revision = revision;
        }
        Ok(Backup {
            store: self.builder.finish(revision, compact_revision),
            cluster_id: self.cluster_id,
            members: self.members,
            last_entry: self.meta.consistent_index,
            last_term: self.meta.term,
            uncommitted_entries: 0,
            has_unchecked_users: false,
            witnesses: self.supplement.witnesses,
            non_voters: self.supplement.non_voters,
            removed: Vec::new(),
            bootstrap_id: self.supplement.bootstrap_id,
            token_seed: self.token_seed,
            alarms: self.alarms,
        })
    }
}
