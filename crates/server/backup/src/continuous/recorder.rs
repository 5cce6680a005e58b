//! [`Recorder`]: decides what a continuous backup may write, from what the cluster has answered.
//!
//! A cluster that was restored may have the ID and the revision of the recorded one. So each
//! connection to it begins with a snapshot, which must contain the last recorded state.
//!
//! A watch reports neither users nor leases. So revisions are written only after a [`Check`] that is
//! later than they are: if the users are the same as in the check before, they are those of all
//! revisions between the two.

use super::appender::LogAppender;
use super::digest::KeyDigests;
use super::directory::{BackupDirectory, Moment, Scan, SnapshotFile};
use super::log::{LeaseTtl, LogHeader};
use super::notes::{Notes, UsersVersion};
use super::now_ms;
use crate::BackupError;
use crate::database::DatabaseFile;
use driftless_etcd_api as pb;
use driftless_etcd_files::schema::{self, Meta};
use driftless_kv::auth::{AuthTable, User};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Writes a backup during one connection to the cluster.
pub struct Recorder {
    directory: PathBuf,
    log: LogAppender,
    /// The users in the last check, and the first revision that is known to have them.
    users: Option<(UsersVersion, i64)>,
    /// The users in the last snapshot.
    saved_users: UsersVersion,
    /// If `saved_users` has followed changes without an effect: the version in the last snapshot, which the log notes
    /// in its place.
    same_users: Option<UsersVersion>,
    /// The TTLs of the leases in the last check.
    leases: BTreeMap<i64, i64>,
    /// The TTLs of the leases in the log. `None`: the current file has not listed them.
    logged_leases: Option<BTreeMap<i64, i64>>,
}

/// How a [`Recorder`] has started.
#[derive(Debug)]
pub enum Start {
    /// The directory was empty.
    Empty,
    /// The log continues. The snapshot was not needed for that, and is still there.
    Continued,
    /// The cluster has compacted the revisions from this one on. A new period begins.
    Compacted(i64),
    /// The last moment cannot be read, for this reason. A new period begins.
    Unreadable(String),
}

/// The answers of the cluster to a linearizable read, and to the requests after it.
pub struct Check {
    /// The revision of the read, and when it was sent.
    pub moment: Moment,
    /// The users, and the revision in that answer. `None`: etcd 3.4 does not tell them.
    pub users: Option<(UsersVersion, i64)>,
    /// The TTLs of all leases, if they were listed.
    pub leases: Option<BTreeMap<i64, i64>>,
}

impl Recorder {
    /// Starts with a verified snapshot that the cluster has just sent. Refuses another history.
    pub(crate) fn start(
        path: &Path,
        cluster_id: u64,
        snapshot: &Path,
        requested_ms: i64,
    ) -> Result<(Self, Start), BackupError> {
        let failed = |error| BackupError::Write { path: path.to_owned(), error };
        let (directory, file) = (BackupDirectory::open(path)?, DatabaseFile::unverified(snapshot)?);
        let (start, recorded) = compare(&directory, &file)?;
        let is_continuation = matches!(start, Start::Continued);
        // The clock may have been set back.
        let time_ms = requested_ms.max(recorded.time_ms + 1);
        let mut last_revision = file.read(schema::revision)?;
        if is_continuation {
            last_revision = directory.last_log_revision()?.unwrap_or(last_revision);
        } else {
            let moment = Moment { revision: last_revision, time_ms };
            BackupDirectory::add_snapshot(path, snapshot, moment).map_err(failed)?;
        }
        let directory = BackupDirectory::open(path)?;
        // `compare` ignores passwords. If they differ, a snapshot is due.
        let saved =
            directory.snapshots.last().map(|it| DatabaseFile::unverified(&it.path)?.users());
        let saved_users = match saved {
            Some(Ok(saved)) if saved == file.users()? => UsersVersion::of_snapshot(&file)?,
            _ => UsersVersion::UNKNOWN,
        };
        let users = users_before(&directory, last_revision);
        let leases = file.read(schema::leases)?.iter().map(|lease| (lease.id, lease.ttl)).collect();
        let (first_revision, time_ms) = (last_revision + 1, now_ms().max(time_ms));
        let header = LogHeader { cluster_id, first_revision, time_ms, is_continuation };
        let log = LogAppender::with_header(&directory, &header).map_err(failed)?;
        let directory = path.to_owned();
        Ok((
            Self {
                directory,
                log,
                users,
                saved_users,
                same_users: None,
                leases,
                logged_leases: None,
            },
            start,
        ))
    }

    /// The log.
    pub(crate) fn log(&self) -> &LogAppender {
        &self.log
    }

    /// The TTL of a lease in the last check.
    pub(crate) fn ttl(&self, lease: i64) -> Option<i64> {
        self.leases.get(&lease).copied()
    }

    /// Whether the users have changed since the last snapshot, which is the only source of them.
    pub(crate) fn lacks_users(&self) -> bool {
        self.users.is_some_and(|(version, _)| version > self.saved_users)
    }

    /// To be called before the revisions up to that of the check are appended.
    pub(crate) fn begin_check(&mut self, check: &Check) {
        if self.users.map(|(version, _)| version) != check.users.map(|(version, _)| version) {
            self.users = check.users;
        }
        if let Some(leases) = &check.leases {
            self.leases.clone_from(leases);
        }
    }

    /// Appends the next revision. `ttls` are those of its leases that the checks have not listed.
    pub(crate) fn append(
        &mut self,
        revision: i64,
        events: Vec<pb::Event>,
        ttls: &BTreeMap<i64, i64>,
    ) -> io::Result<()> {
        self.leases.extend(ttls);
        let ttl = |id| LeaseTtl { id, ttl: self.ttl(id).unwrap_or(0) };
        let leases = self.log.new_leases(&events).into_iter().map(ttl).collect();
        let notes = Notes::of(self.users_at(revision));
        self.log.append(revision, events, leases, &notes)?;
        self.list_after_new_file();
        Ok(())
    }

    /// To be called after the revisions up to that of the check. Makes everything durable.
    pub(crate) fn end_check(&mut self, check: &Check) -> io::Result<()> {
        let users = self.users_at(self.log.last_revision());
        // Otherwise the answers belong to a later revision.
        if users != Some(UsersVersion::UNKNOWN) {
            let (mut notes, mut granted) = (Notes::of(users), Vec::new());
            if let Some(leases) = &check.leases {
                notes.has_all_leases = self.logged_leases.is_none();
                let logged = self.logged_leases.replace(leases.clone()).unwrap_or_default();
                let new = leases.iter().filter(|(id, ttl)| logged.get(id) != Some(ttl));
                granted.extend(new.map(|(id, ttl)| LeaseTtl { id: *id, ttl: *ttl }));
                notes.ended_leases.extend(logged.keys().filter(|id| !leases.contains_key(id)));
            }
            self.log.mark(check.moment.time_ms, granted, &notes)?;
        }
        self.log.sync()
    }

    /// Makes everything durable.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.log.sync()
    }

    /// Adds a verified snapshot of this connection, by renaming its file. Returns its revision.
    pub(crate) fn add_snapshot(
        &mut self,
        snapshot: &Path,
        requested_ms: i64,
    ) -> Result<i64, BackupError> {
        let file = DatabaseFile::unverified(snapshot)?;
        let revision = file.read(schema::revision)?;
        self.saved_users = UsersVersion::of_snapshot(&file)?;
        self.same_users = None;
        let moment = Moment { revision, time_ms: self.log.time_of(requested_ms) };
        BackupDirectory::add_snapshot(&self.directory, snapshot, moment)
            .and_then(|()| self.log.start_file(self.log.last_revision(), true))
            .map_err(|error| BackupError::Write { path: self.directory.clone(), error })?;
        self.list_after_new_file();
        Ok(revision)
    }

    /// Returns whether a verified snapshot of this connection has the users of the last saved one, in which case the log
    /// refers to that.
    pub(crate) fn confirm_users(&mut self, snapshot: &Path) -> Result<bool, BackupError> {
        let directory = BackupDirectory::open(&self.directory)?;
        let Some(Ok(saved)) = directory.snapshots.last().map(SnapshotFile::open) else {
            return Ok(false);
        };
        let file = DatabaseFile::unverified(snapshot)?;
        if !have_same_users(&saved.users()?, &file.users()?) {
            return Ok(false);
        }

        self.saved_users = UsersVersion::of_snapshot(&file)?;
        self.same_users = Some(UsersVersion::of_snapshot(&saved)?);
        let notes = Notes::of(self.users_at(self.log.last_revision()));
        // The time of the last record stays, because no check has confirmed a later one.
        (self.log.mark(0, Vec::new(), &notes).and_then(|()| self.log.sync()))
            .map_err(|error| BackupError::Write { path: self.directory.clone(), error })?;
        Ok(true)
    }

    fn users_at(&self, revision: i64) -> Option<UsersVersion> {
        let known =
            |(version, since)| if revision >= since { version } else { UsersVersion::UNKNOWN };
        let noted =
            |version| self.same_users.filter(|_| version == self.saved_users).unwrap_or(version);
        self.users.map(known).map(noted)
    }

    /// A restore may begin with any file, so each lists all leases once.
    fn list_after_new_file(&mut self) {
        if self.log.is_file_new() {
            self.logged_leases = None;
        }
    }
}

/// The users in the last snapshot up to a revision, and the revision of that snapshot. `None` also if it
/// is damaged.
fn users_before(directory: &BackupDirectory, revision: i64) -> Option<(UsersVersion, i64)> {
    let snapshot = directory.snapshots.iter().rfind(|file| file.moment.revision <= revision)?;
    let file = DatabaseFile::unverified(&snapshot.path).ok()?;
    Some((UsersVersion::of_snapshot(&file).ok()?, snapshot.moment.revision))
}

/// Compares a new snapshot with the last moment of the backup, and returns that moment.
fn compare(
    directory: &BackupDirectory,
    new: &DatabaseFile,
) -> Result<(Start, Moment), BackupError> {
    let Some(Scan { last, damage }) = directory.end()? else {
        return Ok((Start::Empty, Moment { revision: 0, time_ms: 0 }));
    };
    let other_history =
        || BackupError::OtherHistory { path: directory.path().to_owned(), recorded: last.revision };
    if new.read(schema::revision)? < last.revision {
        return Err(other_history());
    }
    let logged = directory.last_log_revision()?;
    if let Some(logged) = logged
        && new.read(Meta::read)?.compact_revision > logged
    {
        return Ok((Start::Compacted(logged + 1), last));
    }
    let recorded = match damage {
        Some(damage) => Err(damage.to_string()),
        None => recorded_state(directory, last).map_err(|error| error.to_string()),
    };
    let (digest, version, users) = match recorded {
        Ok(recorded) => recorded,
        Err(reason) => return Ok((Start::Unreadable(reason), last)),
    };
    let found = new.users()?;
    let is_same_version =
        (found.revision(), found.is_enabled()) == (users.revision(), users.is_enabled());
    let has_other_users = UsersVersion::of_snapshot(new)? < version
        || is_same_version && !have_same_rights(&found, &users);
    if has_other_users || KeyDigests::of(new, last.revision)?.digest() != digest {
        return Err(other_history());
    }
    Ok((Start::Continued, last))
}

/// Ignores the auth revision.
fn have_same_users(one: &AuthTable, other: &AuthTable) -> bool {
    let password = |(_, user): (&str, &User)| user.password().cloned();
    one.is_enabled() == other.is_enabled()
        && have_same_rights(one, other)
        && one.users().map(password).eq(other.users().map(password))
}

/// Ignores passwords, because each member of etcd 3.4 has hashed them with a salt of its own.
fn have_same_rights(one: &AuthTable, other: &AuthTable) -> bool {
    let has_same_roles =
        |((_, one), (_, other)): ((_, &User), (_, &User))| one.roles().eq(other.roles());
    one.roles().eq(other.roles())
        && one.user_names().eq(other.user_names())
        && one.users().zip(other.users()).all(has_same_roles)
}

/// The digest of the keys at the last moment, the last version of the users, and the users in the last
/// snapshot.
fn recorded_state(
    directory: &BackupDirectory,
    last: Moment,
) -> Result<(u64, UsersVersion, AuthTable), BackupError> {
    let base = directory.snapshots.last().filter(|_| directory.last_snapshot().is_some());
    let base = base.ok_or_else(|| BackupError::NoSnapshot(directory.path().to_owned()))?;
    let file = base.open()?;
    let mut keys = KeyDigests::of(&file, i64::MAX)?;
    let mut users = UsersVersion::of_snapshot(&file)?;
    directory.read(base.moment, last, &mut |entry, is_later| {
        users = entry.notes.users_version().map_or(users, |noted| noted.max(users));
        if is_later { keys.add(&entry.record.changes()?) } else { Ok(()) }
    })?;
    Ok((keys.digest(), users, file.users()?))
}
