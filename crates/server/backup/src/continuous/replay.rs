//! Loads a moment of a continuous backup: its snapshot, and the log from there on.

use super::directory::{BackupDirectory, Moment, SnapshotFile};
use super::log::{Entry, LeaseTtl, LogReader};
use super::notes::UsersVersion;
use crate::build_store::Loader;
use crate::database::DatabaseFile;
use crate::error::LogError;
use crate::{Backup, BackupError};
use driftless_etcd_files::schema::Lease;
use driftless_kv::BuildError;
use driftless_server_data::value_file::Values;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The TTL of a lease that had ended before its TTL was requested: the default of etcd's clients.
const UNKNOWN_TTL: i64 = 60;

impl BackupDirectory {
    /// Loads the state at a moment, which [`last`](Self::last), [`at_revision`](Self::at_revision) or
    /// [`at_time`](Self::at_time) has returned. Then increases the revision like
    /// [`LoadOptions::bump_revision`](crate::LoadOptions::bump_revision).
    ///
    /// Most values go to `values`. If the backup lacks the users of the moment,
    /// `accepts_older_users` selects those of its snapshot.
    pub fn load(
        &self,
        moment: Moment,
        bump_revision: u64,
        values: &Values,
        accepts_older_users: bool,
    ) -> Result<Backup, BackupError> {
        let base = self.base(moment).ok_or_else(|| BackupError::NoSnapshot(self.path().into()))?;
        let file = base.open()?;
        let mut loader = Loader::new(&file, values)?;
        let base_users = UsersVersion::of_snapshot(&file)?;
        let (mut users, mut unchanged) = (base_users, base.moment.revision);
        let mut has_unchecked_users = false;
        // Each lease that a key may have.
        let mut ttls: BTreeMap<i64, i64> =
            loader.leases.values().map(|it| (it.id, it.ttl)).collect();
        self.read(base.moment, moment, &mut |entry, is_later| {
            for lease in &entry.record.leases {
                let ttl = ttls.entry(lease.id).or_insert(UNKNOWN_TTL);
                *ttl = if lease.ttl > 0 { lease.ttl } else { *ttl };
            }
            if is_later {
                loader.add_revision(&entry.record.changes()?)?;
                update_leases(&mut loader.leases, entry);
                users = entry.notes.users_version().unwrap_or(users);
                has_unchecked_users = entry.notes.users_version().is_none();
                if has_users_of_base(users, base_users, false) {
                    unchanged = unchanged.max(entry.record.revision);
                }
            }
            Ok(())
        })?;
        let is_base = moment.revision == base.moment.revision;
        if !is_base {
            // The remaining times are unknown.
            loader.leases.values_mut().for_each(|lease| lease.remaining_ttl = 0);
        }
        for (id, ttl) in ttls {
            if loader.is_lease_attached(id) {
                loader.leases.entry(id).or_insert(Lease { id, ttl, remaining_ttl: 0 });
            }
        }
        if !has_users_of_base(users, base_users, is_base) {
            match self.snapshot_with(users, base)? {
                Some(file) => loader.take_users(&file)?,
                None if accepts_older_users => {}
                None => {
                    return Err(BackupError::MissingUsers { revision: moment.revision, unchanged });
                }
            }
        }
        Ok(Backup { has_unchecked_users, ..loader.finish(bump_revision)? })
    }

    /// Whether [`load`](Self::load) finds the users of this moment.
    pub(super) fn has_users_at(&self, moment: Moment) -> Result<bool, BackupError> {
        let base = self.base(moment).ok_or_else(|| BackupError::NoSnapshot(self.path().into()))?;
        let base_users = UsersVersion::of_snapshot(&DatabaseFile::unverified(&base.path)?)?;
        let mut users = base_users;
        self.read(base.moment, moment, &mut |entry, is_later| {
            users = entry.notes.users_version().filter(|_| is_later).unwrap_or(users);
            Ok(())
        })?;
        let is_base = moment.revision == base.moment.revision;
        Ok(has_users_of_base(users, base_users, is_base)
            || self.snapshot_with(users, base)?.is_some())
    }

    /// A snapshot after `base` in the same history that has these users.
    fn snapshot_with(
        &self,
        users: UsersVersion,
        base: &SnapshotFile,
    ) -> Result<Option<DatabaseFile>, BackupError> {
        let period = self.period_of(base);
        let later = self.snapshots.iter().skip_while(|file| file.path != base.path).skip(1);
        for snapshot in later.take_while(|file| self.period_of(file) == period) {
            let found = UsersVersion::of_snapshot(&DatabaseFile::unverified(&snapshot.path)?)?;
            if found >= users {
                // The version may be damaged too.
                let file = snapshot.open()?;
                return Ok((found == users).then_some(file));
            }
        }
        Ok(None)
    }

    /// Passes the records up to the moment `until` to `add`, in order. Its second argument tells whether
    /// a record is after the snapshot of the moment `base`. Earlier ones may name its leases.
    pub(super) fn read(
        &self,
        base: Moment,
        until: Moment,
        add: &mut dyn FnMut(&Entry, bool) -> Result<(), BuildError>,
    ) -> Result<(), BackupError> {
        let mut read = base.revision;
        let mut damage = None;
        let is_after = |read, time_ms| read >= until.revision && time_ms > until.time_ms;
        for (n, log) in self.logs[self.first_log(base).unwrap_or(0)..].iter().enumerate() {
            let mut position = log.header.first_revision - 1;
            let is_other_period = n > 0 && !log.header.is_continuation;
            if position > read || is_other_period || is_after(read, log.header.time_ms) {
                break;
            }
            let mut reader = LogReader::open(&log.path)?;
            loop {
                let entry = match reader.next_entry() {
                    Ok(Some(entry)) => entry,
                    Ok(None) | Err(LogError::Truncated { .. }) => break,
                    Err(error @ LogError::Io { .. }) => return Err(error.into()),
                    // The next file may contain the same revisions.
                    Err(error) => {
                        damage = Some(Arc::new(error));
                        break;
                    }
                };
                let (revision, time_ms) = (entry.record.revision, entry.record.time_ms);
                if revision > until.revision.min(read + 1) || is_after(read, time_ms) {
                    break;
                }
                let is_later = match revision {
                    0 => position == read && (position > base.revision || time_ms > base.time_ms),
                    _ => revision > read,
                };
                let invalid = |error| BackupError::Content { path: log.path.clone(), error };
                add(&entry, is_later).map_err(invalid)?;
                position = position.max(revision);
                read = read.max(revision);
            }
        }
        if read < until.revision {
            let damage = damage.or_else(|| Some(Arc::clone(&self.unreadable.last()?.error)));
            return Err(BackupError::MissingRevisions {
                first: read + 1,
                last: until.revision,
                damage,
            });
        }
        Ok(())
    }
}

/// Whether the users that the log notes for a moment are those of the snapshot before it. The log notes an older version
/// after changes without an effect, and a snapshot may be later than the time of its request.
fn has_users_of_base(noted: UsersVersion, of_base: UsersVersion, is_base: bool) -> bool {
    noted <= of_base && (is_base || noted != UsersVersion::UNKNOWN)
}

/// Applies what a record says about leases.
fn update_leases(leases: &mut BTreeMap<i64, Lease>, Entry { record, notes }: &Entry) {
    let mut before = if notes.has_all_leases { std::mem::take(leases) } else { BTreeMap::new() };
    for id in &notes.ended_leases {
        leases.remove(id);
    }
    for LeaseTtl { id, ttl } in record.leases.iter().copied().filter(|lease| lease.ttl > 0) {
        let known = before.remove(&id).or_else(|| leases.remove(&id));
        // An event does not tell how long its lease lasts. It is added if keys still have it.
        if known.is_none() && record.revision != 0 {
            continue;
        }
        let same = known.filter(|known| known.ttl == ttl);
        leases.insert(id, same.unwrap_or(Lease { id, ttl, remaining_ttl: 0 }));
    }
}
