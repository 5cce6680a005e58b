//! [`DatabaseFile`]: a snapshot file or a database of etcd, whose errors name the file.

use crate::{BackupError, auth};
use driftless_etcd_files::bbolt::Database;
use driftless_etcd_files::schema::{
    self, KeyValue, RawAuth, RevisionKey, SchemaError, versions_with_offsets,
};
use driftless_etcd_files::snapshot::{Integrity, has_checksum, verify_during};
use driftless_kv::auth::AuthTable;
use driftless_kv::{BuildError, Version};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) const CLUSTER_VERSION: &str = "clusterVersion";

pub(crate) struct DatabaseFile {
    path: PathBuf,
    database: Database<File>,
    file: Arc<File>,
}

impl DatabaseFile {
    /// Opens a snapshot file, and verifies its checksum.
    pub(crate) fn verified(path: &Path) -> Result<Self, BackupError> {
        Self::verified_during(path, Ok)
    }

    /// Passes a snapshot file to `read` while its checksum is verified. Damage takes precedence over the result.
    pub(crate) fn verified_during<T>(
        path: &Path,
        read: impl FnOnce(Self) -> Result<T, BackupError>,
    ) -> Result<T, BackupError> {
        let failed = |error| BackupError::Io { path: path.to_owned(), error };
        let file = File::open(path).map_err(failed)?;
        if !has_checksum(&file).map_err(failed)? {
            return Err(BackupError::NoChecksum(path.to_owned()));
        }

        let checked = file.try_clone().map_err(failed)?;
        match verify_during(&checked, || read(Self::of_file(path, file)?)).map_err(failed)? {
            (Integrity::Verified, result) => result,
            _ => Err(BackupError::Damaged(path.to_owned())),
        }
    }

    /// Opens a file without reading all of it.
    pub(crate) fn unverified(path: &Path) -> Result<Self, BackupError> {
        let failed = |error| BackupError::Io { path: path.to_owned(), error };
        Self::of_file(path, File::open(path).map_err(failed)?)
    }

    pub(crate) fn of_file(path: &Path, file: File) -> Result<Self, BackupError> {
        let path = path.to_owned();
        let again =
            file.try_clone().map_err(|error| BackupError::Io { path: path.clone(), error })?;
        match Database::open(file) {
            Ok(database) => Ok(Self { path, database, file: Arc::new(again) }),
            Err(error) => Err(BackupError::Database { path, error: error.into() }),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The open file. A takeover moves it, so its path may lead nowhere.
    pub(crate) fn file(&self) -> Arc<File> {
        Arc::clone(&self.file)
    }

    /// Reads a part of the database.
    pub(crate) fn read<'a, T>(
        &'a self,
        read: impl FnOnce(&'a Database<File>) -> Result<T, SchemaError>,
    ) -> Result<T, BackupError> {
        read(&self.database).map_err(|error| self.damaged(error))
    }

    /// The version of etcd on which the members have agreed, such as `3.6.0`.
    pub(crate) fn cluster_version(&self) -> Option<String> {
        let value = self.database.bucket(schema::CLUSTER).ok()??.get(CLUSTER_VERSION.as_bytes());
        Some(String::from_utf8_lossy(&value.ok()??).into_owned())
    }

    /// The users and roles.
    pub(crate) fn users(&self) -> Result<AuthTable, BackupError> {
        self.read(|database| auth::table(&RawAuth::read(database)?))
    }

    /// Passes the versions up to the revision `last` to `add`, in order. Each comes with the offset of its value
    /// in the file, unless that value is empty.
    pub(crate) fn versions(
        &self,
        last: i64,
        mut add: impl FnMut(&Version<'_>, Option<u64>) -> Result<(), BuildError>,
    ) -> Result<(), BackupError> {
        for version in self.read(versions_with_offsets)? {
            let (key, entry, entry_offset) = version.map_err(|error| self.damaged(error))?;
            if key.main > last {
                break;
            }
            let version = KeyValue::decode(&entry.value).and_then(|kv| version_of(key, &kv));
            let invalid = SchemaError::Invalid { bucket: schema::KEY, what: "a version" };
            let version = version.ok_or_else(|| self.damaged(invalid))?;
            let offset_of = |value: &[u8]| {
                entry_offset + (value.as_ptr().addr() - entry.value.as_ptr().addr()) as u64
            };
            add(&version, version.value.filter(|value| !value.is_empty()).map(offset_of))
                .map_err(|error| BackupError::Content { path: self.path.clone(), error })?;
        }
        Ok(())
    }

    pub(crate) fn damaged(&self, error: SchemaError) -> BackupError {
        BackupError::Database { path: self.path.clone(), error }
    }
}

/// `None` if the entry contradicts its key.
fn version_of<'a>(revision: RevisionKey, kv: &KeyValue<'a>) -> Option<Version<'a>> {
    // An empty key marks a revision that `etcdutl snapshot restore --bump-revision` has added.
    let is_deletion = revision.is_deletion || kv.key.is_empty();
    (is_deletion || kv.mod_revision == revision.main).then_some(Version {
        revision: revision.main,
        sub_revision: revision.sub,
        key: kv.key,
        value: (!is_deletion).then_some(kv.value),
        create_revision: kv.create_revision,
        version: kv.version,
        lease: kv.lease,
    })
}
