//! [`EtcdMember`]: the database and the write-ahead log of a stopped etcd.

use crate::build_store::Loader;
use crate::database::DatabaseFile;
use crate::database_values::{DatabaseValues, check_no_damage_is_known};
use crate::replay::replay;
use crate::replay_members::replay_members;
use crate::{Backup, BackupError};
use driftless_etcd_files::hash::{HashRange, hash_kv};
use driftless_etcd_files::schema::{self, Member, Meta};
use driftless_etcd_files::wal::{self, Wal};
use driftless_kv::StoreBuilder;
use driftless_server_data::Url;
use driftless_server_data::value_file::Values;
use driftless_takeover::{EtcdLog, Position};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

const KNOWN_STORAGE_VERSIONS: [&str; 3] = ["3.5.", "3.6.", "3.7."];

/// The files of a stopped etcd. While this exists, etcd cannot start on them.
pub struct EtcdMember {
    /// Holds etcd's lock, unless etcd does.
    file: File,
    /// The folder of the database.
    folder: Arc<File>,
    is_in_use: bool,
    database: DatabaseFile,
    meta: Meta,
    /// The revision of the database, which has only committed entries.
    pub revision: i64,
    /// With the entries that the database does not contain.
    pub log: Wal,
    /// The term and the index of the last entry.
    pub last: (u64, u64),
    /// The members after the last entry.
    pub members: Vec<Member>,
    /// The voters after the last entry that is known to be committed, and after each later change.
    pub voters: Vec<Vec<u64>>,
    /// The members whose removal is known to be committed.
    removed: Vec<u64>,
    /// The members of the database, and those that later entries add.
    all_ids: Vec<u64>,
}

impl EtcdMember {
    /// Reads the log and the members, but not the keys. `snap` is the folder of the database.
    pub fn open(snap: &Path, log: &Path) -> Result<Self, BackupError> {
        Self::read(snap, log, false)
    }

    /// Opens the files of an etcd that may be running. Its writes can then make any read fail.
    pub fn open_beside_etcd(snap: &Path, log: &Path) -> Result<Self, BackupError> {
        Self::read(snap, log, true)
    }

    fn read(snap: &Path, folder: &Path, etcd_may_run: bool) -> Result<Self, BackupError> {
        check_no_damage_is_known(snap)?;
        let path = snap.join("db");
        let failed = |error| BackupError::Io { path: path.clone(), error };
        let file = File::open(&path).map_err(failed)?;
        let is_in_use = match flock(&file, FlockOperation::NonBlockingLockShared) {
            Ok(()) => false,
            Err(Errno::WOULDBLOCK) if etcd_may_run => true,
            Err(Errno::WOULDBLOCK) => return Err(BackupError::InUse(path)),
            Err(error) => return Err(failed(error.into())),
        };
        let read = |path: &Path| {
            let database = DatabaseFile::unverified(path)?;
            let meta = database.read(Meta::read)?;
            Ok((wal::read(folder, meta.consistent_index)?, database, meta))
        };
        let (mut log, database, meta) = match read(&path) {
            // etcd has stopped before it replaced its database by a snapshot of the leader.
            Err(error @ BackupError::Wal(_)) => {
                let files = snap.read_dir().into_iter().flatten().flatten().map(|it| it.path());
                let received = files.filter(|path| path.to_string_lossy().ends_with(".snap.db"));
                received.max().and_then(|path| read(&path).ok()).ok_or(error)?
            }
            other => other?,
        };
        // A snapshot of the leader has replaced these entries.
        if log.entries.first().is_some_and(|entry| entry.term < meta.term) {
            log.entries.clear();
        }
        let voters_of = |members: &[Member]| -> Vec<u64> {
            members.iter().filter(|member| !member.is_learner).map(|member| member.id).collect()
        };
        let mut members = database.read(schema::members)?;
        // etcd 3.5 before 3.5.20 records the promotion of a learner only in the state of Raft.
        let promoted = database.read(schema::voters)?;
        for member in &mut members {
            member.is_learner &= !promoted.contains(&member.id);
        }
        let mut voters = vec![voters_of(&members)];
        let mut removed = database.read(driftless_etcd_files::schema::removed_members)?;
        let mut all_ids: Vec<u64> = members.iter().map(|member| member.id).collect();
        // A restore with an old etcd keeps the removed members, and may use their IDs again.
        removed.retain(|id| !all_ids.contains(id));
        for entry in log.entries.iter().filter(|entry| entry.kind != 0) {
            replay_members(&mut members, std::slice::from_ref(entry))?;
            all_ids.extend(members.iter().map(|member| member.id));
            if entry.index <= log.hard_state.commit {
                voters.clear();
                removed.extend(&all_ids);
                removed.retain(|id| members.iter().all(|member| member.id != *id));
            }
            voters.push(voters_of(&members));
        }
        removed.sort_unstable();
        removed.dedup();
        let last = log.entries.last().map(|entry| (entry.term, entry.index));
        let term = match (meta.term, meta.consistent_index.checked_sub(1)) {
            // etcd 3.4 has the term only in its log.
            (0, Some(before)) => {
                wal::read(folder, before).ok().and_then(|it| Some(it.entries.first()?.term))
            }
            _ => None,
        };
        let last = last.unwrap_or((term.unwrap_or(meta.term), meta.consistent_index));
        let revision = database.read(schema::revision)?;
        Ok(Self {
            file,
            folder: Arc::new(File::open(snap).map_err(failed)?),
            is_in_use,
            database,
            meta,
            revision,
            log,
            last,
            members,
            voters,
            removed,
            all_ids,
        })
    }

    /// Whether etcd was running when the files were opened.
    pub fn is_in_use(&self) -> bool {
        self.is_in_use
    }

    /// The size of the database, and of the entries that it does not contain.
    pub fn database_bytes(&self) -> u64 {
        let entries: usize = self.log.entries.iter().map(|entry| entry.data.len()).sum();
        self.file.metadata().map_or(0, |file| file.len()) + entries as u64
    }

    /// The version of etcd on which the members have agreed, as far as the database shows.
    pub fn cluster_version(&self) -> Option<String> {
        self.database.cluster_version()
    }

    /// The revisions of the database.
    pub fn hash_range(&self) -> HashRange {
        HashRange { compacted: self.meta.compact_revision, last: self.revision }
    }

    /// The hash that etcd would compute for `range`, if the database has that range and can be read.
    pub fn hash(&self, range: HashRange) -> Option<u32> {
        if !self.hash_range().covers(range) {
            return None;
        }
        self.database.read(|database| hash_kv(database, range)).ok()?
    }

    /// The last entry that this member knows to be committed.
    pub fn committed(&self) -> u64 {
        self.log.hard_state.commit.max(self.meta.consistent_index)
    }

    /// The log, as the protocol of the takeover needs it.
    pub fn summary(&self) -> EtcdLog {
        let last = Position { term: self.last.0, index: self.last.1 };
        EtcdLog {
            term: self.log.hard_state.term,
            last,
            voters: self.voters.clone(),
            removed: self.removed.clone(),
        }
    }

    /// Fails if a takeover could lose data of etcd, or could not create the cluster.
    pub fn check_takeover(&self, snap: &Path, log: &Path) -> Result<(), BackupError> {
        let refused = |why: String| Err(BackupError::Unsupported(why));
        // Without the term, the most up-to-date log cannot be told from the others.
        if self.meta.term == 0 {
            // etcd has the version 3.0.0 until its members have agreed on one.
            if self.cluster_version().is_none_or(|version| version == "3.0.0") {
                return refused(
                    "etcd has not stored its version yet: let it run for some seconds with a leader"
                        .into(),
                );
            }
            return refused(
                "etcd 3.4 or older has written it: upgrade all members to etcd 3.5 first".into(),
            );
        }
        if let Some(version) = self.database.read(schema::storage_version)?
            && !KNOWN_STORAGE_VERSIONS.iter().any(|known| version.starts_with(known))
        {
            return refused(format!(
                "etcd {} has written it, and this program knows etcd 3.5 to 3.7: use a newer \
                 Driftless, or downgrade etcd",
                version.escape_debug()
            ));
        }
        for member in &self.members {
            let mut urls = member.peer_urls.iter();
            if let Some(url) = urls.find(|url| Url::parse("initial-cluster", url).is_err()) {
                return refused(format!(
                    "member {0:x} has the invalid peer URL {url:?}: change it with `etcdctl member \
                     update {0:x} --peer-urls …`",
                    member.id
                ));
            }
        }
        // Later versions do not start with such keys.
        if self.database.read(schema::storage_version)?.is_none()
            && let keys @ [first, ..] = &wal::v2::keys(snap, log)?[..]
        {
            return refused(format!(
                "it has {} keys of the v2 API, such as {first:?}, which Driftless would drop: move their \
                 clients to the v3 API, and delete them (`ETCDCTL_API=2 etcdctl rm --recursive`)",
                keys.len()
            ));
        }
        Ok(())
    }

    /// The state after the last entry. Most values go to `values`. With
    /// `renews_leases`, each lease has its whole TTL, even if etcd has recorded less.
    pub fn load(&self, values: &Values, renews_leases: bool) -> Result<Backup, BackupError> {
        self.replay_log(Loader::checked(&self.database, None, values)?, renews_leases)
    }

    /// Loads the state for a takeover, in which leases have their whole TTL again. The values stay in etcd's
    /// database. So keep this `EtcdMember`, which locks etcd out, for as long as the `Backup` is read.
    pub fn load_in_place(&self, values: &Values) -> Result<Backup, BackupError> {
        assert!(!self.is_in_use, "etcd is stopped");
        let in_place = DatabaseValues::new(self.database.file(), Arc::clone(&self.folder));
        self.replay_log(Loader::checked(&self.database, Some(in_place), values)?, true)
    }

    fn replay_log(&self, mut loader: Loader, renews_leases: bool) -> Result<Backup, BackupError> {
        if renews_leases {
            loader.leases.values_mut().for_each(|lease| lease.remaining_ttl = 0);
        }
        let mut backup = loader.finish(0)?;
        let Wal { metadata, hard_state, entries } = &self.log;
        replay(&mut backup.store, entries, &backup.alarms)?;
        // Members with the same log have the same state, however much of it their databases contain.
        StoreBuilder::normalize(&mut backup.store);
        backup.members.clone_from(&self.members);
        let is_gone = |id: &&u64| self.members.iter().all(|member| member.id != **id);
        backup.removed =
            self.removed.iter().chain(&self.all_ids).filter(is_gone).copied().collect();
        backup.cluster_id = Some(metadata.cluster_id);
        (backup.last_term, backup.last_entry) = self.last;
        backup.uncommitted_entries = match backup.members.len() {
            // The log of a single member contains only committed entries.
            1 => 0,
            _ => entries.iter().filter(|entry| entry.index > hard_state.commit).count() as u64,
        };
        Ok(backup)
    }
}
