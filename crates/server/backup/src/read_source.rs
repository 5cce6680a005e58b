//! Reads a snapshot file, or the data directory of a stopped etcd.

use crate::build_store::{Loader, RESIDENT_BYTES_MAX};
use crate::database::DatabaseFile;
use crate::{Backup, BackupError, EtcdMember};
use bytes::Bytes;
use driftless::machine::StateMachine as _;
use driftless_kv::Store;
use driftless_kv::auth::AuthTable;
use driftless_server_data::value_file::{self, Values};
use std::env::temp_dir;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How to read a backup.
#[derive(Clone, Debug, Default)]
pub struct LoadOptions {
    /// Accept a database without a checksum.
    pub skip_hash_check: bool,
    /// Increase the revision by this number, and compact all revisions before. Clients that have seen
    /// later revisions than the backup contains then notice that their state is outdated.
    pub bump_revision: u64,
    /// The directory of the write-ahead log, if it is not in the data directory.
    pub wal_directory: Option<PathBuf>,
}

impl Backup {
    /// Reads a snapshot file.
    pub fn of_snapshot(path: &Path, options: &LoadOptions) -> Result<Self, BackupError> {
        Self::of_snapshot_in(path, options, &value_file::temporary(&temp_dir()))
    }

    /// Reads a snapshot file, and writes most values to `values`.
    pub fn of_snapshot_in(
        path: &Path,
        options: &LoadOptions,
        values: &Values,
    ) -> Result<Self, BackupError> {
        if options.bump_revision == 0
            && let Some(backup) = Self::of_differing_state(path, values)?
        {
            return Ok(backup);
        }
        let load = |file| Loader::new(&file, values);
        let loader = if options.skip_hash_check {
            load(DatabaseFile::unverified(path)?)
        } else {
            DatabaseFile::verified_during(path, load)
        };
        loader?.finish(options.bump_revision)
    }

    /// Reads the file in which a member has kept a state that differed. `None` for other files.
    fn of_differing_state(path: &Path, values: &Values) -> Result<Option<Self>, BackupError> {
        let failed = |error| BackupError::Io { path: path.to_owned(), error };
        let mut file = BufReader::new(File::open(path).map_err(failed)?);
        if !file.fill_buf().map_err(failed)?.starts_with(Store::SNAPSHOT_MAGIC) {
            return Ok(None);
        }
        let mut store = Store::new();
        store.keep_values_in(Arc::clone(values), RESIDENT_BYTES_MAX);
        store.restore(&mut file).map_err(|error| failed(io::Error::other(error)))?;
        Ok(Some(Self {
            store,
            cluster_id: None,
            members: Vec::new(),
            last_entry: 0,
            last_term: 0,
            uncommitted_entries: 0,
            has_unchecked_users: false,
            removed: Vec::new(),
            witnesses: Vec::new(),
            non_voters: Vec::new(),
            bootstrap_id: 0,
            token_seed: Bytes::new(),
            alarms: Vec::new(),
        }))
    }

    /// Reads only the users and roles of a snapshot file, whose checksum was verified.
    pub(crate) fn users_of_snapshot(path: &Path) -> Result<AuthTable, BackupError> {
        DatabaseFile::unverified(path)?.users()
    }

    /// Reads the data directory of a stopped etcd: its database, and the entries of the write-ahead log
    /// that the database does not contain.
    /// Most values go to `values`.
    pub fn of_data_directory(
        directory: &Path,
        options: &LoadOptions,
        values: &Values,
    ) -> Result<Self, BackupError> {
        let member = directory.join("member");
        let log = options.wal_directory.clone().unwrap_or_else(|| member.join("wal"));
        let database = member.join("snap/db");
        let no_database =
            "name the --data-dir of a stopped etcd, which contains the folder `member`";
        let no_log = "if etcd ran with --wal-dir, use the same option. If the log is lost, import the \
                      file member/snap/db with --skip-hash-check; it may lack the last writes";
        for (path, remedy) in [(database, no_database), (log.clone(), no_log)] {
            if path.try_exists().is_ok_and(|exists| !exists) {
                let text = format!("it does not exist: {remedy}");
                let error = std::io::Error::new(std::io::ErrorKind::NotFound, text);
                return Err(BackupError::Io { path, error });
            }
        }
        EtcdMember::open(&member.join("snap"), &log)?.load(values, false)
    }
}
