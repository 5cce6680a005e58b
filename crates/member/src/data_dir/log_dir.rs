//! `--wal-dir`: the segments of the log in a folder outside the data directory.
//!
//! The data directory records the folder, so that every tool finds the log, and so that a member
//! notices a wrong option or a missing volume. The identity and the file `reached` stay in the data
//! directory. With them, the log refuses segments of another member and outdated ones.

use super::disk::{create_directory, file_options, replace, sync};
use super::{DataDir, IDENTITY, LOCK, MEMBER};
use crate::read_only::problem_of_log_in;
use driftless::RealDisk;
use rustix::fs::{FlockOperation, flock};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// The folder in `--wal-dir`, which may also contain files of etcd.
pub(super) const FOLDER: &str = "driftless";

/// Why the log cannot be in the directory that `--wal-dir` names.
#[derive(Debug, thiserror::Error)]
pub enum LogDirError {
    /// The option is missing.
    #[error("the log of this member is in {0}: start it with --wal-dir {0}")]
    OptionDropped(PathBuf),
    /// The folder has no log.
    #[error(
        "--wal-dir: {wanted} does not contain the log of this member, which was last in \
         {recorded}: mount its volume, correct the option, or move that folder. If the log is \
         lost, wipe the member with `driftless data set-aside` (docs/operators/recovery.md)"
    )]
    Missing {
        /// The folder according to the option.
        wanted: PathBuf,
        /// The folder according to the data directory.
        recorded: PathBuf,
    },
    /// The folder has a log that the data directory does not know.
    #[error(
        "--wal-dir: {0} contains a log that does not belong to the data directory: check \
         --data-dir and its volume. If the member was wiped or restored, delete {0} too"
    )]
    Occupied(PathBuf),
    /// The option has changed, and the log in the new folder cannot be opened.
    #[error(
        "--wal-dir: the log in {wanted} is outdated, incomplete or of another member ({problem}); \
         the log of this member was last in {recorded}"
    )]
    Unusable {
        /// The folder according to the option.
        wanted: PathBuf,
        /// The folder according to the data directory.
        recorded: PathBuf,
        /// The problem with the log.
        problem: String,
    },
    /// A file operation failed.
    #[error("--wal-dir: cannot keep the log in {0}: {1}")]
    Io(PathBuf, io::Error),
}

/// Refuses a `--wal-dir` that contains a log.
pub fn check_unused(wal_dir: &Path) -> Result<(), LogDirError> {
    let folder = wal_dir.join(FOLDER);
    match segments_in(&folder) {
        Ok(names) if names.is_empty() => Ok(()),
        Ok(_) => Err(LogDirError::Occupied(folder)),
        Err(error) => Err(LogDirError::Io(folder, error)),
    }
}

impl DataDir {
    /// Makes the log use `wal_dir`, and moves it there if it is in the data directory. To be called
    /// before the log is opened or created. It can be repeated after a crash.
    pub fn place_log(&self, wal_dir: Option<&Path>) -> Result<(), LogDirError> {
        let files = self.files();
        let failed = |error| LogDirError::Io(wal_dir.unwrap_or(&files).to_owned(), error);
        let member = std::path::absolute(self.at(MEMBER)).map_err(failed)?;
        let wal_dir = wal_dir.map(std::path::absolute).transpose().map_err(failed)?;
        // Scripts often spell out etcd's default, `member/wal`, which marks a directory of etcd.
        let wal_dir = wal_dir.filter(|it| !it.starts_with(&member));
        let recorded = RealDisk::log_folder(&files).map_err(failed)?;
        let Some(wal_dir) = wal_dir else {
            let parent = recorded.as_deref().and_then(Path::parent);
            return parent.map_or(Ok(()), |it| Err(LogDirError::OptionDropped(it.to_owned())));
        };
        if self.has_released_layout {
            log::warn!(
                "--wal-dir: the log stays in the data directory while this member can be rolled back to \
                 an earlier release (docs/operators/upgrades.md)"
            );
            return Ok(());
        }
        let _lock = lock(&files).map_err(failed)?;
        let wanted = wal_dir.join(FOLDER);
        let has_log = || segments_in(&wanted).map(|names| !names.is_empty()).map_err(failed);
        let staged = wanted.with_extension("new");
        match recorded {
            None => {
                check_unused(&wal_dir)?;
                copy_segments(&files, &staged).map_err(failed)?;
                record(&files, &wanted).map_err(failed)?;
                log::info!("the log of this member is now in {}", wanted.display());
            }
            Some(recorded) if recorded == wanted => {}
            // The operator moves the log: this may be a copy of a data directory, whose original
            // still needs the recorded folder.
            Some(recorded) => {
                if !has_log()? {
                    return Err(LogDirError::Missing { wanted, recorded });
                }
                if let Some(problem) = problem_of_log_in(&files, &wanted) {
                    return Err(LogDirError::Unusable { wanted, recorded, problem });
                }
                record(&files, &wanted).map_err(failed)?;
            }
        }
        if !has_log()? && staged.is_dir() {
            fs::rename(&staged, &wanted).map_err(failed)?;
        }
        if !wanted.is_dir() || files.join(IDENTITY).exists() && !has_log()? {
            return Err(LogDirError::Missing { recorded: wanted.clone(), wanted });
        }
        // The originals are removed only when the record and the copies are durable.
        sync(&wal_dir).and_then(|()| sync(&files)).map_err(failed)?;
        let originals = segments_in(&files).map_err(failed)?;
        originals.iter().try_for_each(|name| fs::remove_file(files.join(name))).map_err(failed)
    }
}

fn lock(files: &Path) -> io::Result<File> {
    create_directory(files)?;
    let lock = file_options().create(true).truncate(false).open(files.join(LOCK))?;
    flock(&lock, FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| io::Error::other("the data directory is in use by another process"))?;
    Ok(lock)
}

fn segments_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.extend(entry?.file_name().into_string().ok().filter(|it| RealDisk::is_segment(it)));
    }
    Ok(names)
}

fn copy_segments(from: &Path, to: &Path) -> io::Result<()> {
    create_directory(to)?;
    segments_in(to)?.iter().try_for_each(|name| fs::remove_file(to.join(name)))?;
    for name in segments_in(from)? {
        fs::copy(from.join(&name), to.join(&name))?;
        sync(&to.join(&name))?;
    }
    sync(to)
}

fn record(files: &Path, folder: &Path) -> io::Result<()> {
    let path = files.join(RealDisk::LOG_FOLDER);
    replace(&path, &path.with_extension("new"), folder.as_os_str().as_bytes())?;
    sync(files)
}
