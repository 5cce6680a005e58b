//! The folder with a member's database.

use driftless_typed::MemberError;
use parking_lot::Mutex;
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
use rusqlite::{Connection, OpenFlags};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use tempfile::TempDir;

const DATABASE: &str = "database.sqlite";
/// A snapshot that is being stored.
const RECEIVED: &str = "received.sqlite";
/// An empty file. It says that the database must be set aside at the next start.
const DAMAGE_MARK: &str = "is-damaged";
/// Begins the names of the copies for exports.
pub(crate) const EXPORT_PREFIX: &str = "export-";
/// Begins the names of the folders in which migrations are tried.
const TRIAL_PREFIX: &str = "trial-";

/// Why a database is set aside. It may have the only copy of some rows.
#[derive(Clone, Copy)]
pub(crate) enum Aside {
    Damaged,
    /// It has no position in the log, as after a crash during the installation of a snapshot.
    WithoutPosition,
}

/// SQLite undoes a large command, and sorts many rows, with temporary files. A read-only container has no place for them.
static HAS_TEMPORARY_FILES: LazyLock<bool> = LazyLock::new(|| {
    // Without a name, the database is itself such a file, once it outgrows its cache.
    let spill = "PRAGMA cache_size = 1; CREATE TABLE large AS SELECT zeroblob(200000)";
    Connection::open("").and_then(|connection| connection.execute_batch(spill)).is_ok()
});

/// The rule that decides which writes to the database survive a power cut.
pub(crate) enum Durability {
    /// All that was synced.
    Real,
    /// Nothing: the member keeps snapshots instead.
    None,
    /// The database, and at least this many bytes of its WAL, which is never checkpointed.
    Simulated(AtomicU64),
}

pub(crate) struct Files {
    directory: PathBuf,
    pub(crate) durability: Durability,
    /// Why this process must not use the database any more. A sync that has failed could succeed at a second attempt,
    /// although the data is lost.
    failure: Mutex<Option<String>>,
    _temporary: Option<TempDir>,
}

impl Files {
    pub(crate) fn in_directory(directory: &Path) -> io::Result<Arc<Self>> {
        fs::create_dir_all(directory)?;
        directory.parent().map_or(Ok(()), sync_directory)?;
        let (directory, failure) = (directory.to_owned(), Mutex::default());
        Ok(Arc::new(Self { directory, durability: Durability::Real, failure, _temporary: None }))
    }

    pub(crate) fn temporary(durability: Durability) -> io::Result<Arc<Self>> {
        Ok(Self::in_temporary(TempDir::with_prefix("driftless-")?, durability))
    }

    /// An empty folder on the same disk, which is removed with the result.
    pub(crate) fn for_trial(&self) -> io::Result<Arc<Self>> {
        let folder = TempDir::with_prefix_in(TRIAL_PREFIX, &self.directory)?;
        Ok(Self::in_temporary(folder, Durability::None))
    }

    fn in_temporary(temporary: TempDir, durability: Durability) -> Arc<Self> {
        let (directory, failure) = (temporary.path().to_owned(), Mutex::default());
        Arc::new(Self { directory, durability, failure, _temporary: Some(temporary) })
    }

    pub(crate) fn is_real(&self) -> bool {
        matches!(self.durability, Durability::Real)
    }

    pub(crate) fn database(&self) -> PathBuf {
        self.directory.join(DATABASE)
    }

    pub(crate) fn wal(&self) -> PathBuf {
        with_suffix(&self.database(), "-wal")
    }

    pub(crate) fn wal_bytes(&self) -> u64 {
        self.wal().metadata().map_or(0, |file| file.len())
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn received(&self) -> PathBuf {
        self.directory.join(RECEIVED)
    }

    /// Opens a connection that leaves the files as they are when it closes. Their names may have a new content by then.
    pub(crate) fn connect(&self, flags: OpenFlags) -> rusqlite::Result<Connection> {
        let connection =
            Connection::open_with_flags(self.database(), flags | OpenFlags::SQLITE_OPEN_NO_MUTEX)?;
        connection.set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        // With `NORMAL`, only checkpoints sync, and a power cut loses only whole commits.
        connection.pragma_update(
            None,
            "synchronous",
            if self.is_real() { "NORMAL" } else { "OFF" },
        )?;
        use_only_memory(&connection, false)?;
        Ok(connection)
    }

    /// Makes all commits so far durable. Those that have left the WAL were synced by their checkpoint.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.check().map_err(io::Error::other)?;
        let wal = File::options().write(true).open(self.wal())?;
        match &self.durability {
            Durability::Real => wal
                .sync_data()
                .and_then(|()| self.sync_names())
                .inspect_err(|error| self.fail(error))?,
            Durability::None => {}
            Durability::Simulated(synced) => synced.store(wal.metadata()?.len(), Relaxed),
        }
        Ok(())
    }

    pub(crate) fn fail(&self, why: impl std::fmt::Display) {
        self.failure.lock().get_or_insert_with(|| why.to_string());
    }

    pub(crate) fn check(&self) -> Result<(), MemberError> {
        self.failure.lock().clone().map_or(Ok(()), |why| Err(MemberError(why)))
    }

    /// Without the mark, the next process finds the damage again.
    pub(crate) fn mark_as_damaged(&self) {
        let _ = File::create(self.directory.join(DAMAGE_MARK));
    }

    pub(crate) fn is_marked_as_damaged(&self) -> bool {
        self.directory.join(DAMAGE_MARK).exists()
    }

    /// The name of a database that is set aside. They are counted from 1.
    fn aside(&self, why: Aside, number: u32) -> PathBuf {
        let stem = match why {
            Aside::Damaged => "damaged",
            Aside::WithoutPosition => "without-position",
        };
        self.directory.join(if number == 1 {
            format!("{stem}.sqlite")
        } else {
            format!("{stem}-{number}.sqlite")
        })
    }

    fn count_aside(&self, why: Aside) -> u32 {
        (1..u32::MAX).take_while(|number| self.aside(why, *number).exists()).count() as u32
    }

    /// Keeps the closed database under another name, which it returns.
    pub(crate) fn set_aside(&self, why: Aside) -> io::Result<PathBuf> {
        // After a crash between the two renames, the WAL belongs to the last database.
        let number = self.count_aside(why) + u32::from(self.database().exists());
        let aside = self.aside(why, number.max(1));
        if self.database().exists() {
            remove(&with_suffix(&aside, "-wal"))?;
            fs::rename(self.database(), &aside)?;
        }
        if self.wal().exists() {
            fs::rename(self.wal(), with_suffix(&aside, "-wal"))?;
        }
        self.remove_database().map(|()| aside)
    }

    /// Removes the databases that were set aside, after a copy has replaced them. The first damaged one stays as evidence.
    fn remove_aside(&self) -> io::Result<()> {
        for (why, first) in [(Aside::Damaged, 2), (Aside::WithoutPosition, 1)] {
            for number in (first..=self.count_aside(why)).rev() {
                remove(&with_suffix(&self.aside(why, number), "-wal"))?;
                remove(&self.aside(why, number))?;
            }
        }
        Ok(())
    }

    /// Removes the unfinished copies of an earlier process.
    pub(crate) fn remove_leftovers(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.directory)? {
            let name = entry?.file_name();
            if name == RECEIVED || name.as_encoded_bytes().starts_with(EXPORT_PREFIX.as_bytes()) {
                remove(&self.directory.join(name))?;
            } else if name.as_encoded_bytes().starts_with(TRIAL_PREFIX.as_bytes()) {
                fs::remove_dir_all(self.directory.join(name))?;
            }
        }
        Ok(())
    }

    /// Removes the closed database. It goes first, because it may be inconsistent without its WAL.
    fn remove_database(&self) -> io::Result<()> {
        remove(&self.database())?;
        self.sync_names()?;
        remove(&self.wal())?;
        remove(&with_suffix(&self.database(), "-shm"))?;
        remove(&self.directory.join(DAMAGE_MARK))?;
        if let Durability::Simulated(synced) = &self.durability {
            synced.store(0, Relaxed);
        }
        self.sync_names()
    }

    /// Replaces the closed database with the received one.
    pub(crate) fn install(&self) -> io::Result<()> {
        self.remove_database()?;
        fs::rename(self.received(), self.database())?;
        self.sync_names()?;
        self.remove_aside()
    }

    fn sync_names(&self) -> io::Result<()> {
        if self.is_real() { sync_directory(&self.directory) } else { Ok(()) }
    }
}

/// Decides whether a connection writes to no disk before its commit. It must not be in a transaction.
pub(crate) fn use_only_memory(connection: &Connection, only_memory: bool) -> rusqlite::Result<()> {
    let has_files = *HAS_TEMPORARY_FILES && !only_memory;
    connection.pragma_update(None, "temp_store", if has_files { "DEFAULT" } else { "MEMORY" })?;
    connection.pragma_update(None, "cache_spill", if only_memory { "OFF" } else { "ON" })
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Windows cannot open a directory as a file.
fn sync_directory(directory: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(directory)?.sync_all() } else { Ok(()) }
}
